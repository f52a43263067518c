//! When a node's own access to the archive counts as failing.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use super::checks::Process;
use super::memory::{Memory, lines, session};
use crate::archiver::access::Access;
use crate::archiver::status::ArchiveOperation;
use crate::archiver::{ARCHIVE_FAILING_AFTER, Writer};

/// Runs the node's probes for some seconds, and returns whether its access fails then.
fn fails_after(seconds: u64, node: &Process, bucket: &Memory) -> bool {
    let end = bucket.now.get() + Duration::from_secs(seconds);
    let mut probes = pin!(node.worker.probe_while_in_doubt());
    while bucket.now.get() < end {
        assert!(probes.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    node.worker.board().access().is_failing(bucket.now.get())
}

#[test]
fn only_a_successful_probe_ends_the_failure_of_an_idle_node() {
    let bucket = Memory::default();
    let (incarnation, row) = session("a", 1);
    let node = Process::start(&bucket, 1);
    node.check(1);
    let keys = bucket.keys("");

    bucket.is_full.set(true);
    node.run(1, node.worker.write_events(&incarnation, &row, &lines(&incarnation, 1, 3, "text")));
    assert!(!fails_after(25, &node, &bucket));
    assert!(fails_after(10, &node, &bucket));
    assert!(fails_after(600, &node, &bucket), "reads succeed, but prove nothing");
    assert!(node.check(1).refuses_writes);

    bucket.is_full.set(false);
    assert!(!fails_after(10, &node, &bucket));
    assert_eq!(bucket.keys(""), keys, "the probe deletes its object");

    let (_, puts) = bucket.requests.get();
    assert!(!fails_after(600, &node, &bucket));
    assert_eq!(bucket.requests.get().1, puts, "a working archive gets no probe");
}

#[test]
fn a_single_failed_write_is_no_failure_of_access() {
    let bucket = Memory::default();
    let (incarnation, row) = session("a", 1);
    let node = Process::start(&bucket, 1);
    node.check(1);

    bucket.is_full.set(true);
    node.run(1, node.worker.write_session(&incarnation, &row, None));
    bucket.is_full.set(false);
    assert!(!fails_after(30, &node, &bucket));
}

#[test]
fn a_hanging_write_counts_until_another_one_is_stored() {
    let mut access = Access::default();
    access.on_start(ArchiveOperation::Read, Duration::ZERO);
    assert!(!access.is_failing(ARCHIVE_FAILING_AFTER));

    let hanging = access.on_start(ArchiveOperation::Write, Duration::ZERO);
    let counter = access.on_start(ArchiveOperation::Write, Duration::from_secs(1));
    access.on_end(counter);
    assert!(access.is_failing(ARCHIVE_FAILING_AFTER), "a write without events excuses nothing");
    access.on_probe_stored();
    assert!(access.is_failing(ARCHIVE_FAILING_AFTER), "a probe does not excuse it");
    access.on_failure(ArchiveOperation::Write, ARCHIVE_FAILING_AFTER);
    access.on_end(hanging);
    assert!(access.is_failing(ARCHIVE_FAILING_AFTER), "its timeout does not restart the clock");

    access.on_stored();
    assert!(!access.is_failing(ARCHIVE_FAILING_AFTER));
}

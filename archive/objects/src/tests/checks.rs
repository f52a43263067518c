//! A worker's checks of the archive's identity and owner.

use std::time::Duration;

use model::ids::{ArchiveId, Seq};
use model::redaction::Ranges;

use super::memory::{Memory, MemoryWorker, done, lines, session};
use crate::archiver::{Status, Writer};
use crate::formats::keys;
use crate::ownership::{Holder, NodeDirectory, Ownership};
use crate::store::Store;

pub(super) struct Process {
    bucket: Memory,
    pub(super) worker: MemoryWorker,
}

impl Process {
    pub(super) fn start(bucket: &Memory, directory: u64) -> Process {
        let mut directory = NodeDirectory::in_memory(Holder { node: 1, directory });
        directory.has_archived = true;
        let worker = bucket.worker(directory, Duration::from_secs(5), Duration::ZERO);
        Process { bucket: bucket.clone(), worker }
    }

    /// Runs an operation after some seconds.
    pub(super) fn run(&self, seconds: u64, operation: impl Future) -> Status {
        self.bucket.now.update(|now| now + Duration::from_secs(seconds));
        done(Box::pin(operation));
        self.worker.board().status()
    }

    /// Runs the periodic check of the owner.
    pub(super) fn check(&self, seconds: u64) -> Status {
        self.run(seconds, self.worker.ownership(Duration::ZERO))
    }
}

#[test]
fn only_evicted_events_prove_a_lost_identity() {
    let (former, new) = (ArchiveId(99), ArchiveId(7));
    // The second in which the node's session was created, and its last evicted event.
    for (second, last, is_last_attempt, expected) in [
        (1, 3, false, Some(former)),
        (1, 4, false, None),
        (2, 3, false, None),
        (2, 3, true, Some(new)),
    ] {
        let (bucket, (incarnation, row)) = (Memory::default(), session("a", 1));
        done(bucket.node().write(&incarnation, &row, &lines(&incarnation, 1, 3, "text"))).unwrap();
        bucket.objects.borrow_mut().remove(keys::ARCHIVE);
        let (before, node) = (bucket.keys(""), Process::start(&bucket, 1));
        assert!(node.check(1).error.is_some());
        assert_eq!(bucket.keys(""), before, "the server may run on a copy");

        let evicted = [(former, session("a", second).0, Ranges::of(Seq(1), Seq(last)))];
        let status = node.run(1, node.worker.restore_identity(&evicted, is_last_attempt));
        assert_eq!(status.id, expected);
        assert_eq!(status.ownership == Ownership::Owner, expected.is_some());
    }
}

#[test]
fn an_outage_of_the_store_gives_no_copy_the_seat() {
    let bucket = Memory::default();
    let (original, copy) = (Process::start(&bucket, 1), Process::start(&bucket, 2));
    assert_eq!(original.check(1).ownership, Ownership::Owner);
    let claims = || copy.check(1).ownership == Ownership::Claiming { owner: 1 };
    assert!(claims() && claims());
    bucket.flip(keys::OWNER, 0);
    assert!(copy.check(60).error.is_some());
    bucket.flip(keys::OWNER, 0);
    assert!(claims() && claims());
    assert_eq!(original.check(1).ownership, Ownership::Owner);
    assert_eq!(copy.check(1).ownership, Ownership::RejectedCopy { owner: 1 });
}

#[test]
fn a_check_that_writes_nothing_does_not_hide_refused_writes() {
    let (bucket, (incarnation, row)) = (Memory::default(), session("a", 1));
    let node = Process::start(&bucket, 1);
    let archive = node.check(1).id.unwrap();
    bucket.is_full.set(true);
    assert!(node.run(1, node.worker.write_session(&incarnation, &row, None)).refuses_writes);
    let status = node.run(1, node.worker.check_living(archive, &incarnation));
    assert!(status.refuses_writes && !status.refuses_reads);
    // Another node may have taken the write over.
    assert!(!node.check(180).refuses_writes);
}

//! Decides whether this node's own access to the archive fails. A backlog is no such failure, and
//! neither is a session that fails while the archive takes other writes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::status::ArchiveOperation;

/// A node's access to the archive counts as failing once its writes have failed or hung this long.
pub const ARCHIVE_FAILING_AFTER: Duration = Duration::from_secs(30);
/// A node probes the archive once its access has been in doubt this long, and then at this
/// interval. The node may have nothing else to write, for example because it leads no group.
pub const ARCHIVE_PROBE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OperationNumber(u64);

#[derive(Debug, Default)]
pub(crate) struct Access {
    /// The start of the first operation that has failed since the last successful write.
    failed_since: Option<Duration>,
    /// The running operations that have begun since that write, each with its start.
    running: BTreeMap<OperationNumber, (ArchiveOperation, Duration)>,
    next: OperationNumber,
}

impl Access {
    pub(crate) fn is_failing(&self, now: Duration) -> bool {
        self.time_in_doubt(now) >= ARCHIVE_FAILING_AFTER
    }

    pub(crate) fn needs_probe(&self, now: Duration) -> bool {
        self.time_in_doubt(now) >= ARCHIVE_PROBE_INTERVAL
    }

    pub(crate) fn on_start(
        &mut self,
        operation: ArchiveOperation,
        now: Duration,
    ) -> OperationNumber {
        let number = self.next;
        self.next = OperationNumber(number.0 + 1);
        if operation.is_needed_to_write() {
            self.running.insert(number, (operation, now));
        }
        number
    }

    /// An operation may succeed without storing events, so its end excuses no other one.
    pub(crate) fn on_end(&mut self, number: OperationNumber) {
        self.running.remove(&number);
    }

    pub(crate) fn on_failure(&mut self, operation: ArchiveOperation, now: Duration) {
        if operation.is_needed_to_write() {
            self.failed_since = Some(self.in_doubt_since().unwrap_or(now));
        }
    }

    /// The archive has stored something for this node.
    pub(crate) fn on_stored(&mut self) {
        self.failed_since = None;
        self.running.clear();
    }

    /// The archive has stored a probe. That says nothing about a write that still waits.
    pub(crate) fn on_probe_stored(&mut self) {
        if self.running.values().all(|(operation, _)| *operation != ArchiveOperation::Write) {
            self.on_stored();
        }
    }

    fn time_in_doubt(&self, now: Duration) -> Duration {
        self.in_doubt_since().map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    fn in_doubt_since(&self) -> Option<Duration> {
        let oldest = self.running.values().next().map(|(_, since)| *since);
        oldest.into_iter().chain(self.failed_since).min()
    }
}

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

#[derive(Debug, Default)]
pub(crate) struct Access {
    /// The start of the first operation that has failed since the last successful write.
    failed_since: Option<Duration>,
    /// Since when operations of each kind have been running while none of them has ended.
    waiting_since: BTreeMap<ArchiveOperation, Duration>,
}

impl Access {
    pub(crate) fn is_failing(&self, now: Duration) -> bool {
        self.time_in_doubt(now) >= ARCHIVE_FAILING_AFTER
    }

    pub(crate) fn needs_probe(&self, now: Duration) -> bool {
        self.time_in_doubt(now) >= ARCHIVE_PROBE_INTERVAL
    }

    pub(crate) fn on_start(&mut self, operation: ArchiveOperation, now: Duration) {
        if operation.is_needed_to_write() {
            self.waiting_since.entry(operation).or_insert(now);
        }
    }

    /// An operation may succeed without a write, so its end does not outdate a failure.
    pub(crate) fn on_end(&mut self, operation: ArchiveOperation) {
        self.waiting_since.remove(&operation);
    }

    pub(crate) fn on_failure(&mut self, operation: ArchiveOperation, now: Duration) {
        if operation.is_needed_to_write() {
            self.failed_since = Some(self.in_doubt_since().unwrap_or(now));
        }
    }

    /// The archive has stored something for this node.
    pub(crate) fn on_stored(&mut self) {
        *self = Access::default();
    }

    /// The archive has stored a probe. That says nothing about a write that still waits.
    pub(crate) fn on_probe_stored(&mut self) {
        if !self.waiting_since.contains_key(&ArchiveOperation::Write) {
            self.on_stored();
        }
    }

    fn time_in_doubt(&self, now: Duration) -> Duration {
        self.in_doubt_since().map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    fn in_doubt_since(&self) -> Option<Duration> {
        self.waiting_since.values().copied().chain(self.failed_since).min()
    }
}

//! Notices that this node's disk no longer responds, and leaves its groups to other nodes. Only a
//! write of the log decides that, since a read can take long on a disk that is merely busy.

use model::ids::{Duration, Instant, Now};
use model::limits::LOG_STALL_TIMEOUT;
use raft::Role;

use crate::effect::ReadId;
use crate::shard::Shard;
use crate::shard::groups::moves::MoveReason;

/// How long a read waits beside an idle log before a write tests the disk.
const PROBE_AFTER: Duration = Duration::from_millis(500);

/// A read that was in flight at the last tick, and since when it has been seen.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchedRead {
    read: ReadId,
    since: Instant,
}

impl Shard {
    /// Has the log written while a read hangs. A command first loads its session, so a leader
    /// whose sessions are all on disk would write nothing, and never notice.
    pub(crate) fn probe_disk(&mut self, now: Now) {
        let oldest = self.pages.oldest_read().or_else(|| self.reads.oldest_read());
        let watched = self.health.watched_read.filter(|it| Some(it.read) == oldest);
        self.health.watched_read =
            watched.or(oldest.map(|read| WatchedRead { read, since: now.monotonic }));
        let is_due = |it: WatchedRead| {
            it.since.max(self.log_writes.active_at) + PROBE_AFTER <= now.monotonic
        };
        // A write that finds no room would stall the log, and end the reads that still work.
        let may_write = !self.files.space.no_space_to_write();
        if watched.is_some_and(is_due) && may_write && !self.options.cluster.is_alone() {
            self.wal.request_mark();
        }
    }

    /// Steps down if this node's own log has stalled: another leader could go on. Returns whether
    /// it has stalled.
    pub(crate) fn drop_leaderships_if_stalled(&mut self, now: Now) -> bool {
        let stands = now.monotonic.since(self.log_writes.active_at);
        self.health.is_disk_stalled = self.wal.in_flight().is_some() && LOG_STALL_TIMEOUT <= stands;
        if !self.health.is_disk_stalled {
            return false;
        }
        for slot in self.active_groups.involved.to_vec() {
            let group = &mut self.groups[slot];
            let has_others = 1 < group.node.membership().voters.len();
            if has_others && group.node.status().role == Role::Leader {
                group.node.step_down();
                self.facts.leaderships_dropped += 1;
                self.health.moves.record(MoveReason::StalledDisk, None);
                self.wake(slot);
            }
        }
        true
    }
}

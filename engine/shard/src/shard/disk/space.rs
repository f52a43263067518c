//! What a shard does when disk space runs out. It keeps a reserve, refuses what
//! would fill the disk further, and frees what it can.

use model::command::Command;
use model::ids::{GroupId, Now};
use model::intent::is_reserved;

use crate::shard::Shard;

/// Whether a command leads to free space, and takes only a few bytes of the log itself.
pub(crate) fn frees_space(command: &Command) -> bool {
    use Command as C;
    match command {
        C::Delete(_) | C::Expire(_) | C::MarkErased(_) | C::MarkEmptied(_) => true,
        C::AddArchive(_) | C::MarkRedacted(_) => true,
        C::KeepShared(step) => step.events.is_empty(),
        _ => command.marks_archived(),
    }
}

impl Shard {
    /// Whether the disk lacks room for one of the shard's files.
    pub fn no_space(&self) -> bool {
        self.files.space.no_space()
    }

    /// Whether a full disk keeps the shard from taking the appends of all its groups.
    pub fn is_full(&self) -> bool {
        self.files.space.no_space_to_write()
            && (self.log_writes.lacks_room || !self.has_disk_room())
    }

    /// Whether the disk has room for a client's write.
    pub(crate) fn has_disk_room(&self) -> bool {
        self.wal.has_room() && !self.files.space.reserve().is_short()
    }

    /// Whether a command may take the room that is left once clients' writes are refused.
    pub(crate) fn may_use_reserve(&self, command: &Command) -> bool {
        if frees_space(command) {
            // Records that cannot be written would collect in memory.
            return !self.files.space.is_log_full();
        }
        // Operators' orders and the positions of feeds.
        self.wal.has_room() && is_reserved(command.session().as_str())
    }

    /// About the most that a flush would write now.
    fn unflushed_bytes(&self) -> u64 {
        let machine = &self.machine;
        machine.hot_bytes.held + machine.dirty_record_bytes()
    }

    /// Whether the disk lacks room, and a flush would free some.
    pub(crate) fn flush_frees_space(&self) -> bool {
        let applied = |group: GroupId| self.groups[self.slot_of(group)].applied().index.0;
        let shrinks = self.files.space.reserve().shrinks_after(self.unflushed_bytes());
        self.files.space.no_space_to_write()
            && ((shrinks && self.files.has_changes) || self.wal.would_release(applied))
    }

    /// Keeps the reserve at the size that the next flush needs.
    pub(crate) fn adjust_reserve(&mut self, now: Now) {
        self.count_watermarks();
        // The room that a refused batch waits for must not return to the reserve.
        if self.files.space.lacks_batch_room() {
            return;
        }
        if self.log_reads.check_replayed(&self.groups) {
            self.files.space.reserve_mut().inherited_bytes = 0;
        }
        let mut unflushed_bytes = self.unflushed_bytes();
        if 0 < self.files.space.reserve().snapshot_bytes {
            // A running flush would otherwise spend the snapshot's room.
            unflushed_bytes += self.machine.residency.changes.flushing_record_bytes();
        }
        if self.files.space.reserve().is_short() {
            self.turn.ops.extend(self.wal.shrink());
        }
        self.turn.ops.extend(self.files.space.reserve_mut().adjust(unflushed_bytes, now));
    }
}

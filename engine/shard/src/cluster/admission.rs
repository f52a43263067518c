//! Decides whether a follower with a full disk takes a leader's entries. Its log would take room
//! that a checkpoint or a snapshot needs, but the group may need its vote to commit a deletion.

use std::fmt;

/// The state of a shard's disk, and of the work that needs room on it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskPressure {
    /// Whether the disk lacks room for the reserve, the log or a flush.
    pub(crate) no_space_to_write: bool,
    pub(crate) lacks_snapshot_room: bool,
    pub(crate) is_reserve_short: bool,
    /// Whether each batch of the log takes new room.
    pub(crate) is_log_sparse: bool,
    /// Whether the unwritten records exceed the room that the reserve can give them.
    pub(crate) has_backlog: bool,
    /// Whether the pulses of other voters may have yet to arrive.
    pub(crate) is_starting: bool,
    pub(crate) has_unerased: bool,
    pub(crate) has_archive: bool,
    /// Whether early changes wait for a flush that has found no room.
    pub(crate) awaits_flush: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct FollowerView {
    /// Whether no removal or split of the group is due. Only entries or a snapshot bring those.
    pub(crate) is_placement_stable: bool,
    pub(crate) others_have_quorum: bool,
}

/// Why a follower declines entries. The leader sends them again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeclineReason {
    /// The disk has room, but the log's queue has none.
    LogBehind,
    /// A log that cannot write its backlog would acknowledge further entries no sooner.
    LogStuck,
    /// The follower does not know yet whether the other voters have a quorum.
    Starting,
    /// The log would take its room from a reserve that is short already.
    ReserveShort,
    /// An erasure may wait for a snapshot that releases old segments.
    Erasing,
    /// An eviction or a deletion ends with a flush.
    FlushNeedsReserve,
}

impl fmt::Display for DeclineReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DeclineReason::LogBehind => "the disk writes the log more slowly than entries arrive",
            DeclineReason::LogStuck => "the disk has no room for the entries that wait already",
            DeclineReason::Starting => "the disk is full, and the other voters are not known yet",
            DeclineReason::ReserveShort => "the disk is full, and its reserve is short",
            DeclineReason::Erasing => "an erasure needs the room that is left",
            DeclineReason::FlushNeedsReserve => "a flush needs the room that is left",
        })
    }
}

pub(crate) fn admit_entries(disk: DiskPressure, group: FollowerView) -> Result<(), DeclineReason> {
    let is_erasing = (disk.no_space_to_write || disk.lacks_snapshot_room) && disk.has_unerased;
    if !group.is_placement_stable {
        Ok(())
    } else if disk.no_space_to_write && disk.has_backlog {
        Err(DeclineReason::LogStuck)
    } else if disk.is_log_sparse && disk.is_starting {
        Err(DeclineReason::Starting)
    } else if disk.is_log_sparse && disk.is_reserve_short && group.others_have_quorum {
        Err(DeclineReason::ReserveShort)
    } else if disk.is_log_sparse && is_erasing && group.others_have_quorum {
        Err(DeclineReason::Erasing)
    } else if spares_reserve(disk, group) {
        Err(DeclineReason::FlushNeedsReserve)
    } else {
        Ok(())
    }
}

/// Whether the follower declines a group's entries and snapshots, and leaves the group to the other
/// voters. An eviction ends with a flush, which needs what is left of the reserve. Deletions end
/// with one too, and the log must not take all the room that they free.
pub(crate) fn spares_reserve(disk: DiskPressure, group: FollowerView) -> bool {
    disk.is_reserve_short
        && (disk.has_archive || disk.has_backlog || disk.awaits_flush)
        && group.is_placement_stable
        && group.others_have_quorum
}

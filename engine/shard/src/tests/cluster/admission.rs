//! When a follower with a full disk declines entries.

use crate::cluster::admission::DeclineReason::{
    Erasing, FlushNeedsReserve, LogStuck, ReserveShort, Starting,
};
use crate::cluster::admission::{DiskPressure, FollowerView, admit_entries, spares_reserve};

const DISPENSABLE: FollowerView =
    FollowerView { is_placement_stable: true, others_have_quorum: true };
const NEEDED: FollowerView = FollowerView { others_have_quorum: false, ..DISPENSABLE };
const MOVING: FollowerView = FollowerView { is_placement_stable: false, ..DISPENSABLE };

fn disk(conditions: &str) -> DiskPressure {
    let mut disk = DiskPressure::default();
    for condition in conditions.split_whitespace() {
        *match condition {
            "full" => &mut disk.no_space_to_write,
            "no-snapshot-room" => &mut disk.lacks_snapshot_room,
            "short" => &mut disk.is_reserve_short,
            "sparse" => &mut disk.is_log_sparse,
            "backlog" => &mut disk.has_backlog,
            "starting" => &mut disk.is_starting,
            "unerased" => &mut disk.has_unerased,
            "archive" => &mut disk.has_archive,
            "awaits-flush" => &mut disk.awaits_flush,
            other => panic!("{other} is no condition"),
        } = true;
    }
    disk
}

#[test]
fn a_full_follower_declines_entries_for_a_reason() {
    // The disk, the decision if the other voters have a quorum, and the decision if they do not.
    let rows = [
        ("", Ok(()), Ok(())),
        // The shard does not ask about a disk with room and an allocated log.
        ("no-snapshot-room backlog starting unerased archive awaits-flush", Ok(()), Ok(())),
        ("full starting unerased archive awaits-flush", Ok(()), Ok(())),
        ("full backlog", Err(LogStuck), Err(LogStuck)),
        ("sparse backlog unerased archive", Ok(()), Ok(())),
        ("sparse starting", Err(Starting), Err(Starting)),
        ("sparse full", Ok(()), Ok(())),
        ("sparse full short", Err(ReserveShort), Ok(())),
        ("sparse full unerased", Err(Erasing), Ok(())),
        ("sparse no-snapshot-room unerased", Err(Erasing), Ok(())),
        ("full short", Ok(()), Ok(())),
        ("full short archive", Err(FlushNeedsReserve), Ok(())),
        ("full short awaits-flush", Err(FlushNeedsReserve), Ok(())),
    ];
    for (conditions, if_dispensable, if_needed) in rows {
        let disk = disk(conditions);
        assert_eq!(admit_entries(disk, DISPENSABLE), if_dispensable, "{conditions}");
        assert_eq!(admit_entries(disk, NEEDED), if_needed, "{conditions}");
        assert_eq!(admit_entries(disk, MOVING), Ok(()), "{conditions}");
    }
}

#[test]
fn a_follower_spares_only_a_short_reserve_that_a_flush_needs() {
    let rows = [
        ("full backlog archive awaits-flush", false),
        ("full short sparse starting unerased", false),
        ("full short archive", true),
        ("full short backlog", true),
        ("full short awaits-flush", true),
    ];
    for (conditions, spares) in rows {
        let disk = disk(conditions);
        assert_eq!(spares_reserve(disk, DISPENSABLE), spares, "{conditions}");
        assert!(!spares_reserve(disk, NEEDED), "{conditions}");
        assert!(!spares_reserve(disk, MOVING), "{conditions}");
    }
}

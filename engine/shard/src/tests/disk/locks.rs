//! The locks of background jobs, and the assertions that guard files.

use crate::effect::{EraseBlocks, FileName};
use crate::files::file_set::locks::Lock::{self, *};
use crate::files::file_set::locks::Locks;
use crate::tests::world::World;

/// Each lock that a job can hold, and all locks that must then wait.
const BLOCKED: [(Lock, &[Lock]); 9] = [
    (Checkpoint, &[Checkpoint, Replacing, Paused, Dropping, Extents, Supersede]),
    (Chunks, &[Chunks]),
    (Merge, &[Merge, Rebuild, Supersede]),
    (Rebuild, &[Merge, Rebuild, Supersede]),
    (Values, &[Merge, Rebuild, Values]),
    (Copying, &[Copying, Replacing, Paused, Dropping, Extents]),
    (Replacing, &[Checkpoint, Copying, Replacing, Paused, Dropping, Extents]),
    (Paused, &[Copying, Replacing, Paused, Dropping, Extents]),
    (Dropping, &[Checkpoint, Copying, Replacing, Paused, Dropping]),
];

fn blocked(locks: &Locks) -> Vec<Lock> {
    let all = BLOCKED.iter().map(|(lock, _)| *lock).chain([Extents, Supersede]);
    all.filter(|lock| !locks.is_available(*lock)).collect()
}

#[test]
fn a_lock_blocks_its_conflicts_until_it_is_released() {
    let mut locks = Locks::default();
    for (lock, expected) in BLOCKED {
        let token = locks.acquire(lock);
        assert_eq!(blocked(&locks), expected, "{lock:?}");
        locks.release(token);
        assert!(blocked(&locks).is_empty(), "{lock:?}");
    }
}

#[test]
fn records_that_wait_to_be_superseded_precede_the_next_merge() {
    let mut locks = Locks::default();
    let merge = locks.acquire(Merge);
    assert!(!locks.try_supersede());
    locks.release(merge);
    assert_eq!(blocked(&locks), [Merge, Rebuild]);
    assert!(locks.try_supersede());
    assert!(blocked(&locks).is_empty());
}

#[test]
#[should_panic(expected = "Replacing conflicts")]
fn a_snapshot_cannot_replace_sessions_during_a_checkpoint() {
    let mut locks = Locks::default();
    let mut snapshot = locks.acquire(Copying);
    let _checkpoint = locks.acquire(Checkpoint);
    locks.exchange(&mut snapshot, Replacing);
}

#[test]
#[should_panic(expected = "no merge copies the values")]
fn values_cannot_be_overwritten_during_a_merge() {
    let mut world = World::new(1, 1 << 20);
    let (files, placement) = (&mut world.shard.files, world.shard.options.placement);
    let _tokens = [Merge, Values].map(|lock| files.locks.acquire(lock));
    files.erase(EraseBlocks::at_places(FileName::Table(70), Vec::new(), placement));
}

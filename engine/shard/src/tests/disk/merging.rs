//! Small chunks are merged into one.

use histories::stored_text;
use model::api::Event;
use model::ids::Duration;
use model::limits::{MERGE_PAUSE, MERGED_CHUNKS_MIN};

use crate::effect::{FileName, Input};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append};

const SESSIONS: [&str; 2] = ["a", "b"];

/// A shard with so many chunks, each with one event of each session.
fn with_chunks(count: usize) -> World {
    let mut world = World::new(1, 1 << 20);
    SESSIONS.iter().for_each(|name| drop(world.create(name)));
    for number in 0..count {
        for name in SESSIONS {
            world.append(append(name, None, &format!("<text of {name}>{number}"))).unwrap();
        }
        world.shard.flush_now();
        world.run();
    }
    assert_eq!(chunks(&world), count);
    world
}

fn chunks(world: &World) -> usize {
    world.disk.files.keys().filter(|name| matches!(name, FileName::Chunk(_))).count()
}

fn events(world: &mut World, name: &str) -> Vec<Event> {
    let tail = world.tail(name, 0);
    world.drain(tail)
}

fn has_text(world: &World, name: &str) -> bool {
    let mut files = world.disk.files.values().chain(world.disk.segments.values());
    files.any(|bytes| stored_text::find(bytes, &format!("<text of {name}>")).is_some())
}

fn wait_for_merge(world: &mut World) {
    world.pass(MERGE_PAUSE.as_micros());
    (0..10).for_each(|_| world.pass(20_000));
}

/// Starts a merge, and takes some of its steps. Returns whether it is over by then.
fn merge_some(world: &mut World, steps: usize) -> bool {
    world.now.monotonic = world.now.monotonic + MERGE_PAUSE;
    for _ in 0..steps {
        world.now.monotonic = world.now.monotonic + Duration::from_micros(10_000);
        world.shard.step(Input::Tick, world.now);
        world.run_some(1);
    }
    chunks(world) == 1
}

#[test]
fn enough_small_chunks_become_one_with_one_block_for_each_session() {
    let mut few = with_chunks(MERGED_CHUNKS_MIN - 1);
    wait_for_merge(&mut few);
    assert_eq!(chunks(&few), MERGED_CHUNKS_MIN - 1);

    let mut world = with_chunks(MERGED_CHUNKS_MIN);
    let all = SESSIONS.map(|name| events(&mut world, name));
    wait_for_merge(&mut world);
    assert_eq!((chunks(&world), world.shard.facts().chunks_merged), (1, MERGED_CHUNKS_MIN as u64));
    let mut world = world.restart();
    let sessions = &world.shard.machine.sessions;
    assert!(sessions.after(None).all(|(_, slot)| sessions.get(slot).extents.len() == 1));
    assert!(SESSIONS.map(|name| events(&mut world, name)) == all);
}

#[test]
fn a_crash_at_any_step_of_a_merge_loses_nothing() {
    let all = events(&mut with_chunks(MERGED_CHUNKS_MIN), "a");
    for steps in 0..500 {
        let mut world = with_chunks(MERGED_CHUNKS_MIN);
        let is_done = merge_some(&mut world, steps);
        let mut world = world.restart();
        assert!(events(&mut world, "a") == all, "after {steps} steps");
        wait_for_merge(&mut world);
        assert!(chunks(&world) == 1 && events(&mut world, "a") == all, "after {steps} steps");
        if is_done {
            return assert!(5 < steps, "{steps}");
        }
    }
    panic!("the merge ends");
}

#[test]
fn a_deletion_at_any_step_of_a_merge_leaves_no_text() {
    let all = events(&mut with_chunks(MERGED_CHUNKS_MIN), "b");
    for steps in 0..500 {
        let mut world = with_chunks(MERGED_CHUNKS_MIN);
        let is_done = merge_some(&mut world, steps);
        world.answer(delete("a"));
        wait_for_merge(&mut world);
        (0..6).for_each(|_| world.pass(world.options.erase_pause.as_micros()));
        assert!(!has_text(&world, "a") && has_text(&world, "b"), "after {steps} steps");
        assert!(events(&mut world, "b") == all, "after {steps} steps");
        if is_done {
            return;
        }
    }
    panic!("the merge ends");
}

#[test]
fn a_merge_waits_for_room() {
    let mut world = with_chunks(MERGED_CHUNKS_MIN);
    let all = events(&mut world, "a");
    world.disk.full_for_files = true;
    wait_for_merge(&mut world);
    world.disk.full_for_files = false;
    world.shard.step(Input::FreeSpace(world.options.segment_bytes), world.now);
    wait_for_merge(&mut world);
    assert_eq!(chunks(&world), MERGED_CHUNKS_MIN);
    world.shard.step(Input::FreeSpace(u64::MAX), world.now);
    wait_for_merge(&mut world);
    assert!(chunks(&world) == 1 && events(&mut world, "a") == all);
}

#[test]
fn a_merge_that_has_taken_the_reserve_gives_it_back() {
    let mut world = with_chunks(MERGED_CHUNKS_MIN);
    let all = events(&mut world, "a");
    while chunks(&world) == MERGED_CHUNKS_MIN {
        merge_some(&mut world, 1);
    }
    (world.disk.reserved, world.disk.full_for_reserve, world.disk.full_for_files) = (0, true, true);
    wait_for_merge(&mut world);
    assert!(chunks(&world) == MERGED_CHUNKS_MIN && events(&mut world, "a") == all);
}

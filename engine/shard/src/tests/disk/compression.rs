//! A thread compresses the packs of long sessions for a flush.

use histories::dice::noise;
use model::api::Event;
use model::limits::COMPRESSED_AHEAD_BYTES;

use crate::shard::Options;
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, options};

const EVENT_BYTES: usize = 4_000;

/// A shard whose sessions have so many bytes in memory.
fn filled(sessions: &[(&str, usize)]) -> World {
    let mut world = World::of(Options { segment_bytes: 1 << 20, ..options(1, 1 << 30) });
    for (name, bytes) in sessions {
        world.create(name);
        for number in 0..bytes.div_ceil(EVENT_BYTES) {
            let text = format!("<text of {name}>{}", noise(number as u64, EVENT_BYTES));
            world.append(append(name, None, &text)).unwrap();
        }
    }
    world
}

fn events(world: &mut World, name: &str) -> Vec<Event> {
    let tail = world.tail(name, 0);
    world.drain(tail)
}

/// A shard whose flush waits for the thread.
fn compressing() -> World {
    let mut world = filled(&[("a", 150_000), ("b", 10_000), ("c", 150_000)]);
    world.disk.hold_compression = true;
    world.shard.flush_now();
    world.run();
    assert!(0 < world.disk.packs_compressed && 0 < world.shard.gauges().hot_bytes);
    world
}

fn resume(world: &mut World) {
    world.disk.hold_compression = false;
    world.disk.release();
    world.run();
}

#[test]
fn the_core_compresses_short_sessions_itself() {
    let mut world = filled(&[("a", 20_000), ("b", 20_000)]);
    world.shard.flush_now();
    world.run();
    assert_eq!((world.shard.gauges().hot_bytes, world.disk.packs_compressed), (0, 0));
}

#[test]
fn appends_and_reads_continue_while_the_thread_works() {
    let mut world = compressing();
    for name in ["a", "b", "c"] {
        world.append(append(name, None, "later")).unwrap();
    }
    let before = ["a", "b", "c"].map(|name| events(&mut world, name));

    resume(&mut world);
    assert!(world.shard.gauges().hot_bytes < 10_000);
    let mut world = world.restart();
    assert!(["a", "b", "c"].map(|name| events(&mut world, name)) == before);
}

#[test]
fn text_that_is_deleted_while_the_thread_has_it_is_erased() {
    let mut world = compressing();
    world.answer(delete("a"));
    world.answer(delete("c"));
    assert!(world.disk.has_text("<text of a>"));

    resume(&mut world);
    for _ in 0..10 {
        world.pass(world.options.erase_pause.as_micros());
    }
    assert!(!world.disk.has_text("<text of a>") && !world.disk.has_text("<text of c>"));
    assert!(world.disk.has_text("<text of b>"));
}

#[test]
fn a_flush_that_finds_no_room_leaves_nothing_to_the_next() {
    let mut world = filled(&[("a", 5 * COMPRESSED_AHEAD_BYTES / 2)]);
    let before = events(&mut world, "a");
    world.disk.hold_compression = true;
    world.disk.full_for_files = true;
    world.shard.flush_now();
    world.run();
    // The first write fails while the thread has the second request.
    world.disk.release();
    world.run();
    resume(&mut world);
    assert!(world.shard.no_space());

    world.disk.full_for_files = false;
    world.pass(10_000_000);
    assert_eq!(world.shard.gauges().hot_bytes, 0);
    assert!(events(&mut world.restart(), "a") == before);
}

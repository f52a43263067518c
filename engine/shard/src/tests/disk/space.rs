//! The reserve of disk space, and batches for which the disk has no room.

use histories::dice::noise;
use histories::stored_text;
use model::api::Reply;
use model::command::Create;
use model::error::Code;

use crate::tests::state::ending::delete;
use crate::tests::world::{SEGMENT_BYTES, World, append, blank, creation};

fn events(world: &mut World, name: &str) -> usize {
    let tail = world.tail(name, 0);
    world.drain(tail).len()
}

#[test]
fn the_reserve_covers_the_next_flush_and_shrinks_after_it() {
    let mut world = World::new(2, 1 << 20);
    world.create("s");
    world.pass(10_000);
    let idle = world.disk.reserved;
    assert!((1..SEGMENT_BYTES / 2).contains(&idle), "{idle} bytes");
    for n in 0..40 {
        world.append(append("s", None, &noise(n, 1_000))).unwrap();
    }
    world.pass(10_000);
    let unflushed = world.shard.gauges().hot_bytes;
    assert!(40_000 <= unflushed && unflushed < world.disk.reserved);
    world.shard.flush_now();
    world.pass(10_000);
    world.pass(10_000);
    assert_eq!(world.disk.reserved, idle);
}

#[test]
fn a_start_keeps_the_reserve_until_the_log_is_replayed() {
    let mut world = World::new(2, 1 << 20);
    world.create("s");
    world.pass(10_000);
    let idle = world.disk.reserved;
    for n in 0..40 {
        world.append(append("s", None, &noise(n, 1_000))).unwrap();
    }
    world.pass(10_000);
    let whole = world.disk.reserved;
    assert!(idle < whole);

    // The first tick precedes the first turn, as in a server.
    let mut world = world.reopen();
    world.pass(10_000);
    assert_eq!(world.disk.reserved, whole);
    world.shard.flush_now();
    (0..3).for_each(|_| world.pass(10_000));
    assert_eq!(world.disk.reserved, idle);
}

/// A flush needs room when a mark changes one large record among small ones.
#[test]
fn the_reserve_covers_a_changed_record_that_is_far_above_the_average() {
    let mut world = World::new(2, 1 << 20);
    (0..50).for_each(|n| drop(world.create(&format!("small-{n}"))));
    let large = blank("large");
    let metadata = format!(r#"{{"text":"{}"}}"#, noise(0, 60_000)).into();
    world.answer(creation(Create { metadata, ..large }));
    world.pass(10_000);
    assert!(60_000 < world.disk.reserved);
    world.shard.flush_now();
    (0..2).for_each(|_| world.pass(10_000));
    assert!(world.disk.reserved < 60_000);
    world.append(append("large", None, "x")).unwrap();
    world.pass(10_000);
    assert!(60_000 < world.disk.reserved);
}

#[test]
fn a_short_reserve_refuses_appends_but_no_deletion() {
    let mut world = World::new(2, 1 << 20);
    world.create("s");
    world.create("old");
    world.pass(10_000);
    (world.disk.full_for_reserve, world.disk.reserved) = (true, 0);
    world.shard.flush_now();
    world.pass(10_000);
    world.pass(10_000);
    assert!(world.shard.gauges().no_space);
    assert_eq!(world.append(append("s", None, "y")), Err(Code::EventStoreBackpressure));
    assert!(matches!(world.answer(delete("old")), Reply::Deletion(_)));
    world.disk.full_for_reserve = false;
    world.pass(1_000_000);
    assert!(!world.shard.gauges().no_space);
    world.append(append("s", None, "y")).unwrap();
}

#[test]
fn a_refused_batch_is_repeated_with_room_from_the_reserve() {
    let mut world = World::new(2, 1 << 20);
    world.create("s");
    world.pass(10_000);
    let whole = world.disk.reserved;
    world.disk.log_writes_refused = 1;
    world.append(append("s", None, "first")).unwrap();
    assert!(world.disk.reserved < whole);
    assert_eq!(world.append(append("s", None, "second")), Err(Code::EventStoreBackpressure));
    world.pass(1_000_000);
    assert_eq!(world.disk.reserved, whole);
    world.append(append("s", None, "second")).unwrap();
    assert_eq!(events(&mut world.restart(), "s"), 2);
}

#[test]
fn a_chunk_without_live_blocks_is_erased_although_no_checkpoint_has_room() {
    let mut world = World::new(2, 1 << 20);
    for name in ["earlier", "s"] {
        world.create(name);
        world.append(append(name, None, &format!("<of {name}>"))).unwrap();
        world.shard.flush_now();
        world.pass(10_000);
    }
    // The pass for this deletion delays the next one, until the chunk is retired.
    world.answer(delete("earlier"));
    world.pass(1_000_000);
    world.disk.full_for_files = true;
    world.answer(delete("s"));
    let chunks = &mut world.shard.files.chunks;
    chunks.numbers().collect::<Vec<_>>().into_iter().for_each(|it| chunks.suspect_unused(it));
    (0..20).for_each(|_| world.pass(500_000));
    assert!(world.shard.files.has_obsolete_chunks());
    let mut files = world.disk.files.values();
    assert!(files.all(|bytes| stored_text::find(bytes, "<of s>").is_none()));
}

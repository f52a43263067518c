//! Packed chunks: when they are written, how plain ones are rewritten, and how they are read.

use expect_test::expect;
use histories::dice::noise;
use histories::stored_text;
use model::api::{BlocksPage, Event, EventsPage, Place, Reply};
use model::error::Code;
use model::ids::{ArchiveId, Duration, Seq};
use model::limits::{BLOCKS_PER_REPLY, EVICTION_PAUSE};
use model::packed::{Block, Decompressor};
use model::request::Query;

use crate::base::codec::{Take, put_frame};
use crate::effect::{EvictionOrder, FileName, Input};
use crate::files::chunk::{Format, read_header};
use crate::tests::frozen;
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, id};

const SESSIONS: [&str; 2] = ["a", "b"];
const EVENTS: u64 = 150;

/// A shard with several packed chunks.
fn filled() -> World {
    let mut world = World::new(1, 24 * 1024);
    SESSIONS.iter().for_each(|name| drop(world.create(name)));
    for number in 0..EVENTS {
        for name in SESSIONS {
            let text = format!("<text of {name}>{}{:100}", noise(number, 20), "");
            world.append(append(name, None, &text)).unwrap();
        }
    }
    assert!(1 < formats(&world).len());
    world
}

fn chunks(world: &World) -> impl Iterator<Item = (u64, &Vec<u8>)> {
    let chunks = world.disk.files.iter().filter(|(name, _)| matches!(name, FileName::Chunk(_)));
    chunks.map(|(name, bytes)| (name.number(), bytes))
}

fn formats(world: &World) -> Vec<Format> {
    let identity = world.options.identity();
    chunks(world).map(|(number, bytes)| read_header(bytes, identity, number).unwrap()).collect()
}

fn events(world: &mut World, name: &str) -> Vec<Event> {
    let tail = world.tail(name, 0);
    world.drain(tail)
}

fn give_free_space(world: &mut World) {
    world.shard.step(Input::FreeSpace(u64::MAX), world.now);
}

fn wait_for_repacking(world: &mut World) {
    world.pass(EVICTION_PAUSE.as_micros());
    (0..10).for_each(|_| world.pass(20_000));
}

fn is_repacked(world: &World) -> bool {
    world.shard.gauges().chunks_to_repack == 0 && !formats(world).contains(&Format::Plain)
}

fn has_text(world: &World, name: &str) -> bool {
    let mut files = world.disk.files.values().chain(world.disk.segments.values());
    files.any(|bytes| stored_text::find(bytes, &format!("<text of {name}>")).is_some())
}

/// Starts a repacking, and takes some of its steps. Returns whether it is over by then.
fn repack_some(world: &mut World, steps: usize) -> bool {
    give_free_space(world);
    for _ in 0..steps {
        world.now.monotonic = world.now.monotonic + Duration::from_micros(10_000);
        world.shard.step(Input::Tick, world.now);
        world.run_some(1);
    }
    is_repacked(world)
}

#[test]
fn plain_chunks_are_repacked() {
    let mut world = frozen::with_plain_chunks();
    let bytes = |world: &World| chunks(world).map(|(_, bytes)| bytes.len()).sum::<usize>();
    let (all, before) = (SESSIONS.map(|name| events(&mut world, name)), bytes(&world));
    assert!(all.iter().all(|events| events.len() as u64 == EVENTS));
    let plain = formats(&world);
    assert!(plain.iter().all(|format| *format == Format::Plain));
    assert_eq!(world.shard.gauges().chunks_to_repack, plain.len() as u64);
    give_free_space(&mut world);
    wait_for_repacking(&mut world);
    assert!(is_repacked(&world));
    assert_eq!(world.shard.facts().chunks_repacked, plain.len() as u64);
    assert!(bytes(&world) < before / 2, "{} of {before}", bytes(&world));
    assert!(SESSIONS.map(|name| events(&mut world, name)) == all);
    let mut world = world.restart();
    assert!(is_repacked(&world) && SESSIONS.map(|name| events(&mut world, name)) == all);
}

#[test]
fn the_pauses_of_repacking_depend_on_its_blocks_and_not_on_other_sessions() {
    let mut world = frozen::with_many_sessions();
    assert!(!is_repacked(&world));
    give_free_space(&mut world);
    world.pass(EVICTION_PAUSE.as_micros());
    let mut pauses = 0;
    while !is_repacked(&world) && pauses < 100 {
        world.pass(10_000);
        pauses += 1;
    }
    assert!((1..=3).contains(&pauses), "{pauses} pauses for 100 blocks");
}

#[test]
fn a_crash_at_any_step_of_a_repacking_loses_nothing() {
    let all = events(&mut frozen::with_plain_chunks(), "a");
    for steps in 0..200 {
        let mut world = frozen::with_plain_chunks();
        let is_done = repack_some(&mut world, steps);
        let mut world = world.restart();
        assert!(events(&mut world, "a") == all, "after {steps} steps");
        wait_for_repacking(&mut world);
        assert!(is_repacked(&world) && events(&mut world, "a") == all, "after {steps} steps");
        if is_done {
            return assert!(5 < steps, "{steps}");
        }
    }
    panic!("the repacking ends");
}

#[test]
fn a_deletion_at_any_step_of_a_repacking_leaves_no_text() {
    let all = events(&mut frozen::with_plain_chunks(), "b");
    for steps in 0..200 {
        let mut world = frozen::with_plain_chunks();
        let is_done = repack_some(&mut world, steps);
        assert!(has_text(&world, "a"));
        world.answer(delete("a"));
        wait_for_repacking(&mut world);
        (0..6).for_each(|_| world.pass(world.options.erase_pause.as_micros()));
        assert!(!has_text(&world, "a") && has_text(&world, "b"), "after {steps} steps");
        assert!(events(&mut world, "b") == all, "after {steps} steps");
        if is_done {
            return;
        }
    }
    panic!("the repacking ends");
}

#[test]
fn repacking_waits_for_room() {
    let mut world = frozen::with_plain_chunks();
    let (all, plain) = (events(&mut world, "a"), formats(&world));
    world.disk.full_for_files = true;
    give_free_space(&mut world);
    wait_for_repacking(&mut world);
    assert!(formats(&world) == plain && events(&mut world, "a") == all);
    world.disk.full_for_files = false;
    (0..3).for_each(|_| wait_for_repacking(&mut world));
    assert!(is_repacked(&world) && events(&mut world, "a") == all);
}

#[test]
fn repacking_leaves_the_last_free_space_to_the_log() {
    let mut world = frozen::with_plain_chunks();
    let plain = formats(&world);
    wait_for_repacking(&mut world);
    assert_eq!(formats(&world), plain);
    give_free_space(&mut world);
    wait_for_repacking(&mut world);
    assert!(is_repacked(&world));
}

/// The events of the blocks at a place.
fn blocks(world: &mut World, name: &str, place: Place) -> Vec<Event> {
    let page = BlocksPage { session: id(name), place, limit: BLOCKS_PER_REPLY };
    let Reply::Blocks { blocks, .. } = world.answer(Query::Blocks(page)) else { panic!("{name}") };
    let unpacked = |block: Block| block.checked(&mut Decompressor::default()).unwrap().to_events();
    blocks.into_iter().flat_map(unpacked).collect()
}

#[test]
fn blocks_have_the_events_of_a_fork_in_both_directions() {
    for mut world in [frozen::with_plain_chunks(), filled()] {
        world.fork("a", "fork", 70);
        (0..5)
            .for_each(|seed| assert!(world.append(append("fork", None, &noise(seed, 9))).is_ok()));
        for name in ["a", "fork"] {
            let all = events(&mut world, name);
            assert!(blocks(&mut world, name, Place::Newest) == all);
            for seq in 0..=all.len() {
                let (after, before) = (Seq(seq as u64), Seq(seq as u64 + 1));
                assert!(blocks(&mut world, name, Place::After(after)) == all[seq..], "{seq}");
                assert!(blocks(&mut world, name, Place::Before(before)) == all[..seq], "{seq}");
            }
        }
    }
}

#[test]
fn blocks_end_before_one_that_cannot_be_read() {
    let mut world = filled();
    let all = events(&mut world, "a");
    let sessions = &world.shard.machine.sessions;
    let oldest = sessions.get(sessions.find("a").unwrap()).extents[0];
    let place = usize::try_from(oldest.offset).unwrap() + 12;
    world.disk.files.get_mut(&FileName::Chunk(oldest.chunk)).unwrap()[place] ^= 1;
    assert_eq!(blocks(&mut world, "a", Place::After(Seq(0))), []);
    let newest = blocks(&mut world, "a", Place::Newest);
    assert!((1..all.len()).contains(&newest.len()) && all.ends_with(&newest));
}

#[test]
fn a_node_above_its_bound_flushes_by_the_bytes_of_json() {
    let mut world = World::new(1, 24 * 1024);
    world.create("s");
    (0..20).for_each(|_| assert!(world.append(append("s", None, &"x".repeat(1_000))).is_ok()));
    assert_eq!(formats(&world), [], "equal events take little memory");
    let order = EvictionOrder { archive: ArchiveId(7), bytes: 1, has_tails: false };
    world.shard.step(Input::Evict(order), world.now);
    world.run();
    assert_eq!(formats(&world), [Format::Packed]);
}

/// The pack is too short to be compressed, so no version of zstd changes these bytes.
#[test]
fn the_layout_of_a_packed_chunk_does_not_change() {
    let mut world = World::new(1, 256);
    world.create("s");
    world.append(append("s", None, "a")).unwrap();
    assert_eq!(formats(&world), [Format::Packed]);
    let (_, bytes) = chunks(&world).next().unwrap();
    let hex: String = bytes[..192].iter().map(|byte| format!("{byte:02x}")).collect();
    expect!["1e0000006bb458135354415243484e4b020007000000000000000000000001000000000000004e0000006eca1cc6000000000100000000000000010000007301000000000000000000000001215c8080f9c0c1c4820300010040212274797065223a2274222c227061796c6f6164223a7b2274657874223a2261227d1d000000352cb311010000007301000000000000000100000026000000000000005600000000000000000000000000000000000000000000000000000000000000000000"].assert_eq(&hex);
}

fn first_event(world: &mut World, name: &str) -> Reply {
    world.answer(Query::Events(EventsPage { session: id(name), cursor: Seq(0), limit: 1 }))
}

#[test]
fn a_malformed_pack_with_a_valid_checksum_is_refused() {
    /// Where the first block begins, and where its content declares the pack's text bytes.
    const BLOCK_AT: usize = 38;
    const TEXT_BYTES_AT: usize = 30;
    let mut world = World::new(1, 256);
    world.create("s");
    world.append(append("s", None, "a")).unwrap();
    assert!(matches!(first_event(&mut world, "s"), Reply::Events { .. }));
    let chunk = FileName::Chunk(chunks(&world).next().unwrap().0);
    let bytes = &mut world.disk.files.get_mut(&chunk).unwrap()[BLOCK_AT..];
    let (mut content, mut frame) = (Take(bytes).frame().unwrap().to_vec(), Vec::new());
    content[TEXT_BYTES_AT] -= 1;
    put_frame(&mut frame, |out| out.extend_from_slice(&content));
    bytes[..frame.len()].copy_from_slice(&frame);
    let Reply::Refused(refusal) = first_event(&mut world, "s") else { panic!("it is read") };
    assert_eq!(refusal.code, Code::ArchiveReadUnavailable);
}

#[test]
fn a_block_that_was_kept_for_a_reader_leaves_memory_with_its_session() {
    let mut world = filled();
    let is_in_memory = |world: &World| format!("{:?}", world.shard).contains("<text of a>");
    first_event(&mut world, "a");
    let reads = world.shard.facts().chunk_reads;
    first_event(&mut world, "a");
    assert!(world.shard.facts().chunk_reads == reads && is_in_memory(&world));
    world.answer(delete("a"));
    (0..6).for_each(|_| world.pass(world.options.erase_pause.as_micros()));
    assert!(!is_in_memory(&world));
}

/// The reads from the disk for the newest blocks of a session.
fn reads_of_opening(world: &mut World, name: &str) -> u64 {
    let before = world.shard.facts().chunk_reads;
    assert!(!blocks(world, name, Place::Newest).is_empty());
    world.shard.facts().chunk_reads - before
}

#[test]
fn the_blocks_of_an_opened_chat_stay_until_it_is_deleted() {
    let mut world = filled();
    let all = events(&mut world, "a");
    for name in SESSIONS {
        assert!(0 < reads_of_opening(&mut world, name), "a replay leaves no blocks");
    }
    assert!(events(&mut world, "a") == all && blocks(&mut world, "a", Place::Newest) == all);
    assert_eq!(SESSIONS.map(|name| reads_of_opening(&mut world, name)), [0, 0]);
    world.answer(delete("a"));
    (0..6).for_each(|_| world.pass(world.options.erase_pause.as_micros()));
    assert!(!format!("{:?}", world.shard).contains("<text of a>"));
}

#[test]
fn the_least_recently_used_blocks_leave_a_full_cache() {
    let mut world = World::new(1, 1024 * 1024);
    let names: Vec<String> = (0..150).map(|number| format!("s{number}")).collect();
    for name in &names {
        world.create(name);
        world.append(append(name, None, &"x".repeat(2_000))).unwrap();
    }
    world.shard.flush_now();
    world.pass(20_000);
    for name in &names {
        assert_eq!(reads_of_opening(&mut world, name), 1);
        assert_eq!(reads_of_opening(&mut world, "s0"), 0);
    }
    // A quarter of the budget holds about a hundred of them.
    assert_eq!(["s60", "s20"].map(|name| reads_of_opening(&mut world, name)), [0, 1]);
}

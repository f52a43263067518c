//! A compaction reads only the sessions of its chunks.

use histories::dice::noise;
use model::api::Reply;
use model::command::Command;
use model::ids::{ArchiveId, Duration};
use model::limits::{IN_USE_KEPT_EVENTS, IN_USE_PERIOD};

use super::archiving::archive_all;
use super::{SECOND, chat, with_chats};
use crate::chunk::{TRAILER_BYTES, read_trailer};
use crate::effect::{EvictionOrder, FileName, Input, NoPeers, perform};
use crate::files::file_set::locks::Lock;
use crate::tables::keys;
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeArchive, World, append, id};

const ARCHIVE: ArchiveId = ArchiveId(7);
const CHATS_PER_CHUNK: usize = 40;

/// A shard with idle chats in so many chunks, all of them archived.
fn with_chunks(chunks: usize) -> World {
    with_chunks_of(chunks, CHATS_PER_CHUNK)
}

fn with_chunks_of(chunks: usize, chats: usize) -> World {
    let mut world = with_chats(0);
    (world.options.session_cache_bytes, world.options.scrub_interval) = (None, None);
    world.options.merge_pause = None;
    let (mut world, mut archive) = (world.restart(), FakeArchive::default());
    for first in (0..chunks).map(|chunk| chunk * chats) {
        world.add_chats(first..first + chats);
        for name in (first..first + chats).map(chat) {
            let Reply::Events { events, .. } = world.page(&name) else { panic!("{name}") };
            archive.events.insert(id(&name), events.into_iter().map(|it| (it.seq, it)).collect());
        }
        archive_all(&mut world, ARCHIVE);
        world.rest();
    }
    world.disk.archive = Some(FakeArchive { id: ARCHIVE.0, ..archive });
    let mut world = world.unloading();
    world.pass(IN_USE_PERIOD.as_micros() * 2);
    world
}

fn chunks(world: &World) -> Vec<FileName> {
    world.disk.files.keys().copied().filter(|name| matches!(name, FileName::Chunk(_))).collect()
}

/// Evicts the oldest chunk. Returns how many records that has loaded.
fn evict_one(world: &mut World) -> u64 {
    let (before, loaded) = (chunks(world), world.shard.machine.sessions.inserted());
    let order = EvictionOrder { archive: ARCHIVE, bytes: 1, has_tails: true };
    world.shard.step(Input::Evict(order), world.now);
    world.run();
    assert_eq!(chunks(world), before[1..]);
    world.shard.machine.sessions.inserted() - loaded
}

#[test]
fn an_eviction_reads_as_many_records_among_ten_times_the_chats() {
    let loaded = [3, 30].map(|chunks| evict_one(&mut with_chunks(chunks)));
    assert!(loaded.iter().all(|it| *it <= 6 * CHATS_PER_CHUNK as u64), "{loaded:?}");
}

#[test]
fn an_eviction_counts_the_records_of_its_search_and_of_its_chunk() {
    let mut world = with_chunks(3);
    evict_one(&mut world);
    assert_eq!(world.shard.facts().eviction_records, 2 * CHATS_PER_CHUNK as u64);
}

/// Evicts a part of a long chat, while all others are in use. Returns the records that were loaded.
fn evict_long_chat(mut world: World, name: &str) -> u64 {
    world.options.in_use_period = Duration::MAX;
    let mut world = world.restart();
    world.create(name);
    for number in 0..4 * IN_USE_KEPT_EVENTS {
        world.append(append(name, None, &noise(number, 100))).unwrap();
    }
    let tail = world.tail(name, 0);
    let events = world.drain(tail).into_iter().map(|it| (it.seq, it)).collect();
    world.disk.archive.as_mut().unwrap().events.insert(id(name), events);
    archive_all(&mut world, ARCHIVE);
    world.rest();
    let before = world.shard.machine.sessions.inserted();
    let order = EvictionOrder { archive: ARCHIVE, bytes: 1 << 30, has_tails: true };
    world.shard.step(Input::Evict(order), world.now);
    world.run();
    assert!(0 < world.shard.facts().evicted_bytes);
    world.shard.machine.sessions.inserted() - before
}

#[test]
fn an_eviction_finds_a_long_chat_without_reading_all_short_ones() {
    let loaded = [6, 30].map(|chunks| evict_long_chat(with_chunks(chunks), "long"));
    assert!(loaded.iter().all(|it| *it <= 4 * CHATS_PER_CHUNK as u64), "{loaded:?}");
}

#[test]
fn an_eviction_reads_only_a_sample_of_a_chunk_with_many_short_chats() {
    // A large cache has room for all chunks in one batch.
    for large_cache in [None, Some(1 << 30)] {
        let mut world = with_chunks_of(1, 900);
        world.options.session_cache_bytes = large_cache.or(world.options.session_cache_bytes);
        let loaded = evict_long_chat(world, "long");
        // Two samples, and at most as many sessions in the batch of the long chat.
        assert!(loaded <= 3 * 256, "{loaded}");
    }
}

#[test]
fn a_chat_in_the_sample_that_has_become_long_does_not_cause_a_read_of_all() {
    let mut world = with_chunks_of(1, 900);
    world.options.session_cache_bytes = Some(1 << 30);
    let first = (0..900).map(chat).min_by_key(|name| keys::record(world.options.placement, name));
    let loaded = evict_long_chat(world, &first.unwrap());
    assert!(loaded <= 3 * 256, "{loaded}");
}

#[test]
fn a_chunk_whose_sample_has_nothing_to_evict_is_read_if_no_other_has_anything() {
    let mut world = with_chunks_of(1, 900);
    world.options.in_use_period = Duration::MAX;
    let mut world = world.restart();
    let order = EvictionOrder { archive: ARCHIVE, bytes: 1 << 30, has_tails: true };
    world.shard.step(Input::Evict(order), world.now);
    world.run();
    let held = world.shard.chunk_bytes();
    assert_eq!((held.sessions, held.evictable), (900, 0));
}

#[test]
fn a_damaged_directory_leads_to_a_walk_over_all_records() {
    let mut world = with_chunks(3);
    let (file, before) = (chunks(&world)[0], world.page(&chat(1)));
    let bytes = world.disk.files.get_mut(&file).unwrap();
    let directory = read_trailer(&bytes[bytes.len() - TRAILER_BYTES..]).unwrap();
    bytes[usize::try_from(directory.offset).unwrap() + 20] ^= 1;
    assert!(3 * CHATS_PER_CHUNK as u64 <= evict_one(&mut world));
    assert_eq!(world.restart().page(&chat(1)), before);
}

#[test]
fn a_damaged_record_keeps_only_its_chunk() {
    let mut world = with_chunks(3);
    let before = chunks(&world);
    world.damage_title(&chat(1));
    for _ in 0..4 {
        let order = EvictionOrder { archive: ARCHIVE, bytes: 1 << 30, has_tails: true };
        world.shard.step(Input::Evict(order), world.now);
        world.pass(20 * SECOND);
    }
    assert_eq!(chunks(&world), before[..1]);
    assert!(0 < world.shard.chunk_bytes().blocked, "{:?}", world.shard.chunk_bytes());
}

#[test]
fn live_bytes_survive_a_restart_and_end_a_chunk_at_zero() {
    let mut world = with_chunks(2);
    let file = chunks(&world)[0];
    let live = |world: &World| world.shard.files.chunks.get(file.number()).and_then(|it| it.live);
    let all = live(&world).unwrap();
    (1..CHATS_PER_CHUNK).for_each(|number| drop(world.answer(delete(&chat(number)))));
    world.finish_erasure();
    let mut world = world.restart();
    assert!(live(&world).is_some_and(|bytes| 0 < bytes && bytes < all / 20), "{:?}", live(&world));
    world.answer(delete(&chat(0)));
    world.finish_erasure();
    assert!(!chunks(&world).contains(&file));
}

#[test]
fn a_count_that_is_too_low_removes_nothing() {
    let mut world = with_chunks(2);
    let (before, page) = (chunks(&world), world.page(&chat(1)));
    let live = |world: &World| world.shard.files.chunks.get(before[0].number()).unwrap().live;
    let all = live(&world);
    world.shard.files.chunks.release(before[0].number(), u64::MAX);
    world.rest();
    assert_eq!((chunks(&world), live(&world)), (before.clone(), all));
    assert_eq!(world.restart().page(&chat(1)), page);
}

fn with_uncounted_chunks(chats: usize) -> World {
    let mut world = with_chunks_of(1, chats);
    world.shard.files.chunks.drop_counts();
    world.create("flushed");
    world.rest();
    world.restart()
}

fn blocks_counted_after(world: &mut World, ticks: u32) -> u64 {
    (0..ticks).for_each(|_| world.pass(SECOND / 10));
    let counted = world.shard.files.chunks.iter().filter(|(_, meta)| meta.live.is_some());
    counted.map(|(_, meta)| meta.directory.entries).sum()
}

#[test]
fn chunks_of_an_earlier_release_are_counted_with_pauses() {
    let mut world = with_uncounted_chunks(400);
    let files = chunks(&world);
    let counted = [4, 40].map(|ticks| blocks_counted_after(&mut world, ticks));
    assert!(counted[0] <= 200 && counted[1] == 400, "{counted:?}");
    (0..400).for_each(|number| drop(world.answer(delete(&chat(number)))));
    world.finish_erasure();
    assert!(files.iter().all(|file| !chunks(&world).contains(file)));
}

#[test]
fn counts_on_a_full_disk_leave_time_for_an_order_to_evict() {
    let mut world = with_uncounted_chunks(1_500);
    world.disk.full_for_files = true;
    world.create("unflushed");
    world.shard.flush_now();
    world.run();
    assert!(world.shard.no_space());
    let counted = [12, 120].map(|ticks| blocks_counted_after(&mut world, ticks));
    assert!(counted[0] <= 600 && counted[1] == 1_500, "{counted:?}");
}

#[test]
fn a_walk_pauses_for_the_write_and_the_reply_of_an_append() {
    let mut world = with_chunks_of(1, 400);
    world.options.session_cache_bytes = None;
    let mut world = world.restart();
    world.create("live");
    let (chunk, &meta) = world.shard.files.chunks.iter().next().unwrap();
    world.shard.files.chunks.suspect_unused(chunk);
    // Takes a turn with all completions, and returns the records that it has loaded.
    let turn = |world: &mut World| {
        let (before, mut effects) = (world.shard.machine.sessions.inserted(), Vec::new());
        for done in world.disk.take_done() {
            world.shard.step(Input::Disk(done), world.now);
        }
        world.shard.settle(world.now, &mut effects);
        perform(&mut effects, &mut world.disk, &mut world.clients, &mut NoPeers);
        world.shard.machine.sessions.inserted() - before
    };
    turn(&mut world);
    let mut slices = Vec::new();
    while world.shard.files.locks.is_held(Lock::Chunks) {
        world.ask(Command::Append(append("live", None, "hello")));
        assert_eq!((turn(&mut world), turn(&mut world)), (0, 0));
        assert!(!world.shard.has_urgent_work());
        slices.push(turn(&mut world));
        assert!(slices.len() < 200, "the walk progresses between the appends");
    }
    assert_eq!(slices.iter().max(), Some(&16));
    assert_eq!(slices.iter().sum::<u64>(), meta.directory.entries);
}

//! Which sessions leave the disk, and how much of them.

use histories::dice::noise;
use model::api::Reply;
use model::ids::Seq;
use model::limits::{EVICTION_PAUSE, IN_USE_PERIOD};

use super::eviction::{all, evicted};
use crate::effect::{EvictionOrder, FileName, Input};
use crate::tests::state::records::ARCHIVE;
use crate::tests::world::{FakeArchive, World, append, id};

const DAY: u64 = IN_USE_PERIOD.as_micros();

fn world() -> World {
    let mut world = World::new(1, 1 << 20);
    world.disk.archive = Some(FakeArchive { id: ARCHIVE.0, ..FakeArchive::default() });
    world
}

/// Creates a session whose own objects hold `stored` of its events. Packs hold the rest.
fn chat(world: &mut World, name: &str, events: u64, stored: u64) {
    world.create(name);
    for number in 1..=events {
        world.append(append(name, Some(("p", number)), &noise(number, 100))).unwrap();
    }
    let copied = all(world, name).into_iter().map(|event| (event.seq, event)).collect();
    world.disk.archive.as_mut().unwrap().events.insert(id(name), copied);
    world.mark_packed(name, events, false);
    world.mark_packed(name, stored, true);
}

fn order(world: &mut World, bytes: u64, has_tails: bool) {
    let order = EvictionOrder { archive: ARCHIVE, bytes, has_tails };
    world.shard.step(Input::Evict(order), world.now);
    world.run();
}

/// Orders as a node far above its bound does.
fn evict_all(world: &mut World, has_tails: bool) {
    for _ in 0..4 {
        order(world, 1 << 40, has_tails);
        world.pass(EVICTION_PAUSE.as_micros());
    }
}

fn left<const N: usize>(world: &World, names: [&str; N]) -> [u64; N] {
    names.map(|name| evicted(&world.shard, name))
}

#[test]
fn idle_chats_leave_completely_and_others_keep_their_newest_events() {
    let mut world = world();
    chat(&mut world, "idle", 130, 130);
    chat(&mut world, "short", 3, 3);
    chat(&mut world, "in packs", 20, 12);
    world.pass(DAY);
    chat(&mut world, "in use", 130, 130);
    chat(&mut world, "new", 3, 3);
    let names = ["idle", "short", "in packs", "in use", "new"];
    let before = names.map(|name| all(&mut world, name));
    evict_all(&mut world, true);
    assert_eq!(left(&world, names), [130, 3, 12, 30, 0], "they were only in memory");
    let held = world.shard.chunk_bytes();
    assert_eq!((held.evictable, held.blocked, held.sessions), (0, 0, 3));
    assert!(0 < held.unarchived && held.unarchived < held.kept, "{held:?}");
    let mut world = world.restart();
    assert!(names.map(|name| all(&mut world, name)) == before);
}

#[test]
fn a_completely_evicted_chat_needs_no_archive_to_continue() {
    let mut world = world();
    chat(&mut world, "s", 5, 5);
    world.pass(DAY);
    evict_all(&mut world, true);
    assert!(!world.disk.files.keys().any(|file| matches!(file, FileName::Chunk(_))));
    let mut world = world.restart();
    assert!(world.append(append("s", Some(("p", 5)), &noise(5, 100))).unwrap().deduped);
    assert!(matches!(world.fork("s", "fork", 4), Reply::Session(_)));
    assert_eq!(world.append(append("s", Some(("p", 6)), "more")).unwrap().seq, Seq(6));
    assert_eq!(world.append(append("fork", None, "other")).unwrap().seq, Seq(5));
    assert_eq!(world.shard.facts().archive_reads, 0);
    let mut world = world.restart_from_checkpoint();
    let (own, fork) = (all(&mut world, "s"), all(&mut world, "fork"));
    assert!((own.len(), fork.len()) == (6, 5) && own[..4] == fork[..4]);
}

#[test]
fn the_longest_idle_chats_leave_first() {
    let mut world = world();
    // The oldest chunk has the chat that was used last.
    for name in ["resumed", "oldest", "older"] {
        chat(&mut world, name, 50, 50);
        world.shard.flush_now();
        world.pass(DAY);
    }
    world.append(append("resumed", None, "again")).unwrap();
    world.pass(DAY);
    for expected in [[0, 50, 0], [0, 50, 50], [50, 50, 50]] {
        order(&mut world, 1, true);
        assert_eq!(left(&world, ["resumed", "oldest", "older"]), expected);
    }
}

#[test]
fn the_newest_blocks_of_an_active_chat_leave_last() {
    for has_tails in [false, true] {
        let mut world = world();
        // The oldest chunks have the chats that are active.
        let names = ["resumed", "forked", "idle"];
        for name in names {
            chat(&mut world, name, 356, 356);
            world.shard.flush_now();
            world.pass(DAY);
        }
        world.append(append("resumed", None, "again")).unwrap();
        world.fork("forked", "fork", 356);
        order(&mut world, 1, has_tails);
        assert_eq!(left(&world, names).map(|last| 0 < last), [false, false, true]);
        evict_all(&mut world, has_tails);
        assert_eq!(left(&world, ["resumed", "forked"]), [256 + u64::from(has_tails), 256]);
    }
}

#[test]
fn an_active_chat_first_loses_the_blocks_before_its_newest_64_kib() {
    let mut world = World::new(1, 1 << 24);
    world.disk.archive = Some(FakeArchive { id: ARCHIVE.0, ..FakeArchive::default() });
    chat(&mut world, "short", 300, 300);
    world.create("long");
    for number in 1..=900 {
        world.append(append("long", None, &noise(number, 300))).unwrap();
    }
    let copied = all(&mut world, "long").into_iter().map(|event| (event.seq, event)).collect();
    world.disk.archive.as_mut().unwrap().events.insert(id("long"), copied);
    world.mark_packed("long", 900, false);
    world.mark_packed("long", 900, true);
    world.shard.flush_now();
    world.run();
    order(&mut world, 1, true);
    let [short, long] = left(&world, ["short", "long"]);
    assert!(short == 0 && 0 < long && 64 * 1024 < (900 - long) * 400, "{short}, {long}");
    evict_all(&mut world, true);
    assert_eq!(left(&world, ["short", "long"]), [200, 800]);
}

#[test]
fn a_fork_in_use_keeps_the_newest_events_that_it_shares() {
    let mut world = world();
    chat(&mut world, "base", 150, 150);
    world.fork("base", "middle", 150);
    world.append(append("middle", None, "own")).unwrap();
    world.pass(DAY);
    world.fork("middle", "fork", 151);
    evict_all(&mut world, true);
    assert_eq!(left(&world, ["base"]), [51]);
    world.pass(DAY);
    evict_all(&mut world, true);
    assert_eq!(left(&world, ["base"]), [150]);
}

#[test]
fn the_setting_keeps_events_of_idle_chats_too() {
    let mut world = world();
    world.shard.options.kept_events = 7;
    chat(&mut world, "s", 20, 20);
    world.pass(DAY);
    evict_all(&mut world, true);
    assert_eq!(left(&world, ["s"]), [13]);
}

#[test]
fn short_chats_do_not_hold_the_complete_objects_of_a_long_one() {
    let mut world = world();
    chat(&mut world, "long", 360, 360);
    chat(&mut world, "just beyond an object", 260, 260);
    for number in 0..8 {
        chat(&mut world, &format!("short {number}"), 200, 200);
    }
    world.pass(DAY);
    evict_all(&mut world, false);
    assert_eq!(left(&world, ["long", "just beyond an object", "short 0"]), [256, 160, 0]);
}

#[test]
fn a_node_that_can_evict_nothing_shortens_its_log() {
    let mut world = world();
    chat(&mut world, "s", 100, 0);
    assert!(4 < world.disk.segments.len(), "{}", world.disk.segments.len());
    evict_all(&mut world, true);
    assert_eq!(world.disk.segments.len(), 2, "the current segment and the spare");
    let checkpoints = world.shard.facts().checkpoints;
    evict_all(&mut world, true);
    assert_eq!(world.shard.facts().checkpoints, checkpoints, "nothing is written in vain");
    assert_eq!(all(&mut world.restart(), "s").len(), 100);
}

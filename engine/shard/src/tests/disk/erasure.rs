//! Erasure in chunks that are damaged, and of many sessions.

use std::ops::Range;

use histories::stored_text;
use model::api::{EventsPage, Reply};
use model::command::Command;
use model::ids::Seq;
use model::request::Query;

use crate::effect::{FileName, Input};
use crate::files::chunk::{self, TRAILER_BYTES};
use crate::state::residency::holds::HoldReason;
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, create, id};

const SESSIONS: [&str; 4] = ["a", "b", "c", "d"];
const EVENTS: usize = 60;

/// A shard whose oldest chunk has events of each session.
fn with_chunks() -> (World, FileName) {
    let mut world = World::new(1, 64 * 1024);
    for name in SESSIONS {
        world.create(name);
    }
    for _ in 0..EVENTS {
        for name in SESSIONS {
            world.append(append(name, None, &format!("<{name}>{:500}", ""))).unwrap();
        }
    }
    let oldest = *world.disk.files.keys().next().unwrap();
    assert!(SESSIONS.iter().all(|name| files_with(&world, name).contains(&oldest)));
    (world, oldest)
}

fn files_with(world: &World, name: &str) -> Vec<FileName> {
    let segments = world.disk.segments.iter().map(|(it, bytes)| (FileName::Segment(*it), bytes));
    let files = world.disk.files.iter().map(|(file, bytes)| (*file, bytes)).chain(segments);
    let text = format!("<{name}>");
    let has_text = |bytes: &[u8]| stored_text::find(bytes, &text).is_some();
    files.filter(|(_, bytes)| has_text(bytes)).map(|(file, _)| file).collect()
}

/// Where the directory of a chunk is, and the block of each session.
fn places(world: &World, file: FileName) -> (Range<usize>, Vec<usize>) {
    let bytes = &world.disk.files[&file];
    let place = |offset: u64| usize::try_from(offset).unwrap();
    let trailer = chunk::read_trailer(&bytes[bytes.len() - TRAILER_BYTES..]).unwrap();
    let directory = place(trailer.offset)..place(trailer.offset + trailer.bytes);
    let mut entries = chunk::read_directory(&bytes[directory.clone()], trailer, 0).unwrap();
    entries.sort_by_key(|entry| entry.session.clone());
    (directory, entries.iter().map(|entry| place(entry.extent.offset)).collect())
}

fn flip(world: &mut World, file: FileName, place: usize) {
    world.disk.files.get_mut(&file).unwrap()[place] ^= 1;
}

/// Lets several passes run. Returns whether the receipt says that a session is erased.
fn is_erased_in_time(world: &mut World, name: &str) -> bool {
    for _ in 0..6 {
        world.pass(world.options.erase_pause.as_micros());
    }
    let Reply::Deletion(receipt) = world.answer(Query::Deletion(id(name), None)) else {
        panic!("{name} has a receipt")
    };
    receipt.erased_at.is_some()
}

fn count_events(world: &mut World, name: &str) -> usize {
    let page = EventsPage { session: id(name), cursor: Seq(0), limit: 1_000 };
    let Reply::Events { events, .. } = world.answer(Query::Events(page)) else { panic!("{name}") };
    events.len()
}

/// Erases a chat, and returns the number of chunks whose directories that has read.
fn count_searched(world: &mut World, name: &str) -> usize {
    assert!(files_with(world, name).iter().any(|file| matches!(file, FileName::Chunk(_))));
    world.disk.chunks_searched = 0;
    world.answer(delete(name));
    assert!(is_erased_in_time(world, name));
    assert_eq!(files_with(world, name), []);
    world.disk.chunks_searched
}

#[test]
fn a_pass_searches_only_the_chunks_of_its_sessions() {
    for (chunks, restarts) in [(3, false), (30, false), (30, true)] {
        let mut world = World::new(1, 1 << 20);
        for number in 0..chunks {
            let name = format!("chat-{number}");
            world.create(&name);
            world.append(append(&name, None, &format!("<{name}>"))).unwrap();
            world.shard.flush_now();
            world.run();
        }
        assert_eq!(world.shard.files.chunks.numbers().count(), chunks);

        // A start builds no filters, so its first pass does.
        let mut world = if restarts { world.restart() } else { world };
        assert_eq!(count_searched(&mut world, "chat-1"), if restarts { chunks } else { 1 });
        assert_eq!(count_searched(&mut world, "chat-2"), 1);
    }
}

#[test]
fn a_damaged_directory_or_trailer_does_not_stop_erasure() {
    let (world, file) = with_chunks();
    let ((directory, _), length) = (places(&world, file), world.disk.files[&file].len());
    for place in [directory.start, directory.start + 12, directory.end - 1, length - 30] {
        let (mut world, file) = with_chunks();
        flip(&mut world, file, place);
        // The later erasures find the zeros of the earlier ones.
        for name in ["b", "d", "a"] {
            world.answer(delete(name));
            assert!(is_erased_in_time(&mut world, name), "{name}, byte {place}");
            assert_eq!(files_with(&world, name), []);
            assert_eq!(count_events(&mut world, "c"), EVENTS);
        }
        assert_eq!(world.shard.erasure_obstacle(), None);
    }
}

#[test]
fn a_block_of_an_unknown_session_delays_only_the_receipt() {
    let (mut world, file) = with_chunks();
    let (directory, blocks) = places(&world, file);
    // The block is damaged before its pack, so that its text can still be decompressed.
    let damage = [directory.start + 12, blocks[0] + 12];
    damage.into_iter().for_each(|place| flip(&mut world, file, place));
    world.answer(delete("b"));
    assert!(!is_erased_in_time(&mut world, "b"), "the damaged block is in use, and has no copy");
    assert!(files_with(&world, "a").contains(&file) && files_with(&world, "b").is_empty());
    assert!(world.shard.erasure_obstacle().is_some_and(|text| text.contains("damaged")));

    world.answer(delete("a"));
    assert!(is_erased_in_time(&mut world, "a") && is_erased_in_time(&mut world, "b"));
    assert_eq!((files_with(&world, "a"), world.shard.erasure_obstacle()), (Vec::new(), None));
    assert_eq!(count_events(&mut world, "c"), EVENTS);
}

#[test]
fn shared_events_that_cannot_be_read_are_named_as_an_obstacle() {
    let (mut world, _) = with_chunks();
    world.fork("a", "fork", 50);
    world.disk.unreadable = true;
    world.answer(delete("a"));
    assert!(!is_erased_in_time(&mut world, "a"));
    assert!(world.shard.erasure_obstacle().is_some_and(|text| text.contains("forks")));
    world.disk.unreadable = false;
    assert!(is_erased_in_time(&mut world, "a"));
    assert_eq!(world.shard.erasure_obstacle(), None);
}

#[test]
fn many_deletions_are_selected_in_slices_while_an_id_is_used_again() {
    let names: Vec<String> = (0..2_000).map(|number| format!("chat-{number}")).collect();
    let (mut world, _) = with_chunks();
    for name in &names {
        world.create(name);
        world.append(append(name, None, "<deleted>")).unwrap();
    }
    // The pass for this deletion delays the next one.
    world.answer(delete("a"));
    names.iter().for_each(|name| drop(world.answer(delete(name))));
    assert_ne!(files_with(&world, "deleted"), []);

    world.now.monotonic = world.now.monotonic + world.options.erase_pause;
    world.shard.step(Input::Tick, world.now);
    world.run_some(1);
    let selected = world.shard.machine.residency.holds.get(HoldReason::Erasure).unwrap();
    assert!(selected.contains(&id("chat-0")) && selected.len() <= 512, "{}", selected.len());
    for command in [create("chat-0"), Command::Append(append("chat-0", None, "<again>"))] {
        let ticket = world.ask(command);
        world.run_some(4);
        let reply = &world.clients.replies[&ticket];
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    assert!(
        world.shard.machine.residency.holds.get(HoldReason::Erasure).unwrap().len() < names.len()
    );
    world.shard.flush_now();
    (0..10).for_each(|_| world.pass(100_000));

    assert_eq!(files_with(&world, "deleted"), [], "one pass covers all");
    assert_eq!(count_events(&mut world.restart(), "chat-0"), 1);
}

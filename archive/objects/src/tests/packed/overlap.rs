//! The earlier events that a session's objects repeat.

use super::{MINUTE, Node, assert_whole, incarnation};
use crate::formats::Line;
use crate::packed::folder::Folder;
use crate::packed::name::Name;
use crate::store::{Administer, Store};
use crate::tests::memory::{Memory, done, lines, session};

/// The first and the last event of each object of the session `a`.
fn ranges(bucket: &Memory) -> Vec<(u64, u64)> {
    let folder = done(Folder::of_incarnation(bucket, &incarnation("a"))).unwrap();
    let range = |name: &Name| (name.first.0, name.end.seq.0);
    folder.names().iter().map(range).collect()
}

/// Archives an object for each turn, which is a number of events and the bytes of their text.
fn archive(turns: &[(u64, usize)]) -> Node {
    let node = Node::on(&Memory::default());
    for (events, bytes) in turns {
        node.append("a", *events, &"x".repeat(*bytes));
        node.flush(3 * MINUTE);
    }
    assert_whole(&node);
    assert!(node.may_evict("a"));
    node
}

#[test]
fn the_archive_grows_with_the_events_not_with_the_pauses() {
    for turns in [2, 20] {
        let node = archive(&vec![(5, 20_000); turns]);
        let stored: u64 = ranges(&node.bucket).iter().map(|(first, last)| last + 1 - first).sum();

        // Each object after the first repeats the turn before it. A pack reads the new events too.
        assert_eq!(stored, 10 * turns as u64 - 5);
        assert!(node.events_read.get() <= 16 * turns, "{}", node.events_read.get());
    }
}

#[test]
fn one_object_has_the_newest_100_events_if_they_fit_64_kib() {
    let small_turns = [(30, 500); 8];
    let large_last_event = [(239, 10), (1, 50_000)];
    let large_old_events = [(140, 5_000), (99, 500), (1, 500)];
    for turns in [&small_turns[..], &large_last_event, &large_old_events] {
        assert_eq!(ranges(&archive(turns).bucket).last(), Some(&(141, 240)), "{turns:?}");
    }
}

#[test]
fn a_small_turn_repeats_at_most_64_kib() {
    assert_eq!(ranges(&archive(&[(10, 20_000), (1, 10)]).bucket), [(1, 10), (8, 11)]);
    assert_eq!(ranges(&archive(&[(1, 70_000), (1, 10)]).bucket), [(1, 1), (2, 2)]);
}

#[test]
fn a_converted_session_repeats_no_more_than_a_copied_one() {
    let bucket = Memory::default();
    let objects = bucket.node();
    let (incarnation, row) = session("a", 10);
    let events: Vec<Line> = lines(&incarnation, 1, 257, &"x".repeat(20_000));
    done(objects.write(&incarnation, &row, &events)).unwrap();
    done(objects.switch_to_packed()).unwrap();

    assert_eq!(done(objects.repack(incarnation.session())), Ok(257));
    assert_eq!(ranges(&bucket), [(1, 256), (254, 257)]);
}

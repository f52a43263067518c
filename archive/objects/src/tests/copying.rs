//! Which sessions are copied first, and what is read and written, and the watermarks.

use std::time::Duration;

use model::api::{SessionRow, UnarchivedPage, UnarchivedRow};
use model::command::Principal;
use model::ids::{ArchiveId, Micros, Seq, SessionId};

use super::memory::{Memory, done};
use super::node::TestNode;
use crate::archiver::copying::{Lingering, copy, in_turns};
use crate::archiver::round::Round;

const ARCHIVE: ArchiveId = ArchiveId(7);

fn lacking(id: &str, tenant: &str, archived: u64, last: u64) -> UnarchivedRow {
    let creator = Principal { tenant_id: tenant.into(), id: "b".into(), kind: "c".into() };
    let row = SessionRow {
        last_seq: Seq(last),
        ..SessionRow::new(SessionId::new(id).unwrap(), creator, Micros(5))
    };
    let (archived_seq, elsewhere) = (Seq(archived), Seq(0));
    UnarchivedRow {
        row,
        life: 0,
        kind: None,
        archived_seq,
        elsewhere,
        row_changed: false,
        context: None,
        generation: 0,
        record: None,
        progress: None,
        redacted: Default::default(),
    }
}

/// Copies a session whose events are available up to `last_seq`. Returns the watermark and the
/// ranges that were read.
fn copied(has_room: bool, last_seq: u64, row: UnarchivedRow) -> (Option<u64>, Vec<(u64, u64)>) {
    let bucket = Memory::default();
    bucket.is_full.set(!has_room);
    let node = TestNode { last_seq, ..TestNode::on(&bucket) };
    let watermark = done(copy(&node, ARCHIVE, row, Duration::MAX));
    (watermark.map(|seq| seq.0), node.reads.take())
}

#[test]
fn a_turn_ends_with_the_first_write_after_its_deadline() {
    let node = TestNode::on(&Memory::default());
    let watermark = done(copy(&node, ARCHIVE, lacking("s", "a", 0, 2_000), Duration::ZERO));
    assert_eq!(watermark, Some(Seq(768)));
}

#[test]
fn whole_objects_are_written_up_to_a_limit_per_session() {
    let (watermark, given) = copied(true, u64::MAX, lacking("s", "a", 300, 900));
    assert_eq!((watermark, given), (Some(1_024), vec![(257, 1_024)]));
    let (watermark, given) = copied(true, u64::MAX, lacking("s", "a", 0, 100_000));
    assert_eq!((watermark, given.len()), (Some(5_376), 7), "5,000 events at a time");
    let next = |archived| copied(true, u64::MAX, lacking("s", "a", archived, 16_128)).0;
    assert_eq!([next(0), next(5_376), next(10_752)], [5_376, 10_752, 16_128].map(Some));
}

#[test]
fn a_watermark_ends_with_the_last_stored_event() {
    let bucket = Memory { lacks_conditions: true, ..Memory::default() };
    let node = TestNode { last_seq: 900, ..TestNode::on(&bucket) };
    let watermark = done(copy(&node, ARCHIVE, lacking("s", "a", 300, 900), Duration::MAX));
    assert_eq!(watermark, Some(Seq(768)), "the store takes only complete objects");
    assert_eq!(copied(true, 0, lacking("s", "a", 300, 900)).0, None);
    let changed = |archived, last| {
        let row = lacking("s", "a", archived, last);
        UnarchivedRow { row_changed: true, ..row }
    };
    assert_eq!(copied(false, u64::MAX, changed(300, 900)), (None, vec![]), "the row comes first");
    assert_eq!(copied(true, 0, changed(300, 900)).0, Some(300), "the row is there");
    assert_eq!(copied(true, 0, changed(0, 0)).0, Some(0));
    assert_eq!(copied(true, 0, changed(0, 900)).0, None, "a first watermark has events");
}

#[test]
fn tenants_take_turns() {
    let rows = [("a1", "a"), ("a2", "a"), ("a3", "a"), ("b1", "b"), ("c1", "c"), ("c2", "c")];
    let rows = rows.map(|(id, tenant)| lacking(id, tenant, 0, 1)).into();
    let turns: Vec<String> =
        in_turns(rows).into_iter().map(|row| row.row.id.as_str().to_owned()).collect();
    assert_eq!(turns, ["a1", "b1", "c1", "a2", "c2", "a3"]);
}

#[test]
fn few_events_wait_for_others() {
    let mut lingering = Lingering::default();
    let mut due = |seconds: u64, last: u64| {
        let now = Duration::from_secs(seconds);
        let rows = vec![lacking("s", "a", 10, last)];
        lingering.due(rows, 1, Duration::from_secs(60), now).len()
    };
    assert_eq!([due(1, 20), due(60, 30), due(61, 40)], [0, 0, 1]);
    assert_eq!([due(62, 50), due(63, 255), due(64, 256)], [0, 0, 1], "an object is whole");
}

#[test]
fn sessions_wait_no_longer_while_others_have_their_turn() {
    let mut lingering = Lingering::default();
    let mut due = |seconds: u64, id: &str, all: u64| {
        let now = Duration::from_secs(seconds);
        lingering.due(vec![lacking(id, "a", 10, 20)], all, Duration::from_secs(60), now).len()
    };
    assert_eq!([due(0, "a", 2), due(30, "b", 2), due(60, "a", 2)], [0, 0, 1]);
    assert_eq!([due(61, "c", 1), due(90, "b", 1)], [0, 0], "it lacked nothing in between");
}

/// The turns of a round whose pages have these ids, while so many sessions wait.
fn turns(pages: &[(u64, &str)]) -> String {
    let (mut round, mut pages, mut turns) = (Round::default(), pages.iter(), String::new());
    while !round.is_over() {
        let (sessions, ids) = *pages.next().expect("the round ends");
        let rows = ids.split_whitespace().map(|id| lacking(id, "a", 0, 1)).collect();
        let rows = round.take(UnarchivedPage { rows, sessions, events: sessions });
        turns.extend(rows.iter().map(|row| row.row.id.as_str()));
    }
    turns
}

#[test]
fn a_round_gives_each_waiting_session_one_turn() {
    assert_eq!(turns(&[(0, "")]), "");
    assert_eq!(turns(&[(5, "a b"), (3, "c d"), (1, "e")]), "abcde");
    assert_eq!(turns(&[(5, "a b"), (5, "c d"), (5, "e a")]), "abcde", "none can be copied");
    assert_eq!(turns(&[(3, "a b"), (9, "c d"), (9, "e f")]), "abcd", "more and more arrive");
    assert_eq!(turns(&[(9, "a b"), (9, "a b")]), "ab", "the others wait for an erasure");
}

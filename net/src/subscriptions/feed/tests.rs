use std::time::{Duration, Instant};

use model::api::RecentPlace;
use model::ids::Micros;
use model::limits::FEED_HINT_BYTES_MAX;

use super::backlog::Backlog;
use super::hints::Hints;
use super::leaf_index::{cursor, entry_name};
use super::passes::{Passes, Place};
use super::positions::{Neighbour, Table, apply, separator, split};
use super::*;

fn at(seq: u64) -> Position {
    Position { seq, at: 0, version: 1, redacted: 0 }
}

fn update(created_at: u64, from: Position, to: Option<Position>) -> Update {
    Update { session: "a".into(), created_at, from, to }
}

fn batch(after: u64) -> Batch {
    let part = |kind| Part { session: "a".into(), created_at: 1, kind };
    let events = PartKind::Events { after: 0, last: 5, count: 5 };
    Batch { after, parts: vec![part(PartKind::Session), part(events)], ..Batch::default() }
}

/// Ends the pass whose turn it is, without a difference.
fn end_pass(hints: &mut Hints) {
    let page = hints.next_page().expect("a pass runs");
    let end = match page.after {
        Place::Recent(_) => Place::Recent(None),
        Place::ById(_) => Place::ById(None),
    };
    hints.compared(&page, &[], end);
}

#[test]
fn only_one_of_two_drivers_offers_the_next_batch() {
    let mut feed = Feed::default();
    assert!(feed.offer(&batch(0)));
    assert!(!feed.offer(&batch(0)));
    feed.finish();
    assert!(!feed.offer(&batch(0)), "it starts from positions that have moved");
    assert!(feed.offer(&batch(1)));
}

#[test]
fn acknowledgements_stay_within_the_batch_and_never_go_back() {
    let mut feed = Feed::default();
    feed.offer(&batch(0));
    for (cursor, is_taken, acked) in [
        ("0.1", false, "0.0"),
        ("1.3", true, "1.3"),
        ("1.0", true, "1.3"),
        ("1.6", false, "1.3"),
        ("2.1", false, "1.3"),
        ("3.0", false, "1.3"),
        ("2.0", true, "2.0"),
    ] {
        assert_eq!(feed.acknowledge(cursor.parse().expect("a cursor")), is_taken, "{cursor}");
        assert_eq!(feed.acked.to_string(), acked, "{cursor}");
    }
}

#[test]
fn a_late_update_moves_no_position_back() {
    let (mut table, none) = (Table::new(), Position::default());
    let (created, first) = (update(7, none, Some(none)), update(7, none, Some(at(3))));
    for next in [&created, &first, &update(7, at(3), Some(at(9)))] {
        assert!(apply(&mut table, next));
    }
    for late in [&created, &first, &update(6, none, Some(none)), &update(6, at(1), None)] {
        assert!(!apply(&mut table, late), "{late:?}");
    }
    assert_eq!(table["a"], [(7, at(9))].into());
    assert!(apply(&mut table, &update(7, at(9), None)) && table.is_empty());
}

#[test]
fn a_split_keeps_every_position_in_order() {
    for (count, id_bytes) in [(0, 8), (1, 60_000), (3, 60_000), (100, 8), (5_000, 30)] {
        let id = |n: u64| format!("{n:0id_bytes$}").into();
        let table: Table = (0..count).map(|n| (id(n), [(n, at(n))].into())).collect();
        let pieces = split(table.clone());
        assert!(pieces.iter().all(|piece| piece.len() <= 200 && piece.is_empty() == (count == 0)));
        assert!(pieces.into_iter().flatten().eq(table));
    }
}

#[test]
fn a_leaf_begins_at_the_shortest_prefix_that_separates_it() {
    for (last, first, low) in
        [("abc", "axyz", "ax"), ("a", "a\u{e9}z", "a\u{e9}"), ("c-1", "c-2", "c-2")]
    {
        assert_eq!(separator(last, first), low);
    }
}

#[test]
fn hints_without_room_lead_to_a_comparison() {
    let (mut hints, now) = (Hints::default(), Instant::now());
    (0..FEED_HINT_BYTES_MAX / 16).for_each(|n| hints.add(&format!("{n:016}")));
    let kept = hints.take(usize::MAX, usize::MAX);
    assert!(kept.len() < FEED_HINT_BYTES_MAX / 64 && &*kept[0] == "0000000000000000");
    assert_eq!(hints.rest(now), Some(Duration::ZERO));
    hints.tick(now);
    end_pass(&mut hints);
    let page = hints.next_page().expect("one has started");
    hints.compared(&page, &["a".into()], Place::ById(Some("b".into())));
    hints.add("news");
    assert_eq!(hints.next_page(), None, "the next page waits for the hints of this one");
    assert_eq!(hints.take(1, usize::MAX), ["a".into()]);
    let page = hints.next_page().expect("news cannot starve it");
    assert_eq!(page.after, Place::ById(Some("b".into())));
    end_pass(&mut hints);
    assert!(!hints.is_comparing());
}

#[test]
fn a_comparison_starts_anew_when_watches_open() {
    let (mut hints, now) = (Hints::default(), Instant::now());
    hints.compare_all(now);
    let in_flight = hints.next_page().expect("one has started");
    hints.compare_all(now);
    hints.compared(&in_flight, &[], Place::Recent(None));
    end_pass(&mut hints);
    end_pass(&mut hints);
    // Its lists may have come from a deposed leader.
    hints.tick(now + hints.rest(now).expect("it is repeated"));
    end_pass(&mut hints);
    end_pass(&mut hints);
    assert_eq!(hints.rest(now), None);
}

#[test]
fn a_round_continues_from_its_cursor_and_ends_one_round_after_the_last_gap() {
    // Each page has one of the ids `a` to `d`.
    for (stored, gap_after_pages, expected) in [
        (None, None, "abcd"),
        (Some("b"), None, "cdab"),
        (Some("bb"), None, "cdabc"),
        (None, Some(1), "abcda"),
        (Some("b"), Some(2), "cdabcd"),
        (Some("b"), Some(3), "cdabcda"),
    ] {
        let mut passes = Passes::at(stored.map(Box::from));
        passes.note_gap();
        let mut compared = String::new();
        while let Some(page) = passes.next_page() {
            let Place::ById(after) = &page.after else {
                passes.advance(&page, Place::Recent(None));
                continue;
            };
            let next = ["a", "b", "c", "d"].into_iter().find(|id| after.as_deref() < Some(*id));
            compared.extend(next);
            passes.advance(&page, Place::ById(next.filter(|id| *id != "d").map(Box::from)));
            if gap_after_pages == Some(compared.len()) {
                passes.note_gap();
            }
        }
        assert_eq!(compared, expected, "{stored:?} {gap_after_pages:?}");
    }
}

#[test]
fn an_endless_recent_pass_does_not_starve_the_round() {
    let mut passes = Passes::default();
    passes.note_gap();
    let place = RecentPlace { active_at: Micros(u64::MAX), session: "a".into() };
    passes.advance(&passes.next_page().expect("it runs"), Place::Recent(Some(place)));
    assert_eq!(passes.next_page().expect("it runs").after, Place::ById(None));
}

#[test]
fn a_bookmark_passes_no_waiting_hint() {
    let complete_at = |hints: &mut Hints, now_micros: u64| {
        hints.end_step(now_micros);
        hints.bookmark().complete_at
    };
    let mut hints = Hints::resume(Bookmark { complete_at: 5, cursor: None });
    assert_eq!(complete_at(&mut hints, 10), 10);
    hints.add("long");
    assert_eq!(complete_at(&mut hints, 20), 10);

    hints.add("short");
    hints.take(1, usize::MAX);
    hints.insist("long");
    assert_eq!(complete_at(&mut hints, 30), 10, "a part of its events is left");
    hints.take(2, usize::MAX);
    hints.insist("short");
    assert_eq!(complete_at(&mut hints, 40), 20);

    hints.take(1, usize::MAX);
    hints.compare_all(Instant::now());
    assert_eq!(complete_at(&mut hints, 50), 20, "it waits for the recent pass");
}

#[test]
fn the_entries_after_a_cursor_begin_at_or_before_its_id() {
    let longest = "a".repeat(256);
    let lows = ["\0", "a", "a\0", &longest, "ab", "b", "\u{ff}"];
    let name = |low: &str| entry_name(&Neighbour { low: low.into(), name: "leaf".into() });
    assert!(lows.is_sorted() && lows.map(name).iter().rev().is_sorted());
    for id in lows.into_iter().chain(["0", "aa", "abc", "\u{1d11e}", &"a".repeat(300)]) {
        for low in lows {
            assert_eq!(cursor(id) < name(low), low <= id, "{low:?} {id:?}");
        }
    }
}

#[test]
fn a_withdrawn_batch_moves_no_position() {
    let (mut feed, mut table, none) = (Feed::default(), Table::new(), Position::default());
    apply(&mut table, &update(1, none, Some(at(3))));
    let updates = vec![update(1, at(3), None), update(2, none, Some(at(5)))];
    feed.offer(&Batch { updates, ..batch(0) });
    assert_eq!(feed.withdrawn().next(), None);
    feed.withdraw();
    for update in &feed.updates {
        apply(&mut table, update);
    }
    assert_eq!(table["a"], [(1, at(3)), (2, none)].into());
    assert_eq!((feed.has_work(), feed.withdrawn().next()), (false, Some("a")));
}

#[test]
fn a_feed_without_a_worker_lags_after_five_minutes() {
    let mut feed = Feed::default();
    feed.offer(&batch(0));
    let notices = |seconds: u64| {
        let mut backlog = Backlog::default();
        backlog.add("f", &feed, 0, seconds * 1_000_000);
        assert_eq!((backlog.lag_seconds_max, backlog.stuck.len()), (seconds, 0));
        backlog.lag_notices()
    };
    assert!(notices(299).is_empty());
    assert!(notices(300)[0].starts_with(r#"has a lagging feed: "f" is 300 s behind"#));
}

#[test]
fn a_feed_without_a_batch_lags_while_its_changes_wait() {
    let mut hints = Hints::default();
    let wait = |hints: &mut Hints, is_watching, second: u64| {
        hints.measure_wait_seconds(is_watching, second * 1_000_000)
    };
    assert_eq!(wait(&mut hints, true, 1_000), 0);
    hints.add("a");
    assert_eq!(wait(&mut hints, true, 1_001), 1, "the quiet time before a change does not count");
    assert_eq!(wait(&mut hints, true, 1_300), 300);

    hints.end_step(1_290_000_000);
    hints.add("b");
    hints.take(1, usize::MAX);
    assert_eq!(wait(&mut hints, true, 1_300), 10, "a busy feed is as old as its oldest hint");
    hints.take(1, usize::MAX);
    assert_eq!(wait(&mut hints, true, 1_301), 0);
    assert_eq!(wait(&mut hints, false, 1_601), 300, "it hears of no change");

    let mut backlog = Backlog::default();
    backlog.add("young", &Feed::default(), 299, 0);
    backlog.add("f", &Feed::default(), 300, 0);
    let notice = r#"has a lagging feed: "f" is 300 s behind in forming batches"#;
    assert_eq!(backlog.lag_notices(), [notice]);
}

#[test]
fn the_stored_form_only_adds_a_field_to_that_of_0_3_0() {
    let released = serde_json::json!({
        "has_begun": true,
        "batch": 1,
        "parts": [{"session": "a", "created_at": 1, "kind": "Session"}],
        "acked": {"part": 0, "seq": 0},
        "updates": [],
    });
    let feed: Feed = serde_json::from_value(released.clone()).expect("it can be read");
    let mut stored = serde_json::to_value(feed).expect("it can be stored");
    stored.as_object_mut().expect("an object").remove("deliveries");
    assert_eq!(stored, released);
}

//! Tests the pages of sessions that grow while they are read.

use std::ops::Range;

use model::api::Event;
use model::call::Events;
use model::ids::Seq;

use crate::events_page::{Looked, Page, Place, Span};

/// The end and limit of a request, the seqs of its reply, and the session's last seq by then.
type Step = (Option<u64>, u32, Range<u64>, u64);

fn events(seqs: Range<u64>) -> Vec<Event> {
    seqs.map(|seq| Event::new(Seq(seq), "{}".into())).collect()
}

/// Checks that each reply leads to the next request, and that the last reply is accepted.
#[track_caller]
fn check(steps: &[Step]) {
    let span = |(before, limit, ..): &Step| Span { before: before.map(Seq), limit: *limit };
    for (index, step) in steps.iter().enumerate() {
        let (_, _, seqs, last_seq) = step.clone();
        let reply = Events { events: events(seqs), last_seq: Seq(last_seq) };
        assert_eq!(span(step).retry(&reply), steps.get(index + 1).map(span), "after {step:?}");
    }
}

#[test]
fn a_full_page_is_whole_though_the_session_has_grown() {
    check(&[(None, 1, 7..8, 8)]);
    check(&[(None, 3, 5..8, 9)]);
}

#[test]
fn a_session_that_grows_is_read_up_to_the_end_it_had() {
    check(&[(None, 50, 1..41, 41), (Some(42), 50, 1..42, 43)]);
    check(&[(None, 50, 1..1, 1), (Some(2), 50, 1..2, 1)]);
}

#[test]
fn a_page_of_large_events_keeps_the_newest() {
    check(&[(None, 8, 1..6, 8), (Some(9), 8, 1..6, 8), (Some(9), 5, 4..9, 8)]);
}

#[test]
fn the_newest_page_ends_at_its_last_seq_though_the_session_has_grown() {
    let looked = Looked { first: Seq(5), last: Seq(7) };
    let newest = Page::new(events(5..8), Place::Newest, Seq(9), looked);
    assert_eq!((newest.last_seq, newest.next_cursor), (Seq(7), None));

    let earlier = Page::new(events(5..8), Place::Before(Seq(8)), Seq(9), looked);
    assert_eq!((earlier.last_seq, earlier.next_cursor), (Seq(9), Some(Seq(7))));
}

//! Tests the pages of sessions that grow while they are read.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;

use futures_lite::future::block_on;
use model::api::{Event, EventsBefore, Reply};
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::request::{Query, Request, What};

use crate::client::AsksShards;
use crate::events_page::{PageRequest, Place, newest};
use crate::view::View;

/// The place and limit of a page, the seqs it has, and the session's last seq by the time it is
/// answered.
type Page = (Option<u64>, u32, Range<u64>, u64);

/// A shard that is asked for these pages, one after the other.
struct Script(RefCell<VecDeque<Page>>);

impl AsksShards for Script {
    async fn send(&self, request: Request, _: Option<&node::Confirmation>) -> Reply {
        let (place, count, seqs, last_seq) = self.0.borrow_mut().pop_front().expect("another page");
        let What::See(Query::EventsBefore(EventsBefore { before, limit, .. })) = request.what
        else {
            panic!("it asks for {request:?}");
        };
        assert_eq!((before, limit, request.created_at), (place.map(Seq), count, Some(Micros(7))));
        let events = seqs.map(|seq| Event::new(Seq(seq), "{}".into())).collect();
        Reply::Events { events, last_seq: Seq(last_seq) }
    }
}

/// Reads the newest events, and compares their seqs.
fn check(limit: u32, pages: &[Page], expected: Range<u64>) {
    let script = Script(RefCell::new(pages.iter().cloned().collect()));
    let life = Life { session: SessionId::new("s").unwrap(), created_at: Micros(7) };
    let Ok(page) = block_on(newest(&script, &life, None, limit)) else {
        panic!("the page is refused");
    };
    assert!(page.events.iter().map(|event| event.seq.0).eq(expected), "{pages:?}");
    assert!(script.0.borrow().is_empty(), "all pages are asked for");
}

#[test]
fn a_full_page_is_whole_though_the_session_has_grown() {
    check(1, &[(None, 1, 7..8, 8)], 7..8);
    check(3, &[(None, 3, 5..8, 9)], 5..8);
}

#[test]
fn a_session_that_grows_is_read_up_to_the_end_it_had() {
    check(50, &[(None, 50, 1..41, 41), (Some(42), 50, 1..42, 43)], 1..42);
    check(50, &[(None, 50, 1..1, 1), (Some(2), 50, 1..2, 1)], 1..2);
}

#[test]
fn a_page_of_large_events_keeps_the_newest() {
    let pages = [(None, 8, 1..6, 8), (Some(9), 8, 1..6, 8), (Some(9), 5, 4..9, 8)];
    check(8, &pages, 4..9);
}

#[test]
fn the_newest_page_ends_at_its_last_seq_though_the_session_has_grown() {
    let script = Script(RefCell::new([(None, 3, 5..8, 9)].into()));
    let life = Life { session: SessionId::new("s").unwrap(), created_at: Micros(7) };
    let request = PageRequest { life, place: Place::Newest, limit: 3, view: View::default() };
    let page = block_on(request.read(&script)).unwrap();
    assert_eq!((page.events.len(), page.last_seq, page.next_cursor), (3, Seq(7), None));
}

//! Tests the budget for responses, with a clock that the test controls.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body as _;
use model::limits::shares::Bound;
use model::limits::{
    KEEP_ALIVE_SECONDS, READER_STALL_SECONDS, RECORD_BYTES_MAX, RESPONSE_BYTES_SMALL,
};

use crate::link::{Hold, Link, Links, Overdue, Purpose};
use crate::reply;

const SMALL: u64 = RESPONSE_BYTES_SMALL as u64;
const COMMON: u64 = Bound::RESPONSES.common;

fn links() -> Links {
    Links::new(Instant::now(), Duration::from_secs(KEEP_ALIVE_SECONDS))
}

fn open(links: &Links, purpose: Purpose) -> Rc<Link> {
    let (_, link) = links.open();
    link.request_begins();
    link.set_purpose(purpose);
    link
}

fn hold(link: &Rc<Link>, bytes: u64) -> Option<Hold> {
    let mut hold = Hold::new(link);
    hold.try_add(bytes).ok().map(|()| hold)
}

#[test]
fn a_full_budget_refuses_only_large_reads() {
    let links = links();
    let full = hold(&open(&links, Purpose::Read), COMMON).expect("it fits");

    let reader = open(&links, Purpose::Read);
    assert!(hold(&reader, SMALL + 1).is_none());
    let _small = hold(&reader, SMALL).expect("it is free");
    assert!(hold(&reader, 1).is_none(), "the topics of a socket share the free bytes");
    assert_eq!((links.charged_bytes(), links.take_refusals()), (COMMON, 2));

    let writer = open(&links, Purpose::Change);
    assert!(writer.admit_change().is_ok());
    let receipt = hold(&writer, COMMON).expect("the write has happened");
    assert!(open(&links, Purpose::Change).admit_change().is_err());
    assert!(open(&links, Purpose::Append).admit_change().is_ok());

    drop((full, receipt));
    assert_eq!(links.charged_bytes(), 0);
    assert!(hold(&reader, RECORD_BYTES_MAX as u64).is_some());
}

#[test]
fn readers_of_one_event_share_a_charge_until_the_last_has_it() {
    let (links, event) = (links(), Bytes::from(vec![b'e'; 1 << 20]));
    let bytes = event.len() as u64;
    let tail = |_| {
        let mut hold = Hold::new(&open(&links, Purpose::Read));
        hold.try_add_shared(bytes, Some(&event)).expect("it is charged once");
        hold
    };
    let mut tails: Vec<Hold> = (0..1_000).map(tail).collect();
    tails.truncate(1);
    tails[0].release(bytes - 1);
    assert_eq!(links.charged_bytes(), bytes);
    tails[0].release(1);
    assert_eq!(links.charged_bytes(), 0);
}

#[test]
fn a_reader_that_stalls_is_dropped_only_if_others_wait_for_it() {
    // The bytes that it holds, those of another reader, whether it reads, whether the server stops.
    let cases = [
        ((2 * SMALL, COMMON / 2, false, false), Some(Overdue::Write)),
        ((2 * SMALL, COMMON / 2, true, false), None),
        ((2 * SMALL, COMMON / 4, false, false), None),
        ((SMALL, COMMON, false, false), None),
        ((0, 0, false, true), Some(Overdue::Write)),
        ((0, 0, true, true), None),
    ];
    for (case @ (own_bytes, other_bytes, reads, is_stopping), expected) in cases {
        let links = links();
        let link = open(&links, Purpose::Read);
        let holds = [hold(&link, own_bytes), hold(&open(&links, Purpose::Read), other_bytes)];
        assert!(holds.iter().all(Option::is_some));
        link.is_blocked();
        let start = link.now();
        for second in 0..=READER_STALL_SECONDS {
            assert_eq!(link.overdue(), None, "{case:?}");
            link.has_written(reads.into());
            let now = start + Duration::from_secs(second);
            links.watch_readers(now, is_stopping);
            links.sweep(now);
        }
        assert_eq!(link.overdue(), expected, "{case:?}");
    }
}

#[test]
fn the_end_of_a_charged_body_does_not_keep_its_buffer() {
    let links = links();
    let content = Bytes::from(Vec::from_iter((0..=250).cycle().take(1 << 20)));
    let mut reply = reply::json(StatusCode::OK, content.clone());
    reply::charge(&mut reply, &open(&links, Purpose::Read)).expect("it fits");
    assert_eq!(links.charged_bytes(), content.len() as u64);

    let (mut body, mut pieces) = (reply.into_body(), Vec::new());
    let mut cx = Context::from_waker(Waker::noop());
    while let Poll::Ready(Some(Ok(frame))) = Pin::new(&mut body).poll_frame(&mut cx) {
        pieces.push(frame.into_data().expect("it is data"));
    }
    assert_eq!(pieces.concat(), content);
    drop((body, pieces.remove(0)));
    assert!(content.is_unique());
    assert_eq!(links.charged_bytes(), 0);
}

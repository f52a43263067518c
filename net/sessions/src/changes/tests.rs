//! Tests of the way from a watch to the listeners of several cores.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use model::api::{Activity, SessionChange, Watch};
use model::command::Principal;
use model::error::Code;
use model::fence::Creators;
use model::ids::{Micros, Seq, SessionId};
use model::intent::SUBSCRIPTION_STATE;
use model::limits::WATCH_WINDOW_BYTES;
use serde_json::Value;

use super::fanout::Fanout;
use super::listeners::{Listeners, Recipient};
use super::{Audience, Heard};

const CORES: usize = 4;

/// A node whose core 0 publishes.
struct Node {
    fanout: Arc<Fanout>,
    cores: Vec<Listeners>,
}

#[derive(Clone, Copy)]
struct Page {
    core: usize,
    number: u64,
}

impl Node {
    fn new() -> Node {
        let fanout = Arc::new(Fanout::new(Watch::Activity, CORES));
        let cores = (0..CORES).map(|core| Listeners::new(Arc::clone(&fanout), core)).collect();
        Node { fanout, cores }
    }

    fn listen(&mut self, core: usize, audience: Audience) -> Page {
        Page { core, number: self.cores[core].add(Recipient::Client(audience), 0) }
    }

    fn leave(&mut self, page: Page) {
        self.cores[page.core].remove(page.number);
    }

    fn attempt(&self) -> u64 {
        self.fanout.attempt().unwrap().number
    }

    fn open(&self) {
        (0..CORES).for_each(|_| self.fanout.opened(self.attempt()));
    }

    fn publish(&self, session: &str, user: &str, seq: u64) {
        self.fanout.publish(self.attempt(), 0, change(session, user, seq));
    }

    /// Delivers each core's mail, and returns how many changes it had.
    fn deliver(&mut self) -> [usize; CORES] {
        std::array::from_fn(|core| {
            let mail = self.fanout.take(core, Waker::noop());
            self.cores[core].deliver(&mail);
            mail.changes.len()
        })
    }

    /// The seqs that a page has got; `None` if it was told of a loss.
    fn heard(&mut self, page: Page) -> Option<Vec<u64>> {
        let cx = Context::from_waker(Waker::noop());
        let mut seqs = Vec::new();
        while let Poll::Ready(heard) = self.cores[page.core].poll_next(page.number, &cx) {
            let Heard::Change(message) = heard else { return None };
            let payload: Value = serde_json::from_slice(&message.payload).unwrap();
            seqs.push(payload["event"]["last_seq"].as_u64().unwrap());
        }
        Some(seqs)
    }
}

fn change(session: &str, user: &str, seq: u64) -> SessionChange {
    SessionChange::Active(Activity {
        session: SessionId::new(session).unwrap(),
        creator: Principal { tenant_id: "acme".into(), id: user.into(), kind: "user".into() },
        last_seq: Seq(seq),
        last_event_at: Micros(0),
    })
}

fn tenant(id: &str) -> Audience {
    Audience { tenant: Some(id.into()), ..Audience::default() }
}

fn user(id: &str) -> Audience {
    let creators = Creators { kind: "user".into(), id: id.into(), others: Vec::new() };
    Audience { creators: Some(creators), ..tenant("acme") }
}

#[test]
fn a_change_reaches_each_core_that_wants_it_once_and_no_other() {
    let mut node = Node::new();
    let only = |audience| Audience { only: vec![SessionId::new("b").unwrap()], ..audience };
    let pages = [
        (node.listen(1, user("ann")), vec![1, 3]),
        (node.listen(1, tenant("acme")), vec![1, 2, 3]),
        (node.listen(2, user("nobody")), vec![]),
        (node.listen(2, tenant("other")), vec![]),
        (node.listen(3, only(tenant("acme"))), vec![2]),
        (node.listen(3, only(tenant("other"))), vec![]),
        (node.listen(3, only(user("ann"))), vec![]),
    ];
    node.open();

    node.publish("a", "ann", 1);
    node.publish("b", "bob", 2);
    node.publish("a", "ann", 3);
    assert_eq!(node.deliver(), [0, 3, 0, 1]);
    for (page, seqs) in &pages {
        assert_eq!(node.heard(*page).as_ref(), Some(seqs));
    }

    node.leave(pages[1].0);
    node.publish("c", "bob", 4);
    assert_eq!(node.deliver(), [0; CORES]);
    pages.iter().for_each(|(page, _)| node.leave(*page));
    assert_eq!(node.fanout.attempt(), None, "the watches close after the last listener");
}

#[test]
fn only_a_tap_gets_the_changes_of_private_sessions() {
    let mut node = Node::new();
    let count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&count);
    node.cores[1].add(Recipient::Tap(Box::new(move |_| counted.set(counted.get() + 1))), 0);
    let pages = [1, 2].map(|core| node.listen(core, Audience::default()));
    node.open();

    node.publish(&format!("{SUBSCRIPTION_STATE}s"), "ann", 1);
    node.publish("a", "ann", 2);
    assert_eq!(node.deliver(), [0, 2, 1, 0]);
    assert_eq!(count.get(), 2);
    assert_eq!(pages.map(|page| node.heard(page)), [Some(vec![2]), Some(vec![2])]);
}

#[test]
fn a_new_listener_gets_no_change_from_before_a_gap() {
    let mut node = Node::new();
    node.listen(2, user("bob"));
    let earlier = node.listen(1, user("ann"));
    node.open();

    node.publish("a", "ann", 1);
    node.leave(earlier);
    node.publish("a", "ann", 2);
    let later = node.listen(1, user("ann"));
    node.publish("a", "ann", 3);
    node.deliver();
    assert_eq!(node.heard(later), Some(vec![3]));
}

#[test]
fn a_lost_watch_ends_the_listeners_of_all_cores_before_any_later_change() {
    let mut node = Node::new();
    let pages = [1, 2].map(|core| node.listen(core, user("ann")));
    node.open();
    let lost = node.attempt();
    node.fanout.ended(lost, Code::RaftUnavailable, 0);

    // Core 3 is quick, and begins the next attempt before the others have seen the loss.
    node.fanout.take(3, Waker::noop());
    let next = node.listen(3, user("ann"));
    node.open();
    node.fanout.publish(lost, 0, change("a", "ann", 1));
    node.fanout.ended(lost, Code::RaftUnavailable, 0);
    node.publish("a", "ann", 2);

    assert_eq!(node.deliver(), [0, 0, 0, 1]);
    assert_eq!(pages.map(|page| node.heard(page)), [None, None]);
    assert_eq!(node.heard(next), Some(vec![2]));
}

#[test]
fn a_core_that_falls_behind_loses_only_its_own_listeners() {
    let mut node = Node::new();
    let slow = node.listen(1, tenant("acme"));
    let other = node.listen(2, user("bob"));
    node.open();

    let session = "a".repeat(1_000_000);
    for seq in 0..=WATCH_WINDOW_BYTES / 1_000_000 {
        node.publish(&session, "ann", seq);
    }
    node.publish("b", "bob", 1);
    assert_eq!(node.deliver(), [0, 0, 1, 0]);
    assert_eq!(node.heard(slow), None);
    assert_eq!(node.heard(other), Some(vec![1]));

    let again = node.listen(1, tenant("acme"));
    node.publish("b", "bob", 2);
    node.deliver();
    assert_eq!(node.heard(again), Some(vec![2]));
}

#[test]
fn a_doubling_restarts_watches_that_are_opening_and_a_refusal_ends_them() {
    let mut node = Node::new();
    let page = node.listen(1, user("ann"));
    let first = node.attempt();
    node.fanout.opened(first);
    node.publish("a", "ann", 1);
    node.fanout.ended(first, Code::RaftUnavailable, 1);

    (1..CORES).for_each(|_| node.fanout.opened(node.attempt()));
    node.fanout.opened(first);
    let second = node.fanout.attempt().unwrap();
    assert_eq!(second.doublings, 1);
    assert!(!second.is_open(), "one core is missing");
    node.deliver();
    assert_eq!(node.heard(page), Some(vec![]));

    node.fanout.ended(second.number, Code::ClusterUpgrading, 1);
    node.deliver();
    assert_eq!(node.cores[1].lost(page.number), Some(Code::ClusterUpgrading));
}

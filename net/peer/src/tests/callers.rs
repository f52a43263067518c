use model::cluster::MemberId;

use super::name;
use crate::callers::{Caller, Callers};
use crate::handshake::{Identity, RemoteNode};

const MEMBER: MemberId = MemberId(9);
const UP: (MemberId, bool) = (MEMBER, true);
const DOWN: (MemberId, bool) = (MEMBER, false);

fn remote(member: MemberId, started_at: u64, core: u32) -> RemoteNode {
    let identity =
        Identity { cluster: 1, groups: 8, name: name("b"), member, made_at: 1, started_at };
    RemoteNode { identity, core }
}

type News = Vec<(MemberId, bool)>;

fn enter(callers: &Callers, remote: &RemoteNode) -> (Caller, News) {
    let mut news = Vec::new();
    let caller = callers.enter(remote, |member, up| news.push((member, up)));
    (caller, news)
}

fn leave(callers: &Callers, caller: &Caller) -> News {
    let mut news = Vec::new();
    callers.leave(caller, |member, up| news.push((member, up)));
    news
}

#[test]
fn every_end_of_a_connection_is_reported() {
    let callers = Callers::default();
    let (first, news) = enter(&callers, &remote(MEMBER, 5, 0));
    assert_eq!(news, [UP]);
    let (second, news) = enter(&callers, &remote(MEMBER, 5, 1));
    assert_eq!(news, [UP]);
    let (other, news) = enter(&callers, &remote(MemberId(8), 5, 0));
    assert_eq!(news, [(MemberId(8), true)]);
    assert_eq!(leave(&callers, &first), [DOWN, UP], "the second one stands");
    assert_eq!(leave(&callers, &second), [DOWN]);
    assert_eq!(leave(&callers, &second), []);
    assert_eq!(leave(&callers, &other), [(MemberId(8), false)]);
}

#[test]
fn a_leftover_is_gone_before_the_next_one_begins() {
    let callers = Callers::default();
    let (leftover, _) = enter(&callers, &remote(MEMBER, 5, 0));
    let (next, news) = enter(&callers, &remote(MEMBER, 5, 0));
    assert_eq!(news, [DOWN, UP]);
    assert_eq!(leave(&callers, &leftover), [], "it knows already");
    assert_eq!(leave(&callers, &next), [DOWN]);
}

#[test]
fn all_connections_of_an_earlier_process_are_gone_before_a_later_one_asks() {
    let callers = Callers::default();
    let (zero, _) = enter(&callers, &remote(MEMBER, 5, 0));
    let (one, _) = enter(&callers, &remote(MEMBER, 5, 1));
    let (later, news) = enter(&callers, &remote(MEMBER, 6, 3));
    assert_eq!(news, [DOWN, UP]);
    assert_eq!((leave(&callers, &zero), leave(&callers, &one)), (vec![], vec![]));
    assert_eq!(leave(&callers, &later), [DOWN]);
}

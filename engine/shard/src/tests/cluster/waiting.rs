//! Reads whose answer never comes, and groups that nothing happens to.

use model::api::{Follow, Reply, TailEnd, TailMessage, TailOpen};
use model::cluster::NameTag;
use model::command::Command;
use model::error::{Code, Refusal};
use model::ids::Seq;
use model::request::{Query, Request};
use raft::{Body, NodeId};

use crate::cluster::peer::PeerMessage;
use crate::effect::{Input, TailId, Ticket, ToShard};
use crate::shard::GroupSlot;
use crate::tests::cluster::{Net, founders, options};
use crate::tests::world::{FakeDisk, append, create, id};

#[test]
fn a_read_for_what_never_comes_is_turned_away() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    net.call(&create("s"));
    let leader = net.leaders()[&0];
    let behind = founders()[1];
    assert!(leader != behind, "the first in the order of the group leads");
    // The entries for one follower are on their way for ever.
    net.holds = |message| {
        let PeerMessage::Raft { message, .. } = message else { return false };
        let brings = matches!(&message.body, Body::Append { entries, .. } if !entries.is_empty());
        brings && message.to == founders()[1]
    };
    net.append("s", "one");
    assert_eq!(net.ask(behind, Query::Session(id("s"))), None, "it waits for what it lacks");
    net.cut.insert(behind);
    net.pass(2_000);
    let reply = net.nodes.get_mut(&behind).unwrap().clients.replies.pop_last();
    assert!(matches!(reply, Some((_, Reply::NotLeader { leader: None }))), "{reply:?}");
}

#[test]
fn only_a_later_step_of_a_read_needs_no_round() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    net.call(&create("s"));
    net.append("s", "one");
    let first = Request::from(Query::Session(id("s")));
    let later = Request { is_confirmed: true, ..first.clone() };
    let follower = net.follower();
    let row = net.ask(follower, first.clone());
    assert!(matches!(row, Some(Reply::Session(_))));
    net.cut.insert(follower);
    assert_eq!(net.ask(follower, first), None);
    assert_eq!(net.ask(follower, later.clone()), row);
    let open = TailOpen { session: id("s"), cursor: Seq(0), wants_payloads: false };
    let tail = TailId(1);
    net.give(follower, Input::Client(ToShard::Open { tail, what: Follow::Confirmed(open) }));
    net.settle();
    assert_eq!(seqs(&net.received(follower, tail)), [1]);
    net.pass(5_000);
    assert_ne!(net.ask(follower, later), row, "a node without a leader serves no step");
}

#[test]
fn the_last_messages_of_a_dead_leader_delay_no_election() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    net.call(&create("s"));
    let leader = net.leaders()[&0];
    let follower = net.follower();
    let followed = |net: &Net| {
        net.nodes[&follower].shard.as_ref().unwrap().groups[GroupSlot(0)].node.status().leader
    };
    net.give(follower, Input::Link { node: leader, is_connected: false });
    assert!(net.ask(leader, append("s", None, "last")).is_some());
    assert_eq!(followed(&net), Some(leader));
    net.cut.insert(leader);
    net.pass(50);
    assert_ne!(followed(&net), Some(leader));
}

#[test]
fn groups_of_other_nodes_rest() {
    let mut net = Net::new(16, 1 << 30);
    for own in founders() {
        net.nodes.remove(&own);
        let mut options = options(own, 16, 1 << 30);
        options.cluster.founding_factor = 1;
        options.cluster.factor = 1;
        options.cluster.write = (1..=3).map(|name| NameTag(name).into()).collect();
        net.add(options, FakeDisk::default());
    }
    net.pass(3_000);
    assert_eq!(net.leaders().len(), 16);
    for own in founders() {
        let gauges = net.gauges(own);
        assert!(0 < gauges.groups_hosted && gauges.groups_hosted < 16, "{gauges:?}");
        assert_eq!((gauges.groups_quiet, gauges.groups_not_ready), (16, 0), "{own}");
    }
}

impl Net {
    fn follow(&mut self, at: NodeId, tail: TailId, cursor: u64) -> Vec<TailMessage> {
        let open = TailOpen { session: id("s"), cursor: Seq(cursor), wants_payloads: false };
        self.give(at, Input::Client(ToShard::Open { tail, what: open.into() }));
        self.pass(2_000);
        self.received(at, tail)
    }

    fn received(&mut self, at: NodeId, tail: TailId) -> Vec<TailMessage> {
        self.nodes.get_mut(&at).unwrap().clients.tails.remove(&tail).unwrap_or_default()
    }
}

fn seqs(messages: &[TailMessage]) -> Vec<u64> {
    let mut seqs = Vec::new();
    for message in messages {
        if let TailMessage::Events { events, .. } = message {
            seqs.extend(events.iter().map(|event| event.seq.0));
        }
    }
    seqs
}

#[test]
fn a_tail_without_a_leader_ends() {
    const LOST: [TailMessage; 1] = [TailMessage::Closed(TailEnd::Lost)];
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    net.call(&create("s"));
    net.append("s", "first");
    let leader = net.leaders()[&0];
    let others: Vec<NodeId> = founders().into_iter().filter(|own| *own != leader).collect();
    let (alone, other) = (others[0], others[1]);
    let tails = [(alone, TailId(71)), (other, TailId(72)), (leader, TailId(73))];
    for (at, tail) in tails {
        assert_eq!(net.follow(at, tail, 1), [TailMessage::Opened]);
    }
    // Out of sight for a moment: nothing is missed.
    net.cut.insert(alone);
    net.append("s", "second");
    net.pass(3_000);
    net.cut.clear();
    net.pass(2_000);
    for (at, tail) in tails {
        assert_eq!(seqs(&net.received(at, tail)), [2]);
    }
    // For longer: it says so, and others go on.
    net.cut.insert(alone);
    net.pass(7_000);
    net.append("s", "third");
    assert_eq!(net.received(alone, TailId(71)), LOST);
    let turned_away = net.follow(alone, TailId(74), 2);
    assert!(matches!(turned_away[..], [TailMessage::Elsewhere { .. }]), "{turned_away:?}");
    assert_eq!(seqs(&net.received(other, TailId(72))), [3]);
    assert_eq!(seqs(&net.received(leader, TailId(73))), [3]);
    // Without a quorum no node leads, and the former leader says so too.
    net.kill(other);
    net.pass(7_000);
    assert_eq!(net.received(leader, TailId(73)), LOST);
    net.cut.clear();
    net.pass(3_000);
    assert_eq!(seqs(&net.follow(alone, TailId(75), 2)), [3]);
    net.append("s", "fourth");
    net.pass(100);
    assert_eq!(seqs(&net.received(alone, TailId(75))), [4]);
}

/// Has a leader take an append that no other node hears of, and the others elect another.
fn append_unheard(net: &mut Net) -> (NodeId, Ticket) {
    net.pass(4_000);
    net.call(&create("s"));
    let leader = net.leaders()[&0];
    net.cut.insert(leader);
    let ticket = Ticket(1 << 40);
    let request = Command::Append(append("s", None, "unheard"));
    net.give(leader, Input::Client(ToShard::Request { ticket, request: request.into() }));
    net.settle();
    (leader, ticket)
}

impl Net {
    fn told_of(&mut self, at: NodeId, ticket: Ticket) -> Option<Reply> {
        self.nodes.get_mut(&at).unwrap().clients.replies.remove(&ticket)
    }
}

#[test]
fn who_asked_for_an_append_that_was_replaced_may_ask_again() {
    let mut net = Net::new(1, 1 << 30);
    let (deposed, ticket) = append_unheard(&mut net);
    net.pass(2_000);
    assert_eq!(net.told_of(deposed, ticket), None, "its fate is not decided");
    assert_eq!(net.append("s", "first").seq, Seq(1));
    net.cut.clear();
    net.pass(500);
    let reply = net.told_of(deposed, ticket);
    let asks_again = matches!(reply, Some(Reply::NotLeader { leader: Some(_) }));
    assert!(asks_again, "it is surely not done: {reply:?}");
    assert_eq!(net.append("s", "second").seq, Seq(2));
}

#[test]
fn an_append_survives_that_its_leader_leads_again() {
    let mut net = Net::new(1, 1 << 30);
    let (leader, ticket) = append_unheard(&mut net);
    // It is deposed, but no other node is elected: of those that hear each other, only its log has
    // the append.
    net.cut.extend(founders());
    net.pass(800);
    let away = founders().into_iter().find(|own| *own != leader).unwrap();
    net.cut = [away].into();
    for _ in 0..200 {
        net.pass(10);
        if net.leaders().get(&0) == Some(&leader) {
            break;
        }
    }
    let reply = net.told_of(leader, ticket);
    assert!(
        matches!(&reply, Some(Reply::Appended(appended)) if appended.seq == Seq(1)),
        "{reply:?}"
    );
}

#[test]
fn the_outcome_of_an_append_is_unknown_only_when_no_caller_waits() {
    let mut net = Net::new(1, 1 << 30);
    let (alone, ticket) = append_unheard(&mut net);
    net.pass(4_500);
    assert_eq!(net.told_of(alone, ticket), None);
    net.pass(2_000);
    let reply = net.told_of(alone, ticket);
    let unknown = |refusal: &Refusal| refusal.code == Code::RaftTimeout;
    assert!(matches!(&reply, Some(Reply::Refused(refusal)) if unknown(refusal)), "{reply:?}");
}

//! Sessions with a TTL beside wrong clocks, also while a node is down.

use model::api::Reply;
use model::command::Command;
use model::command::legacy::CreateExpiring;
use model::error::Code;
use model::expiry::Expiry;
use model::request::Query;
use raft::NodeId;

use crate::effect::Ticket;
use crate::tests::cluster::sickness::balanced;
use crate::tests::cluster::{Net, founders};
use crate::tests::world::{blank, creation, id};

const HOUR: i64 = 3_600;

fn create(name: &str) -> Command {
    creation(CreateExpiring { create: blank(name), expiry: Expiry::After(3_600) })
}

fn is_refused(reply: &Reply, code: Code) -> bool {
    matches!(reply, Reply::Refused(refusal) if refusal.code == code)
}

impl Net {
    /// Enough chats that each node leads some. Each has one event, and lasts an hour.
    fn create_chats(&mut self, prefix: &str) -> Vec<String> {
        let names: Vec<String> = (0..16).map(|number| format!("{prefix}-{number}")).collect();
        for name in &names {
            assert!(matches!(self.call(&create(name)), Reply::Session(_)), "{name}");
            self.append(name, "kept");
        }
        names
    }

    fn count_shown(&mut self, chats: &[String]) -> usize {
        let has_event = |name: &&String| {
            let reply = self.call(&Query::Session(id(name)));
            matches!(reply, Reply::Session(row) if row.last_seq.0 == 1)
        };
        chats.iter().filter(has_event).count()
    }

    fn set_clocks(&mut self, nodes: &[NodeId], error_seconds: i64) {
        self.clock_errors.extend(nodes.iter().map(|node| (*node, error_seconds)));
        self.pass(4_000);
    }
}

#[test]
fn one_wrong_clock_beside_a_node_that_is_down_ends_no_chat() {
    for error in [2 * HOUR, -2 * HOUR] {
        let (mut net, [down, _, wrong], _) = balanced();
        let mut chats = net.create_chats("before");
        net.kill(down);
        net.set_clocks(&[wrong], error);
        assert!(net.gauges(wrong).groups_led > 0, "of two clocks neither counts as wrong");

        let mut refused = 0;
        for name in (0..16).map(|number| format!("meanwhile-{number}")) {
            if is_refused(&net.call(&create(&name)), Code::EventStoreBackpressure) {
                refused += 1;
            } else {
                net.append(&name, "kept");
                chats.push(name);
            }
        }
        assert_eq!(refused > 0, error < 0, "only a clock that may be slow starts no TTL");
        assert_eq!(net.count_shown(&chats), chats.len(), "{error}");
        for name in &chats {
            assert!(is_refused(&net.call(&create(name)), Code::SessionExists), "{name}, {error}");
        }

        net.restart(down);
        net.pass(4_000);
        net.set_clocks(&[wrong], 0);
        assert_eq!(net.count_shown(&chats), chats.len(), "{error}");
    }
}

#[test]
fn the_marks_of_a_wrong_majority_are_taken_back_after_its_correction() {
    let (mut net, ..) = balanced();
    let chats = net.create_chats("chat");
    net.set_clocks(&founders(), 2 * HOUR);
    assert_eq!(net.count_shown(&chats), 0);
    net.set_clocks(&founders(), 0);
    assert_eq!(net.count_shown(&chats), chats.len());
}

#[test]
fn an_id_is_not_reused_while_the_clocks_dispute_its_expiry() {
    let (mut net, [down, a, b], _) = balanced();
    let chats = net.create_chats("chat");
    net.set_clocks(&founders(), 2 * HOUR);
    net.kill(down);
    net.set_clocks(&[a], 0);

    let first = net.next;
    for name in &chats {
        for node in [a, b] {
            let reply = net.ask(node, create(name));
            assert!(matches!(reply, None | Some(Reply::NotLeader { .. })), "{reply:?}");
        }
    }
    net.pass(6_000);
    let replies = [a, b].map(|node| net.nodes[&node].clients.replies.range(Ticket(first)..));
    let replies = replies.into_iter().flatten();
    let refused = replies.filter(|(_, reply)| is_refused(reply, Code::EventStoreBackpressure));
    assert_eq!(refused.count(), chats.len());

    net.set_clocks(&[b], 0);
    assert_eq!(net.count_shown(&chats), chats.len());
}

#[test]
fn two_right_clocks_expire_a_chat_and_reuse_its_id() {
    let (mut net, [down, a, b], _) = balanced();
    let chats = net.create_chats("chat");
    net.kill(down);
    net.set_clocks(&[a, b], 2 * HOUR);
    net.pass(12_000);
    assert_eq!(net.count_shown(&chats), 0);
    assert_eq!(net.create_chats("chat"), chats);
    assert_eq!(net.count_shown(&chats), chats.len());
}

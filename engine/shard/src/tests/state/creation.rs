//! The command that creates a session, before and after all nodes know it.

use model::api::Reply;
use model::cluster::PROTOCOL_5;
use model::command::{Command, Create};
use model::creation::CreateSession;
use model::error::{Code, Refusal};
use model::expiry::{CreateExpiring, Expiry};

use crate::cluster::operator_targets::OperatorTargets;
use crate::effect::Input;
use crate::tests::cluster::Net;
use crate::tests::world::{self, World};

fn create(name: &str) -> Create {
    let Command::Create(create) = world::create(name) else { unreachable!() };
    create
}

#[test]
fn format_4_is_proposed_only_after_the_cluster_has_recorded_protocol_5() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(2_000);
    let leader = net.leaders()[&0];
    let flags = |net: &Net| {
        let group = &net.nodes[&leader].shard.as_ref().unwrap().groups[0];
        (group.has_later_commands, group.numbers_lives)
    };
    let mut closed = CreateSession::from(create("closed"));
    closed.fields.closed = true;
    assert!(matches!(net.call(&create("before")), Reply::Session(_)));
    assert_eq!(net.ask(leader, closed.clone()), Some(Refusal::from(Code::ClusterUpgrading).into()));
    assert_eq!(flags(&net), (false, false), "the log has only commands of format 1");

    let targets = OperatorTargets::of(&net.nodes[&leader].options.cluster);
    net.give(leader, Input::Targets(OperatorTargets { protocol: PROTOCOL_5, ..targets }));
    assert!(matches!(net.call(&create("after")), Reply::Session(_)));
    assert_eq!(flags(&net), (true, false), "a plain session does not begin the numbering of lives");
    assert!(matches!(net.call(&closed), Reply::Session(row) if row.closed));
}

#[test]
fn both_forms_create_the_same_sessions_and_survive_a_restart() {
    let state = |form: fn(Command) -> Command| {
        let mut world = World::new(1, 1 << 20);
        let expiring = CreateExpiring { create: create("b"), expiry: Expiry::After(60) };
        let replies = [create("a").into(), create("a").into(), expiring.into()]
            .map(|new: CreateSession| world.answer(form(Command::CreateSession(Box::new(new)))));
        assert_eq!(replies[1], Refusal::from(Code::SessionExists).into());
        let (digest, bytes) = (world.digest(), world.shard.machine.session_bytes);
        assert_eq!(world.restart().digest(), digest);
        (replies, digest, bytes)
    };
    assert_eq!(state(|new| new), state(Command::into_older_form));
}

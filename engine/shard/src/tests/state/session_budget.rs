//! Sessions that hold as much memory as they may.

use model::api::Reply;
use model::command::{Command, Create, MoveTenant, Patch, Principal, TitleChange};
use model::error::Code;
use model::limits::RUN_LOST_BYTES_SMALL;
use model::limits::shares::Holder;
use model::run::{RunChange, RunReply, StartRun};
use raft::NodeId;

use crate::tests::cluster::Net;
use crate::tests::state::runs::{begin, change};
use crate::tests::world::{World, append, blank, id};

/// A patch that sets one member of a session's metadata.
fn note(session: &str, text: &str) -> Command {
    let metadata = Some(format!(r#"{{"note":"{text}"}}"#).into());
    let session = id(session);
    Command::Patch(Patch {
        session,
        title: TitleChange::Keep,
        metadata,
        expected_version: None,
        at: 0,
    })
}

fn large(name: &str, bytes: usize) -> Create {
    Create { metadata: format!(r#"{{"a":"{}"}}"#, "x".repeat(bytes)).into(), ..blank(name) }
}

fn refusal(reply: &Reply) -> Option<Code> {
    match reply {
        Reply::Refused(refusal) => Some(refusal.code),
        Reply::Session(_) => None,
        other => panic!("neither made nor refused: {other:?}"),
    }
}

const FULL: Option<Code> = Some(Code::SessionStoreBackpressure);

/// Leaves sessions room for so many bytes more.
fn leave(world: &mut World, bytes: u64) {
    world.shard.options.session_bytes_max = world.shard.gauges().session_bytes + bytes;
}

#[test]
fn only_what_grows_is_refused() {
    let mut world = World::new(4, 1 << 30);
    assert_eq!(refusal(&world.create("s")), None);
    leave(&mut world, 500);
    assert_eq!(refusal(&world.answer(note("s", &"x".repeat(600)))), FULL);
    assert_eq!(refusal(&world.answer(note("s", &"x".repeat(400)))), None);
    assert_eq!(refusal(&world.answer(note("s", &"y".repeat(400)))), None, "as long as before");
    assert_eq!(refusal(&world.create("t")), FULL);
    assert_eq!(refusal(&world.create("s")), Some(Code::SessionExists));
    for producer in ["p", "q", "r", "s", "t", "u", "v", "w", "x"] {
        world.append(append("s", Some((producer, 1)), "x")).expect("appends go on");
    }
    assert!(world.shard.sessions_exceed_budget(), "producers count");
    assert_eq!(refusal(&world.answer(note("s", "x"))), None, "what shrinks is taken");
}

#[test]
fn a_full_store_starts_runs_in_its_sessions() {
    let mut world = World::new(4, 1 << 30);
    assert_eq!(refusal(&world.create("s")), None);
    leave(&mut world, 0);
    let mut start = |start| world.answer(change(RunChange::Start(start)));
    for run in 1..=3 {
        let reply = start(StartRun { takes_over: true, ..begin(run, Some(&format!("key {run}"))) });
        assert!(
            matches!(&reply, Reply::Run(it) if matches!(**it, RunReply::Started(_))),
            "{reply:?}"
        );
    }
    let on_lost = Some("x".repeat(RUN_LOST_BYTES_SMALL + 1).into());
    assert_eq!(refusal(&start(StartRun { takes_over: true, on_lost, ..begin(4, None) })), FULL);
}

#[test]
fn a_receipt_counts_less_than_its_session() {
    let mut world = World::new(4, 1 << 30);
    assert_eq!(refusal(&world.create("s")), None);
    let session = world.shard.gauges().session_bytes;
    world.erase("s");
    let receipt = world.shard.gauges().session_bytes;
    assert!((1..session).contains(&receipt), "{receipt} bytes after {session}");
    assert_eq!(world.restart().shard.gauges().session_bytes, receipt);
}

#[test]
fn requests_under_way_count() {
    let mut world = World::new(4, 1 << 30);
    leave(&mut world, 100_000);
    let tickets: Vec<_> = (0..50).map(|n| world.ask(large(&format!("s{n}"), 10_000))).collect();
    world.run();
    let made = tickets.iter().filter(|ticket| refusal(&world.clients.replies[ticket]).is_none());
    assert_eq!(made.count(), 9);
    assert!(!world.shard.sessions_exceed_budget());
}

#[test]
fn one_owner_gets_nine_tenths() {
    let of = |tenant: &str, user: &str, n: usize| {
        let create = large(&format!("{user}{n}"), 100);
        let creator = Principal { tenant_id: tenant.into(), id: user.into(), kind: "user".into() };
        Create { creator, ..create }
    };
    let mut world = World::new(4, 1 << 30);
    world.shard.options.session_cache_bytes = Some(1 << 30);
    leave(&mut world, 100_000);
    assert_eq!((0..200).find_map(|n| refusal(&world.answer(of("acme", "ann", n)))), FULL);
    let held = world.shard.gauges().session_bytes;
    assert!((88_000..91_000).contains(&held), "{held}");
    assert_eq!(refusal(&world.answer(note("ann0", &"x".repeat(2_000)))), FULL);
    assert_eq!(refusal(&world.answer(of("acme", "bob", 0))), None);
    assert_eq!(refusal(&world.answer(of("other", "cy", 0))), None);
    assert_eq!(refusal(&world.answer(note("cy0", &"x".repeat(2_000)))), None);
}

#[test]
fn a_moved_session_counts_for_its_new_tenant() {
    let mut world = World::new(4, 1 << 30);
    world.shard.options.session_cache_bytes = Some(1 << 30);
    assert_eq!(refusal(&world.answer(large("s", 10_000))), None);
    let to = MoveTenant { session: id("s"), tenant_id: "moved".into(), at: 0 };
    let Reply::Session(row) = world.answer(Command::MoveTenant(Box::new(to))) else { panic!() };
    let share = world.shard.machine.owners.share(Holder::of(&row.creator), 0);
    assert!(10_000 < share.tenant && share.tenant == share.all, "{share:?}");
}

#[test]
fn a_directory_beyond_the_budget_opens() {
    let mut world = World::new(4, 1 << 30);
    assert_eq!(refusal(&world.answer(large("s", 10_000))), None);
    let held = world.shard.gauges().session_bytes;
    let mut world = world.restart();
    assert_eq!(world.shard.gauges().session_bytes, held, "a restart counts the same");
    world.shard.options.session_bytes_max = 5_000;
    assert!(world.shard.sessions_exceed_budget());
    world.append(append("s", None, "x")).expect("appends go on");
    assert_eq!(refusal(&world.create("t")), FULL);
}

#[test]
fn the_leader_decides_for_replicas_with_less_memory() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(2_000);
    let leader = net.leaders()[&0];
    let others: Vec<NodeId> = net.alive().filter(|node| *node != leader).collect();
    for node in &others {
        net.nodes.get_mut(node).unwrap().shard.as_mut().unwrap().options.session_bytes_max = 0;
    }
    assert_eq!(refusal(&net.call(&large("s", 1_000))), None);
    net.pass(1_000);
    assert!(net.alive().all(|node| net.gauges(node).sessions == 1), "all have the session");
}

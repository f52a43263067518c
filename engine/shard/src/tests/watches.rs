//! Watches: which changes they get, once each, and when they end.

use histories::dice::noise;
use model::api::{SessionChange, TailEnd, TailMessage, Watch};
use model::command::{Command, Create, Patch, Principal, SetHidden, TitleChange};
use model::context::{Action, Change, Kind, Put};
use model::ids::GroupId;
use model::intent;
use model::limits::{STALE_TAIL_TIMEOUT, WATCH_WINDOW_BYTES};
use raft::NodeId;

use super::cluster::{Net, founders};
use super::world::{World, append, create, id};
use crate::effect::{Input, TailId, ToShard};

/// The messages of a watch, in a word each.
fn received(messages: Vec<TailMessage>) -> Vec<String> {
    let word = |message| match message {
        TailMessage::Opened => "opened".to_owned(),
        TailMessage::Closed(end) => format!("{end:?}"),
        TailMessage::Change(change) => {
            let name = change.session();
            match &*change {
                SessionChange::Created(_) => format!("created {name}"),
                SessionChange::Updated(row) => format!("updated {name} {}", row.version),
                SessionChange::Hidden(row) => format!("hidden {name} {}", row.hidden),
                SessionChange::Closed(_) => format!("closed {name}"),
                SessionChange::Deleted(_) => format!("deleted {name}"),
                SessionChange::Active(activity) => format!("active {name} {}", activity.last_seq),
            }
        }
        other => panic!("{other:?}"),
    };
    messages.into_iter().map(word).collect()
}

impl World {
    pub(super) fn watch(&mut self, tail: u64) -> TailId {
        self.watch_for(tail, Watch::Group(GroupId(0).into()))
    }

    fn watch_for(&mut self, tail: u64, watch: Watch) -> TailId {
        let tail = TailId(1 << 40 | tail);
        let open = ToShard::Open { tail, what: watch.into() };
        self.shard.step(Input::Client(open), self.now);
        self.run();
        tail
    }

    pub(super) fn received(&mut self, tail: TailId) -> Vec<String> {
        received(self.clients.tails.remove(&tail).unwrap_or_default())
    }
}

fn hide(name: &str, hidden: bool) -> Command {
    Command::SetHidden(SetHidden { session: id(name), hidden, at: 0 })
}

fn rename(name: &str) -> Command {
    let (session, title) = (id(name), TitleChange::Set("new".into()));
    Command::Patch(Patch { session, title, metadata: None, expected_version: None, at: 0 })
}

#[test]
fn a_watch_gets_each_change_once() {
    let mut world = World::new(1, 1 << 30);
    world.create("before");
    let (first, second) = (world.watch(1), world.watch(2));
    world.create("s");
    world.create("s");
    world.append(append("s", None, "x")).unwrap();
    world.answer(rename("s"));
    world.answer(rename("none"));
    for hidden in [true, true, false] {
        world.answer(hide("s", hidden));
    }
    world.create(intent::INTENT_SESSION);
    let put = Put { config: None, metadata: "{}".into(), tombstoned: false };
    let (session, action) = (id("c"), Action::Put(put));
    let change = Change { kind: Kind::Conversation, session, at: 0, action };
    world.answer(Command::Context(Box::new(change)));
    let expected = ["opened", "created s", "updated s 2", "hidden s true", "hidden s false"];
    assert_eq!(world.received(first), expected);
    assert_eq!(world.received(second), expected);
    world.shard.step(Input::Client(ToShard::Close { tail: first }), world.now);
    world.create("t");
    assert_eq!(
        (world.received(first), world.received(second)),
        (vec![], vec!["created t".to_owned()])
    );
    let mut world = world.restart();
    let third = world.watch(3);
    assert_eq!(world.received(third), ["opened"], "a restart announces nothing");
}

#[test]
fn a_watch_that_falls_behind_ends() {
    const ROW_BYTES: usize = 50_000;
    let mut world = World::new(1, 1 << 30);
    let (slow, quick) = (world.watch(1), world.watch(2));
    let fit = usize::try_from(WATCH_WINDOW_BYTES).unwrap() / ROW_BYTES;
    for number in 0..=fit {
        let metadata = format!("{{\"a\":\"{}\"}}", "x".repeat(ROW_BYTES)).into();
        let (session, creator) = (id(&format!("s{number}")), Principal::service());
        world.answer(Create { session, title: None, metadata, creator, at: 0 });
        let messages = world.clients.tails.remove(&quick).unwrap();
        let bytes = messages.iter().map(TailMessage::window_bytes).sum();
        world.shard.step(Input::Client(ToShard::Credit { tail: quick, bytes }), world.now);
    }
    let words = world.received(slow);
    assert_eq!(words.last().map(String::as_str), Some("TooSlow"), "{} changes", words.len());
    world.create("last");
    assert_eq!(
        (world.received(slow), world.received(quick)),
        (vec![], vec!["created last".to_owned()])
    );
}

impl Net {
    fn watch(&mut self, at: NodeId) {
        let (tail, watch) = (TailId(1 << 40), Watch::Group(GroupId(0).into()));
        self.give(at, Input::Client(ToShard::Open { tail, what: watch.into() }));
        self.settle();
    }

    fn changes(&mut self, at: NodeId) -> Vec<String> {
        let clients = &mut self.nodes.get_mut(&at).unwrap().clients;
        received(clients.tails.remove(&TailId(1 << 40)).unwrap_or_default())
    }
}

#[test]
fn every_replica_reports_each_change() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(1_500);
    founders().into_iter().for_each(|at| net.watch(at));
    net.call(&create("s"));
    let leader = net.leaders()[&0];
    net.kill(leader);
    net.pass(3_000);
    net.call(&create("t"));
    net.pass(200);
    for at in founders().into_iter().filter(|at| *at != leader) {
        assert_eq!(net.changes(at), ["opened", "created s", "created t"]);
    }
}

#[test]
fn a_watch_ends_where_a_snapshot_takes_the_place_of_changes() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    net.call(&create("s"));
    let behind = founders().into_iter().find(|at| *at != net.leaders()[&0]).unwrap();
    net.watch(behind);
    net.cut.insert(behind);
    net.call(&create("unseen"));
    for _ in 0..200 {
        net.append("s", &noise(1, 700));
    }
    net.cut.clear();
    net.pass(2_000);
    assert!(0 < net.nodes[&behind].shard.as_ref().unwrap().facts().snapshots_installed);
    assert_eq!(net.changes(behind), ["opened", &format!("{:?}", TailEnd::Lost)]);
}

#[test]
fn a_group_without_a_leader_is_watched_and_nothing_is_missed() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(1_500);
    net.call(&create("s"));
    let [first, second, third] = founders()[..] else { panic!("three nodes") };
    net.watch(first);
    net.kill(second);
    net.kill(third);
    net.pass(STALE_TAIL_TIMEOUT.as_millis() + 3_000);
    net.give(
        first,
        Input::Client(ToShard::Open {
            tail: TailId(2 << 40),
            what: Watch::Group(GroupId(0).into()).into(),
        }),
    );
    net.settle();
    net.restart(second);
    net.pass(3_000);
    net.call(&create("t"));
    net.pass(200);
    assert_eq!(net.changes(first), ["opened", "created t"], "it went on");
    let later = net.nodes.get_mut(&first).unwrap().clients.tails.remove(&TailId(2 << 40));
    assert_eq!(received(later.unwrap_or_default()), ["opened", "created t"]);
}

#[test]
fn a_watch_ends_if_its_node_gets_heartbeats_but_no_entries() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    let behind = net.follower();
    net.watch(behind);
    net.without_entries = Some(behind);
    net.call(&create("s"));
    net.pass(STALE_TAIL_TIMEOUT.as_millis() + 1_500);
    assert_eq!(net.changes(behind), ["opened", &format!("{:?}", TailEnd::Lost)]);
}

//! Forks that share events, and the deletion of the sessions that store them.

use histories::dice::noise;
use histories::stored_text;
use model::api::{Event, EventsPage, Reply};
use model::command::legacy::CreateExpiring;
use model::command::{Command, Principal};
use model::creation::CreateSession;
use model::error::Code;
use model::expiry::Expiry;
use model::fence::Fence;
use model::fork::ForkOrigin;
use model::history::{Import, ImportWith, ImportedSession, OptionalFields};
use model::ids::{Micros, Seq};
use model::life::Life;
use model::limits::FORK_DEPTH_MAX;
use model::redaction::Redact;
use model::request::{Query, Request};

use crate::tests::cluster::{Net, founders};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, blank, create, creation, id};

pub(crate) fn fork_of(parent: Reply, name: &str, seq: u64) -> Command {
    let Reply::Session(row) = parent else { panic!("the parent is there") };
    let origin = ForkOrigin { session: row.id, created_at: row.created_at, seq: Seq(seq) };
    creation(CreateSession::empty(blank(name), None, Some(origin)))
}

fn refused(code: Code) -> Reply {
    Reply::Refused(Box::new(code.into()))
}

impl World {
    pub(crate) fn fork(&mut self, parent: &str, name: &str, seq: u64) -> Reply {
        let parent = self.answer(Query::Session(id(parent)));
        self.answer(fork_of(parent, name, seq))
    }

    /// Appends events with the texts `<name 1>`, `<name 2>` and so on.
    fn write(&mut self, name: &str, count: usize) {
        for number in 1..=count {
            self.append(append(name, None, &format!("<{name} {number}>{:500}", ""))).unwrap();
        }
    }

    /// A session's events, which a page and a tail must show alike.
    fn shown(&mut self, name: &str) -> Vec<Event> {
        let page = EventsPage { session: id(name), cursor: Seq(0), limit: 1_000 };
        let Reply::Events { events, .. } = self.answer(Query::Events(page)) else {
            panic!("{name}")
        };
        let tail = self.tail(name, 0);
        assert_eq!(self.drain(tail), events);
        events
    }

    fn has_on_disk(&self, text: &str) -> bool {
        let mut files = self.disk.files.values().chain(self.disk.segments.values());
        files.any(|file| stored_text::find(file, text).is_some())
    }

    /// Deletes a session, and waits until its receipt says that it is erased.
    pub(crate) fn erase(&mut self, name: &str) {
        self.answer(delete(name));
        for _ in 0..20 {
            self.pass(self.options.erase_pause.as_micros());
            let receipt = self.answer(Query::Deletion(id(name), None));
            if matches!(receipt, Reply::Deletion(it) if it.erased_at.is_some()) {
                return;
            }
        }
        panic!("{name} is not erased");
    }
}

/// A chat of 300 events, most of them in chunks.
fn with_chat() -> (World, Vec<Event>) {
    let mut world = World::new(1, 64 * 1024);
    world.create("chat");
    world.write("chat", 300);
    let events = world.shown("chat");
    (world, events)
}

#[test]
fn forks_store_only_their_own_events() {
    let (mut world, chat) = with_chat();
    let held = world.shard.gauges().hot_bytes;
    world.fork("chat", "a", 299);
    assert_eq!(world.shard.gauges().hot_bytes, held);
    world.write("a", 200);
    world.fork("a", "b", 350);
    world.fork("b", "c", 17);
    world.write("c", 1);
    for _ in 0..2 {
        let (a, c) = (world.shown("a"), world.shown("c"));
        assert_eq!((a.len(), &a[..299]), (499, &chat[..299]));
        assert_eq!(world.shown("b"), a[..350]);
        assert_eq!((c.len(), &c[..17]), (18, &chat[..17]));
        assert!(String::from_utf8_lossy(&c[17].json).contains("<c 1>"));
        world = world.restart();
    }
}

#[test]
fn what_no_fork_shows_is_erased() {
    let (mut world, chat) = with_chat();
    world.fork("chat", "long", 200);
    world.fork("chat", "short", 100);
    world.erase("chat");
    assert!(world.has_on_disk("<chat 200>") && !world.has_on_disk("<chat 201>"));
    assert_eq!(world.shown("long"), chat[..200]);
    world.erase("long");
    assert!(!world.has_on_disk("<chat 101>"));
    let mut world = world.restart();
    assert_eq!(world.shown("short"), chat[..100]);
    world.erase("short");
    assert!(!world.has_on_disk("<chat "));
    let gauges = world.shard.gauges();
    assert_eq!((gauges.sessions, world.shard.machine.session_bytes), (0, 0));
}

#[test]
fn a_crash_at_any_step_of_a_deletion_leaves_the_fork_whole() {
    for steps in 1.. {
        let (mut world, chat) = with_chat();
        world.fork("chat", "fork", 100);
        world.ask(delete("chat"));
        let is_over = world.run_some(steps);
        let mut world = world.restart();
        assert_eq!(world.shown("fork"), chat[..100], "{steps}");
        world.erase("chat");
        assert_eq!(world.shown("fork"), chat[..100], "{steps}");
        assert_eq!(world.shard.gauges().sessions, 2, "the fork and one keeper");
        if is_over {
            return;
        }
    }
}

#[test]
fn a_new_session_waits_for_the_id() {
    let (mut world, chat) = with_chat();
    world.fork("chat", "fork", 30);
    world.disk.unreadable = true;
    let receipt = world.answer(delete("chat"));
    assert_eq!(world.answer(delete("chat")), receipt);
    assert_eq!(world.answer(Query::Session(id("chat"))), refused(Code::SessionNotFound));
    let fence = Some(Fence { tenant_id: "other".into(), creators: None }.into());
    assert_eq!(
        world.answer(Request { fence, ..delete("chat").into() }),
        refused(Code::SessionNotFound)
    );

    let ticket = world.ask(create("chat"));
    world.pass(6_000_000);
    let reply = &world.clients.replies[&ticket];
    assert!(matches!(reply, Reply::Refused(it) if it.code == Code::EventStoreBackpressure));
    let ticket = world.ask(create("chat"));
    world.disk.unreadable = false;
    world.pass(1_000_000);
    assert!(matches!(world.clients.replies[&ticket], Reply::Session(_)));
    assert_eq!((world.shown("chat"), &world.shown("fork")[..]), (Vec::new(), &chat[..30]));
}

#[test]
fn a_session_and_its_fork_are_deleted_on_a_full_disk() {
    let (mut world, _) = with_chat();
    world.fork("chat", "fork", 100);
    world.disk.full = true;
    let mut texts = (0..).map(|seed| noise(seed, 500));
    while world.append(append("chat", None, &texts.next().unwrap())).is_ok() {}
    world.answer(delete("chat"));
    world.answer(delete("fork"));
    world.pass(1_000_000);
    assert_eq!(world.shard.gauges().sessions, 0);
}

#[test]
fn a_fork_outlives_an_expired_session() {
    let mut world = World::new(1, 1 << 20);
    let create = blank("chat");
    world.answer(CreateExpiring { create, expiry: Expiry::After(1) });
    world.write("chat", 5);
    let chat = world.shown("chat");
    world.fork("chat", "fork", 3);
    world.pass(2_000_000);
    assert_eq!(world.shown("fork"), chat[..3]);
    assert!(matches!(world.create("chat"), Reply::Session(_)));
    assert_eq!(world.shown("fork"), chat[..3]);
}

#[test]
fn a_fork_that_would_be_too_deep_is_left_to_a_copy() {
    let mut world = World::new(1, 1 << 20);
    world.create("0");
    for depth in 0..=FORK_DEPTH_MAX {
        world.write(&depth.to_string(), 1);
        let reply = world.fork(&depth.to_string(), &(depth + 1).to_string(), depth as u64 + 1);
        assert_eq!(reply == refused(Code::InvalidParameter), depth == FORK_DEPTH_MAX);
    }
}

#[test]
fn a_part_of_one_copy_never_reaches_another() {
    let part = |origin: &str, first| {
        let made = ImportedSession {
            title: None,
            metadata: "{}".into(),
            creator: Principal::service(),
            created_at: 1,
            updated_at: 1,
            version: 1,
            hidden: false,
            context: None,
        };
        let part = Import {
            session: id("copy"),
            kind: None,
            made: (first == 1).then(|| Box::new(made)),
            first,
            events: vec![format!("{{\"seq\":{first}}}").into()],
            last_at: 1,
            producers: Vec::new(),
            keys: Vec::new(),
            batches: Vec::new(),
            window: None,
            is_last: false,
        };
        let forked_from =
            Some(ForkOrigin { session: id(origin), created_at: Micros(0), seq: Seq(9) });
        ImportWith { part, extras: OptionalFields { forked_from, ..Default::default() }, at: 0 }
    };
    let mut world = World::new(1, 1 << 20);
    world.answer(part("one", 1));
    world.answer(delete("copy"));
    world.answer(part("other", 1));
    assert_eq!(world.answer(part("one", 2)), refused(Code::SessionExists));
    assert!(matches!(world.answer(part("other", 2)), Reply::Session(_)));
}

#[test]
fn a_snapshot_brings_forks_and_keepers() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    let chat = net.call(&create("chat"));
    for text in ["one", "two", "three"] {
        net.append("chat", text);
    }
    net.call(&fork_of(chat.clone(), "known", 2));
    let leader = net.leaders()[&0];
    let behind = founders().into_iter().find(|id| *id != leader).unwrap();
    net.cut.insert(behind);
    net.call(&fork_of(chat, "new", 1));
    net.call(&delete("chat"));
    net.call(&create("chat"));
    // More than the log keeps.
    for number in 0..300 {
        net.append("new", &format!("{number:0500}"));
    }
    net.cut.clear();
    net.pass(3_000);
    assert_eq!(net.nodes[&behind].shard.as_ref().unwrap().facts().snapshots_installed, 1);
    for (name, count) in [("known", 2), ("new", 301)] {
        let events = net.events(behind, name);
        assert_eq!((events.len(), events), (count, net.events(leader, name)));
    }
}

#[test]
fn sharers_are_found_through_deleted_sessions() {
    let (mut world, _) = with_chat();
    let life = |reply: Reply| match reply {
        Reply::Session(row) => row.life(),
        other => panic!("{other:?}"),
    };
    let sharers = |world: &World, life: &Life| {
        let Reply::Sessions { rows, .. } = world.shard.machine.sharers(life) else { panic!() };
        let mut ids: Vec<String> = rows.iter().map(|row| row.id.to_string()).collect();
        ids.sort_unstable();
        ids
    };
    let chat = life(world.answer(Query::Session(id("chat"))));
    let between = life(world.fork("chat", "between", 200));
    world.write("between", 20);
    world.fork("between", "long", 220);
    world.fork("between", "short", 210);
    world.fork("between", "early", 5);
    world.erase("between");
    assert_eq!(sharers(&world, &chat), ["early", "long", "short"]);
    assert_eq!(sharers(&world, &between), ["long", "short"]);

    // Another keeper replaces the one of `between`, and another session gets the id of the chat.
    world.erase("chat");
    world.erase("long");
    let next = life(world.create("chat"));
    world.write("chat", 1);
    world.fork("chat", "other", 1);
    let world = world.restart();
    assert_eq!(sharers(&world, &chat), ["early", "short"]);
    assert_eq!(sharers(&world, &between), ["short"]);
    assert_eq!(sharers(&world, &next), ["other"]);
}

#[test]
fn a_keeper_gets_more_events_than_a_segment_holds() {
    let mut world = World::new(1, 4 << 20);
    world.create("chat");
    (0..50)
        .for_each(|number| _ = world.append(append("chat", None, &noise(number, 4_000))).unwrap());
    let chat = world.shown("chat");
    world.fork("chat", "fork", 50);
    world.erase("chat");
    assert!(world.restart().shown("fork") == chat);
}

/// The time of a keeper's redactions follows from this one, and an archive spares younger events.
#[test]
fn a_keeper_takes_the_time_of_events_that_came_during_its_copy() {
    let (mut world, _) = with_chat();
    world.fork("chat", "fork", 300);
    let row = world.answer(Query::Session(id("chat")));
    world.ask(Redact { session: id("chat"), from: Seq(1), to: Seq(1), notice: None, at: 0 });
    let chat = world.shard.machine.sessions.find("chat").unwrap();
    let keeper = loop {
        assert!(!world.run_some(1), "the fork needs a keeper");
        if let Some(keeper) = world.shard.machine.keeper_of(chat) {
            break keeper;
        }
    };
    world.now.wall.0 += 60_000_000;
    world.ask(Command::Append(append("chat", None, "younger")));
    world.answer(fork_of(row, "later", 301));
    (0..20).for_each(|_| world.pass(1_000_000));
    let [chat, keeper] = [chat, keeper].map(|slot| world.shard.machine.sessions.get(slot));
    assert_eq!(keeper.last_seq, Seq(301));
    assert!(chat.last_at <= keeper.last_at);
}

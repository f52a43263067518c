//! Closed and deleted sessions, and later ones with the same ids.

use model::api::{EventsPage, Reply, TailEnd, TailMessage};
use model::command::Command;
use model::command::legacy::CreateExpiring;
use model::ending::{Close, Delete, Holder};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::Seq;
use model::request::Query;

use crate::tests::cluster::{Net, founders};
use crate::tests::world::{World, append, blank, create, id};

pub(crate) fn delete(name: &str) -> Command {
    Command::Delete(Box::new(Delete { session: id(name), created_at: None, life: 0, at: 0 }))
}

fn ends(world: &mut World, tail: crate::effect::TailId) -> Option<TailMessage> {
    world.clients.tails.remove(&tail).unwrap_or_default().pop()
}

#[test]
fn a_session_may_get_events_and_be_deleted_in_one_turn() {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    let tail = world.tail("s", 0);
    world.ask(Command::Append(append("s", Some(("p", 1)), "old")));
    world.ask(delete("s"));
    world.run();
    assert_eq!(ends(&mut world, tail), Some(TailMessage::Closed(TailEnd::SessionDeleted)));
    let page = Query::Events(EventsPage { session: id("s"), cursor: Seq(0), limit: 9 });
    assert_eq!(world.answer(page.clone()), Reply::Refused(Box::new(Code::SessionNotFound.into())));
    world.create("s");
    let appended = world.append(append("s", Some(("p", 1)), "new")).unwrap();
    assert_eq!((appended.seq, appended.deduped), (Seq(1), false), "it knows no earlier producer");
    let mut world = world.restart();
    let Reply::Events { events, .. } = world.answer(page) else { panic!("it is there") };
    assert_eq!(events.len(), 1);
    assert!(String::from_utf8_lossy(&events[0].json).contains("new"));
}

#[test]
fn an_append_never_reaches_the_next_session_of_an_id() {
    for expires in [false, true] {
        let mut world = World::new(1, 1 << 20);
        let old = blank("s");
        world.answer(CreateExpiring { create: old, expiry: Expiry::After(1) });
        if expires {
            world.pass(2_000_000);
        } else {
            world.ask(delete("s"));
        }
        let made = world.ask(create("s"));
        assert_eq!(world.append(append("s", None, "for the old one")), Err(Code::SessionNotFound));
        assert!(matches!(world.clients.replies[&made], Reply::Session(_)));
    }
}

#[test]
fn a_receipt_waits_until_the_old_files_are_removed() {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world.append(append("s", None, "secret")).unwrap();
    world.disk.hold_removals = true;
    world.answer(delete("s"));
    for is_removed in [false, true] {
        (0..4).for_each(|_| world.pass(2 * world.options.erase_pause.as_micros()));
        let Reply::Deletion(receipt) = world.answer(Query::Deletion(id("s"), None)) else {
            panic!("a deletion has a receipt")
        };
        assert_eq!(receipt.waiting_for.is_empty(), is_removed);
        world.disk.release();
    }
}

#[test]
fn a_closed_session_stays_closed() {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world.append(append("s", Some(("p", 1)), "last")).unwrap();
    let tail = world.tail("s", 0);
    world.answer(Command::Close(Box::new(Close { session: id("s"), at: 0 })));
    assert_eq!(ends(&mut world, tail), Some(TailMessage::Closed(TailEnd::SessionClosed)));
    let mut world = world.restart();
    assert!(world.append(append("s", Some(("p", 1)), "last")).unwrap().deduped);
    assert_eq!(world.append(append("s", Some(("p", 2)), "late")), Err(Code::SessionClosed));
}

#[test]
fn a_snapshot_takes_deleted_sessions_away() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    for name in ["gone", "again", "stays"] {
        net.call(&create(name));
        net.append(name, "old");
    }
    let leader = net.leaders()[&0];
    let behind = founders().into_iter().find(|id| *id != leader).unwrap();
    net.cut.insert(behind);
    net.call(&delete("gone"));
    net.call(&delete("again"));
    net.call(&create("again"));
    net.append("again", "new");
    // More than the log keeps.
    for number in 0..300 {
        net.append("stays", &format!("{number:0500}"));
    }
    net.cut.clear();
    net.pass(3_000);
    let shard = |net: &Net| net.nodes[&behind].shard.as_ref().unwrap().facts().snapshots_installed;
    assert_eq!(shard(&net), 1);
    assert_eq!(net.gauges(behind).sessions, 2);
    let events = net.events(behind, "again");
    assert!(events.len() == 1 && events[0].contains("new"), "{events:?}");
}

/// Deleted sessions that a node still holds.
fn held(world: &mut World, names: &[String]) -> usize {
    let is_held = |name: &&String| match world.answer(Query::Deletion(id(name), None)) {
        Reply::Deletion(deletion) => {
            deletion.waiting_for.iter().any(|it| matches!(it, Holder::Node(_)))
        }
        other => panic!("{other:?}"),
    };
    names.iter().filter(is_held).count()
}

#[test]
fn more_sessions_are_erased_than_the_archivers_queue_takes() {
    let mut world = World::new(1, 1 << 20);
    world.options.has_archive = true;
    let mut world = world.restart();
    let names: Vec<String> = (0..1_000).map(|number| format!("s{number}")).collect();
    for name in &names {
        world.create(name);
        world.append(append(name, None, "text")).unwrap();
        world.answer(delete(name));
    }
    // The first pass fails while its requests are out, and their answers come during the next one.
    world.disk.archive_is_away = true;
    world.pass(2 * world.options.erase_pause.as_micros());
    assert!(0 < held(&mut world, &names));
    world.disk.archive_is_away = false;
    for _ in 0..3 {
        world.pass(2 * world.options.erase_pause.as_micros());
    }
    assert_eq!(held(&mut world, &names), 0);
}

//! Sessions that expire.

use model::api::{Reply, TailEnd, TailMessage};
use model::command::legacy::{CreateExpiring, PatchExpiry};
use model::command::{Command, Create, Patch, Principal, TitleChange};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::Micros;
use model::request::Query;

use crate::tests::world::{World, append, creation, id};

const SECOND: u64 = 1_000_000;

fn create(expiry: Expiry) -> Command {
    let create = Create {
        session: id("s"),
        title: None,
        metadata: "{}".into(),
        creator: Principal::service(),
        at: 0,
    };
    creation(CreateExpiring { create, expiry })
}

pub(super) fn patch(expiry: Option<Expiry>) -> Command {
    let (title, metadata) = (TitleChange::Keep, None);
    let patch = Patch { session: id("s"), title, metadata, expected_version: None, at: 0 };
    Command::PatchExpiry(Box::new(PatchExpiry { patch, expiry }))
}

fn is_there(world: &mut World) -> bool {
    match world.answer(Query::Session(id("s"))) {
        Reply::Session(_) => true,
        Reply::Refused(refusal) if refusal.code == Code::SessionNotFound => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_session_expires_after_its_last_event() {
    let mut world = World::new(1, 1 << 20);
    assert!(
        matches!(world.answer(create(Expiry::After(10))), Reply::Session(row) if row.expires_at.is_some())
    );
    world.pass(9 * SECOND);
    world.append(append("s", Some(("p", 1)), "old")).unwrap();
    world.pass(9 * SECOND);
    assert!(is_there(&mut world));
    let tail = world.tail("s", 0);
    world.pass(2 * SECOND);
    assert!(!is_there(&mut world));
    let received = world.clients.tails.remove(&tail).unwrap_or_default();
    assert_eq!(received.last(), Some(&TailMessage::Closed(TailEnd::SessionDeleted)));
    assert_eq!(world.append(append("s", None, "late")), Err(Code::SessionNotFound));
    // Its id is free, and the next session knows nothing of it.
    assert!(matches!(world.create("s"), Reply::Session(_)));
    assert!(!world.append(append("s", Some(("p", 1)), "new")).unwrap().deduped);
    let mut world = world.restart();
    world.pass(2 * 60 * 60 * SECOND);
    assert!(is_there(&mut world));
}

#[test]
fn an_expired_session_is_deleted_an_hour_later() {
    let mut world = World::new(1, 1 << 20);
    world.answer(create(Expiry::After(10)));
    world.pass(11 * SECOND);
    assert_eq!(world.shard.gauges().sessions, 1);
    world.pass(59 * 60 * SECOND);
    assert_eq!(world.shard.gauges().sessions, 1);
    world.pass(2 * 60 * SECOND);
    assert_eq!(world.shard.gauges().sessions, 0);
    assert!(matches!(world.answer(Query::Deletion(id("s"), None)), Reply::Deletion(_)));
}

#[test]
fn a_session_comes_back_if_the_clock_was_wrong() {
    let mut world = World::new(1, 1 << 20);
    let right = world.now.wall;
    world.answer(create(Expiry::At(Micros(right.0 + 10 * SECOND))));
    world.now.wall.0 += 1_000_000 * SECOND;
    world.pass(SECOND);
    assert!(!is_there(&mut world));
    world.now.wall = right;
    world.pass(SECOND);
    assert!(is_there(&mut world));
    // It still expires when its time comes.
    world.pass(10 * SECOND);
    assert!(!is_there(&mut world));
}

#[test]
fn an_id_is_not_reused_right_after_the_correction_of_a_clock() {
    let mut world = World::new(1, 1 << 20);
    let right = world.now.wall;
    world.answer(create(Expiry::After(10)));
    world.append(append("s", None, "kept")).unwrap();
    world.now.wall.0 += 1_000_000 * SECOND;
    world.pass(SECOND);
    assert!(!is_there(&mut world));

    world.now.wall = right;
    assert!(matches!(world.create("s"), Reply::Refused(it) if it.code == Code::SessionExists));
    assert_eq!(world.append(append("s", None, "more")).map(|it| it.seq.0), Ok(2));
}

#[test]
fn a_session_may_be_given_more_time() {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world.answer(patch(Some(Expiry::After(10))));
    world.pass(9 * SECOND);
    world.answer(patch(Some(Expiry::After(20))));
    world.pass(19 * SECOND);
    assert!(is_there(&mut world));
    world.answer(patch(None));
    let mut world = world.restart();
    world.pass(1_000 * SECOND);
    assert!(is_there(&mut world));
}

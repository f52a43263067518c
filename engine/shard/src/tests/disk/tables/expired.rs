//! More sessions expire together than memory holds.

use model::api::{ListOrder, Reply};
use model::command::legacy::CreateExpiring;
use model::error::Code;
use model::expiry::Expiry;
use model::ids::Micros;
use model::request::Query;

use super::{SECOND, chat, refused, titled};
use crate::tests::world::{World, append, creation, id};

const CHATS: usize = 1_500;
/// A crowded shard still loads a step of records, which must fit into the last quarter.
const BUDGET_BYTES: u64 = 300_000;

/// A shard two seconds after the expiry of all its chats.
fn after_expiry() -> World {
    let mut world = World::new(4, 1 << 20);
    let expiry = Expiry::At(Micros(world.now.wall.0 + 100 * SECOND));
    for create in (0..CHATS).map(|number| titled(&chat(number), "ada")) {
        world.answer(creation(CreateExpiring { create, expiry }));
    }
    world.options.session_bytes_max = BUDGET_BYTES;
    let mut world = world.restart_from_checkpoint();
    world.pass(102 * SECOND);
    world
}

#[test]
fn chats_are_gone_before_their_marks() {
    let mut world = after_expiry();
    let (read, written) = (chat(CHATS - 1), chat(CHATS - 2));
    assert!(world.shard.machine.sessions.resident(&read).is_none());
    for order in [ListOrder::ById, ListOrder::Recent(None)] {
        assert!(matches!(world.list(order), Reply::Sessions { rows, .. } if rows.is_empty()));
    }
    assert!(world.shard.gauges().session_bytes <= BUDGET_BYTES, "{:?}", world.shard.gauges());
    assert_eq!(world.page(&read), refused(Code::SessionNotFound));
    assert_eq!(world.answer(Query::Session(id(&read))), refused(Code::SessionNotFound));
    assert_eq!(world.append(append(&written, None, "late")), Err(Code::SessionNotFound));
}

#[test]
fn expired_chats_wait_on_disk_for_their_deletion() {
    for restarts in [false, true] {
        let mut world = after_expiry();
        for number in 0..100 {
            world.pass(SECOND / 4);
            assert!(
                matches!(world.create(&format!("new-{number}")), Reply::Session(_)),
                "{number}"
            );
        }
        let Reply::Deletion(_) = world.answer(Query::Deletion(id(&chat(CHATS - 1)), None)) else {
            panic!("the last chat has its mark")
        };
        if restarts {
            world.rest();
            world = world.reopen();
            assert_eq!(world.shard.gauges().sessions_resident, 0);
            world.now.wall.0 += 200 * SECOND;
            (0..100).for_each(|_| world.pass(SECOND / 4));
        }
        world.pass(world.options.expired_retention.as_micros() - 60 * SECOND);
        world.rest();
        let gauges = world.shard.gauges();
        assert_eq!(gauges.sessions, CHATS as u64 + 100);
        assert!(gauges.session_bytes <= BUDGET_BYTES / 2, "{gauges:?}");
        (0..200).for_each(|_| world.pass(SECOND));
        assert_eq!(world.shard.gauges().sessions, 100);
    }
}

#[test]
fn a_chat_that_a_wrong_clock_has_ended_returns_from_disk() {
    // The next process has the right time.
    let mut world = World::new(4, 1 << 20);
    let (create, expiry) = (titled("early", "ada"), Expiry::After(1_000_000));
    world.answer(creation(CreateExpiring { create, expiry }));
    world.now.wall.0 += 2_000_000 * SECOND;
    world.pass(SECOND);
    let mut world = world.restart_from_checkpoint().unloading();
    (0..8).for_each(|_| world.pass(SECOND));
    assert!(matches!(world.page("early"), Reply::Events { .. }));
}

#[test]
fn chats_return_from_disk_once_the_clock_is_set_back() {
    let mut world = after_expiry();
    (0..100).for_each(|_| world.pass(SECOND / 4));
    world.rest();
    assert!(world.shard.gauges().sessions_resident < CHATS as u64 / 2);

    world.now.wall.0 -= 10_000 * SECOND;
    (0..200).for_each(|_| world.pass(SECOND / 4));
    for name in (0..CHATS).map(chat) {
        assert!(matches!(world.page(&name), Reply::Events { .. }), "{name}");
    }
}

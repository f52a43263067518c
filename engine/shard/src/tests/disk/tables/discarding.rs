//! A single node gives up a record that it cannot read.

use model::api::{ListOrder, Reply};
use model::command::Principal;
use model::error::Code;
use model::ids::{Micros, Seq};
use model::reconcile::{KnownSession, Reconcile, Remedy};
use model::request::Query;

use super::{SECOND, chat, with_chats};
use crate::tests::world::{World, append, create, id};

const CHATS: usize = 20;

fn known(last_seq: u64) -> KnownSession {
    let (created_at, creator) = (Micros(1), Principal::service());
    KnownSession { created_at, generation: 0, creator, last_seq: Seq(last_seq) }
}

fn step(name: &str, remedy: Option<Remedy>) -> Query {
    Query::Reconcile(Box::new(Reconcile::Damaged(id(name), remedy)))
}

fn code(reply: &Reply) -> Option<Code> {
    if let Reply::Refused(refusal) = reply { Some(refusal.code) } else { None }
}

impl World {
    /// Flips a bit of a chat's title in each table.
    pub(super) fn damage_title(&mut self, name: &str) {
        let title = format!("<of {name}>");
        for file in self.tables() {
            let bytes = self.disk.files.get_mut(&file).unwrap();
            while let Some(at) = bytes.windows(title.len()).position(|it| it == title.as_bytes()) {
                bytes[at] ^= 1;
            }
        }
    }
}

fn with_damage() -> World {
    let mut world = with_chats(CHATS).restart_from_checkpoint();
    world.damage_title(&chat(7));
    world
}

#[test]
fn a_damaged_chat_is_deleted_and_the_tables_are_whole_again() {
    let mut world = with_damage();
    let remedy = || Some(Remedy::Delete(known(1)));
    assert_eq!(code(&world.answer(step(&chat(8), remedy()))), Some(Code::SessionNotFound));
    assert_eq!(code(&world.answer(step(&chat(7), None))), None);
    assert_eq!(code(&world.page(&chat(7))), Some(Code::ArchiveReadUnavailable));
    assert_eq!(code(&world.answer(step(&chat(7), remedy()))), None);
    world.finish_erasure();
    let reply = world.answer(Query::Deletion(id(&chat(7)), None));
    assert!(matches!(&reply, Reply::Deletion(it) if it.erased_at.is_some()), "{reply:?}");
    assert!(!world.has_text_of(&chat(7)) && world.has_text_of(&chat(8)));
    assert!(world.shard.damaged_table().is_none());
    assert_eq!(world.shard.gauges().sessions, CHATS as u64 - 1);
    for order in [ListOrder::default(), ListOrder::Recent(None)] {
        let reply = world.list(order);
        assert!(matches!(&reply, Reply::Sessions { rows, .. } if rows.len() == CHATS - 1));
    }
}

#[test]
fn no_command_reaches_the_log_before_the_record_is_gone_for_good() {
    for steps in 0.. {
        let mut world = with_damage();
        let ticket = world.ask(step(&chat(7), Some(Remedy::Restore(known(1)))));
        world.run_some(steps);
        let is_done = world.clients.replies.contains_key(&ticket);
        world.ask(create(&chat(7)));
        world.run_some(3);
        let mut world = world.restart();
        world.pass(SECOND);
        // An entry for the damaged record would stall its group.
        for number in (0..CHATS).filter(|number| *number != 7) {
            world.append(append(&chat(number), None, "later")).unwrap();
        }
        if is_done {
            return assert_ne!(code(&world.page(&chat(7))), Some(Code::ArchiveReadUnavailable));
        }
    }
}

#[test]
fn a_damaged_base_stays_until_a_restore_has_all_that_its_forks_show() {
    let mut world = with_chats(CHATS);
    let fork = world.options.placement.id_beside(&chat(7), "fork").to_string();
    assert!(matches!(world.fork(&chat(7), &fork, 1), Reply::Session(_)));
    let Reply::Session(base) = world.answer(Query::Session(id(&chat(7)))) else { panic!() };
    let mut world = world.restart_from_checkpoint();
    world.damage_title(&chat(7));
    let earlier_life = KnownSession { created_at: Micros(base.created_at.0 - 1), ..known(1) };
    let known = |last_seq| KnownSession { created_at: base.created_at, ..known(last_seq) };
    let restores = [known(0), earlier_life].map(Remedy::Restore);
    for remedy in restores.into_iter().chain([Remedy::Delete(known(1))]) {
        let reply = world.answer(step(&chat(7), Some(remedy)));
        assert!(matches!(&reply, Reply::Refused(it) if it.message.contains(&fork)), "{reply:?}");
    }
    assert_eq!(code(&world.answer(step(&chat(7), Some(Remedy::Restore(known(1)))))), None);
    let reply = world.restart().answer(Query::Session(id(&chat(7))));
    assert!(matches!(&reply, Reply::Session(row) if row.importing), "{reply:?}");
}

#[test]
fn a_record_that_the_disk_does_not_return_is_not_given_up() {
    let mut world = with_chats(CHATS).restart_from_checkpoint();
    world.disk.unreadable_tables = true;
    for remedy in [None, Some(Remedy::Delete(known(0))), Some(Remedy::Restore(known(0)))] {
        assert_eq!(code(&world.answer(step(&chat(7), remedy))), Some(Code::ArchiveReadUnavailable));
    }
    world.disk.unreadable_tables = false;
    world.pass(5 * SECOND);
    assert!(matches!(world.page(&chat(7)), Reply::Events { events, .. } if events.len() == 1));
}

#[test]
fn the_neighbours_of_a_damaged_record_are_read_again_after_their_page_has_left_the_cache() {
    let mut world = with_damage();
    for number in (0..CHATS).filter(|number| *number != 7) {
        assert_eq!(code(&world.page(&chat(7))), Some(Code::ArchiveReadUnavailable));
        world.shard.pages.clear();
        assert_eq!(code(&world.page(&chat(number))), None);
    }
}

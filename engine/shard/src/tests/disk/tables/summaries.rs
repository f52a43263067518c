//! A shard's summary rules out only lists for which the shard has no row.

use model::api::{List, Visibility};
use model::command::{Command, Patch, SetHidden, TitleChange};
use model::ids::Instant;

use super::list_filters::sidebar;
use super::{SECOND, chat, titled};
use crate::files::file_set::locks::Lock;
use crate::tests::world::{World, creation, id};
use crate::{ListProbe, ListSummary};

impl World {
    fn summary(&mut self) -> ListSummary {
        self.pass(1_000);
        assert!(self.shard.has_news());
        self.shard.list_summary().expect("a tick renews it")
    }
}

/// Whether a summary rules out a list before it expires.
fn rules_out(summary: &ListSummary, list: &List) -> bool {
    summary.rules_out(&ListProbe::of(list), Instant::ZERO)
}

/// How many of some users' lists must ask the shard.
fn matches(summary: &ListSummary, users: impl Iterator<Item = usize>) -> usize {
    users.filter(|user| !rules_out(summary, &sidebar(&format!("u{user}")))).count()
}

/// A list may skip a shard or a table only if that has no row for it.
#[test]
fn a_summary_has_all_later_keys_and_few_others() {
    const USERS: usize = 3_000;
    let mut world = World::new(4, 1 << 20);
    let first = world.summary();
    assert_eq!((first.group_count(), matches(&first, 0..USERS)), (4, 0));
    assert!(!rules_out(&first, &List::default()));

    world.add_users(0..USERS / 2);
    let second = world.summary();
    world.add_users(USERS / 2..USERS);
    let third = world.summary();
    let after_restart = world.restart().summary();

    for summary in [first, second, third, after_restart] {
        assert_eq!(matches(&summary, 0..USERS), USERS);
        let false_matches = matches(&summary, USERS..2 * USERS);
        assert!(false_matches < USERS / 100, "{false_matches}");
    }
}

#[test]
fn a_summary_has_the_keys_that_a_change_gives_to_a_stored_chat() {
    let mut world = World::new(4, 1 << 20);
    world.add_users(0..2);
    let mut world = world.restart();
    let summary = world.summary();
    let hidden = List { visibility: Visibility::Hidden, ..sidebar("u1") };
    assert!(rules_out(&summary, &sidebar("bo")) && rules_out(&summary, &hidden));

    world.answer(Command::Patch(Patch {
        session: id(&chat(0)),
        title: TitleChange::Keep,
        metadata: Some(r#"{"user":"bo"}"#.into()),
        expected_version: None,
        at: 0,
    }));
    world.answer(Command::SetHidden(SetHidden { session: id(&chat(1)), hidden: true, at: 0 }));
    assert!(!rules_out(&summary, &sidebar("bo")) && !rules_out(&summary, &hidden));
}

#[test]
fn a_summary_has_the_keys_that_a_flush_has_missed_or_failed_to_write() {
    let mut world = World::new(4, 1 << 20);
    world.add_users(0..1);
    world.disk.full_for_files = true;
    world.add_users(1..2);
    world.add_users(2..3);
    assert_eq!(matches(&world.summary(), 0..3), 3);

    world.disk.full_for_files = false;
    (0..4).for_each(|_| world.pass(SECOND));
    assert_eq!(world.shard.machine.residency.changes.dirty(), 0);
    assert_eq!(matches(&world.summary(), 0..3), 3);

    world.disk.hold_files = true;
    world.add_users(3..4);
    assert!(world.shard.files.locks.is_held(Lock::Checkpoint));
    world.answer(creation(titled(&chat(4), "u4")));
    world.disk.hold_files = false;
    world.disk.release();
    world.run();
    assert!(!world.shard.files.locks.is_held(Lock::Checkpoint));
    assert_eq!(matches(&world.summary(), 0..5), 5);
}

#[test]
fn a_shard_that_is_silent_or_held_back_must_be_asked() {
    let mut world = World::new(4, 1 << 20);
    let summary = world.summary();
    let probe = ListProbe::of(&sidebar("nobody"));
    let election = world.options.cluster.timing.election_timeout();
    assert!(summary.rules_out(&probe, world.now.monotonic));
    assert!(!summary.rules_out(&probe, world.now.monotonic + election));

    world.shard.hold_back();
    assert!(world.shard.has_news() && world.shard.list_summary().is_none());
    world.pass(SECOND);
    assert!(world.shard.list_summary().is_none());
}

#[test]
fn a_turn_without_a_tick_has_nothing_to_publish() {
    let mut world = World::new(4, 1 << 20);
    world.summary();
    world.shard.take_leader_changes(|_, _| {});
    world.add_chats(0..3);
    assert!(!world.shard.has_news());
}

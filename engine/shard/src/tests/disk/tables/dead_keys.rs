//! Chats that have left a list do not slow it for long.

use model::api::List;
use model::command::{Command, SetHidden};
use model::request::Query;

use super::list_filters::sidebar;
use super::{chat, titled};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, creation, id};

const KEPT: usize = 20;
const CHATS: usize = 2_000;

/// A shard whose only table has the chats of one user.
fn flushed(chats: usize) -> World {
    let mut world = World::new(4, 1 << 20);
    for number in 0..chats {
        world.ask(creation(titled(&chat(number), "ada")));
        if number.is_multiple_of(100) {
            world.run();
        }
    }
    world.run();
    world.restart_from_checkpoint()
}

/// The turns that the user's list takes once its pages are cached.
fn turns_of_sidebar(world: &mut World) -> usize {
    assert_eq!(world.listed(sidebar("ada")).0, Vec::from_iter((0..KEPT).map(chat)));

    let ticket = world.ask(Query::List(sidebar("ada")));
    let is_last = |_: &usize| {
        world.run_some(1);
        world.clients.replies.contains_key(&ticket)
    };
    let turns = (1..100_000).find(is_last).unwrap();
    world.run();
    turns
}

#[test]
fn a_list_is_short_again_soon_after_most_of_its_chats_have_left() {
    /// A turn passes eight outdated keys, and about 200 cause no flush. All would take 250 turns.
    const TURNS_MAX: usize = 40;
    let hide =
        |name: &str| Command::SetHidden(SetHidden { session: id(name), hidden: true, at: 0 });

    for leave in [&delete as &dyn Fn(&str) -> Command, &hide] {
        let mut world = flushed(CHATS);
        // Few batches fill no log, which would cause flushes of its own.
        for number in KEPT..CHATS {
            world.ask(leave(&chat(number)));
            if number.is_multiple_of(100) {
                world.run();
            }
        }
        world.run();

        let turns: Vec<usize> = (0..5).map(|_| turns_of_sidebar(&mut world)).collect();
        assert!(turns[4] <= TURNS_MAX, "{turns:?}");
        assert!(turns_of_sidebar(&mut world.restart()) <= TURNS_MAX);
    }
}

#[test]
fn lists_of_active_chats_cause_no_flush_and_no_merge() {
    let mut world = flushed(300);
    for _ in 0..2 {
        world.rest();
        for number in 0..300 {
            world.append(append(&chat(number), None, "later")).unwrap();
        }
    }

    let checkpoints = world.shard.facts().checkpoints;
    for _ in 0..50 {
        assert_eq!(world.listed(List { limit: 300, ..sidebar("ada") }).0.len(), 300);
    }
    assert_eq!(world.shard.facts().checkpoints, checkpoints);
}

#[test]
fn a_large_table_is_merged_only_after_many_slow_lists() {
    let mut world = flushed(400);
    world.add_users(400..4_000);
    let mut world = world.restart_from_checkpoint();
    for number in KEPT..400 {
        world.answer(delete(&chat(number)));
    }
    let mut world = world.restart_from_checkpoint();

    let has_merged = |_: &usize| {
        world.listed(sidebar("ada"));
        0 < world.shard.facts().table_merges
    };
    let lists = (1..200).find(has_merged);
    assert!(matches!(lists, Some(5..)), "{lists:?}");
}

//! A fork on disk needs only its bases, until a command looks at the other forks.

use model::api::{EventsPage, ListOrder, Reply};
use model::command::{Command, Patch, TitleChange};
use model::ids::{Duration, Seq};
use model::request::Query;

use super::{chat, with_chats};
use crate::effect::{Input, NoPeers, perform};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, id};

const FORKS: usize = 60;

/// A shard that has just started with the first chat and its forks on disk.
fn with_template() -> World {
    let mut world = World::new(1, 1 << 20).unloading();
    world.add_chats(0..1);
    for number in 1..=FORKS {
        assert!(matches!(world.fork(&chat(0), &chat(number), 1), Reply::Session(_)));
    }
    world.rest();
    world.restart_from_checkpoint()
}

fn events(world: &mut World, number: usize) -> usize {
    let Reply::Events { events, .. } = world.page(&chat(number)) else { panic!("{number}") };
    events.len()
}

#[test]
fn a_read_and_an_append_load_only_the_bases_of_a_fork() {
    let mut world = with_template();
    assert_eq!(events(&mut world, 30), 1);
    let facts = world.shard.facts();
    assert_eq!((facts.table_reads, facts.chunk_reads), (2, 1));
    world.append(append(&chat(30), None, "own")).unwrap();
    world.append(append(&chat(0), None, "of the template")).unwrap();
    assert_eq!((world.shard.facts().table_reads, world.shard.gauges().sessions_resident), (2, 2));
}

#[test]
fn a_fork_in_use_keeps_no_other_fork_in_memory() {
    let mut world = with_template();
    for number in 1..=FORKS {
        assert_eq!((events(&mut world, 1), events(&mut world, number)), (1, 1));
        world.pass(200_000);
        assert!(world.shard.gauges().sessions_resident < 10, "after {number}");
    }
}

#[test]
fn a_deletion_finds_the_forks_on_disk() {
    let mut world = with_template();
    assert_eq!(events(&mut world, 30), 1);
    world.answer(delete(&chat(0)));
    world.finish_erasure();
    let mut world = world.restart_from_checkpoint();
    assert!(matches!(world.answer(Query::Session(id(&chat(0)))), Reply::Refused(_)));
    assert!((1..=FORKS).all(|number| events(&mut world, number) == 1));
}

#[test]
#[ignore = "slow"]
fn a_family_is_loaded_though_its_pages_exceed_their_cache() {
    const FORKS: usize = 2_000;
    let mut world = World::new(1, 1 << 20).unloading();
    world.add_chats(0..1);
    let metadata: Box<str> = format!(r#"{{"text":"{}"}}"#, "x".repeat(40_000)).into();
    for name in (1..=FORKS).map(chat) {
        world.fork(&chat(0), &name, 1);
    }
    for name in (1..=FORKS).map(chat) {
        let (title, metadata) = (TitleChange::Keep, Some(metadata.clone()));
        let patch = Patch { session: id(&name), title, metadata, expected_version: None, at: 0 };
        assert!(matches!(world.answer(Command::Patch(patch)), Reply::Session(_)));
    }
    let mut world = world.restart_from_checkpoint();
    assert!(matches!(world.fork(&chat(0), "another", 1), Reply::Session(_)));
    assert!(world.shard.facts().table_reads < 2 * FORKS as u64, "{:?}", world.shard.facts());
}

#[test]
fn a_list_omits_a_deleted_base_that_waits_for_its_keeper() {
    let mut world = with_template();
    let ticket = world.ask(delete(&chat(0)));
    while !world.clients.replies.contains_key(&ticket) {
        world.run_some(1);
    }
    world.disk.hold_log = true;
    for order in [ListOrder::ById, ListOrder::Recent(None)] {
        let Reply::Sessions { rows, .. } = world.list(order) else { panic!("a list") };
        assert!(rows.len() == FORKS && rows.iter().all(|row| row.id != id(&chat(0))));
    }
    assert!(world.shard.machine.sessions.resident(&chat(0)).is_some());
}

#[test]
fn a_chat_without_forks_is_deleted_without_a_search_for_them() {
    let mut world = with_chats(FORKS).restart_from_checkpoint();
    assert_eq!(events(&mut world, 30), 1);
    let slot = world.shard.machine.sessions.find(&chat(30)).unwrap();
    assert!(!world.shard.machine.lacks_forks(slot));
}

#[test]
fn a_fork_stays_while_its_page_waits_for_a_block_of_the_base() {
    let mut world = with_template();
    world.shard.options.session_cache_bytes = Some(0);
    let page = EventsPage { session: id(&chat(30)), cursor: Seq(0), limit: 10 };
    let ticket = world.ask(Query::Events(page));
    // The disk is so slow that the search for idle sessions passes the fork during each read.
    let mut effects = Vec::new();
    for turn in 0..100 {
        world.now.monotonic = world.now.monotonic + Duration::from_micros(200_000);
        world.shard.settle(world.now, &mut effects);
        perform(&mut effects, &mut world.disk, &mut world.clients, &mut NoPeers);
        for done in if turn % 5 == 4 { world.disk.take_done() } else { Vec::new() } {
            world.shard.step(Input::Disk(done), world.now);
        }
    }
    assert!(
        matches!(&world.clients.replies[&ticket], Reply::Events { events, .. } if events.len() == 1)
    );
}

//! Lists read the sessions on disk a few at a time, and displace none in memory.

use model::api::{List, ListOrder, RecentPlace, Reply};
use model::command::{Command, Create};
use model::exchange::ToShard;
use model::ids::Duration;
use model::request::Query;

use super::{chat, titled};
use crate::effect::{Input, NoPeers, perform};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, creation};

const CHATS: usize = 300;

/// A shard with room for all its chats, and none in memory. Each chat has its own page.
fn cold() -> World {
    let mut world = super::with_chats(CHATS);
    world.options.session_cache_bytes = None;
    world.restart()
}

fn after_first(limit: u32) -> List {
    List { cursor: Some(chat(0).into()), limit, ..List::default() }
}

fn ids(reply: &Reply) -> Vec<String> {
    let Reply::Sessions { rows, .. } = reply else { panic!("{reply:?}") };
    rows.iter().map(|row| row.id.to_string()).collect()
}

#[test]
fn only_a_first_page_loads_its_sessions() {
    let mut world = cold();
    let later = world.answer(Query::List(after_first(1_000)));
    assert_eq!(ids(&later), Vec::from_iter((1..CHATS).map(chat)));
    assert_eq!(world.shard.gauges().sessions_resident, 0);
    world.list(ListOrder::ById);
    assert_eq!(world.shard.gauges().sessions_resident, CHATS as u64);
    assert_eq!(world.answer(Query::List(after_first(1_000))), later);
}

#[test]
fn a_cancelled_list_reads_nothing_more() {
    let mut world = cold();
    let reads = world.shard.facts().table_reads;
    let ticket = world.ask(Query::List(after_first(1_000)));
    for _ in 0..2 {
        world.shard.step(Input::Client(ToShard::Cancel { ticket }), world.now);
    }
    world.run();
    assert!(matches!(world.clients.replies[&ticket], Reply::Refused(_)));
    assert_eq!(world.shard.facts().table_reads, reads);
}

#[test]
fn a_list_leaves_most_reads_to_requests() {
    let mut world = World::new(4, 1 << 20);
    // The keys share a page, and the records take many.
    for name in (0..CHATS).map(chat) {
        let title = Some("x".repeat(8_000).into());
        world.answer(creation(Create { title, ..titled(&name, "ada") }));
    }
    let mut world = world.restart_from_checkpoint();
    let (ticket, mut effects) = (world.ask(Query::List(after_first(1_000))), Vec::new());
    for _ in 0..1_000 {
        let before = world.shard.facts().table_reads;
        world.shard.settle(world.now, &mut effects);
        assert!(world.shard.facts().table_reads <= before + 8);
        perform(&mut effects, &mut world.disk, &mut world.clients, &mut NoPeers);
        for done in world.disk.take_done() {
            world.shard.step(Input::Disk(done), world.now);
        }
    }
    // The list has kept only the first of these rows, and has read the others twice.
    assert_eq!(ids(&world.clients.replies[&ticket]), Vec::from_iter((1..CHATS).map(chat)));
}

#[test]
fn a_later_page_shows_the_changes_that_the_tables_lack() {
    let mut world = cold();
    world.disk.full_for_files = true;
    (1..=2).for_each(|number| drop(world.answer(delete(&chat(number)))));
    world.answer(creation(titled(&chat(2), "bo")));
    assert_eq!(ids(&world.answer(Query::List(after_first(2)))), [2, 3].map(chat));
    let of_ada = List { metadata: vec![("user".into(), "ada".into())], ..after_first(2) };
    assert_eq!(ids(&world.answer(Query::List(of_ada))), [3, 4].map(chat));
}

#[test]
fn a_loaded_chat_leads_its_users_list_after_an_append() {
    let mut world = cold();
    world.now.wall.0 += super::DAY;
    world.append(append(&chat(150), None, "later")).unwrap();
    let (order, metadata) = (ListOrder::Recent(None), vec![("user".into(), "ada".into())]);
    let newest = world.answer(Query::List(List { order, metadata, limit: 1, ..List::default() }));
    assert_eq!(ids(&newest), [chat(150)]);
}

#[test]
fn a_list_has_a_chat_whose_key_a_flush_moves_meanwhile() {
    let mut world = cold();
    world.now.wall.0 += super::DAY;
    let last = chat(CHATS - 1);
    world.page(&last);
    let (order, metadata) = (ListOrder::Recent(None), vec![("user".into(), "ada".into())]);
    let ticket = world.ask(Query::List(List { order, metadata, limit: 1_000, ..List::default() }));
    world.run_some(40);
    world.ask(Command::Append(append(&last, None, "later")));
    world.run_some(20);
    world.shard.flush_now();
    world.run_some(100);
    assert!(0 < world.shard.facts().checkpoints && !world.clients.replies.contains_key(&ticket));
    world.run();
    let listed = ids(&world.clients.replies[&ticket]);
    assert_eq!((listed.len(), &listed[0]), (CHATS, &last));
}

#[test]
fn a_long_page_leaves_the_disk_idle_at_times_if_clients_write() {
    for (limit, writes, pauses) in [(1_000, true, true), (100, true, false), (1_000, false, false)]
    {
        let mut world = cold();
        (0..2).for_each(|_| world.pass(2 * super::SECOND));
        if writes {
            world.append(append(&chat(0), None, "later")).unwrap();
        }
        let (ticket, mut idle_turns) = (world.ask(Query::List(after_first(limit))), 0);
        for _ in 0..2_000 {
            world.now.monotonic = world.now.monotonic + Duration::from_micros(100);
            if world.run_some(1) && !world.clients.replies.contains_key(&ticket) {
                assert!(world.shard.busy(), "ticks end the pause");
                idle_turns += 1;
            }
        }
        assert_eq!(ids(&world.clients.replies[&ticket]).len(), (CHATS - 1).min(limit as usize));
        assert_eq!(0 < idle_turns, pauses, "{limit} {writes}: {idle_turns}");
    }
}

#[test]
fn an_append_during_a_page_by_activity_does_not_move_its_cursor_back() {
    for is_first_page in [true, false] {
        let mut world = cold();
        world.now.wall.0 += super::DAY;
        let active = chat(29);
        let place = RecentPlace { active_at: world.now.wall, session: "".into() };
        let order = ListOrder::Recent((!is_first_page).then(|| place.into()));
        // This makes it the page's second row, and memory has it.
        world.append(append(&active, None, "later")).unwrap();
        world.append(append(&chat(28), None, "later")).unwrap();
        let ticket = world.ask(Query::List(List { order, limit: 30, ..List::default() }));
        world.run_some(3);
        world.now.wall.0 += super::DAY;
        world.append(append(&active, None, "last")).unwrap();
        let at = ids(&world.clients.replies[&ticket]).iter().position(|id| *id == active);
        assert_eq!(at, is_first_page.then_some(0));
    }
}

#[test]
fn an_older_session_that_takes_an_id_during_a_page_by_activity_does_not_end_that_page() {
    let mut world = cold();
    let (reused, long_ago) = (chat(CHATS - 1), world.now.wall.0 - super::DAY);
    world.now.wall.0 += super::DAY;
    world.append(append(&reused, None, "later")).unwrap();
    let order = ListOrder::Recent(None);
    let list = world.ask(Query::List(List { order, limit: 100, ..List::default() }));
    world.run_some(3);
    world.ask(delete(&reused));
    world.run_some(20);
    world.now.wall.0 = long_ago;
    let creation = world.ask(creation(titled(&reused, "ada")));
    world.run_some(30);
    assert!(
        matches!(&world.clients.replies[&creation], Reply::Session(row) if row.created_at.0 == long_ago)
    );
    assert!(!world.clients.replies.contains_key(&list));
    world.run();
    assert!(!ids(&world.clients.replies[&list]).contains(&reused));
}

#[test]
fn two_filters_read_their_keys_and_not_each_chat() {
    const MANY: usize = 3_000;
    let mut world = World::new(4, 1 << 20);
    for number in 0..MANY {
        let (app, is_open) = (["ios", "web"][number % 2], number % 2 == 0 || number % 1_000 == 1);
        let metadata = format!(r#"{{"app":"{app}","open":"{is_open}"}}"#).into();
        let title = Some("x".repeat(2_000).into());
        world.answer(creation(Create { title, metadata, ..titled(&chat(number), "") }));
    }
    let mut world = world.restart_from_checkpoint();
    for order in [ListOrder::ById, ListOrder::Recent(None)] {
        world = world.restart();
        // A changed chat is found although its keys move.
        world.append(append(&chat(1_001), None, "later")).unwrap();
        let metadata = vec![("app".into(), "web".into()), ("open".into(), "true".into())];
        let before = world.shard.facts().table_reads;
        let mut found =
            ids(&world.answer(Query::List(List { order, metadata, ..List::default() })));
        found.sort();
        assert_eq!(found, [1, 1_001, 2_001].map(chat));
        let reads = world.shard.facts().table_reads - before;
        assert!(reads < 150 && world.shard.gauges().sessions_resident < 300, "{reads}");
    }
}

#[test]
fn a_warm_sidebar_takes_one_turn_beside_writes_and_long_lists() {
    let mut world = cold();
    let metadata = vec![("user".into(), "ada".into())];
    let sidebar = List { order: ListOrder::Recent(None), metadata, limit: 20, ..List::default() };
    let first = ids(&world.answer(Query::List(sidebar.clone())));
    let long = [(); 8].map(|()| world.ask(Query::List(after_first(1_000))));
    world.run_some(8);
    world.ask(Command::Append(append(&first[0], None, "later")));
    let ticket = world.ask(Query::List(sidebar));
    let mut effects = Vec::new();
    world.shard.settle(world.now, &mut effects);
    perform(&mut effects, &mut world.disk, &mut world.clients, &mut NoPeers);
    assert_eq!(ids(&world.clients.replies[&ticket]), first);
    assert!(long.iter().all(|ticket| !world.clients.replies.contains_key(ticket)));
    world.run();
    assert!(long.iter().all(|ticket| ids(&world.clients.replies[ticket]).len() == CHATS - 1));
}

//! A list reads only the tables whose filters have its keys.

use std::ops::Range;
use std::sync::Arc;

use model::api::{List, ListOrder, Reply};
use model::ids::Micros;
use model::request::Query;

use super::{chat, titled};
use crate::tables::Tables;
use crate::tables::builder::{Builder, FilterPlan};
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::table::{LISTS_FILTERED, Table};
use crate::tests::world::{World, append, creation, options};

/// The users in each table of [`three_tables`]. Each has one chat.
const USERS: usize = 100;

pub(super) fn sidebar(user: &str) -> List {
    let metadata = vec![("user".into(), user.into())];
    List { order: ListOrder::Recent(None), metadata, limit: 50, ..List::default() }
}

impl World {
    /// The ids on the page of a list, and the reads that it took.
    pub(super) fn listed(&mut self, list: List) -> (Vec<String>, u64) {
        let before = self.shard.facts().table_reads;
        let reply = self.answer(Query::List(list));
        let Reply::Sessions { rows, .. } = reply else { panic!("{reply:?}") };

        let ids = rows.iter().map(|row| row.id.to_string()).collect();
        (ids, self.shard.facts().table_reads - before)
    }

    /// Creates a chat for each of some users, and flushes them.
    pub(super) fn add_users(&mut self, numbers: impl Iterator<Item = usize>) {
        for number in numbers {
            self.ask(creation(titled(&chat(number), &format!("u{number}"))));
        }
        self.run();
        self.rest();
    }

    fn filters_all_lists(&self) -> bool {
        self.shard.machine.residency.tables.files.iter().all(|table| table.mark.filters_lists())
    }
}

fn three_tables() -> World {
    let mut world = World::new(4, 1 << 20);
    for table in 0..3 {
        world.add_users(table * USERS..(table + 1) * USERS);
    }
    assert_eq!(world.tables().len(), 3);
    world.restart()
}

/// A table with both keys of one chat in each of some lists.
fn table_of(lists: u32, plan: FilterPlan) -> Table {
    let mut builder = Builder::new(options(1, 1 << 20).identity(), 1, plan, 16 * 1024);
    let mut file = Vec::new();
    let by_id = (0..lists).map(|list| keys::by_id(list, "chat"));
    let recent = (0..lists).map(|list| keys::recent(list, Micros(1), "chat"));
    for key in by_id.chain(recent) {
        builder.put(&key, Some(&[]), &mut file);
    }
    while !builder.put_index(&mut file) {}
    builder.into_table()
}

/// How many of some lists would read the table.
fn searches(table: Table, lists: Range<u32>) -> usize {
    let tables = Tables { files: vec![Arc::new(table)], superseded: Vec::new() };
    lists.filter(|list| 0 < tables.pages_in(&KeyRange::list(Section::Recent, *list))).count()
}

#[test]
fn a_sidebar_reads_only_the_tables_of_its_user() {
    let mut world = three_tables();
    assert_eq!(world.listed(sidebar("nobody")), (Vec::new(), 0));
    // One page has the key, and one the record.
    assert_eq!(world.listed(sidebar("u150")), (vec![chat(150)], 2));
}

#[test]
fn a_table_with_only_a_later_activity_of_a_chat_is_searched() {
    let mut world = three_tables();
    world.answer(creation(titled("newer", "u7")));
    world.rest();
    world.pass(super::DAY);
    world.append(append(&chat(7), None, "later")).unwrap();

    let newest = List { limit: 1, ..sidebar("u7") };
    assert_eq!(world.restart_from_checkpoint().listed(newest).0, [chat(7)]);
}

#[test]
fn a_filter_has_room_for_each_list_once() {
    const LISTS: u32 = 20_000;
    let table = table_of(LISTS, FilterPlan::Counted);
    assert_eq!(table.mark.filtered, 0, "0.5.0 counts no list when it repairs an index");
    assert!(table.held_bytes() < u64::from(LISTS) * 5 / 2, "{}", table.held_bytes());
    assert!(table.filter_keys().abs_diff(LISTS.into()) < 1_000, "{}", table.filter_keys());

    assert_eq!(searches(table, 0..LISTS), LISTS as usize);
    let false_matches = searches(table_of(LISTS, FilterPlan::Counted), LISTS..2 * LISTS);
    assert!(false_matches < 60, "{false_matches}");
}

#[test]
fn merged_filters_stay_selective() {
    let mut world = World::new(4, 1 << 20);
    for table in 0..16 {
        world.add_users(table * USERS..(table + 1) * USERS);
    }
    assert!(1 < world.shard.facts().table_merges);

    let tables = &world.shard.machine.residency.tables;
    let matches = |list: &u32| 0 < tables.pages_in(&KeyRange::list(Section::ById, *list));
    let false_matches = (0..10_000).filter(matches).count();
    assert!(false_matches < 30 * tables.files.len(), "{false_matches}");
    assert_eq!(world.restart().listed(sidebar("u3")).0, [chat(3)]);
}

#[test]
fn a_released_table_may_have_any_list() {
    let table = table_of(10, FilterPlan::WithoutLists { keys: 0 });
    assert_eq!(table.mark.sections, 1 << 6 | 1 << 7);
    assert_eq!(searches(table, 0..20), 20);
}

#[test]
fn a_rebuild_converts_released_tables_once_the_disk_has_room() {
    let mut world = three_tables();
    let oldest = Arc::get_mut(&mut world.shard.machine.residency.tables.files[0]).unwrap();
    oldest.mark.sections &= !LISTS_FILTERED;
    world.shard.files.space.set_free_bytes(0);
    world.add_users(3 * USERS..3 * USERS + 1);
    assert!(!world.filters_all_lists());
    assert_eq!(world.listed(sidebar("nobody")), (Vec::new(), 1));

    let mut world = world.restart();
    world.add_users(3 * USERS + 1..3 * USERS + 2);
    assert!(world.filters_all_lists() && world.shard.damaged_table().is_none());

    let mut world = world.restart();
    assert_eq!(world.listed(sidebar("nobody")), (Vec::new(), 0));
    assert_eq!(world.listed(sidebar("u7")).0, [chat(7)]);
    assert_eq!(world.shard.facts().table_merges, 0);
}

#[test]
fn a_filter_that_a_start_computes_has_the_lists() {
    let mut world = three_tables();
    let table = Arc::clone(&world.shard.machine.residency.tables.files[0]);
    let last_byte = usize::try_from(table.mark.index.end).unwrap() - 1;
    world.disk.files.get_mut(&table.file()).unwrap()[last_byte] ^= 1;
    // No rebuild can replace the table.
    world.disk.full_for_files = true;

    let mut world = world.restart();
    assert_eq!(world.listed(sidebar("u7")).0, [chat(7)]);
    assert_eq!(world.listed(sidebar("nobody")), (Vec::new(), 0));
    assert!(world.tables().contains(&table.file()));
}

#[test]
fn the_hash_of_a_list_is_part_of_the_format() {
    assert_eq!(keys::list_hash(0x0102_0304), 0xf98e_7beb_1937_c461);
}

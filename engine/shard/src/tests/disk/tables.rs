//! Idle sessions leave memory, and are read from tables on demand.

mod archiving;
mod compaction;
mod conversion;
mod dead_keys;
mod discarding;
mod equality;
mod expired;
mod faults;
mod forks;
mod list_filters;
mod lists;
mod summaries;

use std::sync::Arc;

use histories::stored_text;
use model::api::{EventsPage, List, ListOrder, Reply};
use model::command::legacy::CreateExpiring;
use model::command::{Create, Principal};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::{Duration, Seq};
use model::request::Query;

use crate::effect::{FileName, Ticket};
use crate::files::file_set::locks::Lock;
use crate::readers::lists::waste::Remedies;
use crate::readers::lists::{ListTurn, Lists, Writes};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, creation, id};

const SECOND: u64 = 1_000_000;
const DAY: u64 = 24 * 60 * 60 * SECOND;
/// Room for about three sessions.
const CACHE_BYTES: u64 = 3_000;

impl World {
    /// The same shard after a restart with a small cache.
    fn unloading(mut self) -> World {
        self.options.session_cache_bytes = Some(CACHE_BYTES);
        self.restart()
    }

    /// Flushes, and waits until idle sessions have left memory.
    fn rest(&mut self) {
        self.shard.flush_now();
        (0..4).for_each(|_| self.pass(SECOND / 8));
    }

    fn finish_erasure(&mut self) {
        (0..8).for_each(|_| self.pass(self.options.erase_pause.as_micros()));
    }

    fn tables(&self) -> Vec<FileName> {
        self.disk.files.keys().copied().filter(|name| matches!(name, FileName::Table(_))).collect()
    }

    /// Whether a file has the title or an event of a chat.
    fn has_text_of(&self, name: &str) -> bool {
        let mut files = self.disk.files.values().chain(self.disk.segments.values());
        files.any(|bytes| stored_text::find(bytes, &format!("<of {name}>")).is_some())
    }

    fn add_chats(&mut self, numbers: impl Iterator<Item = usize>) {
        for name in numbers.map(chat) {
            assert!(matches!(self.answer(creation(titled(&name, "ada"))), Reply::Session(_)));
            self.append(append(&name, Some(("p", 1)), &format!("<of {name}>"))).unwrap();
        }
    }

    fn page(&mut self, name: &str) -> Reply {
        self.answer(Query::Events(EventsPage { session: id(name), cursor: Seq(0), limit: 1_000 }))
    }

    fn list(&mut self, order: ListOrder) -> Reply {
        self.answer(Query::List(List { order, limit: 1_000, ..List::default() }))
    }
}

fn chat(number: usize) -> String {
    format!("chat-{number:04}")
}

fn titled(name: &str, user: &str) -> Create {
    let (title, metadata) =
        (Some(format!("<of {name}>").into()), format!(r#"{{"user":"{user}"}}"#));
    Create {
        session: id(name),
        title,
        metadata: metadata.into(),
        creator: Principal::service(),
        at: 0,
    }
}

fn with_chats(count: usize) -> World {
    let mut world = World::new(4, 1 << 20).unloading();
    world.add_chats(0..count);
    world.rest();
    world
}

fn refused(code: Code) -> Reply {
    Reply::Refused(Box::new(code.into()))
}

#[test]
fn a_flush_writes_one_table_unless_its_keys_exceed_their_memory() {
    for (cache_bytes, tables) in [(1 << 20, 1..=1), (CACHE_BYTES, 2..=3)] {
        let mut world = World::new(4, 1 << 20);
        world.add_chats(0..14);
        world.options.session_cache_bytes = Some(cache_bytes);
        let mut world = world.restart();
        world.rest();
        assert!(tables.contains(&world.tables().len()), "{:?}", world.tables());
        let Reply::Sessions { rows, .. } = world.restart().list(ListOrder::ById) else {
            panic!("a list")
        };
        assert_eq!(rows.len(), 14);
    }
}

#[test]
fn sessions_far_above_the_budget_take_few_tables() {
    let mut world = World::new(4, 1 << 20);
    world.add_chats(0..600);
    let mut world = world.unloading();
    world.rest();
    // Merges have replaced tables by now, but each file has taken a number. The keys of seven chats
    // would fill the memory that follows from the cache alone.
    let tables = world.tables();
    assert!(matches!(tables.last(), Some(FileName::Table(..50))), "{tables:?}");
    assert_eq!(world.restart().shard.gauges().sessions, 600);
}

#[test]
fn a_bad_copy_in_the_page_cache_is_no_damage() {
    let mut world = with_chats(300).restart();
    let zeroed = world.disk.files.iter().map(|(file, bytes)| (*file, vec![0; bytes.len()]));
    world.disk.page_cache = zeroed.collect();
    let reads = world.disk.reads;
    assert!(matches!(world.page(&chat(7)), Reply::Events { events, .. } if events.len() == 1));
    assert_eq!(world.disk.reads - reads, 4, "the page and the block are each read twice");
    assert!(world.shard.facts().chunk_read_failures == 0 && !world.shard.is_damaged());
}

#[test]
fn zeros_in_the_page_cache_do_not_count_as_erased() {
    // Only erasure reads the earlier version of the record.
    let with_two_versions = || {
        let mut world = with_chats(300);
        world.append(append(&chat(7), None, "later")).unwrap();
        world.rest();
        world.restart()
    };
    let (mut erased, mut world) = (with_two_versions(), with_two_versions());
    let oldest = world.tables()[0];
    let title = format!("<of {}>", chat(7));
    assert!(stored_text::find(&world.disk.files[&oldest], &title).is_some());
    let erase = |world: &mut World| {
        world.answer(delete(&chat(7)));
        world.finish_erasure();
        assert!(!world.has_text_of(&chat(7)));
    };
    erase(&mut erased);

    // A failed sync leaves the zeros in the cache alone.
    world.disk.page_cache.insert(oldest, erased.disk.files[&oldest].clone());
    erase(&mut world);
}

#[test]
fn idle_sessions_leave_memory_and_a_start_loads_none() {
    let world = with_chats(300);
    let gauges = world.shard.gauges();
    assert!(gauges.sessions == 300 && gauges.session_bytes <= CACHE_BYTES, "{gauges:?}");
    let mut world = world.restart();
    assert_eq!((world.shard.gauges().sessions, world.shard.gauges().sessions_resident), (300, 0));
    let name = chat(7);
    assert!(matches!(world.page(&name), Reply::Events { events, .. } if events.len() == 1));
    let facts = world.shard.facts();
    assert_eq!((facts.table_reads, facts.chunk_reads), (1, 1));
    let name = chat(8);
    assert!(world.append(append(&name, Some(("p", 1)), &format!("<of {name}>"))).unwrap().deduped);
    assert_eq!(world.create(&chat(9)), refused(Code::SessionExists));
}

#[test]
fn a_flush_writes_only_what_has_changed() {
    let mut world = with_chats(300);
    let before = world.shard.gauges().table_bytes;
    world.append(append(&chat(1), None, "later")).unwrap();
    world.rest();
    let written = world.shard.gauges().table_bytes - before;
    assert!(0 < written && written < before / 100, "{written} of {before}");
}

#[test]
fn an_erased_chunk_goes_without_a_look_at_other_chats() {
    let mut world = with_chats(2_000);
    world.add_chats(2_000..2_001);
    world.rest();
    world.options.erase_pause = Duration::from_micros(SECOND / 8);
    let mut world = world.restart();
    let chunks = |world: &World| {
        world.disk.files.keys().filter(|name| matches!(name, FileName::Chunk(_))).count()
    };
    let before = chunks(&world);
    world.answer(delete(&chat(2_000)));
    world.finish_erasure();
    assert!(!world.has_text_of(&chat(2_000)));
    assert!(world.shard.facts().table_reads < 20, "{:?}", world.shard.facts());
    assert_eq!(chunks(&world), before - 1);
}

#[test]
fn merges_keep_the_tables_few() {
    let mut world = with_chats(10);
    for round in 0..100 {
        world.append(append(&chat(round % 10), None, "later")).unwrap();
        world.rest();
        assert!(world.tables().len() <= 10, "{:?}", world.tables());
    }
    assert!(10 < world.shard.facts().table_merges);
}

#[test]
fn a_session_on_disk_expires() {
    let mut world = with_chats(20);
    let (create, expiry) = (titled("brief", "ada"), Expiry::After(3_600));
    world.answer(creation(CreateExpiring { create, expiry }));
    let mut world = world.restart_from_checkpoint();
    assert_eq!(world.shard.gauges().sessions_resident, 0);
    world.finish_erasure();
    assert!(!world.has_text_of("brief") && world.shard.gauges().sessions == 20);
}

#[test]
fn sessions_leave_memory_again_after_the_clock_has_jumped_back() {
    let mut world = with_chats(0);
    for name in (0..40).map(chat) {
        let (create, expiry) = (titled(&name, "ada"), Expiry::After(3_600));
        world.answer(creation(CreateExpiring { create, expiry }));
    }
    world.rest();
    let jump = 3_595 * SECOND;
    world.now.wall.0 += jump;
    world.pass(SECOND);
    assert_eq!(world.shard.gauges().sessions_resident, 40);
    world.now.wall.0 -= jump;
    world.rest();
    assert!(world.shard.gauges().session_bytes <= CACHE_BYTES, "{:?}", world.shard.gauges());
    world.pass(3_600 * SECOND);
    world.finish_erasure();
    assert_eq!(world.shard.gauges().sessions, 0);
}

#[test]
fn a_shard_without_groups_to_list_responds_without_a_search() {
    let mut world = with_chats(300);
    let mut lists = Lists::default();
    let mut replies = Vec::new();
    assert_eq!(lists.open(Ticket(0), List::default()), None);
    lists.work(ListTurn {
        machine: &mut world.shard.machine,
        source: &mut world.shard.pages,
        groups: &Arc::default(),
        is_overdue: &|_, _| false,
        writes: Writes::None,
        replies: &mut replies,
        remedies: &mut Remedies::default(),
    });
    assert!(
        matches!(&replies[..], [(_, Reply::Sessions { rows, more: false, .. })] if rows.is_empty())
    );
}

#[test]
fn new_ids_that_are_deleted_or_reused_before_a_flush_are_written_once() {
    let mut world = with_chats(1);
    world.add_chats(1..40);
    (1..20).for_each(|number| drop(world.answer(delete(&chat(number)))));
    world.add_chats(1..10);
    let all = world.list(ListOrder::ById);
    assert!(matches!(&all, Reply::Sessions { rows, .. } if rows.len() == 30), "{all:?}");
    assert_eq!(world.restart_from_checkpoint().list(ListOrder::ById), all);
}

#[test]
fn receipts_stay_on_disk_for_their_time() {
    let mut world = with_chats(40);
    (0..40).for_each(|number| drop(world.answer(delete(&chat(number)))));
    world.finish_erasure();
    assert!((0..40).all(|number| !world.has_text_of(&chat(number))));
    let mut world = world.restart_from_checkpoint();
    assert_eq!(world.shard.gauges().session_bytes, 0);
    let receipt = |world: &mut World| world.answer(Query::Deletion(id(&chat(3)), None));
    assert!(matches!(receipt(&mut world), Reply::Deletion(it) if it.erased_at.is_some()));
    (0..40).for_each(|_| world.pass(DAY));
    let mut world = world.restart_from_checkpoint();
    assert_eq!(receipt(&mut world), refused(Code::SessionNotFound));
    assert_eq!(world.shard.gauges().session_bytes, 0, "no record is left to load");
}

#[test]
fn a_turn_unloads_few_sessions() {
    let mut world = World::new(4, 1 << 20);
    world.add_chats(0..300);
    world.rest();
    world.shard.options.session_cache_bytes = Some(0);
    for _ in 0..100 {
        let before = world.shard.gauges().sessions_resident;
        world.run_some(1);
        assert!(before - world.shard.gauges().sessions_resident <= 16);
    }
    assert_eq!(world.shard.gauges().sessions_resident, 0);
}

#[test]
fn one_pass_erases_more_records_than_a_turn_sorts() {
    let mut world = World::new(16, 1 << 20);
    world.add_chats(0..700);
    let mut world = world.restart_from_checkpoint();
    (1..700).for_each(|number| drop(world.answer(delete(&chat(number)))));
    world.finish_erasure();
    assert_eq!(world.shard.gauges().deletions_pending, 0);
    let titles = |table| world.disk.files[&table].windows(4).filter(|it| it == b"<of ").count();
    assert_eq!(world.tables().into_iter().map(titles).sum::<usize>(), 1);
}

#[test]
fn a_flush_skips_the_turn_of_a_reply_but_keeps_up_with_many() {
    // The turns that a flush takes if each so many have a request.
    let turns = |period: usize| {
        let mut world = World::new(1, 64 << 20);
        world.rest();
        (0..600).for_each(|it| _ = world.ask(creation(titled(&chat(it), "ada"))));
        world.run();
        let before = world.shard.machine.residency.changes.flushes;
        world.shard.flush_now();
        let is_last = |turn: &usize| {
            if turn.is_multiple_of(period) {
                world.ask(Query::Session(id(&chat(0))));
            }
            world.run_some(1);
            before < world.shard.machine.residency.changes.flushes
                && !world.shard.files.locks.is_held(Lock::Checkpoint)
        };
        (1..10_000).find(is_last).unwrap()
    };
    let [busy, alternating, idle] = [1, 2, usize::MAX].map(turns);
    assert!(busy < idle && 3 * idle < 2 * alternating, "{busy} {idle} {alternating}");
}

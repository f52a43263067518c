//! The archiver finds the sessions on disk that the archive lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::api::{Reply, Unarchived};
use model::command::Command;
use model::command::legacy::{ArchivedMark, MarkArchived};
use model::ids::{ArchiveId, GroupId};
use model::request::Query;

use super::{SECOND, chat, with_chats};
use crate::start::records::BlockingPages;
use crate::state::residency::loading::Reach;
use crate::state::unarchived::ScanStep;
use crate::tables::cache::PageCache;
use crate::tables::page::Page;
use crate::tables::table::Table;
use crate::tables::{PageSource, Unread};
use crate::tests::world::{World, append, id};

const STEP: ScanStep = ScanStep { records: 64, dirtied_max: usize::MAX };

const CHATS: usize = 40;
const ARCHIVE: ArchiveId = ArchiveId(7);

/// The ids and last seqs that an archive lacks, ascending.
fn lacking(world: &mut World, archive: ArchiveId) -> Vec<(String, u64)> {
    let reply = world.answer(Query::Unarchived(Unarchived { archive, limit: 1_000 }));
    let Reply::Unarchived(page) = reply else { panic!("{reply:?}") };
    let mut rows: Vec<_> =
        page.rows.iter().map(|it| (it.row.id.to_string(), it.row.last_seq.0)).collect();
    rows.sort();
    rows
}

/// Marks sessions as an archiver does, until the backlog is empty. Returns them.
pub(super) fn archive_all(world: &mut World, archive: ArchiveId) -> BTreeSet<String> {
    let mut marked = BTreeSet::new();
    for _ in 0..1_000 {
        for (name, seq) in lacking(world, archive) {
            let marks = vec![ArchivedMark { session: id(&name), seq }];
            world.answer(Command::MarkArchived(Box::new(MarkArchived {
                archive: archive.0,
                marks,
            })));
            marked.insert(name);
        }
        if backlog(world, archive) == (0, 0) {
            return marked;
        }
        world.pass(SECOND / 8);
    }
    panic!("the backlog ends");
}

/// The sessions and the events that an archive lacks.
fn backlog(world: &mut World, archive: ArchiveId) -> (u64, u64) {
    let reply = world.answer(Query::Unarchived(Unarchived { archive, limit: 0 }));
    let Reply::Unarchived(page) = reply else { panic!("{reply:?}") };
    (page.sessions, page.events)
}

/// A shard whose chats are all archived, except the second event of one.
fn with_one_lacking() -> World {
    let mut world = with_chats(CHATS).restart_from_checkpoint();
    archive_all(&mut world, ARCHIVE);
    world.append(append(&chat(3), None, "later")).unwrap();
    world.rest();
    world
}

#[test]
fn a_start_reads_only_the_sessions_that_the_archive_lacks() {
    let mut world = with_one_lacking().restart_from_checkpoint();
    assert_eq!(lacking(&mut world, ARCHIVE), [(chat(3), 2)]);
    assert!(world.shard.facts().table_reads < 10, "{:?}", world.shard.facts());
    assert_eq!(archive_all(&mut world, ArchiveId(8)).len(), CHATS);
}

#[test]
fn only_one_start_reads_the_sessions_that_were_flushed_before_the_scan() {
    const CHATS: usize = 700;
    let mut world = with_chats(CHATS);
    lacking(&mut world, ARCHIVE);
    let mut world = world.restart_from_checkpoint();
    for name in (1..CHATS).map(chat) {
        let marks = vec![ArchivedMark { session: id(&name), seq: 1 }];
        world.answer(Command::MarkArchived(Box::new(MarkArchived { archive: ARCHIVE.0, marks })));
    }
    let mut loaded = Vec::new();
    for _ in 0..2 {
        world = world.restart_from_checkpoint();
        for _ in 0..8 {
            assert_eq!(lacking(&mut world, ARCHIVE), [(chat(0), 1)]);
            world.pass(3 * SECOND);
            world.rest();
        }
        loaded.push(world.shard.machine.sessions.inserted());
    }
    assert!(CHATS as u64 <= loaded[0] && loaded[1] < 10, "{loaded:?}");
}

#[test]
fn a_follower_unloads_its_backlog_and_finds_it_again_as_a_leader() {
    let mut world = with_one_lacking();
    let knows = world.shard.machine.knows_unarchived(
        (ARCHIVE, &[]),
        &mut PageCache::default(),
        false,
        STEP,
    );
    assert_eq!(knows, Ok(true));
    world.shard.options.session_cache_bytes = Some(0);
    world.rest();
    assert_eq!(world.shard.gauges().sessions_resident, 0);
    assert_eq!(lacking(&mut world, ARCHIVE), [(chat(3), 2)]);
}

#[test]
fn a_follower_keeps_its_budget_while_it_scans_for_a_new_archive() {
    const CHATS: usize = 2_000;
    let mut world = with_chats(CHATS);
    world.options.session_bytes_max = 400_000;
    let mut world = world.restart_from_checkpoint();
    let mut is_complete = false;
    while !is_complete {
        let (is_crowded, shard) = (world.shard.is_crowded(), &mut world.shard);
        let mut pages = BlockingPages::new(&world.disk);
        let knows = shard.machine.knows_unarchived((ARCHIVE, &[]), &mut pages, is_crowded, STEP);
        is_complete = shard.machine.awaited_archive().is_some();
        // The scan is faster than flushes, unless it pauses.
        if knows == Ok(true) || world.shard.machine.residency.changes.dirty() == 0 {
            world.rest();
        }
        assert!(world.shard.gauges().session_bytes < 400_000, "{:?}", world.shard.gauges());
    }
    world.shard.options.session_bytes_max = u64::MAX / 2;
    let reply = world.answer(Query::Unarchived(Unarchived { archive: ARCHIVE, limit: 0 }));
    assert!(matches!(&reply, Reply::Unarchived(it) if it.sessions == CHATS as u64), "{reply:?}");
}

#[test]
fn a_node_that_comes_to_lead_during_its_scan_reports_the_backlog_on_disk() {
    let mut world = with_chats(2_000).restart_from_checkpoint();
    let scan = |world: &mut World, led: &[GroupId]| {
        let mut pages = BlockingPages::new(&world.disk);
        world.shard.machine.knows_unarchived((ARCHIVE, led), &mut pages, false, STEP) == Ok(true)
    };
    let mut unloaded = 0;
    while unloaded < 200 {
        assert!(!scan(&mut world, &[]));
        unloaded += world.shard.machine.residency.changes.dirty();
        world.rest();
    }
    let led: Vec<GroupId> = (0..world.options.placement.groups()).map(GroupId).collect();
    while !scan(&mut world, &led) {}
    let request = Unarchived { archive: ARCHIVE, limit: 0 };
    assert!(world.shard.gauges().sessions_resident < 2_000);
    let reply = world.answer(Query::Unarchived(request));
    assert!(matches!(&reply, Reply::Unarchived(it) if it.sessions == 2_000), "{reply:?}");
}

#[test]
fn a_leaders_backlog_waits_on_disk_and_is_counted() {
    let mut world = with_chats(0);
    (world.options.session_bytes_max, world.options.session_cache_bytes) = (200_000, None);
    let mut world = world.restart();
    assert_eq!(backlog(&mut world, ARCHIVE), (0, 0));
    for first in (0..2_000).step_by(20) {
        world.add_chats(first..first + 20);
        // The archiver takes pages, and fails to write them.
        assert!(!lacking(&mut world, ARCHIVE).is_empty());
        world.pass(SECOND / 8);
    }
    for _ in 0..2 {
        assert_eq!(backlog(&mut world, ARCHIVE), (2_000, 2_000));
        assert!(world.shard.gauges().sessions_resident < 300, "{:?}", world.shard.gauges());
        world = world.restart_from_checkpoint();
        for _ in 0..80 {
            lacking(&mut world, ARCHIVE);
            world.pass(SECOND / 8);
        }
    }
    assert_eq!(archive_all(&mut world, ARCHIVE).len(), 2_000);
    assert_eq!(backlog(&mut world.restart_from_checkpoint(), ARCHIVE), (0, 0));
}

#[test]
fn sessions_that_the_archive_never_takes_keep_no_other_from_the_archiver() {
    const CHATS: usize = 600;
    let mut world = with_chats(CHATS);
    world.options.session_cache_bytes = Some(3_000);
    let mut world = world.restart_from_checkpoint();
    let mut offered = BTreeSet::new();
    for second in 0..200 {
        let page = lacking(&mut world, ARCHIVE);
        // The first scan may offer sessions before they leave memory.
        if second >= 20 {
            offered.extend(page);
        }
        world.pass(SECOND);
        world.rest();
    }
    assert_eq!(offered.len(), CHATS);
}

/// A disk with all its reads in flight. It counts the requests for pages.
struct BusyDisk(usize);

impl PageSource for BusyDisk {
    fn page(&mut self, _: &Table, _: usize) -> Result<Arc<Page>, Unread> {
        self.0 += 1;
        Err(Unread::Pending)
    }

    fn reject(&mut self, _: &Table, _: usize) -> Unread {
        unreachable!("it returns no page")
    }

    fn is_busy(&self) -> bool {
        true
    }
}

#[test]
fn marks_that_wait_for_a_busy_disk_look_up_only_one_session() {
    let (mut world, mut disk) = (with_chats(CHATS).restart_from_checkpoint(), BusyDisk(0));
    let names: Vec<String> = (0..CHATS).map(chat).collect();
    let ids = names.iter().map(String::as_str);
    let outcome = world.shard.machine.load_all(&mut disk, ids, Reach::Bases);
    assert!(matches!(outcome, Err(Unread::Pending)));
    assert_eq!(disk.0, 1);
}

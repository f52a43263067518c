//! A full disk gets an archive. Its reserve holds only a fraction of the sessions' records.

use histories::dice::noise;
use model::api::Reply;
use model::archived::{PackedMark, mark_packed};
use model::command::{Command, Create};
use model::ending::{LifeMark, mark_archived};
use model::error::Code;

use super::eviction::all;
use crate::effect::{EvictionOrder, Input};
use crate::shard::Options;
use crate::tests::state::ending::delete;
use crate::tests::state::records::{ARCHIVE, point};
use crate::tests::world::{FakeArchive, World, append, blank, creation, id, options};

const CHATS: u64 = 40;
/// Only the earlier versions of large records are freed, so three of the small ones fit an event.
const SMALL_METADATA_BYTES: usize = 3_000;
const LARGE_METADATA_BYTES: usize = 9_000;
const EVENT_BYTES: usize = 24_000;
/// The reserve then has 96 KiB.
const SEGMENT_BYTES: u64 = 512 * 1024;
const SECOND: u64 = 1_000_000;

#[derive(Debug, Clone, Copy)]
enum Layout {
    V1,
    Packed,
}

fn chat(number: u64) -> String {
    format!("chat-{number}")
}

/// A full shard with all chats in one chunk. The archive has their events, without watermarks.
fn full_world(metadata_bytes: usize) -> World {
    let mut world = World::of(Options { segment_bytes: SEGMENT_BYTES, ..options(2, 1 << 24) });
    let mut archive = FakeArchive { id: ARCHIVE.0, ..FakeArchive::default() };
    for number in 0..CHATS {
        let name = chat(number);
        let metadata = format!(r#"{{"text":"{}"}}"#, noise(number, metadata_bytes)).into();
        world.answer(creation(Create { metadata, ..blank(&name) }));
        world.append(append(&name, None, &noise(CHATS + number, EVENT_BYTES))).unwrap();
        let events = all(&mut world, &name).into_iter().map(|event| (event.seq, event));
        archive.events.insert(id(&name), events.collect());
    }
    world.disk.archive = Some(archive);
    world.shard.flush_now();
    (0..3).for_each(|_| world.pass(SECOND));
    // Idle chats leave completely.
    world.pass(2 * world.options.in_use_period.as_micros());

    world.disk.reserved = world.disk.reserved * 3 / 4;
    world.disk.capacity = Some(world.disk.used_bytes());
    let mut world = world.restart_at_same_time();
    world.pass(SECOND);
    assert_eq!(world.append(append(&chat(0), None, "x")), Err(Code::EventStoreBackpressure));
    world
}

impl World {
    fn restart_at_same_time(self) -> World {
        let now = self.now;
        let mut world = self.reopen();
        world.now = now;
        world.run();
        world
    }

    /// Sends the watermarks of all chats at once. Returns whether all were taken.
    fn mark_all(&mut self, layout: Layout) -> bool {
        let mut commands: Vec<Command> = Vec::new();
        for group in 0..2 {
            let placement = self.options.placement;
            let names = (0..CHATS).map(chat).filter(|it| placement.founding_group(it).0 == group);
            let rows: Vec<_> = names.map(|name| self.archiver_row(&name)).collect();
            let in_v1 = rows.iter().map(|it| LifeMark {
                session: it.row.id.clone(),
                life: it.life,
                seq: 1,
            });
            let packed = |is_stored: bool| {
                let rows = rows.iter().filter(|it| it.progress.is_some() == is_stored);
                let marks = rows.map(|it| PackedMark {
                    session: it.row.id.clone(),
                    life: it.life,
                    point: point(1),
                    is_stored,
                });
                Some(marks.collect::<Vec<_>>()).filter(|marks| !marks.is_empty())
            };
            match layout {
                Layout::V1 => {
                    let lacking = in_v1.zip(&rows).filter(|(_, row)| row.archived_seq.0 == 0);
                    let marks: Vec<_> = lacking.map(|(mark, _)| mark).collect();
                    commands.extend((!marks.is_empty()).then(|| mark_archived(ARCHIVE, marks)));
                }
                Layout::Packed => {
                    let both = [packed(false), packed(true)].into_iter().flatten();
                    commands.extend(both.map(|marks| mark_packed(ARCHIVE, marks)));
                }
            }
        }
        let tickets: Vec<_> = commands.into_iter().map(|command| self.ask(command)).collect();
        self.run();
        tickets.iter().all(|it| matches!(self.clients.replies.remove(it), Some(Reply::Session(_))))
    }

    fn report_free_space(&mut self) {
        let free = self.disk.capacity.unwrap().saturating_sub(self.disk.used_bytes());
        self.shard.step(Input::FreeSpace(free), self.now);
    }

    /// Orders an eviction, as a node does each second while it is full or above its bound.
    fn order_eviction(&mut self) {
        let order = EvictionOrder { archive: ARCHIVE, bytes: SEGMENT_BYTES, has_tails: true };
        self.shard.step(Input::Evict(order), self.now);
    }

    fn check_recovery(&mut self, layout: Layout) {
        let has_recovered = (0..200).any(|_| {
            self.report_free_space();
            self.backlog(ARCHIVE);
            let is_scanned = self.shard.machine.awaited_archive() == Some(ARCHIVE);
            let are_marked = self.mark_all(layout) && self.mark_all(layout);
            self.order_eviction();
            (0..4).for_each(|_| self.pass(SECOND / 4));
            is_scanned && are_marked && !self.shard.no_space()
        });
        assert!(has_recovered, "{layout:?}: {:?}", self.shard.files.space);
        self.append(append(&chat(0), None, "x")).unwrap();
    }

    fn check_events(&mut self, first_chat: u64) {
        for name in (first_chat..CHATS).map(chat) {
            let archived = self.disk.archive.as_ref().unwrap().events[&id(&name)].clone();
            assert!(all(self, &name).first() == archived.values().next(), "{name}");
        }
        assert_eq!(self.shard.facts().chunk_read_failures, 0);
    }
}

#[test]
fn watermarks_and_evictions_take_turns_until_the_disk_has_room() {
    for layout in [Layout::V1, Layout::Packed] {
        for metadata_bytes in [SMALL_METADATA_BYTES, LARGE_METADATA_BYTES] {
            let mut world = full_world(metadata_bytes);
            assert!(!world.mark_all(layout), "the reserve does not cover all records");
            world.check_recovery(layout);
            world.restart().check_events(0);
        }
    }
}

#[test]
fn a_crash_during_an_eviction_from_a_full_disk_loses_nothing() {
    for steps in (1..).step_by(3) {
        let mut world = full_world(LARGE_METADATA_BYTES);
        world.mark_all(Layout::V1);
        world.order_eviction();
        let is_over = world.run_some(steps);
        let mut world = world.restart_at_same_time();
        world.check_events(0);
        world.check_recovery(Layout::V1);
        if is_over {
            break;
        }
    }
}

#[test]
fn an_erasure_waits_while_the_disk_frees_evicted_blocks() {
    let mut world = full_world(SMALL_METADATA_BYTES);
    world.mark_all(Layout::V1);
    world.disk.hold_erasures = true;
    world.order_eviction();
    world.pass(SECOND);
    assert_eq!(world.disk.chunks_searched, 1, "the evicted blocks are being freed");

    world.answer(delete(&chat(0)));
    (0..10).for_each(|_| world.pass(SECOND));
    assert_eq!(world.disk.chunks_searched, 1);

    world.disk.hold_erasures = false;
    world.disk.release();
    (0..10).for_each(|_| world.pass(SECOND));
    assert!(!world.disk.has_text(&noise(CHATS, EVENT_BYTES)));
    world.check_events(1);
}

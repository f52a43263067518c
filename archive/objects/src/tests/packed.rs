//! The layout `packed`: a node copies its sessions, and a restore reads them.

mod overlap;
mod stalls;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use model::api::{Event, EventsPage, Reply, SessionRow, Unarchived, UnarchivedPage, UnarchivedRow};
use model::archived::{EraseStep, PackedMark, PackedProgress, Point};
use model::context::Kind;
use model::ending::{LifeMark, NumberedLife};
use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use model::life::Life;
use model::redaction::{Redaction, TextStep};
use model::request::{Query, Request, What};

use super::memory::{Memory, MemoryWorker, done, lines, session};
use crate::Objects;
use crate::archiver::comparing::first_to_keep;
use crate::archiver::copier::{Copier, Pace};
use crate::archiver::{self, Clock, Writer};
use crate::erasure::deletion_steps::erase_step;
use crate::erasure::redaction_steps;
use crate::formats::{Line, Redactions, keys};
use crate::ownership::{Holder, NodeDirectory};
use crate::packed::catalog::{Catalog, Tombstones};
use crate::packed::folder::Folder;
use crate::packed::history::History;
use crate::packed::name::Name;
use crate::packed::packs::PackWatch;
use crate::store::{Administer, ArchiveError, Layout, Repacking, Store};

const ARCHIVE: ArchiveId = ArchiveId(7);
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;

#[derive(Clone)]
struct Session {
    row: SessionRow,
    events: Vec<Line>,
    progress: Option<PackedProgress>,
    elsewhere: Seq,
}

/// A cluster of one node.
struct Node {
    bucket: Memory,
    objects: Objects<Memory>,
    copier: Copier,
    sessions: RefCell<BTreeMap<SessionId, Session>>,
    /// Seconds for which the node hangs after its next read.
    hang: Cell<u64>,
    events_read: Cell<usize>,
    /// The copier's pauses. They do not advance the clock.
    pauses: RefCell<Vec<Duration>>,
    /// The number of the pause in which all known sessions get their objects.
    slow_pause: Cell<usize>,
    /// Microseconds by which its new events are later than those of other nodes.
    delay: u64,
    worker: MemoryWorker,
}

impl Node {
    fn on(bucket: &Memory) -> Node {
        let objects = bucket.node();
        done(objects.switch_to_packed()).unwrap();
        done(objects.identify(None)).unwrap();
        let day = Duration::from_secs(24 * HOUR);
        let copier = Copier::new(ARCHIVE, Pace::new(Duration::from_secs(5), day));
        let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
        let (sessions, hang, pauses, slow_pause) = Default::default();
        Node {
            bucket: bucket.clone(),
            objects,
            copier,
            sessions,
            hang,
            events_read: Cell::default(),
            pauses,
            slow_pause,
            delay: 0,
            worker: bucket.worker(directory, day, day),
        }
    }

    /// A new process with the same sessions.
    fn copy(&self) -> Node {
        Node { sessions: self.sessions.clone(), ..Node::on(&self.bucket) }
    }

    fn append(&self, id: &str, count: u64, text: &str) {
        let ((incarnation, row), mut sessions) = (session(id, 10), self.sessions.borrow_mut());
        let new = Session { row, events: Vec::new(), progress: None, elsewhere: Seq(0) };
        let Session { row, events, .. } =
            sessions.entry(incarnation.session().clone()).or_insert(new);
        let timed = NumberedLife::new(row.id.clone(), Micros(row.created_at.0 + self.delay), 0);
        events.extend(lines(&timed, row.last_seq.0 + 1, row.last_seq.0 + count, text));
        row.last_seq.0 += count;
    }

    /// Writes a pack, lets time pass, and writes what is due then.
    fn flush(&self, seconds: u64) {
        done(self.copier.write_packs(self));
        self.bucket.now.update(|now| now + Duration::from_secs(seconds));
        while done(self.copier.write_objects(self, false)) {}
    }

    fn get(&self, id: &str) -> Session {
        self.sessions.borrow()[incarnation(id).session()].clone()
    }

    fn delete(&self, id: &str) {
        self.sessions.borrow_mut().remove(incarnation(id).session());
        let what = EraseStep::Objects { archive: ARCHIVE, deleted_at: self.wall() };
        done(erase_step(&self.objects, &incarnation(id), what)).unwrap();
    }

    /// Redacts events in the node's state alone.
    fn redact(&self, id: &str, from: u64, to: u64) -> Redaction {
        let redaction = Redaction { from: Seq(from), to: Seq(to), at: self.wall() };
        let mut sessions = self.sessions.borrow_mut();
        let Session { row, events, .. } = sessions.get_mut(incarnation(id).session()).unwrap();
        Redactions(vec![redaction]).mask(events);
        row.redacted.add(Seq(from), Seq(to));
        row.updated_at = redaction.at;
        redaction
    }

    fn may_evict(&self, id: &str) -> bool {
        let Session { events, progress, .. } = self.get(id);
        let stored = progress.map(|progress| progress.stored);
        done(first_to_keep(&self.objects, &incarnation(id), stored, &events)).unwrap().is_none()
    }
}

/// Archives a chat with an object for each turn. Returns the end of its history.
pub(super) fn archive_turns(bucket: &Memory, turns: u64, events: u64, text: &str) -> Point {
    let node = Node::on(bucket);
    for _ in 0..turns {
        node.append("a", events, text);
        node.flush(3 * MINUTE);
    }
    node.get("a").progress.unwrap().stored
}

fn incarnation(id: &str) -> NumberedLife {
    session(id, 10).0
}

fn unarchived(session: &Session) -> UnarchivedRow {
    UnarchivedRow {
        row: session.row.clone(),
        life: 0,
        generation: 0,
        kind: None,
        archived_seq: session.progress.unwrap_or_default().packed.seq,
        elsewhere: session.elsewhere,
        row_changed: session.progress.is_none(),
        context: None,
        record: Some(session.row.last_seq.0.to_le_bytes().into()),
        progress: session.progress,
        redacted: session.row.redacted.clone(),
    }
}

impl archiver::Node for Node {
    type Store = Objects<Memory>;
    type Time = Memory;

    fn worker(&self) -> &MemoryWorker {
        &self.worker
    }

    async fn unarchived_of_thread(&self, _: Unarchived) -> UnarchivedPage {
        let mut rows: Vec<_> = self.sessions.borrow().values().map(unarchived).collect();
        rows.retain(|row| row.archived_seq < row.row.last_seq);
        UnarchivedPage { sessions: rows.len() as u64, events: 0, rows }
    }

    async fn call(&self, request: Request) -> Reply {
        let What::See(Query::Record(_, id)) = &request.what else { unreachable!("{request:?}") };
        let Some(row) = self.sessions.borrow().get(id).map(unarchived) else {
            return Refusal::from(Code::SessionNotFound).into();
        };
        Reply::Unarchived(Box::new(UnarchivedPage { sessions: 1, events: 0, rows: vec![row] }))
    }

    async fn read_events(
        &self,
        incarnation: &Life,
        _: Option<Kind>,
        page: EventsPage,
    ) -> Option<Vec<Event>> {
        let lines = self.sessions.borrow().get(&incarnation.session)?.events.clone();
        if 0 < self.hang.get() {
            self.bucket.now.update(|now| now + Duration::from_secs(self.hang.take()));
            self.delete("a");
        }
        let later = lines.into_iter().filter(|it| page.cursor < it.seq);
        let events = later.take(page.limit as usize).map(|it| Event::new(it.seq, it.json));
        Some(events.inspect(|_| self.events_read.update(|count| count + 1)).collect())
    }

    async fn mark_packed(&self, _: ArchiveId, watermarks: Vec<PackedMark>) -> bool {
        for PackedMark { session, point, is_stored, .. } in watermarks {
            if let Some(Session { progress, .. }) = self.sessions.borrow_mut().get_mut(&session) {
                *progress = Some(progress.unwrap_or_default().after(point, is_stored));
            }
        }
        true
    }

    fn core(&self) -> usize {
        0
    }

    async fn unarchived(&self, _: Unarchived) -> UnarchivedPage {
        unreachable!("the copier serves all cores")
    }

    async fn mark_archived(&self, _: ArchiveId, _: Vec<LifeMark>) -> bool {
        unreachable!("the archive is packed")
    }

    async fn needs_room(&self) -> bool {
        false
    }

    async fn next_excess(&self) -> u64 {
        0
    }

    async fn set_archive_failing(&self, _: bool) {}

    fn trusts_clock(&self) -> bool {
        true
    }

    async fn evict(&self, _: ArchiveId, _: u64, _: bool) {}
}

impl Clock for Node {
    async fn sleep(&self, time: Duration) {
        self.pauses.borrow_mut().push(time);
        if self.pauses.borrow().len() == self.slow_pause.get() {
            self.bucket.now.update(|now| now + Duration::from_secs(2 * MINUTE));
            Box::pin(self.copier.write_objects(self, false)).await;
        }
    }

    fn now(&self) -> Duration {
        self.bucket.now.get()
    }

    fn wall(&self) -> Micros {
        Micros(100_000_000 + u64::try_from(self.now().as_micros()).unwrap())
    }

    fn random(&self) -> u64 {
        self.bucket.random()
    }
}

/// The events of all sessions that a restore finds, and its reports of damage.
fn restore(bucket: &Memory) -> (BTreeMap<String, Vec<Line>>, Vec<String>) {
    let (catalog, tombstones) = (Catalog::default(), done(Tombstones::read(bucket, None)).unwrap());
    done(catalog.refresh(bucket)).unwrap();
    let (mut sessions, mut damage, mut after) = (BTreeMap::new(), catalog.damage(), None);
    loop {
        let page = done(catalog.page(bucket, &tombstones, after.as_deref())).unwrap();
        damage.extend(page.damaged);
        for history in page.sessions {
            let mut events: Vec<Line> = Vec::new();
            while (events.len() as u64) < history.last().0 {
                let next = Seq(events.len() as u64 + 1);
                let lines = done(history.events(bucket, next)).unwrap();
                assert!(lines.iter().any(|line| line.seq == next));
                events.extend(lines.into_iter().filter(|line| next <= line.seq));
            }
            let record = history.state.record.as_deref();
            assert!(record.is_none_or(|record| record == history.last().0.to_le_bytes()));
            assert!(sessions.insert(history.incarnation.session().to_string(), events).is_none());
        }
        after = page.next;
        if after.is_none() {
            return (sessions, damage);
        }
    }
}

#[track_caller]
fn assert_whole(node: &Node) {
    let sessions = node.sessions.borrow();
    let all = sessions.iter().map(|(id, it)| (id.to_string(), it.events.clone())).collect();
    assert_eq!(restore(&node.bucket), (all, Vec::new()));
}

/// A pack is removed only after sessions' own objects or tombstones cover each of its parts.
#[test]
fn a_chat_costs_one_put_and_is_whole_after_each_flush() {
    let bucket = Memory::default();
    let node = Node::on(&bucket);
    node.flush(0);
    let mut requests = (0, 0);
    for seconds in [5, 5, 5, 2 * MINUTE] {
        (0..20).for_each(|chat| node.append(&format!("chat \"{chat}\""), 30, "token"));
        bucket.requests.take();
        node.flush(seconds);
        requests = (requests.0 + bucket.requests.get().0, requests.1 + bucket.requests.get().1);
        assert_whole(&node);
    }
    // These sessions are older than the copier, so each costs a look for a deletion tombstone.
    // Each flush also confirms the archive's identity.
    assert_eq!(requests, (20 + 4, 4 + 20));
    assert_eq!((bucket.keys(keys::PACKS).len(), bucket.keys(keys::PACKED).len()), (0, 20));
    assert!(node.may_evict("chat \"0\""));
}

#[test]
fn a_pack_stays_while_its_sessions_are_being_recorded() {
    let node = Node::on(&Memory::default());
    let stored = || (node.bucket.keys(keys::PACKS).len(), node.bucket.keys(keys::PACKED).len());
    (0..100).for_each(|chat| node.append(&format!("chat {chat}"), 3, "token"));
    // The earlier pauses are between the reads of the sessions.
    node.slow_pause.set(100);
    done(node.copier.write_packs(&node));
    assert_eq!(stored(), (1, 64));
    assert_whole(&node);
    node.flush(0);
    assert_eq!(stored(), (0, 100));
    assert_whole(&node);
}

#[test]
fn sessions_take_turns_over_a_quarter_of_the_interval_unless_the_disk_needs_room() {
    let last_start = Some(Duration::from_millis(1_245));
    for (needs_room, last_object) in [(false, last_start), (true, None)] {
        let node = Node::on(&Memory::default());
        (0..250).for_each(|id| node.append(&id.to_string(), 1, "token"));
        done(node.copier.write_packs(&node));
        assert_eq!(node.pauses.take().into_iter().max(), last_start);
        node.bucket.now.update(|now| now + Duration::from_secs(2 * MINUTE));
        done(node.copier.write_objects(&node, needs_room));
        assert_eq!(node.pauses.take().into_iter().max(), last_object);
        assert_whole(&node);
    }
}

#[test]
fn the_newest_hundred_events_take_a_list_and_a_get() {
    let node = Node::on(&Memory::default());
    for count in [150, 3, 1] {
        node.append("a", count, "token");
        node.flush(2 * MINUTE);
    }
    let (Session { events, progress, .. }, _) = (node.get("a"), node.bucket.requests.take());
    let read =
        done(node.objects.read(&incarnation("a"), progress.map(|it| it.stored), Seq(55), Seq(154)));
    assert_eq!((read.unwrap(), node.bucket.requests.get()), (events[54..].to_vec(), (2, 0)));
}

/// The archive has 20 events when it returns, and the node has evicted some to another one.
#[test]
fn a_chain_that_begins_later_hides_no_event() {
    for (elsewhere, added) in [(20, 0), (20, 5), (10, 0), (10, 5), (23, 5), (25, 5)] {
        let node = Node::on(&Memory::default());
        node.append("a", 20, "token");
        node.flush(2 * MINUTE);
        node.append("a", added, "token");
        for session in node.sessions.borrow_mut().values_mut() {
            (session.progress, session.elsewhere) = (None, Seq(elsewhere));
        }
        node.flush(0);
        assert_eq!(node.bucket.keys(keys::PACKED).len(), 2);
        let Session { mut events, progress, .. } = node.get("a");
        let stored = progress.map(|it| it.stored);
        let read = done(node.objects.read(&incarnation("a"), stored, Seq(1), Seq(5))).unwrap();
        assert!(read.starts_with(&events[..5]), "{elsewhere}, {added}");

        let folder = done(Folder::of_incarnation(&node.bucket, &incarnation("a"))).unwrap();
        let history = done(History::read(&node.bucket, folder, &[])).unwrap().unwrap();
        let find = |seq| {
            let lines = done(history.events(&node.bucket, Seq(seq))).unwrap();
            lines.into_iter().find(|line| line.seq.0 == seq)
        };
        events.retain(|line| line.seq.0 <= 20 || elsewhere < line.seq.0);
        assert_eq!(Vec::from_iter((1..=20 + added).filter_map(find)), events);
        assert!(history.first() == Seq(1) && !history.is_attachable());
    }
}

#[test]
fn a_long_backlog_goes_to_objects_at_once() {
    let node = Node::on(&Memory::default());
    node.append("a", 5_000, &"x".repeat(2_000));
    node.flush(0);
    assert_eq!((node.bucket.keys(keys::PACKS).len(), node.bucket.keys(keys::PACKED).len()), (0, 2));
    assert_whole(&node);
}

#[test]
fn another_cluster_covers_the_packs_of_a_lost_one() {
    let lost = Node::on(&Memory::default());
    lost.append("a", 7, "token");
    lost.flush(2 * MINUTE);
    for id in ["a", "b", "a"] {
        lost.append(id, 7, "token");
        lost.flush(5);
    }
    Node::on(&lost.bucket).flush(3 * HOUR);
    assert_eq!(lost.bucket.keys(keys::PACKS), [""; 0]);
    assert_whole(&lost);
    // The same cluster returns, and continues from its own watermarks.
    let back = lost.copy();
    back.append("a", 1, "token");
    back.flush(2 * MINUTE);
    assert_whole(&back);
    assert!(back.may_evict("a"));
}

#[test]
fn an_adoption_with_a_wrong_clock_hides_no_pack_from_a_restore() {
    let (lost, mut times) = (Node::on(&Memory::default()), Vec::new());
    lost.append("a", 7, "token");
    lost.flush(2 * MINUTE);
    for _ in 0..3 {
        times.push(lost.wall());
        ["a", "b"].into_iter().for_each(|id| lost.append(id, 7, "token"));
        lost.flush(5);
    }
    // The oldest and the newest pack are due, and the one between them is not.
    done(lost.worker.adopt(ARCHIVE, times[1], 1_000_000)).unwrap();
    assert_eq!(lost.bucket.keys(keys::PACKS).len(), 1);
    assert_whole(&lost);
    Node::on(&lost.bucket).flush(3 * HOUR);
    assert_eq!(lost.bucket.keys(keys::PACKS), [""; 0]);
    assert_whole(&lost);
}

#[test]
fn packs_that_return_after_a_rollback_fill_the_gap_before_a_newer_object() {
    // The newer object repeats the events of small packs.
    for (first, second) in [(200, 200), (200, 20), (5, 5)] {
        assert_returned_packs_fill_the_gap(first, second);
    }
}

fn assert_returned_packs_fill_the_gap(first: u64, second: u64) {
    let node = Node::on(&Memory::default());
    for (count, seconds) in [(100, 2 * MINUTE), (first, 5), (second, 5)] {
        node.append("a", count, "token");
        node.flush(seconds);
    }
    let older = node.bucket.objects.borrow().clone();
    node.flush(2 * MINUTE);
    node.bucket.objects.replace(older);
    node.append("a", 10, "token");
    node.flush(2 * MINUTE);
    assert_eq!(node.bucket.keys(keys::PACKS).len(), 2);
    let is_attachable = || {
        let catalog = Catalog::default();
        done(catalog.refresh(&node.bucket)).unwrap();
        let page = done(catalog.page(&node.bucket, &Tombstones::default(), None)).unwrap();
        page.sessions[0].is_attachable()
    };
    assert_whole(&node);
    assert!(!is_attachable());
    done(node.worker.adopt(ARCHIVE, node.wall(), 0)).unwrap();
    assert_eq!(node.bucket.keys(keys::PACKS), [""; 0]);
    assert_whole(&node);
    assert!(is_attachable());
}

#[test]
fn a_part_that_begins_within_the_newest_object_does_not_take_its_place() {
    let node = Node::on(&Memory::default());
    for _ in 0..2 {
        node.append("a", 5, "token");
        node.flush(2 * MINUTE);
    }
    let lost = node.bucket.keys(keys::PACKED);
    let progress = || node.sessions.borrow().values().next().unwrap().progress;
    node.append("a", 7, "token");
    node.flush(5);
    let stale = progress();
    node.append("a", 3, "token");
    node.flush(2 * MINUTE);
    // The next pack is written before the watermark of that object applies.
    node.sessions.borrow_mut().values_mut().for_each(|session| session.progress = stale);
    node.append("a", 5, "token");
    node.flush(5);
    node.bucket.objects.borrow_mut().retain(|key, _| !lost.contains(key));
    assert_whole(&node);

    // An adoption can fail after any of its writes.
    let before = node.bucket.objects.borrow().clone();
    done(node.worker.adopt(ARCHIVE, Micros(0), 0)).unwrap();
    assert_whole(&node);
    for written in node.bucket.objects.take() {
        node.bucket.objects.replace(before.clone().into_iter().chain([written]).collect());
        assert_whole(&node);
    }
}

#[test]
fn a_part_that_spans_a_lost_object_and_the_newest_one_fills_the_gap() {
    // In the second case, the newest object repeats the events of the lost one.
    [[200, 150, 150], [200, 20, 10]].into_iter().for_each(assert_later_part_fills_the_gap);
}

fn assert_later_part_fills_the_gap(counts: [u64; 3]) {
    let node = Node::on(&Memory::default());
    let progress = || node.sessions.borrow().values().next().unwrap().progress;
    let watermarks = counts.map(|count| {
        node.append("a", count, "token");
        node.flush(2 * MINUTE);
        progress()
    });
    let lost = node.bucket.keys(keys::PACKED).remove(1);
    node.sessions.borrow_mut().values_mut().for_each(|session| session.progress = watermarks[0]);
    node.append("a", 10, "token");
    node.flush(5);
    node.bucket.objects.borrow_mut().remove(&lost);
    assert_whole(&node);
    done(node.worker.adopt(ARCHIVE, Micros(0), 0)).unwrap();
    assert_whole(&node);
}

#[test]
fn a_failed_adoption_does_not_let_a_check_hide_refused_writes() {
    let lost = Node::on(&Memory::default());
    lost.append("a", 7, "token");
    lost.flush(5);
    let node = super::checks::Process::start(&lost.bucket, 1);
    let archive = node.check(1).id.unwrap();
    let adopt = || node.run(1, node.worker.adopt(archive, Micros(0), 0));
    lost.bucket.is_full.set(true);
    assert!(adopt().refuses_writes);
    node.run(1, node.worker.write_session(&incarnation("a"), &lost.get("a").row, None));
    assert!(node.run(1, node.worker.check_living(archive, &incarnation("a"))).refuses_writes);
    assert!(adopt().refuses_writes);
    lost.bucket.is_full.set(false);
    assert!(!adopt().refuses_writes);
}

#[test]
fn histories_that_diverge_are_each_read_and_never_evicted_or_restored() {
    let node = Node::on(&Memory::default());
    node.append("a", 10, "common");
    node.flush(2 * MINUTE);
    let backup = Node { delay: 1_000, ..node.copy() };
    for (node, count, text) in [(&node, 9, "lost"), (&backup, 5, "other")] {
        node.append("a", count, text);
        node.flush(2 * MINUTE);
    }
    for node in [&node, &backup] {
        let Session { events, progress, .. } = node.get("a");
        let stored = progress.map(|progress| progress.stored);
        assert_eq!(
            done(node.objects.read(&incarnation("a"), stored, Seq(11), Seq(11))),
            Ok(events)
        );
        assert!(!node.may_evict("a"));
    }
    let (sessions, damage) = restore(&node.bucket);
    let objects = node.bucket.keys(keys::PACKED);
    assert!(sessions.is_empty() && objects[1..].iter().all(|key| damage[0].contains(key)));
}

#[test]
fn a_chain_passes_by_a_branch_that_ends_early() {
    let name = |(first, last)| Name {
        created_at: Micros(1),
        generation: 0,
        first: Seq(first),
        end: Point { seq: Seq(last), digest: last },
        base: first - 1,
        updated_at: Micros(1),
        version: 1,
        captured_at: Micros(first),
        tombstones: None,
        hash: 0,
    };
    let names = [(1, 5), (6, 20), (11, 15), (16, 20), (21, 30)].map(name);
    let chain = Folder::new(String::new(), names.to_vec()).chain(30);
    assert_eq!(chain, [(21, 30), (6, 20), (1, 5)].map(name));
}

#[test]
fn a_writer_that_hangs_through_a_deletion_removes_what_it_wrote() {
    for is_pack in [true, false] {
        let node = Node::on(&Memory::default());
        node.append("a", 5, "secret");
        node.append("b", 5, "living");
        if !is_pack {
            node.flush(5);
            node.bucket.now.update(|now| now + Duration::from_secs(2 * MINUTE));
        }
        node.hang.set(MINUTE);
        node.flush(0);
        assert_eq!(node.bucket.with_text("secret"), [""; 0]);
        assert_whole(&node);
    }
}

/// A receipt is complete only after all packs that may hold the session are gone.
#[test]
fn erasure_waits_for_the_packs_of_its_moment_only() {
    let node = Node::on(&Memory::default());
    let mut watch = PackWatch::default();
    let mut are_gone =
        || done(watch.are_gone(&node.bucket, Duration::from_secs(5), Duration::ZERO));
    node.append("a", 5, "secret");
    node.append("b", 5, "living");
    node.flush(5);
    node.delete("a");
    assert_whole(&node);
    assert_eq!(are_gone(), Ok(false));
    node.flush(MINUTE);
    node.append("c", 5, "later");
    node.flush(MINUTE);
    assert_eq!((are_gone(), node.bucket.keys(keys::PACKS).len()), (Ok(true), 1));
    assert_eq!(node.bucket.with_text("secret"), [""; 0]);
}

#[test]
fn a_changed_bit_is_reported_and_spares_the_other_parts_of_a_pack() {
    let node = Node::on(&Memory::default());
    ["a", "b", "c"].iter().for_each(|id| node.append(id, 5, id));
    node.flush(5);
    let pack = &node.bucket.keys(keys::PACKS)[0];
    let bytes = node.bucket.objects.borrow()[pack].len();
    for place in 0..bytes {
        node.bucket.flip(pack, place);
        let (sessions, damage) = restore(&node.bucket);
        assert!(2 <= sessions.len() && damage.len() == 1, "byte {place}: {damage:?}");
        assert!(sessions.iter().all(|(id, events)| *events == node.get(id).events));
        node.bucket.flip(pack, place);
    }
    node.flush(2 * MINUTE);
    node.bucket.flip(&node.bucket.keys(&keys::packed_folder(incarnation("a").session()))[0], 30);
    let read = done(node.objects.read(&incarnation("a"), None, Seq(1), Seq(5)));
    assert!(matches!(read, Err(ArchiveError::BadData(_))) && !node.may_evict("a"), "{read:?}");
}

#[test]
fn sessions_of_v1_are_read_before_and_after_repacking() {
    let bucket = Memory::default();
    let (old, (incarnation, row)) = (bucket.node(), session("a", 10));
    let events = lines(&incarnation, 1, 2_500, &"x".repeat(2_000));
    done(old.write(&incarnation, &row, &events)).unwrap();
    let node = Node::on(&bucket).objects;
    for layout in [Layout::Mixed, Layout::Packed] {
        assert_eq!(done(node.identify(None)).unwrap().layout, layout);
        assert_eq!(done(first_to_keep(&node, &incarnation, None, &events)), Ok(None));
        let is_finished = done(node.finish_repacking()).unwrap() == Repacking::Finished;
        assert_eq!(is_finished, layout == Layout::Packed);
        done(node.repack(incarnation.session())).unwrap();
        assert_eq!(done(node.finish_repacking()), Ok(Repacking::Finished));
    }
    assert_eq!(bucket.keys("").len(), 1 + 2);
    assert_eq!(restore(&bucket).0["a"], events);
}

#[test]
fn an_interrupted_repacking_finishes() {
    for removed in [1, 257, 513] {
        let bucket = Memory::default();
        let (incarnation, row) = session("a", 10);
        let events = lines(&incarnation, 1, 600, "token");
        done(bucket.node().write(&incarnation, &row, &events)).unwrap();
        let node = Node::on(&bucket).objects;
        let mut old = bucket.objects.borrow().clone();
        done(node.repack(incarnation.session())).unwrap();
        old.remove(&keys::events(incarnation.session(), Seq(removed)));
        bucket.objects.borrow_mut().extend(old);
        done(node.repack(incarnation.session())).unwrap();
        assert_eq!(done(node.finish_repacking()), Ok(Repacking::Finished));
        assert_eq!(restore(&bucket).0["a"], events);
    }
}

#[test]
fn a_deleted_session_from_a_backup_is_not_archived_again() {
    let node = Node::on(&Memory::default());
    node.append("a", 5, "secret");
    node.flush(2 * MINUTE);
    let backup = node.copy();
    node.delete("a");
    backup.append("a", 1, "secret");
    backup.flush(2 * MINUTE);
    assert_eq!(backup.get("a").progress.unwrap().packed.seq, Seq(5));
    assert_eq!(node.bucket.with_text("secret"), [""; 0]);
}

#[test]
fn histories_with_the_same_times_are_told_apart_by_their_text() {
    for seconds in [5, 2 * MINUTE] {
        let bucket = Memory::default();
        let nodes = [Node::on(&bucket), Node::on(&bucket)];
        for (node, text) in nodes.iter().zip(["one import", "another import"]) {
            node.append("a", 5, text);
            node.flush(seconds);
        }
        let (sessions, damage) = restore(&bucket);
        assert!(sessions.is_empty() && damage[0].contains("two different histories"), "{damage:?}");
        assert!(!nodes.iter().all(|node| node.may_evict("a")));
    }
}

#[test]
fn a_redaction_replaces_objects_under_their_readers_and_keeps_the_chain() {
    let node = Node::on(&Memory::default());
    for (count, text) in [(150, "before"), (3, "secret"), (20, "overlaps"), (200, "after")] {
        node.append("a", count, text);
        node.flush(2 * MINUTE);
    }
    let (reader, untouched) = (node.copy(), node.bucket.keys(keys::PACKED).remove(0));
    assert!(reader.may_evict("a"));
    for (from, to) in [(153, 153), (151, 152)] {
        node.bucket.now.update(|now| now + Duration::from_secs(1));
        done(redaction_steps::redact(
            &node.objects,
            &incarnation("a"),
            &[node.redact("a", from, to)],
        ))
        .unwrap();
    }
    assert_eq!(node.bucket.with_text("secret"), [""; 0]);
    let objects = node.bucket.keys(keys::PACKED);
    assert_eq!((objects.len(), &objects[0]), (4, &untouched));
    assert!(reader.may_evict("a"));
    assert_whole(&node);

    node.append("a", 1, "later");
    node.flush(2 * MINUTE);
    node.bucket.requests.take();
    done(redaction_steps::sweep(&node.objects, node.wall(), None)).unwrap();
    assert_eq!(node.bucket.requests.get().1, 0, "nothing is replaced twice");
    assert_whole(&node);
}

#[test]
fn only_damage_to_an_object_with_the_events_stops_a_redaction() {
    let node = Node::on(&Memory::default());
    for text in ["secret", "later"] {
        node.append("a", 200, text);
        node.flush(2 * MINUTE);
    }
    let (objects, redaction) = (node.bucket.keys(keys::PACKED), node.redact("a", 1, 200));
    let redact = || done(redaction_steps::redact(&node.objects, &incarnation("a"), &[redaction]));
    objects.iter().for_each(|key| node.bucket.flip(key, 30));
    assert!(matches!(redact(), Err(ArchiveError::BadData(why)) if why.contains(&objects[0])));
    node.bucket.flip(&objects[0], 30);
    assert_eq!((redact(), node.bucket.with_text("secret")), (Ok(()), Vec::new()));
}

#[test]
fn text_in_the_packs_of_a_lost_node_is_hidden_and_then_erased() {
    for is_tombstone_first in [true, false] {
        let lost = Node::on(&Memory::default());
        lost.append("a", 5, "secret");
        lost.flush(5);
        let redaction = lost.redact("a", 1, 5);
        lost.append("a", 1, "notice");
        lost.flush(5);
        let other = Node::on(&lost.bucket);
        let tombstone = || {
            done(redaction_steps::redact(&other.objects, &incarnation("a"), &[redaction])).unwrap()
        };
        if is_tombstone_first {
            tombstone();
            assert_whole(&lost);
        }
        other.flush(3 * HOUR);
        if !is_tombstone_first {
            tombstone();
        }
        assert_eq!(lost.bucket.with_text("secret"), [""; 0]);
        assert_whole(&lost);
    }
}

#[test]
fn a_repeated_adoption_erases_the_text_that_a_failed_one_has_copied() {
    let lost = Node::on(&Memory::default());
    lost.append("a", 5, "secret");
    lost.flush(5);
    let uncovered = lost.bucket.objects.borrow().clone();
    let adopt = || done(lost.worker.adopt(ARCHIVE, Micros(0), 0)).unwrap();
    adopt();
    // The redaction is complete before the first attempt writes its object and fails.
    let written = lost.bucket.objects.replace(uncovered);
    done(redaction_steps::redact(&lost.objects, &incarnation("a"), &[lost.redact("a", 1, 5)]))
        .unwrap();
    lost.bucket.objects.borrow_mut().extend(written);
    adopt();
    assert_eq!(lost.bucket.with_text("secret"), [""; 0]);
}

#[test]
fn a_late_writer_leaves_no_redacted_text() {
    for is_member in [true, false] {
        let node = Node::on(&Memory::default());
        node.append("a", 5, "secret");
        let late = node.copy();
        let redaction = node.redact("a", 1, 5);
        done(redaction_steps::redact(&node.objects, &incarnation("a"), &[redaction])).unwrap();
        if is_member {
            let what = EraseStep::Text { redactions: vec![redaction], step: TextStep::Writes };
            done(late.worker.erase_step(&incarnation("a"), &what)).unwrap();
        }
        for seconds in [5, 2 * MINUTE] {
            late.flush(seconds);
            assert_eq!(node.bucket.with_text("secret").is_empty(), is_member);
            assert_whole(&node);
        }
        done(redaction_steps::sweep(&node.objects, node.wall(), None)).unwrap();
        assert_eq!(node.bucket.with_text("secret"), [""; 0]);
    }
}

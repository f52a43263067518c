//! Copies a node's sessions to a packed archive. Two tasks share a [`Copier`]: one writes a pack
//! each flush interval, and the other writes sessions' own objects and removes covered packs.
//!
//! Each thread has a copier for the sessions of its cores. Like those of different nodes, the
//! copiers know nothing of each other's packs.

mod waiting;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use model::api::{Event, EventsPage, Unarchived, UnarchivedPage, UnarchivedRow};
use model::archived::{PackedMark, PackedProgress, Point};
use model::call;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use model::limits::{
    ARCHIVE_OVERLAP_EVENTS, ARCHIVE_PACK_BYTES, ARCHIVE_PART_BYTES, ARCHIVE_SESSIONS_PER_SCAN,
    ARCHIVE_WAITING_SESSIONS_MAX, PAGE_LIMIT_MAX,
};
use waiting::{Due, News, Waiting};

use crate::archiver::copying::{fail_turn, in_turns, unreadable};
use crate::archiver::counting::{count_write, show_backlog};
use crate::archiver::progress::{ObjectStep, Scope};
use crate::archiver::round::Round;
use crate::archiver::{Liveness, Node, Writer};
use crate::bucket::REQUESTS_AT_ONCE;
use crate::error::ArchiveError;
use crate::formats::Line;
use crate::packed::part::{self, Frame, Part, SessionState};

/// Sessions that get their objects before the watermarks are replicated.
const SESSIONS_PER_BATCH: usize = 1_024;
/// Parts of a written pack that are recorded between two pauses.
const PARTS_PER_SLICE: usize = 64;
/// Lets the archive's thread serve reads.
const SLICE_PAUSE: Duration = Duration::from_millis(1);
/// The longest time between the turns of two sessions.
const SESSION_PACE: Duration = Duration::from_millis(10);
/// Objects of one session before the other sessions have their turn.
const OBJECTS_PER_TURN: usize = 16;

/// The times of a packed archive.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// The time between two packs.
    pub interval: Duration,
    /// A session gets its own object when it has had no news for this long,
    pub idle: Duration,
    /// or when its oldest news is this old. Erasure waits for that, since the news holds packs.
    pub age: Duration,
    /// A write that ends this long after the session was read may have missed its deletion.
    pub late: Duration,
}

impl Pace {
    pub fn new(interval: Duration, erase_within: Duration) -> Pace {
        let age = (erase_within / 12).min(Duration::from_secs(60 * 60));
        // A session that is written all the time has news once an interval.
        let idle = Duration::from_secs(2 * 60).max(2 * interval).min(age);
        Pace { interval, idle, age, late: Duration::from_secs(10).min(erase_within / 12) }
    }

    /// The time over which the sessions of a pack or a batch take their turns.
    fn spread(&self) -> Duration {
        self.interval.min(self.late) / 4
    }

    /// The age at which any node adopts a pack.
    fn orphan_age(&self) -> Duration {
        2 * self.age + 2 * self.interval
    }
}

#[derive(Debug)]
pub(crate) struct Copier {
    archive: ArchiveId,
    pace: Pace,
    waiting: RefCell<Waiting>,
    adopt_at: Cell<Duration>,
    /// The wall-clock time of its first pack.
    began: OnceCell<Micros>,
    /// Sessions from before that time that have no deletion tombstone.
    living: RefCell<BTreeSet<NumberedLife>>,
    /// Whether the present round has left events to a session's own objects.
    is_cut: Cell<bool>,
}

/// A part of the next pack.
struct Encoded {
    frame: Frame,
    tenant: Box<str>,
    /// The sizes of its events' JSON.
    sizes: Vec<usize>,
}

impl Copier {
    pub(crate) fn new(archive: ArchiveId, pace: Pace) -> Copier {
        let (waiting, adopt_at, began, living, is_cut) = Default::default();
        Copier { archive, pace, waiting, adopt_at, began, living, is_cut }
    }

    /// Writes the news of all sessions that its cores lead, as one pack unless it is very large.
    pub(crate) async fn write_packs(&self, node: &impl Node) {
        self.began.get_or_init(|| node.wall());
        let (mut round, pack, began) = (Round::default(), RefCell::new(Vec::new()), node.now());
        let (bytes, has_failed) = (Cell::new(0), Cell::new(false));
        let mut is_probe = false;
        self.is_cut.set(false);
        while !round.is_over() && !has_failed.get() {
            let captured_at = node.wall();
            is_probe = node.status().refuses_writes;
            let rows = in_turns(round.take(self.unarchived(node, is_probe).await));
            let time = round.share(self.pace.spread(), rows.len());
            each(node, rows, time, async |session| {
                if has_failed.get() {
                    return;
                }
                let Some(part) = self.encode_news(node, session, captured_at).await else { return };
                bytes.set(bytes.get() + part.frame.bytes.len() + size_of_val(&part.sizes[..]));
                pack.borrow_mut().push(part);
                if ARCHIVE_PACK_BYTES <= bytes.get() {
                    bytes.set(0);
                    let is_put = self.put_pack(node, pack.take(), began).await;
                    has_failed.set(has_failed.get() || !is_put);
                }
            })
            .await;
        }
        let is_put = self.put_pack(node, pack.take(), began).await;
        if is_probe || has_failed.get() {
            return;
        }

        let mut progress = node.board().progress();
        progress.forget_unlisted(scope(node), &round);
        progress.set_events_left(thread(node), self.is_cut.get(), node.now());
        if is_put && !self.is_cut.get() {
            progress.complete_round(scope(node), began);
        }
    }

    /// The part with a session's news. Much news goes to the session's own objects at once.
    async fn encode_news(
        &self,
        node: &impl Node,
        session: UnarchivedRow,
        captured_at: Micros,
    ) -> Option<Encoded> {
        let (incarnation, last) = (session.numbered_life(), session.row.last_seq);
        let base = progress(&session).packed;
        let has_news = session.row_changed || base.seq < last;
        let leave_events = || self.is_cut.set(self.is_cut.get() || base.seq < last);
        if !has_news || self.waiting.borrow().is_large(&incarnation) {
            leave_events();
            return None;
        }
        if !self.is_living(node, &incarnation).await {
            return None;
        }
        let Some(lines) = read(node, &session, base.seq).await else {
            fail_turn(node, &incarnation, &unreadable());
            return None;
        };
        // Nodes differ in what they have evicted to another archive. So a history that begins
        // after such events begins with an object, whose watermark tells all nodes where. A pack
        // could not follow the objects from before the change either.
        let begins = !lines.is_empty() || session.progress.is_none();
        let begins_later = begins && base.digest == 0 && Seq(0) < base.seq;
        if begins_later || lines.last().is_some_and(|line| line.seq < last) {
            self.waiting.borrow_mut().hurry(incarnation, node.now(), true);
            leave_events();
            return None;
        }
        let sizes = lines.iter().map(|line| line.json.len()).collect();
        let state = SessionState::of(&session);
        let part = Part { incarnation, state, captured_at, base, lines, tombstones: None };
        let frame = node.worker().encode(part).await.ok()?;
        Some(Encoded { frame, tenant: session.row.creator.tenant_id, sizes })
    }

    /// Whether a session has no deletion tombstone. Only a backup can bring a deleted session back,
    /// so a session that is newer than the copier costs no request.
    async fn is_living(&self, node: &impl Node, incarnation: &NumberedLife) -> bool {
        let is_new = self.began.get().is_some_and(|began| *began < incarnation.life.created_at);
        if is_new || self.living.borrow().contains(incarnation) {
            return true;
        }
        let checked = node.writer().check_living(self.archive, incarnation).await;
        let is_living = checked.inspect_err(|error| fail_turn(node, incarnation, error))
            == Ok(Liveness::Living);
        let mut living = self.living.borrow_mut();
        if ARCHIVE_WAITING_SESSIONS_MAX <= living.len() {
            living.clear();
        }
        if is_living {
            living.insert(incarnation.clone());
        }
        is_living
    }

    /// Returns false if the archive did not take the pack.
    async fn put_pack(&self, node: &impl Node, parts: Vec<Encoded>, began: Duration) -> bool {
        if parts.is_empty() {
            return true;
        }
        let frames: Vec<Frame> = parts.iter().map(|part| part.frame.clone()).collect();
        let asked = node.now();
        let put = node.writer().put_pack(self.archive, &frames, node.wall()).await;
        let now = node.now();
        let error = put.as_ref().err().cloned();
        let pack = put.ok().map(|key| self.waiting.borrow_mut().begin_pack(key, now));
        // A late pack may hold sessions that were erased meanwhile, and must go soon.
        let (is_late, mut watermarks) =
            (began + self.pace.late <= now, Vec::with_capacity(parts.len()));
        for (count, Encoded { frame, tenant, sizes }) in (1..).zip(parts) {
            if !sizes.is_empty() {
                count_write(&tenant, &sizes, pack.map(|_| sizes.len()), now - asked);
            }
            end_turn(node, &frame.incarnation, sizes.len(), error.as_ref());
            if let Some(pack) = pack {
                watermarks.push(watermark(&frame.incarnation, frame.name.end, false));
                let bytes = sizes.iter().sum();
                self.waiting.borrow_mut().add_part(pack, frame.incarnation, bytes, now, is_late);
            }
            if count % PARTS_PER_SLICE == 0 {
                node.sleep(SLICE_PAUSE).await;
            }
        }
        let Some(pack) = pack else { return false };
        self.waiting.borrow_mut().end_pack(pack);
        self.confirm_and_replicate(node, watermarks).await;
        true
    }

    /// Writes the objects of sessions that are due, and removes packs. `needs_room` makes idle
    /// sessions due sooner, since only their own objects let them leave the disk. Returns whether
    /// more work is due.
    pub(crate) async fn write_objects(&self, node: &impl Node, needs_room: bool) -> bool {
        let Pace { interval, idle, age, .. } = self.pace;
        let idle = if needs_room { idle.min(2 * interval) } else { idle };
        let due = Due { now: node.now(), idle, age };
        let sessions = self.waiting.borrow_mut().take(due, SESSIONS_PER_BATCH);
        let (watermarks, is_cut) = (RefCell::new(Vec::new()), Cell::new(false));
        let (stored, is_full) = (RefCell::new(Vec::new()), sessions.len() == SESSIONS_PER_BATCH);
        let retry = |incarnation, news, pause| {
            self.waiting.borrow_mut().retry(incarnation, news, due.now + pause)
        };
        let is_urgent = is_full || needs_room || sessions.iter().any(|(_, news)| news.is_urgent);
        let time = if is_urgent { Duration::ZERO } else { self.pace.spread() };
        each(node, sessions.into(), time, async |(incarnation, news)| {
            let turn = ObjectStep::Turn { incarnation: incarnation.clone(), thread: thread(node) };
            node.board().progress().begin_step(turn.clone(), node.now());
            let storing = self.store(node, &incarnation, news).await;
            node.board().progress().end_step(&turn, node.now());

            match storing {
                Storing::Covered => {}
                Storing::Stored(watermark) => {
                    watermarks.borrow_mut().push(watermark);
                    stored.borrow_mut().push((incarnation, news));
                }
                Storing::Cut(watermark) => {
                    watermarks.borrow_mut().push(watermark);
                    is_cut.set(true);
                    self.waiting.borrow_mut().hurry(incarnation.clone(), due.now, true);
                    retry(incarnation, news, Duration::ZERO);
                }
                Storing::Failed => retry(incarnation, news, self.pace.idle / 4),
            }
        })
        .await;

        let cleanup = ObjectStep::Cleanup { thread: thread(node) };
        node.board().progress().begin_step(cleanup.clone(), node.now());
        let are_replicated = self.confirm_and_replicate(node, watermarks.take()).await;
        if !are_replicated {
            stored
                .take()
                .into_iter()
                .for_each(|(incarnation, news)| retry(incarnation, news, self.pace.idle / 4));
        }
        let abandoned = node.now().saturating_sub(self.pace.orphan_age());
        let covered = self.waiting.borrow_mut().take_covered(abandoned);
        // A pack that cannot be removed now becomes an orphan.
        let remove = async |key: String| drop(node.writer().remove_pack(self.archive, &key).await);
        each(node, covered.into(), time, remove).await;
        let has_orphans = self.adopt_orphans(node).await;
        node.board().progress().end_step(&cleanup, node.now());

        has_orphans || (are_replicated && (is_full || is_cut.get()))
    }

    /// Writes what a session's own objects lack, with its present state.
    async fn store(&self, node: &impl Node, incarnation: &NumberedLife, news: News) -> Storing {
        let began = node.now();
        let captured_at = node.wall();
        let found = self.session(node, incarnation.session()).await.filter(|found| {
            (found.row.created_at, found.generation)
                == (incarnation.life.created_at, incarnation.generation)
        });
        let Some(session) = found else {
            // The packs of an expired session stay until it is deleted: it may return.
            let is_deleted = self.is_deleted(node, incarnation).await;
            return if is_deleted { Storing::Covered } else { Storing::Failed };
        };
        let (incarnation, last) = (session.numbered_life(), session.row.last_seq);
        let packed = progress(&session).packed.seq;
        let (mut base, mut written) = (progress(&session).stored, None);
        if !news.is_in_packs() && session.progress.is_some() && base.seq == last {
            return Storing::Covered;
        }
        // Another node has begun the history earlier. An adoption covers the packs.
        let is_begun =
            session.progress.is_some_and(|it| it.stored.seq < base.seq && base.seq < it.packed.seq);
        if is_begun || !self.is_living(node, &incarnation).await {
            return Storing::Failed;
        }
        for _ in 0..OBJECTS_PER_TURN {
            let Some(lines) = read_with_overlap(node, &session, base.seq).await else { break };
            // Forks may still need the originals of a new redaction, which this object would hide.
            // Meanwhile the session is unavailable.
            let is_news = |line: &Line| line.is_redacted() && !session.redacted.contains(line.seq);
            if lines.iter().any(is_news)
                && self.session(node, incarnation.session()).await.is_none()
            {
                break;
            }
            let is_last = lines.last().is_none_or(|line| line.seq == last);
            let state = SessionState::of(&session);
            let state = if is_last { state } else { state.without_record() };
            // Events that a pack has were counted with it.
            let new = lines.iter().filter(|line| base.seq.max(packed) < line.seq);
            let sizes: Vec<usize> = new.map(|line| line.json.len()).collect();
            let written_seq = lines.last().map_or(base.seq, |line| line.seq);
            let part = Part {
                incarnation: incarnation.clone(),
                state,
                captured_at,
                base,
                lines,
                tombstones: None,
            };
            let asked = node.now();
            let put = node.writer().put_object(self.archive, part).await;
            if !sizes.is_empty() {
                let tenant = &session.row.creator.tenant_id;
                count_write(tenant, &sizes, put.is_ok().then_some(sizes.len()), node.now() - asked);
            }
            // Events that a pack has are archived, whatever happens to the object.
            if packed < last {
                end_turn(node, &incarnation, sizes.len(), put.as_ref().err());
            }
            let Ok(Some(end)) = put else { break };
            // Events up to a stored watermark may leave the disks.
            assert!(end.seq <= written_seq, "a watermark covers only events that were written");
            base = end;
            written = Some(end);
            // The other sessions' watermarks and later objects wait for this turn.
            if is_last || began + self.pace.interval <= node.now() {
                break;
            }
        }
        if began + self.pace.late <= node.now() && self.is_deleted(node, &incarnation).await {
            return Storing::Covered;
        }
        match written {
            Some(end) if end.seq == last => Storing::Stored(watermark(&incarnation, end, true)),
            Some(end) => Storing::Cut(watermark(&incarnation, end, true)),
            None => Storing::Failed,
        }
    }

    /// Returns whether more orphans wait.
    async fn adopt_orphans(&self, node: &impl Node) -> bool {
        let now = node.now();
        // Further threads would only repeat the work on the same packs.
        if thread(node) != 0 || now < self.adopt_at.get() || !node.trusts_clock() {
            return false;
        }
        let age = u64::try_from(self.pace.orphan_age().as_micros()).unwrap_or(u64::MAX);
        let outcome = node.writer().adopt(self.archive, node.wall(), age).await;
        self.adopt_at.set(node.now() + self.pace.age / 2);
        let Ok(adopted) = outcome else { return false };
        // The cluster has no watermark of the objects that the adoption wrote.
        adopted
            .incarnations
            .into_iter()
            .for_each(|incarnation| self.waiting.borrow_mut().hurry(incarnation, now, false));
        if adopted.has_more {
            self.adopt_at.set(now);
        }
        adopted.has_more
    }

    /// The next page of the sessions that its cores lead and the archive lacks.
    async fn unarchived(&self, node: &impl Node, is_probe: bool) -> UnarchivedPage {
        // Without the archive, reading many sessions from the disk would be useless.
        let limit = if is_probe { 1 } else { ARCHIVE_SESSIONS_PER_SCAN };
        let mut page = node.unarchived_of_thread(Unarchived { archive: self.archive, limit }).await;
        show_backlog(node.core(), &page);
        if is_probe {
            page.sessions = page.rows.len() as u64;
        }
        page
    }

    /// The present state of a session; `None` if it has ended, or is unavailable.
    async fn session(&self, node: &impl Node, session: &SessionId) -> Option<UnarchivedRow> {
        node.request(call::record(self.archive, session.clone())).await.ok()
    }

    /// The watermarks name an archive, so they wait for a check that the writes have reached that
    /// one.
    async fn confirm_and_replicate(&self, node: &impl Node, watermarks: Vec<PackedMark>) -> bool {
        watermarks.is_empty()
            || (node.worker().confirm_archive(self.archive).await.is_ok()
                && node.mark_packed(self.archive, watermarks).await)
    }

    async fn is_deleted(&self, node: &impl Node, incarnation: &NumberedLife) -> bool {
        node.writer().apply_tombstones(self.archive, incarnation).await == Ok(Liveness::Deleted)
    }
}

/// How the turn of a session has ended.
enum Storing {
    /// Its objects or its deletion tombstone cover the packs already.
    Covered,
    Stored(PackedMark),
    /// Only some of its events were written.
    Cut(PackedMark),
    Failed,
}

/// Where a session's history continues in packs and in its objects. It begins after the events that
/// only another archive has.
pub(crate) fn progress(session: &UnarchivedRow) -> PackedProgress {
    let PackedProgress { packed, stored } = session.progress.unwrap_or_default();
    let origin = Point { seq: session.elsewhere, digest: 0 };
    let from = |point: Point| if point.seq < origin.seq { origin } else { point };
    PackedProgress { packed: from(packed), stored: from(stored) }
}

fn thread(node: &impl Node) -> usize {
    node.worker().threads().of_core(node.core())
}

fn scope(node: &impl Node) -> Scope {
    Scope::Thread { number: thread(node), of: node.worker().threads() }
}

/// Records the result of a write with a session's news.
fn end_turn(
    node: &impl Node,
    incarnation: &NumberedLife,
    events: usize,
    error: Option<&ArchiveError>,
) {
    if let Some(error) = error {
        return fail_turn(node, incarnation, error);
    }
    let mut progress = node.board().progress();
    progress.pass_turn(scope(node), incarnation, node.now());
    progress.add_archived(scope(node), events as u64);
}

fn watermark(incarnation: &NumberedLife, point: Point, is_stored: bool) -> PackedMark {
    PackedMark {
        session: incarnation.session().clone(),
        life: incarnation.number,
        point,
        is_stored,
    }
}

/// The events after a seq, up to the end of the session's state or to the size of a part.
async fn read(node: &impl Node, session: &UnarchivedRow, after: Seq) -> Option<Vec<Line>> {
    let (row, mut lines) = (&session.row, Vec::new());
    let (mut cursor, mut bytes) = (after, 0);
    while cursor < row.last_seq && bytes < ARCHIVE_PART_BYTES {
        let left = u32::try_from(row.last_seq.0 - cursor.0).unwrap_or(u32::MAX);
        let page = EventsPage { session: row.id.clone(), cursor, limit: left.min(PAGE_LIMIT_MAX) };
        let events = node.read_events(&row.life(), session.kind, page).await?;
        events.first().filter(|event| event.seq == cursor.next())?;
        for Event { seq, json, .. } in events {
            (cursor, bytes) = (seq, bytes + json.len());
            lines.push(Line::of_event(seq, json));
        }
    }
    Some(lines)
}

/// The same, after the earlier events that the object repeats.
async fn read_with_overlap(
    node: &impl Node,
    session: &UnarchivedRow,
    after: Seq,
) -> Option<Vec<Line>> {
    let mut lines = read(node, session, after).await?;
    if lines.last().is_none_or(|line| line.seq == session.row.last_seq) {
        let earlier = read_earlier(node, session, after, &lines).await;
        lines.splice(..0, part::overlap(earlier, &lines));
    }
    Some(lines)
}

/// Reads backwards from `last` until the overlap of the `new` events is full. Large events may have
/// been evicted to many objects, so the size of those seen so far limits each read.
async fn read_earlier(
    node: &impl Node,
    session: &UnarchivedRow,
    last: Seq,
    new: &[Line],
) -> Vec<Line> {
    let lacking = ARCHIVE_OVERLAP_EVENTS.saturating_sub(new.len()) as u64;
    let cursor_min = Seq(last.0.saturating_sub(lacking)).max(session.elsewhere);
    let bytes_max = part::overlap_bytes_max(new);
    let mut event_bytes = part::json_bytes(new) / new.len().max(1);
    let mut earlier = Vec::new();
    let mut end = last;

    while cursor_min < end
        && let Some(room) = bytes_max.checked_sub(part::json_bytes(&earlier))
    {
        let count = (1 + room / event_bytes.max(1)) as u64;
        let cursor = Seq(end.0.saturating_sub(count)).max(cursor_min);
        let limit = u32::try_from(end.0 - cursor.0).expect("it is at most the overlap");
        let page = EventsPage { session: session.row.id.clone(), cursor, limit };
        let events = node.read_events(&session.row.life(), session.kind, page).await;
        // The object is complete without them.
        let reaches_end = |events: &Vec<Event>| events.last().is_some_and(|it| it.seq == end);
        let Some(events) = events.filter(reaches_end) else { break };

        let found = Vec::from_iter(events.into_iter().map(|it| Line::of_event(it.seq, it.json)));
        event_bytes = part::json_bytes(&found) / found.len();
        end = Seq(found[0].seq.0 - 1);
        earlier.splice(..0, found);
    }
    earlier
}

/// Does some work for each item, for several items at a time. It spreads the starts over `time`,
/// because a burst would take the cores and the disk from appends. Late work does not pause.
async fn each<T>(node: &impl Node, items: VecDeque<T>, time: Duration, work: impl AsyncFn(T)) {
    let workers = REQUESTS_AT_ONCE.min(items.len());
    let pace = SESSION_PACE.min(time / u32::try_from(items.len().max(1)).unwrap_or(u32::MAX));
    let starts = std::iter::successors(Some(node.now()), |start| Some(*start + pace));
    let items = RefCell::new(starts.zip(items));
    let worker = async || loop {
        let Some((start, item)) = items.borrow_mut().next() else { break };
        let pause = start.saturating_sub(node.now());
        if !pause.is_zero() {
            node.sleep(pause).await;
        }
        work(item).await;
    };
    join_all((0..workers).map(|_| worker())).await;
}

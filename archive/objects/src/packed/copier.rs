//! Copies a node's sessions to a packed archive. Two tasks share a [`Copier`]: one writes a pack
//! each flush interval, and the other writes sessions' own objects and removes covered packs.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use model::api::{Event, EventsPage, UnarchivedPage, UnarchivedRow};
use model::archived::{PackedMark, PackedProgress, Point};
use model::context::Kind;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::limits::{
    ARCHIVE_OVERLAP_EVENTS, ARCHIVE_PACK_BYTES, ARCHIVE_PART_BYTES, ARCHIVE_WAITING_SESSIONS_MAX,
    PAGE_LIMIT_MAX,
};

use super::jobs::{PackedJob, PackedOutcome};
use super::part::{self, Frame, Part, State};
use super::waiting::{Due, News, Waiting};
use crate::bucket::REQUESTS_AT_ONCE;
use crate::copying::{Round, in_turns};
use crate::event::Line;

/// Sessions that get their objects before the marks are replicated.
const SESSIONS_PER_BATCH: usize = 1_024;
/// Parts of a written pack that are recorded between two pauses.
const PARTS_PER_SLICE: usize = 64;
/// Objects of one session before the other sessions have their turn.
const OBJECTS_PER_TURN: usize = 16;

/// The cluster and the archive between which a node copies.
#[expect(async_fn_in_trait, reason = "one thread of a node copies")]
pub trait PackedEnds {
    /// The next page of the sessions that this node leads and the archive lacks.
    async fn unarchived(&self) -> UnarchivedPage;

    /// The present state of a session, from whichever node; `None` if it has ended, or is
    /// unavailable.
    async fn session(&self, session: &SessionId) -> Option<UnarchivedRow>;

    /// Reads events; `None` if they are unavailable, or if another life has the id.
    async fn read(&self, life: &Life, kind: Option<Kind>, page: EventsPage) -> Option<Vec<Event>>;

    /// Has marks replicated, and returns whether that succeeded.
    async fn mark(&self, marks: Vec<PackedMark>) -> bool;

    /// Runs a job in the archive that the marks are for; `None` if it failed.
    async fn run(&self, job: PackedJob) -> Option<PackedOutcome>;

    /// Counts a write of a session's news, given the sizes of the events' JSON.
    fn count(&self, tenant: &str, sizes: &[usize], is_done: bool, took: Duration);

    /// Lets the core serve its clients.
    async fn pause(&self);

    /// The time since a fixed moment, and the wall-clock time.
    fn now(&self) -> (Duration, Micros);
}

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

    /// The age at which any node adopts a pack.
    fn orphan_age(&self) -> Duration {
        2 * self.age + 2 * self.interval
    }
}

#[derive(Debug)]
pub struct Copier {
    pace: Pace,
    waiting: RefCell<Waiting>,
    adopt_at: Cell<Duration>,
    /// The wall-clock time of its first pack.
    began: OnceCell<Micros>,
    /// Sessions from before that time that have no deletion mark.
    unmarked: RefCell<BTreeSet<NumberedLife>>,
}

/// A part of the next pack.
struct Encoded {
    frame: Frame,
    tenant: Box<str>,
    /// The sizes of its events' JSON.
    sizes: Vec<usize>,
}

impl Copier {
    /// The copier of one archive.
    pub fn new(pace: Pace) -> Copier {
        let (waiting, adopt_at, began, unmarked) = Default::default();
        Copier { pace, waiting, adopt_at, began, unmarked }
    }

    /// Writes the news of all sessions that the node leads, as one pack unless it is very large.
    pub async fn write_packs(&self, ends: &impl PackedEnds) {
        self.began.get_or_init(|| ends.now().1);
        let (mut round, pack, began) = (Round::default(), RefCell::new(Vec::new()), ends.now().0);
        let (bytes, has_failed) = (Cell::new(0), Cell::new(false));
        while !round.is_over() && !has_failed.get() {
            let rows = in_turns(round.take(ends.unarchived().await));
            each(rows, async |session| {
                if has_failed.get() {
                    return;
                }
                let Some(part) = self.encode_news(ends, session).await else { return };
                bytes.set(bytes.get() + part.frame.bytes.len() + size_of_val(&part.sizes[..]));
                pack.borrow_mut().push(part);
                if ARCHIVE_PACK_BYTES <= bytes.get() {
                    bytes.set(0);
                    let is_put = self.put_pack(ends, pack.take(), began).await;
                    has_failed.set(has_failed.get() || !is_put);
                }
            })
            .await;
        }
        self.put_pack(ends, pack.take(), began).await;
    }

    /// The part with a session's news. Much news goes to the session's own objects at once.
    async fn encode_news(&self, ends: &impl PackedEnds, session: UnarchivedRow) -> Option<Encoded> {
        let (life, last) = (session.numbered_life(), session.row.last_seq);
        let base = progress(&session).packed;
        let has_news = session.row_changed || base.seq < last;
        if !has_news || self.waiting.borrow().is_large(&life) {
            return None;
        }
        if !self.is_unmarked(ends, &life).await {
            return None;
        }
        let lines = read(ends, &session, base.seq).await?;
        // Nodes differ in what they have evicted to another archive. So a history that begins
        // after such events begins with an object, whose mark tells all nodes where. A pack could
        // not follow the objects from before the change either.
        let begins = !lines.is_empty() || session.progress.is_none();
        let begins_later = begins && base.digest == 0 && Seq(0) < base.seq;
        if begins_later || lines.last().is_some_and(|line| line.seq < last) {
            self.waiting.borrow_mut().hurry(life, ends.now().0, true);
            return None;
        }
        let sizes = lines.iter().map(|line| line.json.len()).collect();
        let (state, captured_at) = (State::of(&session), ends.now().1);
        let part = Part { life, state, captured_at, base, lines, marks: None };
        match ends.run(PackedJob::Encode(Box::new(part))).await? {
            PackedOutcome::Encoded(frame) => {
                Some(Encoded { frame, tenant: session.row.creator.tenant_id, sizes })
            }
            _ => None,
        }
    }

    /// Whether a session has no deletion mark. Only a backup can bring a marked session back, so a
    /// session that is newer than the copier costs no request.
    async fn is_unmarked(&self, ends: &impl PackedEnds, life: &NumberedLife) -> bool {
        let is_new = self.began.get().is_some_and(|began| *began < life.life.created_at);
        if is_new || self.unmarked.borrow().contains(life) {
            return true;
        }
        let is_unmarked =
            ends.run(PackedJob::CheckLiving(life.clone())).await == Some(PackedOutcome::Done);
        let mut unmarked = self.unmarked.borrow_mut();
        if ARCHIVE_WAITING_SESSIONS_MAX <= unmarked.len() {
            unmarked.clear();
        }
        unmarked.extend(is_unmarked.then(|| life.clone()));
        is_unmarked
    }

    /// Returns false if the archive did not take the pack.
    async fn put_pack(&self, ends: &impl PackedEnds, parts: Vec<Encoded>, began: Duration) -> bool {
        if parts.is_empty() {
            return true;
        }
        let frames = parts.iter().map(|part| part.frame.clone()).collect();
        let (asked, wall) = ends.now();
        let put = ends.run(PackedJob::PutPack { frames, now: wall }).await;
        let now = ends.now().0;
        let pack = match put {
            Some(PackedOutcome::PackWritten(key)) => {
                Some(self.waiting.borrow_mut().begin_pack(key, now))
            }
            _ => None,
        };
        // A late pack may hold sessions that were erased meanwhile, and must go soon.
        let (is_late, mut marks) = (began + self.pace.late <= now, Vec::with_capacity(parts.len()));
        for (count, Encoded { frame, tenant, sizes }) in (1..).zip(parts) {
            if !sizes.is_empty() {
                ends.count(&tenant, &sizes, pack.is_some(), now - asked);
            }
            if let Some(pack) = pack {
                marks.push(mark(&frame.life, frame.name.end, false));
                let bytes = sizes.iter().sum();
                self.waiting.borrow_mut().add_part(pack, frame.life, bytes, now, is_late);
            }
            if count % PARTS_PER_SLICE == 0 {
                ends.pause().await;
            }
        }
        let Some(pack) = pack else { return false };
        self.waiting.borrow_mut().end_pack(pack);
        confirm_and_mark(ends, marks).await;
        true
    }

    /// Writes the objects of sessions that are due, and removes packs. `needs_room` makes idle
    /// sessions due sooner, since only their own objects let them leave the disk. Returns whether
    /// more work is due.
    pub async fn write_objects(&self, ends: &impl PackedEnds, needs_room: bool) -> bool {
        let Pace { interval, idle, age, .. } = self.pace;
        let idle = if needs_room { idle.min(2 * interval) } else { idle };
        let due = Due { now: ends.now().0, idle, age };
        let sessions = self.waiting.borrow_mut().take(due, SESSIONS_PER_BATCH);
        let (marks, is_cut) = (RefCell::new(Vec::new()), Cell::new(false));
        let (stored, is_full) = (RefCell::new(Vec::new()), sessions.len() == SESSIONS_PER_BATCH);
        let retry =
            |life, news, pause| self.waiting.borrow_mut().retry(life, news, due.now + pause);
        each(sessions.into(), async |(life, news)| match self.store(ends, &life, news).await {
            Storing::Covered => {}
            Storing::Stored(mark) => {
                marks.borrow_mut().push(mark);
                stored.borrow_mut().push((life, news));
            }
            Storing::Cut(mark) => {
                marks.borrow_mut().push(mark);
                is_cut.set(true);
                self.waiting.borrow_mut().hurry(life.clone(), due.now, true);
                retry(life, news, Duration::ZERO);
            }
            Storing::Failed => retry(life, news, self.pace.idle / 4),
        })
        .await;
        let are_marked = confirm_and_mark(ends, marks.take()).await;
        if !are_marked {
            stored
                .take()
                .into_iter()
                .for_each(|(life, news)| retry(life, news, self.pace.idle / 4));
        }
        let abandoned = ends.now().0.saturating_sub(self.pace.orphan_age());
        let covered = self.waiting.borrow_mut().take_covered(abandoned);
        // A pack that cannot be removed now becomes an orphan.
        each(covered.into(), async |key| drop(ends.run(PackedJob::RemovePack(key)).await)).await;
        self.adopt_orphans(ends).await || (are_marked && (is_full || is_cut.get()))
    }

    /// Writes what a session's own objects lack, with its present state.
    async fn store(&self, ends: &impl PackedEnds, life: &NumberedLife, news: News) -> Storing {
        let (began, captured_at) = ends.now();
        let found = ends.session(life.session()).await.filter(|found| {
            (found.row.created_at, found.generation) == (life.life.created_at, life.generation)
        });
        let Some(session) = found else {
            // The packs of an expired session stay until it is deleted: it may return.
            return if is_deleted(ends, life).await { Storing::Covered } else { Storing::Failed };
        };
        let (life, last) = (session.numbered_life(), session.row.last_seq);
        let packed = progress(&session).packed.seq;
        let (mut base, mut written) = (progress(&session).stored, None);
        if !news.is_in_packs() && session.progress.is_some() && base.seq == last {
            return Storing::Covered;
        }
        // Another node has begun the history earlier. An adoption covers the packs.
        let is_begun =
            session.progress.is_some_and(|it| it.stored.seq < base.seq && base.seq < it.packed.seq);
        if is_begun || !self.is_unmarked(ends, &life).await {
            return Storing::Failed;
        }
        for _ in 0..OBJECTS_PER_TURN {
            let Some(lines) = read_with_overlap(ends, &session, base.seq).await else { break };
            // Forks may still need the originals of a new redaction, which this object would hide.
            // Meanwhile the session is unavailable.
            let is_news = |line: &Line| line.is_redacted() && !session.redacted.contains(line.seq);
            if lines.iter().any(is_news) && ends.session(life.session()).await.is_none() {
                break;
            }
            let is_last = lines.last().is_none_or(|line| line.seq == last);
            let state = State::of(&session);
            let state = if is_last { state } else { state.without_record() };
            // Events that a pack has were counted with it.
            let new = lines.iter().filter(|line| base.seq.max(packed) < line.seq);
            let sizes: Vec<usize> = new.map(|line| line.json.len()).collect();
            let part = Part { life: life.clone(), state, captured_at, base, lines, marks: None };
            let asked = ends.now().0;
            let put = ends.run(PackedJob::PutObject(Box::new(part))).await;
            if !sizes.is_empty() {
                let tenant = &session.row.creator.tenant_id;
                ends.count(tenant, &sizes, put.is_some(), ends.now().0 - asked);
            }
            match put {
                Some(PackedOutcome::Stored(name)) => (base, written) = (name.end, Some(name.end)),
                Some(_) | None => break,
            }
            // The other sessions' marks and later objects wait for this turn.
            if is_last || began + self.pace.interval <= ends.now().0 {
                break;
            }
        }
        if began + self.pace.late <= ends.now().0 && is_deleted(ends, &life).await {
            return Storing::Covered;
        }
        match written {
            Some(end) if end.seq == last => Storing::Stored(mark(&life, end, true)),
            Some(end) => Storing::Cut(mark(&life, end, true)),
            None => Storing::Failed,
        }
    }

    /// Returns whether more orphans wait.
    async fn adopt_orphans(&self, ends: &impl PackedEnds) -> bool {
        let (now, wall) = ends.now();
        if now < self.adopt_at.get() {
            return false;
        }
        let age = u64::try_from(self.pace.orphan_age().as_micros()).unwrap_or(u64::MAX);
        let outcome = ends.run(PackedJob::Adopt { now: wall, age }).await;
        self.adopt_at.set(ends.now().0 + self.pace.age / 2);
        let Some(PackedOutcome::Adopted(adopted)) = outcome else { return false };
        // The cluster has no mark of the objects that the adoption wrote.
        adopted
            .lives
            .into_iter()
            .for_each(|life| self.waiting.borrow_mut().hurry(life, now, false));
        if adopted.has_more {
            self.adopt_at.set(now);
        }
        adopted.has_more
    }
}

/// How the turn of a session has ended.
enum Storing {
    /// Its objects or its deletion mark cover the packs already.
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

fn mark(life: &NumberedLife, point: Point, is_stored: bool) -> PackedMark {
    PackedMark { session: life.session().clone(), life: life.number, point, is_stored }
}

/// The marks name an archive, so they wait for a check that the writes have reached that one.
async fn confirm_and_mark(ends: &impl PackedEnds, marks: Vec<PackedMark>) -> bool {
    marks.is_empty() || (ends.run(PackedJob::Confirm).await.is_some() && ends.mark(marks).await)
}

async fn is_deleted(ends: &impl PackedEnds, life: &NumberedLife) -> bool {
    let outcome = ends.run(PackedJob::EraseIfDeleted(life.clone())).await;
    matches!(outcome, Some(PackedOutcome::IsDeleted(true)))
}

/// The events after a seq, up to the end of the session's state or to the size of a part.
async fn read(ends: &impl PackedEnds, session: &UnarchivedRow, after: Seq) -> Option<Vec<Line>> {
    let (row, mut lines) = (&session.row, Vec::new());
    let (mut cursor, mut bytes) = (after, 0);
    while cursor < row.last_seq && bytes < ARCHIVE_PART_BYTES {
        let left = u32::try_from(row.last_seq.0 - cursor.0).unwrap_or(u32::MAX);
        let page = EventsPage { session: row.id.clone(), cursor, limit: left.min(PAGE_LIMIT_MAX) };
        let events = ends.read(&row.life(), session.kind, page).await?;
        events.first().filter(|event| event.seq == cursor.next())?;
        for Event { seq, json, .. } in events {
            (cursor, bytes) = (seq, bytes + json.len());
            lines.push(Line::of_event(seq, json));
        }
    }
    Some(lines)
}

/// The same, after enough earlier events that the object alone opens the chat.
async fn read_with_overlap(
    ends: &impl PackedEnds,
    session: &UnarchivedRow,
    after: Seq,
) -> Option<Vec<Line>> {
    let mut lines = read(ends, session, after).await?;
    let lacking = ARCHIVE_OVERLAP_EVENTS.saturating_sub(lines.len()) as u64;
    let cursor = Seq(after.0.saturating_sub(lacking)).max(session.elsewhere);
    let is_last = lines.last().is_none_or(|line| line.seq == session.row.last_seq);
    if cursor < after && is_last {
        let limit = u32::try_from(after.0 - cursor.0).expect("it is at most the overlap");
        let page = EventsPage { session: session.row.id.clone(), cursor, limit };
        // The object is complete without them.
        let earlier = ends.read(&session.row.life(), session.kind, page).await.unwrap_or_default();
        if earlier.last().is_some_and(|event| event.seq == after) {
            let earlier = earlier.into_iter().map(|it| Line::of_event(it.seq, it.json)).collect();
            lines.splice(..0, part::overlap(earlier));
        }
    }
    Some(lines)
}

/// Does some work for each item, for several items at a time.
async fn each<T>(items: VecDeque<T>, work: impl AsyncFn(T)) {
    let (workers, items) = (REQUESTS_AT_ONCE.min(items.len()), RefCell::new(items));
    let worker = async || loop {
        let Some(item) = items.borrow_mut().pop_front() else { break };
        work(item).await;
    };
    join_all((0..workers).map(|_| worker())).await;
}

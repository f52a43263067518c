//! A node's archiver: it copies events of the groups that its shards lead, reports how far, and
//! reads events that have left the disks. The shipped code decides what is copied, how it is
//! stored, and what counts as equal.

pub(crate) mod owning;
pub(crate) mod packing;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use model::api::{Event, EventsPage, Reply, SessionRow, Unarchived, UnarchivedRow};
use model::archived::{Forget, Point};
use model::ask::{ContextQuery, Query};
use model::context::Kind;
use model::ending::{LifeMark, NumberedLife, mark_archived};
use model::history::ContextState;
use model::ids::{ArchiveId, GroupId, Placement, Seq, SessionId};
use model::life::Life;
use model::limits::ARCHIVE_OBJECT_EVENTS;
use model::redaction::TextStep;
use objects::bucket::{Bucket, Listing, Object, Only, Put};
use objects::event::Line;
use objects::keys::object_start;
use objects::packed::packs::PackWatch;
use objects::record::RecordDocument;
use objects::redaction::{RecentRedactions, Redactions};
use objects::store::{Identity, Layout, Store, Trouble};
use objects::{Objects, chunk, comparing, copying, forgetting, redacting};
use shard::effect::{
    ArchiveCompare, ArchiveForget, ArchiveRead, Compared, Completion, EvictionOrder,
};

use crate::base::dice::Dice;
use crate::base::marks;
use crate::base::queue::{MILLI, SECOND};
use crate::machines::archive_store::{Asked, Given};
use crate::machines::tasks::{Desk, Word};

/// Tries for one job.
const TRIES: u32 = 5;
/// Microseconds for which the archive's identity is trusted without a new check.
pub(crate) const RECHECK: u64 = 200 * MILLI;
/// Maximum number of sessions for one query.
const SESSIONS: u32 = 8;
/// Lives of reused ids that are read again, and the microseconds between two such reads.
const LIVES_READ: usize = 4;
const LIFE_READ_INTERVAL: u64 = 50 * MILLI;
/// Microseconds between two sweeps for what late writers have left.
const SWEEP_INTERVAL: u64 = 3 * SECOND;

#[derive(Debug)]
pub(crate) struct Archiver {
    desk: Desk,
    objects: Objects<Way>,
    /// The archive's identity, as it was last found.
    known: Cell<Option<Identity>>,
    is_fresh: Cell<bool>,
    placement: Placement,
    /// The most doublings of the run. Marks of sessions that are in one group even then are sent
    /// together.
    doublings: u8,
    /// Sessions that are being written: one job at a time.
    busy: RefCell<BTreeSet<SessionId>>,
    /// The number of deletions of each id that are in progress. They share a turn.
    forgetting: RefCell<BTreeMap<SessionId, u32>>,
    /// Deleted sessions, of which nothing is written.
    deleted: RefCell<BTreeSet<NumberedLife>>,
    redacted: RefCell<RecentRedactions>,
    /// The last lives of reused ids that it wrote, each with its archive and its first event.
    written: RefCell<VecDeque<(ArchiveId, NumberedLife, Line)>>,
    /// Whether the node knows that all nodes speak protocol 5.
    is_upgraded: Cell<bool>,
    /// Packs that are being written.
    packing: Cell<u32>,
    /// `None` while a deletion is listing the packs.
    packs: RefCell<Option<PackWatch>>,
    /// The last marks that it had replicated for a packed archive.
    promised: RefCell<VecDeque<(NumberedLife, Seq)>>,
    /// `None` unless the run has a second cluster.
    owning: Option<owning::Owning>,
}

/// The turn of one job of a session.
struct Turn<'a>(&'a Archiver, SessionId);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.busy.borrow_mut().remove(&self.1);
    }
}

/// The connection to the store.
#[derive(Debug)]
pub(crate) struct Way {
    pub(crate) desk: Desk,
    /// Seeded when the process starts.
    pub(crate) randoms: RefCell<Dice>,
}

impl Bucket for Way {
    async fn get(&self, key: &str) -> Result<Option<Object>, Trouble> {
        Ok(self.desk.store(Asked::Get(key.to_owned())).await?.object())
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> Result<Put, Trouble> {
        match self.desk.store(Asked::Put(key.to_owned(), body, only.clone())).await? {
            Given::Put(put) => Ok(put),
            other => unreachable!("an object was written, not {other:?}"),
        }
    }

    async fn delete(&self, key: &str) -> Result<(), Trouble> {
        self.desk.store(Asked::Delete(key.to_owned())).await.map(|_| ())
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> Result<Listing, Trouble> {
        let asked = Asked::List(prefix.to_owned(), after.map(str::to_owned));
        Ok(self.desk.store(asked).await?.names())
    }

    async fn pause(&self, failed: u32) {
        self.desk.rest(50 * MILLI * u64::from(failed)).await;
    }

    fn clock(&self) -> Duration {
        self.desk.now().0
    }

    fn random(&self) -> u64 {
        self.randoms.borrow_mut().bits()
    }
}

impl Archiver {
    /// Makes the archiver of a starting process.
    pub(crate) fn new(
        desk: Desk,
        placement: Placement,
        doublings: u8,
        randoms: Dice,
        owning: Option<owning::Owning>,
    ) -> Rc<Archiver> {
        let way = Way { desk: desk.clone(), randoms: RefCell::new(randoms) };
        let objects = Objects::new(way, 4);
        let (known, is_fresh) = (Cell::new(None), Cell::new(false));
        let (busy, forgetting, deleted, written, is_upgraded, packing, promised) =
            Default::default();
        Rc::new(Archiver {
            desk,
            objects,
            known,
            is_fresh,
            placement,
            doublings,
            busy,
            forgetting,
            deleted,
            redacted: RefCell::default(),
            written,
            is_upgraded,
            packing,
            packs: RefCell::new(Some(PackWatch::default())),
            promised,
            owning,
        })
    }

    pub(crate) fn upgrade(&self) {
        self.is_upgraded.set(true);
        self.objects.upgrade();
    }

    /// Erases what late writers have left, repeatedly.
    pub(crate) async fn sweep(self: Rc<Archiver>) {
        let mut after: Option<String> = None;
        loop {
            if after.is_none() {
                self.desk.rest(SWEEP_INTERVAL).await;
            }
            if self.is_upgraded.get() {
                let now = self.desk.now().1;
                let sweep = async |_| redacting::sweep(&self.objects, now, after.as_deref()).await;
                let next = self.change(sweep).await;
                after = next.unwrap_or_default();
            }
        }
    }

    /// Checks the archive's identity repeatedly.
    pub(crate) async fn watch(self: Rc<Archiver>) {
        loop {
            self.is_fresh.set(false);
            // An error is reported by the next job that needs the archive.
            let _found = self.identity().await;
            let _owned = self.ownership(RECHECK / 2).await;
            self.desk.rest(RECHECK).await;
        }
    }

    /// Copies what a shard leads, repeatedly.
    pub(crate) async fn copy_all(self: Rc<Archiver>, shard: u32, interval: u64) {
        loop {
            self.desk.rest(interval).await;
            let Some(Identity { id, layout: Layout::V1, .. }) = self.known.get() else { continue };
            let mut round = copying::Round::default();
            while !round.is_over() {
                let ask = Query::Unarchived(Unarchived { archive: id, limit: SESSIONS }).into();
                let Reply::Unarchived(page) = self.desk.shard(shard, ask).await else { break };
                self.copy_page(shard, id, round.take(*page)).await;
            }
        }
    }

    async fn copy_page(&self, shard: u32, archive: ArchiveId, rows: Vec<UnarchivedRow>) {
        let mut marks: BTreeMap<GroupId, Vec<LifeMark>> = BTreeMap::new();
        for row in copying::in_turns(rows) {
            let (session, life) = (row.row.id.clone(), row.life);
            let ends = Ends { archiver: self, shard };
            if let Some(Seq(seq)) = copying::copy(&ends, archive, row).await {
                let group = self.placement.group_after(session.as_str(), self.doublings);
                marks.entry(group).or_default().push(LifeMark { session, life, seq });
            }
        }
        for marks in marks.into_values() {
            let _noted = self.desk.shard(shard, mark_archived(archive, marks).into()).await;
        }
    }

    /// Reads lives while their ids are erased and used again, as a node does that was restored from
    /// a backup. A read may fail, but must not return an event of another life.
    pub(crate) async fn read_earlier_lives(self: Rc<Archiver>) {
        for turn in 0_usize.. {
            self.desk.rest(LIFE_READ_INTERVAL).await;
            let next = self.written.borrow().get(turn % LIVES_READ).cloned();
            let Some((archive, life, line)) = next else { continue };
            if let Ok(events) = self.read_events(archive, (&life, None), (line.seq, line.seq)).await
            {
                let found = Line::of_event(events[0].seq, events[0].json.clone());
                let is_same = chunk::first_missing(&[found], &[line]).is_none();
                assert!(is_same, "{life:?} has the event of another life");
            }
        }
    }

    fn note_written(&self, archive: ArchiveId, life: NumberedLife, first: &Line) {
        let mut written = self.written.borrow_mut();
        let is_reused = life.session().as_str().starts_with(marks::NAME);
        if is_reused && written.iter().all(|(_, known, _)| *known != life) {
            written.push_front((archive, life, first.clone()));
            written.truncate(LIVES_READ);
        }
    }

    /// Evicts archived events when the disks hold too much.
    pub(crate) async fn make_room(self: Rc<Archiver>, interval: u64) {
        loop {
            self.desk.rest(interval).await;
            let bytes = self.desk.excess().await;
            let Some(Identity { id, layout, .. }) = self.known.get().filter(|_| 0 < bytes) else {
                continue;
            };
            let shards = self.placement.shards();
            let order = EvictionOrder {
                archive: id,
                bytes: bytes.div_ceil(u64::from(shards)),
                has_tails: layout != Layout::V1,
            };
            (0..shards).for_each(|shard| self.desk.tell(shard, Word::Evict(order)));
        }
    }

    /// Reads events for a shard that only the archive has.
    pub(crate) async fn read(self: Rc<Archiver>, shard: u32, ask: ArchiveRead) {
        let ArchiveRead { read, archive, life, stored, first, last } = ask;
        let result = self.read_events(archive, (&life, stored), (first, last)).await;
        let result = result.map_err(|trouble| trouble.to_string());
        self.desk.tell(shard, Word::Done(Completion::ArchiveRead { read, result }));
    }

    async fn read_events(
        &self,
        archive: ArchiveId,
        (life, stored): (&NumberedLife, Option<Point>),
        (first, last): (Seq, Seq),
    ) -> Result<Vec<Event>, Trouble> {
        let last = last.min(Seq(object_start(first).0 + ARCHIVE_OBJECT_EVENTS - 1));
        self.must_be(archive).await?;
        let read = async |_| self.objects.read(life, stored, first, last).await;
        let found = self.attempts(read).await?;
        self.must_have_been(archive).await?;
        let mut found = chunk::run_around(found, first);
        found.retain(|line| first <= line.seq && line.seq <= last);
        if found.is_empty() {
            return Err(Trouble::Broken(format!("the archive lacks event {first}")));
        }
        Ok(found.into_iter().map(|Line { seq, json }| Event::new(seq, json)).collect())
    }

    async fn turn(&self, session: &SessionId) -> Turn<'_> {
        while !self.busy.borrow_mut().insert(session.clone()) {
            self.desk.rest(MILLI).await;
        }
        while self.forgetting.borrow().get(session).is_some_and(|count| 0 < *count) {
            self.desk.rest(MILLI).await;
        }
        Turn(self, session.clone())
    }

    fn redactions(&self, life: &NumberedLife) -> Redactions {
        self.redacted.borrow().of(life)
    }

    /// Writes nothing more of a deleted session or redacted text, and takes a step of its erasure.
    pub(crate) async fn forget(self: Rc<Archiver>, shard: u32, ask: ArchiveForget) {
        let ArchiveForget { number, life, what } = ask;
        let asked = self.desk.now().0;
        if let Forget::Text { redactions, .. } = &what {
            let _turn = self.turn(life.session()).await;
            redactions.iter().for_each(|it| self.redacted.borrow_mut().add(&life, *it, asked));
            while 0 < self.packing.get() {
                self.desk.rest(MILLI).await;
            }
            let is_done = self.take_step(&life, what, asked).await == Ok(true);
            return self
                .desk
                .tell(shard, Word::Done(Completion::ArchiveForgot { number, is_done }));
        }
        while self.busy.borrow().contains(life.session()) {
            self.desk.rest(MILLI).await;
        }
        *self.forgetting.borrow_mut().entry(life.session().clone()).or_default() += 1;
        self.deleted.borrow_mut().insert(life.clone());
        while 0 < self.packing.get() {
            self.desk.rest(MILLI).await;
        }
        let is_done = self.take_step(&life, what, asked).await == Ok(true);
        self.forgetting.borrow_mut().entry(life.session().clone()).and_modify(|count| *count -= 1);
        self.desk.tell(shard, Word::Done(Completion::ArchiveForgot { number, is_done }));
    }

    async fn take_step(
        &self,
        life: &NumberedLife,
        what: Forget,
        asked: Duration,
    ) -> Result<bool, Trouble> {
        let Some(archive) = what.archive() else { return Ok(true) };
        self.must_be(archive).await?;
        if let Forget::All { deleted_at: Some(_), waited_micros, .. }
        | Forget::Text { step: TextStep::All { waited_micros, .. }, .. } = what
            && !self
                .are_packs_gone(asked.saturating_sub(Duration::from_micros(waited_micros)))
                .await?
        {
            return Ok(false);
        }
        self.change(async |_| forgetting::forget(&self.objects, life, what.clone()).await).await?;
        Ok(true)
    }

    /// Runs a write of the layout `v1`, after the session's earlier jobs.
    async fn in_turn<T>(
        &self,
        life: &NumberedLife,
        write: impl AsyncFn(ArchiveId) -> Result<T, Trouble>,
    ) -> Option<T> {
        let _turn = self.turn(life.session()).await;
        if self.deleted.borrow().contains(life) {
            return None;
        }
        match self.change(&write).await {
            Err(Trouble::Conflict(_)) if self.is_upgraded.get() => {
                let erase = async |_| forgetting::erase_marked(&self.objects, life.session()).await;
                self.change(erase).await.ok()?;
                self.change(&write).await.ok()
            }
            written => written.ok(),
        }
    }

    /// Compares events that a shard wants to evict with the archive's.
    pub(crate) async fn compare(self: Rc<Archiver>, shard: u32, ask: ArchiveCompare) {
        let ArchiveCompare { number, archive, life, stored, events } = ask;
        let lines = lines(events);
        let compared = async {
            self.must_be(archive).await?;
            let compare =
                async |_| comparing::first_to_keep(&self.objects, &life, stored, &lines).await;
            let kept = self.attempts(compare).await?;
            self.must_have_been(archive).await?;
            self.must_own().await.map(|()| kept)
        };
        let outcome = match compared.await {
            Ok(None) => Compared::Same,
            Ok(Some(_)) => Compared::Different,
            Err(_) => Compared::Unavailable,
        };
        self.desk.tell(shard, Word::Done(Completion::ArchiveCompared { number, outcome }));
    }

    /// Checks the identity again, since another archive may have replaced this one.
    async fn must_have_been(&self, archive: ArchiveId) -> Result<(), Trouble> {
        self.is_fresh.set(false);
        self.must_be(archive).await
    }

    async fn must_be(&self, archive: ArchiveId) -> Result<(), Trouble> {
        if self.identity().await?.id == archive {
            return Ok(());
        }
        Err(Trouble::Broken("it is another archive".to_owned()))
    }

    async fn attempts<T>(
        &self,
        work: impl AsyncFn(ArchiveId) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let mut failed = 0;
        loop {
            let done = match self.identity().await {
                Ok(identity) => work(identity.id).await,
                Err(trouble) => Err(trouble),
            };
            failed += 1;
            match done {
                Err(Trouble::Vanished(_)) if failed < TRIES => self.is_fresh.set(false),
                Err(Trouble::Passing(_)) if failed < TRIES => {}
                done => return done,
            }
            self.desk.rest(50 * MILLI * u64::from(failed)).await;
        }
    }

    async fn identity(&self) -> Result<Identity, Trouble> {
        if let Some(known) = self.known.get().filter(|_| self.is_fresh.get()) {
            return Ok(known);
        }
        let found = self.objects.identify(self.known.get()).await?;
        self.known.set(Some(found));
        self.is_fresh.set(true);
        Ok(found)
    }
}

/// Connects a shard with the archive.
struct Ends<'a> {
    archiver: &'a Archiver,
    shard: u32,
}

impl copying::Ends for Ends<'_> {
    async fn read(&self, life: &Life, kind: Option<Kind>, page: EventsPage) -> Option<Vec<Event>> {
        let query = match kind {
            None => Query::Events(page),
            Some(kind) => Query::Context(ContextQuery::Messages(kind, page)),
        };
        match self.archiver.desk.shard(self.shard, life.ask(query)).await {
            Reply::Events { events, .. } => Some(events),
            _ => None,
        }
    }

    async fn write_session(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        context: Option<Box<ContextState>>,
    ) -> bool {
        let write = async |_| match context.clone() {
            Some(mut state) => {
                let redactions = self.archiver.redactions(life);
                redactions.after_state(row.last_seq, row.updated_at).mask_window(&mut state.window);
                self.archiver.objects.write_context(life, row, &state).await
            }
            None => self.archiver.objects.write_session(life, row).await,
        };
        self.archiver.in_turn(life, write).await.is_some()
    }

    async fn write(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        events: Vec<Event>,
    ) -> Option<(ArchiveId, Seq)> {
        let lines = lines(events);
        let write = async |id| {
            let mut lines = lines.clone();
            self.archiver.redactions(life).mask(&mut lines);
            Ok((id, self.archiver.objects.write(life, row, &lines).await?.last))
        };
        let (archive, last) = self.archiver.in_turn(life, write).await?;
        if lines[0].seq <= last {
            self.archiver.note_written(archive, life.clone(), &lines[0]);
        }
        Some((archive, last))
    }

    async fn end_turn(&self, life: &NumberedLife, record: Option<RecordDocument>) -> bool {
        let end = async |_| {
            let record =
                record.as_ref().filter(|it| !it.is_before(&self.archiver.redactions(life)));
            forgetting::end_turn(&self.archiver.objects, life, record).await
        };
        !self.archiver.is_upgraded.get() || self.archiver.in_turn(life, end).await.is_some()
    }
}

fn lines(events: Vec<Event>) -> Vec<Line> {
    events.into_iter().map(|event| Line::of_event(event.seq, event.json)).collect()
}

/// Microseconds between two checks of the disks.
pub(crate) const DISK_CHECK_INTERVAL: u64 = SECOND;

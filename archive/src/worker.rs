//! Runs jobs on the archiver's thread, with retries and a read cache, and updates the archive's
//! status.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt};
use model::api::{Event, SessionRow};
use model::config::ArchiveSettings;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Seq, SessionId};
use model::limits::{
    ARCHIVE_COMPARES_AT_ONCE, ARCHIVE_READ_EVENTS_MAX, ARCHIVE_READ_SECONDS, ARCHIVE_READS_AT_ONCE,
    ARCHIVE_WRITES_AT_ONCE, PAGE_BYTES_MAX,
};
use model::metric::Metric;
use objects::store::{Identity, Store, Stored, Trouble};
use tokio::sync::{Mutex, Semaphore};

use crate::any_store::AnyStore;
use crate::cache::ReadCache;
use crate::deleted::DeletedSessions;
use crate::event::Line;
use crate::job::{Job, JobOutcome};
use crate::status::{ArchiveOperation, StatusBoard};
use crate::{chunk, keys, retry};

/// Attempts of one job, while the archive is considered available.
const TRIES: u32 = 5;
/// The number of locks that sessions share by hash. Jobs of one session run one after another.
const TURNS: usize = 256;
/// Objects that one read fetches concurrently, if they are small.
const OBJECTS_AHEAD: usize = 4;
/// Larger objects are fetched one by one.
const SMALL_OBJECT_BYTES: usize = 1024 * 1024;
/// Why nothing more of a session is written.
const DELETED: &str = "the session was deleted";

#[derive(Debug)]
pub(crate) struct Worker {
    store: AnyStore,
    board: Arc<StatusBoard>,
    cache: RefCell<ReadCache>,
    deleted: RefCell<DeletedSessions>,
    known: RefCell<Known>,
    /// Held while the archive's identity is read.
    identifying: Mutex<()>,
    turns: Vec<Mutex<()>>,
    /// Objects share these in the same way: concurrent readers of an object cause one request.
    reading: Vec<Mutex<()>>,
    writes: Semaphore,
    reads: Semaphore,
    reads_ahead: Semaphore,
    compares: Semaphore,
}

/// The known identity of the archive.
#[derive(Debug, Default)]
struct Known {
    identity: Option<Identity>,
    looked: Option<Instant>,
    /// The last check failed: the error, the number of failures in a row, and when to check again.
    failed: Option<(Trouble, u32, Instant)>,
}

impl Worker {
    pub(crate) fn new(
        store: AnyStore,
        settings: &ArchiveSettings,
        board: Arc<StatusBoard>,
    ) -> Worker {
        Worker {
            store,
            board,
            cache: RefCell::new(ReadCache::new(settings.read_cache)),
            deleted: RefCell::default(),
            known: RefCell::default(),
            identifying: Mutex::new(()),
            turns: (0..TURNS).map(|_| Mutex::new(())).collect(),
            reading: (0..TURNS).map(|_| Mutex::new(())).collect(),
            writes: Semaphore::new(ARCHIVE_WRITES_AT_ONCE),
            reads: Semaphore::new(ARCHIVE_READS_AT_ONCE),
            reads_ahead: Semaphore::new(ARCHIVE_READS_AT_ONCE),
            compares: Semaphore::new(ARCHIVE_COMPARES_AT_ONCE),
        }
    }

    /// Checks the archive at once and then periodically, so that the status is current even without
    /// jobs.
    pub(crate) async fn watch(&self) {
        loop {
            // The attempt itself logs failures.
            let _ = self.attempts(ArchiveOperation::Identify, async |_| Ok(())).await;
            self.board.measure_renewal();
            tokio::time::sleep(self.store.recheck().max(Duration::from_secs(5))).await;
        }
    }

    /// Evicts old entries from the cache periodically.
    pub(crate) async fn clean(&self, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            self.cache.borrow_mut().clean();
        }
    }

    pub(crate) async fn perform(&self, job: Job) -> JobOutcome {
        let done = match job {
            Job::Write { row, number, first, events } => {
                let seqs = (first.0..).map(Seq);
                let lines: Vec<Line> =
                    seqs.zip(events).map(|(seq, json)| Line::of_event(seq, json)).collect();
                assert!(!lines.is_empty(), "a write has events");
                self.write(&row, number, &lines).await
            }
            Job::Session { row, number, context } => {
                let life = NumberedLife::of(&row, number);
                let _turn = self.turn(&row.id).lock().await;
                if self.deleted.borrow().has(&life) {
                    return JobOutcome::Unavailable(DELETED.to_owned());
                }
                let _permit = self.writes.acquire().await;
                let write = async |_| match &context {
                    Some(context) => self.store.write_context(&row, number, context).await,
                    None => self.store.write_session(&row, number).await,
                };
                let written = self.attempts(ArchiveOperation::Write, write).await;
                self.report_conflict(&life, written.as_ref().err());
                written.map(|()| JobOutcome::SessionWritten)
            }
            Job::Read { archive, life, first, last, .. } => {
                let timeout = Duration::from_secs(ARCHIVE_READ_SECONDS);
                let read = async {
                    let _permit = self.reads.acquire().await;
                    self.check_archive(archive).await?;
                    let events = self.read(&life, first, last).await;
                    if matches!(events, Err(Trouble::Conflict(_))) {
                        self.board.differs(&life);
                    }
                    let events = events?;
                    // The archive may have been replaced in the meantime.
                    self.check_archive(archive).await.map(|()| JobOutcome::Events(events))
                };
                tokio::time::timeout(timeout, read).await.unwrap_or_else(|_| {
                    Err(Trouble::Passing("timeout while reading from the archive".to_owned()))
                })
            }
            Job::Compare { archive, life, events } => {
                let _permit = self.compares.acquire().await;
                self.compare(archive, &life, events).await
            }
            Job::Forget { life, archive } => self.forget(&life, archive).await,
        };
        done.unwrap_or_else(|trouble| match trouble {
            Trouble::Conflict(seq) => JobOutcome::Conflict { seq },
            other => JobOutcome::Unavailable(other.to_string()),
        })
    }

    async fn write(
        &self,
        row: &SessionRow,
        number: u64,
        lines: &[Line],
    ) -> Result<JobOutcome, Trouble> {
        let life = NumberedLife::of(row, number);
        let _turn = self.turn(&row.id).lock().await;
        if self.deleted.borrow().has(&life) {
            return Err(Trouble::Broken(DELETED.to_owned()));
        }
        let _permit = self.writes.acquire().await;
        let start = Instant::now();
        let write = async |archive| Ok((archive, self.store.write(row, number, lines).await?));
        let written = self.attempts(ArchiveOperation::Write, write).await;
        let stored = written.as_ref().ok().map(|(_, stored)| *stored);
        count_write(&row.creator.tenant_id, lines, stored, start.elapsed());
        self.report_conflict(&life, written.as_ref().err());
        let (archive, stored) = written?;
        Ok(JobOutcome::Written { archive, last: stored.last })
    }

    /// Refuses all later writes of a deleted session, after those that have begun, and then deletes
    /// what the archive has of it.
    async fn forget(
        &self,
        life: &NumberedLife,
        archive: Option<ArchiveId>,
    ) -> Result<JobOutcome, Trouble> {
        let _turn = self.turn(life.session()).lock().await;
        self.deleted.borrow_mut().add(life.clone());
        self.cache.borrow_mut().forget(life);
        self.board.dismiss(life);
        if archive.is_some() {
            self.check_archive(archive).await?;
            let _permit = self.writes.acquire().await;
            let erase = async |_| self.store.erase(life).await;
            self.attempts(ArchiveOperation::Write, erase).await?;
        }
        Ok(JobOutcome::Forgotten)
    }

    /// Whether the archive, not the cache, holds exactly these events.
    async fn compare(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
        events: Vec<Event>,
    ) -> Result<JobOutcome, Trouble> {
        self.check_archive(Some(archive)).await?;
        let lines: Vec<Line> =
            events.into_iter().map(|event| Line::of_event(event.seq, event.json)).collect();
        for some in
            lines.chunk_by(|one, next| keys::object_start(one.seq) == keys::object_start(next.seq))
        {
            let found = match self.read_whole(life, some[0].seq, some[some.len() - 1].seq).await {
                // Other sessions can still be evicted.
                Err(Trouble::Conflict(_) | Trouble::Broken(_)) => Vec::new(),
                found => found?,
            };
            if let Some(other) = chunk::first_missing(&found, some) {
                self.board.differs(life);
                return Err(Trouble::Conflict(other.seq));
            }
        }
        // The disk copies will be deleted for good, so the events must be in this archive.
        self.confirm_archive(archive).await?;
        Ok(JobOutcome::Same)
    }

    /// Reads events of the same 256 with as many reads as needed: each may return only a part.
    async fn read_whole(
        &self,
        life: &NumberedLife,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        let (mut found, mut next): (Vec<Line>, Seq) = (Vec::new(), first);
        loop {
            let read = async |_| self.store.read(&life.life, next, last).await;
            let some = self.attempts(ArchiveOperation::Read, read).await?;
            found.extend(some.into_iter().filter(|line| next <= line.seq));
            match found.last().map(|line| line.seq.next()) {
                Some(after) if next < after && after <= last => next = after,
                Some(_) | None => return Ok(found),
            }
        }
    }

    /// Events that were evicted to one archive are in no other.
    async fn check_archive(&self, archive: Option<ArchiveId>) -> Result<(), Trouble> {
        let Some(archive) = archive else { return Ok(()) };
        let found = self.identity().await?.id;
        if found == archive {
            return Ok(());
        }
        Err(Trouble::Broken(format!("the events are in archive {archive}; this one is {found}")))
    }

    /// Reads the following objects into the cache, some of them concurrently, unless there are many
    /// such reads already.
    pub(crate) async fn read_ahead(&self, life: &NumberedLife, after: Seq, last: Seq) {
        let Ok(_place) = self.reads_ahead.try_acquire() else { return };
        let reads = later_objects(after, last)
            .take(OBJECTS_AHEAD)
            .map(|start| self.read_chunk(life, start, last.min(keys::object_end(start))));
        // A later read reports the error.
        stream::iter(reads).buffer_unordered(OBJECTS_AHEAD).for_each(async |_| {}).await;
    }

    fn report_conflict(&self, life: &NumberedLife, trouble: Option<&Trouble>) {
        match trouble {
            None => self.board.conflicts(life, false),
            Some(Trouble::Conflict(_)) => self.board.conflicts(life, true),
            Some(Trouble::Broken(why)) => self.board.rejects(life, why),
            Some(
                Trouble::Passing(_)
                | Trouble::Throttled(_)
                | Trouble::Lasting(_)
                | Trouble::Vanished(_),
            ) => {}
        }
    }

    async fn read(
        &self,
        life: &NumberedLife,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Event>, Trouble> {
        assert!(1 <= first.0 && first <= last, "a read has a valid range");
        let last = last.min(Seq(first.0 + ARCHIVE_READ_EVENTS_MAX - 1));
        let chunk_last = |first: Seq| last.min(keys::object_end(first));
        let mut page = Page::default();
        let lines = self.read_chunk(life, first, chunk_last(first)).await?;
        let small = lines.iter().map(|line| line.json.len()).sum::<usize>() <= SMALL_OBJECT_BYTES;
        let mut more = page.take(lines);
        let others =
            later_objects(first, last).map(|start| self.read_chunk(life, start, chunk_last(start)));
        let mut others =
            std::pin::pin!(stream::iter(others).buffered(if small { OBJECTS_AHEAD } else { 1 }));
        while more && page.next().is_some_and(|next| next <= last) {
            let Some(lines) = others.next().await else { break };
            // Events that were read already are returned in spite of the error.
            let Ok(lines) = lines else { break };
            more = page.take(lines);
        }
        Ok(page.events)
    }

    /// Events of the same 256, from `first` to `last` or to the first gap; at least one.
    async fn read_chunk(
        &self,
        life: &NumberedLife,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        let start = keys::object_start(first);
        // A read-ahead and a read of the same object cause one request.
        let _one = self.reading[place_of(&(life, start.0))].lock().await;
        let mut lines = self.cache.borrow_mut().get(life, start);
        let here =
            |lines: &[Line], seq: Seq| lines.binary_search_by_key(&seq, |line| line.seq).is_ok();
        let hit = here(&lines, first) && here(&lines, last);
        let result = if hit { "hit" } else { "miss" };
        metrics::counter!(Metric::ArchiveReadCacheLookups.name(), "result" => result).increment(1);
        if !hit {
            let from = if here(&lines, first) { lines[lines.len() - 1].seq.next() } else { first };
            let read = async |archive| {
                let found = self.store.read(&life.life, from, last).await?;
                self.confirm_archive(archive).await.map(|()| found)
            };
            let found = self.attempts(ArchiveOperation::Read, read).await?;
            if let Some(found_first) = found.first().map(|line| line.seq) {
                lines.truncate(lines.partition_point(|line| line.seq < found_first));
                lines.extend(found);
            }
            lines = chunk::run_around(lines, first);
            if lines.is_empty() {
                let session = life.session();
                let text = format!("the archive lacks event {first} of session {session}");
                return Err(Trouble::Broken(text));
            }
            self.cache.borrow_mut().put(life, start, &lines);
        }
        lines.retain(|line| first <= line.seq && line.seq <= last);
        Ok(lines)
    }

    /// Runs an operation, with retries if it may succeed later, and updates the status.
    async fn attempts<T>(
        &self,
        operation: ArchiveOperation,
        work: impl AsyncFn(ArchiveId) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        // Without retries while the archive is unavailable, so that the queue does not block.
        let tries = if self.board.is_down() { 1 } else { TRIES };
        let mut failed = 0;
        loop {
            let (tried, done) = match self.identity().await {
                Ok(identity) => {
                    self.board.works(ArchiveOperation::Identify);
                    (operation, work(identity.id).await)
                }
                Err(trouble) => (ArchiveOperation::Identify, Err(trouble)),
            };
            failed += 1;
            match done {
                Ok(value) => {
                    self.board.works(tried);
                    return Ok(value);
                }
                Err(trouble @ (Trouble::Conflict(_) | Trouble::Broken(_))) => {
                    self.board.works(tried);
                    return Err(trouble);
                }
                Err(trouble @ Trouble::Throttled(_)) => {
                    self.board.throttles(tried, &trouble.to_string());
                    return Err(trouble);
                }
                Err(Trouble::Vanished(_)) if failed < TRIES => {
                    self.known.borrow_mut().looked = None
                }
                Err(Trouble::Passing(_)) if failed < tries => {}
                Err(trouble) => {
                    self.board.fails(tried, &trouble.to_string());
                    return Err(trouble);
                }
            }
            tokio::time::sleep(retry::wait(failed)).await;
        }
    }

    /// The archive's identity, checked again if the last check is too old.
    async fn identity(&self) -> Result<Identity, Trouble> {
        let now = Instant::now();
        self.identity_since(now.checked_sub(self.store.recheck()).unwrap_or(now)).await
    }

    /// The archive's identity, from a check that began at `since` or later.
    async fn identity_since(&self, since: Instant) -> Result<Identity, Trouble> {
        if let Some(identity) = self.identity_known(since) {
            return identity;
        }
        let _one = self.identifying.lock().await;
        if let Some(identity) = self.identity_known(since) {
            return identity;
        }
        let (before, began) = (self.known.borrow().identity, Instant::now());
        let found = self.store.identify(before).await;
        let mut known = self.known.borrow_mut();
        known.looked = Some(began);
        match &found {
            Ok(identity) => {
                known.failed = None;
                if known.identity.replace(*identity) != Some(*identity) {
                    self.cache.borrow_mut().clear();
                    self.board.is(*identity);
                    self.board.advise(self.store.advice());
                }
            }
            Err(trouble) => {
                let times = known.failed.as_ref().map_or(0, |(_, times, _)| *times) + 1;
                known.failed = Some((trouble.clone(), times, Instant::now() + retry::wait(times)));
            }
        }
        found
    }

    fn identity_known(&self, since: Instant) -> Option<Result<Identity, Trouble>> {
        let known = self.known.borrow();
        if let Some((trouble, _, until)) = &known.failed {
            return (Instant::now() < *until).then(|| Err(trouble.clone()));
        }
        let is_fresh = known.looked.is_some_and(|looked| since <= looked);
        known.identity.filter(|_| is_fresh).map(Ok)
    }

    /// Confirms that the data was read from this archive, which may have been replaced since the
    /// last check.
    async fn confirm_archive(&self, archive: ArchiveId) -> Result<(), Trouble> {
        if self.identity_since(Instant::now()).await?.id == archive {
            return Ok(());
        }
        Err(Trouble::Passing("the archive was replaced during a read".to_owned()))
    }

    fn turn(&self, session: &SessionId) -> &Mutex<()> {
        &self.turns[place_of(&session.as_str())]
    }
}

/// The first seq of each object after the one that holds `seq`, up to `last`.
fn later_objects(seq: Seq, last: Seq) -> impl Iterator<Item = Seq> {
    let next = |seq: &Seq| Some(keys::object_end(*seq).next());
    std::iter::successors(next(&seq), next).take_while(move |start| *start <= last)
}

/// The index of a lock, by hash.
fn place_of(name: &impl Hash) -> usize {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    usize::try_from(hasher.finish() % TURNS as u64).expect("it is small")
}

/// The events of one response, within its limits.
#[derive(Default)]
struct Page {
    events: Vec<Event>,
    bytes: usize,
}

impl Page {
    /// Appends lines that follow without a gap; returns false at the first that does not follow or
    /// fit.
    fn take(&mut self, lines: Vec<Line>) -> bool {
        for Line { seq, json } in lines {
            let follows = self.next().is_none_or(|next| next == seq);
            let fits = self.events.is_empty() || self.bytes + json.len() <= PAGE_BYTES_MAX;
            if !follows || !fits {
                return false;
            }
            self.bytes += json.len();
            self.events.push(Event { seq, json });
        }
        true
    }

    fn next(&self) -> Option<Seq> {
        self.events.last().map(|event| event.seq.next())
    }
}

fn count_write(tenant: &str, lines: &[Line], stored: Option<Stored>, took: Duration) {
    let bytes = |lines: &[Line]| lines.iter().map(|line| line.json.len() as u64).sum::<u64>();
    let rows = lines.len() as u64;
    metrics::counter!(Metric::ArchiveAttempted.name()).increment(rows);
    metrics::counter!(Metric::ArchiveBytesAttempted.name()).increment(bytes(lines));
    metrics::histogram!(Metric::ArchiveFlushDuration.name()).record(took.as_secs_f64() * 1000.0);
    let Some(stored) = stored else { return };
    // New events follow the existing ones.
    let new = &lines[lines.len() - stored.inserted.min(lines.len())..];
    metrics::counter!(Metric::ArchiveInserted.name()).increment(new.len() as u64);
    metrics::counter!(Metric::ArchiveBytesInserted.name()).increment(bytes(new));
    if new.is_empty() {
        return;
    }
    let labels = [("tenant_id", tenant.to_owned())];
    metrics::histogram!(Metric::ArchiveBatchRows.name(), &labels).record(new.len() as f64);
    metrics::histogram!(Metric::ArchiveBatchBytes.name(), &labels).record(bytes(new) as f64);
    let sizes = metrics::histogram!(Metric::ArchiveEventBytes.name(), &labels);
    for line in new {
        sizes.record(line.json.len() as f64);
    }
}

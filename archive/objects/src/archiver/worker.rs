//! Runs operations with locks and retries, and updates the archive's status.

mod checks;
mod erasing;
mod probing;
mod reading;
mod writing;

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures_util::future::join4;
use model::api::Event;
use model::archived::Point;
use model::config::ReadCacheSettings;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Seq, SessionId};
use model::limits::{
    ARCHIVE_COMPARES_AT_ONCE, ARCHIVE_JOBS_BYTES_MAX, ARCHIVE_READS_AT_ONCE, ARCHIVE_WINDOW_OBJECTS,
};
use tokio::sync::{Mutex, RwLock, Semaphore};

use crate::archiver::access::OperationNumber;
use crate::archiver::backend::Backend;
use crate::archiver::cache::ReadCache;
use crate::archiver::clock::{Clock, backoff};
use crate::archiver::comparing;
use crate::archiver::deleted::DeletedSessions;
use crate::archiver::status::{ArchiveOperation, StatusBoard};
use crate::archiver::threads::{Threads, place_of};
use crate::error::{ArchiveError, ArchiveResult, Conflict};
use crate::formats::{Line, RecentRedactions};
use crate::locked::Locked;
use crate::packed::packs::PackWatch;
use crate::store::WriteOutcome;
use crate::store::evidence::Counter;
use checks::{Known, KnownOwner};

/// Attempts of one operation, while the archive is considered available.
const TRIES: u32 = 5;
/// The locks that sessions share by hash, for each thread. Writes of one session run in series.
const TURNS: usize = 256;

#[derive(Debug, Clone, Copy)]
pub struct WorkerSettings {
    /// Whether the worker switches the archive to the layout `packed`.
    pub wants_packed: bool,
    /// The time between two checks of the archive's owner.
    pub check_pause: Duration,
    /// How long the archive's identity is trusted without a new check.
    pub identity_age_max: Duration,
    pub read_cache: ReadCacheSettings,
}

/// A node has one, which all threads of its archiver share.
#[derive(Debug)]
pub struct Worker<S, C> {
    store: Arc<S>,
    clock: C,
    pub(super) settings: WorkerSettings,
    threads: Threads,
    board: Arc<StatusBoard>,
    /// The last read of events that has failed.
    failed_read: Locked<Option<(NumberedLife, Option<Point>, Seq)>>,
    /// One for each thread, since a cache compresses and parses under its lock. The order of locks
    /// is `known`, a cache, and then `deleted` or `redacted`.
    caches: Vec<Locked<ReadCache>>,
    deleted: Locked<DeletedSessions>,
    redacted: Locked<RecentRedactions>,
    known: Locked<Known>,
    /// Held while the archive's identity is read.
    identifying: Mutex<()>,
    owner: Mutex<KnownOwner>,
    packs: Mutex<PackWatch>,
    /// Held while a pack is written, which is the turn of all its sessions.
    packing: RwLock<()>,
    /// Deletions share a turn, since an id may have many deleted incarnations.
    turns: Vec<RwLock<()>>,
    /// Reads that miss the cache share these in the same way.
    reading: Vec<Mutex<()>>,
    writes: Semaphore,
    /// The bytes of the writes that wait or run.
    write_bytes: Semaphore,
    /// Held while a large part is compressed, so that this takes at most one more CPU a thread.
    compressing: Semaphore,
    reads: Semaphore,
    /// The objects of all windows that are in flight.
    window_reads: Semaphore,
    compares: Semaphore,
}

impl<S: Backend, C: Clock> Worker<S, C> {
    pub fn new(
        store: S,
        clock: C,
        settings: WorkerSettings,
        board: Arc<StatusBoard>,
        threads: Threads,
    ) -> Self {
        let count = threads.count();
        let bytes_max = settings.read_cache.bytes_max / count as u64;
        let cache = ReadCacheSettings { bytes_max, ..settings.read_cache };

        Worker {
            writes: Semaphore::new(count * store.writes_at_once()),
            store: Arc::new(store),
            clock,
            settings,
            threads,
            board,
            failed_read: Locked::default(),
            caches: (0..count).map(|_| Locked::new(ReadCache::new(cache))).collect(),
            deleted: Locked::default(),
            redacted: Locked::default(),
            known: Locked::default(),
            identifying: Mutex::new(()),
            owner: Mutex::default(),
            packs: Mutex::default(),
            packing: RwLock::default(),
            turns: (0..count * TURNS).map(|_| RwLock::new(())).collect(),
            reading: (0..count * TURNS).map(|_| Mutex::new(())).collect(),
            write_bytes: Semaphore::new(count * ARCHIVE_JOBS_BYTES_MAX),
            compressing: Semaphore::new(count),
            reads: Semaphore::new(count * ARCHIVE_READS_AT_ONCE),
            window_reads: Semaphore::new(count * 2 * ARCHIVE_WINDOW_OBJECTS),
            compares: Semaphore::new(count * ARCHIVE_COMPARES_AT_ONCE),
        }
    }

    /// Does the periodic work, and never returns.
    pub async fn maintain(&self) {
        let probe = self.probe_while_in_doubt();
        join4(self.watch(), self.repeat_failed_reads(), self.clean_cache(), probe).await;
    }

    pub fn threads(&self) -> Threads {
        self.threads
    }

    pub(super) fn writes_at_once(&self) -> usize {
        self.store.writes_at_once()
    }

    pub fn board(&self) -> &StatusBoard {
        &self.board
    }

    /// The store without locks and retries, for reads that must not change the status.
    pub fn store(&self) -> Arc<S> {
        Arc::clone(&self.store)
    }

    /// Succeeds if the archive, not the cache, holds these events, except for line breaks between
    /// tokens. There must be at least one, in ascending order.
    pub async fn compare(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
        stored: Option<Point>,
        events: Vec<Event>,
    ) -> ArchiveResult<()> {
        let _permit = self.compares.acquire().await;
        self.check_archive(Some(archive)).await?;
        let lines: Vec<Line> =
            events.into_iter().map(|event| Line::of_event(event.seq, event.json)).collect();
        let compare =
            async |_| comparing::first_to_keep(&*self.store, incarnation, stored, &lines).await;
        if let Some(seq) = self.attempt_read((incarnation, stored), lines[0].seq, compare).await? {
            self.report_unreadable(incarnation).await;
            return Err(ArchiveError::Conflict(Conflict::Event(seq)));
        }
        // The disk copies will be deleted for good, so the events must be in this archive.
        self.confirm_archive(archive).await?;
        self.must_own().await
    }

    /// Reads tombstones or lists from whichever archive is in place.
    pub(super) async fn look_up<T>(
        &self,
        read: impl AsyncFn(&S) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        self.attempts(ArchiveOperation::Read, async |_| read(&*self.store).await).await
    }

    /// Reads one archive for a comparison with the node.
    pub(super) async fn inspect<T>(
        &self,
        archive: ArchiveId,
        read: impl AsyncFn(&S) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        let read = async |found| match found == archive {
            true => read(&*self.store).await.map(Some),
            false => Ok(None),
        };
        self.attempts(ArchiveOperation::Reconcile, read).await?.ok_or(ArchiveError::Replaced)
    }

    /// Sets a node's counter if its count is still `known`.
    pub(super) async fn raise_counter(
        &self,
        archive: ArchiveId,
        name: &str,
        known: u64,
        count: u64,
    ) -> ArchiveResult<WriteOutcome> {
        let raise = async |found| {
            if found != archive {
                return Ok(None);
            }
            let owner = self.store.owner().await?;
            let new = Counter { count, archive: archive.0, owner, written_at: self.clock.wall().0 };
            self.store.replace_counter(name, known, &new).await.map(Some)
        };
        self.as_owner(ArchiveOperation::Write, raise).await?.ok_or(ArchiveError::Replaced)
    }

    /// Runs an operation that changes the archive.
    async fn change<T>(
        &self,
        work: impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        self.as_writer(ArchiveOperation::Write, work).await
    }

    async fn as_writer<T>(
        &self,
        operation: ArchiveOperation,
        work: impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        if !self.board.permits(None) {
            return Err(ArchiveError::NotWritable);
        }
        // An attempt may find another archive.
        let permitted = async |archive| match self.board.permits(Some(archive)) {
            true => work(archive).await.map(Some),
            false => Ok(None),
        };
        Box::pin(self.as_owner(operation, permitted)).await?.ok_or(ArchiveError::NotWritable)
    }

    async fn as_owner<T>(
        &self,
        operation: ArchiveOperation,
        work: impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        let _permit = self.writes.acquire().await;
        self.must_own().await?;
        // The retries may outlast the lease. Losing it is no failure of the store.
        let fenced = async |archive| match self.must_own().await {
            Ok(()) => work(archive).await.map(Ok),
            Err(error) => Ok(Err(error)),
        };
        self.attempts(operation, fenced).await?
    }

    /// A deletion may have erased the events meanwhile, before this node has applied it. The
    /// tombstone alone does not prove that, since the cluster may have gone back in time.
    async fn report_unreadable(&self, incarnation: &NumberedLife) {
        match Box::pin(self.store.is_deleted(incarnation)).await {
            Ok(true) => self.board.add_probably_deleted(incarnation),
            Ok(false) | Err(_) => self.board.is_unreadable(incarnation),
        }
    }

    fn report_conflict(&self, incarnation: &NumberedLife, error: Option<&ArchiveError>) {
        match error {
            None => self.board.conflicts(incarnation, false),
            Some(ArchiveError::Conflict(_)) => self.board.conflicts(incarnation, true),
            Some(ArchiveError::BadData(why)) => self.board.rejects(incarnation, why),
            Some(_) => {}
        }
    }

    /// Runs an operation, with retries if it may succeed later, and updates the status.
    async fn attempts<T>(
        &self,
        operation: ArchiveOperation,
        work: impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        let number = self.board.access().on_start(operation, self.clock.now());
        let _running = RunningOperation { board: &self.board, number };
        self.retry(operation, &work).await
    }

    async fn retry<T>(
        &self,
        operation: ArchiveOperation,
        work: &impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        // Without retries while the archive is unavailable, so that the queue does not block.
        let tries = if self.board.is_down(operation) { 1 } else { TRIES };
        let mut failed = 0;
        loop {
            let (tried, done) = match self.identity().await {
                Ok(identity) => {
                    self.board.works(ArchiveOperation::Identify, self.clock.now());
                    (operation, Box::pin(work(identity.id)).await)
                }
                Err(error) => (ArchiveOperation::Identify, Err(error)),
            };
            failed += 1;
            match done {
                Ok(value) => {
                    self.board.works(tried, self.clock.now());
                    return Ok(value);
                }
                Err(error) if error.is_of_session() => {
                    self.board.works(tried, self.clock.now());
                    return Err(error);
                }
                Err(error @ ArchiveError::Throttled(_)) => {
                    self.board.throttles(tried, &error.to_string(), self.clock.now());
                    return Err(error);
                }
                Err(ArchiveError::Vanished(_)) if failed < TRIES => self.known.lock().looked = None,
                Err(ArchiveError::Transient(_) | ArchiveError::Replaced) if failed < tries => {}
                Err(error) => {
                    self.board.fails(tried, &error.to_string(), self.clock.now());
                    return Err(error);
                }
            }
            self.clock.sleep(backoff(failed, self.clock.random())).await;
        }
    }

    fn turn(&self, session: &SessionId) -> &RwLock<()> {
        &self.turns[place_of(&session.as_str(), self.turns.len())]
    }

    fn cache(&self, incarnation: &NumberedLife) -> MutexGuard<'_, ReadCache> {
        self.caches[self.threads.of_session(incarnation.session())].lock()
    }
}

/// Ends an operation even if its future is dropped. No probe would end that wait.
struct RunningOperation<'a> {
    board: &'a StatusBoard,
    number: OperationNumber,
}

impl Drop for RunningOperation<'_> {
    fn drop(&mut self) {
        self.board.access().on_end(self.number);
    }
}

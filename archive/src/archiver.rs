//! The archive's threads, and their queues.
//!
//! The threads are unpinned and have a low priority. Reads, comparisons and erasures go to the
//! thread that their session's hash selects. Helper threads compress large parts, so that reads do
//! not wait for them.

mod restrictions;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use model::config::{ArchiveLayout, ArchiveSettings};
use model::ending::OldVersions;
use model::ids::SessionId;
use model::limits::{ARCHIVE_JOBS_BYTES_MAX, ARCHIVE_JOBS_MAX};
use model::metric::Metric;
use objects::archiver::{Status, StatusBoard, Threads, WorkerSettings};
use objects::formats::CHECK_MAX;
use objects::ownership::NodeDirectory;
use objects::store::{ArchiveError, ArchiveResult};
pub use restrictions::ArchivedRestrictions;
use rustix::process::nice;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Semaphore, oneshot};

use crate::any_store::AnyStore;
use crate::browse::Reader;
use crate::calls::{self, Call};
use crate::clock::SystemClock;
use crate::error::SetupError;
use crate::retry::User;
use crate::s3::{Credentials, Versioning};

/// How much lower the priority of the archiver's threads is. When the server's threads use the
/// whole CPU, the archiver still gets a sixth of it, so that a busy server is archived too.
const NICENESS: i32 = 7;
/// How long a lookup may take. The command waits ten seconds for this node.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);
/// Each call counts with at least these bytes, which also bounds the number of calls.
const CALL_BYTES_MIN: usize = ARCHIVE_JOBS_BYTES_MAX / ARCHIVE_JOBS_MAX;

pub type Worker = objects::archiver::Worker<AnyStore, SystemClock>;

/// Runs a node's worker and tasks on unpinned threads, so that neither a slow archive nor signing
/// and compression delays a core. A thread ends after the last handle and its last task.
#[derive(Debug, Clone)]
pub struct Archiver {
    threads: Threads,
    /// One for each thread.
    queues: Arc<[UnboundedSender<Call<Arc<Worker>>>]>,
    /// The bytes of the calls that are queued or running.
    room: Arc<Semaphore>,
    board: Arc<StatusBoard>,
    /// Those of an S3 archive.
    credentials: Option<Credentials>,
    versioning: Option<Versioning>,
}

impl Archiver {
    /// Starts one thread, whether the archive is reachable or not.
    ///
    /// # Errors
    /// If no archive is configured, or its settings are invalid.
    pub fn start(
        settings: &ArchiveSettings,
        cluster: u64,
        directory: NodeDirectory,
    ) -> Result<Archiver, SetupError> {
        Archiver::start_on(Threads::ONE, settings, cluster, directory)
    }

    /// Like [`Archiver::start`], with any number of threads.
    ///
    /// # Errors
    /// Those of `start`.
    pub fn start_on(
        threads: Threads,
        settings: &ArchiveSettings,
        cluster: u64,
        directory: NodeDirectory,
    ) -> Result<Archiver, SetupError> {
        let store = AnyStore::new(settings, User::Server, threads)?;
        let credentials = store.credentials();
        let versioning = store.versioning();
        let place = settings.adapter.to_string();
        let board = Arc::new(StatusBoard::new(place, cluster, directory));
        let interval = Duration::from_millis(settings.flush_interval_ms);
        let settings = WorkerSettings {
            wants_packed: settings.layout == Some(ArchiveLayout::Packed),
            check_pause: interval.clamp(Duration::from_secs(1), CHECK_MAX),
            identity_age_max: store.identity_age_max(),
            read_cache: settings.read_cache,
        };

        let worker = Worker::new(store, SystemClock, settings, Arc::clone(&board), threads);
        let worker = Arc::new(worker);
        let queues = (0..threads.count())
            .map(|thread| start_thread(thread, Arc::clone(&worker), settings.check_pause))
            .collect::<Result<_, _>>()?;
        let room = Arc::new(Semaphore::new(threads.count() * ARCHIVE_JOBS_BYTES_MAX));
        Ok(Archiver { threads, queues, room, board, credentials, versioning })
    }

    /// Starts a task on the first thread, outside the queues' bound.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl AsyncFnOnce(&Worker) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        self.spawn_on(0, task)
    }

    /// The same on any of the [`Archiver::threads`].
    pub fn spawn_on<T: Send + 'static>(
        &self,
        thread: usize,
        task: impl AsyncFnOnce(&Worker) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (call, result) = calls::new(async move |worker: &Arc<Worker>| task(worker).await);
        assert!(self.queues[thread].send(call).is_ok(), "the threads live as long as a handle");
        result
    }

    /// Queues work of the given size for a session's thread. It runs even if the caller drops the
    /// result, and fails if the queues are full. Work that exceeds one thread's share of the bound
    /// counts as that share.
    pub fn call<T: Send + 'static>(
        &self,
        session: &SessionId,
        bytes: usize,
        work: impl AsyncFnOnce(&Worker) -> ArchiveResult<T> + Send + 'static,
    ) -> BoxFuture<'static, ArchiveResult<T>> {
        self.call_on(self.threads.of_session(session), bytes, work)
    }

    fn call_on<T: Send + 'static>(
        &self,
        thread: usize,
        bytes: usize,
        work: impl AsyncFnOnce(&Worker) -> ArchiveResult<T> + Send + 'static,
    ) -> BoxFuture<'static, ArchiveResult<T>> {
        let bytes = bytes.clamp(CALL_BYTES_MIN, ARCHIVE_JOBS_BYTES_MAX);
        let bytes = u32::try_from(bytes).expect("it is some megabytes");
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else {
            return Box::pin(async { Err(ArchiveError::QueueFull) });
        };
        let result = self.spawn_on(thread, async move |worker| {
            let _room = room;
            work(worker).await
        });
        Box::pin(async { result.await.expect("a panic would have ended the process") })
    }

    /// Reads the archive as a command would, through the worker's client.
    pub fn look_up<T: Send + 'static>(
        &self,
        read: impl AsyncFnOnce(&Reader) -> ArchiveResult<T> + Send + 'static,
    ) -> BoxFuture<'static, ArchiveResult<T>> {
        self.call_on(0, 0, async move |worker| {
            let reader = Reader::new(worker.store());
            let found = tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(read(&reader))).await;
            found.map_err(|_| ArchiveError::Transient("it did not respond in time".to_owned()))?
        })
    }

    pub fn status(&self) -> Status {
        let mut status = self.board.status();
        let renewal = self.credentials.as_ref().and_then(Credentials::failure);
        status.advice = renewal.or(status.advice);
        status
    }

    pub fn threads(&self) -> Threads {
        self.threads
    }

    pub fn old_versions(&self) -> OldVersions {
        let Some(versioning) = &self.versioning else { return OldVersions::Removed };
        match self.board.status().id {
            None => OldVersions::Unknown,
            Some(archive) if versioning.keeps_old_versions() => OldVersions::Kept(archive),
            Some(_) => OldVersions::Removed,
        }
    }

    pub fn board(&self) -> &StatusBoard {
        &self.board
    }
}

/// The first thread also does the worker's periodic work.
fn start_thread(
    number: usize,
    worker: Arc<Worker>,
    check_pause: Duration,
) -> Result<UnboundedSender<Call<Arc<Worker>>>, SetupError> {
    let create = move || {
        // Appends have priority, also over the threads that this one starts.
        if let Err(error) = nice(NICENESS) {
            tracing::warn!(%error, "cannot lower the archiver's priority");
        }
        if number == 0 {
            if let Some(credentials) = worker.store().credentials() {
                tokio::spawn(measure_renewal(credentials, check_pause));
            }
            let maintained = Arc::clone(&worker);
            tokio::task::spawn_local(async move { maintained.maintain().await });
        }
        Rc::new(worker)
    };
    calls::serve("archiver", create)
        .map_err(|error| SetupError(format!("cannot start the archiver's thread: {error}")))
}

/// Updates the metric that says whether S3 credentials can be renewed.
async fn measure_renewal(credentials: Credentials, pause: Duration) {
    loop {
        let is_failing = credentials.failure().is_some();
        metrics::gauge!(Metric::ArchiveRenewalFailing.name()).set(u8::from(is_failing));
        tokio::time::sleep(pause).await;
    }
}

//! The archive's thread, and its queue.

use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, thread};

use model::config::{Adapter, ArchiveSettings};
use model::ending::NumberedLife;
use model::limits::{ARCHIVE_JOBS_BYTES_MAX, ARCHIVE_JOBS_MAX};
use rustix::process::nice;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinSet, LocalSet};

use crate::any_store::AnyStore;
use crate::job::{Done, Job, JobOutcome, Rejected};
use crate::status::{Status, StatusBoard};
use crate::worker::Worker;

/// How much lower the priority of the archiver's threads is. When the server's threads use the
/// whole CPU, the archiver still gets a tenth of it, so that a busy server is archived too.
const NICENESS: i32 = 10;

/// Runs archive jobs on an ordinary thread, so that neither a slow archive nor signing and
/// compression delays a shard's core. The thread ends when the last handle is dropped and all jobs
/// are done.
#[derive(Clone)]
pub struct Archiver {
    /// Bounded by `load`.
    queue: UnboundedSender<Work>,
    load: Arc<Mutex<Load>>,
    board: Arc<StatusBoard>,
    /// Makes the thread check the archive at once.
    check: Arc<Notify>,
}

struct Work {
    job: Job,
    done: Done,
}

/// Jobs that are queued or running.
#[derive(Debug, Default)]
struct Load {
    jobs: usize,
    bytes: usize,
}

impl Archiver {
    /// Starts the thread, whether the archive is reachable or not.
    ///
    /// # Errors
    /// If no archive is configured, or its settings are invalid.
    pub fn start(settings: &ArchiveSettings) -> Result<Archiver, String> {
        let store = AnyStore::new(&settings.adapter)?;
        if let Adapter::S3(s3) = &settings.adapter {
            let (source, reason) = (&s3.credentials, &s3.credentials_reason);
            tracing::info!(%source, %reason, "source of S3 credentials chosen");
        }
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot start the archiver: {error}"))?;
        let board = Arc::new(StatusBoard::new(&settings.adapter, store.credentials()));
        let (queue, received) = unbounded_channel();
        let load = Arc::new(Mutex::new(Load::default()));
        let check = Arc::new(Notify::new());
        let archiver = Archiver {
            queue,
            load: Arc::clone(&load),
            board: Arc::clone(&board),
            check: Arc::clone(&check),
        };
        let settings = settings.clone();
        let work = move || {
            // Appends have priority, also over the threads that this one starts.
            if let Err(error) = nice(NICENESS) {
                tracing::warn!(%error, "cannot lower the archiver's priority");
            }
            let cleanup = Duration::from_millis(settings.read_cache.cleanup_interval_ms);
            let worker = Rc::new(Worker::new(store, &settings, board));
            run(&runtime, received, &load, worker, (cleanup, check));
        };
        let thread = thread::Builder::new().name("archiver".to_owned()).spawn(work);
        thread.map_err(|error| format!("cannot start the archiver's thread: {error}"))?;
        Ok(archiver)
    }

    /// Submits a job. `done` is called once, on the archiver's thread, and must not block.
    ///
    /// # Errors
    /// The job, if the queue is full. A job larger than the whole queue is accepted when the queue
    /// is empty.
    pub fn submit(&self, job: Job, done: Done) -> Result<(), Rejected> {
        let bytes = job.bytes();
        {
            let mut load = self.load.lock().expect("a panic would have ended the process");
            let full = load.jobs == ARCHIVE_JOBS_MAX
                || 0 < load.jobs && ARCHIVE_JOBS_BYTES_MAX < load.bytes + bytes;
            if full {
                return Err(Rejected { job, done });
            }
            load.jobs += 1;
            load.bytes += bytes;
        }
        let sent = self.queue.send(Work { job, done });
        assert!(sent.is_ok(), "the thread lives as long as a handle");
        Ok(())
    }

    /// Tells that all nodes of the cluster speak protocol 5. From then on the archive gets an
    /// owner, checksums, and the configured layout.
    pub fn upgrade(&self, cluster: u64) {
        self.board.upgrade(cluster);
        self.check.notify_one();
    }

    pub fn status(&self) -> Status {
        self.board.status()
    }

    /// The sessions that the archive conflicts with or rejects.
    pub fn troubled(&self) -> Vec<NumberedLife> {
        self.board.troubled()
    }

    /// Removes a session that has ended from the status.
    pub fn dismiss(&self, life: &NumberedLife) {
        self.board.dismiss(life);
    }
}

impl fmt::Debug for Archiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archiver").field("status", &self.status()).finish_non_exhaustive()
    }
}

fn run(
    runtime: &Runtime,
    mut received: UnboundedReceiver<Work>,
    load: &Arc<Mutex<Load>>,
    worker: Rc<Worker>,
    (cleanup, check): (Duration, Arc<Notify>),
) {
    LocalSet::new().block_on(runtime, async {
        let (watcher, cleaner) = (Rc::clone(&worker), Rc::clone(&worker));
        tokio::task::spawn_local(async move { watcher.watch(&check).await });
        tokio::task::spawn_local(async move { cleaner.clean(cleanup).await });
        let mut under_way = JoinSet::new();
        while let Some(Work { job, done }) = received.recv().await {
            while under_way.try_join_next().is_some() {}
            let (worker, load) = (Rc::clone(&worker), Arc::clone(load));
            under_way.spawn_local(async move {
                let bytes = job.bytes();
                let ahead = match &job {
                    Job::Read { life, stored, last, ahead, .. } if last < ahead => {
                        Some((life.clone(), *stored, *last, *ahead))
                    }
                    _ => None,
                };
                let outcome: JobOutcome = worker.perform(job).await;
                let ahead = ahead.filter(|_| matches!(outcome, JobOutcome::Events(_)));
                {
                    let mut load = load.lock().expect("a panic would have ended the process");
                    load.jobs -= 1;
                    load.bytes -= bytes;
                }
                done(outcome);
                if let Some((life, stored, last, ahead)) = ahead {
                    worker.read_ahead((&life, stored), last, ahead).await;
                }
            });
        }
        while under_way.join_next().await.is_some() {}
    });
}

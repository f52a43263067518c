//! The log that `log` compares with ours: `raft-engine`, with a thread for each writer, as it is
//! designed to be used, and preallocated files as in our log.

use std::path::{Path, PathBuf};
use std::sync::{Barrier, OnceLock};
use std::thread;
use std::time::Instant;

use model::limits::SEGMENT_BYTES;
use raft_engine::{Config, Engine, LogBatch, ReadableSize};

use crate::options::Common;
use crate::report::{Latencies, Report};
use crate::request::prose::Prose;
use crate::scenario::log::{Round, Shape};
use crate::scratch::Scratch;

/// The key of every record, so that the log's memory does not grow.
const KEY: &[u8] = b"event";
/// The size of preallocated files for one run; none where nothing is measured.
const FILES_BYTES: u64 = 512 * 1024 * 1024;

/// A separate log for each run.
pub(crate) struct Peer {
    parent: PathBuf,
    files_bytes: u64,
    /// The newest run and its log.
    log: Option<(u32, Log)>,
}

impl Peer {
    /// Notes in the report how the two logs differ.
    pub(crate) fn new(common: &Common, report: &mut Report) -> Peer {
        report.note("ours runs on one core; raft-engine on a thread for each writer");
        let files_bytes = if common.smoke { 0 } else { FILES_BYTES };
        Peer { parent: common.dir.clone(), files_bytes, log: None }
    }

    /// One round in the log of its run.
    ///
    /// # Errors
    /// If opening or writing it fails.
    pub(crate) fn round(&mut self, run: u32, shape: Shape) -> Result<Round, String> {
        if self.log.as_ref().is_none_or(|(last, _)| *last != run) {
            // Closes the old one first, which frees its files.
            self.log = None;
            self.log = Some((run, Log::new(&self.parent, self.files_bytes)?));
        }
        self.log.as_ref().expect("it was just opened").1.round(shape)
    }
}

struct Log {
    engine: Engine,
    /// The directory of the files.
    _scratch: Scratch,
}

impl Log {
    /// Opens a log in a new directory below `parent`, with preallocated files of `bytes`.
    fn new(parent: &Path, bytes: u64) -> Result<Log, String> {
        let scratch = Scratch::new(parent)?;
        let config = Config {
            dir: scratch.path().join("log").display().to_string(),
            target_file_size: ReadableSize(SEGMENT_BYTES),
            purge_threshold: ReadableSize(bytes.max(SEGMENT_BYTES)),
            enable_log_recycle: true,
            prefill_for_recycle: true,
            prefill_limit: Some(ReadableSize(bytes.max(SEGMENT_BYTES))),
            ..Config::default()
        };
        let engine = Engine::open(config).map_err(|error| error.to_string())?;
        Ok(Log { engine, _scratch: scratch })
    }

    /// One round, with a thread and a group for each writer. Records are key-value puts, the
    /// cheaper one of its two kinds.
    fn round(&self, shape: Shape) -> Result<Round, String> {
        let (barrier, window) = (Barrier::new(shape.writers), OnceLock::new());
        let (barrier, window) = (&barrier, &window);
        thread::scope(|scope| {
            let write = |writer: usize| {
                scope.spawn(move || {
                    barrier.wait();
                    let window = *window.get_or_init(|| shape.window());
                    self.write(writer as u64, window, shape.payload_bytes)
                })
            };
            let threads: Vec<_> = (0..shape.writers).map(write).collect();
            let mut latencies = Latencies::default();
            for thread in threads {
                latencies.merge(&thread.join().expect("a writer returns its errors")?);
            }
            Ok(Round { latencies, time: shape.time })
        })
    }

    fn write(
        &self,
        group: u64,
        (begin, end): (Instant, Instant),
        payload_bytes: usize,
    ) -> Result<Latencies, String> {
        let mut latencies = Latencies::default();
        let payload = Prose::of_writer(0).take(payload_bytes).into_bytes();
        let mut batch = LogBatch::with_capacity(1);
        loop {
            let start = Instant::now();
            if end <= start {
                return Ok(latencies);
            }
            let mut append = || {
                batch.put(group, KEY.to_vec(), payload.clone())?;
                self.engine.write(&mut batch, true)
            };
            append().map_err(|error| error.to_string())?;
            if begin <= start {
                latencies.record(start.elapsed());
            }
        }
    }
}

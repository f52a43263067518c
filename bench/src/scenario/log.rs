//! Measures the log without a network: each writer waits until its own record is durable.

use std::cell::RefCell;
use std::fs::File;
use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use model::ids::{GroupId, ShardId};
use model::limits::{GROUPS_DEFAULT, SEGMENT_BYTES};
use runtime::{LogWriter, SyncStrategy, direct, rt};
use shard::effect::{BatchNumber, DiskOp, LogWrite};
use shard::wal::{LogIdentity, Recovery, Wal};

use crate::hog::{self, Hogs};
use crate::options::{Common, Log as Options};
use crate::report::{Figure, Latencies, Report};
use crate::request::prose::{self, Prose};
use crate::scenario::disk::{self, Probe, per_second};
use crate::scenario::{rounds, seconds};
use crate::scratch::Scratch;

/// The files that the log cycles through: the current segment, the spare, and one being released.
const SEGMENT_FILES: u64 = 3;
/// The fraction of a round before the measurement.
const WARMUP_PARTS: u32 = 8;

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Options, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("log");
    report.set("dir", common.dir.display().to_string());
    report.set("seconds", options.seconds);
    report.set("payload_bytes", options.bytes);
    prose::prepare();
    let time = seconds(options.seconds)?;
    let segments = Segments::new(&common.dir)?;
    let mut probe = Probe::new(&common.dir)?;
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        report.add(&format!("{}, device", background.name), disk::round(&mut probe, time)?);
        for writers in &options.writers {
            let writers = writers.get() as usize;
            let shape = Shape { writers, payload_bytes: options.bytes, time };
            let case = format!("{}, {writers} writers", background.name);
            report.add(&case, round(&segments, shape)?);
        }
        Ok(())
    })?;
    Ok(report.conclude())
}

/// The parameters of a round.
#[derive(Debug, Clone, Copy)]
struct Shape {
    writers: usize,
    payload_bytes: usize,
    time: Duration,
}

impl Shape {
    /// The beginning and the end of the measurement.
    fn window(&self) -> (Instant, Instant) {
        let begin = Instant::now() + self.time / WARMUP_PARTS;
        (begin, begin + self.time)
    }
}

/// The files for the log, created once for all rounds: a running log recycles its files.
#[derive(Debug)]
struct Segments {
    scratch: Scratch,
}

impl Segments {
    /// Creates files of written zeros in a new directory below `parent`.
    ///
    /// # Errors
    /// If the file system does not support direct IO.
    fn new(parent: &Path) -> Result<Segments, String> {
        let segments = Segments { scratch: Scratch::new(parent)? };
        for path in segments.paths() {
            let make = || {
                let file = direct::create(&path)?;
                direct::fill_with_zeros(&file, SEGMENT_BYTES)?;
                file.sync_all()
            };
            make().map_err(|error| format!("{} cannot be made: {error}", path.display()))?;
        }
        Ok(segments)
    }

    fn paths(&self) -> Vec<PathBuf> {
        let path = |number| self.scratch.path().join(format!("segment-{number}"));
        (0..SEGMENT_FILES).map(path).collect()
    }
}

/// One round of the log, on one core.
///
/// # Errors
/// If the executor cannot be started or a write fails.
fn round(segments: &Segments, shape: Shape) -> Result<Vec<Figure>, String> {
    let paths = segments.paths();
    let cpu = hog::cpus().first().copied();
    rt::run(cpu, move || async move {
        let files = paths.iter().map(|path| direct::open_for_write(path).map(Arc::new));
        let files = files.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?;
        let writer = LogWriter::new(SyncStrategy::Link).map_err(|error| error.to_string())?;
        commit(&writer, &files, shape).await
    })?
}

/// The state shared by writers and the committer.
#[derive(Debug)]
struct Log {
    wal: Wal,
    /// The last index of each group.
    indexes: Vec<u64>,
    /// Writers whose record is not durable yet.
    waiting: Vec<Waker>,
    /// The committer, while there is nothing to commit.
    committer: Option<Waker>,
    writers: usize,
    /// Whether a write has failed: all writers then end.
    failed: bool,
    begin: Instant,
    end: Instant,
    latencies: Latencies,
}

/// Seals, writes and acknowledges batches until the last writer has ended.
async fn commit(
    writer: &LogWriter,
    files: &[Arc<File>],
    shape: Shape,
) -> Result<Vec<Figure>, String> {
    let identity = LogIdentity { log_id: 1, shard: ShardId(0) };
    let nothing = Recovery::new(identity, SEGMENT_BYTES, None).finish();
    let recovered = nothing.map_err(|corruption| corruption.to_string())?;
    let (begin, end) = shape.window();
    let log = Rc::new(RefCell::new(Log {
        wal: Wal::new(identity, SEGMENT_BYTES, recovered),
        indexes: vec![0; GROUPS_DEFAULT as usize],
        waiting: Vec::with_capacity(shape.writers),
        committer: None,
        writers: shape.writers,
        failed: false,
        begin,
        end,
        latencies: Latencies::default(),
    }));
    for number in 0..shape.writers {
        let payload = Prose::of_writer(number).take(shape.payload_bytes).into_bytes();
        rt::spawn_local(write(Rc::clone(&log), number, payload));
    }
    while let Some(LogWrite { segment, offset, buffer, batch }) = sealed(&log).await {
        let file = &files[usize::try_from(segment.0 % SEGMENT_FILES).expect("a small number")];
        match writer.write(file, offset, buffer).await {
            Ok(buffer) => log.borrow_mut().durable(batch, buffer),
            Err(error) => {
                log.borrow_mut().fail();
                return Err(error.to_string());
            }
        }
        // Lets the writers that were just acknowledged add their next record to the next batch.
        rt::yield_now().await;
    }
    let latencies = std::mem::take(&mut log.borrow_mut().latencies);
    let mut figures = vec![per_second("appends", latencies.count(), shape.time)];
    figures.extend(latencies.figures(""));
    Ok(figures)
}

/// The next batch, when there is one; `None` at the end.
async fn sealed(log: &RefCell<Log>) -> Option<LogWrite> {
    poll_fn(|cx| {
        let mut log = log.borrow_mut();
        log.make_room();
        if let Some(write) = log.wal.seal() {
            return Poll::Ready(Some(write));
        }
        if log.writers == 0 {
            return Poll::Ready(None);
        }
        log.committer = Some(cx.waker().clone());
        Poll::Pending
    })
    .await
}

impl Log {
    /// Releases full segments and prepares the next one, which checkpoints and the disk thread do
    /// in a server.
    fn make_room(&mut self) {
        if 1 < self.wal.segments_in_use() {
            let floor = self.wal.floor_after(|_| u64::MAX);
            // The files stay; the log only learns that it may reuse their numbers.
            let _files_to_remove = self.wal.release(floor);
        }
        if let Some(DiskOp::SegmentPrepare { number, .. }) = self.wal.segments_wanted(false, false)
        {
            self.wal.segment_ready(number);
        }
    }

    fn durable(&mut self, batch: BatchNumber, buffer: model::aligned::AlignedBuffer) {
        self.wal.durable(batch, buffer);
        self.wake_all();
    }

    fn fail(&mut self) {
        self.failed = true;
        self.wake_all();
    }

    fn wake_all(&mut self) {
        for waker in self.waiting.drain(..) {
            waker.wake();
        }
    }

    fn accept(&mut self, writer: usize, payload: &[u8]) -> BatchNumber {
        let slot = writer % self.indexes.len();
        self.indexes[slot] += 1;
        let group = GroupId(u32::try_from(slot).expect("fewer groups than that"));
        let batch = self.wal.accept_entry(group, 1, self.indexes[slot], payload);
        if let Some(committer) = self.committer.take() {
            committer.wake();
        }
        batch
    }
}

/// A writer: sends the next record when the last one is durable.
async fn write(log: Rc<RefCell<Log>>, number: usize, payload: Vec<u8>) {
    loop {
        let start = Instant::now();
        if log.borrow().end <= start || log.borrow().failed {
            break;
        }
        let batch = log.borrow_mut().accept(number, &payload);
        poll_fn(|cx| {
            let mut log = log.borrow_mut();
            if log.failed || batch <= log.wal.durable_batch() {
                return Poll::Ready(());
            }
            log.waiting.push(cx.waker().clone());
            Poll::Pending
        })
        .await;
        let took = start.elapsed();
        let mut log = log.borrow_mut();
        if !log.failed && log.begin <= start {
            log.latencies.record(took);
        }
    }
    let mut log = log.borrow_mut();
    log.writers -= 1;
    if let Some(committer) = log.committer.take() {
        committer.wake();
    }
}

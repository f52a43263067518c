//! The disk of one shard. Log writes go through a [`LogWriter`], everything else to the file
//! threads of the core, except reads that the page cache can serve at once.
//!
//! A core without urgent work writes the log itself and blocks until the write is durable. A
//! wake-up by the writer would take as long as the disk does, and most requests that arrive
//! meanwhile would have to wait for that write anyway. The core does so only while the disk is
//! quick, and only on a single node. In a cluster, a core must still redirect requests and end
//! tails while its disk hangs.
//!
//! Absence: no file is opened through glommio. Its first direct file on a device decides how later
//! ones are opened, and its syncs wait for its own event loop. Neither is useful here, so glommio's
//! probe file is not written either. [`probe`] writes one for this module: if the disk cannot hold
//! a log, the start fails with the reason.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TrySendError};
use std::task::{Poll, Waker};
use std::time::Instant;

use model::aligned::AlignedBuffer;
use model::error::Fatal;
use model::ids::ShardId;
use model::limits::BLOCK_BYTES;
use runtime::direct;
use runtime::fatal::fatal;
use runtime::log_writer::LogWriter;
use runtime::rt::{self, WakeSocket};
use runtime::write_priority::WritePriority;
use runtime::{LogError, LogIo, SyncStrategy};
use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use shard::effect::{BatchNumber, Completion, Disk, DiskOp, LogWrite, ReadSource, SegmentNumber};
use shard::wal::end;

use crate::inbox::Inbox;
use crate::settings::Settings;
use crate::status::meters::LogMeters;
use crate::storage::archive::{Archive, PendingCompletion};
use crate::storage::cached_files::{CachedFiles, files_per_shard};
use crate::storage::files::{Done, FileThreads, Job, Queue, Work, no_space, remove};
use crate::storage::inline_sync::InlineSyncPolicy;
use crate::storage::layout::ShardDir;
use crate::storage::log_end;

/// The largest batch that the core writes itself. Larger ones take long on any disk.
const QUICK_BYTES: usize = 64 * 1024;

/// The disk of one shard. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct ShardDisk(Rc<State>);

#[derive(Debug)]
struct State {
    shard: ShardId,
    dir: Arc<ShardDir>,
    segment_bytes: u64,
    strategy: SyncStrategy,
    /// Whether the core may wait for the disk.
    may_block: bool,
    inbox: Rc<Inbox>,
    log: LogWriter,
    /// The batch that was accepted and not yet submitted.
    next: RefCell<Option<NextBatch>>,
    /// The batch in flight.
    batch: Cell<Option<Place>>,
    /// The newest segment whose space is not allocated yet, if there is one.
    sparse: Cell<Option<SegmentNumber>>,
    end_file: Option<Arc<File>>,
    /// The end of the log to store after the batch, if that begins a segment.
    end: RefCell<Option<AlignedBuffer>>,
    /// The buffer of a durable batch, while the end of the log is being written.
    awaits_end: RefCell<Option<AlignedBuffer>>,
    inline_sync: Cell<InlineSyncPolicy>,
    /// The task that waits for batches, while none is in flight.
    watcher: RefCell<Option<Waker>>,
    /// Open segments: the one that is being written, and those prepared for later.
    segments: RefCell<BTreeMap<SegmentNumber, Arc<File>>>,
    /// Whether the log needs its next segment soon, and whether memory or log need the space that a
    /// flush frees.
    segment_priority: WritePriority,
    flush_priority: WritePriority,
    files: Rc<FileClient>,
    cached: Arc<CachedFiles>,
    archive: Arc<dyn Archive>,
    /// Number of this shard's jobs that are not done yet.
    jobs: Cell<usize>,
    meters: LogMeters,
}

#[derive(Debug)]
struct NextBatch {
    place: Place,
    file: Arc<File>,
    buffer: AlignedBuffer,
}

/// A batch, and where it is written.
#[derive(Debug, Clone, Copy)]
struct Place {
    batch: BatchNumber,
    segment: SegmentNumber,
    offset: u64,
}

impl ShardDisk {
    /// Creates the disk of a shard. Completions go to the shard's inbox, jobs to the file threads
    /// of its core. Must be called on the core's executor.
    pub(crate) fn new(
        shard: ShardId,
        dir: ShardDir,
        settings: &Settings,
        log: LogWriter,
        inbox: Rc<Inbox>,
        files: Rc<FileClient>,
        archive: Arc<dyn Archive>,
    ) -> ShardDisk {
        let end_file = log_end::open(&dir).unwrap_or_else(|error| {
            fatal(Fatal::LogWrite, &format!("cannot open {}: {error}", dir.log_end().display()))
        });
        let files_limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let cached = CachedFiles::new(files_per_shard(files_limit, settings.placement.shards()));
        let disk = ShardDisk(Rc::new(State {
            shard,
            dir: Arc::new(dir),
            segment_bytes: settings.segment_bytes,
            strategy: settings.sync,
            may_block: settings.cluster.is_alone(),
            inbox,
            log,
            next: RefCell::new(None),
            batch: Cell::new(None),
            sparse: Cell::new(None),
            end_file: end_file.map(Arc::new),
            end: RefCell::new(None),
            awaits_end: RefCell::new(None),
            inline_sync: Cell::default(),
            watcher: RefCell::new(None),
            segments: RefCell::default(),
            segment_priority: WritePriority::default(),
            flush_priority: WritePriority::default(),
            files,
            cached: Arc::new(cached),
            archive,
            jobs: Cell::new(0),
            meters: LogMeters::new(shard),
        }));
        rt::spawn_local(watch(disk.clone()));
        disk
    }

    /// Checks whether the batch in flight is completed, in case a wake-up was lost.
    pub(crate) fn look(&self) {
        if let Some(result) = self.0.log.look() {
            self.log_done(result);
        }
    }

    /// Whether no operation is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_writing() && self.0.jobs.get() == 0
    }

    /// Whether a batch of the log is not durable yet.
    pub(crate) fn is_writing(&self) -> bool {
        self.0.batch.get().is_some() || self.has_next()
    }

    /// Handles a job that a file thread has finished.
    pub(crate) fn job_done(&self, done: Done) {
        assert_eq!(done.shard, self.0.shard, "jobs come back to their shard");
        self.0.jobs.set(self.0.jobs.get().checked_sub(1).expect("each job is done once"));
        if let (Completion::SegmentReady { number, .. }, Some(made)) =
            (&done.completion, done.segment)
        {
            self.0.segments.borrow_mut().insert(*number, Arc::new(made.file));
            if made.is_sparse {
                self.0.sparse.set(Some(*number));
            }
        }
        self.0.inbox.completion(done.completion);
    }

    fn log_write(&self, write: LogWrite) {
        self.0.end.replace(end::after(&write));
        let LogWrite { segment, offset, buffer, batch } = write;
        let end = offset + buffer.len() as u64;
        assert!(offset.is_multiple_of(BLOCK_BYTES as u64), "batches start on a block");
        assert!(buffer.len().is_multiple_of(BLOCK_BYTES), "batches are whole blocks");
        assert!(end <= self.0.segment_bytes, "batches stay in their segment");
        let file = match self.segment(segment) {
            Ok(file) => file,
            Err(error) => {
                let path = self.0.dir.segment(segment);
                fatal(Fatal::LogWrite, &format!("cannot open {}: {error}", path.display()))
            }
        };
        let has_spare = 1 < self.0.segments.borrow().len();
        self.0.segment_priority.set(!has_spare && self.0.segment_bytes / 2 < end);
        let next = NextBatch { place: Place { batch, segment, offset }, file, buffer };
        let twin = self.0.next.replace(Some(next));
        assert!(twin.is_none(), "one batch at a time");
    }

    /// Finishes all writes without pauses, because the node stops.
    pub(crate) fn prioritize(&self) {
        self.0.segment_priority.set(true);
        self.0.flush_priority.set(true);
    }

    /// Sets whether appends may soon have to wait for the space that a flush frees.
    pub(crate) fn prioritize_flush(&self, is_room_short: bool) {
        self.0.flush_priority.set(is_room_short);
    }

    pub(crate) fn dir(&self) -> &ShardDir {
        &self.0.dir
    }

    /// Free bytes on the shard's file system; `None` if the system does not say.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let disk = rustix::fs::statvfs(self.0.dir.path()).ok().filter(|disk| 0 < disk.f_blocks)?;
        Some(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// Whether a batch waits for [`ShardDisk::begin`].
    pub(crate) fn has_next(&self) -> bool {
        self.0.next.borrow().is_some()
    }

    /// Submits the waiting batch, if any. If the core of a single node has no urgent work, the
    /// batch is durable when this returns.
    pub(crate) fn begin(&self, is_core_idle: bool) {
        let Some(NextBatch { place, file, buffer }) = self.0.next.take() else { return };
        let (now, offset) = (Instant::now(), place.offset);
        self.0.meters.submitted(now);
        self.0.batch.set(Some(place));
        // With `dsync`, a write that finds no room could not be told from a failed sync. A refused
        // batch may be retried in a sparse segment after the next one was made.
        let is_sparse = Some(place.segment) <= self.0.sparse.get();
        if !self.0.may_block {
            self.0.log.set_strategy(if is_sparse { SyncStrategy::Link } else { self.0.strategy });
            return self.submit_to_log(&file, offset, buffer);
        }
        if is_sparse && !has_room(&file, offset, buffer.len()) {
            return self.log_refused(buffer);
        }
        if is_core_idle && buffer.len() <= QUICK_BYTES && self.0.inline_sync.get().allows(now) {
            let written = self.0.log.write_here(&file, offset, &buffer);
            return self.log_done(written.map(|()| buffer));
        }
        self.submit_to_log(&file, offset, buffer);
    }

    fn submit_to_log(&self, file: &Arc<File>, offset: u64, buffer: AlignedBuffer) {
        if let Err(error) = self.0.log.submit(file, offset, buffer) {
            log_failed(&error);
        }
        if let Some(watcher) = self.0.watcher.borrow_mut().take() {
            watcher.wake();
        }
    }

    /// Returns a segment that is open for writing, and closes earlier ones: the log needs them no
    /// more.
    fn segment(&self, number: SegmentNumber) -> io::Result<Arc<File>> {
        let mut segments = self.0.segments.borrow_mut();
        if let Some(file) = segments.get(&number) {
            return Ok(Arc::clone(file));
        }
        let file = direct::open_for_write(&self.0.dir.segment(number))?;
        if file.metadata()?.len() != self.0.segment_bytes {
            return Err(io::Error::other("it is not a whole segment"));
        }
        let file = Arc::new(file);
        segments.insert(number, Arc::clone(&file));
        Ok(file)
    }

    /// Completes the batch in flight. The first batch of a segment waits for the end of the log.
    fn log_done(&self, result: Result<AlignedBuffer, LogError>) {
        let buffer = match result {
            Ok(buffer) => buffer,
            Err(LogError::NoSpace(bytes)) => {
                let mut buffer = AlignedBuffer::with_capacity(bytes.len());
                buffer.extend_from_slice(&bytes);
                return self.log_refused(self.0.awaits_end.take().unwrap_or(buffer));
            }
            Err(error) => log_failed(&error),
        };
        if let Some(end) = self.0.end.take()
            && let Some(file) = &self.0.end_file
        {
            self.0.awaits_end.replace(Some(buffer));
            return self.submit_to_log(file, 0, end);
        }
        let buffer = self.0.awaits_end.take().unwrap_or(buffer);
        let Place { batch, .. } = self.0.batch.take().expect("a batch was under way");
        let mut inline_sync = self.0.inline_sync.get();
        let now = Instant::now();
        inline_sync.note(self.0.meters.durable(now), now);
        self.0.inline_sync.set(inline_sync);
        self.0.inbox.completion(Completion::LogDurable { batch, buffer });
    }

    /// Returns the batch in flight to the shard, since the disk has no room for it or for the end
    /// of the log.
    fn log_refused(&self, buffer: AlignedBuffer) {
        self.0.segment_priority.set(true);
        let Place { batch, segment, offset } = self.0.batch.take().expect("a batch was under way");
        self.0.inbox.completion(Completion::LogRefused(LogWrite {
            segment,
            offset,
            buffer,
            batch,
        }));
    }

    fn deliver(&self, completion: PendingCompletion) {
        let inbox = Rc::clone(&self.0.inbox);
        rt::spawn_local(async move { inbox.completion(completion.await) });
    }
}

impl Disk for ShardDisk {
    fn submit(&mut self, op: DiskOp) {
        let work = match op {
            DiskOp::LogWrite(write) => {
                self.0.segments.borrow_mut().retain(|number, _| write.segment <= *number);
                return self.log_write(write);
            }
            DiskOp::SegmentPrepare { number, has_ended, .. }
                if has_ended || self.0.segments.borrow().is_empty() =>
            {
                Work::FirstSegment { number }
            }
            DiskOp::SegmentPrepare { number, recycle, .. } => {
                Work::SegmentPrepare { number, recycle, priority: self.0.segment_priority.clone() }
            }
            DiskOp::Reserve { bytes } => Work::Reserve { bytes },
            DiskOp::SegmentRemove { number } => {
                Work::SegmentRemove { number, priority: self.0.segment_priority.clone() }
            }
            DiskOp::FileWrite { file, offset, buffer } => {
                Work::Write { file, offset, buffer, priority: self.0.flush_priority.clone() }
            }
            DiskOp::FilePublish { file } => Work::Publish { file },
            DiskOp::FileRemove { file } => Work::Remove { file },
            DiskOp::FileRead { read, file, offset, bytes, source } => {
                if source == ReadSource::Cache
                    && let Some(buffer) = self.0.cached.try_read(file, offset, bytes)
                {
                    let result = Ok(buffer);
                    return self.0.inbox.completion(Completion::FileRead { read, result });
                }
                Work::Read { read, file, offset, bytes, source }
            }
            // Not counted as jobs: a stopping node need not wait for them.
            DiskOp::ArchiveRead(request) => return self.deliver(self.0.archive.read(request)),
            DiskOp::ArchiveCompare(request) => {
                return self.deliver(self.0.archive.compare(request));
            }
            DiskOp::ArchiveErase(request) => return self.deliver(self.0.archive.erase(request)),
            DiskOp::EraseBlocks(blocks) => Work::Erase(Box::new(blocks)),
            DiskOp::Compress(packs) => Work::Compress(packs),
            DiskOp::AwaitRemovals => Work::Barrier(Arc::default()),
        };
        if work.is_answered() {
            self.0.jobs.set(self.0.jobs.get() + 1);
        }
        let (dir, cached) = (Arc::clone(&self.0.dir), Arc::clone(&self.0.cached));
        self.0.files.submit(Job { shard: self.0.shard, dir, cached, work });
    }
}

/// Waits for the end of each batch.
async fn watch(disk: ShardDisk) {
    loop {
        poll_fn(|cx| {
            if disk.0.batch.get().is_some() {
                return Poll::Ready(());
            }
            *disk.0.watcher.borrow_mut() = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
        if let Some(result) = disk.0.log.settled().await {
            disk.log_done(result);
        }
    }
}

/// Allocates a part of a file. Other errors than a lack of room are left to the write.
fn has_room(file: &File, offset: u64, bytes: usize) -> bool {
    let room = rustix::fs::fallocate(file, FallocateFlags::empty(), offset, bytes as u64);
    !matches!(room, Err(Errno::NOSPC | Errno::DQUOT))
}

fn log_failed(error: &LogError) -> ! {
    fatal(Fatal::LogWrite, &error.to_string())
}

/// The clients of a core's file threads, shared by the disks of its shards.
#[derive(Debug)]
pub(crate) struct FileClient {
    segments: Lane,
    writer: Lane,
    compressor: Lane,
    readers: Vec<Lane>,
    /// The reader that gets the next job.
    turn: Cell<usize>,
}

/// The queue to one thread. Jobs that do not fit wait here; the shards limit how many there are.
#[derive(Debug)]
struct Lane {
    /// `None` once closed.
    jobs: RefCell<Option<Queue>>,
    backlog: RefCell<VecDeque<Job>>,
}

impl Lane {
    fn new(jobs: Queue) -> Lane {
        Lane { jobs: RefCell::new(Some(jobs)), backlog: RefCell::default() }
    }

    fn submit(&self, job: Job) {
        self.backlog.borrow_mut().push_back(job);
        self.flush();
    }

    fn flush(&self) {
        let backlog = &mut *self.backlog.borrow_mut();
        let jobs = self.jobs.borrow();
        let Some(jobs) = jobs.as_ref() else {
            return;
        };
        while let Some(job) = backlog.pop_front() {
            match jobs.try_send(job) {
                Ok(()) => {}
                Err(TrySendError::Full(job)) => return backlog.push_front(job),
                Err(TrySendError::Disconnected(_)) => panic!("file threads outlive executors"),
            }
        }
    }
}

impl FileClient {
    /// Connects to the file threads of this core. `deliver` gets their results. Must be called on
    /// the executor.
    ///
    /// # Errors
    /// If epoll refuses to watch a socket.
    pub(crate) fn start(
        threads: FileThreads,
        deliver: impl Fn(Done) + 'static,
    ) -> io::Result<Rc<FileClient>> {
        let FileThreads { segments, writer, compressor, readers, done, listening } = threads;
        let bell = WakeSocket::new(listening)?;
        let client = Rc::new(FileClient {
            segments: Lane::new(segments),
            writer: Lane::new(writer),
            compressor: Lane::new(compressor),
            readers: readers.into_iter().map(Lane::new).collect(),
            turn: Cell::new(0),
        });
        rt::spawn_local(collect(Rc::clone(&client), done, bell, deliver));
        Ok(client)
    }

    fn submit(&self, job: Job) {
        match job.work {
            Work::SegmentPrepare { .. }
            | Work::FirstSegment { .. }
            | Work::SegmentRemove { .. } => self.segments.submit(job),
            Work::Reserve { .. }
            | Work::Write { .. }
            | Work::Publish { .. }
            | Work::Remove { .. }
            | Work::Erase(_) => {
                self.writer.submit(job);
            }
            Work::Barrier(ref share) => {
                let (dir, cached) = (Arc::clone(&job.dir), Arc::clone(&job.cached));
                let work = Work::Barrier(Arc::clone(share));
                self.segments.submit(Job { shard: job.shard, dir, cached, work });
                self.writer.submit(job);
            }
            Work::Compress(_) => self.compressor.submit(job),
            Work::Read { .. } => {
                let turn = self.turn.get();
                self.turn.set((turn + 1) % self.readers.len());
                self.readers[turn].submit(job);
            }
        }
    }

    /// Sends the jobs that found a full queue.
    pub(crate) fn flush(&self) {
        self.lanes().for_each(Lane::flush);
    }

    /// Lets the file threads end after their last job.
    pub(crate) fn close(&self) {
        for lane in self.lanes() {
            *lane.jobs.borrow_mut() = None;
        }
    }

    fn lanes(&self) -> impl Iterator<Item = &Lane> {
        self.readers.iter().chain([&self.segments, &self.writer, &self.compressor])
    }

    fn is_closed(&self) -> bool {
        self.writer.jobs.borrow().is_none()
    }
}

/// Collects the results of the file threads.
async fn collect(
    client: Rc<FileClient>,
    done: Receiver<Done>,
    bell: WakeSocket,
    deliver: impl Fn(Done),
) {
    loop {
        if let Err(error) = bell.ring().await {
            if client.is_closed() {
                return;
            }
            fatal(Fatal::Machine, &format!("the file threads cannot be heard: {error}"));
        }
        done.try_iter().for_each(&deliver);
        client.flush();
    }
}

/// Writes a block to a shard's directory in the same way as the log, and reads it back.
///
/// # Errors
/// The step that failed.
pub(crate) fn probe(dir: &ShardDir, strategy: SyncStrategy) -> Result<(), String> {
    let path = dir.path().join("probe.tmp");
    let outcome = probe_file(&path, strategy);
    let removed = remove(&path);
    outcome?;
    removed.map_err(|error| format!("cannot remove {}: {error}", path.display()))
}

fn probe_file(path: &Path, strategy: SyncStrategy) -> Result<(), String> {
    let refused = |step: &str, why: &dyn std::fmt::Display| {
        format!("cannot {step} {}: {why}", path.display())
    };
    // The existing data can still be served, and the shards wait for free space themselves.
    let is_full = || {
        tracing::warn!(path = %path.display(), "the disk is full");
        Ok(())
    };
    let file = match direct::create(path) {
        Err(error) if no_space(&error) => return is_full(),
        file => file.map_err(|e| refused("create", &e))?,
    };
    let mut log = LogIo::new(strategy).map_err(|e| refused("start a writer for", &e))?;
    if !has_room(&file, 0, BLOCK_BYTES) {
        return is_full();
    }
    let mut block = AlignedBuffer::zeroed(BLOCK_BYTES);
    block.as_mut_slice().fill(0xa5);
    log.submit(Arc::new(file), 0, block).map_err(|e| refused("write to", &e))?;
    let written = match log.wait() {
        Err(LogError::NoSpace(_)) => return is_full(),
        written => written.map_err(|e| refused("write to", &e))?,
    };
    let mut back = AlignedBuffer::zeroed(BLOCK_BYTES);
    let opened = direct::open_for_read(path).map_err(|e| refused("read", &e))?;
    opened.read_exact_at(back.as_mut_slice(), 0).map_err(|e| refused("read", &e))?;
    if back.as_slice() != written.as_slice() {
        return Err(refused("trust", &"it holds other bytes than were written"));
    }
    Ok(())
}

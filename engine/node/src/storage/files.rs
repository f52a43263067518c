//! Blocking file operations, on threads outside the executors: preparing segments, writing and
//! publishing chunks and checkpoints, reading them. Each core has one thread for segments, one for
//! writes, one for compression and some for reads, so that no operation waits while a segment is
//! filled with zeros.
//!
//! The threads are started before the executors, since a thread that is started on a pinned
//! executor would share its CPU.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use model::aligned::AlignedBuffer;
use model::error::Fatal;
use model::ids::ShardId;
use model::packed::Pack;
use runtime::fatal::fatal;
use runtime::write_priority::{PIECE_BYTES, WritePriority};
use runtime::{direct, page_cache};
use shard::effect::{
    Completion, EraseBlocks, FileName, NoSpace, ReadId, ReadSource, SegmentNumber,
};

use crate::storage::cached_files::CachedFiles;
use crate::storage::erase::erase;
use crate::storage::layout::{ShardDir, sync_dir};
use crate::storage::reserve;

/// Number of reading threads for each core.
const READERS: usize = 2;
/// Jobs that fit into one thread's queue. Further ones wait at the sender.
const JOBS: usize = 256;

/// The pause after each piece of a file, as a multiple of the time that the piece took: for a
/// segment, and for any other file.
const SEGMENT_PAUSES: u32 = 8;
const FILE_PAUSES: u32 = 3;
/// Bytes of a removed segment that are freed at a time.
const FREE_STEP_BYTES: u64 = 2 * 1024 * 1024;

/// A file operation of a shard.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) shard: ShardId,
    pub(crate) dir: Arc<ShardDir>,
    pub(crate) cached: Arc<CachedFiles>,
    pub(crate) work: Work,
}

/// The kind of operation; see `DiskOp` for details.
#[derive(Debug)]
pub(crate) enum Work {
    SegmentPrepare {
        number: SegmentNumber,
        /// An old segment to rename instead.
        recycle: Option<SegmentNumber>,
        /// Whether the log needs it soon.
        priority: WritePriority,
    },
    /// Prepare a segment even on a full disk: the first of this process, or the first after the
    /// log has ended.
    FirstSegment {
        number: SegmentNumber,
    },
    Reserve {
        bytes: u64,
    },
    SegmentRemove {
        number: SegmentNumber,
        /// Whether the log needs its next segment soon, which the same thread prepares.
        priority: WritePriority,
    },
    /// Write to a file that is not published yet.
    Write {
        file: FileName,
        /// The offset; 0 creates the file.
        offset: u64,
        buffer: AlignedBuffer,
        /// Whether the shard needs free space soon.
        priority: WritePriority,
    },
    /// Publish a file: give it its final name.
    Publish {
        file: FileName,
    },
    Remove {
        file: FileName,
    },
    /// Read from a published file.
    Read {
        /// Identifies the read in its completion.
        read: ReadId,
        file: FileName,
        offset: u64,
        bytes: usize,
        source: ReadSource,
    },
    /// Overwrite blocks of sessions that were deleted or have left the node.
    Erase(Box<EraseBlocks>),
    /// Each thread that removes files gets a share. The last one to reach it completes the job.
    Barrier(Arc<()>),
    Compress(Vec<Pack>),
}

impl Work {
    /// Whether a completion follows.
    pub(crate) fn is_answered(&self) -> bool {
        match self {
            Work::SegmentPrepare { .. }
            | Work::FirstSegment { .. }
            | Work::Reserve { .. }
            | Work::Write { .. }
            | Work::Publish { .. }
            | Work::Read { .. }
            | Work::Erase(_)
            | Work::Compress(_)
            | Work::Barrier(_) => true,
            Work::SegmentRemove { .. } | Work::Remove { .. } => false,
        }
    }

    /// The operation as a verb, and its file.
    fn described(&self, dir: &ShardDir) -> (&'static str, PathBuf) {
        match self {
            Work::SegmentPrepare { number, .. } | Work::FirstSegment { number } => {
                ("make", dir.segment(*number))
            }
            Work::Reserve { .. } => ("resize", dir.reserve()),
            Work::SegmentRemove { number, .. } => ("remove", dir.segment(*number)),
            Work::Write { file, .. } => ("write", dir.file(*file)),
            Work::Publish { file } => ("finish", dir.file(*file)),
            Work::Remove { file } => ("remove", dir.file(*file)),
            Work::Read { file, .. } => ("read", dir.file(*file)),
            Work::Erase(blocks) => ("erase deleted events in", dir.file(blocks.file)),
            Work::Barrier(_) | Work::Compress(_) => unreachable!("it touches no file"),
        }
    }
}

/// A segment that is open for writing.
#[derive(Debug)]
pub(crate) struct OpenSegment {
    pub(crate) file: File,
    /// Whether its space has yet to be allocated, before each write.
    pub(crate) is_sparse: bool,
}

/// The result of a job.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) shard: ShardId,
    pub(crate) completion: Completion,
    /// A segment that was prepared.
    pub(crate) segment: Option<OpenSegment>,
}

/// The file threads of one core, as seen by its executor.
#[derive(Debug)]
pub(crate) struct FileThreads {
    /// To the thread that prepares and removes segments.
    pub(crate) segments: Queue,
    /// To the writing thread.
    pub(crate) writer: Queue,
    pub(crate) compressor: Queue,
    /// To the reading threads.
    pub(crate) readers: Vec<Queue>,
    pub(crate) done: Receiver<Done>,
    /// Receives a byte after each result.
    pub(crate) listening: UnixStream,
}

#[derive(Debug)]
pub(crate) struct Queue {
    jobs: SyncSender<Job>,
    /// Number of jobs in the queue.
    waiting: Arc<AtomicUsize>,
}

impl Queue {
    /// # Errors
    /// Returns the job if the queue is full or the thread has ended.
    pub(crate) fn try_send(&self, job: Job) -> Result<(), TrySendError<Job>> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        self.jobs.try_send(job).inspect_err(|_| {
            self.waiting.fetch_sub(1, Ordering::Relaxed);
        })
    }
}

/// Starts the file threads of one core. They end when their queues are closed.
///
/// # Errors
/// Those of starting threads and creating sockets.
pub(crate) fn start(
    core: usize,
    segment_bytes: u64,
) -> io::Result<(FileThreads, Vec<JoinHandle<()>>)> {
    let (listening, striking) = UnixStream::pair()?;
    // A thread must not block here: while earlier bytes are unread, the task will wake up anyway.
    striking.set_nonblocking(true)?;
    let (done_sender, done) = sync_channel(JOBS);
    let back = Back { done: done_sender, bell: Arc::new(striking) };
    let mut threads = Vec::new();
    let mut thread = |name: String| {
        let (sender, jobs) = sync_channel(JOBS);
        let worker = FileWorker::new(segment_bytes);
        let waiting = Arc::clone(&worker.waiting);
        threads.push(spawn(name, jobs, worker, back.clone())?);
        io::Result::Ok(Queue { jobs: sender, waiting })
    };
    let segments = thread(format!("segments-{core}"))?;
    let writer = thread(format!("files-{core}"))?;
    let compressor = thread(format!("compress-{core}"))?;
    let readers = (0..READERS).map(|reader| thread(format!("reads-{core}-{reader}")));
    let readers = readers.collect::<io::Result<_>>()?;
    Ok((FileThreads { segments, writer, compressor, readers, done, listening }, threads))
}

/// Returns results to the executor.
#[derive(Debug, Clone)]
struct Back {
    done: SyncSender<Done>,
    bell: Arc<UnixStream>,
}

fn spawn(
    name: String,
    jobs: Receiver<Job>,
    mut hands: FileWorker,
    back: Back,
) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name(name).spawn(move || {
        for job in jobs {
            hands.waiting.fetch_sub(1, Ordering::Relaxed);
            match hands.run(job) {
                Ok(Some(done)) => {
                    if back.done.send(done).is_err() {
                        return;
                    }
                    // If the socket is full, the task will wake up anyway. If it is closed, there
                    // is no task to wake.
                    let _ = (&*back.bell).write(&[1]);
                }
                Ok(None) => {}
                Err(error) => fatal(Fatal::LogWrite, &error.to_string()),
            }
        }
    })
}

/// The state of one thread, with the files that it keeps open between jobs.
#[derive(Debug)]
pub(crate) struct FileWorker {
    segment_bytes: u64,
    /// Number of jobs in this thread's queue.
    waiting: Arc<AtomicUsize>,
    /// Files that are not published yet. `None` after a file ran out of space, until it is begun
    /// anew.
    unnamed: BTreeMap<(ShardId, FileName), Option<File>>,
    /// Segments that began without their space. They are not recycled.
    sparse: BTreeSet<(ShardId, SegmentNumber)>,
}

impl FileWorker {
    pub(crate) fn new(segment_bytes: u64) -> FileWorker {
        let (waiting, unnamed, sparse) = Default::default();
        FileWorker { segment_bytes, waiting, unnamed, sparse }
    }

    /// Pauses after a piece of a file, so that the log can use the device, unless other jobs wait
    /// for this thread.
    fn pause(&self, priority: &WritePriority, took: Duration, times: u32) {
        if self.waiting.load(Ordering::Relaxed) == 0 {
            priority.pause(took, times);
        }
    }

    /// Carries out a job.
    ///
    /// # Errors
    /// Any error except lack of space and a failed read, which the completion reports.
    pub(crate) fn run(&mut self, job: Job) -> io::Result<Option<Done>> {
        let Job { shard, dir, cached, work } = job;
        if let Work::Barrier(share) = work {
            let done = Done { shard, completion: Completion::RemovalsDone, segment: None };
            return Ok(Arc::into_inner(share).map(|()| done));
        }
        if let Work::Compress(packs) = work {
            let completion = Completion::Compressed(Pack::compress_all(&packs));
            return Ok(Some(Done { shard, completion, segment: None }));
        }
        let (verb, path) = work.described(&dir);
        let failed = |error| io::Error::other(format!("cannot {verb} {}: {error}", path.display()));
        let answered = work.is_answered();
        let mut segment = None;
        let mut prepared = |number, made: Option<OpenSegment>| {
            segment = made;
            match segment {
                Some(OpenSegment { is_sparse, .. }) => {
                    Completion::SegmentReady { number, is_sparse }
                }
                None => Completion::NoSpace { what: NoSpace::Segment(number) },
            }
        };
        let completion = match work {
            Work::SegmentPrepare { number, recycle, priority } => {
                let made = self.segment_prepare((shard, &dir), number, recycle, &priority);
                made.map(|made| prepared(number, made))
            }
            Work::FirstSegment { number } => {
                self.first_segment((shard, &dir), number).map(|made| prepared(number, made))
            }
            Work::Reserve { bytes } => {
                reserve::resize(&dir, bytes).map(|bytes| Completion::Reserved { bytes })
            }
            Work::Write { file, offset, buffer, priority } => {
                self.write((shard, file), &dir, offset, &priority, buffer)
            }
            Work::Publish { file } => {
                let published = self.publish((shard, file), &dir);
                cached.close(file);
                published
            }
            Work::Read { read, file, offset, bytes, source } => {
                let from_disk = || read_disk(&path, offset, bytes);
                // The open file may be one that another process has removed or replaced.
                let close = |_: &io::Error| cached.close(file);
                let result = match source {
                    // The shard takes an error for damage, so only the disk may report one.
                    ReadSource::Cache => {
                        let result = cached.read(file, &path, offset, bytes);
                        result.inspect_err(close).or_else(|_| from_disk())
                    }
                    ReadSource::Disk => from_disk().inspect_err(close),
                };
                Ok(Completion::FileRead { read, result: result.map_err(|e| e.to_string()) })
            }
            Work::Erase(blocks) => {
                let erased = erase(&dir, &blocks);
                // Even an erasure that fails may have replaced the file.
                cached.close(blocks.file);
                if let Err(error) = &erased {
                    tracing::error!(error = error.text, "cannot erase deleted events");
                }
                Ok(Completion::BlocksErased { file: blocks.file, erased })
            }
            Work::SegmentRemove { number, priority } => {
                self.sparse.remove(&(shard, number));
                return remove_segment(&dir, number, &priority).map(|()| None).map_err(failed);
            }
            Work::Remove { file } => {
                let removed = self.remove((shard, file), &dir);
                cached.close(file);
                return removed.map(|()| None).map_err(failed);
            }
            Work::Barrier(_) | Work::Compress(_) => unreachable!("it has returned"),
        };
        assert!(answered, "what is not answered has returned");
        let completion = completion.map_err(failed)?;
        Ok(Some(Done { shard, completion, segment }))
    }

    /// Prepares a segment, makes it durable under its name and returns it open; `None` if the disk
    /// is full.
    fn segment_prepare(
        &mut self,
        (shard, dir): (ShardId, &ShardDir),
        number: SegmentNumber,
        recycle: Option<SegmentNumber>,
        priority: &WritePriority,
    ) -> io::Result<Option<OpenSegment>> {
        let made = match recycle {
            Some(old) if self.sparse.remove(&(shard, old)) => {
                remove(&dir.segment(old)).and_then(|()| self.make(dir, number, priority))
            }
            Some(old) => self.recycle(dir, old, number, priority),
            None => self.make(dir, number, priority),
        };
        match made {
            Ok(file) => Ok(Some(OpenSegment { file, is_sparse: false })),
            Err(error) if no_space(&error) => {
                remove(&dir.segment_temporary(number))?;
                remove(&dir.segment(number))?;
                recycle.map_or(Ok(()), |old| remove(&dir.segment(old)))?;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Prepares the segment without which the log cannot continue, as after a start. On a full disk
    /// the file gets only its length.
    fn first_segment(
        &mut self,
        (shard, dir): (ShardId, &ShardDir),
        number: SegmentNumber,
    ) -> io::Result<Option<OpenSegment>> {
        let priority = WritePriority::default();
        priority.set(true);
        if let Some(segment) = self.segment_prepare((shard, dir), number, None, &priority)? {
            return Ok(Some(segment));
        }
        let made = reserve::with_room(dir, 0, || {
            let file = direct::create(&dir.segment_temporary(number))?;
            file.set_len(self.segment_bytes)?;
            publish_segment(dir, number, file)
        });
        match made {
            Ok(file) => {
                self.sparse.insert((shard, number));
                Ok(Some(OpenSegment { file, is_sparse: true }))
            }
            Err(error) if no_space(&error) => {
                remove(&dir.segment_temporary(number))?;
                remove(&dir.segment(number)).map(|()| None)
            }
            Err(error) => Err(error),
        }
    }

    /// Renames an old segment to a new number. If it is not as expected, a new one is made.
    fn recycle(
        &self,
        dir: &ShardDir,
        old: SegmentNumber,
        number: SegmentNumber,
        priority: &WritePriority,
    ) -> io::Result<File> {
        let whole = fs::metadata(dir.segment(old)).is_ok_and(|m| m.len() == self.segment_bytes);
        if !whole {
            remove(&dir.segment(old))?;
            return self.make(dir, number, priority);
        }
        fs::rename(dir.segment(old), dir.segment(number))?;
        sync_dir(dir.log())?;
        direct::open_for_write(&dir.segment(number))
    }

    /// Makes a new segment, filled with written zeros. It gets its name only when all of it is
    /// durable.
    fn make(
        &self,
        dir: &ShardDir,
        number: SegmentNumber,
        priority: &WritePriority,
    ) -> io::Result<File> {
        // A hopeless attempt would briefly take the room that other writes have just been given.
        let disk = rustix::fs::statvfs(dir.log()).ok().filter(|disk| 0 < disk.f_blocks);
        if disk.is_some_and(|disk| disk.f_bfree.saturating_mul(disk.f_frsize) < self.segment_bytes)
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = direct::create(&dir.segment_temporary(number))?;
        direct::fill_with_pauses(&file, self.segment_bytes, |took| {
            self.pause(priority, took, SEGMENT_PAUSES)
        })?;
        publish_segment(dir, number, file)
    }

    fn write(
        &mut self,
        key: (ShardId, FileName),
        dir: &ShardDir,
        offset: u64,
        priority: &WritePriority,
        buffer: AlignedBuffer,
    ) -> io::Result<Completion> {
        let path = dir.file_temporary(key.1);
        let written = self.try_write(key, dir, offset, priority, &buffer);
        match written {
            Ok(true) => Ok(Completion::FileWritten { file: key.1, buffer }),
            Ok(false) => Ok(Completion::NoSpace { what: NoSpace::File(key.1) }),
            Err(error) if no_space(&error) => {
                self.unnamed.insert(key, None);
                remove(&path)?;
                Ok(Completion::NoSpace { what: NoSpace::File(key.1) })
            }
            Err(error) => Err(error),
        }
    }

    /// Writes to a file. Returns `false` if the file ran out of space earlier.
    fn try_write(
        &mut self,
        key: (ShardId, FileName),
        dir: &ShardDir,
        offset: u64,
        priority: &WritePriority,
        buffer: &AlignedBuffer,
    ) -> io::Result<bool> {
        if offset == 0 {
            let path = dir.file_temporary(key.1);
            self.unnamed.insert(key, Some(reserve::with_room(dir, 0, || direct::create(&path))?));
        }
        let file = self.unnamed.get(&key).expect("a file is begun at its start");
        let Some(file) = file else {
            return Ok(false);
        };
        for (piece, offset) in
            buffer.as_slice().chunks(PIECE_BYTES).zip((offset..).step_by(PIECE_BYTES))
        {
            let began = Instant::now();
            reserve::with_room(dir, piece.len(), || file.write_all_at(piece, offset))?;
            self.pause(priority, began.elapsed(), FILE_PAUSES);
        }
        Ok(true)
    }

    fn publish(&mut self, key: (ShardId, FileName), dir: &ShardDir) -> io::Result<Completion> {
        let file = self.unnamed.remove(&key).expect("a file is written before it is published");
        let temporary = dir.file_temporary(key.1);
        let no_room = Completion::NoSpace { what: NoSpace::File(key.1) };
        let Some(file) = file else {
            return Ok(no_room);
        };
        let published = file
            .sync_all()
            .and_then(|()| reserve::with_room(dir, 0, || fs::rename(&temporary, dir.file(key.1))))
            .and_then(|()| sync_dir(dir.path()));
        match published {
            Ok(()) => Ok(Completion::FilePublished { file: key.1 }),
            Err(error) if no_space(&error) => {
                remove(&temporary)?;
                remove(&dir.file(key.1))?;
                Ok(no_room)
            }
            Err(error) => Err(error),
        }
    }

    /// Removes a file, whether it is published or not.
    fn remove(&mut self, key: (ShardId, FileName), dir: &ShardDir) -> io::Result<()> {
        if self.unnamed.remove(&key).is_some() {
            remove(&dir.file_temporary(key.1))?;
        }
        remove(&dir.file(key.1))?;
        sync_dir(dir.path())
    }
}

/// Reads what the disk has under a name now. The cache loses its copy, which may differ: it would
/// hide damage on the disk, or fail its checksum again and again.
fn read_disk(path: &Path, offset: u64, bytes: usize) -> io::Result<AlignedBuffer> {
    let file = direct::open_for_read(path)?;
    page_cache::drop_part(&file, offset, bytes);
    direct::read(&file, offset, bytes)
}

/// Gives a new segment its name, once the file is durable.
fn publish_segment(dir: &ShardDir, number: SegmentNumber, file: File) -> io::Result<File> {
    file.sync_all()?;
    fs::rename(dir.segment_temporary(number), dir.segment(number))?;
    sync_dir(dir.log())?;
    Ok(file)
}

/// Removes a segment, and frees its space in steps. A file system with `discard` would otherwise
/// occupy the device for tens of milliseconds, while the log waits for its sync.
fn remove_segment(dir: &ShardDir, number: SegmentNumber, next: &WritePriority) -> io::Result<()> {
    let file = File::options().write(true).open(dir.segment(number));
    remove(&dir.segment(number))?;
    // A start must never find a shortened segment.
    sync_dir(dir.log())?;
    // After an error, closing the file frees the rest.
    let _ = file.and_then(|file| {
        let metadata = file.metadata()?;
        let mut bytes = metadata.len();
        // Another link belongs to a copy of the directory.
        while metadata.nlink() == 0 && FREE_STEP_BYTES < bytes && !next.is_needed_soon() {
            bytes -= FREE_STEP_BYTES;
            file.set_len(bytes)?;
            // A journal would join the steps in its next commit.
            file.sync_all()?;
        }
        Ok(())
    });
    Ok(())
}

/// Removes a file. A missing file is no error.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

pub(super) fn no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

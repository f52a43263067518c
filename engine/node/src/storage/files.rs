//! Blocking file operations, on threads outside the executors: preparing segments, writing and
//! publishing chunks and checkpoints, reading them. Each core has one thread for segments, one for
//! writes and some for reads, so that no operation waits while a segment is filled with zeros.
//!
//! The threads are started before the executors, since a thread that is started on a pinned
//! executor would share its CPU.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use model::error::Fatal;
use model::ids::ShardId;
use runtime::direct;
use runtime::fatal::fatal;
use runtime::write_priority::{PIECE_BYTES, WritePriority};
use shard::aligned::AlignedBuffer;
use shard::effect::{Completion, EraseBlocks, FileName, NoSpace, ReadId, SegmentNumber};

use crate::storage::erase::erase;
use crate::storage::layout::{ShardDir, sync_dir};

/// Number of reading threads for each core.
const READERS: usize = 2;
/// Jobs that fit into one thread's queue. Further ones wait at the sender.
const JOBS: usize = 256;

/// The pause after each piece of a file, as a multiple of the time that the piece took: for a
/// segment, and for any other file.
const SEGMENT_PAUSES: u32 = 8;
const FILE_PAUSES: u32 = 3;

/// A file operation of a shard.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) shard: ShardId,
    pub(crate) dir: Arc<ShardDir>,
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
    SegmentRemove {
        number: SegmentNumber,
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
    },
    /// Overwrite blocks of sessions that were deleted or have left the node.
    Erase(Box<EraseBlocks>),
    /// Each thread that removes files gets a share. The last one to reach it completes the job.
    Barrier(Arc<()>),
}

impl Work {
    /// Whether a completion follows.
    pub(crate) fn is_answered(&self) -> bool {
        match self {
            Work::SegmentPrepare { .. }
            | Work::Write { .. }
            | Work::Publish { .. }
            | Work::Read { .. }
            | Work::Erase(_)
            | Work::Barrier(_) => true,
            Work::SegmentRemove { .. } | Work::Remove { .. } => false,
        }
    }

    /// The operation as a verb, and its file.
    fn described(&self) -> (&'static str, FileName) {
        match self {
            Work::SegmentPrepare { number, .. } => ("make", FileName::Segment(*number)),
            Work::SegmentRemove { number } => ("remove", FileName::Segment(*number)),
            Work::Write { file, .. } => ("write", *file),
            Work::Publish { file } => ("finish", *file),
            Work::Remove { file } => ("remove", *file),
            Work::Read { file, .. } => ("read", *file),
            Work::Erase(blocks) => ("erase deleted events in", blocks.file),
            Work::Barrier(_) => unreachable!("it touches no file"),
        }
    }
}

/// The result of a job.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) shard: ShardId,
    pub(crate) completion: Completion,
    /// A segment that was prepared, open for writing.
    pub(crate) segment: Option<File>,
}

/// The file threads of one core, as seen by its executor.
#[derive(Debug)]
pub(crate) struct FileThreads {
    /// To the thread that prepares and removes segments.
    pub(crate) segments: Queue,
    /// To the writing thread.
    pub(crate) writer: Queue,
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
    let readers = (0..READERS).map(|reader| thread(format!("reads-{core}-{reader}")));
    let readers = readers.collect::<io::Result<_>>()?;
    Ok((FileThreads { segments, writer, readers, done, listening }, threads))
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
                Err(failure) => {
                    let Failure { operation, error } = failure;
                    fatal(Fatal::LogWrite, &format!("{operation}: {error}"))
                }
            }
        }
    })
}

/// An error that ends the process.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) operation: String,
    pub(crate) error: io::Error,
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
}

impl FileWorker {
    pub(crate) fn new(segment_bytes: u64) -> FileWorker {
        FileWorker { segment_bytes, waiting: Arc::default(), unnamed: BTreeMap::new() }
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
    pub(crate) fn run(&mut self, job: Job) -> Result<Option<Done>, Failure> {
        let Job { shard, dir, work } = job;
        if let Work::Barrier(share) = work {
            let done = Done { shard, completion: Completion::RemovalsDone, segment: None };
            return Ok(Arc::into_inner(share).map(|()| done));
        }
        let (verb, file) = work.described();
        let failed = |error| Failure {
            operation: format!("cannot {verb} {}", dir.file(file).display()),
            error,
        };
        let answered = work.is_answered();
        let mut segment = None;
        let completion = match work {
            Work::SegmentPrepare { number, recycle, priority } => {
                self.segment_prepare(&dir, number, recycle, &priority).map(|made| {
                    segment = made;
                    let none = NoSpace::Segment(number);
                    let made = segment.as_ref().map(|_| Completion::SegmentReady { number });
                    made.unwrap_or(Completion::NoSpace { what: none })
                })
            }
            Work::Write { file, offset, buffer, priority } => {
                self.write((shard, file), &dir, offset, &priority, buffer)
            }
            Work::Publish { file } => self.publish((shard, file), &dir),
            Work::Read { read, file, offset, bytes } => {
                let opened = direct::open_for_read(&dir.file(file));
                let result = opened.and_then(|file| direct::read(&file, offset, bytes));
                Ok(Completion::FileRead { read, result: result.map_err(|e| e.to_string()) })
            }
            Work::Erase(blocks) => {
                let erased = erase(&dir, &blocks);
                if let Err(error) = &erased {
                    tracing::error!(error, "cannot erase deleted events");
                }
                Ok(Completion::BlocksErased { file: blocks.file, erased })
            }
            Work::SegmentRemove { number } => {
                let removed = remove(&dir.segment(number)).and_then(|()| sync_dir(dir.log()));
                return removed.map(|()| None).map_err(failed);
            }
            Work::Remove { file } => {
                let removed = self.remove((shard, file), &dir);
                return removed.map(|()| None).map_err(failed);
            }
            Work::Barrier(_) => unreachable!("it has returned"),
        };
        assert!(answered, "what is not answered has returned");
        let completion = completion.map_err(failed)?;
        Ok(Some(Done { shard, completion, segment }))
    }

    /// Prepares a segment, makes it durable under its name and returns it open; `None` if the disk
    /// is full.
    fn segment_prepare(
        &self,
        dir: &ShardDir,
        number: SegmentNumber,
        recycle: Option<SegmentNumber>,
        priority: &WritePriority,
    ) -> io::Result<Option<File>> {
        let made = match recycle {
            Some(old) => self.recycle(dir, old, number, priority),
            None => self.make(dir, number, priority),
        };
        match made {
            Ok(file) => Ok(Some(file)),
            Err(error) if no_space(&error) => {
                remove(&dir.segment_temporary(number))?;
                remove(&dir.segment(number))?;
                recycle.map_or(Ok(()), |old| remove(&dir.segment(old)))?;
                Ok(None)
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
        let temporary = dir.segment_temporary(number);
        let file = direct::create(&temporary)?;
        direct::fill_with_pauses(&file, self.segment_bytes, |took| {
            self.pause(priority, took, SEGMENT_PAUSES)
        })?;
        file.sync_all()?;
        fs::rename(&temporary, dir.segment(number))?;
        sync_dir(dir.log())?;
        Ok(file)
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
        let written = self.try_write(key, &path, offset, priority, &buffer);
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
        path: &Path,
        offset: u64,
        priority: &WritePriority,
        buffer: &AlignedBuffer,
    ) -> io::Result<bool> {
        if offset == 0 {
            self.unnamed.insert(key, Some(direct::create(path)?));
        }
        let file = self.unnamed.get(&key).expect("a file is begun at its start");
        let Some(file) = file else {
            return Ok(false);
        };
        for (piece, offset) in
            buffer.as_slice().chunks(PIECE_BYTES).zip((offset..).step_by(PIECE_BYTES))
        {
            let began = Instant::now();
            file.write_all_at(piece, offset)?;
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
            .and_then(|()| fs::rename(&temporary, dir.file(key.1)))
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

/// Removes a file. A missing file is no error.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

pub(super) fn no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

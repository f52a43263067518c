//! Writes the batches of one log and makes each durable, one at a time: in the background through
//! a `ring` or a `log_thread`, or at once with plain system calls.
//!
//! After an error nothing more is accepted: a later sync may succeed and prove nothing. The
//! exception is a write that found no room, since no sync has followed it.

use std::fmt;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use rustix::fs::{fdatasync, fstatvfs};
use rustix::io::{Errno, ReadWriteFlags, pwrite, pwritev2, retry_on_intr};

use crate::io_path::{self, IoPath};
use crate::log_thread::LogThread;
use crate::ring::Ring;

/// How a batch becomes durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SyncStrategy {
    /// A write and then a data sync; io_uring takes both in one submission.
    #[default]
    Link,
    /// A write that the device itself makes durable (force unit access). Use it only on devices
    /// that support this: on others its latency collapses as soon as a CPU is shared.
    Dsync,
}

/// Why a batch is not durable, or may not be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogError {
    /// The kernel did not accept the batch.
    Submit(String),
    /// The file system had no room for these bytes. The same write may be tried again.
    NoSpace(Vec<u8>),
    /// The write failed with this error number.
    Write(i32),
    /// The device wrote less than the whole batch.
    ShortWrite {
        /// Bytes to write.
        wanted: usize,
        written: usize,
    },
    /// The sync failed with this error number.
    Sync(i32),
    /// An earlier batch failed.
    Latched,
}

impl fmt::Display for LogError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogError::Submit(why) => write!(f, "the kernel refused a log write: {why}"),
            LogError::NoSpace(bytes) => {
                write!(f, "the disk has no room for a log write of {} bytes", bytes.len())
            }
            LogError::Write(errno) => {
                write!(f, "a log write failed: {}", io::Error::from_raw_os_error(*errno))
            }
            LogError::ShortWrite { wanted, written } => {
                write!(f, "a log write of {wanted} bytes stopped after {written}")
            }
            LogError::Sync(errno) => {
                write!(f, "a log sync failed: {}", io::Error::from_raw_os_error(*errno))
            }
            LogError::Latched => write!(f, "an earlier log write failed"),
        }
    }
}

impl std::error::Error for LogError {}

impl LogError {
    /// Recognizes a write that only lacked room. With `Dsync` the error may be that of the sync.
    pub(crate) fn or_no_space(self, file: &File, bytes: &[u8], strategy: SyncStrategy) -> LogError {
        let lacks_room = match self {
            LogError::Write(errno) => {
                matches!(Errno::from_raw_os_error(errno), Errno::NOSPC | Errno::DQUOT)
            }
            LogError::ShortWrite { wanted, .. } => fstatvfs(file).is_ok_and(|disk| {
                0 < disk.f_blocks && disk.f_bavail.saturating_mul(disk.f_frsize) < wanted as u64
            }),
            _ => false,
        };
        if lacks_room && strategy == SyncStrategy::Link {
            return LogError::NoSpace(bytes.to_vec());
        }
        self
    }
}

/// The IO of one log. Dropping it waits for the batch in flight.
#[derive(Debug)]
pub struct LogIo {
    background: Background,
    strategy: SyncStrategy,
    is_busy: bool,
    has_failed: bool,
}

#[derive(Debug)]
enum Background {
    Ring(Box<Ring>),
    Thread(LogThread),
}

impl LogIo {
    /// Creates the IO of a log on the path of this process.
    ///
    /// # Errors
    /// If the kernel refuses a ring or a thread.
    pub fn new(strategy: SyncStrategy) -> io::Result<LogIo> {
        LogIo::on(io_path::current(), strategy)
    }

    pub(crate) fn on(path: &IoPath, strategy: SyncStrategy) -> io::Result<LogIo> {
        let background = match path {
            IoPath::Uring => Background::Ring(Box::new(Ring::new(strategy)?)),
            IoPath::Plain(_) => Background::Thread(LogThread::start()?),
        };
        Ok(LogIo { background, strategy, is_busy: false, has_failed: false })
    }

    pub(crate) fn set_strategy(&mut self, strategy: SyncStrategy) {
        assert!(!self.is_busy, "a batch keeps its strategy");
        self.strategy = strategy;
        if let Background::Ring(ring) = &mut self.background {
            ring.strategy = strategy;
        }
    }

    /// Whether a batch is in flight.
    pub fn busy(&self) -> bool {
        self.is_busy
    }

    /// Starts to write `buffer` at `offset` of a file and to make it durable. For direct IO the
    /// address, the offset and the length must be multiples of the block size.
    ///
    /// # Errors
    /// `Submit` or `Latched`.
    ///
    /// # Panics
    /// If a batch is in flight or the buffer is empty.
    pub fn submit(
        &mut self,
        file: Arc<File>,
        offset: u64,
        buffer: AlignedBuffer,
    ) -> Result<(), LogError> {
        self.admit(&buffer)?;
        let submitted = match &mut self.background {
            Background::Ring(ring) => ring.submit(file, offset, buffer),
            Background::Thread(thread) => thread.submit(file, offset, buffer, self.strategy),
        };
        self.is_busy = submitted.is_ok();
        self.latch(submitted)
    }

    /// Writes `buffer` at `offset` of a file and makes it durable before it returns. The kernel
    /// then wakes only this thread, while a write in the background needs one more.
    ///
    /// # Errors
    /// See [`LogError`].
    ///
    /// # Panics
    /// If a batch is in flight or the buffer is empty.
    pub fn write_here(
        &mut self,
        file: &File,
        offset: u64,
        buffer: &AlignedBuffer,
    ) -> Result<(), LogError> {
        self.admit(buffer)?;
        self.latch(write_durably(file, offset, buffer.as_slice(), self.strategy))
    }

    /// Takes the result of the batch without a system call: its buffer if it is durable, else the
    /// error. `None` while the batch is in flight, or if there is none.
    pub fn reap(&mut self) -> Option<Result<AlignedBuffer, LogError>> {
        if !self.is_busy {
            return None;
        }
        let result = match &mut self.background {
            Background::Ring(ring) => ring.reap(),
            Background::Thread(thread) => thread.reap(),
        }?;
        self.is_busy = false;
        Some(self.latch(result))
    }

    /// Blocks until the batch in flight is completed.
    ///
    /// # Errors
    /// As for [`LogIo::reap`], or `Submit` if waiting itself fails.
    ///
    /// # Panics
    /// If no batch is in flight.
    pub fn wait(&mut self) -> Result<AlignedBuffer, LogError> {
        assert!(self.is_busy, "there is something to wait for");
        let result = match &mut self.background {
            Background::Ring(ring) => ring.wait(),
            Background::Thread(thread) => thread.wait(),
        };
        self.is_busy = false;
        self.latch(result)
    }

    fn admit(&self, buffer: &AlignedBuffer) -> Result<(), LogError> {
        assert!(!self.is_busy, "one batch at a time");
        assert!(!buffer.is_empty(), "a batch has bytes");
        if self.has_failed { Err(LogError::Latched) } else { Ok(()) }
    }

    fn latch<T>(&mut self, result: Result<T, LogError>) -> Result<T, LogError> {
        self.has_failed |= result.as_ref().is_err_and(|it| !matches!(it, LogError::NoSpace(_)));
        result
    }
}

/// Becomes readable when a batch is completed.
impl AsFd for LogIo {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.background {
            Background::Ring(ring) => ring.as_fd(),
            Background::Thread(thread) => thread.as_fd(),
        }
    }
}

/// Writes and syncs with plain system calls.
pub(crate) fn write_durably(
    file: &File,
    offset: u64,
    bytes: &[u8],
    strategy: SyncStrategy,
) -> Result<(), LogError> {
    let write = || match strategy {
        // QEMU, which runs containers of another architecture, has no `pwritev2`.
        SyncStrategy::Link => pwrite(file, bytes, offset),
        SyncStrategy::Dsync => {
            pwritev2(file, &[IoSlice::new(bytes)], offset, ReadWriteFlags::DSYNC)
        }
    };
    let failure = match retry_on_intr(write) {
        Ok(written) if written == bytes.len() => None,
        Ok(written) => Some(LogError::ShortWrite { wanted: bytes.len(), written }),
        Err(errno) => Some(LogError::Write(errno.raw_os_error())),
    };
    if let Some(error) = failure {
        return Err(error.or_no_space(file, bytes, strategy));
    }
    match strategy {
        SyncStrategy::Dsync => Ok(()),
        // Never retried: after a failed sync the kernel forgets which data it had to write.
        SyncStrategy::Link => {
            fdatasync(file).map_err(|errno: Errno| LogError::Sync(errno.raw_os_error()))
        }
    }
}

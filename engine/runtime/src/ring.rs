//! The io_uring of one log, separate from the executor's. It writes one batch at a time and makes
//! it durable. All unsafe code of the log is in this file.
//!
//! The core's ring defers task work, so a linked sync would wait there until the core next looks at
//! its sockets. Here any system call or interrupt starts it.
//!
//! ```text
//!   submit --> WRITE --link--> FSYNC(data)          durable if WRITE = len and FSYNC >= 0
//! ```
//!
//! Rules:
//! - *By name, never by number.* A completion counts only if its user data names this batch and
//!   this step. A stray completion could otherwise pass for a finished sync.
//! - *All or nothing.* If the kernel accepts a write without its sync, the two are no longer
//!   ordered. That is an error even if both would succeed.
//! - *The buffer outlives its completions*, also when everything is dropped: `drop` waits for them.

use std::fmt;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::sync::Arc;

use io_uring::squeue::Flags;
use io_uring::types::{Fd, FsyncFlags};
use io_uring::{IoUring, opcode, squeue};
use model::aligned::AlignedBuffer;

use crate::enter::enter;
use crate::log_io::{LogError, SyncStrategy};
use crate::{locked_memory, pinning};

/// Entries of the ring: a batch takes two.
const ENTRIES: u32 = 2;
/// `RWF_DSYNC` of the kernel's interface: a write that is durable when it completes.
const RWF_DSYNC: i32 = 2;

/// The step that a completion belongs to: the low two bits of its user data. The batch number is
/// above them.
#[derive(Clone, Copy)]
enum Step {
    Write = 1,
    Sync = 2,
}

/// The batch in flight.
struct Flight {
    /// Invariant: neither file nor buffer is touched or dropped before both steps have completed.
    file: Arc<File>,
    buffer: AlignedBuffer,
    write: Option<i32>,
    sync: Option<i32>,
}

/// The io_uring of one log.
pub(crate) struct Ring {
    ring: IoUring,
    pub(crate) strategy: SyncStrategy,
    /// Counts batches, from 1; names them in user data.
    batch: u64,
    flight: Option<Flight>,
    /// Completions that are still to come.
    results_due: usize,
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring").field("batch", &self.batch).finish_non_exhaustive()
    }
}

impl Ring {
    /// The locked memory of a log. It counts two rings, since the kernel may not yet have freed the
    /// one with which the start has checked the disk.
    pub(crate) fn locked_bytes() -> usize {
        2 * locked_memory::of_queues(&[4096, 4096])
    }

    pub(crate) fn new(strategy: SyncStrategy) -> io::Result<Ring> {
        // All executors have started before the first log.
        locked_memory::release_all();
        let ring = quiet(ENTRIES)?;
        pinning::unpin_workers(&ring);
        Ok(Ring { ring, strategy, batch: 0, flight: None, results_due: 0 })
    }

    /// Starts a batch. After an error the ring keeps the batch, and must get no other.
    pub(crate) fn submit(
        &mut self,
        file: Arc<File>,
        offset: u64,
        buffer: AlignedBuffer,
    ) -> Result<(), LogError> {
        assert!(self.flight.is_none(), "one batch at a time");
        self.batch += 1;
        let entries = self.entries(file.as_raw_fd(), offset, buffer.as_slice());
        self.flight = Some(Flight { file, buffer, write: None, sync: None });
        self.push(&entries)
    }

    /// Takes the result of the batch, if it is completed. Makes no system call.
    pub(crate) fn reap(&mut self) -> Option<Result<AlignedBuffer, LogError>> {
        self.collect();
        let flight = self.flight.take_if(|flight| flight.through(self.strategy))?;
        Some(match flight.verdict(self.strategy) {
            Ok(()) => Ok(flight.buffer),
            Err(error) => {
                Err(error.or_no_space(&flight.file, flight.buffer.as_slice(), self.strategy))
            }
        })
    }

    /// Blocks until the batch is completed.
    pub(crate) fn wait(&mut self) -> Result<AlignedBuffer, LogError> {
        loop {
            if let Some(result) = self.reap() {
                return result;
            }
            enter(|| self.ring.submit_and_wait(1))
                .map_err(|error| LogError::Submit(error.to_string()))?;
        }
    }

    /// The submission entries that write a batch and make it durable.
    fn entries(&self, file: RawFd, offset: u64, bytes: &[u8]) -> Vec<squeue::Entry> {
        let len = u32::try_from(bytes.len()).expect("a batch is smaller than 4 GiB");
        let write = opcode::Write::new(Fd(file), bytes.as_ptr(), len).offset(offset);
        match self.strategy {
            SyncStrategy::Link => vec![
                write.build().flags(Flags::IO_LINK).user_data(name(self.batch, Step::Write)),
                opcode::Fsync::new(Fd(file))
                    .flags(FsyncFlags::DATASYNC)
                    .build()
                    .user_data(name(self.batch, Step::Sync)),
            ],
            SyncStrategy::Dsync => {
                vec![write.rw_flags(RWF_DSYNC).build().user_data(name(self.batch, Step::Write))]
            }
        }
    }

    /// Submits entries to the kernel, all or none. The buffer and the file that they point to
    /// belong to the flight.
    #[expect(unsafe_code, reason = "the kernel reads memory behind the compiler's back")]
    fn push(&mut self, entries: &[squeue::Entry]) -> Result<(), LogError> {
        assert!(self.flight.is_some(), "entries belong to a flight");
        // SAFETY: the entries point to the flight's buffer and file. The buffer's heap memory does
        // not move when the flight does, and nothing writes to it while the flight holds it. The
        // flight is released by `reap` after all completions that read from it, or by `drop`, which
        // waits for them.
        let pushed = unsafe { self.ring.submission().push_multiple(entries) };
        assert!(pushed.is_ok(), "the ring has room for one batch");
        let submitted = enter(|| {
            // The kernel may refuse new entries until these are taken.
            self.collect();
            self.ring.submit()
        });
        // Entries that the kernel did not accept stay in the ring, which gets no more after an
        // error. Accepted entries will complete.
        self.results_due += *submitted.as_ref().unwrap_or(&0);
        match submitted {
            Ok(taken) if taken == entries.len() => Ok(()),
            Ok(taken) => {
                Err(LogError::Submit(format!("{taken} of {} entries taken", entries.len())))
            }
            Err(error) => Err(LogError::Submit(error.to_string())),
        }
    }

    /// Records the completions of the batch in flight.
    fn collect(&mut self) {
        for completion in self.ring.completion() {
            self.results_due = self.results_due.saturating_sub(1);
            let Some(flight) = self.flight.as_mut() else {
                continue;
            };
            let finished = completion.user_data();
            if finished == name(self.batch, Step::Write) {
                flight.write = Some(completion.result());
            } else if finished == name(self.batch, Step::Sync) {
                flight.sync = Some(completion.result());
            }
        }
    }
}

impl Flight {
    /// Whether the kernel has finished with the buffer.
    fn through(&self, strategy: SyncStrategy) -> bool {
        match strategy {
            SyncStrategy::Link => self.write.is_some() && self.sync.is_some(),
            SyncStrategy::Dsync => self.write.is_some(),
        }
    }

    fn verdict(&self, strategy: SyncStrategy) -> Result<(), LogError> {
        let wanted = self.buffer.len();
        let written = self.write.expect("the write is through");
        let written = usize::try_from(written).map_err(|_| LogError::Write(-written))?;
        if written != wanted {
            return Err(LogError::ShortWrite { wanted, written });
        }
        match strategy {
            SyncStrategy::Dsync => Ok(()),
            SyncStrategy::Link => match self.sync.expect("the sync is through") {
                0.. => Ok(()),
                failed => Err(LogError::Sync(-failed)),
            },
        }
    }
}

/// Readable when a completion waits.
impl AsFd for Ring {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.ring.as_fd()
    }
}

impl Drop for Ring {
    /// Waits for the batch in flight, since the kernel may still read the buffer.
    fn drop(&mut self) {
        self.collect();
        while 0 < self.results_due {
            if enter(|| self.ring.submit_and_wait(1)).is_err() {
                // If the buffer were freed, its memory could be reused and its new content land in
                // the log.
                std::process::abort();
            }
            self.collect();
        }
        self.flight = None;
    }
}

/// Creates an io_uring whose completions do not interrupt the thread (`IORING_SETUP_COOP_TASKRUN`).
/// By default the kernel interrupts the thread at each completion, wherever it runs, which takes as
/// long as a request or two. With this flag completions appear at the thread's next system call, so
/// a loop that checks for them has to make one. Kernels before 5.19 know only the default.
fn quiet(entries: u32) -> io::Result<IoUring> {
    match IoUring::builder().setup_coop_taskrun().build(entries) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => IoUring::new(entries),
        made => made,
    }
}

fn name(batch: u64, step: Step) -> u64 {
    batch << 2 | step as u64
}

//! Reserves the locked memory of the rings that the process has yet to create.
//!
//! All processes of a user share one limit, usually 8 MiB. Each executor of glommio locks 192 KiB
//! of buffers that are never used. No option shrinks them, but it runs without them if the kernel
//! refuses. So the memory of all rings is locked before the first executor starts, and each part is
//! released just before its ring is created. glommio's buffers get only what no ring needs.

#![expect(unsafe_code, reason = "the kernel pins memory behind the compiler's back")]

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use io_uring::IoUring;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

static RESERVED: Mutex<Option<Reservation>> = Mutex::new(None);

/// Memory that stays locked until it is dropped. Only an attempt shows how much the user's other
/// processes have left, and whether the limit applies to this one.
pub(crate) struct Reservation {
    ring: IoUring,
    memory: Vec<u8>,
}

/// Raises the limit as far as it goes, and returns it.
pub(crate) fn raise_limit() -> u64 {
    let limit = getrlimit(Resource::Memlock);
    // If the kernel refuses, the lower limit stays and is reported.
    let _ = setrlimit(Resource::Memlock, Rlimit { current: limit.maximum, ..limit });
    getrlimit(Resource::Memlock).current.unwrap_or(u64::MAX)
}

/// What the kernel locks for queues of these sizes. Each takes whole pages.
pub(crate) fn of_queues(queues_bytes: &[usize]) -> usize {
    queues_bytes.iter().map(|bytes| bytes.next_multiple_of(page_bytes())).sum()
}

pub(crate) fn page_bytes() -> usize {
    // SAFETY: the call has no preconditions.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("a page has a size")
}

/// Releases a part of the process's reservation, for a ring that is created next.
pub(crate) fn release(bytes: usize) {
    let mut reserved = reserved();
    *reserved = reserved.take().and_then(|reservation| reservation.without(bytes));
}

/// Ends the process's reservation.
pub(crate) fn release_all() {
    *reserved() = None;
}

fn reserved() -> MutexGuard<'static, Option<Reservation>> {
    RESERVED.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Reservation {
    /// # Errors
    /// `ENOMEM` if less is left, or what else the kernel refuses.
    pub(crate) fn new(bytes: usize) -> io::Result<Reservation> {
        let mut reservation = Reservation { ring: IoUring::new(1)?, memory: vec![0; bytes] };
        reservation.lock()?;
        Ok(reservation)
    }

    /// Makes this the reservation of the process.
    pub(crate) fn keep(self) {
        *reserved() = Some(self);
    }

    /// Returns `None` if nothing remains, or if another process has taken the rest meanwhile.
    fn without(mut self, bytes: usize) -> Option<Reservation> {
        let rest_bytes = self.memory.len().checked_sub(bytes).filter(|rest| *rest > 0)?;
        self.ring.submitter().unregister_buffers().ok()?;
        self.memory.truncate(rest_bytes);
        self.lock().ok()?;
        Some(self)
    }

    fn lock(&mut self) -> io::Result<()> {
        let (iov_base, iov_len) = (self.memory.as_mut_ptr().cast(), self.memory.len());
        // SAFETY: the ring never gets an operation that could use the buffer.
        unsafe { self.ring.submitter().register_buffers(&[libc::iovec { iov_base, iov_len }]) }
    }
}

impl Drop for Reservation {
    /// The kernel frees a closed ring only later.
    fn drop(&mut self) {
        let _ = self.ring.submitter().unregister_buffers();
    }
}

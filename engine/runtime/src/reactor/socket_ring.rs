//! The io_uring in which a core receives, sends and sleeps. It needs Linux 6.1.
//!
//! Task work is deferred: the kernel receives only while the core is in `io_uring_enter`, and never
//! interrupts a task. One call submits the queued operations, sleeps until the next timer, and
//! returns the bytes of many connections.
//!
//! # Invariants
//! - `one-operation`: a socket has at most one waiting operation, and keeps its key until the last
//!   completion. So bytes stay in order, and never reach a later socket.
//! - `no-loan`: bytes leave a provided buffer as soon as their completion is taken. A connection
//!   that is not read holds no buffer.
//! - `backpressure`: a multishot receive is cancelled at [`UNREAD_BYTES_MAX`].
//! - `fallback`: if a receive ends early, for lack of buffers or because the completion queue has
//!   overflowed, the task reads the socket itself.
//! - `sends-never-wait`: a send that would block fails, so its bytes are only borrowed.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::ptr;
use std::time::Duration;

use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue};
use model::error::Fatal;

use crate::enter::enter;
use crate::fatal::fatal;
use crate::locked_memory;
use crate::reactor::buffers::{self, Buffers, GROUP};
use crate::reactor::source::{Operation, Source, Sources};

const SUBMISSIONS: u32 = 256;
/// The kernel keeps further completions in a list.
const COMPLETIONS: u32 = 2048;
/// A wait returns to the tasks after so many completions.
const COMPLETIONS_PER_WAIT: usize = 256;
/// Newer kernels may stop their deferred work after so many operations in one call.
const WORK_PER_CALL: usize = 20;
/// The unread bytes of a connection at which the ring stops receiving for it.
const UNREAD_BYTES_MAX: usize = 16 * 1024;
/// The same for all connections. One can fill every buffer before its receive is cancelled.
const CORE_UNREAD_BYTES_MAX: usize = 8 * 1024 * 1024;
/// After so many waits, more bytes have probably followed those of a single receive.
const STALE_WAITS: u64 = 8;
/// `IORING_RECVSEND_POLL_FIRST`: the socket is known to be empty.
const POLL_FIRST: u16 = 1;
const READABLE: u32 = libc::POLLIN as u32;

// User data. Lower values are the keys of sources.
const BELL: u64 = 1 << 32;
const EPOLL: u64 = BELL + 1;
const CANCEL: u64 = BELL + 2;
const FIRST_SEND: u64 = BELL + 3;

pub(crate) struct SocketRing {
    ring: IoUring,
    buffers: Buffers,
    /// Kept for its memory.
    completions: Vec<cqueue::Entry>,
    bell: RawFd,
    is_epoll_ready: bool,
    sends_due: usize,
    unread_bytes: usize,
    waits: u64,
}

impl SocketRing {
    /// The locked memory of the two queues and of the queue of buffers.
    pub(crate) fn locked_bytes() -> usize {
        /// The queue of completions begins with both heads and tails, and ends with an index for
        /// each submission.
        const OTHER_BYTES: usize = 4096;
        locked_memory::of_queues(&[
            SUBMISSIONS as usize * size_of::<squeue::Entry>(),
            COMPLETIONS as usize * size_of::<cqueue::Entry>() + OTHER_BYTES,
            buffers::QUEUE_BYTES,
        ])
    }

    /// Creates a ring that only the calling thread can use.
    ///
    /// # Errors
    /// If the kernel is too old, or locked memory is short.
    #[expect(unsafe_code, reason = "the kernel writes to the buffers")]
    pub(crate) fn new() -> io::Result<SocketRing> {
        let ring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .setup_cqsize(COMPLETIONS)
            .build(SUBMISSIONS)?;
        // SAFETY: the kernel receives only while this thread enters the ring, and the ring is
        // dropped first. Each registration has cancelled its receive by then.
        let buffers = unsafe { Buffers::register(&ring) }?;
        Ok(SocketRing {
            ring,
            buffers,
            completions: Vec::new(),
            bell: -1,
            is_epoll_ready: false,
            sends_due: 0,
            unread_bytes: 0,
            waits: 0,
        })
    }

    /// Lets each write to an eventfd end a wait.
    pub(super) fn watch_bell(&mut self, bell: RawFd) {
        self.bell = bell;
        self.push(&opcode::PollAdd::new(Fd(bell), READABLE).multi(true).build().user_data(BELL));
    }

    /// Lets the next event of an epoll instance end a wait.
    pub(super) fn watch_epoll(&mut self, epoll: RawFd) {
        self.is_epoll_ready = false;
        self.push(&opcode::PollAdd::new(Fd(epoll), READABLE).build().user_data(EPOLL));
    }

    pub(super) fn is_epoll_ready(&self) -> bool {
        self.is_epoll_ready
    }

    /// Whether a wait would submit or find something. Makes no system call.
    pub(super) fn has_work(&mut self) -> bool {
        self.has_input() || !self.ring.submission().is_empty()
    }

    /// Whether a wait would find something. Makes no system call.
    pub(super) fn has_input(&mut self) -> bool {
        let (_, queue, completions) = self.ring.split();
        queue.taskrun() || queue.cq_overflow() || !completions.is_empty()
    }

    /// Waits for a completion, a signal or the timeout, and wakes the tasks of the completions.
    pub(super) fn wait(&mut self, timeout: Option<Duration>, sources: &Sources) {
        self.waits += 1;
        // A send may have taken the completion of epoll.
        let mut timeout = if self.is_epoll_ready { Some(Duration::ZERO) } else { timeout };
        let mut total = 0;
        loop {
            self.enter(timeout);
            let count = self.complete(sources, &mut []);
            total += count;
            if count < WORK_PER_CALL || COMPLETIONS_PER_WAIT <= total {
                return;
            }
            timeout = Some(Duration::ZERO);
        }
    }

    /// Makes sure that an operation waits for the bytes of a socket.
    #[inline]
    pub(super) fn arm(&mut self, source: &Source, wanted: Operation) {
        match source.operation.get() {
            None => self.begin(source, wanted),
            Some(_) if wanted == Operation::Multishot => {}
            Some(_) => self.end_multishot(source),
        }
    }

    fn begin(&mut self, source: &Source, wanted: Operation) {
        // A task reads long messages with fewer copies itself.
        let is_bulk = UNREAD_BYTES_MAX <= source.burst_bytes.take();
        let operation = if is_bulk || self.is_full() { Operation::Poll } else { wanted };
        let socket = Fd(source.socket);
        let entry = match operation {
            Operation::Poll => opcode::PollAdd::new(socket, READABLE).build(),
            Operation::Receive => opcode::Recv::new(socket, ptr::null_mut(), 0)
                .buf_group(GROUP)
                .ioprio(POLL_FIRST)
                .build()
                .flags(squeue::Flags::BUFFER_SELECT),
            Operation::Multishot => opcode::RecvMulti::new(socket, GROUP).build(),
        };
        source.operation.set(Some(operation));
        self.push(&entry.user_data(source.key.into()));
    }

    fn is_full(&self) -> bool {
        CORE_UNREAD_BYTES_MAX <= self.unread_bytes
    }

    /// Takes what the ring has received from a socket, if there is something.
    #[inline]
    pub(super) fn take(&mut self, source: &Source, into: &mut [u8]) -> Option<io::Result<usize>> {
        let mut received = source.received.borrow_mut();
        if received.is_empty() {
            return source.error.take().map(|errno| Err(io::Error::from_raw_os_error(errno)));
        }
        let taken = received.read(into).inspect(|bytes| self.unread_bytes -= bytes);
        if received.is_empty() {
            // An idle connection keeps no memory.
            *received = VecDeque::new();
            // An upload may wait long for its turn, and should then get all that has arrived.
            if source.operation.get().is_none() && STALE_WAITS <= self.waits - source.ended_at.get()
            {
                source.read.is_blocked.set(false);
            }
        }
        Some(taken)
    }

    /// Gives a socket up. Afterwards no queued operation names its descriptor.
    pub(super) fn close(&mut self, source: &Source) {
        source.is_closed.set(true);
        self.unread_bytes -= source.received.take().len();
        if source.operation.get().is_some() {
            self.cancel(source);
            self.submit();
        }
    }

    fn end_multishot(&mut self, source: &Source) {
        if source.operation.get() == Some(Operation::Multishot) {
            // Like a single receive, it now ends by itself.
            source.operation.set(Some(Operation::Receive));
            self.cancel(source);
        }
    }

    fn cancel(&mut self, source: &Source) {
        let cancel = opcode::AsyncCancel::new(source.key.into()).build();
        self.push(&cancel.flags(squeue::Flags::SKIP_SUCCESS).user_data(CANCEL));
    }

    /// Sends to many sockets, and notes how many bytes each has taken.
    pub(super) fn send(
        &mut self,
        sends: &[(impl AsFd, &[u8])],
        taken: &mut [usize],
        sources: &Sources,
    ) {
        for ((socket, bytes), name) in sends.iter().zip(FIRST_SEND..) {
            let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let send = opcode::Send::new(Fd(socket.as_fd().as_raw_fd()), bytes.as_ptr(), length);
            self.push(&send.flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).build().user_data(name));
        }
        self.sends_due = sends.len();
        while 0 < self.sends_due {
            self.enter(None);
            self.complete(sources, taken);
        }
    }

    /// Handles the completions, and returns their number.
    fn complete(&mut self, sources: &Sources, sent: &mut [usize]) -> usize {
        let mut completions = std::mem::take(&mut self.completions);
        completions.extend(self.ring.completion());
        let count = completions.len();
        for completion in completions.drain(..) {
            let result = completion.result();
            match completion.user_data() {
                key @ ..BELL => {
                    let source = sources.get(key).expect("a source outlives its operation");
                    self.keep(&source, &completion);
                    if source.is_closed.get() && source.operation.get().is_none() {
                        sources.remove(source.key);
                    }
                }
                BELL | EPOLL if result < 0 && !is_temporary(-result) => {
                    failed(&io::Error::from_raw_os_error(-result));
                }
                BELL if cqueue::more(completion.flags()) => {}
                BELL => self.watch_bell(self.bell),
                EPOLL => self.is_epoll_ready = true,
                // The operation had ended already.
                CANCEL => {}
                name @ FIRST_SEND.. => {
                    let place = usize::try_from(name - FIRST_SEND).expect("a place in the batch");
                    sent[place] = usize::try_from(result).unwrap_or(0);
                    self.sends_due -= 1;
                }
            }
        }
        self.completions = completions;
        count
    }

    /// Keeps the result of a socket's operation for its task.
    #[expect(unsafe_code, reason = "the kernel has written to a buffer")]
    fn keep(&mut self, source: &Source, completion: &cqueue::Entry) {
        let (result, flags) = (completion.result(), completion.flags());
        let bytes = match cqueue::buffer_select(flags) {
            // SAFETY: this completion names the buffer, and is handled once.
            Some(id) => unsafe { self.buffers.take(id, usize::try_from(result).unwrap_or(0)) },
            None => &[],
        };
        if !cqueue::more(flags) {
            source.operation.set(None);
            source.ended_at.set(self.waits);
            // The task's own call finds the end of the stream, or the bytes that are left.
            source.read.is_blocked.set(!bytes.is_empty() && !cqueue::sock_nonempty(flags));
        }
        if source.is_closed.get() {
            return;
        }
        if result < 0 && !is_temporary(-result) {
            source.error.set(Some(-result));
        }
        self.unread_bytes += bytes.len();
        source.received.borrow_mut().extend(bytes);
        if UNREAD_BYTES_MAX <= source.received.borrow().len() {
            source.burst_bytes.set(UNREAD_BYTES_MAX);
            self.end_multishot(source);
        }
        source.read.wake_task();
    }

    #[expect(unsafe_code, reason = "the kernel uses the memory that an operation names")]
    fn push(&mut self, entry: &squeue::Entry) {
        // SAFETY: only sends name memory, and `send` borrows it until all have completed.
        while unsafe { self.ring.submission().push(entry) }.is_err() {
            self.submit();
        }
    }

    /// Submits all queued operations. Their completions stay for the next wait.
    fn submit(&mut self) {
        while !self.ring.submission().is_empty() {
            self.enter(Some(Duration::ZERO));
        }
    }

    /// Submits operations, runs the deferred work, and waits for one completion.
    #[expect(unsafe_code, reason = "the library's safe calls cannot set these flags")]
    fn enter(&mut self, timeout: Option<Duration>) {
        if !self.is_full() {
            self.buffers.publish();
        }
        let mut flags = EnterFlags::GETEVENTS | EnterFlags::EXT_ARG;
        // Otherwise the kernel counts an idle core as waiting for a disk.
        flags.set(EnterFlags::NO_IOWAIT, self.ring.params().is_feature_no_iowait());
        let wanted = u32::from(timeout != Some(Duration::ZERO));
        let time = timeout.filter(|time| !time.is_zero()).map(Timespec::from);
        let args = match &time {
            Some(time) => SubmitArgs::new().timespec(time),
            None => SubmitArgs::new(),
        };
        let queued = u32::try_from(self.ring.submission().len()).expect("the queue is short");
        let entered = enter(|| {
            // SAFETY: `SubmitArgs` is the argument that `EXT_ARG` announces.
            let entered =
                unsafe { self.ring.submitter().enter(queued, wanted, flags.bits(), Some(&args)) };
            match entered.as_ref().map_err(io::Error::raw_os_error) {
                Err(Some(libc::ETIME | libc::EINTR)) => Ok(0),
                _ => entered,
            }
        });
        if let Err(error) = entered {
            failed(&error);
        }
    }
}

/// Whether an error ends only the operation, and says nothing about the socket.
fn is_temporary(errno: i32) -> bool {
    matches!(errno, libc::ENOBUFS | libc::ECANCELED | libc::EAGAIN | libc::EINTR | libc::ENOMEM)
}

/// The core cannot go on: queued sends would later read memory that has been freed.
fn failed(error: &io::Error) -> ! {
    fatal(Fatal::Machine, &format!("a core cannot wait in io_uring: {error}"))
}

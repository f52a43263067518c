//! Receives from many sockets, or sends to many, with one system call.
//!
//! That spares a call for each socket. It also keeps the kernel's code and the tasks' code from
//! evicting each other from the CPU's caches between any two requests.
//!
//! No operation ever waits: one that would block fails at once. So all are complete when the call
//! returns, and the kernel watches no socket for this io_uring.

use std::os::fd::RawFd;
use std::{fmt, io};

use io_uring::types::Fd;
use io_uring::{IoUring, Probe, opcode, squeue};

use crate::enter::enter;

/// The most sockets of one call.
pub(crate) const SOCKETS_MAX: usize = 64;
/// The most bytes that are received from one socket. Most requests fit.
pub(crate) const RECEIVE_BYTES: usize = 4096;

pub(crate) struct SocketBatch {
    ring: IoUring,
    /// [`RECEIVE_BYTES`] for each socket.
    received: Vec<u8>,
}

impl fmt::Debug for SocketBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SocketBatch").finish_non_exhaustive()
    }
}

impl SocketBatch {
    /// # Errors
    /// If the kernel refuses an io_uring, or does not know its operations on sockets.
    pub(crate) fn new() -> io::Result<SocketBatch> {
        let ring = IoUring::new(u32::try_from(SOCKETS_MAX).expect("it is small"))?;
        let mut probe = Probe::new();
        ring.submitter().register_probe(&mut probe)?;
        if !probe.is_supported(opcode::Recv::CODE) || !probe.is_supported(opcode::Send::CODE) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        Ok(SocketBatch { ring, received: vec![0; SOCKETS_MAX * RECEIVE_BYTES] })
    }

    /// Receives from each socket. Returns the results in the same order.
    ///
    /// # Panics
    /// If there are more than [`SOCKETS_MAX`] sockets.
    pub(crate) fn receive(
        &mut self,
        sockets: impl Iterator<Item = RawFd>,
    ) -> impl Iterator<Item = io::Result<&[u8]>> {
        let mut buffers = self.received.chunks_exact_mut(RECEIVE_BYTES);
        let operations = sockets.map(|socket| {
            let buffer = buffers.next().expect("each socket has a buffer");
            let receive = opcode::Recv::new(Fd(socket), buffer.as_mut_ptr(), length(buffer));
            receive.flags(libc::MSG_DONTWAIT).build()
        });
        let operations = operations.collect();
        #[expect(unsafe_code, reason = "the kernel writes to the buffers")]
        // SAFETY: each operation has a buffer of its own, which nothing else touches during the
        // call.
        let results = unsafe { carry_out(&mut self.ring, operations) };
        let buffers = self.received.chunks_exact(RECEIVE_BYTES);
        results.zip(buffers).map(|(bytes, buffer)| Ok(&buffer[..bytes?]))
    }

    /// Sends bytes to each socket. Returns how many each has taken, in the same order.
    ///
    /// # Panics
    /// If there are more than [`SOCKETS_MAX`] sockets.
    pub(crate) fn send<'a>(
        &mut self,
        sends: impl Iterator<Item = (RawFd, &'a [u8])>,
    ) -> impl Iterator<Item = io::Result<usize>> {
        let operations = sends.map(|(socket, bytes)| {
            let send = opcode::Send::new(Fd(socket), bytes.as_ptr(), length(bytes));
            send.flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).build()
        });
        #[expect(unsafe_code, reason = "the kernel reads the bytes")]
        // SAFETY: the bytes are borrowed for the whole call.
        unsafe {
            carry_out(&mut self.ring, operations.collect())
        }
    }
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).unwrap_or(u32::MAX)
}

/// Submits operations and waits until all are complete. Returns their results in the same order.
///
/// # Safety
/// The memory that the operations name must be theirs until this returns.
#[expect(unsafe_code, reason = "the kernel uses the memory that the operations name")]
unsafe fn carry_out(
    ring: &mut IoUring,
    operations: Vec<squeue::Entry>,
) -> impl Iterator<Item = io::Result<usize>> + use<> {
    let operations: Vec<_> =
        operations.into_iter().zip(0..).map(|(it, place)| it.user_data(place)).collect();
    // SAFETY: this function does not return before the kernel has completed them.
    unsafe { ring.submission().push_multiple(&operations) }.expect("the ring has room for a batch");
    let (mut results, mut due) = ([0; SOCKETS_MAX], operations.len());
    while 0 < due {
        // The core cannot go on otherwise: operations that stay queued would later use memory that
        // has been freed.
        enter(|| ring.submit_and_wait(due)).expect("the kernel takes operations on sockets");
        for completion in ring.completion() {
            let place = usize::try_from(completion.user_data()).expect("a place in the batch");
            results[place] = completion.result();
            due -= 1;
        }
    }
    let bytes =
        |result: i32| usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result));
    results.into_iter().take(operations.len()).map(bytes)
}

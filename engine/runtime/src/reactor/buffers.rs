//! The provided buffers of a ring. The kernel picks one when bytes arrive, so an idle connection
//! needs none.

#![expect(unsafe_code, reason = "the kernel shares this memory")]

use std::sync::atomic::{AtomicU16, Ordering};
use std::{io, ptr, slice};

use io_uring::IoUring;
use io_uring::types::BufRingEntry;

/// The buffer group that receives name.
pub(super) const GROUP: u16 = 0;
/// A power of two.
const BUFFERS: u16 = 512;
/// An append with its token fits.
const BUFFER_BYTES: u16 = 2048;
/// The kernel locks the queue, but not the buffers.
pub(super) const QUEUE_BYTES: usize = BUFFERS as usize * size_of::<BufRingEntry>();

#[repr(C)]
struct Shared {
    /// The queue of free buffers. It must begin on a page.
    entries: [BufRingEntry; BUFFERS as usize],
    bytes: [[u8; BUFFER_BYTES as usize]; BUFFERS as usize],
}

pub(super) struct Buffers {
    shared: *mut Shared,
    /// The end of the queue, including entries that the kernel has not been shown.
    tail: u16,
}

impl Buffers {
    /// # Safety
    /// The ring must not receive after the buffers are dropped.
    pub(super) unsafe fn register(ring: &IoUring) -> io::Result<Buffers> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: a new mapping touches no other memory.
        let at = unsafe { libc::mmap(ptr::null_mut(), size_of::<Shared>(), access, kind, -1, 0) };
        if at == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let mut buffers = Buffers { shared: at.cast(), tail: 0 };
        (0..BUFFERS).for_each(|id| buffers.recycle(id));
        // SAFETY: the entries are valid for as long as the caller lets the ring receive.
        unsafe { ring.submitter().register_buf_ring_with_flags(at as u64, BUFFERS, GROUP, 0) }?;
        Ok(buffers)
    }

    /// Returns the bytes of a buffer, and queues the buffer for the next [`Buffers::publish`].
    ///
    /// # Safety
    /// A completion must have named the buffer, and each completion counts once.
    pub(super) unsafe fn take(&mut self, id: u16, bytes: usize) -> &[u8] {
        assert!(bytes <= usize::from(BUFFER_BYTES), "the kernel stays within a buffer");
        self.recycle(id);
        // SAFETY: the kernel has given the buffer up, and `publish` needs this borrow to end.
        unsafe { slice::from_raw_parts(self.address(id), bytes) }
    }

    /// Lets the kernel use the queued buffers.
    pub(super) fn publish(&mut self) {
        // SAFETY: the tail is an aligned field of the first entry, which the kernel only reads.
        let tail =
            unsafe { AtomicU16::from_ptr(BufRingEntry::tail(self.shared.cast()).cast_mut()) };
        tail.store(self.tail, Ordering::Release);
    }

    fn recycle(&mut self, id: u16) {
        // SAFETY: the queue has an entry for each buffer, so the kernel has consumed this one.
        let entry = unsafe { &mut (*self.shared).entries[usize::from(self.tail % BUFFERS)] };
        entry.set_addr(self.address(id) as u64);
        entry.set_len(BUFFER_BYTES.into());
        entry.set_bid(id);
        self.tail = self.tail.wrapping_add(1);
    }

    fn address(&self, id: u16) -> *mut u8 {
        // SAFETY: the mapping is alive, and the index is checked.
        unsafe { (&raw mut (*self.shared).bytes[usize::from(id)]).cast() }
    }
}

impl Drop for Buffers {
    fn drop(&mut self) {
        // SAFETY: nothing borrows the mapping, and the ring receives no more.
        unsafe { libc::munmap(self.shared.cast(), size_of::<Shared>()) };
    }
}

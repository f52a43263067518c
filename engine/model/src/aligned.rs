//! A growable buffer whose bytes begin on a block boundary, as direct IO demands. It needs no
//! unsafe code: the vector behind it is one block longer than needed, and the bytes start at its
//! first aligned address.

use crate::limits::BLOCK_BYTES;

/// Bytes that start at a multiple of [`BLOCK_BYTES`] in memory.
///
/// Invariant: `bytes[start..]` begins on a block boundary. The vector never grows in place: it is
/// replaced together with `start`, so the address cannot change unnoticed. Unused capacity is never
/// touched, so a large buffer takes no memory until it is filled.
pub struct AlignedBuffer {
    bytes: Vec<u8>,
    start: usize,
}

impl AlignedBuffer {
    /// An empty buffer with room for `capacity` bytes.
    pub fn with_capacity(capacity: usize) -> AlignedBuffer {
        let mut bytes: Vec<u8> = Vec::with_capacity(capacity + BLOCK_BYTES);
        let start = bytes.as_ptr().align_offset(BLOCK_BYTES);
        assert!(start < BLOCK_BYTES, "a byte pointer can always be aligned");
        bytes.resize(start, 0);
        AlignedBuffer { bytes, start }
    }

    /// A buffer of `len` zeros.
    pub fn zeroed(len: usize) -> AlignedBuffer {
        let mut buffer = AlignedBuffer::with_capacity(len);
        buffer.bytes.resize(buffer.start + len, 0);
        buffer
    }

    /// Bytes that it can hold without a new vector.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity() - BLOCK_BYTES
    }

    /// Bytes it holds.
    pub fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    /// Whether it holds nothing.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all bytes and keeps the capacity.
    pub fn clear(&mut self) {
        self.truncate(0);
    }

    /// Removes the bytes after the first `len`.
    pub fn truncate(&mut self, len: usize) {
        assert!(len <= self.len());
        self.bytes.truncate(self.start + len);
    }

    /// Appends bytes. Moves to a larger vector if there is no room.
    #[inline]
    pub fn extend_from_slice(&mut self, more: &[u8]) {
        self.reserve(more.len());
        self.bytes.extend_from_slice(more);
    }

    /// Appends zeros until the length is a multiple of `unit`.
    #[inline(always)]
    pub fn pad_to(&mut self, unit: usize) {
        let target = self.len().next_multiple_of(unit);
        self.reserve(target - self.len());
        self.bytes.resize(self.start + target, 0);
    }

    /// Makes room for `more` bytes after those it holds.
    #[inline]
    pub fn reserve(&mut self, more: usize) {
        let needed = self.len() + more;
        if self.capacity() < needed {
            self.grow(needed);
        }
    }

    #[cold]
    fn grow(&mut self, needed: usize) {
        let mut larger = AlignedBuffer::with_capacity(needed.next_power_of_two());
        larger.extend_from_slice(self.as_slice());
        *self = larger;
        assert!(needed <= self.capacity());
    }

    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// The bytes, to write to.
    pub fn as_mut_slice(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..]
    }
}

impl std::fmt::Debug for AlignedBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AlignedBuffer({} bytes)", self.len())
    }
}

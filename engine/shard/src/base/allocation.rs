//! What allocations take, and vectors that waste little of it.

/// Bytes that the allocator reserves for a block. Its size classes are 16 bytes apart up to 128
/// bytes, and four to each doubling above.
pub(crate) fn allocated(bytes: usize) -> usize {
    /// Larger blocks get their own pages, of which only the used ones are resident.
    const STEP_MAX: usize = 4096;
    match bytes {
        0..=8 => bytes.next_multiple_of(8),
        9..=128 => bytes.next_multiple_of(16),
        _ => bytes.next_multiple_of((bytes.next_power_of_two() / 8).min(STEP_MAX)),
    }
}

/// Bytes of a vector of this length that has grown by [`reserve_one`].
pub(crate) fn allocated_for<T>(length: usize) -> usize {
    if length == 0 { 0 } else { allocated(length.next_power_of_two() * size_of::<T>()) }
}

/// Makes room for one more value. A vector would begin with room for four, and the vectors of most
/// sessions never hold more than one or two.
pub(crate) fn reserve_one<T>(values: &mut Vec<T>) {
    if values.len() == values.capacity() {
        values.reserve_exact((values.len() + 1).next_power_of_two() - values.len());
    }
}

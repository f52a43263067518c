//! The memory allocator of the server.

/// Returns freed memory to the kernel now. The allocator would keep it for a second, and it would
/// count against the limit of a container beside all memory that is allocated meanwhile.
#[expect(unsafe_code, reason = "the allocator has no safe interface for this")]
pub fn release_freed_memory() {
    // SAFETY: the call has no preconditions, and touches no memory that is in use.
    unsafe { libmimalloc_sys::mi_collect(true) };
}

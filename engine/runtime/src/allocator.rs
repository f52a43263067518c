//! The memory allocator of the server: mimalloc, which is optimized for the many small blocks of
//! requests and responses.

pub use mimalloc::MiMalloc as Allocator;

/// Makes the allocator keep freed memory for one second instead of four.
pub fn shorten_purge_delay() {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
}

/// Returns freed memory to the kernel now. The allocator would keep it for a second, and it would
/// count against the limit of a container beside all memory that is allocated meanwhile.
pub fn release_freed_memory() {
    mimalloc::collect(true);
}

//! The memory allocator of the server.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{mi_free, mi_malloc, mi_realloc, mi_zalloc};
use mimalloc::MiMalloc;

/// Every block of mimalloc has this alignment.
const WORD_BYTES: usize = size_of::<usize>();

/// mimalloc, which is optimized for the many small blocks of requests and responses.
///
/// [`MiMalloc`] requests an alignment for each block. For most sizes, mimalloc then takes a slow
/// path and a larger block. Few types need more than the alignment of a word.
#[derive(Debug)]
pub struct Allocator;

#[expect(unsafe_code, reason = "an allocator has no safe interface")]
// SAFETY: all blocks come from mimalloc, which frees and resizes a block of either kind. A block
// keeps the alignment of its layout, since one that needs more than a word's is left to `MiMalloc`.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe {
            if layout.align() <= WORD_BYTES {
                mi_malloc(layout.size()).cast()
            } else {
                MiMalloc.alloc(layout)
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        unsafe {
            if layout.align() <= WORD_BYTES {
                mi_zalloc(layout.size()).cast()
            } else {
                MiMalloc.alloc_zeroed(layout)
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller passes a block of this allocator, with its layout.
        unsafe {
            if layout.align() <= WORD_BYTES {
                mi_realloc(block.cast(), new_size).cast()
            } else {
                MiMalloc.realloc(block, layout, new_size)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: as in `realloc`.
        unsafe { mi_free(block.cast()) }
    }
}

/// Makes the allocator keep freed memory for one second instead of four.
#[expect(unsafe_code, reason = "the allocator has no safe interface for this")]
pub fn shorten_purge_delay() {
    // SAFETY: the option is a number that the allocator reads when it schedules a purge.
    unsafe { libmimalloc_sys::mi_option_set(libmimalloc_sys::mi_option_arena_purge_mult, 1) };
}

/// Returns freed memory to the kernel now. The allocator would keep it for a second, and it would
/// count against the limit of a container beside all memory that is allocated meanwhile.
#[expect(unsafe_code, reason = "the allocator has no safe interface for this")]
pub fn release_freed_memory() {
    // SAFETY: the call has no preconditions, and touches no memory that is in use.
    unsafe { libmimalloc_sys::mi_collect(true) };
}

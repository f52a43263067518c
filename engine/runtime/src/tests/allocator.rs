//! The allocator keeps the contract of `GlobalAlloc` on both of its paths.

use std::alloc::{GlobalAlloc, Layout};

use crate::allocator::Allocator;

#[test]
#[expect(unsafe_code, reason = "an allocator has no safe interface")]
fn blocks_keep_their_alignment_and_their_bytes() {
    let sizes = (1..=130).chain([1_000, 1_025, 4_097, 70_000, 3 << 20]);
    for (size, align) in sizes.flat_map(|size| [1, 8, 16, 64, 4_096].map(|align| (size, align))) {
        let [layout, grown] =
            [size, 3 * size].map(|it| Layout::from_size_align(it, align).unwrap());
        // SAFETY: no size is zero, and each block is used within its size and freed once.
        unsafe {
            let (used, zeroed) = (Allocator.alloc(layout), Allocator.alloc_zeroed(layout));
            assert!(std::slice::from_raw_parts(zeroed, size).iter().all(|byte| *byte == 0));
            used.write_bytes(7, size);
            let moved = Allocator.realloc(used, layout, grown.size());
            assert!(std::slice::from_raw_parts(moved, size).iter().all(|byte| *byte == 7));
            for block in [used, zeroed, moved] {
                assert!(block.addr().is_multiple_of(align), "{size} bytes, aligned to {align}");
            }
            Allocator.dealloc(zeroed, layout);
            Allocator.dealloc(moved, grown);
        }
    }
}

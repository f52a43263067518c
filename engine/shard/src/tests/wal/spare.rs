//! When the log asks for a segment that a full disk must supply too.

use model::ids::GroupId;
use model::limits::BLOCK_BYTES;

use super::files::{Files, Writer};
use crate::effect::DiskOp;

const BATCHES: u64 = 4;

#[test]
fn a_log_gets_no_sparse_segment_while_a_checkpoint_can_release_one() {
    let segment_bytes = usize::try_from(BATCHES).unwrap() * BLOCK_BYTES;
    let mut writer = Writer::open(Files::new(segment_bytes), None).unwrap();
    for term in 1..=2 * BATCHES + 1 {
        writer.wal.accept_hard_state(GroupId(0), term, None);
        let op = writer.wal.segments_wanted(false, false);
        if let Some(op @ DiskOp::SegmentPrepare { number, has_ended, .. }) = &op {
            assert_eq!(*has_ended, term == BATCHES + 1, "before batch {term}");
            if *has_ended {
                writer.files.perform(op);
                writer.wal.segment_ready(*number);
            } else {
                writer.wal.prepare_failed(*number);
            }
        }
        // With two segments, a checkpoint can release the first.
        assert_eq!(writer.submit(), term <= 2 * BATCHES);
        if writer.in_flight.is_some() {
            writer.complete();
        }
    }
}

#[test]
fn a_log_whose_checkpoint_finds_no_room_gets_sparse_segments() {
    let segment_bytes = usize::try_from(BATCHES).unwrap() * BLOCK_BYTES;
    let mut writer = Writer::open(Files::new(segment_bytes), None).unwrap();
    for term in 1..=3 * BATCHES + 1 {
        writer.wal.accept_hard_state(GroupId(0), term, None);
        match &writer.wal.segments_wanted(false, true) {
            Some(op @ DiskOp::SegmentPrepare { number, has_ended: true, .. }) => {
                assert_eq!(term % BATCHES, 1, "only a segment that has ended is followed so");
                writer.files.perform(op);
                writer.wal.segment_ready(*number);
            }
            Some(DiskOp::SegmentPrepare { number, .. }) => writer.wal.prepare_failed(*number),
            _ => {}
        }
        assert!(writer.submit(), "batch {term}");
        writer.complete();
    }
}

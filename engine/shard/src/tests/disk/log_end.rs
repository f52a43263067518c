//! A log whose newest segments are missing.

use model::ids::ShardId;

use crate::effect::SegmentNumber;
use crate::tests::world::{FakeDisk, World, append, open};
use crate::wal::{LogIdentity, end};

/// A shard that has acknowledged an event in each of three segments.
fn with_three_segments() -> World {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    for start in 1..=3 {
        if 1 < start {
            world = world.restart();
        }
        world.append(append("s", None, "acknowledged")).unwrap();
    }
    world
}

fn refusal(change: impl Fn(&mut FakeDisk)) -> Option<String> {
    let World { mut disk, options, .. } = with_three_segments();
    disk.crash();
    change(&mut disk);
    let before = disk.segments.clone();
    let refusal = open(options, &mut disk).err();
    assert!(refusal.is_none() || disk.segments == before, "a refused start changes nothing");
    refusal
}

#[test]
fn the_start_notices_any_number_of_missing_segments_at_the_end() {
    for first in 1..=3 {
        let refusal = refusal(|disk| disk.segments.retain(|number, _| number.0 < first));
        assert!(refusal.is_some_and(|text| text.contains("is missing")), "from segment {first}");
    }
    assert_eq!(refusal(|disk| disk.segments.retain(|number, _| number.0 <= 3)), None, "a spare");
}

#[test]
fn the_start_notices_a_newest_segment_of_zeros() {
    let refusal = refusal(|disk| disk.segments.get_mut(&SegmentNumber(3)).unwrap().fill(0));
    assert!(refusal.is_some_and(|text| text.contains("has lost its batches")));
}

#[test]
fn an_end_that_is_absent_outdated_damaged_or_foreign_refuses_no_start() {
    let own = with_three_segments().options.identity();
    let foreign = LogIdentity { log_id: own.log_id + 1, ..own };
    let encoded = |identity, last| end::encode(identity, SegmentNumber(last)).as_slice().to_vec();
    let mut damaged = encoded(own, 3);
    damaged[31] ^= 1;
    for bytes in [Vec::new(), encoded(own, 1), damaged, encoded(foreign, 9)] {
        assert_eq!(refusal(|disk| disk.log_end.clone_from(&bytes)), None);
    }
}

#[test]
fn the_end_has_its_documented_layout() {
    let block = end::encode(LogIdentity { log_id: 7, shard: ShardId(2) }, SegmentNumber(3));
    let (frame, padding) = block.as_slice().split_at(38);
    assert_eq!(frame[..4], [30, 0, 0, 0]);
    assert_eq!(frame[8..], *b"STARLEND\x01\0\x07\0\0\0\0\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0");
    assert!(padding.iter().all(|byte| *byte == 0));
}

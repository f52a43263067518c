//! The log: what a scripted or random writer made durable is what recovery finds.

mod files;
mod layout;
mod lives;
mod rot;
mod spare;
mod tear;

use std::collections::BTreeMap;

use model::ids::{GroupId, ShardId};
use model::limits::BACKLOG_BATCH_BYTES;

use crate::effect::{BatchNumber, SegmentNumber};
use crate::wal::LogIdentity;

use files::{Files, Writer};

pub(super) const IDENTITY: LogIdentity =
    LogIdentity { log_id: 0x5eed_0f10_6000_0001, shard: ShardId(3) };

/// An append that travels in a batch of its own comes back after a restart, and a restart starts a
/// fresh segment.
#[test]
fn what_is_durable_comes_back() {
    let mut writer = Writer::open(Files::new(32 * 1024), None).unwrap();
    for index in 1..=5 {
        writer.wal.accept_entry(GroupId(1), 1, index, b"payload");
        writer.wal.accept_hard_state(GroupId(2), index, Some(7));
        writer.flush();
    }
    let want = writer.durable();
    let writer = Writer::open(writer.files, None).unwrap();
    assert_eq!(writer.history.state(), want);
    assert_eq!(writer.start.segment, SegmentNumber(2));
    assert_eq!(writer.start.batch, BatchNumber(6));
}

#[test]
fn batches_behind_a_waiting_one_are_larger() {
    const ENTRIES: u64 = 30;
    let mut writer = Writer::open(Files::new(4 * BACKLOG_BATCH_BYTES), None).unwrap();
    let payload = vec![7; 100_000];
    let mut entries_by_batch = BTreeMap::new();
    for index in 1..=ENTRIES {
        let batch = writer.wal.accept_entry(GroupId(1), 1, index, &payload);
        *entries_by_batch.entry(batch).or_insert(0) += 1;
    }
    assert_eq!(Vec::from_iter(entries_by_batch.into_values()), [2, 10, 10, 8]);

    writer.flush();
    let want = writer.durable();
    assert_eq!(Writer::open(writer.files, None).unwrap().history.state(), want);
}

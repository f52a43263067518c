//! Files that no writer makes any more. The shard of 0.7.0 wrote them over a [`FakeDisk`].
//!
//! A file in `testdata` is a list of `name | length u32 | content without its trailing zeros`,
//! compressed with zstd.

use crate::base::codec::Take;
use crate::effect::{FileName, Input, SegmentNumber};
use crate::shard::Options;
use crate::tests::world::{FakeDisk, World, options};

/// The formats of checkpoints that hold all sessions.
pub(super) const CHECKPOINT_FORMATS: [u16; 4] = [2, 3, 4, 5];
/// The number of chats in [`with_checkpoint`].
pub(super) const CHATS: usize = 12;

/// Four groups with [`CHATS`] chats, the last two of them only in the log. Each chat has a title
/// and one event of the producer `p`, both with the text `<of NAME>`.
///
/// From format 3 on, `chat-0002` also has a batch of two events. From format 4 on, the session
/// `deleted` has a receipt. In format 5, the groups have doubled.
pub(super) fn with_checkpoint(format: u16) -> World {
    let packed: &[u8] = match format {
        2 => include_bytes!("../../testdata/checkpoint-2.zst"),
        3 => include_bytes!("../../testdata/checkpoint-3.zst"),
        4 => include_bytes!("../../testdata/checkpoint-4.zst"),
        5 => include_bytes!("../../testdata/checkpoint-5.zst"),
        _ => panic!("no checkpoint of format {format} is frozen"),
    };
    start(options(4, 1 << 20), packed)
}

/// The sessions `a` and `b` with 150 events each, in several chunks of format 1 and in the log.
/// Each event has the text `<text of NAME>`.
pub(super) fn with_plain_chunks() -> World {
    start(options(1, 24 * 1024), include_bytes!("../../testdata/plain-chunks.zst"))
}

/// 2,000 sessions, of which 100 have a block in a chunk of format 1.
pub(super) fn with_many_sessions() -> World {
    start(options(1, 1 << 20), include_bytes!("../../testdata/many-sessions.zst"))
}

/// The second disk of a cluster's third node, with a snapshot file and no checkpoint. The snapshot
/// has `chat-0000` with one event, `chat-0001` with 31, and the receipt of `deleted`.
pub(super) fn disk_with_snapshot() -> FakeDisk {
    unpack(include_bytes!("../../testdata/snapshot.zst"))
}

/// The shard repacks nothing until it learns of more free space.
fn start(options: Options, packed: &[u8]) -> World {
    let mut world = World::on(unpack(packed), options);
    world.shard.step(Input::FreeSpace(world.options.segment_bytes * 3 / 2), world.now);
    world.run();
    world
}

fn unpack(packed: &[u8]) -> FakeDisk {
    let files = zstd::decode_all(packed).unwrap();
    let (mut take, mut disk) = (Take(&files), FakeDisk::default());
    while let Some(name) = take.str() {
        let length = take.u32().unwrap() as usize;
        let mut bytes = take.bytes().unwrap().to_vec();
        bytes.resize(length, 0);
        let (kind, number) = name.rsplit_once('-').unwrap();
        let number = number.parse().unwrap();
        match kind {
            "log-end" => disk.log_end = bytes,
            "segment" => drop(disk.segments.insert(SegmentNumber(number), bytes)),
            "chunk" => drop(disk.files.insert(FileName::Chunk(number), bytes)),
            "checkpoint" => drop(disk.files.insert(FileName::Checkpoint(number), bytes)),
            "snapshot" => drop(disk.files.insert(FileName::Snapshot(number), bytes)),
            _ => panic!("{name} is no file of a shard"),
        }
    }
    disk
}

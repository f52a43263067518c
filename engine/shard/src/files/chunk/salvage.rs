//! Finds the blocks of a chunk without its directory.

use model::ids::Seq;

use crate::base::codec::{FRAME_HEAD_BYTES, Take};
use crate::state::session::Extent;

/// The blocks whose checksums match, with their sessions, in the order of the file.
pub(crate) fn intact_blocks(bytes: &[u8], shard: u32, chunk: u64) -> Vec<(&str, Extent)> {
    let block_at = |offset: usize| {
        let mut head = Take(bytes.get(offset + FRAME_HEAD_BYTES..)?);
        if (head.u32()?, head.u64()?) != (shard, chunk) {
            return None;
        }
        let length = FRAME_HEAD_BYTES + Take(&bytes[offset..]).frame()?.len();
        let (session, first) = (head.str()?, Seq(head.u64()?));
        let bytes = u32::try_from(length).ok()?;
        let extent = Extent { first, chunk, offset: offset as u64, bytes };
        extent.is_possible().then_some((session, extent))
    };
    let (mut blocks, mut offset) = (Vec::new(), 0);
    while offset < bytes.len() {
        let block = block_at(offset);
        offset += block.map_or(1, |(_, extent)| extent.bytes as usize);
        blocks.extend(block);
    }
    blocks
}

//! Blocks within which a reader has stopped. A block has more events than a page or a tail's
//! window, so its reader would otherwise read and decompress it many times.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use model::api::Event;
use model::ids::Seq;
use model::limits::BLOCKS_KEPT_PER_SHARD;
use model::packed::Block;

use crate::state::forks::Source;
use crate::state::hot::at_once;

/// Blocks with the `born` of their sessions, the least recently used first. A block stays right
/// wherever its events are moved, since readers apply redactions themselves.
#[derive(Debug, Default)]
pub(crate) struct KeptBlocks(VecDeque<(u64, Block)>);

impl KeptBlocks {
    /// The events from `next` on that need no read: as many as fit the room, at least one.
    pub(crate) fn at_hand(
        &mut self,
        source: Source<'_>,
        next: Seq,
        room: usize,
    ) -> Option<Vec<Event>> {
        if source.session.hot_first() <= next {
            return Some(source.session.hot_events(next..=source.last, room));
        }
        let block = self.remove(source.session.born, next)?;
        Some(self.take(source.session.born, block, next..=source.last, room))
    }

    /// The same from a block that was read. The block is kept unless the reader reaches its end.
    pub(crate) fn take(
        &mut self,
        born: u64,
        block: Block,
        seqs: RangeInclusive<Seq>,
        room: usize,
    ) -> Vec<Event> {
        let Block::Packed { pack, first, .. } = block else { return block.events(seqs, room) };
        let block = Block::packed(first, pack);
        let events = block.events(at_once(seqs), room);
        // Another reader may have read the block at the same time.
        self.remove(born, first);
        if events.last().is_some_and(|event| event.seq < block.last()) {
            if self.0.len() == BLOCKS_KEPT_PER_SHARD {
                self.0.pop_front();
            }
            self.0.push_back((born, block));
        }
        events
    }

    fn remove(&mut self, born: u64, seq: Seq) -> Option<Block> {
        let has_it = |(of, block): &(u64, Block)| *of == born && block.seqs().contains(&seq);
        Some(self.0.remove(self.0.iter().rposition(has_it)?)?.1)
    }

    /// Drops all blocks, since some may belong to a deleted session or have redacted text.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

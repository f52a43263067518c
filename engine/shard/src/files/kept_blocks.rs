//! The block cache: decompressed packs that readers are likely to need again.
//!
//! A block counts only while its session names the extent that it came from. A repair, a redaction
//! and compaction all write new extents, so the cache returns what a read of the disk would return.
//! The scrub and the other jobs bypass it.
//!
//! The cache keeps the blocks of pages that filter, join or read from a session's end. Other
//! readers keep a block only until they have passed it. Each erasure empties the cache.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use model::api::Event;
use model::ids::Seq;
use model::limits::{BLOCKS_KEPT_PER_SHARD, READ_SLICE_BYTES, READ_SLICE_EVENTS};
use model::packed::{Block, Rendering};

use crate::state::forks::Source;
use crate::state::session::{Extent, Session};

/// The `born` of a block's session, and its first seq.
type Key = (u64, Seq);

#[derive(Debug, Default)]
pub(crate) struct KeptBlocks {
    entries: BTreeMap<Key, Entry>,
    /// The least recently used first.
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: u64,
    bytes_max: u64,
}

/// How long a reader wants a block kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Retention {
    /// Until a reader reaches its end. An export or the archiver would otherwise displace all
    /// chats.
    UntilPassed,
    UntilDisplaced,
}

#[derive(Debug)]
struct Entry {
    block: Block,
    extent: Extent,
    retention: Retention,
    used: u64,
}

impl KeptBlocks {
    /// The block with an event, for a reader that unpacks it itself.
    pub(crate) fn block(&mut self, session: &Session, seq: Seq) -> Option<Block> {
        Some(self.find(session, seq, Retention::UntilDisplaced)?.block.clone())
    }

    /// Keeps the pack of a block that is not compressed.
    pub(crate) fn keep(&mut self, session: &Session, block: &Block) {
        self.insert(session, block, Retention::UntilDisplaced);
    }

    /// The events from `next` on that need no read: as many as fit the room and a slice,
    /// at least one.
    pub(crate) fn at_hand(
        &mut self,
        source: Source<'_>,
        next: Seq,
        (room, rendering): (usize, Rendering),
        retention: Retention,
    ) -> Option<Vec<Event>> {
        if source.session.hot_first() <= next {
            let (seqs, room) = slice(next..=source.last, room);
            return Some(source.session.hot_events(seqs, room, rendering));
        }
        let first = self.find(source.session, next, retention)?.block.first();
        self.events((source.session.born, first), next..=source.last, room, rendering)
    }

    /// The same from a block that was read and checked. A block of JSON needs no slices.
    pub(crate) fn take(
        &mut self,
        session: &Session,
        block: &Block,
        seqs: RangeInclusive<Seq>,
        (room, rendering): (usize, Rendering),
        retention: Retention,
    ) -> Vec<Event> {
        let Some(entry) = self.insert(session, block, retention) else {
            return block.render(seqs, room, rendering).expect("the pack was checked");
        };
        let key = (session.born, entry.block.first());
        self.events(key, seqs, room, rendering).expect("the pack was checked")
    }

    /// Sets the bytes beyond which only the [`BLOCKS_KEPT_PER_SHARD`] most recent blocks stay.
    pub(crate) fn limit(&mut self, bytes_max: u64) {
        self.bytes_max = bytes_max;
        while bytes_max < self.bytes
            && BLOCKS_KEPT_PER_SHARD < self.entries.len()
            && let Some((_, key)) = self.by_use.pop_first()
        {
            self.remove(key);
        }
    }

    /// Drops the blocks of a deleted session.
    pub(crate) fn forget(&mut self, born: u64) {
        self.remove_all((born, Seq(0))..=(born, Seq(u64::MAX)));
    }

    /// Drops all blocks, since some may have erased text.
    pub(crate) fn clear(&mut self) {
        *self = KeptBlocks { bytes_max: self.bytes_max, ..KeptBlocks::default() };
    }

    /// `None` for a malformed block. A read from the disk then reports it, and starts the repair.
    fn events(
        &mut self,
        key: Key,
        seqs: RangeInclusive<Seq>,
        room: usize,
        rendering: Rendering,
    ) -> Option<Vec<Event>> {
        let Entry { block, retention, .. } = &self.entries[&key];
        let (seqs, room) = slice(seqs, room);
        let Ok(events) = block.render(seqs, room, rendering) else {
            self.remove(key);
            return None;
        };
        let is_passed = events.last().is_none_or(|event| event.seq == block.last());
        if is_passed && *retention == Retention::UntilPassed {
            self.remove(key);
        }
        Some(events)
    }

    fn find(&mut self, session: &Session, seq: Seq, retention: Retention) -> Option<&mut Entry> {
        let (extent, _) = session.block_of(seq)?;
        let keys = (session.born, Seq(0))..=(session.born, seq);
        let (key, entry) = self.entries.range_mut(keys).next_back()?;
        if entry.extent != extent || entry.block.last() < seq {
            return None;
        }
        self.uses += 1;
        self.by_use.remove(&entry.used);
        self.by_use.insert(self.uses, *key);
        entry.used = self.uses;
        entry.retention = entry.retention.max(retention);
        Some(entry)
    }

    fn insert(
        &mut self,
        session: &Session,
        block: &Block,
        retention: Retention,
    ) -> Option<&mut Entry> {
        let Block::Packed { pack, first, .. } = block else { return None };
        // An eviction may have ended during the read. No reader would then reach the pack's end.
        let (extent, _) = session.block_of(block.first()).filter(|it| it.0.archive().is_none())?;
        let block = Block::packed(*first, pack.clone());
        let key = (session.born, *first);
        // Blocks of earlier extents would hide this one from a search.
        self.remove_all(key..=(session.born, block.last()));
        self.uses += 1;
        let entry = Entry { block, extent, retention, used: self.uses };
        self.bytes += entry.bytes();
        self.by_use.insert(entry.used, key);
        self.entries.insert(key, entry);
        self.limit(self.bytes_max);
        self.entries.get_mut(&key)
    }

    fn remove_all(&mut self, keys: RangeInclusive<Key>) {
        let keys: Vec<Key> = self.entries.range(keys).map(|(key, _)| *key).collect();
        keys.into_iter().for_each(|key| self.remove(key));
    }

    fn remove(&mut self, key: Key) {
        let entry = self.entries.remove(&key).expect("the block is kept");
        self.by_use.remove(&entry.used);
        self.bytes -= entry.bytes();
    }
}

/// The part of a range and of a room that a reader gets in one turn.
fn slice(seqs: RangeInclusive<Seq>, room: usize) -> (RangeInclusive<Seq>, usize) {
    let (first, last) = seqs.into_inner();
    (first..=last.min(Seq(first.0 + READ_SLICE_EVENTS as u64 - 1)), room.min(READ_SLICE_BYTES))
}

impl Entry {
    /// With its part of both trees, whose nodes may be half empty.
    fn bytes(&self) -> u64 {
        (self.block.held_bytes() + 2 * size_of::<(Key, Entry)>()) as u64
    }
}

//! The chunks that hold events, and how much of each is in use.
//!
//! The counts only select chunks for compaction. They may be too low, since an erasure that is
//! repeated reports its blocks again. Only a look at a chunk's sessions permits its removal.

use std::collections::{BTreeMap, BTreeSet};

use crate::effect::{ChunkBytes, SessionFilter};
use crate::files::chunk::{Format, Trailer};

#[derive(Debug, Default)]
pub(crate) struct Chunks {
    all: BTreeMap<u64, ChunkMeta>,
    /// The sessions of those that this process has written, or that an erasure has searched.
    filters: BTreeMap<u64, SessionFilter>,
    /// How many of them are plain.
    plain: usize,
    /// Those that may have no block in use.
    unused: BTreeSet<u64>,
    /// Those that wait for their first count.
    to_count: BTreeSet<u64>,
    /// Those with a block that cannot be read.
    pub(crate) unreadable: BTreeSet<u64>,
    /// Those in which a read has failed since their ends were last checked.
    suspects: BTreeSet<u64>,
    /// Damaged ones for which an attempt to empty them is due.
    pub(crate) to_salvage: BTreeSet<u64>,
    /// Why their bytes stay, as of the last order to evict.
    pub(crate) held: ChunkBytes,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ChunkMeta {
    pub(crate) format: Format,
    pub(crate) directory: Trailer,
    /// Bytes of the blocks that sessions refer to; `None` if no checkpoint has stored the count.
    pub(crate) live: Option<u64>,
}

impl ChunkMeta {
    pub(crate) fn live_bytes(&self) -> u64 {
        self.live.unwrap_or(self.directory.offset)
    }
}

impl Chunks {
    pub(crate) fn add(&mut self, chunk: u64, meta: ChunkMeta) {
        assert!(self.all.insert(chunk, meta).is_none(), "a chunk is added once");
        self.plain += usize::from(meta.format == Format::Plain);
        self.unused.extend((meta.live == Some(0)).then_some(chunk));
        // The repacking reads the sessions of a plain chunk anyway.
        let needs_count = meta.live.is_none() && meta.format == Format::Packed;
        self.to_count.extend(needs_count.then_some(chunk));
    }

    pub(super) fn remove(&mut self, chunk: u64) {
        let meta = self.all.remove(&chunk).expect("a chunk is removed once");
        self.plain -= usize::from(meta.format == Format::Plain);
        self.filters.remove(&chunk);
        self.unused.remove(&chunk);
        self.to_count.remove(&chunk);
        self.unreadable.remove(&chunk);
        self.suspects.remove(&chunk);
    }

    pub(crate) fn get(&self, chunk: u64) -> Option<&ChunkMeta> {
        self.all.get(&chunk)
    }

    pub(crate) fn filter(&self, chunk: u64) -> Option<&SessionFilter> {
        self.filters.get(&chunk)
    }

    /// Does nothing if the chunk has been retired.
    pub(crate) fn set_filter(&mut self, chunk: u64, filter: SessionFilter) {
        if self.all.contains_key(&chunk) {
            self.filters.insert(chunk, filter);
        }
    }

    /// The oldest first.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &ChunkMeta)> {
        self.all.iter().map(|(chunk, meta)| (*chunk, meta))
    }

    pub(crate) fn numbers(&self) -> impl ExactSizeIterator<Item = u64> {
        self.all.keys().copied()
    }

    /// The oldest chunk from a number on.
    pub(crate) fn first_from(&self, chunk: u64) -> Option<u64> {
        self.all.range(chunk..).next().map(|(chunk, _)| *chunk)
    }

    /// The number of chunks in the format of earlier releases.
    pub(crate) fn plain(&self) -> usize {
        self.plain
    }

    /// Notes that blocks with so many bytes are no longer in use.
    pub(crate) fn release(&mut self, chunk: u64, bytes: u64) {
        if let Some(meta) = self.all.get_mut(&chunk).filter(|_| 0 < bytes) {
            meta.live = meta.live.map(|live| live.saturating_sub(bytes));
            self.unused.extend((meta.live == Some(0)).then_some(chunk));
            self.to_count.extend(meta.live.is_none().then_some(chunk));
        }
    }

    /// The oldest chunk that needs its first count, with the number of its blocks.
    pub(crate) fn next_to_count(&self) -> Option<(u64, u64)> {
        self.to_count.first().map(|chunk| (*chunk, self.all[chunk].directory.entries))
    }

    /// Corrects a count after a look at the chunk's sessions.
    pub(crate) fn set_live(&mut self, chunk: u64, bytes: u64) {
        if let Some(meta) = self.all.get_mut(&chunk) {
            meta.live = Some(bytes);
        }
    }

    /// Drops the counts, which the checkpoints of 0.3.0 lack.
    #[cfg(test)]
    pub(crate) fn drop_counts(&mut self) {
        self.all.values_mut().for_each(|meta| meta.live = None);
    }

    /// Has a chunk checked, whatever its count says.
    pub(crate) fn suspect_unused(&mut self, chunk: u64) {
        self.to_count.remove(&chunk);
        self.unused.extend(self.all.contains_key(&chunk).then_some(chunk));
    }

    /// Has a chunk's ends checked. They may share a bad sector with a block.
    pub(crate) fn suspect_damage(&mut self, chunk: u64) {
        self.suspects.extend(self.all.contains_key(&chunk).then_some(chunk));
    }

    /// Takes such a chunk, with the place of its directory.
    pub(crate) fn take_suspect(&mut self) -> Option<(u64, Trailer)> {
        self.suspects.pop_first().map(|chunk| (chunk, self.all[&chunk].directory))
    }

    pub(crate) fn has_unused(&self) -> bool {
        !self.unused.is_empty()
    }

    /// Takes the chunks that may have no block in use.
    pub(crate) fn take_unused(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.unused)
    }
}

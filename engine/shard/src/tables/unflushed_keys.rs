//! Bloom filters of the lists' keys that sessions have got since the tables were written.
//!
//! The shard sets the bits, and other cores read them. The filters form a chain that only grows at
//! its end, and no bit is ever cleared. A core that holds some tables and the first filter of the
//! same moment therefore finds every later key too, also after further flushes.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use super::keys::list_hash;
use crate::base::filter::{bits, bytes_for};

/// Keys of the first filter after a flush. Each further filter is four times as large.
const KEYS_MIN: u64 = 1 << 10;
/// A filter of this size takes all further keys, and then errs more often. A chain has 11 MiB then.
const KEYS_MAX: u64 = 1 << 22;

#[derive(Debug)]
pub(crate) struct UnflushedKeys {
    first: Arc<ChainedFilter>,
    last: Arc<ChainedFilter>,
    /// The keys for which the last filter is sized, and those that it has.
    capacity: u64,
    added: u64,
    /// The first filter with keys that the running flush may lack.
    after_flush: Option<Arc<ChainedFilter>>,
}

#[derive(Debug)]
pub(crate) struct ChainedFilter {
    bytes: Box<[AtomicU8]>,
    next: OnceLock<Arc<ChainedFilter>>,
}

impl Default for UnflushedKeys {
    fn default() -> UnflushedKeys {
        let first = ChainedFilter::for_keys(KEYS_MIN);
        let last = Arc::clone(&first);
        UnflushedKeys { first, last, capacity: KEYS_MIN, added: 0, after_flush: None }
    }
}

impl UnflushedKeys {
    pub(crate) fn first(&self) -> Arc<ChainedFilter> {
        Arc::clone(&self.first)
    }

    pub(crate) fn insert(&mut self, list: u32) {
        let hash = list_hash(list);
        if self.last.has_own(hash) {
            return;
        }
        if self.added == self.capacity && self.capacity < KEYS_MAX {
            self.append(4 * self.capacity);
        }

        self.added += 1;
        for (place, bit) in bits(hash, self.last.bytes.len()) {
            // Only the shard writes, so it needs no locked instruction.
            let byte = &self.last.bytes[place];
            byte.store(byte.load(Ordering::Relaxed) | bit, Ordering::Release);
        }
    }

    /// Notes that a flush takes all keys so far. After a failed flush, the next one ends only the
    /// same filters, so that attempts on a full disk do not lengthen the chain.
    pub(crate) fn begin_flush(&mut self) {
        if self.after_flush.is_none() {
            self.append(KEYS_MIN);
            self.after_flush = Some(Arc::clone(&self.last));
        }
    }

    /// Drops the filters whose keys are in the shard's tables now.
    pub(crate) fn end_flush(&mut self) {
        self.first = self.after_flush.take().expect("the flush has begun");
    }

    fn append(&mut self, capacity: u64) {
        let filter = ChainedFilter::for_keys(capacity);
        self.last.next.set(Arc::clone(&filter)).expect("the last filter has no successor");
        self.last = filter;
        self.capacity = capacity;
        self.added = 0;
    }
}

impl ChainedFilter {
    fn for_keys(keys: u64) -> Arc<ChainedFilter> {
        let bytes = (0..bytes_for(keys)).map(|_| AtomicU8::new(0)).collect();
        Arc::new(ChainedFilter { bytes, next: OnceLock::new() })
    }

    /// Whether this filter or a later one may have a list's hash.
    pub(crate) fn may_have(&self, hash: u64) -> bool {
        let mut chain = std::iter::successors(Some(self), |it| it.next.get().map(Arc::as_ref));
        chain.any(|filter| filter.has_own(hash))
    }

    fn has_own(&self, hash: u64) -> bool {
        let mut bits = bits(hash, self.bytes.len());
        bits.all(|(place, bit)| self.bytes[place].load(Ordering::Acquire) & bit != 0)
    }
}

//! A cache of events read from the archive, in units of up to 256 events of one object. The least
//! recently used ones are evicted first.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use model::config::ReadCacheSettings;
use model::ending::NumberedLife;
use model::ids::Seq;
use model::metric::Metric;

use crate::chunk;
use crate::event::Line;

/// The size of an entry without its events and its session's id.
const ENTRY_BYTES: usize = 176;

/// A life, and the first seq of the 256 events. A node that has left a group misses its deletions,
/// so the cache may still hold an earlier life of an id when the group returns.
type Key = (NumberedLife, Seq);

/// Events in memory, within a budget.
#[derive(Debug)]
pub(crate) struct ReadCache {
    settings: ReadCacheSettings,
    entries: BTreeMap<Key, Entry>,
    bytes: u64,
}

#[derive(Debug)]
struct Entry {
    events: Packed,
    bytes: u64,
    used: Duration,
}

#[derive(Debug)]
enum Packed {
    Plain(Bytes),
    Compressed(Box<[u8]>),
}

impl ReadCache {
    pub(crate) fn new(settings: ReadCacheSettings) -> ReadCache {
        ReadCache { settings, entries: BTreeMap::new(), bytes: 0 }
    }

    /// The cached, consecutive events of the 256 that begin with `start`.
    pub(crate) fn get(&mut self, life: &NumberedLife, start: Seq, now: Duration) -> Vec<Line> {
        let Some(entry) = self.entries.get_mut(&(life.clone(), start)) else {
            return Vec::new();
        };
        entry.used = now;
        let body = match &entry.events {
            Packed::Plain(body) => body.clone(),
            Packed::Compressed(packed) => {
                lz4_flex::decompress_size_prepended(packed).expect("it was compressed here").into()
            }
        };
        chunk::parse("in memory", &body).expect("it was read before")
    }

    /// Stores consecutive events, and replaces those of the same 256.
    pub(crate) fn put(&mut self, life: &NumberedLife, start: Seq, lines: &[Line], now: Duration) {
        let body = chunk::body(lines);
        let events = if self.settings.compressed {
            Packed::Compressed(lz4_flex::compress_prepend_size(&body).into())
        } else {
            Packed::Plain(body.into())
        };
        let held = match &events {
            Packed::Plain(body) => body.len(),
            Packed::Compressed(packed) => packed.len(),
        };
        let bytes = (held + life.session().as_str().len() + ENTRY_BYTES) as u64;
        let key = (life.clone(), start);
        self.remove(&key);
        if self.settings.bytes_max < bytes {
            return;
        }
        if self.settings.bytes_max < self.bytes + bytes {
            self.reclaim(bytes);
        }
        self.bytes += bytes;
        self.entries.insert(key, Entry { events, bytes, used: now });
        self.record_size();
    }

    /// Evicts entries that were not used for the configured time.
    pub(crate) fn clean(&mut self, now: Duration) {
        let ttl = Duration::from_millis(self.settings.ttl_ms);
        self.retain(|_, entry| now - entry.used < ttl);
    }

    /// Removes the events of a session.
    pub(crate) fn forget(&mut self, life: &NumberedLife) {
        self.retain(|(owner, _), _| owner != life);
    }

    pub(crate) fn clear(&mut self) {
        self.retain(|_, _| false);
    }

    fn retain(&mut self, keeps: impl FnMut(&Key, &mut Entry) -> bool) {
        self.entries.retain(keeps);
        self.bytes = self.entries.values().map(|entry| entry.bytes).sum();
        self.record_size();
    }

    /// Makes room for some bytes, and frees a share of the budget at once.
    fn reclaim(&mut self, room: u64) {
        let budget = self.settings.bytes_max;
        let share = budget / 1000 * u64::from(self.settings.reclaim_permille);
        let wanted = budget - share.max(room);
        let mut by_use: Vec<(Duration, Key)> =
            self.entries.iter().map(|(key, entry)| (entry.used, key.clone())).collect();
        by_use.sort_unstable_by_key(|(used, _)| *used);
        for (_, key) in by_use {
            if self.bytes <= wanted {
                break;
            }
            self.remove(&key);
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.entries.remove(key) {
            self.bytes -= entry.bytes;
        }
    }

    fn record_size(&self) {
        // Exact up to 2^53 bytes.
        metrics::gauge!(Metric::ArchiveReadCacheBytes.name()).set(self.bytes as f64);
    }
}

//! A cache of events read from the archive, in units of up to 256 events of one object. The least
//! recently used ones are evicted first.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use model::config::ReadCacheSettings;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Seq};
use model::metric::Metric;

use crate::formats::{Line, chunk, keys};

/// The size of an entry without its events and its session's id.
const ENTRY_BYTES: usize = 192;

/// An incarnation, and the first seq of the 256 events. A node that has left a group misses its
/// deletions, so the cache may still hold an earlier incarnation of an id when the group returns.
type Key = (NumberedLife, Seq);

/// Events in memory, within a budget.
#[derive(Debug)]
pub(crate) struct ReadCache {
    settings: ReadCacheSettings,
    entries: BTreeMap<Key, Entry>,
    bytes: u64,
    /// Its part of the metric, which sums the caches of all threads.
    bytes_recorded: u64,
    /// The archive that its events are from, once the node knows it.
    archive: Option<ArchiveId>,
}

#[derive(Debug)]
struct Entry {
    first: Seq,
    last: Seq,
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
        ReadCache { settings, entries: BTreeMap::new(), bytes: 0, bytes_recorded: 0, archive: None }
    }

    /// Consecutive events of the same 256 that include `seq`; none if the cache lacks that event.
    pub(crate) fn get(&mut self, incarnation: &NumberedLife, seq: Seq, now: Duration) -> Vec<Line> {
        let entry = self.entries.get_mut(&key(incarnation, seq));
        let Some(entry) = entry.filter(|it| it.first <= seq && seq <= it.last) else {
            return Vec::new();
        };
        entry.used = now;
        let body = match &entry.events {
            Packed::Plain(body) => body.clone(),
            Packed::Compressed(packed) => lz4_flex::block::decompress_size_prepended(packed)
                .expect("it was compressed here")
                .into(),
        };
        chunk::parse("in memory", &body).expect("it was read before")
    }

    /// How many events lie between `seq` and the next cached one.
    pub(crate) fn missing_after(&self, incarnation: &NumberedLife, seq: Seq) -> u64 {
        let mut later =
            self.entries.range(key(incarnation, seq)..=(incarnation.clone(), Seq(u64::MAX)));
        let next = later.find(|(_, entry)| seq < entry.last);
        next.map_or(u64::MAX, |(_, entry)| entry.first.0.saturating_sub(seq.0 + 1))
    }

    /// The same for the previous cached event.
    pub(crate) fn missing_before(&self, incarnation: &NumberedLife, seq: Seq) -> u64 {
        let mut earlier = self.entries.range(key(incarnation, Seq(1))..=key(incarnation, seq));
        let previous = earlier.rfind(|(_, entry)| entry.first < seq);
        previous.map_or(u64::MAX, |(_, entry)| seq.0.saturating_sub(entry.last.0 + 1))
    }

    /// Stores consecutive events of the same 256, at least one. Other events of those 256 stay only
    /// if they adjoin the new ones.
    pub(crate) fn put(&mut self, incarnation: &NumberedLife, new: &[Line], now: Duration) {
        let key = key(incarnation, new[0].seq);
        let known = self.entries.get(&key).map(|entry| entry.first);
        let known = known.map(|first| self.get(incarnation, first, now)).unwrap_or_default();
        let before = &known[..known.partition_point(|line| line.seq < new[0].seq)];
        let after = &known[known.partition_point(|line| line.seq <= new[new.len() - 1].seq)..];
        let lines = chunk::run_around([before, new, after].concat(), new[0].seq);
        let first = lines[0].seq;
        let last = lines[lines.len() - 1].seq;
        let body = chunk::body(&lines);
        let events = if self.settings.compressed {
            Packed::Compressed(lz4_flex::block::compress_prepend_size(&body).into())
        } else {
            Packed::Plain(body.into())
        };
        let held = match &events {
            Packed::Plain(body) => body.len(),
            Packed::Compressed(packed) => packed.len(),
        };
        let bytes = (held + incarnation.session().as_str().len() + ENTRY_BYTES) as u64;
        self.remove(&key);
        if self.settings.bytes_max < bytes {
            return;
        }
        if self.settings.bytes_max < self.bytes + bytes {
            self.reclaim(bytes);
        }
        self.bytes += bytes;
        self.entries.insert(key, Entry { first, last, events, bytes, used: now });
        self.record_size();
    }

    /// Evicts entries that were not used for the configured time.
    pub(crate) fn clean(&mut self, now: Duration) {
        let ttl = Duration::from_millis(self.settings.ttl_ms);
        self.retain(|_, entry| now.saturating_sub(entry.used) < ttl);
    }

    /// Removes the events of a session.
    pub(crate) fn forget(&mut self, incarnation: &NumberedLife) {
        self.retain(|(owner, _), _| owner != incarnation);
    }

    pub(crate) fn clear_for(&mut self, archive: ArchiveId) {
        self.archive = Some(archive);
        self.retain(|_, _| false);
    }

    /// Whether the node has found another archive in the place of this one.
    pub(crate) fn is_replaced(&self, archive: ArchiveId) -> bool {
        self.archive.is_some_and(|own| own != archive)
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

    fn record_size(&mut self) {
        // Exact up to 2^53 bytes.
        let growth = self.bytes as f64 - self.bytes_recorded as f64;
        metrics::gauge!(Metric::ArchiveReadCacheBytes.name()).increment(growth);
        self.bytes_recorded = self.bytes;
    }
}

fn key(incarnation: &NumberedLife, seq: Seq) -> Key {
    (incarnation.clone(), keys::object_start(seq))
}

//! Reads evicted events through the cache.
//!
//! After a miss, the worker gets the object with the first wanted event. That shows how large the
//! session's events are. It then gets a *window* of the neighbouring objects concurrently.

use std::cmp::Reverse;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use model::api::Event;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Seq};
use model::limits::{
    ARCHIVE_OBJECT_EVENTS, ARCHIVE_READ_SECONDS, ARCHIVE_WINDOW_BYTES, ARCHIVE_WINDOW_OBJECTS,
    PAGE_BYTES_MAX,
};
use model::metric::Metric;

use super::Worker;
use crate::archiver::backend::Backend;
use crate::archiver::clock::Clock;
use crate::archiver::status::ArchiveOperation;
use crate::archiver::threads::place_of;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{Line, chunk, keys};

const WINDOW_EVENTS: u64 = ARCHIVE_WINDOW_OBJECTS as u64 * ARCHIVE_OBJECT_EVENTS;
/// A slow neighbour must not fail the read.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(1);
/// A window takes at most this fraction of the cache, as a divisor.
const WINDOW_SHARE: u64 = 4;

/// An incarnation, and the end of its objects in the layout `packed`.
type Source<'a> = (&'a NumberedLife, Option<Point>);

/// The events on both sides of an object. One side may be empty.
struct Window {
    earlier: RangeInclusive<Seq>,
    later: RangeInclusive<Seq>,
}

impl<S: Backend, C: Clock> Worker<S, C> {
    /// The first of the wanted events, all of the same 256; at least one. Line breaks between
    /// tokens may have become spaces. `nearby` are the evicted events around them, if the reader
    /// may continue in either direction.
    pub async fn read(
        &self,
        archive: Option<ArchiveId>,
        source: Source<'_>,
        wanted: RangeInclusive<Seq>,
        nearby: Option<RangeInclusive<Seq>>,
    ) -> ArchiveResult<Vec<Event>> {
        let read = Box::pin(async {
            let _permit = self.reads.acquire().await;
            self.check_archive(archive).await?;
            let events = self.read_cached(source, wanted.into_inner(), nearby).await;
            if events.as_ref().is_err_and(ArchiveError::is_of_session) {
                self.report_unreadable(source.0).await;
            }
            let events = events?;
            // The archive may have been replaced in the meantime.
            self.check_archive(archive).await.map(|()| events)
        });
        let read = self.clock.timeout(Duration::from_secs(ARCHIVE_READ_SECONDS), read).await;
        read.ok_or(ArchiveError::ReadTimeout)?
    }

    async fn read_cached(
        &self,
        source: Source<'_>,
        (first, last): (Seq, Seq),
        nearby: Option<RangeInclusive<Seq>>,
    ) -> ArchiveResult<Vec<Event>> {
        assert!(1 <= first.0 && first <= last, "a read has a valid range");
        // A reader of few events, such as a list with `last_event`, seldom wants more.
        let is_long = ARCHIVE_OBJECT_EVENTS <= last.0 - first.0 + 1;
        let nearby = nearby.filter(|_| is_long).unwrap_or(first..=last);
        let last = last.min(keys::object_end(first));
        let cached = || self.cache(source.0).get(source.0, first, self.clock.now());
        let mut lines = cached();
        if lines.is_empty() {
            // Concurrent readers of a chat cause one window. A packed object can exceed a window.
            let part = (!self.reads_parts(source)).then_some(first.0 / WINDOW_EVENTS);
            let _one = self.reading[place_of(&(source.0, part), self.reading.len())].lock().await;
            lines = cached();
            count_lookup(!lines.is_empty());
            if lines.is_empty() {
                lines = self.fetch(source, (first, last), &nearby).await?;
            }
        } else {
            count_lookup(true);
        }
        lines.retain(|line| first <= line.seq && line.seq <= last);
        lines.truncate(chunk::within(&lines, PAGE_BYTES_MAX));
        Ok(lines.into_iter().map(|line| Event::new(line.seq, line.json)).collect())
    }

    /// Runs an operation that reads the event `first`, and remembers the event if that fails.
    pub(super) async fn attempt_read<T>(
        &self,
        (incarnation, stored): Source<'_>,
        first: Seq,
        work: impl AsyncFn(ArchiveId) -> ArchiveResult<T>,
    ) -> ArchiveResult<T> {
        let result = self.attempts(ArchiveOperation::Read, work).await;
        if result.is_err() {
            self.failed_read.set(Some((incarnation.clone(), stored, first)));
        }
        result
    }

    /// Ends the status's error once reads work again. No client may read for hours.
    pub(super) async fn repeat_failed_reads(&self) {
        loop {
            self.clock.sleep(self.settings.check_pause).await;
            if !self.board.has_failed(ArchiveOperation::Read) {
                self.failed_read.set(None);
                continue;
            }
            let failed = self.failed_read.lock().clone();
            let read = async |_| match &failed {
                Some((incarnation, stored, seq)) => {
                    self.store.read(incarnation, *stored, *seq, *seq).await.map(drop)
                }
                // All other reads are listings.
                None => self.store.all_redactions(None).await.map(drop),
            };
            // The attempts update the status.
            let _ = self.attempts(ArchiveOperation::Read, read).await;
        }
    }

    pub(super) async fn clean_cache(&self) {
        let interval = Duration::from_millis(self.settings.read_cache.cleanup_interval_ms);
        loop {
            self.clock.sleep(interval).await;
            self.caches.iter().for_each(|cache| cache.lock().clean(self.clock.now()));
        }
    }

    fn reads_parts(&self, (_, stored): Source<'_>) -> bool {
        stored.is_some() || self.can(|it| !it.stores_by_id)
    }

    /// Caches a window of the `nearby` events. Returns consecutive events that include `first`.
    async fn fetch(
        &self,
        source: Source<'_>,
        (first, last): (Seq, Seq),
        nearby: &RangeInclusive<Seq>,
    ) -> ArchiveResult<Vec<Line>> {
        let (incarnation, stored) = source;
        let was_deleted = self.deleted.lock().has(incarnation);
        let read = async |archive| {
            let began = self.clock.now();
            let found =
                chunk::run_around(self.store.read(incarnation, stored, first, last).await?, first);
            let mut lines = Vec::new();
            // A slow store's window would only time out.
            let is_quick = self.clock.now() - began < WINDOW_TIMEOUT * 3 / 4;
            if is_quick && let Some(window) = self.window(incarnation, &found, nearby) {
                let neighbours = Box::pin(self.fetch_window(source, window, &mut lines));
                self.clock.timeout(WINDOW_TIMEOUT, neighbours).await;
            }
            // A packed object names its incarnation and its history, in whichever archive it lies.
            if !self.reads_parts(source) {
                self.confirm_archive(archive).await?;
            }
            Ok((archive, [found, lines].concat()))
        };
        let (archive, mut lines) = self.attempt_read(source, first, read).await?;
        if lines.is_empty() {
            return Err(ArchiveError::MissingEvent(incarnation.session().clone(), first));
        }
        // Packed objects repeat events of their predecessors.
        lines.sort_by_key(|line| line.seq);
        lines.dedup_by_key(|line| line.seq);

        // An erasure on another thread is either known below, or empties the cache afterwards.
        let mut cache = self.cache(incarnation);
        // A redaction may have emptied the cache meanwhile, and not reached the archive yet.
        self.redactions(incarnation).mask(&mut lines);
        if cache.is_replaced(archive) || (!was_deleted && self.deleted.lock().has(incarnation)) {
            // The new archive or the deletion has emptied the cache meanwhile.
            return Ok(chunk::run_around(lines, first));
        }
        let mut runs = Vec::from_iter(lines.chunk_by(|one, next| {
            one.seq.next() == next.seq && next.seq != keys::object_start(next.seq)
        }));
        // A cache without room for all keeps the nearest.
        let start = keys::object_start(first);
        runs.sort_by_key(|run| Reverse(run[0].seq.0.abs_diff(start.0)));
        for run in runs {
            cache.put(incarnation, run, self.clock.now());
        }
        Ok(chunk::run_around(lines, first))
    }

    fn window_bytes(&self) -> u64 {
        let cache_bytes = self.settings.read_cache.bytes_max / self.caches.len() as u64;
        ARCHIVE_WINDOW_BYTES.min(cache_bytes / WINDOW_SHARE)
    }

    /// The events to get before and after the `found` ones; `None` if there are none. The later
    /// ones come first. A reader that goes backwards has cached them, so it gets the earlier ones.
    fn window(
        &self,
        incarnation: &NumberedLife,
        found: &[Line],
        nearby: &RangeInclusive<Seq>,
    ) -> Option<Window> {
        let first = found.first()?.seq;
        let last = found.last()?.seq;
        let count = found.len() as u64;
        let room = (self.window_bytes() * count / bytes_of(found))
            .min(WINDOW_EVENTS)
            .saturating_sub(count);
        let cache = self.cache(incarnation);
        let later = room.min(nearby.end().0.saturating_sub(last.0));
        let later = later.min(cache.missing_after(incarnation, last));
        let earlier = (room - later).min(first.0.saturating_sub(nearby.start().0));
        let earlier = earlier.min(cache.missing_before(incarnation, first));
        (0 < earlier + later).then(|| Window {
            earlier: Seq(first.0 - earlier)..=Seq(first.0 - 1),
            later: last.next()..=Seq(last.0 + later),
        })
    }

    /// Adds a window's events as they arrive. A later read reports an object that fails here.
    async fn fetch_window(
        &self,
        (incarnation, stored): Source<'_>,
        window: Window,
        lines: &mut Vec<Line>,
    ) {
        let split =
            async |seqs| self.store.split_read(incarnation, stored, seqs).await.unwrap_or_default();
        let later = split(window.later).await;
        let earlier = split(window.earlier).await;
        let mut reads = FuturesUnordered::new();
        for seqs in later.iter().chain(earlier.iter().rev()).take(ARCHIVE_WINDOW_OBJECTS) {
            let Ok(permit) = self.window_reads.try_acquire() else { break };
            reads.push(async move {
                let _permit = permit;
                self.store.read(incarnation, stored, *seqs.start(), *seqs.end()).await
            });
        }
        // The neighbours' events may be far larger than those of the first object.
        let mut bytes = 0;
        while bytes <= 2 * self.window_bytes()
            && let Some(found) = reads.next().await
        {
            let found = found.unwrap_or_default();
            bytes += bytes_of(&found);
            lines.extend(found);
        }
    }
}

fn bytes_of(lines: &[Line]) -> u64 {
    lines.iter().map(|line| line.json.len() as u64).sum()
}

fn count_lookup(is_hit: bool) {
    let result = if is_hit { "hit" } else { "miss" };
    metrics::counter!(Metric::ArchiveReadCacheLookups.name(), "result" => result).increment(1);
}

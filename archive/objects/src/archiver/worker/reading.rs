//! Reads evicted events through the cache.

use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use model::api::Event;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Seq};
use model::limits::{ARCHIVE_READ_EVENTS_MAX, PAGE_BYTES_MAX};
use model::metric::Metric;

use super::{Worker, place_of};
use crate::archiver::backend::Backend;
use crate::archiver::clock::Clock;
use crate::archiver::status::ArchiveOperation;
use crate::event::Line;
use crate::store::{Layout, Trouble};
use crate::{chunk, keys};

/// Objects that one read fetches concurrently, if they are small.
const OBJECTS_AHEAD: usize = 4;
/// Larger objects are fetched one by one.
const SMALL_OBJECT_BYTES: usize = 1024 * 1024;

/// A life, and the end of its objects in the layout `packed`.
type Source<'a> = (&'a NumberedLife, Option<Point>);

impl<S: Backend, C: Clock> Worker<S, C> {
    /// Reads the following objects into the cache, some of them concurrently, unless there are many
    /// such reads already.
    pub(super) async fn read_ahead(&self, source: Source<'_>, after: Seq, last: Seq) {
        let Ok(_place) = self.reads_ahead.try_acquire() else { return };
        let reads = later_objects(after, last)
            .take(OBJECTS_AHEAD)
            .map(|start| self.read_chunk(source, start, last.min(keys::object_end(start))));
        // A later read reports the error.
        stream::iter(reads).buffer_unordered(OBJECTS_AHEAD).for_each(async |_| {}).await;
    }

    pub(super) async fn read(
        &self,
        source: Source<'_>,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Event>, Trouble> {
        assert!(1 <= first.0 && first <= last, "a read has a valid range");
        let last = last.min(Seq(first.0 + ARCHIVE_READ_EVENTS_MAX - 1));
        let chunk_last = |first: Seq| last.min(keys::object_end(first));
        let mut page = Page::default();
        let lines = self.read_chunk(source, first, chunk_last(first)).await?;
        let small = lines.iter().map(|line| line.json.len()).sum::<usize>() <= SMALL_OBJECT_BYTES;
        let mut more = page.take(lines);
        let others = later_objects(first, last)
            .map(|start| self.read_chunk(source, start, chunk_last(start)));
        let mut others =
            std::pin::pin!(stream::iter(others).buffered(if small { OBJECTS_AHEAD } else { 1 }));
        while more && page.next().is_some_and(|next| next <= last) {
            let Some(lines) = others.next().await else { break };
            // Events that were read already are returned in spite of the error.
            let Ok(lines) = lines else { break };
            more = page.take(lines);
        }
        Ok(page.events)
    }

    /// Runs an operation that reads the event `first`, and remembers the event if that fails.
    pub(super) async fn attempt_read<T>(
        &self,
        (life, stored): Source<'_>,
        first: Seq,
        work: impl AsyncFn(ArchiveId) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let result = self.attempts(ArchiveOperation::Read, work).await;
        if result.is_err() {
            self.failed_read.replace(Some((life.clone(), stored, first)));
        }
        result
    }

    /// Ends the status's error once reads work again. No client may read for hours.
    pub(super) async fn repeat_failed_reads(&self) {
        loop {
            self.clock.sleep(self.settings.check_pause).await;
            if !self.board.has_failed(ArchiveOperation::Read) {
                self.failed_read.take();
                continue;
            }
            let failed = self.failed_read.borrow().clone();
            let read = async |_| match &failed {
                Some((life, stored, seq)) => {
                    self.store.read(life, *stored, *seq, *seq).await.map(drop)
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
            self.cache.borrow_mut().clean(self.clock.now());
        }
    }

    /// Events of the same 256, from `first` to `last` or to the first gap; at least one.
    async fn read_chunk(
        &self,
        (life, stored): Source<'_>,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        let start = keys::object_start(first);
        let is_packed = stored.is_some() || self.layout() == Some(Layout::Packed);
        // A read-ahead and a read of the same object cause one request. A packed object has many
        // times 256 events.
        let _one =
            self.reading[place_of(&(life, Some(start.0).filter(|_| !is_packed)))].lock().await;
        let mut lines = self.cache.borrow_mut().get(life, start, self.clock.now());
        let here =
            |lines: &[Line], seq: Seq| lines.binary_search_by_key(&seq, |line| line.seq).is_ok();
        let hit = here(&lines, first) && here(&lines, last);
        let result = if hit { "hit" } else { "miss" };
        metrics::counter!(Metric::ArchiveReadCacheLookups.name(), "result" => result).increment(1);
        if !hit {
            let from = if here(&lines, first) { lines[lines.len() - 1].seq.next() } else { first };
            let read = async |archive| {
                let found = self.store.read(life, stored, from, last).await?;
                // A packed object names its life and its history, in whichever archive it lies.
                if !is_packed {
                    self.confirm_archive(archive).await?;
                }
                Ok(found)
            };
            let mut found = self.attempt_read((life, stored), from, read).await?;
            // A redaction may have emptied the cache meanwhile, and not reached the archive yet.
            let redactions = self.redactions(life);
            redactions.mask(&mut found);
            redactions.mask(&mut lines);
            let found = self.cache_others(life, start, found);
            if let Some(found_first) = found.first().map(|line| line.seq) {
                lines.truncate(lines.partition_point(|line| line.seq < found_first));
                lines.extend(found);
            }
            lines = chunk::run_around(lines, first);
            if lines.is_empty() {
                let session = life.session();
                let text = format!("the archive lacks event {first} of session {session}");
                return Err(Trouble::Broken(text));
            }
            self.cache.borrow_mut().put(life, start, &lines, self.clock.now());
        }
        lines.retain(|line| first <= line.seq && line.seq <= last);
        Ok(lines)
    }

    /// Caches the events of a packed object that belong to other 256, and returns the rest.
    fn cache_others(&self, life: &NumberedLife, start: Seq, found: Vec<Line>) -> Vec<Line> {
        let start_of = |line: &Line| keys::object_start(line.seq);
        let mut cache = self.cache.borrow_mut();
        for some in found.chunk_by(|one, next| start_of(one) == start_of(next)) {
            let other = start_of(&some[0]);
            if other != start && cache.get(life, other, self.clock.now()).len() < some.len() {
                cache.put(life, other, some, self.clock.now());
            }
        }
        found.into_iter().filter(|line| start_of(line) == start).collect()
    }
}

/// The first seq of each object after the one that holds `seq`, up to `last`.
fn later_objects(seq: Seq, last: Seq) -> impl Iterator<Item = Seq> {
    let next = |seq: &Seq| Some(keys::object_end(*seq).next());
    std::iter::successors(next(&seq), next).take_while(move |start| *start <= last)
}

/// The events of one response, within its limits.
#[derive(Default)]
struct Page {
    events: Vec<Event>,
    bytes: usize,
}

impl Page {
    /// Appends lines that follow without a gap; returns false at the first that does not follow or
    /// fit.
    fn take(&mut self, lines: Vec<Line>) -> bool {
        for Line { seq, json } in lines {
            let follows = self.next().is_none_or(|next| next == seq);
            let fits = self.events.is_empty() || self.bytes + json.len() <= PAGE_BYTES_MAX;
            if !follows || !fits {
                return false;
            }
            self.bytes += json.len();
            self.events.push(Event::new(seq, json));
        }
        true
    }

    fn next(&self) -> Option<Seq> {
        self.events.last().map(|event| event.seq.next())
    }
}

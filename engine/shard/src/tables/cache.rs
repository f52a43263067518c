//! The pages of tables that a running shard has read lately, and its reads of further ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use model::ids::{Duration, Instant};
use model::limits::READS_IN_FLIGHT_MAX;

use super::page::Page;
use super::table::Table;
use super::{DAMAGED_PAGES_MAX, PageSource, TableDamage, Tables, Unread};
use crate::effect::{DiskOp, ReadId, ReadSource};

/// The first number of these reads. Reads of blocks count from 1.
const FIRST_READ: u64 = 1 << 62;
/// Turns for which a page stays, so that the operation that has requested it can retry.
const KEPT_TURNS: u64 = 16;
/// Bytes by which pages may exceed the cache's size while a slow read is in flight.
const EXCESS_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// The time after which a damaged page is read again.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// A read may fail although the disk has the right bytes.
pub(crate) const READ_ATTEMPTS: u8 = 3;

/// The number of a table, and the place of a page in it.
type PageId = (u64, usize);

/// Why the last attempt at a page has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The disk returned no bytes, which may yet be intact.
    Read,
    Page,
    /// The page's other values can be used.
    Value,
}

#[derive(Debug, Default)]
pub(crate) struct PageCache {
    pages: BTreeMap<PageId, CachedPage>,
    /// The same pages, by their last use.
    by_use: BTreeSet<(u64, PageId)>,
    bytes: u64,
    turn: u64,
    /// Each read with its page, its source, its offset and its turn.
    in_flight: BTreeMap<ReadId, (PageId, ReadSource, u64, u64)>,
    reads: u64,
    ops: Vec<DiskOp>,
    /// How often the reads of pages have failed lately, or have brought a damaged value.
    failures: BTreeMap<PageId, (u8, Cause)>,
    /// The last page that could not be read at all.
    failed: Option<PageId>,
    retry_at: Instant,
    /// Whether operations that have waited should retry.
    has_news: bool,
    /// The last turn in which they did.
    retried: u64,
    /// The last damage that was found in a table which still exists.
    pub(crate) damage: Option<TableDamage>,
    /// All such damage that the shard has yet to take. One page must not hide another.
    pub(crate) found: Vec<TableDamage>,
}

#[derive(Debug)]
struct CachedPage {
    page: Arc<Page>,
    source: ReadSource,
    /// The turn of its last use.
    used: u64,
}

/// The pages as the disk has them. The kernel's copy may hide damage, or show zeros that a failed
/// sync has never written.
#[derive(Debug)]
pub(crate) struct DiskPages<'a>(&'a mut PageCache);

impl PageSource for DiskPages<'_> {
    fn page(&mut self, table: &Table, place: usize) -> Result<Arc<Page>, Unread> {
        self.0.page_from(ReadSource::Disk, table, place)
    }

    fn reject(&mut self, table: &Table, place: usize) -> Unread {
        self.0.reject(table, place)
    }

    fn is_busy(&self) -> bool {
        self.0.is_busy()
    }
}

impl PageSource for PageCache {
    fn page(&mut self, table: &Table, place: usize) -> Result<Arc<Page>, Unread> {
        self.page_from(ReadSource::Cache, table, place)
    }

    /// After the last attempt the page stays, since its other values may be intact.
    fn reject(&mut self, table: &Table, place: usize) -> Unread {
        let id = (table.mark.number, place);
        if self.count_failure(table, id, Cause::Value) {
            return Unread::Damaged(table.damage(place));
        }
        self.drop_page(table, place);
        self.page(table, place).err().unwrap_or(Unread::Pending)
    }

    fn is_busy(&self) -> bool {
        READS_IN_FLIGHT_MAX <= self.in_flight.len()
    }
}

impl PageCache {
    pub(crate) fn on_disk(&mut self) -> DiskPages<'_> {
        DiskPages(self)
    }

    /// Requests nothing while too many reads are in flight. The caller retries after the next one.
    fn page_from(
        &mut self,
        source: ReadSource,
        table: &Table,
        place: usize,
    ) -> Result<Arc<Page>, Unread> {
        let id = (table.mark.number, place);
        if let Some(cached) = self.pages.get_mut(&id)
            && (source == ReadSource::Cache || cached.source == ReadSource::Disk)
        {
            if cached.used != self.turn {
                self.by_use.remove(&(std::mem::replace(&mut cached.used, self.turn), id));
                self.by_use.insert((self.turn, id));
            }
            return Ok(Arc::clone(&cached.page));
        }
        let is_lost = |(count, cause): &_| READ_ATTEMPTS <= *count && *cause != Cause::Value;
        if self.failures.get(&id).is_some_and(is_lost) {
            return Err(Unread::Damaged(table.damage(place)));
        }
        if !self.is_busy() && self.in_flight.values().all(|(page, ..)| *page != id) {
            let read = ReadId(FIRST_READ + self.reads);
            self.reads += 1;
            // Only the disk can show that a page is damaged, or that it is intact after all.
            let is_suspect = self.failures.contains_key(&id) || self.failed == Some(id);
            let source = if is_suspect { ReadSource::Disk } else { source };
            let (op, offset) = table.read(read, place..place + 1, source);
            self.ops.push(op);
            self.in_flight.insert(read, (id, source, offset, self.turn));
        }
        Err(Unread::Pending)
    }

    pub(crate) fn is_own(&self, read: ReadId) -> bool {
        self.in_flight.contains_key(&read)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(crate) fn oldest_read(&self) -> Option<ReadId> {
        self.in_flight.keys().next().copied()
    }

    /// Whether a page counts as damaged only because the disk has not returned it.
    pub(crate) fn has_failing_reads(&self) -> bool {
        self.failures.values().any(|(_, cause)| *cause == Cause::Read)
    }

    pub(crate) fn reads(&self) -> u64 {
        self.reads
    }

    /// Completes a read. `bytes` is `None` if it has failed.
    pub(crate) fn done(&mut self, tables: &Tables, read: ReadId, bytes: Option<&[u8]>) {
        let (id, source, offset, _) = self.in_flight.remove(&read).expect("the read is in flight");
        self.has_news = true;
        // A merge may have replaced the table meanwhile.
        let Some(table) = tables.files.iter().find(|table| table.mark.number == id.0) else {
            return;
        };
        // What the disk has replaces a copy from the kernel's cache.
        self.drop_page(table, id.1);
        let Some(page) = bytes.and_then(|bytes| table.page(id.1, bytes, offset)) else {
            if self.count_failure(table, id, bytes.map_or(Cause::Read, |_| Cause::Page)) {
                self.failed = Some(id);
            }
            return;
        };
        if self.failed.take_if(|failed| *failed == id).is_some() {
            // The earlier read has only failed for a moment.
            self.damage.take_if(|damage| *damage == table.damage(id.1));
        }
        self.bytes += page.held_bytes();
        self.pages.insert(id, CachedPage { page: Arc::new(page), source, used: self.turn });
        self.by_use.insert((self.turn, id));
    }

    /// Returns whether the page counts as damaged now.
    fn count_failure(&mut self, table: &Table, id: PageId, cause: Cause) -> bool {
        let failures = self.failures.entry(id).or_insert((0, cause));
        *failures = (failures.0.saturating_add(1), cause);
        let is_damaged = READ_ATTEMPTS <= failures.0;
        if is_damaged {
            self.report(table.damage(id.1));
        }
        is_damaged
    }

    pub(crate) fn report(&mut self, damage: TableDamage) {
        self.damage = Some(damage);
        if self.found.len() < DAMAGED_PAGES_MAX && !self.found.contains(&damage) {
            self.found.push(damage);
        }
    }

    /// Has the next use of a page read it again.
    pub(crate) fn drop_page(&mut self, table: &Table, place: usize) {
        self.drop_pages((table.mark.number, place)..(table.mark.number, place + 1));
    }

    fn drop_pages(&mut self, pages: Range<PageId>) {
        for (id, CachedPage { page, used, .. }) in self.pages.extract_if(pages, |_, _| true) {
            self.by_use.remove(&(used, id));
            self.bytes -= page.held_bytes();
        }
    }

    /// Whether an operation that has waited may get further now.
    pub(crate) fn take_news(&mut self, now: Instant) -> bool {
        if self.failures.is_empty() || self.retry_at <= now {
            self.retry_at = now + RETRY_INTERVAL;
            self.has_news |= !std::mem::take(&mut self.failures).is_empty();
        }
        if self.has_news {
            self.retried = self.turn;
        }
        std::mem::take(&mut self.has_news)
    }

    /// Submits the turn's reads, and drops the oldest pages. A page stays while a read that began
    /// before its last use is in flight, since one operation may need both. The pages of the last
    /// retry stay at any size: an operation that lost some would never end.
    pub(crate) fn end_turn(&mut self, bytes_max: u64, ops: &mut Vec<DiskOp>) {
        ops.append(&mut self.ops);
        let oldest_read = self.in_flight.values().next().map_or(self.turn, |(.., turn)| *turn);
        let kept_from = |bytes| {
            let is_excessive = bytes_max + EXCESS_BYTES_MAX < bytes;
            if is_excessive { oldest_read.max(self.retried) } else { oldest_read }
        };
        while bytes_max < self.bytes
            && let Some((used, id)) = self.by_use.first().copied()
            && used + KEPT_TURNS < kept_from(self.bytes)
        {
            self.by_use.pop_first();
            self.bytes -= self.pages.remove(&id).expect("both have the page").page.held_bytes();
        }
        self.turn += 1;
    }

    /// Drops all pages, since they may hold erased values.
    pub(crate) fn clear(&mut self) {
        (self.pages, self.by_use, self.bytes) = Default::default();
    }

    /// Drops what it has of a table that was replaced.
    pub(crate) fn forget(&mut self, table: &Table) {
        self.drop_pages((table.mark.number, 0)..(table.mark.number + 1, 0));
        self.damage.take_if(|damage| damage.file == table.file());
        self.found.retain(|damage| damage.file != table.file());
        self.has_news = true;
    }
}

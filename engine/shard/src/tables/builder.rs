//! Encodes a table from ascending keys.

use super::keys::{Section, filter_hash, list_hash, list_of};
use super::table::{LISTS_FILTERED, Table, TableMark, separator};
use crate::base::codec::{Put, put_frame};
use crate::base::filter::Filter;
use crate::wal::LogIdentity;

/// Pages in one frame of the index.
const PAGES_PER_FRAME: usize = 4096;
/// Bytes of the filter in one frame.
const FILTER_FRAME_BYTES: usize = 64 * 1024;
/// Hashes that one step adds to a filter after the last key.
const HASHES_PER_STEP: usize = 4096;

/// The size and the contents of a table's filter. Keys beyond its size only make it err more often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FilterPlan {
    /// The filter is sized after the last key. Until then, each of its keys takes memory.
    Counted,
    /// The filter is sized for so many records, forks and distinct keys of lists.
    Sized { keys: u64 },
    /// The form of 0.5.0, for a merge that cannot tell how many keys of lists its inputs have.
    WithoutLists { keys: u64 },
}

#[derive(Debug)]
pub(crate) struct Builder {
    identity: LogIdentity,
    page_bytes: usize,
    table: Table,
    /// The page that is being filled.
    keys: Vec<u8>,
    values: Vec<u8>,
    last_key: Vec<u8>,
    /// The hashes that the filter lacks. They are added together, so that their cache misses
    /// overlap.
    hashes: Vec<u64>,
    /// Whether the filter has yet to get its size.
    is_counting: bool,
    filters_lists: bool,
    /// The lists that have keys by id, ascending. Their keys by activity must not count again.
    counted_lists: Vec<u32>,
    /// The pages and the bytes of the filter that the frames after the pages have so far.
    indexed: usize,
    filter_written: usize,
}

impl Builder {
    pub(crate) fn new(
        identity: LogIdentity,
        number: u64,
        plan: FilterPlan,
        page_bytes: usize,
    ) -> Builder {
        let (filter_keys, filters_lists) = match plan {
            FilterPlan::Counted => (0, true),
            FilterPlan::Sized { keys } => (keys, true),
            FilterPlan::WithoutLists { keys } => (keys, false),
        };
        let sections = if filters_lists { LISTS_FILTERED } else { 0 };
        let mark = TableMark { number, pages: 0, index: 0..0, filtered: 0, sections };

        Builder {
            identity,
            page_bytes,
            table: Table::new(mark, Filter::for_keys(filter_keys)),
            keys: Vec::new(),
            values: Vec::new(),
            last_key: Vec::new(),
            hashes: Vec::new(),
            is_counting: plan == FilterPlan::Counted,
            filters_lists,
            counted_lists: Vec::new(),
            indexed: 0,
            filter_written: 0,
        }
    }

    #[cfg(feature = "sabotage")]
    pub(crate) fn omit_list_keys(&mut self) {
        self.filters_lists = false;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last_key.is_empty()
    }

    /// Adds a key with its value, or a tombstone. Appends a complete page to `out`.
    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>, out: &mut Vec<u8>) {
        assert!(*self.last_key < *key, "the keys of a table ascend");
        let bytes = key.len() + value.map_or(0, <[u8]>::len);
        if self.page_bytes < self.keys.len() + self.values.len() + bytes {
            self.end_page(out);
        }
        if self.keys.is_empty() {
            self.table.separators.put(separator(&self.last_key, key).expect("the key is greater"));
        }
        self.keys.put_bytes(key);
        let length = value.map_or(0, |value| value.len() + 1);
        self.keys.put_u32(u32::try_from(length).expect("a record is bounded"));
        self.values.put(value.unwrap_or_default());
        if let Some(list) = list_of(key).filter(|_| self.filters_lists) {
            self.note_list(key[0], list);
        }
        key.clone_into(&mut self.last_key);
        self.table.mark.sections |= 1 << key[0];
        if let Some(hash) = filter_hash(key) {
            self.hashes.push(hash);
            self.table.mark.filtered += 1;
        }
    }

    /// Gives the filter a list's hash. A tombstone needs it too: a search that skipped this table
    /// would find the key in an earlier one.
    fn note_list(&mut self, section: u8, list: u32) {
        let continues =
            self.last_key.first() == Some(&section) && list_of(&self.last_key) == Some(list);
        if continues || self.counted_lists.binary_search(&list).is_ok() {
            return;
        }

        self.hashes.push(list_hash(list));
        if self.is_counting && section == Section::ById as u8 {
            self.counted_lists.push(list);
        }
    }

    fn fill_filter(&mut self, hashes_max: usize) {
        let first = self.hashes.len().saturating_sub(hashes_max);
        self.hashes[first..].iter().for_each(|hash| self.table.filter.prefetch(*hash));
        self.hashes.drain(first..).for_each(|hash| self.table.filter.insert(hash));
    }

    fn end_page(&mut self, out: &mut Vec<u8>) {
        if self.keys.is_empty() {
            return;
        }
        if !self.is_counting {
            self.fill_filter(usize::MAX);
        }
        let (Table { mark, ends, separators, .. }, before) = (&mut self.table, out.len());
        put_frame(out, |out| {
            out.put_u64(mark.number);
            out.put_u32(mark.pages);
            out.put(&self.keys);
        });
        out.append(&mut self.values);
        self.keys.clear();
        let end = mark.index.end + (out.len() - before) as u64;
        (mark.pages, mark.index) = (mark.pages + 1, end..end);
        ends.push((end, separators.len()));
    }

    /// Takes a step after the last key: fills the filter, or appends the next frame. Returns
    /// whether the file is complete.
    pub(crate) fn put_index(&mut self, out: &mut Vec<u8>) -> bool {
        assert!(!self.is_empty(), "a table has a key");
        self.end_page(out);
        if std::mem::take(&mut self.is_counting) {
            self.table.filter = Filter::for_keys(self.hashes.len() as u64);
        }
        self.fill_filter(HASHES_PER_STEP);
        if !self.hashes.is_empty() {
            return false;
        }

        let (table, before) = (&self.table, out.len());
        put_frame(out, |out| {
            out.put_u64(self.identity.log_id);
            out.put_u32(self.identity.shard.0);
            out.put_u64(table.mark.number);
            let pages = self.indexed..table.pages().min(self.indexed + PAGES_PER_FRAME);
            if pages.is_empty() {
                let end = table.filter.0.len().min(self.filter_written + FILTER_FRAME_BYTES);
                out.put(&table.filter.0[self.filter_written..end]);
                self.filter_written = end;
            }
            self.indexed = pages.end;
            for place in pages {
                let part = table.part(place..place + 1);
                out.put_u32(u32::try_from(part.end - part.start).expect("a record is bounded"));
                out.put_bytes(table.separator(place).expect("the page exists"));
            }
        });
        self.table.mark.index.end += (out.len() - before) as u64;
        self.filter_written == self.table.filter.0.len()
    }

    pub(crate) fn into_table(self) -> Table {
        self.table.shrunk()
    }
}

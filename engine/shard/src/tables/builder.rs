//! Encodes a table from ascending keys.

use super::filter::Filter;
use super::keys::filter_hash;
use super::table::{Table, TableMark, separator};
use crate::base::codec::{Put, put_frame};
use crate::wal::LogIdentity;

/// Pages in one frame of the index.
const PAGES_PER_FRAME: usize = 4096;
/// Bytes of the filter in one frame.
const FILTER_FRAME_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) struct Builder {
    identity: LogIdentity,
    page_bytes: usize,
    table: Table,
    /// The page that is being filled.
    keys: Vec<u8>,
    values: Vec<u8>,
    last_key: Vec<u8>,
    /// Its hashes for the filter. They are added together, so that their cache misses overlap.
    hashes: Vec<u64>,
    /// The pages and the bytes of the filter that the frames after the pages have so far.
    indexed: usize,
    filter_written: usize,
}

impl Builder {
    /// The filter is sized for `filtered` keys. More only make it err more often.
    pub(crate) fn new(
        identity: LogIdentity,
        number: u64,
        filtered: u64,
        page_bytes: usize,
    ) -> Builder {
        let mark = TableMark { number, pages: 0, index: 0..0, filtered: 0, sections: 0 };
        let table = Table::new(mark, Filter::for_keys(filtered));
        let (keys, values, last_key, hashes, indexed, filter_written) = Default::default();
        Builder {
            identity,
            page_bytes,
            table,
            keys,
            values,
            last_key,
            hashes,
            indexed,
            filter_written,
        }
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
        key.clone_into(&mut self.last_key);
        self.table.mark.sections |= 1 << key[0];
        if let Some(hash) = filter_hash(key) {
            self.hashes.push(hash);
            self.table.mark.filtered += 1;
        }
    }

    fn end_page(&mut self, out: &mut Vec<u8>) {
        if self.keys.is_empty() {
            return;
        }
        self.hashes.iter().for_each(|hash| self.table.filter.prefetch(*hash));
        self.hashes.drain(..).for_each(|hash| self.table.filter.insert(hash));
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

    /// Appends the next frame after the last key. Returns whether the file is complete.
    pub(crate) fn put_index(&mut self, out: &mut Vec<u8>) -> bool {
        assert!(!self.is_empty(), "a table has a key");
        self.end_page(out);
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

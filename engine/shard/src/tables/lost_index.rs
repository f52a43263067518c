//! Opens a table whose index or filter is damaged. Both follow from the keys in its pages.

use model::limits::BLOCK_BYTES;

use super::keys::{filter_hash, list_hash, list_of};
use super::page::Page;
use super::table::{Table, TableMark, separator};
use crate::base::codec::{FRAME_HEAD_BYTES, Take};
use crate::base::filter::{FILTER_BLOCK_BYTES, Filter};
use crate::wal::Image;

/// Far above the keys of any page. A damaged length must not make a start read gigabytes at once.
const KEY_FRAME_BYTES_MAX: usize = 256 * BLOCK_BYTES;
/// The ends of an unreadable table's pages.
const UNREADABLE_PAGES: [(u64, usize); 1] = [(1, 0)];

impl Table {
    /// Reads all pages. `None` if one is damaged too, or if they do not match the checkpoint.
    pub(crate) fn from_pages(file: &mut impl Image, mark: TableMark) -> Option<Table> {
        let (mut ends, mut separators, mut last_key) = (Vec::new(), Vec::new(), Vec::new());
        let (mut filtered, mut end) = (0, 0);
        // The lost filter had two bytes for each key, and took most of these bytes.
        let mut filter = Filter::for_keys(mark.index.end.saturating_sub(mark.index.start) / 2);
        for place in 0..mark.pages as usize {
            let keys = Take(file.part(end, FRAME_HEAD_BYTES)).frame_length()?;
            let bytes =
                Page::length(file.part(end, FRAME_HEAD_BYTES + keys.min(KEY_FRAME_BYTES_MAX)))?;
            let page = Page::decode(file.part(end, bytes).get(..bytes)?, (mark.number, place), 0)?;
            separators.extend_from_slice(separator(&last_key, page.entry(0)?.key)?);
            for hash in page.from(&[]).filter_map(|entry| filter_hash(entry.key)) {
                filter.insert(hash);
                filtered += 1;
            }
            if mark.filters_lists() {
                for list in page.from(&[]).filter_map(|entry| list_of(entry.key)) {
                    filter.insert(list_hash(list));
                }
            }
            page.from(&[]).last()?.key.clone_into(&mut last_key);
            end += bytes;
            ends.push((end as u64, separators.len()));
        }
        let is_whole = (end as u64, filtered) == (mark.index.start, mark.filtered);
        is_whole.then(|| Table { mark, ends, separators, filter, has_damaged_index: true }.shrunk())
    }

    /// A table of which nothing can be read. It has one page, which may have any key and is too
    /// short to decode. So each lookup fails, and none continues in an earlier table.
    pub(crate) fn unreadable(mark: TableMark) -> Table {
        let filter = Filter(vec![u8::MAX; FILTER_BLOCK_BYTES]);
        let ends = UNREADABLE_PAGES.to_vec();
        Table { ends, has_damaged_index: true, ..Table::new(mark, filter) }
    }

    pub(crate) fn is_unreadable(&self) -> bool {
        self.ends == UNREADABLE_PAGES
    }
}

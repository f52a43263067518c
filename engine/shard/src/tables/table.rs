//! What memory holds of a table: its index and its filter.
//!
//! ```text
//!  page | page | ... | index frame | ... | filter frame | ... | zeros to a whole block
//!
//!  index frame:   log id u64 | shard u32 | table u64 | (page bytes u32 | separator) x many
//!  filter frame:  log id u64 | shard u32 | table u64 | a part of the filter
//! ```
//!
//! A separator is the shortest key that is greater than all keys of the earlier pages, and not
//! greater than the page's first one. The checkpoint says where these frames are.

use std::ops::Range;

use model::limits::BLOCK_BYTES;

use super::TableDamage;
use super::keys::{KeyRange, Section};
use super::page::Page;
use crate::base::codec::Take;
use crate::base::filter::{FILTER_BLOCK_BYTES, Filter};
use crate::effect::{DiskOp, FileName, ReadId, ReadSource};
use crate::wal::LogIdentity;

/// The bit of [`TableMark::sections`] which says that the filter also has the lists' keys. No
/// section has the number 0, so the bit is free. Tables up to 0.5.0 lack it.
pub(crate) const LISTS_FILTERED: u16 = 1;

/// A table as a checkpoint names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableMark {
    pub number: u64,
    pub pages: u32,
    /// The place of the index and the filter in the file.
    pub index: Range<u64>,
    /// The records and forks in the filter, without the lists' keys.
    pub filtered: u64,
    /// One bit for each section that has keys, and one for a filter with the lists' keys.
    pub sections: u16,
}

impl TableMark {
    /// Whether the index has a length, and the pages have space for the filtered keys. Both numbers
    /// size allocations.
    pub(crate) fn is_possible(&self) -> bool {
        self.index.start <= self.index.end && self.filtered <= self.index.start
    }

    /// Whether the filter has all lists' keys of the table.
    pub(crate) fn filters_lists(&self) -> bool {
        let lists = 1 << Section::ById as u8 | 1 << Section::Recent as u8;
        self.sections & LISTS_FILTERED != 0 || self.sections & lists == 0
    }
}

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) mark: TableMark,
    /// For each page, its end in the file and the end of its separator.
    pub(super) ends: Vec<(u64, usize)>,
    pub(super) separators: Vec<u8>,
    pub(super) filter: Filter,
    /// Whether the file's own index or filter is damaged, so that a rebuild must replace it.
    pub(super) has_damaged_index: bool,
}

/// The separator of a page that begins with `first`, after one that ends with `last`.
pub(super) fn separator<'a>(last: &[u8], first: &'a [u8]) -> Option<&'a [u8]> {
    first.get(..=last.iter().zip(first).take_while(|(last, it)| last == it).count())
}

impl Table {
    /// A table without pages.
    pub(super) fn new(mark: TableMark, filter: Filter) -> Table {
        Table { mark, ends: Vec::new(), separators: Vec::new(), filter, has_damaged_index: false }
    }

    /// Decodes the index and the filter; `None` if they are damaged or belong elsewhere.
    pub(crate) fn open(bytes: &[u8], identity: LogIdentity, mark: TableMark) -> Option<Table> {
        let (mut ends, mut separators, mut filter) = (Vec::new(), Vec::new(), Vec::new());
        let (mut frames, mut end) = (Take(bytes), 0);
        while !frames.0.is_empty() {
            let mut take = Take(frames.frame()?);
            let whose = (take.u64()?, take.u32()?, take.u64()?);
            if whose != (identity.log_id, identity.shard.0, mark.number) {
                return None;
            }
            if ends.len() == mark.pages as usize {
                filter.extend_from_slice(take.0);
                continue;
            }
            while !take.0.is_empty() {
                end += u64::from(take.u32()?);
                separators.extend_from_slice(take.bytes()?);
                ends.push((end, separators.len()));
            }
        }
        let has_filter = !filter.is_empty() && filter.len().is_multiple_of(FILTER_BLOCK_BYTES);
        let is_whole = has_filter && !ends.is_empty() && end == mark.index.start;
        is_whole.then(|| Table { ends, separators, ..Table::new(mark, Filter(filter)) }.shrunk())
    }

    /// Whether the bytes begin with an intact index frame of another log or shard.
    pub(crate) fn is_foreign(index: &[u8], identity: LogIdentity) -> bool {
        let owner = Take(index).frame().map(Take).and_then(|mut it| it.u64().zip(it.u32()));
        owner.is_some_and(|owner| owner != (identity.log_id, identity.shard.0))
    }

    pub(super) fn shrunk(mut self) -> Table {
        self.ends.shrink_to_fit();
        self.separators.shrink_to_fit();
        self.filter.0.shrink_to_fit();
        self
    }

    pub(crate) fn file(&self) -> FileName {
        FileName::Table(self.mark.number)
    }

    pub(crate) fn pages(&self) -> usize {
        self.ends.len()
    }

    /// Bytes of its file.
    pub(crate) fn bytes(&self) -> u64 {
        self.mark.index.end
    }

    pub(crate) fn held_bytes(&self) -> u64 {
        (size_of_val(&*self.ends) + self.separators.len() + self.filter.0.len()) as u64
    }

    /// About how many keys its filter has, including those of lists.
    pub(crate) fn filter_keys(&self) -> u64 {
        self.filter.estimate_keys().max(self.mark.filtered)
    }

    pub(super) fn may_have(&self, section: u8, hash: Option<u64>) -> bool {
        let is_unfiltered = || Section::is_of_lists(section) && !self.mark.filters_lists();
        self.mark.sections >> section & 1 == 1
            && hash.is_none_or(|hash| self.filter.may_have(hash) || is_unfiltered())
    }

    pub(super) fn separator(&self, place: usize) -> Option<&[u8]> {
        let start = place.checked_sub(1).map_or(Some(0), |it| Some(self.ends.get(it)?.1))?;
        Some(&self.separators[start..self.ends.get(place)?.1])
    }

    /// The only page that can have a key.
    pub(super) fn place_of(&self, key: &[u8]) -> usize {
        let (mut first, mut end) = (0, self.ends.len());
        while first + 1 < end {
            let middle = first.midpoint(end);
            if self.separator(middle) <= Some(key) { first = middle } else { end = middle }
        }
        first
    }

    /// The bytes of some pages in the file.
    pub(crate) fn part(&self, pages: Range<usize>) -> Range<u64> {
        let start = |place: usize| place.checked_sub(1).map_or(0, |before| self.ends[before].0);
        start(pages.start)..start(pages.end)
    }

    /// The read of the whole blocks that hold some pages, and its offset.
    pub(crate) fn read(
        &self,
        read: ReadId,
        pages: Range<usize>,
        source: ReadSource,
    ) -> (DiskOp, u64) {
        let (part, block) = (self.part(pages), BLOCK_BYTES as u64);
        let offset = part.start / block * block;
        let bytes = usize::try_from(part.end.next_multiple_of(block) - offset);
        let bytes = bytes.expect("a page is bounded by a record");
        (DiskOp::FileRead { read, file: self.file(), offset, bytes, source }, offset)
    }

    /// Decodes a page from bytes that begin at `offset` in the file.
    pub(crate) fn page(&self, place: usize, bytes: &[u8], offset: u64) -> Option<Page> {
        let part = self.part(place..place + 1);
        let within = |at: u64| usize::try_from(at - offset).ok();
        let bytes = bytes.get(within(part.start)?..within(part.end)?)?;
        let page = Page::decode(bytes, (self.mark.number, place), part.start)?;
        page.is_between(self.separator(place)?, self.separator(place + 1)).then_some(page)
    }

    /// The place of a damaged page.
    pub(crate) fn place_of_damage(&self, damage: TableDamage) -> usize {
        self.ends.partition_point(|(end, _)| *end <= damage.offset)
    }

    /// Whether a page may have keys of a range.
    pub(crate) fn overlaps(&self, place: usize, range: &KeyRange) -> bool {
        self.may_have(range.start[0], None)
            && self.place_of(&range.start) <= place
            && (place == 0 || self.separator(place) < Some(&range.end))
    }

    pub(crate) fn damage(&self, place: usize) -> TableDamage {
        TableDamage { file: self.file(), offset: self.part(place..place + 1).start }
    }
}

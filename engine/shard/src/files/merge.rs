//! Merges adjacent tables into one. A damaged or erased value is copied as it is, once two reads
//! agree on it. A single bad read would otherwise destroy the only copy.
//!
//! A key without a value alternates between set and removed, so a merge drops its versions in
//! pairs. A record's tombstone stays until a merge includes the oldest table. Merges take only the
//! tables after a damaged one.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use crate::effect::{DiskOp, ReadId, ReadSource};
use crate::files::file_set::FileSet;
use crate::files::table_writer::TableWriter;
use crate::tables::TableDamage;
use crate::tables::builder::FilterPlan;
use crate::tables::cache::READ_ATTEMPTS;
use crate::tables::dead_keys::DeadKeys;
use crate::tables::keys::Section;
use crate::tables::page::{Entry, Page};
use crate::tables::table::Table;

const INPUTS_MIN: usize = 4;
const INPUTS_MAX: usize = 16;
/// Pages of one read.
const PAGES_PER_READ: usize = 16;
/// No read takes a further page beyond this size.
const READ_BYTES: u64 = 256 * 1024;

/// The tables to merge next.
pub(crate) fn choose(tables: &[Arc<Table>], dead_keys: &DeadKeys) -> Option<Range<usize>> {
    choose_by_size(tables).or_else(|| dead_keys.choose(tables, INPUTS_MAX))
}

/// A table joins the later ones unless it is larger than they are together, so each byte is
/// rewritten a logarithmic number of times.
fn choose_by_size(tables: &[Arc<Table>]) -> Option<Range<usize>> {
    let ending_at = |end: usize| {
        let mut sum = tables[end - 1].bytes();
        let joins = |table: &&Arc<Table>| {
            let joins = table.bytes() <= sum + sum / 2;
            sum += table.bytes();
            joins
        };
        let earlier = tables[..end - 1].iter().rev().take(INPUTS_MAX - 1).take_while(joins);
        end - 1 - earlier.count()..end
    };
    (1..=tables.len()).rev().map(ending_at).find(|inputs| INPUTS_MIN <= inputs.len())
}

#[derive(Debug)]
pub(crate) struct Merge {
    /// The places of the inputs among the tables.
    pub(crate) places: Range<usize>,
    inputs: Vec<Input>,
    pub(crate) writer: TableWriter,
}

#[derive(Debug)]
struct Input {
    table: Arc<Table>,
    read: ReadId,
    /// The pages that are being read, and the offset of the read.
    reading: Option<(Range<usize>, u64)>,
    next_page: usize,
    /// The checksum of the last attempt to read those pages, and the number of attempts.
    attempts: (Option<u32>, u8),
    /// The pages that were read, the next one last, and the next entry in that one.
    pages: Vec<Page>,
    entry: usize,
}

impl Input {
    fn peek(&self) -> Option<Entry<'_>> {
        self.pages.last()?.entry(self.entry)
    }

    fn advance(&mut self) {
        self.entry += 1;
        if self.peek().is_none() {
            self.pages.pop();
            self.entry = 0;
        }
    }

    /// Whether its next entry has yet to be read. Requests it if so.
    fn waits(&mut self, ops: &mut Vec<DiskOp>) -> bool {
        let first = self.next_page;
        if self.pages.is_empty() && self.reading.is_none() && first < self.table.pages() {
            let fits = |end: &usize| {
                let part = self.table.part(first..*end);
                part.end - part.start <= READ_BYTES
            };
            let ends = first + 2..=self.table.pages().min(first + PAGES_PER_READ);
            self.next_page = ends.take_while(fits).last().unwrap_or(first + 1);
            let (op, offset) = self.table.read(self.read, first..self.next_page, ReadSource::Disk);
            ops.push(op);
            self.reading = Some((first..self.next_page, offset));
        }
        self.reading.is_some()
    }
}

impl Merge {
    pub(crate) fn new(
        files: &mut FileSet,
        tables: &[Arc<Table>],
        places: Range<usize>,
        page_bytes: usize,
    ) -> Merge {
        let tables = &tables[places.clone()];
        let keys = tables.iter().map(|table| table.filter_keys()).sum();
        let filter = if tables.iter().all(|table| table.mark.filters_lists()) {
            FilterPlan::Sized { keys }
        } else {
            FilterPlan::WithoutLists { keys }
        };
        let writer = TableWriter::create(files, filter, page_bytes);
        let input = |table: &Arc<Table>| Input {
            table: Arc::clone(table),
            read: files.take_read_id(),
            reading: None,
            next_page: 0,
            attempts: (None, 0),
            pages: Vec::new(),
            entry: 0,
        };
        Merge { places, inputs: tables.iter().map(input).collect(), writer }
    }

    /// Completes a read. `bytes` is `None` if it has failed.
    pub(crate) fn done(&mut self, read: ReadId, bytes: Option<&[u8]>) -> Result<(), TableDamage> {
        let Some(input) = self.inputs.iter_mut().find(|it| it.read == read) else { return Ok(()) };
        let (pages, offset) = input.reading.take().expect("the read is in flight");
        let decode = |place| {
            let page = bytes.and_then(|bytes| input.table.page(place, bytes, offset));
            page.ok_or_else(|| input.table.damage(place))
        };
        let decoded: Result<Vec<Page>, TableDamage> = pages.clone().rev().map(decode).collect();
        let (before, attempts) = std::mem::take(&mut input.attempts);
        let checksum = || bytes.map(crc32fast::hash);
        match decoded {
            Ok(read) if read.iter().all(Page::has_intact_values) || before == checksum() => {
                input.pages = read;
            }
            _ if attempts < READ_ATTEMPTS => {
                (input.next_page, input.attempts) = (pages.start, (checksum(), attempts + 1));
            }
            Ok(_) => return Err(input.table.damage(pages.start)),
            Err(damage) => return Err(damage),
        }
        Ok(())
    }

    /// Does a slice of work. Returns whether more can be done at once.
    pub(crate) fn work(&mut self, files: &mut FileSet, ops: &mut Vec<DiskOp>) -> bool {
        let (mut room, mut waits) = (files.slice_bytes, false);
        while 0 < room && self.writer.has_room(files) {
            self.inputs.iter_mut().for_each(|input| waits |= input.waits(ops));
            if waits {
                break;
            }
            room = room.saturating_sub(self.put_next());
        }
        self.writer.end_slice(files) && !waits
    }

    /// Writes the newest version of the least key, or ends the table. Returns the work in bytes.
    fn put_next(&mut self) -> usize {
        // One bit for each input that has the least key.
        let (mut least, mut holders) = (None::<Entry<'_>>, 0_u32);
        for (place, input) in self.inputs.iter().enumerate() {
            let Some(entry) = input.peek() else { continue };
            match least.as_ref().map_or(Ordering::Less, |least| entry.key.cmp(least.key)) {
                Ordering::Less => (least, holders) = (Some(entry), 1 << place),
                Ordering::Equal => (least, holders) = (Some(entry), holders | 1 << place),
                Ordering::Greater => {}
            }
        }
        let Some(newest) = least else {
            self.writer.end();
            return 0;
        };
        // A key without a value is set and removed in turns, so two of its versions cancel.
        let is_cancelled =
            newest.key[0] != Section::Records as u8 && holders.count_ones().is_multiple_of(2);
        // A tombstone stays while an earlier table may have the key.
        let is_needed = newest.value.is_some() || 0 < self.places.start;
        if is_needed && !is_cancelled {
            self.writer.put(newest.key, newest.value);
        }
        let work = 2 * newest.key.len() + newest.value.map_or(0, <[u8]>::len);
        let inputs = self.inputs.iter_mut().enumerate();
        inputs.filter(|(place, _)| holders >> place & 1 == 1).for_each(|(_, it)| it.advance());
        work
    }
}

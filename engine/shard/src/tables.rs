//! Tables: sorted, immutable files of keys and values. They hold the sessions that are not in
//! memory, and what finds them. A later table overrides the earlier ones.
//!
//! No operation waits for the disk. It takes its pages from a [`PageSource`], and fails with
//! [`Unread::Pending`] if one has yet to arrive. The caller then retries.
//!
//! A table has no size limit. If a backup has linked it, the next erasure may copy gigabytes.

pub(crate) mod builder;
pub(crate) mod cache;
pub(crate) mod dead_keys;
pub(crate) mod keys;
mod lost_index;
pub(crate) mod page;
pub(crate) mod table;
pub(crate) mod unflushed_keys;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use model::error::{Code, Refusal};
use model::ids::SessionId;

use self::dead_keys::TablePair;
use self::keys::{Key, KeyRange};
use self::page::Page;
use self::table::Table;
use crate::effect::FileName;

/// Further damage is found again, by its next reader or by a rebuild.
pub(crate) const DAMAGED_PAGES_MAX: usize = 64;

/// A part of a table that cannot be read, or fails its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableDamage {
    pub file: FileName,
    /// The first byte of the page or of the index in the file.
    pub offset: u64,
}

impl TableDamage {
    /// The response to a request that needs the page.
    pub(crate) fn refusal(self) -> Refusal {
        Refusal::because(Code::ArchiveReadUnavailable, self.to_string())
    }
}

impl fmt::Display for TableDamage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, offset) = (self.file.number(), self.offset);
        write!(out, "the page at byte {offset} of table-{number:016x} is damaged or unreadable")
    }
}

/// Why an operation has no result. Neither case says that a key is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unread {
    Pending,
    Damaged(TableDamage),
}

pub(crate) trait PageSource {
    /// Returns a page, or begins to read it.
    fn page(&mut self, table: &Table, place: usize) -> Result<Arc<Page>, Unread>;

    /// Notes that a value in a page has failed its checksum. The source may read the page again.
    fn reject(&mut self, table: &Table, place: usize) -> Unread;

    /// Whether no further read can begin now.
    fn is_busy(&self) -> bool {
        false
    }
}

/// The tables that the durable checkpoint names.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tables {
    /// The oldest first.
    pub(crate) files: Vec<Arc<Table>>,
    pub(crate) superseded: Vec<Superseded>,
}

/// A range tombstone: the first tables count as having no record in a range. It hides records that
/// cannot be read, and so cannot get tombstones of their own. A rebuild ends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Superseded {
    pub(crate) range: KeyRange,
    pub(crate) tables: usize,
}

/// Records that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// `None` for the ids that only the damaged page has.
    pub session: Option<SessionId>,
    pub damage: TableDamage,
}

/// The first results within a range.
#[derive(Debug)]
pub(crate) struct Part<T> {
    pub(crate) items: Vec<T>,
    /// Where the rest of the range begins.
    pub(crate) next: Option<Key>,
}

impl Tables {
    /// Decodes the newest value of a key. If `decode` fails, the value counts as damaged.
    pub(crate) fn get<T>(
        &self,
        source: &mut dyn PageSource,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Unread> {
        let hash = keys::filter_hash(key).or_else(|| keys::list_of(key).map(keys::list_hash));
        let current = &self.files[self.superseded_at(key)..];
        for table in current.iter().rev().filter(|table| table.may_have(key[0], hash)) {
            let place = table.place_of(key);
            let page = source.page(table, place)?;
            let Some(entry) = page.from(key).next().filter(|entry| entry.key == key) else {
                continue;
            };
            let Some(value) = entry.value else { return Ok(None) };
            return decode(value).map(Some).ok_or_else(|| source.reject(table, place));
        }
        Ok(None)
    }

    /// The first keys of a range that have a value: about `most`, and perhaps none before `next`.
    pub(crate) fn keys(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
        most: usize,
    ) -> Result<Part<Key>, Unread> {
        self.keys_and_dead(source, range, most, |_| {})
    }

    /// The same, and reports each [dead key](dead_keys) before `next`.
    pub(crate) fn keys_and_dead(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
        most: usize,
        on_dead: impl FnMut(TablePair),
    ) -> Result<Part<Key>, Unread> {
        let (part, damage) = self.search(source, range, most, on_dead)?;
        damage.first().map_or(Ok(part), |damage| Err(Unread::Damaged(*damage)))
    }

    /// Like [`Tables::keys`] without the damaged pages, which it names. Those may have removed a
    /// key, so only a lookup tells whether it exists.
    pub(crate) fn readable_keys(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
        most: usize,
    ) -> Result<(Part<Key>, Vec<TableDamage>), Unread> {
        self.search(source, range, most, |_| {})
    }

    fn search(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
        most: usize,
        mut on_dead: impl FnMut(TablePair),
    ) -> Result<(Part<Key>, Vec<TableDamage>), Unread> {
        let current = &self.files[self.superseded_at(&range.start)..];
        let FirstPages { pages, end, damage } = first_pages(current, source, range, most)?;
        let bounds = self.superseded.iter().flat_map(|it| [&it.range.start, &it.range.end]);
        let end = bounds.filter(|bound| range.start < **bound).fold(&end, Ord::min).clone();

        let mut versions = Vec::new();
        for (table, page) in pages.iter().rev() {
            let entries = page.from(&range.start).take_while(|entry| *entry.key < *end);
            versions.extend(entries.map(|entry| Version {
                key: entry.key,
                is_set: entry.value.is_some(),
                table: table.mark.number,
            }));
        }
        // The sort is stable, so the newest table's entry comes first.
        versions.sort_by_key(|version| version.key);
        for (later, earlier) in versions.iter().zip(versions.iter().skip(1)) {
            if !later.is_set && later.key == earlier.key {
                on_dead(TablePair { with_key: earlier.table, with_tombstone: later.table });
            }
        }

        versions.dedup_by_key(|version| version.key);
        let items = versions.iter().filter(|it| it.is_set).map(|version| version.key.into());
        Ok((Part { items: items.collect(), next: (end < range.end).then_some(end) }, damage))
    }

    /// The number of first tables that do not count for a key.
    fn superseded_at(&self, key: &[u8]) -> usize {
        let covering = self.superseded.iter().filter(|it| it.range.contains(key));
        covering.map(|it| it.tables).max().unwrap_or(0)
    }

    /// Whether the table at a place counts for no key of a range.
    pub(crate) fn is_superseded(&self, place: usize, range: &KeyRange) -> bool {
        let covers = |it: &KeyRange| it.start <= range.start && range.end <= it.end;
        self.superseded.iter().any(|it| place < it.tables && covers(&it.range))
    }

    /// The places of the first values of a range that later tables override, unless they are zeros.
    pub(crate) fn overridden(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
    ) -> Result<Part<(FileName, Range<u64>)>, Unread> {
        let FirstPages { pages, end, damage } =
            first_pages(&self.files, source, range, usize::MAX)?;
        if let Some(damage) = damage.first() {
            return Err(Unread::Damaged(*damage));
        }
        let (mut newest, mut items) = (BTreeMap::new(), Vec::new());
        for (table, page) in &pages {
            for entry in page.from(&range.start).take_while(|entry| *entry.key < *end) {
                let value = entry.value.filter(|value| value.iter().any(|byte| *byte != 0));
                let part = value.map(|value| entry.offset..entry.offset + value.len() as u64);
                let earlier = newest.insert(entry.key, part.map(|part| (table.file(), part)));
                items.extend(earlier.flatten());
            }
        }
        Ok(Part { items, next: (end < range.end).then_some(end) })
    }

    /// The indexes that the start has found damaged.
    pub(crate) fn damaged_indexes(&self) -> impl Iterator<Item = TableDamage> {
        let damaged = self.files.iter().filter(|table| table.has_damaged_index);
        damaged.map(|table| TableDamage { file: table.file(), offset: table.mark.index.start })
    }

    /// The pages that a search of a whole range reads.
    pub(crate) fn pages_in(&self, range: &KeyRange) -> usize {
        let tables = self.files.iter().filter(|table| table.may_have(range.start[0], range.hash));
        tables.map(|table| table.place_of(&range.end) - table.place_of(&range.start) + 1).sum()
    }

    /// Whether a table may have a record's key, or any fork of a key's base. Reads nothing.
    pub(crate) fn may_have(&self, key: &[u8]) -> bool {
        let hash = keys::filter_hash(key);
        if let Some(hash) = hash {
            self.files.iter().for_each(|table| table.filter.prefetch(hash));
        }
        self.files.iter().any(|table| table.may_have(key[0], hash))
    }

    /// Whether a table may have a session under a list's hash. Reads nothing.
    pub(crate) fn may_have_list(&self, hash: u64) -> bool {
        self.files.iter().any(|table| table.may_have(keys::Section::ById as u8, Some(hash)))
    }
}

/// A key as one table has it.
struct Version<'a> {
    key: &'a [u8],
    is_set: bool,
    table: u64,
}

/// One page of each table that may have keys of a range.
struct FirstPages<'a> {
    pages: Vec<(&'a Table, Arc<Page>)>,
    /// The key before which these pages and the damaged ones have all keys of the range.
    end: Key,
    damage: Vec<TableDamage>,
}

/// All missing pages are requested at once.
fn first_pages<'a>(
    tables: &'a [Arc<Table>],
    source: &mut dyn PageSource,
    range: &KeyRange,
    most: usize,
) -> Result<FirstPages<'a>, Unread> {
    let mut first = FirstPages { pages: Vec::new(), end: range.end.clone(), damage: Vec::new() };
    let mut is_complete = true;
    for table in tables.iter().filter(|table| table.may_have(range.start[0], range.hash)) {
        let place = table.place_of(&range.start);
        let page = source.page(table, place);
        let cut = page.as_ref().ok().and_then(|page| page.key_after(&range.start, most));
        if let Some(cut) = cut.or(table.separator(place + 1)).filter(|cut| **cut < *first.end) {
            first.end = cut.into();
        }
        match page {
            Ok(page) => first.pages.push((table, page)),
            Err(Unread::Pending) => is_complete = false,
            Err(Unread::Damaged(damage)) => first.damage.push(damage),
        }
    }
    if is_complete { Ok(first) } else { Err(Unread::Pending) }
}

//! Tables: sorted, immutable files of keys and values. They hold the sessions that are not in
//! memory, and what finds them. A later table overrides the earlier ones.
//!
//! No operation waits for the disk. It takes its pages from a [`PageSource`], and fails with
//! [`Unread::Pending`] if one has yet to arrive. The caller then retries.

pub(crate) mod builder;
pub(crate) mod cache;
mod filter;
pub(crate) mod keys;
pub(crate) mod page;
pub(crate) mod table;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use self::keys::{Key, KeyRange};
use self::page::Page;
use self::table::Table;
use crate::effect::FileName;

/// A part of a table that cannot be read, or fails its checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableDamage {
    pub file: FileName,
    /// The first byte of the page in the file.
    pub offset: u64,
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
}

/// The tables that the durable checkpoint names, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Tables(pub(crate) Vec<Arc<Table>>);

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
        let hash = keys::filter_hash(key);
        for table in self.0.iter().rev().filter(|table| table.may_have(key[0], hash)) {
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
        let (pages, end) = self.first_pages(source, range, most)?;
        let mut newest = BTreeMap::new();
        for (_, page) in &pages {
            let entries = page.from(&range.start).take_while(|entry| *entry.key < *end);
            newest.extend(entries.map(|entry| (entry.key, entry.value.is_some())));
        }
        let items = newest.into_iter().filter(|(_, is_set)| *is_set).map(|(key, _)| key.into());
        Ok(Part { items: items.collect(), next: (end < range.end).then_some(end) })
    }

    /// The places of the first values of a range that later tables override, unless they are zeros.
    pub(crate) fn overridden(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
    ) -> Result<Part<(FileName, Range<u64>)>, Unread> {
        let (pages, end) = self.first_pages(source, range, usize::MAX)?;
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

    /// One page of each table that may have keys of a range, and the key before which these pages
    /// have all of them. All missing pages are requested at once.
    fn first_pages(
        &self,
        source: &mut dyn PageSource,
        range: &KeyRange,
        most: usize,
    ) -> Result<(Vec<TablePage<'_>>, Key), Unread> {
        let (mut pages, mut end, mut is_complete) = (Vec::new(), range.end.clone(), true);
        for table in self.0.iter().filter(|table| table.may_have(range.start[0], range.hash)) {
            let place = table.place_of(&range.start);
            let page = match source.page(table, place) {
                Ok(page) => page,
                Err(Unread::Pending) => {
                    is_complete = false;
                    continue;
                }
                Err(damaged) => return Err(damaged),
            };
            let cut = page.key_after(&range.start, most).or(table.separator(place + 1));
            if let Some(cut) = cut.filter(|cut| **cut < *end) {
                end = cut.into();
            }
            pages.push((&**table, page));
        }
        if is_complete { Ok((pages, end)) } else { Err(Unread::Pending) }
    }

    /// About how many whole pages a range has.
    pub(crate) fn pages_in(&self, range: &KeyRange) -> usize {
        self.0.iter().map(|table| table.place_of(&range.end) - table.place_of(&range.start)).sum()
    }

    /// Whether a table may have a record's key, or any fork of a key's base. Reads nothing.
    pub(crate) fn may_have(&self, key: &[u8]) -> bool {
        let hash = keys::filter_hash(key);
        if let Some(hash) = hash {
            self.0.iter().for_each(|table| table.filter.prefetch(hash));
        }
        self.0.iter().any(|table| table.may_have(key[0], hash))
    }

    /// Where a range continues after the damaged page that has its first key.
    pub(crate) fn key_after(&self, damage: TableDamage, range: &KeyRange) -> Option<Key> {
        let table = self.0.iter().find(|table| table.file() == damage.file)?;
        let next = table.separator(table.place_of(&range.start) + 1);
        next.filter(|next| **next < *range.end).map(Key::from)
    }

    pub(crate) fn have_section(&self, section: keys::Section) -> bool {
        self.0.iter().any(|table| table.may_have(section as u8, None))
    }
}

type TablePage<'a> = (&'a Table, Arc<Page>);

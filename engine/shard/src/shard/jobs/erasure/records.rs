//! The step of a pass that overwrites the earlier versions of records in tables.
//!
//! It follows the checkpoint that lets the log go. The newest version of each record is then free
//! of what the pass erases, and no start needs an earlier one. No merge runs meanwhile, since its
//! output could keep a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

use model::ids::{Placement, SessionId};

use super::{Next, Parts, Pass, Step};
use crate::base::sort_key::SortKey;
use crate::base::sorter::Sorter;
use crate::effect::{EraseBlocks, FileName};
use crate::tables::Unread;
use crate::tables::keys::{self, KeyRange};

/// Ranges that one turn looks at.
const RANGES_PER_TURN: usize = 16;
/// Ids whose keys one turn computes.
const IDS_PER_TURN: usize = 512;
/// Values that are collected before they are overwritten.
const VALUES_AT_ONCE: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct RecordErasure {
    /// Where the pass's ids continue that are not in `keys` yet.
    unsorted: Option<Bound<SessionId>>,
    /// The keys of the records that are left. In their order, each page is read once.
    keys: Sorter<SortKey>,
    /// The ranges that come before those, the next ones last.
    ranges: Vec<KeyRange>,
    values: BTreeMap<FileName, Vec<Range<u64>>>,
}

impl RecordErasure {
    /// Adds the keys of the next ids. Returns whether any were left.
    fn sort_some(&mut self, ids: &BTreeSet<SessionId>, placement: Placement) -> bool {
        let Some(start) = self.unsorted.take() else { return false };
        let mut rest = ids.range((start, Bound::Unbounded));
        for id in rest.by_ref().take(IDS_PER_TURN) {
            self.keys.push(SortKey::new(keys::record(placement, id.as_str())));
        }
        self.unsorted = rest.next().cloned().map(Bound::Included);
        true
    }
}

impl Pass {
    /// The step after the log has moved on.
    pub(super) fn step_after_log(&mut self, parts: &Parts) -> Step {
        #[cfg(feature = "sabotage")]
        if parts.options.sabotage == Some(crate::base::sabotage::Sabotage::KeepEarlierRecords) {
            return Step::Memory;
        }
        let placement = parts.options.placement;
        let left = parts.machine.leftovers.in_chunk(0).into_iter();
        self.records.ranges = left.map(|range| KeyRange::records(placement, range)).collect();
        self.records.unsorted = Some(Bound::Unbounded);
        Step::Records
    }

    pub(super) fn erase_records(&mut self, parts: &mut Parts) -> Next {
        if self.records.sort_some(&self.sessions, parts.options.placement) {
            return Next::Again;
        }
        let RecordErasure { keys, ranges, values, .. } = &mut self.records;
        if parts.files.locks.is_rewriting_tables() || parts.files.is_freeing_blocks() {
            return Next::Idle;
        }
        while ranges.len() < RANGES_PER_TURN
            && let Some(key) = keys.pop_first()
        {
            ranges.push(KeyRange::only(key.to_bytes()));
        }
        if ranges.is_empty() || VALUES_AT_ONCE <= values.values().map(Vec::len).sum() {
            let Some((file, values)) = values.pop_first() else {
                self.step = Step::Memory;
                return Next::Again;
            };
            let mut older = parts.machine.residency.tables.files.iter().rev().skip(1);
            assert!(older.any(|it| it.file() == file), "a newer table overrides the values");
            parts.files.erase(EraseBlocks::at_places(file, values, parts.options.placement));
            self.step = Step::Table;
            return Next::Idle;
        }
        let mut next = Next::Idle;
        let mut damaged = Vec::new();
        for range in ranges.split_off(ranges.len().saturating_sub(RANGES_PER_TURN)) {
            match parts.machine.residency.tables.overridden(&mut parts.pages.on_disk(), &range) {
                Ok(part) => {
                    for (file, value) in part.items {
                        values.entry(file).or_default().push(value);
                    }
                    ranges.extend(part.next.map(|start| KeyRange { start, ..range }));
                }
                Err(Unread::Pending) => {
                    ranges.push(range);
                    continue;
                }
                Err(Unread::Damaged(damage)) => damaged.push(damage),
            }
            next = Next::Again;
        }
        damaged.into_iter().for_each(|damage| self.fail(parts, damage.to_string()));
        next
    }
}

//! Counts the dead keys that lists step over. A key is *dead* if a later table has its tombstone.
//!
//! Tombstones are small, so their size alone causes no merge. A merge becomes due once lists have
//! spent about as much on dead keys as the merge that drops them would cost.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::table::Table;

/// A merge copies about so many bytes in the time that a list needs for one dead key.
const MERGED_BYTES_PER_KEY: u64 = 256;

/// The numbers of the two tables that have a dead key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TablePair {
    pub(crate) with_key: u64,
    pub(crate) with_tombstone: u64,
}

#[derive(Debug, Default)]
pub(crate) struct DeadKeys {
    /// Each list counts the same keys again.
    steps: BTreeMap<TablePair, u64>,
}

impl DeadKeys {
    pub(crate) fn add(&mut self, pairs: &[TablePair]) {
        for pair in pairs {
            *self.steps.entry(*pair).or_default() += 1;
        }
    }

    /// Forgets the keys of tables that were replaced.
    pub(crate) fn retain(&mut self, tables: &[Arc<Table>]) {
        self.steps.retain(|pair, _| places_of(*pair, tables).is_some());
    }

    /// The places of the tables whose merge gains most, if any is worth its cost.
    pub(crate) fn choose(&self, tables: &[Arc<Table>], inputs_max: usize) -> Option<Range<usize>> {
        let locate = |(pair, steps): (&TablePair, &u64)| Some((places_of(*pair, tables)?, *steps));
        let spans: Vec<(Range<usize>, u64)> = self.steps.iter().filter_map(locate).collect();
        if spans.is_empty() {
            return None;
        }

        let gain = |inputs: &Range<usize>| {
            let is_within =
                |span: &Range<usize>| inputs.start <= span.start && span.end <= inputs.end;
            let within = spans.iter().filter(|(span, _)| is_within(span));
            let steps: u64 = within.map(|(_, steps)| steps).sum();
            let bytes: u64 = tables[inputs.clone()].iter().map(|table| table.bytes()).sum();
            steps.saturating_mul(MERGED_BYTES_PER_KEY).checked_sub(bytes)
        };

        let from = |start: usize| {
            let ends = start + 2..=tables.len().min(start + inputs_max);
            ends.map(move |end| start..end)
        };
        let candidates = (0..tables.len()).flat_map(from);
        let worthwhile = candidates.filter_map(|inputs| Some((gain(&inputs)?, inputs)));
        worthwhile.max_by_key(|(gain, _)| *gain).map(|(_, inputs)| inputs)
    }
}

/// The places of both tables and of those between them.
fn places_of(pair: TablePair, tables: &[Arc<Table>]) -> Option<Range<usize>> {
    let place_of = |number| tables.iter().position(|table| table.mark.number == number);
    Some(place_of(pair.with_key)?..place_of(pair.with_tombstone)? + 1)
}

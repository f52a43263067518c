//! [`merge`] in bounded steps, for metadata that takes too long to sort in one. The first steps
//! each sort a slice of the fields into a run, and the later steps merge the runs.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Members, members, merge, merge_members, name_of};

/// A merge that has begun.
#[derive(Debug, Default)]
pub struct SlicedMerge {
    /// Bytes of the old metadata that are in runs.
    sorted: usize,
    has_all_runs: bool,
    /// Objects with sorted fields. Among equal names, the field of the last run counts.
    runs: Vec<String>,
    /// The position of each run's next field.
    positions: Vec<usize>,
    merged: String,
}

impl SlicedMerge {
    /// Handles fields of about `bytes` bytes. The last step returns the result of [`merge`], whose
    /// arguments must be the same in each step.
    pub fn step(
        &mut self,
        (old, patch, removed): (&str, &str, &[Box<str>]),
        bytes: usize,
    ) -> Option<String> {
        if self.has_all_runs {
            return self.merge_runs(bytes);
        }
        let mut rest = members(old);
        rest.at = rest.at.max(self.sorted);
        let end = rest.at + bytes;
        let slice = std::iter::from_fn(|| if rest.at < end { rest.next() } else { None });
        self.runs.push(merge_members(slice, removed));
        (self.sorted, self.has_all_runs) = (rest.at, rest.at < end);
        if self.has_all_runs {
            self.runs.push(merge("{}", patch, removed));
            self.positions = vec!["{".len(); self.runs.len()];
            self.merged = String::with_capacity(old.len() + patch.len());
            self.merged.push('{');
        }
        None
    }

    fn merge_runs(&mut self, bytes: usize) -> Option<String> {
        let SlicedMerge { runs, positions, merged, .. } = self;
        let head = |run: usize, at: usize| {
            let mut rest = Members { text: &runs[run], at };
            let (name, value) = rest.next()?;
            Some((Reverse(name_of(name)), run, rest.at, [name, ":", value]))
        };
        let mut heads: BinaryHeap<_> =
            positions.iter().enumerate().filter_map(|(run, at)| head(run, *at)).collect();
        let (mut previous, mut read) = (None, 0);
        while let Some((name, run, end, field)) = heads.pop() {
            if previous.as_ref() != Some(&name) {
                // A step ends only between two names.
                if bytes <= read {
                    return None;
                }
                merged.extend(("{".len() < merged.len()).then_some(','));
                merged.extend(field);
            }
            read += end - positions[run];
            (previous, positions[run]) = (Some(name), end);
            heads.extend(head(run, end));
        }
        merged.push('}');
        Some(std::mem::take(merged))
    }
}

//! Sorts many values in bounded steps. It sorts runs that fit the CPU's cache, and merges them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::vec::IntoIter;

/// Bytes of the values in one run. Sorting them takes a fraction of a millisecond.
const RUN_BYTES: usize = 128 * 1024;

#[derive(Debug)]
pub(crate) struct Sorter<T> {
    unsorted: Vec<T>,
    runs: Vec<IntoIter<T>>,
    /// The least value of each run that has any left, with the run's place.
    heads: BinaryHeap<Reverse<(T, usize)>>,
}

impl<T: Ord> Default for Sorter<T> {
    fn default() -> Sorter<T> {
        Sorter { unsorted: Vec::new(), runs: Vec::new(), heads: BinaryHeap::new() }
    }
}

impl<T: Ord> Sorter<T> {
    pub(crate) fn push(&mut self, value: T) {
        self.unsorted.push(value);
        if RUN_BYTES <= size_of_val(&*self.unsorted) {
            self.end_run();
        }
    }

    /// Removes the least value.
    pub(crate) fn pop_first(&mut self) -> Option<T> {
        if !self.unsorted.is_empty() {
            self.end_run();
        }
        let Some(mut head) = self.heads.peek_mut() else {
            self.runs.clear();
            return None;
        };
        let run = &mut self.runs[head.0.1];
        if let Some(next) = run.next() {
            return Some(std::mem::replace(&mut head.0.0, next));
        }
        // Otherwise one step would free the memory of all runs.
        *run = Default::default();
        Some(PeekMut::pop(head).0.0)
    }

    fn end_run(&mut self) {
        self.unsorted.sort_unstable();
        let mut run = std::mem::take(&mut self.unsorted).into_iter();
        self.heads.extend(run.next().map(|first| Reverse((first, self.runs.len()))));
        self.runs.push(run);
    }
}

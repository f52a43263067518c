//! Random choices, and counts of what they led to.

use std::collections::BTreeMap;
use std::ops::AddAssign;

#[derive(Debug)]
pub(super) struct Dice(histories::dice::Dice);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(histories::dice::Dice::unsalted(seed))
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0.index(end)
    }

    pub(super) fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub(super) fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        self.0.pick(choices)
    }
}

/// How often each difficult case occurred. A test that never reaches them proves nothing.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Reached(pub(super) BTreeMap<&'static str, u64>);

impl Reached {
    pub(super) fn count(&mut self, name: &'static str, times: usize) {
        *self.0.entry(name).or_default() += times as u64;
    }
}

impl AddAssign for Reached {
    fn add_assign(&mut self, other: Reached) {
        for (name, count) in other.0 {
            *self.0.entry(name).or_default() += count;
        }
    }
}

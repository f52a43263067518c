//! A set of hash ranges as bitmaps. Each list names the groups that it covers, and a node may lead
//! thousands.

use std::sync::Arc;

use super::HashRange;
use crate::ids::{GroupId, Placement};
use crate::limits::GROUPS_MAX;

/// One bitmap of groups for each number of doublings. Cheap to clone.
/// Invariant: no bitmap ends with zero, and the last bitmap is not empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RangeSet(Arc<[Vec<u64>]>);

impl RangeSet {
    /// `None` if the bitmaps break the invariant, or are too large for any cluster.
    pub fn from_bitmaps(bitmaps: Vec<Vec<u64>>) -> Option<RangeSet> {
        let words_max = (GROUPS_MAX / u64::BITS) as usize;
        let is_sound = bitmaps.len() <= GROUPS_MAX.ilog2() as usize + 1
            && bitmaps.last().is_none_or(|words| !words.is_empty())
            && bitmaps.iter().all(|words| words.len() <= words_max && words.last() != Some(&0));
        is_sound.then(|| RangeSet(bitmaps.into()))
    }

    pub fn bitmaps(&self) -> &[Vec<u64>] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges, ordered by their doublings and then by their groups.
    pub fn iter(&self) -> impl Iterator<Item = HashRange> {
        self.0.iter().zip(0..=u8::MAX).flat_map(|(words, doublings)| {
            groups_in(words.iter().copied()).map(move |group| HashRange { group, doublings })
        })
    }

    /// Whether one of the ranges has a hash slot.
    pub fn contains(&self, placement: Placement, hash_slot: u32) -> bool {
        self.0.iter().zip(0..=u8::MAX).any(|(words, doublings)| {
            let (place, bit) = position(placement.group_of_slot(hash_slot, doublings));
            words.get(place).is_some_and(|word| word & bit != 0)
        })
    }

    /// Whether some session lies in both sets.
    pub fn overlaps(&self, other: &RangeSet, placement: Placement) -> bool {
        let mut pairs = self.0.iter().zip(other.0.iter()).flat_map(|(a, b)| a.iter().zip(b));
        // Only during a doubling does one set have ranges of more doublings than the other's first.
        let has_part = |wide: &RangeSet, narrow: &RangeSet| {
            let first = wide.0.iter().position(|words| !words.is_empty());
            first.is_some_and(|doublings| doublings + 1 < narrow.0.len())
                && narrow.iter().any(|range| wide.contains(placement, range.group.0))
        };
        pairs.any(|(a, b)| a & b != 0) || has_part(self, other) || has_part(other, self)
    }

    #[must_use]
    pub fn union(&self, other: &RangeSet) -> RangeSet {
        if self.is_empty() {
            return other.clone();
        }
        let mut bitmaps = self.0.to_vec();
        bitmaps.resize(self.0.len().max(other.0.len()), Vec::new());
        for (words, others) in bitmaps.iter_mut().zip(other.0.iter()) {
            words.resize(words.len().max(others.len()), 0);
            words.iter_mut().zip(others).for_each(|(word, other)| *word |= other);
        }
        RangeSet(bitmaps.into())
    }

    /// Whether a cluster with this placement can double its groups as often as the ranges say.
    pub fn fits(&self, placement: Placement) -> bool {
        self.0.len() <= usize::from(placement.doublings_max()) + 1
    }

    /// The groups whose sessions lie in no range, after as many doublings as any range has.
    pub fn missing(&self, placement: Placement) -> impl Iterator<Item = GroupId> {
        let doublings = u8::try_from(self.0.len().saturating_sub(1)).expect("ranges name them");
        let count = placement.groups_after(doublings);
        let newest = self.0.last().into_iter().flatten().copied().chain(std::iter::repeat(0));
        let absent = newest.take(count.div_ceil(u64::BITS) as usize).map(|word| !word);
        groups_in(absent)
            .take_while(move |group| group.0 < count)
            .filter(move |group| !self.contains(placement, group.0))
    }
}

impl FromIterator<HashRange> for RangeSet {
    fn from_iter<I: IntoIterator<Item = HashRange>>(ranges: I) -> RangeSet {
        let mut bitmaps: Vec<Vec<u64>> = Vec::new();
        for range in ranges {
            let doublings = usize::from(range.doublings);
            if bitmaps.len() <= doublings {
                bitmaps.resize(doublings + 1, Vec::new());
            }
            let words = &mut bitmaps[doublings];
            let (place, bit) = position(range.group);
            if words.len() <= place {
                words.resize(place + 1, 0);
            }
            words[place] |= bit;
        }
        RangeSet(bitmaps.into())
    }
}

/// A group's word in a bitmap, and its bit there.
fn position(group: GroupId) -> (usize, u64) {
    ((group.0 / u64::BITS) as usize, 1 << (group.0 % u64::BITS))
}

fn groups_in(words: impl Iterator<Item = u64>) -> impl Iterator<Item = GroupId> {
    words.zip(0_u32..).filter(|(word, _)| *word != 0).flat_map(|(mut word, place)| {
        (0..word.count_ones()).map(move |_| {
            let group = GroupId(place * u64::BITS + word.trailing_zeros());
            word &= word - 1;
            group
        })
    })
}

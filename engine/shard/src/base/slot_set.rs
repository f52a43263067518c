//! A set of slots of groups or sessions. A shard updates several such sets for each append, so they
//! are bitmaps.

use std::marker::PhantomData;

const WORD_BITS: usize = u64::BITS as usize;

/// The index of a group among those of its shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(transparent)]
pub(crate) struct GroupSlot(pub(crate) usize);

impl From<usize> for GroupSlot {
    #[inline]
    fn from(index: usize) -> GroupSlot {
        GroupSlot(index)
    }
}

impl From<GroupSlot> for usize {
    #[inline]
    fn from(slot: GroupSlot) -> usize {
        slot.0
    }
}

/// Grows with the highest slot in it.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlotSet<S = usize> {
    words: Vec<u64>,
    len: usize,
    slot: PhantomData<S>,
}

impl<S: From<usize> + Into<usize>> SlotSet<S> {
    /// Adds a slot if it belongs to the set, and removes it otherwise.
    #[inline]
    pub(crate) fn put(&mut self, slot: S, belongs: bool) {
        let slot: usize = slot.into();
        let (place, bit) = (slot / WORD_BITS, 1 << (slot % WORD_BITS));
        if self.words.len() <= place {
            self.grow(place + 1);
        }
        if (self.words[place] & bit != 0) != belongs {
            self.words[place] ^= bit;
            self.len = if belongs { self.len + 1 } else { self.len - 1 };
        }
    }

    #[cold]
    fn grow(&mut self, words: usize) {
        self.words.resize(words, 0);
    }

    pub(crate) fn contains(&self, slot: S) -> bool {
        let slot: usize = slot.into();
        self.words.get(slot / WORD_BITS).is_some_and(|word| word & 1 << (slot % WORD_BITS) != 0)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The slots, ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = S> {
        let (mut words, mut first, mut bits) = (self.words.iter(), 0, 0_u64);
        (0..self.len).map(move |_| {
            while bits == 0 {
                bits = *words.next().expect("as many bits are set as were counted");
                first += WORD_BITS;
            }
            let slot = first - WORD_BITS + bits.trailing_zeros() as usize;
            bits &= bits - 1;
            S::from(slot)
        })
    }

    /// The slots, ascending, for a caller that changes the set while it visits them.
    pub(crate) fn to_vec(&self) -> Vec<S> {
        self.iter().collect()
    }
}

//! Orders the keys that follow the records in a table of a flush, in bounded steps.
//!
//! A chat has about eight such keys, and each ends with its id. So the ids are sorted once, and the
//! keys as numbers: a key's [`Head`], the rank of its id, and whether it is set.

use std::ops::Range;

use model::ids::SessionId;

use crate::base::sort_key::SortKey;
use crate::base::sorter::Sorter;
use crate::files::table_writer::TableWriter;
use crate::state::residency::filing::Filing;
use crate::tables::keys::{self, Head};

/// The bits of such a number after the head.
const RANK_AND_FLAG: u128 = (1 << 24) - 1;
/// The records of one table at most.
const RANKS: usize = 1 << 23;
/// About the least memory for the keys of a new record.
const RECORD_KEY_BYTES: usize = 128;
/// Bytes of memory for an id beside its text.
const ID_BYTES: usize = size_of::<(SortKey, Box<[u128]>)>() + size_of::<Range<usize>>();

#[derive(Debug, Default)]
pub(crate) struct OtherKeys {
    /// Each id with the numbers of its keys, which lack the rank.
    ids: Sorter<(SortKey, Box<[u128]>)>,
    bytes: usize,
    /// The ids that have a rank, and the place of each.
    ranked_ids: Vec<u8>,
    places: Vec<Range<usize>>,
    ranked: Sorter<u128>,
    /// The keys of forks, which have no fixed head. Each has a number that stands in for it.
    forks: Sorter<(SortKey, bool)>,
    key: Vec<u8>,
}

#[derive(Debug)]
pub(crate) enum Step<'a> {
    /// An id with so many keys has got its rank.
    Ranked(usize),
    /// The next key, and whether it is set or removed.
    Key(&'a [u8], bool),
    End,
}

impl OtherKeys {
    /// The most records whose keys may fit into some memory.
    pub(crate) fn records_max(key_bytes: usize) -> usize {
        key_bytes.div_ceil(RECORD_KEY_BYTES).min(RANKS)
    }

    /// Takes a step towards the end of a table, after its records. Returns the work in bytes.
    pub(crate) fn put_next(&mut self, writer: &mut TableWriter) -> usize {
        match self.step() {
            Step::Ranked(keys) => return keys * size_of::<u128>(),
            Step::Key(key, is_set) => writer.put(key, is_set.then_some(&[])),
            Step::End => writer.end(),
        }
        0
    }

    /// About the most memory that the keys take until the end.
    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the keys in which two filings of a record differ. No step may have been taken.
    pub(crate) fn add(&mut self, record: &[u8], id: &SessionId, before: &Filing, after: &Filing) {
        let (old, new) = (before.heads(record), after.heads(record));
        let mut numbers = Vec::with_capacity(new.len());
        for (own, other, is_set) in [(&old, &new, false), (&new, &old, true)] {
            let differing = own.iter().filter(|head| other.binary_search(head).is_err());
            numbers.extend(differing.map(|head| head.0 | u128::from(is_set)));
        }
        for (base, is_set) in [(&before.base, false), (&after.base, true)] {
            if let Some(base) = base.as_ref().filter(|_| before.base != after.base) {
                self.forks.push((SortKey::new(keys::fork(base.as_str(), id.as_str())), is_set));
                numbers.push(Head::FORK.0);
                self.bytes += ID_BYTES + base.as_str().len() + id.as_str().len();
            }
        }
        if !numbers.is_empty() {
            self.bytes += ID_BYTES + id.as_str().len() + size_of_val(&*numbers);
            self.ids.push((SortKey::new(id.as_str()), numbers.into()));
        }
    }

    /// After the end, it takes the keys of the next table.
    pub(crate) fn step(&mut self) -> Step<'_> {
        if let Some((id, numbers)) = self.ids.pop_first() {
            let (rank, start) = (self.places.len() as u128, self.ranked_ids.len());
            id.put(&mut self.ranked_ids);
            self.places.push(start..self.ranked_ids.len());
            numbers.iter().for_each(|key| self.ranked.push(key | rank << 1));
            return Step::Ranked(numbers.len());
        }
        let Some(number) = self.ranked.pop_first() else {
            *self = OtherKeys::default();
            return Step::End;
        };
        self.key.clear();
        let head = Head(number & !RANK_AND_FLAG);
        if head == Head::FORK {
            let (key, is_set) = self.forks.pop_first().expect("each has a number");
            key.put(&mut self.key);
            return Step::Key(&self.key, is_set);
        }
        let rank = usize::try_from((number & RANK_AND_FLAG) >> 1).expect("it has 23 bits");
        head.put_key(&self.ranked_ids[self.places[rank].clone()], &mut self.key);
        Step::Key(&self.key, number & 1 == 1)
    }
}

//! Intersects the keys that a list follows with those of its other conditions. A page has hundreds
//! of keys, while each candidate's record costs a read of its own.

use crate::state::index::list_keys::Key;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::{PageSource, Tables, Unread};

/// A list consults other keys after so many records that do not match. Most lists fill their page
/// from their first candidates, and further pages of keys would only slow them.
const MISSES_MIN: usize = 8;
/// How many times more pages a condition may have than the rarest one. Beyond that, few candidates
/// share a page of it, and their records are cheaper.
const PAGES_RATIO_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Sieve {
    /// A session of the list has one key of each set. The rarest set comes first.
    conditions: Vec<Vec<Key>>,
    /// How many of them are worth their pages.
    cheap: usize,
    misses: usize,
}

impl Sieve {
    /// Returns the rarest of a list's sets of keys, and a sieve of the others.
    pub(super) fn split(tables: &Tables, choices: Vec<Vec<Key>>) -> (Vec<Key>, Sieve) {
        let pages_of = |list: &Key| tables.pages_in(&KeyRange::list(Section::ById, *list));
        let pages = |lists: &Vec<Key>| lists.iter().map(pages_of).sum::<usize>();
        let mut conditions = choices;
        conditions.sort_by_cached_key(pages);
        let rarest = conditions.remove(0);
        let pages_max = (pages(&rarest) + 1) * PAGES_RATIO_MAX;
        let cheap = conditions.partition_point(|lists| pages(lists) <= pages_max);
        (rarest, Sieve { conditions, cheap, misses: 0 })
    }

    /// Notes that a candidate's record did not match.
    pub(super) fn note_miss(&mut self) {
        self.misses += 1;
    }

    /// Whether the record of a candidate's key is worth reading.
    pub(super) fn passes(
        &self,
        tables: &Tables,
        source: &mut dyn PageSource,
        key: &[u8],
    ) -> Result<bool, Unread> {
        let used = if self.misses < MISSES_MIN { 0 } else { self.cheap };
        match has_keys(&self.conditions[..used], tables, source, key) {
            // A damaged page rules nothing out.
            Err(Unread::Damaged(_)) => Ok(true),
            outcome => outcome,
        }
    }

    /// Whether a candidate has keys of all conditions. Nothing else is known of a damaged record.
    pub(super) fn confirms(
        &self,
        tables: &Tables,
        source: &mut dyn PageSource,
        key: &[u8],
    ) -> Result<bool, Unread> {
        has_keys(&self.conditions, tables, source, key)
    }
}

fn has_keys(
    conditions: &[Vec<Key>],
    tables: &Tables,
    source: &mut dyn PageSource,
    key: &[u8],
) -> Result<bool, Unread> {
    'conditions: for lists in conditions {
        for list in lists {
            if tables.get(source, &keys::in_list(key, *list), |_| Some(()))?.is_some() {
                continue 'conditions;
            }
        }
        return Ok(false);
    }
    Ok(true)
}

//! Visits records once, in the order of their keys: those under a range of keys, or listed ones.

use std::collections::BTreeSet;

use model::ids::{Placement, SessionId};

use super::loading::{Reach, all};
use crate::base::sort_key::SortKey;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::tables::keys::{self, Key, KeyRange, Section};
use crate::tables::{Loss, PageSource, TableDamage, Unread};

/// Records that one step loads by default.
const RECORDS_PER_STEP: usize = 64;

/// The default one is over.
#[derive(Debug, Clone, Default)]
pub(crate) struct Walk {
    /// The keys that it has yet to visit; `None` at its end.
    rest: Option<KeyRange>,
    /// The same for a walk without a range.
    listed: BTreeSet<SortKey>,
    /// Whether it includes all dirty records.
    has_dirty: bool,
    reach: Reach,
    records_per_step: Option<usize>,
    pub(crate) passes_damage: bool,
    /// Where the first step began that has passed damage.
    pub(crate) first_damaged: Option<Key>,
    /// What it has omitted.
    pub(crate) losses: Vec<Loss>,
}

impl Walk {
    /// Visits the ids that tables have under these keys. A range of records also has the dirty
    /// ones.
    pub(crate) fn over(range: KeyRange) -> Walk {
        let has_dirty = range.start[0] == Section::Records as u8;
        Walk { has_dirty, rest: Some(range), ..Walk::listed() }
    }

    /// Visits the ids that are [added](Walk::add) to it.
    pub(crate) fn listed() -> Walk {
        Walk::default()
    }

    pub(crate) fn add(&mut self, placement: Placement, id: &str) {
        assert!(self.rest.is_none(), "a walk over a range has no list");
        self.listed.insert(SortKey::new(keys::record(placement, id)));
    }

    pub(crate) fn all() -> Walk {
        Walk::over(KeyRange::section(Section::Records))
    }

    /// Has it load more than the bases of its sessions.
    pub(crate) fn with(self, reach: Reach) -> Walk {
        Walk { reach, ..self }
    }

    pub(crate) fn in_steps_of(&mut self, records: usize) -> &mut Walk {
        self.records_per_step = Some(records);
        self
    }

    /// Has it omit the records that it cannot read, for work that needs none of them for another.
    pub(crate) fn past_damage(self) -> Walk {
        Walk { passes_damage: true, ..self }
    }

    /// A walk over what a complete one has omitted, if it has omitted anything.
    pub(crate) fn retry(self, placement: Placement) -> Option<Walk> {
        let mut walk = Walk::listed().with(self.reach).past_damage();
        for loss in &self.losses {
            let Some(id) = &loss.session else {
                let start = self.first_damaged?;
                let end = KeyRange::under(start[..1].into()).end;
                return Some(Walk::over(KeyRange { start, end, hash: None }).past_damage());
            };
            walk.add(placement, id.as_str());
        }
        (!walk.is_over()).then_some(walk)
    }

    /// The key from which it has yet to visit records, or has omitted some.
    pub(crate) fn first_unvisited(self) -> Option<Key> {
        self.first_damaged.or(self.rest.map(|rest| rest.start))
    }

    pub(crate) fn is_over(&self) -> bool {
        self.rest.is_none() && self.listed.is_empty()
    }

    /// Where a walk over a range continues.
    pub(crate) fn next_key(&self) -> Option<&Key> {
        self.rest.as_ref().map(|rest| &rest.start)
    }

    /// Whether a key of its range is still to come.
    pub(crate) fn is_before(&self, key: &[u8]) -> bool {
        self.rest.as_ref().is_some_and(|rest| rest.contains(key))
    }
}

impl Machine {
    /// Loads the next records of a walk, and returns their sessions. After an error the walk is
    /// where it was.
    pub(crate) fn walk(
        &mut self,
        source: &mut dyn PageSource,
        walk: &mut Walk,
    ) -> Result<Vec<Slot>, Unread> {
        let ids = self.walk_ids(source, walk)?;
        Ok(ids.iter().filter_map(|id| self.sessions.resident(id.as_str())).collect())
    }

    /// The same, but returns the ids, including those that have only receipts.
    pub(crate) fn walk_ids(
        &mut self,
        source: &mut dyn PageSource,
        walk: &mut Walk,
    ) -> Result<Vec<SessionId>, Unread> {
        let most = walk.records_per_step.unwrap_or(RECORDS_PER_STEP);
        let Some(rest) = walk.rest.clone() else {
            let next = walk.listed.iter().take(most);
            let ids: Vec<SessionId> = next.map(|key| keys::id_of(&key.to_bytes())).collect();
            self.load_step(source, walk, &ids, Vec::new())?;
            ids.iter().for_each(|_| drop(walk.listed.pop_first()));
            return Ok(ids);
        };
        let (part, pages) = self.residency.tables.readable_keys(source, &rest, most)?;
        let (mut found, mut end) = (part.items, part.next.unwrap_or_else(|| rest.end.clone()));
        if walk.has_dirty {
            let dirty = self.residency.changes.keys_from(&rest.start, most + 1);
            found.extend(dirty.into_iter().filter(|key| *key < end));
            found.sort_unstable();
            found.dedup();
        }
        if let Some(cut) = found.drain(most.min(found.len())..).next() {
            end = cut;
        }
        let ids: Vec<SessionId> = found.iter().map(|key| keys::id_of(key)).collect();
        if self.load_step(source, walk, &ids, pages)? {
            walk.first_damaged.get_or_insert_with(|| rest.start.clone());
        }
        walk.rest = (end < rest.end).then_some(KeyRange { start: end, ..rest });
        Ok(ids)
    }

    /// Loads the ids of a step, beside which some pages are damaged. Returns whether the walk has
    /// omitted anything.
    fn load_step(
        &mut self,
        source: &mut dyn PageSource,
        walk: &mut Walk,
        ids: &[SessionId],
        pages: Vec<TableDamage>,
    ) -> Result<bool, Unread> {
        let mut losses = Vec::new();
        let mut pass = |id: Option<&SessionId>, outcome| match outcome {
            Err(Unread::Damaged(damage)) if walk.passes_damage => {
                losses.push(Loss { session: id.cloned(), damage });
                Ok(())
            }
            outcome => outcome,
        };
        pages.into_iter().try_for_each(|page| pass(None, Err(Unread::Damaged(page))))?;
        all(ids.iter().map(|id| pass(Some(id), self.load_in_passing(source, id.as_str()))))?;
        // One family at a time, since the ids of a step often have the same. A family stays for the
        // next steps, unless the cache is full.
        for id in ids.iter().filter(|_| walk.reach == Reach::Family) {
            if self.sessions.resident(id.as_str()).is_some_and(|slot| self.lacks_forks(slot)) {
                pass(None, self.load_relatives(source, id.as_str(), Reach::Family).map(drop))?;
            }
        }
        let has_losses = !losses.is_empty();
        walk.losses.append(&mut losses);
        Ok(has_losses)
    }
}

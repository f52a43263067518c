//! Gives up the stored records of a group, since some cannot be read. The keys that those have left
//! in the tables are unknown, and so are their shares of the counts. A rebuild corrects both.

use model::doubling::HashRange;
use model::ids::SessionId;

use crate::state::ending::deletions::{Key, Record};
use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::tables::Superseded;
use crate::tables::keys::{self, KeyRange};

impl Machine {
    /// Has memory alone answer for the ids of a range, except those that a later group has taken.
    /// Each of its resident records must be replaced or removed before the next flush. No flush and
    /// no merge may be running.
    pub(crate) fn supersede(&mut self, range: HashRange) {
        let (divisions, placement) = (&self.divisions, self.divisions.placement);
        let (holder, doublings) = (divisions.nearest(range.group.0), divisions.most());
        let doublings = doublings.max(range.doublings);
        let parts =
            placement.parts(range, doublings).filter(|it| divisions.nearest(it.0) == holder);
        let parts: Vec<KeyRange> = parts
            .map(|group| KeyRange::records(placement, HashRange { group, doublings }))
            .collect();
        let is_within = |id: &SessionId| {
            let key = keys::record(placement, id.as_str());
            parts.iter().any(|part| part.contains(&key))
        };
        let resident = self.of_group(holder).filter(|slot| is_within(self.sessions.id(*slot)));
        for slot in resident.collect::<Vec<Slot>>() {
            self.sessions.get_mut(slot).lacks_forks = false;
        }
        self.sessions.forget_unloaded(is_within);
        let tables = self.residency.tables.files.len();
        let superseded = parts.into_iter().map(|range| Superseded { range, tables });
        self.residency.tables.superseded.extend(superseded);
        self.residency.is_superseding = true;
    }

    /// Has this node erase the sessions of a snapshot's receipts that are new to it. It cannot tell
    /// which of them it had among the superseded records.
    pub(crate) fn erase_unknown(&mut self, receipts: &[(Key, Record)]) {
        for (key, receipt) in receipts {
            if receipt.erased_at.is_some() && self.deletions.get(key).is_none() {
                self.unerased.add(key.1.clone());
            }
        }
    }
}

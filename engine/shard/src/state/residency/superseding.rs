//! Gives up the stored records of a group, since some cannot be read. The keys that those have left
//! in the tables are unknown, and so are their shares of the counts. A rebuild corrects both.

use model::doubling::HashRange;
use model::ids::SessionId;

use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::tables::Superseded;
use crate::tables::keys::{self, KeyRange};

impl Machine {
    /// Has memory alone answer for the ids of a range, except those that a later group has taken.
    /// Each of its resident records must be replaced or removed before the next flush. No flush and
    /// no merge may be running.
    pub(crate) fn supersede(&mut self, range: HashRange) {
        let (splits, placement) = (&self.splits, self.splits.placement);
        let (holder, doublings) = (splits.nearest(range.group.0), splits.most());
        let doublings = doublings.max(range.doublings);
        let parts = placement.parts(range, doublings).filter(|it| splits.nearest(it.0) == holder);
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

    /// The same for one id that is not in memory.
    pub(crate) fn supersede_record(&mut self, id: &SessionId) {
        let key = keys::record(self.splits.placement, id.as_str());
        let range = KeyRange { hash: None, ..KeyRange::only(key) };
        let tables = &mut self.residency.tables;
        tables.superseded.push(Superseded { range, tables: tables.files.len() });
        self.residency.is_superseding = true;
        self.sessions.forget_unloaded(|other| other == id);
    }
}

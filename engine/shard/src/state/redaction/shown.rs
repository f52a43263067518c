//! Finds the events of a session that none of its forks shows.

use model::ids::Seq;
use model::redaction::Ranges;

use crate::state::forks::Role;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

impl Machine {
    /// The part of some events of a session that no fork shows, and no fork of a fork.
    ///
    /// A session that is leaving counts as a reader until it is gone. So nothing is unshown in a
    /// tree without redactions, and the search ends with the first fork that shares most.
    pub(super) fn unshown(&self, slot: Slot, mut events: Ranges) -> Ranges {
        let forks = |slot| self.forks_of(slot).into_iter().flatten().rev();
        let mut path = vec![(Seq(u64::MAX), forks(slot))];
        while let Some((reach, siblings)) = path.last_mut() {
            let Some((first, _)) = events.iter().next() else { break };
            let Some((shared, place)) = siblings.next().filter(|(shared, _)| first <= *shared)
            else {
                path.pop();
                continue;
            };
            let (reach, fork) = (*shared.min(reach), self.sessions.get(*place));
            if fork.role() != Role::Keeper || self.forks_of(*place).is_none() {
                events = events.without(&events.within(Seq(1), reach).without(fork.redacted()));
            }
            path.push((reach, forks(*place)));
        }
        events
    }

    /// The keepers from which a session reads.
    pub(crate) fn keepers_before(&self, slot: Slot) -> Vec<Slot> {
        let bases = self.sessions.chain(slot).skip(1);
        bases.filter(|base| self.sessions.get(*base).role() == Role::Keeper).collect()
    }

    /// Redacts the events of keepers that no fork shows. That includes events of a keeper's base,
    /// since the keeper's objects in an archive repeat some of them.
    pub(crate) fn redact_unshown(&mut self, keepers: Vec<Slot>) {
        for slot in keepers {
            let needed = Ranges::of(Seq(1), self.needed_seq(slot).unwrap_or_default());
            let unshown = self.unshown(slot, needed.without(self.sessions.get(slot).redacted()));
            self.redact_now(slot, &unshown, 0);
        }
    }
}

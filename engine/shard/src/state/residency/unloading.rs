//! Takes idle records out of memory. A hand passes the slots in a circle, and unloads the sessions
//! that no request has used since it last came by.
//!
//! Dirty records stay, and so do the *pinned* ones: keepers, sessions that are being deleted, those
//! with an active run or unerased redactions, and the receipts of incomplete deletions. So do the
//! sessions that a tail, a read, a repair or an erasure holds, the bases of resident forks, and the
//! family of a keeper or of an ending session. The archiver's backlog of the groups that the node
//! leads stays up to a share of the budget.

use model::ids::SessionId;

use super::holds::HoldReason;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::tables::keys;

/// Whether a reader needs a record: by its id and its slot.
pub(crate) type IsNeeded<'a> = &'a dyn Fn(&SessionId, Option<Slot>) -> bool;

impl Machine {
    /// Moves the hand by one slot. Returns the slots that have become free.
    pub(crate) fn unload_next(&mut self, is_needed: IsNeeded<'_>) -> Vec<Slot> {
        let Some(hand) = (self.residency.hand + 1).checked_rem(self.sessions.slots()) else {
            return Vec::new();
        };
        self.residency.hand = hand;
        let slot = Slot::at(hand);
        match self.sessions.get_mut_if(slot) {
            Some(session) if session.is_used => {
                session.is_used = false;
                Vec::new()
            }
            Some(_) | None => self.unload_if_idle(slot, is_needed),
        }
    }

    /// Unloads an id's session or receipts, if they are idle. Returns the slots that are free then.
    pub(crate) fn unload_record(&mut self, id: &SessionId, is_needed: IsNeeded<'_>) -> Vec<Slot> {
        if let Some(slot) = self.sessions.resident(id.as_str()) {
            return self.unload_if_idle(slot, is_needed);
        }
        if self.is_record_idle(id, None, is_needed) {
            self.unload_receipts(id);
        }
        Vec::new()
    }

    /// Unloads a session and then its bases, each if it is idle and has no fork in memory. Returns
    /// their slots.
    fn unload_if_idle(&mut self, slot: Slot, is_needed: IsNeeded<'_>) -> Vec<Slot> {
        let (mut next, mut freed) = (self.sessions.living(slot).map(|_| slot), Vec::new());
        while let Some(slot) = next.filter(|slot| self.resident_forks(*slot).is_none())
            && self.is_idle(slot, is_needed)
        {
            next = self.sessions.base_of(slot);
            if next.is_some() && !self.lacks_forks(slot) {
                let root = self.sessions.root(slot);
                if self.residency.whole_trees.contains(&root) || self.needs_family(root, is_needed)
                {
                    self.residency.whole_trees.insert(root);
                    break;
                }
                self.sessions.get_mut(root).lacks_forks = true;
            }
            let id = self.sessions.id(slot).clone();
            self.keep_expiry_times(slot);
            self.unload_from_backlog(slot);
            self.unindex(slot);
            self.sessions.unlink(id.as_str());
            self.free(slot);
            self.unload_receipts(&id);
            self.sessions.note_unloaded(id);
            self.residency.unloaded += 1;
            freed.push(slot);
        }
        freed
    }

    /// Whether the shard may look at the forks of a tree without a request or an entry.
    fn needs_family(&self, root: Slot, is_needed: IsNeeded<'_>) -> bool {
        let mut members = vec![root];
        while let Some(slot) = members.pop() {
            let id = self.sessions.id(slot);
            let key = keys::record(self.splits.placement, id.as_str());
            let is_held = self.residency.holds.has(id, &key) || is_needed(id, None);
            if self.sessions.get(slot).is_ending() || is_held {
                return true;
            }
            members.extend(self.resident_forks(slot).into_iter().flatten().map(|(_, fork)| *fork));
        }
        false
    }

    fn is_idle(&mut self, slot: Slot, is_needed: IsNeeded<'_>) -> bool {
        let (id, session) = (self.sessions.id(slot), self.sessions.get(slot));
        let is_busy = session.is_used
            || self.residency.changes.has_changed(session)
            || session.hot.is_some()
            || !session.tails.is_empty()
            || (session.sharing().is_some()
                && self.residency.holds.get(HoldReason::Replacement(session.group)).is_some())
            || self.waits_for_archiver(slot);
        if is_busy || !self.is_record_idle(id, Some(slot), is_needed) {
            return false;
        }
        // Rewriting the record clears the flag, so the archiver skips it after a restart.
        if session.is_filed_unarchived && !self.may_be_unarchived(slot) {
            let id = id.clone();
            self.touch(id.as_str());
            return false;
        }
        true
    }

    fn is_record_idle(&self, id: &SessionId, slot: Option<Slot>, is_needed: IsNeeded<'_>) -> bool {
        let key = keys::record(self.splits.placement, id.as_str());
        let has_duties = self.has_duties(id, slot.map(|slot| self.sessions.get(slot)))
            && !slot.is_some_and(|slot| self.may_wait_on_disk(slot));
        !(self.residency.changes.has_touched(&key)
            || has_duties
            || self.unerased.has(id)
            || self.residency.holds.has(id, &key)
            || is_needed(id, slot))
    }

    /// Looks at some receipts, and unloads those of ids without a session. Returns whether it has
    /// unloaded any.
    pub(crate) fn unload_some_receipts(&mut self, most: usize, is_needed: IsNeeded<'_>) -> bool {
        let hand = self.residency.receipt_hand.take();
        let receipts = self.deletions.after(hand.as_ref()).take(most);
        let receipts: Vec<_> = receipts.map(|(key, _)| key.clone()).collect();
        let mut has_unloaded = false;
        for (_, id, _) in &receipts {
            if self.sessions.resident(id.as_str()).is_none()
                && self.is_record_idle(id, None, is_needed)
            {
                self.unload_receipts(id);
                has_unloaded = true;
            }
        }
        self.residency.receipt_hand = receipts.last().cloned();
        has_unloaded
    }

    fn unload_receipts(&mut self, id: &SessionId) {
        let receipts: Vec<_> = self.receipts(id).map(|(key, _)| key.clone()).collect();
        receipts.iter().for_each(|key| drop(self.deletions.remove(key)));
    }
}

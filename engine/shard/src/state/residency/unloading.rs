//! Takes idle records out of memory. A hand passes the slots in a circle, and unloads the sessions
//! that no request has used since it last came by.

use model::ids::SessionId;

use crate::state::machine::Machine;
use crate::state::sessions::Slot;
use crate::tables::keys;

/// Whether work outside the state machine needs a record: by its id, its key and its slot.
pub(crate) type IsNeeded<'a> = &'a dyn Fn(&SessionId, &[u8], Option<Slot>) -> bool;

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

    /// Unloads a session with all that share events with it, unless one of them must stay. Returns
    /// their slots.
    pub(crate) fn unload_if_idle(&mut self, slot: Slot, is_needed: IsNeeded<'_>) -> Vec<Slot> {
        if self.sessions.living(slot).is_none() || !self.is_idle(slot, is_needed) {
            return Vec::new();
        }
        let root = self.sessions.chain(slot).last().expect("a chain has its first session");
        let (mut family, mut next) = (vec![root], 0);
        while let Some(member) = family.get(next).copied() {
            if member != slot && !self.is_idle(member, is_needed) {
                return Vec::new();
            }
            family.extend(self.forks_of(member).into_iter().flatten().map(|(_, fork)| *fork));
            next += 1;
        }
        for member in family.iter().rev() {
            let id = self.sessions.id(*member).clone();
            self.unload_from_backlog(*member);
            self.unindex(*member);
            self.sessions.unlink(id.as_str());
            self.free(*member);
            self.unload_receipts(&id);
            self.sessions.note_unloaded(id);
            self.residency.unloaded += 1;
        }
        family
    }

    fn is_idle(&mut self, slot: Slot, is_needed: IsNeeded<'_>) -> bool {
        let (id, session) = (self.sessions.id(slot), self.sessions.get(slot));
        let is_busy = session.is_used
            || self.residency.changes.flushes < session.dirty_until
            || session.hot.is_some()
            || !session.tails.is_empty()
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
        let key = keys::record(self.divisions.placement, id.as_str());
        !(self.residency.changes.has(&key)
            || self.has_duties(id, slot.map(|slot| self.sessions.get(slot)))
            || self.unerased.has(id)
            || is_needed(id, &key, slot))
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

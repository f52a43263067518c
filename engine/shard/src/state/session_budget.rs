//! Counts what sessions hold in memory beside their events: ids, titles, metadata, runs, extents,
//! the tables that recognize retries, and the receipts of deleted sessions.
//!
//! The count follows the allocations, because an operator sizes a node by it. It depends on lengths
//! only, never on capacities, so a restart counts the same.

use model::command::Principal;
use model::limits::shares::Holder;

use crate::base::allocation::{allocated, allocated_for};
use crate::base::sort_key::SortKey;
use crate::state::extras::Extras;
use crate::state::index::Name;
use crate::state::index::activity_times::ACTIVITY_TIME_BYTES;
use crate::state::machine::Machine;
use crate::state::session::{Extent, Session};
use crate::state::sessions::{INDEX_ENTRY_BYTES, Slot};

/// About the memory of a dirty record without a session.
const RECORD_BYTES_MIN: u64 = 512;
/// Bytes of a session without the parts that can grow. The index by id and the index for lists
/// each hold a copy of the id.
pub(crate) fn fixed_bytes(id: &str) -> u64 {
    let slots = size_of::<Session>() + size_of::<Name>() + 2 * size_of::<Slot>();
    // The nodes of a tree are half full if the ids ascend.
    let indexed = 2 * INDEX_ENTRY_BYTES + SortKey::allocated_bytes(id.len());
    (slots + indexed + ACTIVITY_TIME_BYTES + allocated(id.len())) as u64
}

/// Bytes of a creator that is not the default.
pub(crate) fn creator_bytes(creator: Option<&Principal>) -> usize {
    creator.map_or(0, |Principal { tenant_id, id, kind }| {
        [size_of::<Principal>(), tenant_id.len(), id.len(), kind.len()].map(allocated).iter().sum()
    })
}

impl Session {
    /// Bytes of the parts that can grow, without the events.
    pub(crate) fn state_bytes(&self) -> usize {
        let title = self.title.as_ref().map_or(0, |title| title.len());
        let texts = allocated(title) + allocated(self.metadata.len());
        let tables = self.producers.held_bytes() + self.keys.held_bytes();
        let extents = allocated_for::<Extent>(self.extents.len());
        let extras = self.extras.as_ref().map_or(0, |extras| self.extras_bytes(extras));
        texts + creator_bytes(self.creator.as_deref()) + tables + extents + extras
    }

    /// A context is left out: it counts against the budget for events.
    fn extras_bytes(&self, extras: &Extras) -> usize {
        let runs = extras.runs.as_ref().map_or(0, |runs| runs.held_bytes());
        let stream = extras.stream.as_ref().map_or(0, |stream| stream.held_bytes());
        let ids = [self.base(), extras.forked_from.as_ref().map(|origin| &origin.session)];
        let ids: usize = ids.into_iter().flatten().map(|id| allocated(id.as_str().len())).sum();
        let sharing = self.sharing().map_or(0, size_of_val);
        let boxes = [size_of::<Extras>(), sharing, size_of_val(&*extras.archives)].map(allocated);
        let tables = extras.batches.held_bytes() + extras.epochs.held_bytes();
        let redactions = extras.redactions.as_ref().map_or(0, |it| it.held_bytes());
        boxes.iter().sum::<usize>() + tables + runs + stream + ids + redactions
    }
}

impl Machine {
    /// Bytes that count against the budget for sessions.
    pub(crate) fn budgeted_bytes(&self) -> u64 {
        self.session_bytes + self.deletions.held_bytes()
    }

    /// About the memory of one record.
    pub(crate) fn record_bytes(&self) -> u64 {
        let average = self.session_bytes / self.sessions.len().max(1) as u64;
        average.max(RECORD_BYTES_MIN)
    }

    /// Bytes of the fields that lists filter by or find a session by.
    pub(crate) fn searched_bytes(&self, slot: Slot) -> usize {
        self.sessions.get(slot).text_bytes() + self.sessions.key_bytes(slot)
    }

    /// Charges a session's bytes to its owner, whose tenant may have changed.
    pub(crate) fn charge_owner(&mut self, id: &str, slot: Slot) {
        let session = self.sessions.get_mut(slot);
        let bytes = fixed_bytes(id) + session.counted_bytes;
        self.owners.remove(session.holder, bytes);
        session.holder = session.creator.as_deref().map(Holder::of).unwrap_or_default();
        self.owners.add(session.holder, bytes);
    }

    /// Updates the counted bytes and the time of activity of a session that may have changed.
    pub(crate) fn recount(&mut self, slot: Slot) {
        self.sessions.note_time(slot);
        let key_bytes = self.sessions.key_bytes(slot);
        let session = self.sessions.get_mut(slot);
        let bytes = (session.state_bytes() + key_bytes) as u64;
        let before = std::mem::replace(&mut session.counted_bytes, bytes);
        if before != bytes {
            self.session_bytes = self.session_bytes - before + bytes;
            self.owners.add(session.holder, bytes);
            self.owners.remove(session.holder, before);
            if self.residency.changes.flushes < session.dirty_until {
                self.residency.changes.add_bytes(bytes.saturating_sub(before));
            }
        }
    }
}

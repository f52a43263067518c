//! Counts what sessions hold in memory beside their events: ids, titles, metadata, and the tables
//! that recognize retries.

use model::ids::SessionId;

use crate::state::index::list_keys::Keys;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;

/// Bytes that the allocator and the indexes need for one name or text.
pub(crate) const OVERHEAD: usize = 32;

/// Bytes of a session without title, metadata and tables. Its id is in one index, and in the keys
/// by which lists find it.
pub(crate) fn fixed_bytes(id: &str) -> u64 {
    let named = size_of::<SessionId>() + id.len() + OVERHEAD;
    (size_of::<Session>() + size_of::<Keys>() + 2 * named) as u64
}

impl Session {
    /// Bytes of the parts that can grow, without the events.
    pub(crate) fn state_bytes(&self) -> u64 {
        let extras = self.extras.as_ref().map_or(0, |extras| {
            let runs = extras.runs.as_ref().map_or(0, |runs| runs.held_bytes());
            let stream = extras.stream.as_ref().map_or(0, |stream| stream.held_bytes());
            let base = self.base().map_or(0, |base| base.as_str().len() + OVERHEAD);
            let sharing = self.sharing().map_or(0, size_of_val) + base;
            extras.batches.held_bytes() + extras.epochs.held_bytes() + runs + stream + sharing
        });
        (self.text_bytes() + self.producers.held_bytes() + self.keys.held_bytes() + extras) as u64
    }
}

impl Machine {
    /// Bytes of the fields that lists filter by or find a session by.
    pub(crate) fn searched_bytes(&self, slot: Slot) -> usize {
        self.sessions.get(slot).text_bytes() + self.sessions.key_bytes(slot)
    }

    /// Updates the counted bytes of a session that may have changed.
    pub(crate) fn recount(&mut self, slot: Slot) {
        let key_bytes = self.sessions.key_bytes(slot) as u64;
        let session = self.sessions.get_mut(slot);
        let bytes = session.state_bytes() + key_bytes;
        let before = std::mem::replace(&mut session.counted_bytes, bytes);
        self.session_bytes = self.session_bytes - before + bytes;
    }
}

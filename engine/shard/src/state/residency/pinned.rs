//! Loads the records that must be in memory: those under the pinned keys, and those of the ids that
//! the node has yet to erase. A start does that. If it meets damage, a cluster node continues from
//! there after it has healed.
//!
//! Until then, the shard may miss pending deletions and keepers, and redirects searches for forks.
//! It erases the deletions that it knows, to free room, but reports none. A step of a base's
//! deletion first loads the keepers of its hash slot, so that all replicas apply it alike.

use model::ids::SessionId;

use super::loading::Reach;
use crate::state::machine::Machine;
use crate::tables::keys::{self, KeyRange};
use crate::tables::{PageSource, Unread};

const IDS_PER_SLICE: usize = 16;

/// Where the loading continues.
#[derive(Debug, Clone)]
pub(crate) enum PinnedCursor {
    Keys(KeyRange),
    UnerasedAfter(Option<SessionId>),
}

impl Machine {
    /// Whether memory may lack some pending deletions and redactions, active runs or keepers.
    pub(crate) fn lacks_pinned(&self) -> bool {
        self.residency.pinned_cursor.is_some()
    }

    /// Loads the next slice.
    pub(crate) fn load_pinned(&mut self, source: &mut dyn PageSource) -> Result<(), Unread> {
        self.residency.pinned_cursor = match self.residency.pinned_cursor.clone() {
            None => None,
            Some(PinnedCursor::Keys(range)) => {
                let rest = self.load_first_pinned(source, range)?;
                Some(rest.map_or(PinnedCursor::UnerasedAfter(None), PinnedCursor::Keys))
            }
            Some(PinnedCursor::UnerasedAfter(last)) => {
                let ids = self.unerased.after(last.as_ref()).take(IDS_PER_SLICE);
                let mut ids: Vec<SessionId> = ids.cloned().collect();
                self.load_all(source, ids.iter().map(SessionId::as_str), Reach::Family)?;
                ids.pop().map(|last| PinnedCursor::UnerasedAfter(Some(last)))
            }
        };
        if !self.lacks_pinned() {
            self.residency.unread_unerased.clear();
        }
        Ok(())
    }

    /// Loads the readable ids that the node has yet to erase, and notes the others.
    pub(crate) fn load_readable_unerased(&mut self, source: &mut dyn PageSource) {
        for id in Vec::from_iter(self.unerased.after(None).cloned()) {
            if self.load(source, id.as_str(), Reach::Family).is_err() {
                self.residency.unread_unerased.insert(id);
            }
        }
    }

    /// Loads the keepers of an id's hash slot. A deletion may wait for one outside its family.
    pub(super) fn load_keepers_beside(
        &mut self,
        source: &mut dyn PageSource,
        id: &str,
    ) -> Result<(), Unread> {
        let placement = self.splits.placement;
        let mut rest = self.lacks_pinned().then(|| KeyRange::pinned_beside(placement, id));
        while let Some(range) = rest {
            rest = self.load_first_pinned(source, range)?;
        }
        Ok(())
    }

    /// Returns the rest of the range.
    fn load_first_pinned(
        &mut self,
        source: &mut dyn PageSource,
        range: KeyRange,
    ) -> Result<Option<KeyRange>, Unread> {
        let part = self.residency.tables.keys(source, &range, IDS_PER_SLICE)?;
        for id in part.items.iter().map(|key| keys::id_of(key)) {
            if !self.leave_if_expired(source, &id) {
                self.load(source, id.as_str(), Reach::Family)?;
            }
        }
        Ok(part.next.map(|start| KeyRange { start, ..range }))
    }
}

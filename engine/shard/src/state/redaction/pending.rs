//! Finds the sessions with pending ranges. The index follows from the sessions.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::{ArchiveId, GroupId};
use raft::Index;

use super::PendingText;
use crate::state::forks::{Role, remove_from};
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;

type ByEntry = BTreeMap<(GroupId, Index), BTreeSet<Slot>>;

/// Sessions by the entries that released their pending ranges.
#[derive(Debug, Default)]
pub(crate) struct PendingTexts {
    all: ByEntry,
    /// The keepers among them.
    keepers: ByEntry,
}

impl PendingTexts {
    pub(crate) fn add(&mut self, slot: Slot, session: &Session) {
        for text in session.pending_texts() {
            self.all.entry((session.group, text.index)).or_default().insert(slot);
            if session.role() == Role::Keeper {
                self.keepers.entry((session.group, text.index)).or_default().insert(slot);
            }
        }
    }

    pub(crate) fn remove(&mut self, slot: Slot, session: &Session) {
        for text in session.pending_texts() {
            remove_from(&mut self.all, &(session.group, text.index), &slot);
            remove_from(&mut self.keepers, &(session.group, text.index), &slot);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The number of entries that have released pending ranges.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn groups(&self) -> Vec<GroupId> {
        let from = |group| Some(self.all.range((GroupId(group), Index(0))..).next()?.0.0);
        std::iter::successors(from(0), |group| from(group.0 + 1)).collect()
    }

    /// The entries of a group from one on, each with its sessions.
    pub(crate) fn of(
        &self,
        group: GroupId,
        from: Index,
    ) -> impl Iterator<Item = (Index, &BTreeSet<Slot>)> {
        of_group(&self.all, group, from)
    }
}

fn of_group(
    entries: &ByEntry,
    group: GroupId,
    from: Index,
) -> impl Iterator<Item = (Index, &BTreeSet<Slot>)> {
    let range = entries.range((group, from)..=(group, Index(u64::MAX)));
    range.map(|((_, index), slots)| (*index, slots))
}

impl Session {
    /// The archives that may have text which was released up to an entry.
    pub(crate) fn archives_with_text(&self, index: Index) -> Vec<ArchiveId> {
        let mut archives = self.archives();
        archives
            .retain(|archive| !self.redactions().is_some_and(|it| it.is_clean(*archive, index)));
        archives
    }
}

impl Machine {
    /// A session's pending ranges, to change what is not replicated. `None` if it is gone.
    pub(crate) fn pending_texts_mut(
        &mut self,
        slot: Slot,
        born: u64,
    ) -> Option<impl Iterator<Item = &mut PendingText>> {
        let session = self.sessions.get_mut_if(slot).filter(|it| it.born == born)?;
        let redactions = session.extras.as_mut().and_then(|extras| extras.redactions.as_mut());
        Some(redactions.into_iter().flat_map(|redactions| &mut redactions.pending))
    }

    /// The first entry of a group that released text of a keeper which an archive may still hold.
    pub(crate) fn first_keeper_text_in(&self, group: GroupId, archive: ArchiveId) -> Option<Index> {
        let is_there = |(index, slots): &(Index, &BTreeSet<Slot>)| {
            let mut texts = slots.iter().flat_map(|slot| self.sessions.get(*slot).pending_texts());
            texts.any(|it| it.index == *index && it.in_archive.emptied != Some(archive))
        };
        Some(of_group(&self.pending_texts.keepers, group, Index(0)).find(is_there)?.0)
    }

    /// The groups with deletions or redactions of which something may be left.
    pub(crate) fn erasing_groups(&self) -> BTreeSet<GroupId> {
        self.deletions.pending_groups().into_iter().chain(self.pending_texts.groups()).collect()
    }
}

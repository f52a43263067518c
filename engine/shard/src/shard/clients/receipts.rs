//! What the receipts of deletions and redactions wait for, as the leader of a group knows it.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::MemberId;
use model::ending::Holder;
use model::ids::{ArchiveId, GroupId, SessionId};
use model::redaction::Receipt;
use raft::{Index, NodeId};

use crate::shard::{GroupSlot, Shard};
use crate::state::ending::deletions::Record;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

impl Shard {
    /// Deletions and redactions that are not complete. Those of groups that have left this node do
    /// not count: it never learns their end.
    pub(crate) fn deletions_pending(&self) -> usize {
        let Machine { deletions, pending_texts, forks, sessions, .. } = &self.machine;
        let is_hosted =
            |group| self.groups[self.slot_of(group)].is_hosted(self.options.cluster.own);
        let left = deletions.pending_groups().into_iter().filter(|group| !is_hosted(*group));
        let left = left.flat_map(|group| deletions.pending_of(group, Index(0))).count();
        let begun = forks.leaving.iter().filter(|slot| is_hosted(sessions.get(**slot).group));
        let texts_left = pending_texts.groups().into_iter().filter(|group| !is_hosted(*group));
        let texts_left = texts_left.flat_map(|group| pending_texts.of(group, Index(0))).count();
        deletions.pending_count() + pending_texts.len() - left - texts_left + begun.count()
    }

    /// The pending deletions and redactions of each group that has some and is hosted here.
    pub fn deletions_by_group(&self) -> BTreeMap<GroupId, usize> {
        let Machine { deletions, pending_texts, forks, sessions, .. } = &self.machine;
        let mut counts = deletions.pending_counts.clone();
        for group in pending_texts.groups() {
            *counts.entry(group).or_default() += pending_texts.of(group, Index(0)).count();
        }
        for slot in &forks.leaving {
            *counts.entry(sessions.get(*slot).group).or_default() += 1;
        }

        let own = self.options.cluster.own;
        counts.retain(|group, _| self.groups[self.slot_of(*group)].is_hosted(own));
        counts
    }

    /// What holds a session that has ended, and whose erasure has not begun.
    pub(crate) fn holders_of_ended(&self, slot: GroupSlot, id: &SessionId) -> Vec<Holder> {
        let sessions = &self.machine.sessions;
        let archives = sessions.find(id.as_str()).map(|it| sessions.get(it).archives());
        self.holders_of_entry(slot, Index(u64::MAX), &archives.unwrap_or_default(), None)
    }

    /// What may still hold a part of a deleted session, as the leader of its group knows it.
    pub(crate) fn holders(&self, slot: GroupSlot, record: &Record) -> Vec<Holder> {
        if record.erased_at.is_some() {
            return Vec::new();
        }
        self.holders_of_entry(slot, record.index, &record.archives, record.in_archive.emptied)
    }

    /// The receipt for all redactions of a session, as the leader of its group knows it.
    pub(crate) fn redaction_receipt(&self, slot: Slot) -> Receipt {
        let session = self.machine.sessions.get(slot);
        let redactions = session.redactions();
        let is_pending = redactions.is_some_and(|it| it.erased_at.is_none());
        Receipt {
            session: self.machine.sessions.id(slot).clone(),
            creator: session.creator(),
            created_at: session.created_at,
            ranges: session.redacted().clone(),
            pending: redactions.map(|it| it.unerased()).unwrap_or_default(),
            redacted_at: redactions.map(|it| it.redacted_at),
            erased_at: redactions.and_then(|it| it.erased_at),
            waiting_for: if is_pending { self.holders_of_text(slot) } else { Vec::new() },
        }
    }

    fn holders_of_text(&self, slot: Slot) -> Vec<Holder> {
        let session = self.machine.sessions.get(slot);
        let is_begun = !session.holds_text() && !self.machine.bases_are_erasing(slot);
        let newest = session.pending_texts().last().filter(|_| is_begun);
        let index = newest.map_or(Index(u64::MAX), |it| it.index);
        let emptied = newest.and_then(|it| it.in_archive.emptied);
        let archives = session.archives_with_text(index);
        self.holders_of_entry(self.slot_of(session.group), index, &archives, emptied)
    }

    /// The members and archives that may still hold what an entry has deleted or redacted.
    pub(crate) fn holders_of_entry(
        &self,
        slot: GroupSlot,
        index: Index,
        archives: &[ArchiveId],
        emptied: Option<ArchiveId>,
    ) -> Vec<Holder> {
        let (group, machine, own) = (&self.groups[slot], &self.machine, self.options.cluster.own);
        let holds = |it: &NodeId| machine.unerased.erased_at_member(group.id, *it, own) < index;
        let members = group.node.membership().members();
        let nodes = members.filter(holds).map(|member| Holder::Node(MemberId(member.0)));
        let is_absent = |it: &ArchiveId| machine.is_absent(*it, &self.options.lost_archives);
        let mut archives: BTreeSet<_> = archives.iter().copied().filter(is_absent).collect();
        let present =
            machine.present_archive().filter(|it| archives.is_empty() || emptied != Some(*it));
        archives.extend(present);
        nodes.chain(archives.into_iter().map(Holder::Archive)).collect()
    }
}

//! What the receipts of deletions and redactions wait for, as the leader of a group knows it.

use std::collections::BTreeSet;

use model::cluster::MemberId;
use model::ending::Holder;
use model::ids::{ArchiveId, GroupId, SessionId};
use model::redaction::Receipt;
use raft::{Index, NodeId};

use crate::shard::Shard;
use crate::state::ending::deletions::Record;
use crate::state::forks::Role;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;

impl Shard {
    /// The entry up to which nothing is left of deleted sessions at a member.
    pub(crate) fn erased_at_member(&self, group: GroupId, member: NodeId) -> Index {
        let known = if member == self.options.cluster.own {
            self.machine.unerased.erased_up_to(group)
        } else {
            self.machine.unerased.reported_by(member, group)
        };
        known.unwrap_or(Index(0))
    }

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

    /// The archives that a deletion waits for, and that this node does not use.
    pub(crate) fn absent_archives(&self, record: &Record) -> impl Iterator<Item = ArchiveId> {
        record.archives.iter().copied().filter(|it| self.is_absent(*it))
    }

    /// What holds a session that has ended, and whose erasure has not begun.
    pub(crate) fn holders_of_ended(&self, slot: usize, id: &SessionId) -> Vec<Holder> {
        let members = self.groups[slot].node.membership().members();
        let sessions = &self.machine.sessions;
        let archives = sessions.find(id.as_str()).map(|it| sessions.get(it).archives());
        let absent = archives.into_iter().flatten().filter(|it| self.is_absent(*it));
        let archives: BTreeSet<ArchiveId> = absent.chain(self.present_archive()).collect();
        let nodes = members.map(|member| Holder::Node(MemberId(member.0)));
        nodes.chain(archives.into_iter().map(Holder::Archive)).collect()
    }

    /// What may still hold a part of a deleted session, as the leader of its group knows it.
    pub(crate) fn holders(&self, slot: usize, record: &Record) -> Vec<Holder> {
        if record.erased_at.is_some() {
            return Vec::new();
        }
        let group = self.groups[slot].id;
        let members = self.groups[slot].node.membership().members();
        let holds = |member: &NodeId| self.erased_at_member(group, *member) < record.index;
        let nodes = members.filter(holds).map(|member| Holder::Node(MemberId(member.0)));
        let mut archives: BTreeSet<ArchiveId> = self.absent_archives(record).collect();
        let is_named =
            |it: &ArchiveId| archives.is_empty() || record.in_archive.emptied != Some(*it);
        let present = self.present_archive().filter(is_named);
        archives.extend(present);
        nodes.chain(archives.into_iter().map(Holder::Archive)).collect()
    }

    /// Whether a session reads from one that may hold its text and is about to lose it.
    pub(crate) fn bases_are_erasing(&self, slot: Slot) -> bool {
        self.machine.sessions.chain(slot).skip(1).any(|base| {
            let session = self.machine.sessions.get(base);
            self.machine.forks.leaving.contains(&base)
                || (session.role() == Role::Keeper && !session.pending_texts().is_empty())
        })
    }

    /// The archives that this node does not use, and that may have text up to an entry.
    pub(crate) fn absent_with_text(
        &self,
        session: &Session,
        index: Index,
    ) -> impl Iterator<Item = ArchiveId> {
        let mut archives = session.archives();
        archives.retain(|archive| {
            self.is_absent(*archive)
                && !session.redactions().is_some_and(|it| it.is_clean(*archive, index))
        });
        archives.into_iter()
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
        let is_begun = !session.holds_text() && !self.bases_are_erasing(slot);
        let newest = session.pending_texts().last().filter(|_| is_begun);
        let index = newest.map_or(Index(u64::MAX), |it| it.index);
        let members = self.groups[self.slot_of(session.group)].node.membership().members();
        let holds = |member: &NodeId| self.erased_at_member(session.group, *member) < index;
        let nodes = members.filter(holds).map(|member| Holder::Node(MemberId(member.0)));
        let mut archives: BTreeSet<ArchiveId> = self.absent_with_text(session, index).collect();
        let emptied = newest.and_then(|it| it.in_archive.emptied);
        let present =
            self.present_archive().filter(|it| archives.is_empty() || emptied != Some(*it));
        archives.extend(present);
        nodes.chain(archives.into_iter().map(Holder::Archive)).collect()
    }
}

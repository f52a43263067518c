//! The keys under which tables find a record, beside its own. They follow from the record alone.

use std::collections::BTreeSet;

use model::ids::{ArchiveId, GroupId, Micros, SessionId};

use crate::state::ending::deletions::{Key as ReceiptKey, RECEIPT_RETENTION, Record};
use crate::state::forks::Role;
use crate::state::index::list_keys::Keys;
use crate::state::machine::Machine;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;
use crate::tables::keys::{Head, Section};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Filing {
    /// Whether the id has a session or a receipt.
    pub(crate) exists: bool,
    pub(crate) is_pinned: bool,
    pub(crate) is_unarchived: bool,
    pub(crate) due: Option<Micros>,
    pub(crate) base: Option<SessionId>,
    pub(crate) lists: Box<[u32]>,
    pub(crate) last_at: Micros,
    /// The archives that alone hold some of its events.
    pub(crate) archives: Box<[ArchiveId]>,
}

impl Filing {
    pub(crate) fn of<'a>(
        session: Option<&Session>,
        receipts: impl Iterator<Item = &'a Record>,
    ) -> Filing {
        let mut receipts = receipts.peekable();
        let exists = session.is_some() || receipts.peek().is_some();
        let (is_pinned, due) = duties(session, receipts);
        let extents = session.iter().flat_map(|session| &session.extents);
        let archives: BTreeSet<ArchiveId> = extents.filter_map(Extent::archive).collect();
        Filing {
            exists,
            is_pinned,
            is_unarchived: session.is_some_and(|session| session.is_filed_unarchived),
            due,
            base: session.and_then(Session::base).cloned(),
            lists: session.map(Keys::in_tables).unwrap_or_default(),
            last_at: session.map_or(Micros(0), |session| session.last_at),
            archives: archives.into_iter().collect(),
        }
    }

    /// The heads of a record's keys, ascending, without the key under its base.
    pub(crate) fn heads(&self, record: &[u8]) -> Vec<Head> {
        let mut all = Vec::with_capacity(2 * self.lists.len() + usize::from(self.is_unarchived));
        all.extend(self.is_pinned.then(|| Head::moved(record, Section::Pinned)));
        all.extend(self.is_unarchived.then(|| Head::moved(record, Section::Unarchived)));
        all.extend(self.due.map(Head::due));
        all.extend(self.lists.iter().map(|list| Head::by_id(*list)));
        all.extend(self.lists.iter().map(|list| Head::recent(*list, self.last_at)));
        all
    }
}

impl Session {
    /// Whether the shard acts on it without a request.
    fn is_pinned(&self) -> bool {
        self.active_run().is_some() || self.is_ending()
    }

    /// Whether it, or some of its text, is about to be erased or is kept only for forks.
    pub(super) fn is_ending(&self) -> bool {
        self.role() != Role::Shown
            || self.is_expired()
            || self.holds_text()
            || !self.pending_texts().is_empty()
            || self.sharing().is_some_and(|sharing| sharing.keeper.is_some())
    }
}

impl Machine {
    /// The group under which memory has an id's receipts.
    pub(crate) fn group_of_receipts(&self, id: &SessionId) -> GroupId {
        self.splits.nearest(self.splits.placement.hash_slot(id.as_str()))
    }

    pub(crate) fn receipts(&self, id: &SessionId) -> impl Iterator<Item = (&ReceiptKey, &Record)> {
        let group = (!self.deletions.is_empty()).then(|| self.group_of_receipts(id));
        group.map(|group| self.deletions.of(group, id)).into_iter().flatten()
    }

    /// Whether a resident record must stay because of its own state.
    pub(super) fn has_duties(&self, id: &SessionId, session: Option<&Session>) -> bool {
        let (is_pinned, due) = duties(session, self.receipts(id).map(|it| it.1));
        is_pinned || due.is_some_and(|due| due < self.residency.horizon)
    }

    /// The filing of a resident record, whose session has a slot if it exists.
    pub(super) fn filing(&self, id: &SessionId, slot: Option<Slot>) -> Filing {
        Filing::of(slot.map(|slot| self.sessions.get(slot)), self.receipts(id).map(|it| it.1))
    }
}

/// Whether a record must be in memory, and when it must be loaded otherwise.
pub(super) fn duties<'a>(
    session: Option<&Session>,
    receipts: impl Iterator<Item = &'a Record>,
) -> (bool, Option<Micros>) {
    let mut is_pinned = session.is_some_and(Session::is_pinned);
    let mut due = session.and_then(Session::expires_at);
    for receipt in receipts {
        is_pinned |= receipt.erased_at.is_none();
        let end = receipt.erased_at.map(|at| at.saturating_add(RECEIPT_RETENTION));
        due = due.into_iter().chain(end).min();
    }
    (is_pinned, due)
}

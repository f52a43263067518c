//! Checks that lists omit no session. Another node may know later changes, so the checker compares
//! a list only with what the same process has shown before.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{List, Reply, Visibility};
use model::ids::{Placement, SessionId};
use shard::effect::Ticket;

/// The lists of one process.
#[derive(Debug, Default)]
pub(crate) struct ListChecker {
    /// The sessions that the process has shown, and that no client ever deletes.
    shown: BTreeSet<SessionId>,
    /// For each running list of all sessions, those that were shown before it arrived.
    expected: BTreeMap<Ticket, BTreeSet<SessionId>>,
}

impl ListChecker {
    pub(crate) fn note_shown(&mut self, session: &SessionId) {
        self.shown.insert(session.clone());
    }

    pub(crate) fn note_list(&mut self, ticket: Ticket, list: &List) {
        if *list == (List { limit: list.limit, visibility: Visibility::All, ..List::default() }) {
            self.expected.insert(ticket, self.shown.clone());
        }
    }

    /// A session that the response to a list should have, and lacks.
    pub(crate) fn omitted(
        &mut self,
        ticket: Ticket,
        reply: &Reply,
        placement: Placement,
    ) -> Option<SessionId> {
        let expected = self.expected.remove(&ticket)?;
        let Reply::Sessions { rows, more, groups } = reply else { return None };

        expected.into_iter().find(|session| {
            let is_on_page = !more || rows.last().is_some_and(|last| *session < last.id);
            is_on_page
                && groups.contains(placement, placement.hash_slot(session.as_str()))
                && rows.iter().all(|row| row.id != *session)
        })
    }
}

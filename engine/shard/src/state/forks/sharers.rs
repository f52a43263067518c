//! Finds the sessions that share events of a session, also after it or a fork between them was
//! deleted.
//!
//! A keeper takes the place of a deleted session among the bases, so the path from a session to its
//! last forks stays whole. The id of a keeper begins with a mark of the session whose events it
//! has. The keepers of 0.2.0 have no mark, so they are not found this way.

use std::collections::VecDeque;

use model::api::{Reply, SessionRow};
use model::doubling::RangeSet;
use model::fork::KEEPER_PREFIX;
use model::ids::{Micros, SessionId};
use model::life::Life;
use model::limits::PAGE_BYTES_MAX;

use crate::state::forks::Role;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

/// The last character of a mark. The rest of a keeper's id does not have it.
const MARK_END: char = '.';

impl Machine {
    /// The rows of the sessions that show events which a session stores or stored, bases first.
    /// Expired sessions are included. The rows have no title and no metadata.
    pub(crate) fn sharers(&self, life: &Life) -> Reply {
        let sessions = &self.sessions;
        let own = sessions.find(life.session.as_str());
        let own = own.filter(|slot| sessions.get(*slot).created_at == life.created_at);
        let mark = mark(&life.session, life.created_at);
        let keepers = sessions.after(Some(&mark));
        let keepers = keepers.take_while(|(id, _)| id.as_str().starts_with(&mark));
        let mut bases: VecDeque<Slot> = own.into_iter().chain(keepers.map(|it| it.1)).collect();
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(base) = bases.pop_front() {
            for (_, slot) in self.forks_of(base).into_iter().flatten() {
                bases.push_back(*slot);
                let fork = sessions.get(*slot);
                if fork.role() != Role::Shown {
                    continue;
                }
                let row = fork.row(sessions.id(*slot).as_str());
                let row = SessionRow { title: None, metadata: "{}".into(), run: None, ..row };
                bytes += row.bytes();
                if PAGE_BYTES_MAX < bytes {
                    return Reply::Sessions { rows, more: true, groups: RangeSet::default() };
                }
                rows.push(row);
            }
        }
        Reply::Sessions { rows, more: false, groups: RangeSet::default() }
    }

    /// Whether a keeper with events of a living session is about to lose some of them.
    pub(crate) fn keepers_are_erasing(&self, slot: Slot) -> bool {
        let session = self.sessions.get(slot);
        if session.sharing().is_none() || session.role() != Role::Shown {
            return false;
        }
        let mark = self.keeper_mark(slot);
        let keepers = self.sessions.after(Some(&mark));
        let mut keepers = keepers.take_while(|(id, _)| id.as_str().starts_with(&mark));
        self.deletions.has_pending_keeper(session.group, &mark)
            || keepers.any(|(_, keeper)| {
                self.forks.leaving.contains(&keeper)
                    || !self.sessions.get(keeper).pending_texts().is_empty()
            })
    }

    /// Whether a session reads from one that may hold its text and is about to lose it.
    pub(crate) fn bases_are_erasing(&self, slot: Slot) -> bool {
        self.sessions.chain(slot).skip(1).any(|base| {
            let session = self.sessions.get(base);
            self.forks.leaving.contains(&base)
                || (session.role() == Role::Keeper && !session.pending_texts().is_empty())
        })
    }

    /// The beginning of the id for a session's keeper. The keeper of a keeper inherits its mark.
    pub(crate) fn keeper_mark(&self, slot: Slot) -> String {
        let id = self.sessions.id(slot);
        let rest = id.as_str().strip_prefix(KEEPER_PREFIX);
        match rest.and_then(|rest| rest.rsplit_once(MARK_END)) {
            Some((inherited, _)) => format!("{KEEPER_PREFIX}{inherited}{MARK_END}"),
            None => mark(id, self.sessions.get(slot).created_at),
        }
    }
}

/// Has a checksum in place of the id, since a keeper outlasts the receipt of the deletion.
fn mark(session: &SessionId, created_at: Micros) -> String {
    let crc = crc32fast::hash(session.as_str().as_bytes());
    format!("{KEEPER_PREFIX}{}-{crc:08x}{MARK_END}", created_at.0)
}

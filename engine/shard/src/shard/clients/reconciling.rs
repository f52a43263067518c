//! The shard's part in a comparison with the archive: it lists what the archive must hold, and
//! holds back what the archive may have a newer state of.

use model::api::{Follow, Reply};
use model::command::Command;
use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Now, Seq, SessionId};
use model::intent::INTENT_SESSION;
use model::life::Life;
use model::reconcile::{Cursor, Hold, Inventory, Reconcile, Reliance};
use model::request::{Query, Request, What};

use crate::effect::Ticket;
use crate::shard::Shard;
use crate::state::residency::walk::Walk;
use crate::state::sessions::Slot;
use crate::state::unarchived::left_to_others;
use crate::tables::Unread;
use crate::tables::keys::{KeyRange, Section};

/// The comparison takes one step at a time, but any deletion may look for damage.
const WAITING_STEPS_MAX: usize = 256;
const UNCOMPARED: &str = "the node started on a copy, and has yet to compare it with the archive";
const BEHIND: &str = "the archive is newer than the node; an operator must restore from it";
const DOUBLED: &str = "the groups were doubled during the search; start it again";

impl Shard {
    /// Holds all sessions back, until [`Reconcile::Hold`] says otherwise.
    pub fn hold_back(&mut self) {
        self.queries.hold = Hold::All;
        self.queries.summarizing.withdraw();
    }

    /// The refusal of a request that must wait for the comparison.
    pub(super) fn refusal_until_compared(&self, request: &Request) -> Option<Refusal> {
        if !matches!(self.queries.hold, Hold::All) {
            return None;
        }
        let shows_no_event = match &request.what {
            What::Do(command) => matches!(command, Command::Delete(_) | Command::Redact(_)),
            What::See(query) => matches!(
                query,
                Query::Reconcile(_)
                    | Query::Record(..)
                    | Query::Deletion(..)
                    | Query::Groups(_)
                    | Query::Term(_)
                    | Query::Attempt(..)
            ),
        };
        let is_free = shows_no_event || request.session().is_some_and(is_never_archived);
        (!is_free).then(|| Refusal::because(Code::ArchiveReadUnavailable, UNCOMPARED))
    }

    pub(super) fn is_tail_held_back(&self, what: &Follow) -> bool {
        matches!(self.queries.hold, Hold::All)
            && match what {
                Follow::Events(open) | Follow::Confirmed(open) => !is_never_archived(&open.session),
                Follow::Delegated(_) | Follow::Changes(_) | Follow::ConfirmedChanges(_) => false,
            }
    }

    /// The refusal of a command that would begin a second history. Its session is loaded.
    pub(super) fn refusal_while_behind(&self, request: &Request) -> Option<Refusal> {
        if matches!(&self.queries.hold, Hold::Sessions(tips) if tips.is_empty()) {
            return None;
        }
        let What::Do(command) = &request.what else { return None };
        let is_free = match command {
            Command::Restore(_) | Command::Delete(_) => true,
            // A restore on a node of 0.7.0 asks with this command whether a session is complete.
            Command::Import(part) => self.machine.is_complete(&part.session),
            // The notice is an event.
            Command::Redact(redact) => redact.notice.is_none(),
            _ => command.marks_archived(),
        };
        (!is_free && self.is_behind_archive(request.session()?))
            .then(|| Refusal::because(Code::ArchiveReadUnavailable, BEHIND))
    }

    /// Whether the archive may have a newer state of an id that is loaded.
    pub(super) fn is_behind_archive(&self, id: &SessionId) -> bool {
        let Hold::Sessions(tips) = &self.queries.hold else { return !is_never_archived(id) };
        let Ok(place) = tips.binary_search_by(|tip| tip.session.cmp(id)) else { return false };
        let sessions = &self.machine.sessions;
        let found = sessions.find(id.as_str()).map(|slot| sessions.get(slot));
        found.is_none_or(|it| tips[place].is_ahead_of(it.last_seq, it.updated_at))
    }

    /// Answers a step, or keeps it while it waits for the disk.
    pub(super) fn reconcile(&mut self, ticket: Ticket, step: Reconcile, now: Now) {
        if WAITING_STEPS_MAX <= self.queries.inventories.len() {
            return self.refuse(ticket, Code::EventStoreBackpressure);
        }
        let page = match &step {
            Reconcile::Hold(hold) => {
                self.queries.hold = hold.clone();
                self.queries.summarizing.withdraw();
                Ok(Inventory::default())
            }
            Reconcile::Inventory(archive, cursor) => self.inventory(*archive, cursor),
            Reconcile::Contexts(search) if !self.has_in_one_group(search.range) => {
                let refusal = Refusal::because(Code::RaftUnavailable, DOUBLED);
                return self.turn.replies.push((ticket, refusal.into()));
            }
            Reconcile::Contexts(search) => self
                .search_contexts(search)
                .map(|contexts| Inventory { contexts, ..Inventory::default() }),
            Reconcile::Damaged(id, remedy) => {
                match self.discard_damaged(id, remedy.as_ref(), now) {
                    Ok(true) => Ok(Inventory::default()),
                    Ok(false) => Err(Unread::Pending),
                    Err(refusal) => return self.turn.replies.push((ticket, refusal.into())),
                }
            }
        };
        let reply = match page {
            Ok(page) => Reply::Inventory(Box::new(page)),
            Err(Unread::Pending) => return self.queries.inventories.push((ticket, step)),
            Err(Unread::Damaged(damage)) => {
                Refusal::because(Code::ArchiveReadUnavailable, damage.to_string()).into()
            }
        };
        self.turn.replies.push((ticket, reply));
    }

    /// Receipts leave memory like sessions, so both kinds of page walk the records.
    fn inventory(&mut self, archive: ArchiveId, cursor: &Cursor) -> Result<Inventory, Unread> {
        let (Cursor::Deletions(from) | Cursor::Sessions(from)) = cursor;
        let all = KeyRange::section(Section::Records);
        let start = from.clone().unwrap_or(all.start);
        // A damaged table has its own report, and must not keep other sessions from the archive.
        let mut walk = Walk::over(KeyRange { start, ..all }).past_damage();
        let ids = self.machine.walk_ids(&mut self.pages, &mut walk)?;
        walk.first_damaged = None;
        let (next, mut page) = (walk.first_unvisited(), Inventory::default());
        if let Cursor::Deletions(_) = cursor {
            let receipts = ids.iter().flat_map(|id| self.machine.receipts(id));
            page.deletions = receipts.map(|(key, it)| (it.life(key), it.deleted_at)).collect();
            page.next = next.map(|key| Cursor::Deletions(Some(key)));
        } else {
            let slots = ids.iter().filter_map(|id| self.machine.sessions.resident(id.as_str()));
            page.sessions = slots.filter_map(|slot| self.reliance(slot, archive)).collect();
            page.next = next.map(|key| Cursor::Sessions(Some(key)));
        }
        Ok(page)
    }

    fn reliance(&self, slot: Slot, archive: ArchiveId) -> Option<Reliance> {
        let sessions = &self.machine.sessions;
        let (id, session) = (sessions.id(slot), sessions.get(slot));
        let extents = session.extents.iter().enumerate();
        let evicted = extents.filter(|(_, extent)| extent.archive() == Some(archive));
        let evicted = evicted.map(|(place, it)| (it.first, Seq(session.end_of(place).0 - 1)));
        // Archive 0 stands for events of deleted sessions.
        let is_absent = |it: &ArchiveId| {
            it.0 != 0 && *it != archive && !self.options.lost_archives.contains(it)
        };
        let reliance = Reliance {
            life: Life { session: id.clone(), created_at: session.created_at },
            is_marked: session.is_marked_in(archive),
            evicted: evicted.collect(),
            local_after: left_to_others(sessions, slot, ArchiveId(0)),
            absent: session.extents.iter().filter_map(|it| it.archive()).find(is_absent),
        };
        let relies =
            reliance.is_marked || Seq(0) < reliance.local_after || !session.redacted().is_empty();
        (relies && session.is_owed_to_archive()).then_some(reliance)
    }
}

fn is_never_archived(id: &SessionId) -> bool {
    id.as_str() == INTENT_SESSION
}

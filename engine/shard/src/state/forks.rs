//! Forks that share events. A fork stores only its own events, and reads the earlier ones from its
//! *base*.
//!
//! ```text
//!  chat     1 ... 17 18 ... 40
//!  fork            ` 18 ... 25 26 ... 31      shared: 17, base: chat
//!  fork of it                ` 26 ...         shared: 25, base: fork
//! ```
//!
//! So every block, in memory, on disk or in a snapshot, belongs to one session, and storage knows
//! nothing of forks. [`crate::state::forks::keepers`] says what happens when a base is deleted.

pub(crate) mod keepers;
mod sharers;

use std::collections::{BTreeMap, BTreeSet};

use model::command::Create;
use model::error::Code;
use model::fork::ForkOrigin;
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::limits::{FORK_DEPTH_MAX, FORKS_SHARING_MAX};

use crate::state::machine::{Applied, Machine};
use crate::state::session::Session;
use crate::state::sessions::{Sessions, Slot};

/// A session's id and the life of that id.
pub(crate) type Life = (SessionId, u64);

/// The replicated state of a fork, of a keeper, or of a deleted session that shares events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sharing {
    /// The session stores no event up to this one.
    pub(crate) shared: Seq,
    /// The session that stores the event `shared`. A deleted session gives it up when no fork reads
    /// through it.
    pub(crate) base: Option<Life>,
    /// Names the tree of forks: when its first session was created. Two trees may have one number.
    pub(crate) tree: u64,
    pub(crate) role: Role,
    /// The keeper that is being filled with this session's events.
    pub(crate) keeper: Option<SessionId>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Role {
    /// Clients see the session.
    #[default]
    Shown,
    /// It was deleted at this time, and waits for keepers.
    Deleted(Micros),
    Keeper,
}

/// An index over [`Sharing`]. It follows from the sessions, in whatever order they were loaded.
#[derive(Debug, Default)]
pub(crate) struct Forks {
    /// The sessions that have each base, by the last event that they share.
    by_base: BTreeMap<Life, BTreeSet<(Seq, Slot)>>,
    /// Sessions that their forks must leave: deleted ones, keepers with events that no fork shows,
    /// and sessions that hold [redacted](crate::state::redaction) text.
    pub(crate) leaving: BTreeSet<Slot>,
    /// The keepers among them, by their trees.
    pub(crate) leaving_keepers: BTreeMap<u64, BTreeSet<Slot>>,
}

/// The session that stores an event for a reader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) id: &'a SessionId,
    pub(crate) session: &'a Session,
    /// The last of its events that are the reader's too.
    pub(crate) last: Seq,
}

impl Session {
    pub(crate) fn sharing(&self) -> Option<&Sharing> {
        self.extras.as_ref()?.sharing.as_deref()
    }

    /// The last event that another session stores for this one; 0 if it shares none.
    pub fn shared_seq(&self) -> Seq {
        self.sharing().map_or(Seq(0), |sharing| sharing.shared)
    }

    /// The session that stores that event.
    pub fn base(&self) -> Option<&SessionId> {
        Some(&self.sharing()?.base.as_ref()?.0)
    }

    pub(crate) fn role(&self) -> Role {
        self.sharing().map_or(Role::Shown, |sharing| sharing.role)
    }

    pub(crate) fn tree(&self) -> u64 {
        self.sharing().map_or(self.created_at.0, |sharing| sharing.tree)
    }
}

impl Sessions {
    /// A session, its base, the base of that, and so on.
    pub(crate) fn chain(&self, slot: Slot) -> impl Iterator<Item = Slot> {
        let mut last: Option<Slot> = None;
        std::iter::from_fn(move || {
            last = Some(last.map_or(Some(slot), |last| self.base_of(last))?);
            last
        })
    }

    /// The last session of that chain.
    pub(crate) fn root(&self, slot: Slot) -> Slot {
        self.chain(slot).last().expect("a chain has its first session")
    }

    pub(crate) fn base_of(&self, slot: Slot) -> Option<Slot> {
        let (id, life) = self.get(slot).sharing()?.base.as_ref()?;
        self.resident(id.as_str()).filter(|base| self.get(*base).life == *life)
    }
}

impl Machine {
    pub(crate) fn fork(&mut self, group: GroupId, create: Create, origin: &ForkOrigin) -> Applied {
        let is_origin = |slot: &Slot| {
            let session = self.sessions.get(*slot);
            (session.group, session.created_at) == (group, origin.created_at)
        };
        let Some(parent) = self.find(origin.session.as_str(), None).filter(is_origin) else {
            return Code::SessionNotFound.into();
        };
        let stores_last = |slot: &Slot| self.sessions.get(*slot).shared_seq() < origin.seq;
        let base = self.sessions.chain(parent).find(stores_last);
        let is_full = |base| {
            FORK_DEPTH_MAX < self.sessions.chain(base).count()
                || self.forks_of(base).is_some_and(|forks| FORKS_SHARING_MAX <= forks.len())
        };
        let (source, parent) = (parent, self.sessions.get(parent));
        if parent.is_importing() || parent.last_seq < origin.seq || base.is_some_and(is_full) {
            return Code::InvalidParameter.into();
        }
        assert!(base.is_some() || origin.seq == Seq(0), "a session stores each event of a fork");
        let (last_at, tree, shared) = (parent.last_at, parent.tree(), origin.seq);
        let id = create.session.clone();
        let outcome = self.create_empty(group, create);
        let Applied::Session(slot) = outcome else { return outcome };
        let session = self.change(id.as_str(), slot);
        (session.last_seq, session.last_at) = (shared, session.last_at.max(last_at));
        if let Some(base) = base {
            let base = Some(self.life_of(base));
            self.change_sharing(slot, |it| {
                *it = Sharing { shared, base, tree, ..Sharing::default() }
            });
        }
        self.inherit_redactions(slot, source);
        self.note_events(id.as_str(), slot);
        outcome
    }

    /// Where a reader of a session finds an event. `None` while this replica catches up from a
    /// snapshot, and has a fork without the events of its base.
    pub(crate) fn source(&self, slot: Slot, seq: Seq) -> Option<Source<'_>> {
        let own = self.sessions.get(slot);
        let mut last = own.last_seq;
        if own.shared_seq() < seq {
            return Some(Source { id: self.sessions.id(slot), session: own, last });
        }
        for place in self.sessions.chain(slot) {
            let session = self.sessions.get(place);
            if seq <= session.shared_seq() {
                last = session.shared_seq();
                continue;
            }
            // A snapshot names archive 0 for events that were deleted before they could be fetched.
            let is_left_out = place != slot
                && session.block_of(seq).is_some_and(|(it, _)| it.archive() == Some(ArchiveId(0)));
            let source = Source { id: self.sessions.id(place), session, last };
            return (last <= session.last_seq && !is_left_out).then_some(source);
        }
        None
    }

    pub(crate) fn life_of(&self, slot: Slot) -> Life {
        (self.sessions.id(slot).clone(), self.sessions.get(slot).life)
    }

    /// The sessions whose base this one is, if there are any. Its whole family must be loaded.
    pub(crate) fn forks_of(&self, slot: Slot) -> Option<&BTreeSet<(Seq, Slot)>> {
        assert!(!self.lacks_forks(slot), "all forks of {} are loaded", self.sessions.id(slot));
        self.resident_forks(slot)
    }

    /// Whether some sessions of its tree may be only on disk.
    pub(crate) fn lacks_forks(&self, slot: Slot) -> bool {
        self.sessions.get(self.sessions.root(slot)).lacks_forks
    }

    pub(crate) fn resident_forks(&self, slot: Slot) -> Option<&BTreeSet<(Seq, Slot)>> {
        self.forks.by_base.get(&self.life_of(slot))
    }

    /// The last event of a session that forks show.
    pub(crate) fn needed_seq(&self, slot: Slot) -> Option<Seq> {
        Some(self.forks_of(slot)?.last()?.0)
    }

    /// Changes what a session shares, and the index with it.
    pub(crate) fn change_sharing(&mut self, slot: Slot, change: impl FnOnce(&mut Sharing)) {
        self.unindex_sharing(slot);
        let id = self.sessions.id(slot).clone();
        let session = self.change(id.as_str(), slot);
        let first = Sharing { tree: session.tree(), ..Sharing::default() };
        change(session.extras_mut().sharing.get_or_insert_with(|| Box::new(first)));
        self.index_sharing(slot);
        self.recount(slot);
    }

    pub(crate) fn index_sharing(&mut self, slot: Slot) {
        let Some(sharing) = self.sessions.get(slot).sharing() else { return };
        if let Some(base) = &sharing.base {
            self.forks.by_base.entry(base.clone()).or_default().insert((sharing.shared, slot));
        }
        for slot in [Some(slot), self.sessions.base_of(slot)].into_iter().flatten() {
            self.set_leaving(slot, self.must_leave(slot));
        }
    }

    pub(crate) fn unindex_sharing(&mut self, slot: Slot) {
        let Some(sharing) = self.sessions.get(slot).sharing() else { return };
        if let Some(base) = &sharing.base {
            remove_from(&mut self.forks.by_base, base, &(sharing.shared, slot));
        }
        self.set_leaving(slot, false);
        if let Some(base) = self.sessions.base_of(slot) {
            self.set_leaving(base, self.must_leave(base));
        }
    }

    fn must_leave(&self, slot: Slot) -> bool {
        let session = self.sessions.get(slot);
        match session.role() {
            Role::Shown => session.holds_text(),
            Role::Deleted(_) => true,
            Role::Keeper => {
                !session.is_importing() && self.needed_seq(slot) < Some(session.last_seq)
            }
        }
    }

    fn set_leaving(&mut self, slot: Slot, leaves: bool) {
        let (session, forks) = (self.sessions.get(slot), &mut self.forks);
        if !leaves {
            forks.leaving.remove(&slot);
            return remove_from(&mut forks.leaving_keepers, &session.tree(), &slot);
        }
        forks.leaving.insert(slot);
        if session.role() == Role::Keeper {
            forks.leaving_keepers.entry(session.tree()).or_default().insert(slot);
        }
    }
}

/// Removes a value from the set of a key, and the set if that is empty then.
pub(crate) fn remove_from<K: Ord, V: Ord>(sets: &mut BTreeMap<K, BTreeSet<V>>, key: &K, value: &V) {
    if sets.get_mut(key).is_some_and(|set| set.remove(value) && set.is_empty()) {
        sets.remove(key);
    }
}

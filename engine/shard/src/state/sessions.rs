//! All sessions of a shard: an index by id, an index for the filters of lists, and slots that never
//! move.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::hint::black_box;
use std::ops::{Bound, Range, RangeInclusive};

use model::ids::{Micros, SessionId};

use crate::base::slab::Slab;
pub(crate) use crate::base::slab::Slot;
use crate::base::sort_key::SortKey;
use crate::state::index::activity_times::ActivityTimes;
use crate::state::index::list_keys::{Key, Keys, ListFilter, Shown, Wanted};
use crate::state::index::{KeyIndex, Name};
use crate::state::session::Session;
use crate::tables::unflushed_keys::UnflushedKeys;

#[derive(Debug, Clone, Copy)]
struct Entry {
    slot: Slot,
    shown: Shown,
}

/// Whether a lookup of an unloaded session fails. Only tests can afford to remember all such ids.
const CHECKS_LOADS: bool = cfg!(any(test, debug_assertions));

pub(crate) const INDEX_ENTRY_BYTES: usize = size_of::<SortKey>() + size_of::<Entry>();

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    index: BTreeMap<SortKey, Entry>,
    recent: Recent,
    /// The id that the last failed search was for. A creation looks its id up several times.
    absent: RefCell<String>,
    slab: Slab<Session>,
    names: Slab<Name>,
    keys: KeyIndex,
    pub(crate) unflushed_keys: UnflushedKeys,
    times: ActivityTimes,
    /// The session that was last returned for a change. Only its time can be unknown.
    changed: Option<Slot>,
    indexed: Indexed,
    /// Deleted sessions that still have their slots, since a running flush or snapshot may need
    /// their former state.
    gone: BTreeSet<Slot>,
    /// Sessions that were ever inserted.
    born: u64,
    /// The sessions that this process has unloaded, if [`CHECKS_LOADS`].
    unloaded: BTreeSet<SessionId>,
}

/// The slots of sessions that were found lately, by a hash of their ids. A search of the index
/// misses the CPU's cache on several levels, and each append needs several searches.
/// Each slot has its hash beside it, so a lookup of another id reads no session's name.
#[derive(Debug)]
struct Recent(Box<[RecentPlace]>);

const RECENT_PLACES: usize = 8 * 1024;

type RecentPlace = Cell<Option<(u32, Slot)>>;

impl Default for Recent {
    fn default() -> Recent {
        Recent(vec![Cell::new(None); RECENT_PLACES].into())
    }
}

impl Recent {
    /// The place of an id, and its hash.
    fn place(&self, id: &str) -> (&RecentPlace, u32) {
        let mix = |hash: u64, word: u64| {
            (hash.rotate_left(32) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        // Ids mostly differ at their ends. A collision only costs a search.
        let hash = match id.as_bytes().first_chunk() {
            Some(first) => {
                let words = id.as_bytes().as_rchunks().1.iter().rev().take(3).chain([first]);
                words.map(|word| u64::from_le_bytes(*word)).fold(0, mix)
            }
            None => id.bytes().map(u64::from).fold(0, mix),
        };
        let hash = (mix(hash, 0) >> 32) as u32;
        (&self.0[hash as usize % RECENT_PLACES], hash)
    }
}

/// Which sessions are in the index for lists.
#[derive(Debug, Default)]
enum Indexed {
    #[default]
    All,
    /// Those up to an id, or none yet. The others are added in the order of their ids. To find a
    /// position for every key of each new session would take many times as long.
    UpTo(Option<SessionId>),
}

impl Indexed {
    fn has(&self, id: &str) -> bool {
        match self {
            Indexed::All => true,
            Indexed::UpTo(last) => last.as_ref().is_some_and(|last| id <= last.as_str()),
        }
    }
}

/// A session that may match a list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub(crate) id: &'a SessionId,
    pub(crate) slot: Slot,
    /// Whether it must be checked. If not, it surely does not match.
    pub(crate) may_be: bool,
}

impl Sessions {
    pub(crate) fn len(&self) -> usize {
        self.index.len()
    }

    /// The session with an id. The caller must have loaded the id.
    pub(crate) fn find(&self, id: &str) -> Option<Slot> {
        assert!(
            !(CHECKS_LOADS && self.unloaded.contains(id)),
            "session {id:?} is looked up without a load"
        );
        self.resident(id)
    }

    /// Notes that a session is only on disk now.
    pub(crate) fn note_unloaded(&mut self, id: SessionId) {
        if CHECKS_LOADS {
            self.unloaded.insert(id);
        }
    }

    /// Notes that some ids are no longer on disk.
    pub(crate) fn forget_unloaded(&mut self, is_gone: impl Fn(&SessionId) -> bool) {
        self.unloaded.retain(|id| !is_gone(id));
    }

    /// The session with an id, if it is in memory.
    pub(crate) fn resident(&self, id: &str) -> Option<Slot> {
        if *self.absent.borrow() == id {
            return None;
        }
        let (place, hash) = self.recent.place(id);
        if place.get().is_none_or(|(known, slot)| known != hash || self.id(slot).as_str() != id) {
            place.set(Some((hash, self.search(id)?)));
        }
        place.get().map(|(_, slot)| slot)
    }

    /// Brings sessions and their texts into the CPU's cache. Nothing waits for a read of these
    /// loops, so their misses overlap. A slot may be free by now.
    pub(crate) fn prefetch(&self, slots: impl Iterator<Item = Slot>) {
        let sessions: Vec<&Session> = slots.filter_map(|slot| self.slab.get_if(slot)).collect();
        let ends = |text: &str| black_box((text.bytes().next(), text.bytes().next_back()));
        for session in &sessions {
            black_box((session.extents.len(), session.last_seq, session.hidden));
            black_box((session.title.as_deref().map(ends), ends(&session.metadata)));
        }
        for creator in sessions.iter().filter_map(|session| session.creator.as_deref()) {
            black_box([&creator.tenant_id, &creator.id, &creator.kind].map(|text| ends(text)));
        }
    }

    fn search(&self, id: &str) -> Option<Slot> {
        let found = self.index.get(&SortKey::new(id)).map(|entry| entry.slot);
        if found.is_none() {
            id.clone_into(&mut self.absent.borrow_mut());
        }
        found
    }

    /// Prepares for many new sessions: they are added to the index by [`Sessions::index_some`].
    pub(crate) fn index_later(&mut self) {
        assert!(self.index.is_empty(), "only the first sessions wait");
        self.indexed = Indexed::UpTo(None);
    }

    /// Whether the index for lists is complete. Until then lists visit all sessions.
    pub(crate) fn are_indexed(&self) -> bool {
        matches!(self.indexed, Indexed::All)
    }

    /// Adds the next sessions to the index, about `most`. Each of their keys counts as one.
    pub(crate) fn index_some(&mut self, most: usize) {
        let Indexed::UpTo(last) = &self.indexed else { return };
        let (mut pairs, mut passed, mut next) = (Vec::new(), 0, None);
        for (id, slot) in self.after(last.as_ref().map(SessionId::as_str)) {
            pairs.extend(self.names.get(slot).keys.indexed().map(|key| (key, slot)));
            passed += 1;
            if most <= passed + pairs.len() {
                next = Some(id.clone());
                break;
            }
        }
        self.keys.extend(pairs);
        self.indexed = next.map_or(Indexed::All, |last| Indexed::UpTo(Some(last)));
    }

    /// Adds a session with a new id. Lists find it in memory by `keys`.
    pub(crate) fn insert(&mut self, id: SessionId, mut session: Session, keys: Keys) -> Slot {
        self.unloaded.remove(&id);
        self.absent.get_mut().clear();
        self.born += 1;
        session.born = self.born;
        let (shown, last_at) = (Shown::of(&session), session.last_at);
        let slot = self.slab.push(session);
        self.times.insert(slot, last_at);
        let (key, is_indexed) = (SortKey::new(id.as_str()), self.indexed.has(id.as_str()));
        keys.indexed().for_each(|key| self.unflushed_keys.insert(key));
        let named = self.names.push(Name { id, keys });
        assert!(named == slot, "both know the same sessions");
        if is_indexed {
            for key in self.names.get(slot).keys.indexed() {
                self.keys.insert((key, slot), &self.names);
            }
        }
        let before = self.index.insert(key, Entry { slot, shown });
        assert!(before.is_none(), "the id is new");
        slot
    }

    /// Removes a session by its id. It keeps its slot until [`Sessions::free`].
    pub(crate) fn unlink(&mut self, id: &str) -> Slot {
        let Entry { slot, .. } =
            self.index.remove(&SortKey::new(id)).expect("the session is there");
        self.recent.place(id).0.set(None);
        if self.indexed.has(id) {
            let keys: Vec<Key> = self.names.get(slot).keys.indexed().collect();
            keys.into_iter().for_each(|key| self.keys.remove((key, slot), &self.names));
        }
        self.times.remove(slot);
        self.gone.insert(slot);
        slot
    }

    /// Whether the session in a slot is deleted.
    pub(crate) fn is_gone(&self, slot: Slot) -> bool {
        self.gone.contains(&slot)
    }

    /// The slots of deleted sessions.
    pub(crate) fn gone(&self) -> impl Iterator<Item = Slot> {
        self.gone.iter().copied()
    }

    /// Frees the slot of a deleted session.
    pub(crate) fn free(&mut self, slot: Slot) -> (SessionId, Session) {
        assert!(self.gone.remove(&slot), "a session is deleted before its slot is freed");
        (self.names.remove(slot).id, self.slab.remove(slot))
    }

    /// Whether this session still has its slot, and was not deleted.
    pub(crate) fn is_there(&self, id: &SessionId, slot: Slot, born: u64) -> bool {
        self.resident(id.as_str()) == Some(slot) && self.get(slot).born == born
    }

    /// Updates the index for a session. Must be called when a field that lists filter by has
    /// changed.
    pub(crate) fn mark(&mut self, id: &str) {
        if let Some(slot) = self.update_keys(id) {
            self.names.get(slot).keys.indexed().for_each(|key| self.unflushed_keys.insert(key));
        }
    }

    /// Adds a loaded session to the index before it changes. The tables have all its keys.
    pub(crate) fn index_loaded(&mut self, id: &str) {
        self.update_keys(id);
    }

    /// Returns the session's slot if its keys have changed.
    fn update_keys(&mut self, id: &str) -> Option<Slot> {
        let entry = self.index.get_mut(&SortKey::new(id)).expect("the session is there");
        let (slot, session) = (entry.slot, self.slab.get(entry.slot));
        entry.shown = Shown::of(session);
        let keys = Keys::of(session);
        if self.names.get(slot).keys == keys {
            return None;
        }
        let before = std::mem::take(&mut self.names.get_mut(slot).keys);
        if self.indexed.has(id) {
            for key in before.indexed().filter(|key| !keys.is_indexed(*key)) {
                self.keys.remove((key, slot), &self.names);
            }
            for key in keys.indexed().filter(|key| !before.is_indexed(*key)) {
                self.keys.insert((key, slot), &self.names);
            }
        }
        self.names.get_mut(slot).keys = keys;
        Some(slot)
    }

    pub(crate) fn get(&self, slot: Slot) -> &Session {
        self.slab.get(slot)
    }

    pub(crate) fn get_mut(&mut self, slot: Slot) -> &mut Session {
        self.slab.get_mut(slot)
    }

    /// Returns a session for a change that may include its time of activity. Lists by activity
    /// check the session until [`Sessions::note_time`] is called, or another session changes.
    pub(crate) fn change(&mut self, slot: Slot) -> &mut Session {
        if let Some(before) = self.changed.replace(slot)
            && let Some(session) = self.slab.get_if(before)
        {
            self.times.update(before, Some(session.last_at));
        }
        self.times.update(slot, None);
        self.slab.get_mut(slot)
    }

    /// Records a session's time of activity after a change.
    pub(crate) fn note_time(&mut self, slot: Slot) {
        self.times.update(slot, Some(self.slab.get(slot).last_at));
        self.changed.take_if(|changed| *changed == slot);
    }

    /// The number of sessions that have ever entered memory.
    pub(crate) fn inserted(&self) -> u64 {
        self.born
    }

    /// The number of slots, including the free ones.
    pub(crate) fn slots(&self) -> usize {
        self.slab.slots()
    }

    /// The session in a slot, unless the slot is free or the session is deleted.
    pub(crate) fn living(&self, slot: Slot) -> Option<&Session> {
        self.slab.get_if(slot).filter(|_| !self.is_gone(slot))
    }

    /// The session in a slot, if there is one.
    pub(super) fn get_mut_if(&mut self, slot: Slot) -> Option<&mut Session> {
        self.slab.get_mut_if(slot)
    }

    pub(crate) fn id(&self, slot: Slot) -> &SessionId {
        &self.names.get(slot).id
    }

    /// Bytes that the index for lists uses for a session.
    pub(crate) fn key_bytes(&self, slot: Slot) -> usize {
        self.names.get(slot).keys.held_bytes()
    }

    /// Sessions in byte order of their ids, after `cursor` or from the first.
    pub(crate) fn after(&self, cursor: Option<&str>) -> impl Iterator<Item = (&SessionId, Slot)> {
        self.entries_after(cursor).map(|(id, entry)| (id, entry.slot))
    }

    fn entries_after<'a>(
        &'a self,
        cursor: Option<&str>,
    ) -> impl Iterator<Item = (&'a SessionId, &'a Entry)> + use<'a> {
        let start = cursor.map(SortKey::new).map_or(Bound::Unbounded, Bound::Excluded);
        self.index.range((start, Bound::Unbounded)).map(|(_, entry)| (self.id(entry.slot), entry))
    }

    /// The sessions that a list must check, in byte order of their ids, after `cursor` or from the
    /// first. These are the sessions that meet the list's rarest condition, or all if no condition
    /// has a key.
    pub(crate) fn candidates<'a>(
        &'a self,
        query: &'a ListFilter,
        cursor: Option<&str>,
    ) -> Box<dyn Iterator<Item = Candidate<'a>> + 'a> {
        let Some(rarest) = query.wanted().iter().min_by_key(|wanted| self.count(wanted)) else {
            let candidate = move |(id, entry): (&'a SessionId, &'a Entry)| {
                let may_be = query.shows(entry.shown);
                Candidate { id, slot: entry.slot, may_be }
            };
            return Box::new(self.entries_after(cursor).map(candidate));
        };
        let candidate = |slot| {
            let name = self.names.get(slot);
            Candidate { id: &name.id, slot, may_be: query.admits(&name.keys) }
        };
        if !self.are_indexed() {
            return Box::new(
                self.entries_after(cursor).map(move |(_, entry)| candidate(entry.slot)),
            );
        }
        let found = self.keys.with_any(&rarest.found_by, cursor, &self.names);
        Box::new(found.map(candidate))
    }

    /// Whether [`Sessions::candidates`] would return so many that passing all slots is faster.
    pub(crate) fn has_many_candidates(&self, query: &ListFilter) -> bool {
        /// Checking a candidate takes about as long as passing this many slots whose keys differ.
        const SLOTS_PER_CANDIDATE: usize = 8;
        let is_common = |wanted| self.slots() <= self.count(wanted) * SLOTS_PER_CANDIDATE;
        !self.are_indexed() || query.wanted().iter().all(is_common)
    }

    /// The session in the last of some slots that may have been last active within a range.
    pub(crate) fn last_active_within(
        &self,
        query: &ListFilter,
        slots: Range<usize>,
        times: RangeInclusive<Micros>,
    ) -> Option<Candidate<'_>> {
        let slot = self.times.last_within(slots, &times)?;
        let name = self.names.get(slot);
        let may_be = query.admits(&name.keys) && query.shows(Shown::of(self.get(slot)));
        Some(Candidate { id: &name.id, slot, may_be })
    }

    /// About how many sessions meet a condition.
    fn count(&self, wanted: &Wanted) -> usize {
        wanted.found_by.iter().map(|key| self.keys.count(*key)).sum()
    }
}

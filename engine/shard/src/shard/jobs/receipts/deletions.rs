//! The leader's part in a deletion: it empties the archives, and completes the receipt.
//!
//! 1. At once, the archive gets a deletion mark and removes the session's objects. The id's next
//!    life is archived after that. This step needs protocol 5.
//! 2. Once all members have erased the session, the archive is emptied again: the
//!    archiver of a deposed leader could have written an object anew.
//! 3. The group records that nothing is left. If an earlier archive has a part of the session, it
//!    records only that the present one is empty. The steps are repeated when the earlier archive
//!    is configured again.

use std::collections::{BTreeMap, BTreeSet};

use model::archived::LivesInArchive;
use model::command::Command;
use model::ending::{ErasedSession, MarkErased};
use model::ids::{ArchiveId, GroupId, Micros, Now};
use model::limits::ERASURES_IN_ARCHIVE;
use raft::{Index, Term};

use super::{SOON_MICROS, VISITED_PER_CHECK};
use crate::effect::Forget;
use crate::shard::Shard;
use crate::shard::disk::archiver::ARCHIVER_REQUESTS;
use crate::shard::jobs::Notice;
use crate::state::ending::deletions::{Key, Record};
use crate::state::forks::Role;
use crate::state::sessions::Slot;

/// The pause before removals that have failed are requested again.
const RETRY_MICROS: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct DeletionSteps {
    /// Requests to the archiver, by their numbers.
    requests: BTreeMap<u64, (ArchiveId, Request)>,
    /// How many of them belong to the first step.
    removing: usize,
    /// The deletions that the others are for.
    emptying: BTreeSet<Key>,
    /// Deletions whose second step is done, until the next check records that.
    emptied: BTreeSet<Key>,
    groups: BTreeMap<GroupId, Cursors>,
    /// Deleted sessions that wait for keepers and have their mark, by their `born`.
    marked: BTreeMap<Slot, (u64, ArchiveId)>,
    search_at: u64,
}

#[derive(Debug)]
enum Request {
    Mark(Slot),
    Objects(Key),
    All(Key),
}

/// Where a leader continues among the pending deletions of a group. A million may be pending, and
/// some wait for long.
#[derive(Debug)]
struct Cursors {
    /// The leadership and the archive for which they hold.
    since: (Term, Option<ArchiveId>),
    removal: Index,
    /// When the first step begins again, since a removal has failed.
    retry_at: Option<u64>,
    completion: Index,
    /// An archive that is not configured, and that a deletion waits for.
    absent: Option<(ArchiveId, Key)>,
}

impl DeletionSteps {
    /// Forgets the progress of a group, since some of its deletions go to another group. The
    /// leaders begin again.
    pub(super) fn forget_requests(&mut self, group: GroupId) {
        self.emptied.retain(|key| key.0 != group);
        self.groups.remove(&group);
    }

    fn cursors(&mut self, shard: &Shard, group: GroupId) -> &mut Cursors {
        let since =
            (shard.groups[shard.slot_of(group)].node.status().term, shard.present_archive());
        let first = Index(0);
        let new =
            || Cursors { since, removal: first, retry_at: None, completion: first, absent: None };
        let cursors = self.groups.entry(group).or_insert_with(new);
        if cursors.since != since {
            *cursors = new();
        }
        cursors
    }

    /// Requests the first step for new deletions of the groups that this node leads.
    pub(super) fn request_removals(&mut self, shard: &mut Shard, now: Now) {
        if !shard.machine.deletions.has_pending()
            || now.monotonic < self.search_at
            || shard.machine.lacks_pinned()
        {
            return;
        }
        let Some(archive) = shard.present_archive() else { return };
        self.search_at = now.monotonic + SOON_MICROS;
        for group in shard.machine.deletions.pending_groups() {
            if shard.groups[shard.slot_of(group)].is_serving() {
                self.remove_objects(shard, group, archive, now);
            }
        }
    }

    fn remove_objects(&mut self, shard: &mut Shard, group: GroupId, archive: ArchiveId, now: Now) {
        let mut next = self.cursors(shard, group).removal;
        for _ in 0..VISITED_PER_CHECK {
            if ARCHIVER_REQUESTS <= self.removing {
                break;
            }
            let deletions = &shard.machine.deletions;
            let first = deletions.pending_of(group, next).next();
            let Some((index, key)) = first.map(|(index, key)| (index, key.clone())) else {
                if self.cursors(shard, group).retry_at.take_if(|at| *at <= now.monotonic).is_some()
                {
                    next = Index(0);
                }
                break;
            };
            next = index.next();
            let record = deletions.get(&key).expect("what is pending is there");
            if record.in_archive.removed != Some(archive)
                && let Some(deleted_at) = mark_time(shard, &key, record)
            {
                let what = Forget::Objects { archive, deleted_at };
                let number = shard.request_forget(record.life(&key), what);
                self.requests.insert(number, (archive, Request::Objects(key)));
                self.removing += 1;
            }
        }
        self.cursors(shard, group).removal = next;
    }

    /// Requests the marks of deleted sessions whose events are still being copied for forks.
    pub(super) fn mark_leaving(&mut self, shard: &mut Shard) {
        let Some(archive) = shard.present_archive() else { return };
        let (leaving, sessions) = (&shard.machine.forks.leaving, &shard.machine.sessions);
        let marked = &mut self.marked;
        marked.retain(|slot, it| {
            leaving.contains(slot) && *it == (sessions.get(*slot).born, archive)
        });
        let due = leaving.iter().filter_map(|slot| {
            let session = sessions.get(*slot);
            let Role::Deleted(deleted_at) = session.role() else { return None };
            let is_due = !self.marked.contains_key(slot)
                && shard.groups[shard.slot_of(session.group)].is_serving();
            is_due.then_some((*slot, deleted_at))
        });
        let room = ARCHIVER_REQUESTS.saturating_sub(self.removing);
        for (slot, deleted_at) in due.take(room).collect::<Vec<_>>() {
            let (id, session) = (shard.machine.sessions.id(slot), shard.machine.sessions.get(slot));
            let (life, born) = (session.numbered_life(id.clone()), session.born);
            let number = shard.request_forget(life, Forget::Mark { archive, deleted_at });
            self.requests.insert(number, (archive, Request::Mark(slot)));
            self.removing += 1;
            self.marked.insert(slot, (born, archive));
        }
    }

    /// Takes the archiver's response, if it is for one of the leader's steps.
    pub(super) fn take_response(
        &mut self,
        shard: &mut Shard,
        number: u64,
        is_done: bool,
        now: Now,
    ) {
        let Some((archive, request)) = self.requests.remove(&number) else { return };
        self.removing -= usize::from(!matches!(request, Request::All(_)));
        match request {
            Request::Mark(_) if is_done => {}
            Request::Mark(slot) => drop(self.marked.remove(&slot)),
            Request::Objects(key) if is_done => {
                self.search_at = 0;
                if let Some(record) = shard.machine.deletions.get_mut(&key) {
                    record.in_archive.removed = Some(archive);
                }
            }
            Request::Objects(key) => {
                if let Some(cursors) = self.groups.get_mut(&key.0) {
                    cursors.retry_at.get_or_insert(now.monotonic + RETRY_MICROS);
                }
            }
            Request::All(key) => {
                self.emptying.remove(&key);
                if let Some(record) = shard.machine.deletions.get_mut(&key).filter(|_| is_done) {
                    record.in_archive.emptied = Some(archive);
                    self.emptied.insert(key);
                    // A group may have far more deletions than one check requests.
                    shard.turn.notices.push_back(Notice::ReceiptsDue(now.monotonic + SOON_MICROS));
                }
            }
        }
    }

    /// Empties the archive of sessions that no member holds any more, and records the result.
    pub(super) fn complete_deletions(&mut self, shard: &mut Shard, slot: usize, now: Now) {
        let (group, present) = (shard.groups[slot].id, shard.present_archive());
        let of_group = |key: &Key| key.0 == group;
        let mut keys: BTreeSet<Key> = self.emptied.extract_if(.., of_group).collect();
        keys.extend(self.next_erased_by_all(shard, slot, &keys));
        // A keeper may have held events of the sessions that were deleted after it.
        let keeper = present.and_then(|it| shard.machine.deletions.first_keeper_in(group, it));
        // A keeper loses the text that only a deleted fork has shown.
        let text = present.and_then(|it| shard.machine.first_keeper_text_in(group, it));
        let (mut sessions, mut lives) = (Vec::new(), Vec::new());
        for key in keys {
            let record = shard.machine.deletions.get(&key).filter(|it| it.erased_at.is_none());
            let Some(record) = record else { continue };
            let absent = shard.absent_archives(record).next();
            let is_emptied = match present {
                Some(_) => record.in_archive.emptied == present,
                None => !shard.options.has_archive,
            };
            let is_listed = present.is_some_and(|present| record.archives.contains(&present));
            let waits_for_keeper = keeper.is_some_and(|keeper| keeper < record.index)
                || text.is_some_and(|text| text <= record.index);
            if let Some(absent) = absent.filter(|_| present.is_some() || is_emptied) {
                self.cursors(shard, group).absent = Some((absent, key.clone()));
            }
            if !is_emptied {
                self.empty_archive(shard, key, now);
            } else if absent.is_none() && !waits_for_keeper {
                sessions.push(ErasedSession { session: key.1, life: key.2 });
            } else if absent.is_some() && is_listed {
                lives.push((key.1, key.2));
            }
        }
        if !sessions.is_empty() {
            let command = Command::MarkErased(Box::new(MarkErased { sessions, at: 0 }));
            shard.propose_own(slot, command, now);
        }
        if let Some(archive) = present.filter(|_| !lives.is_empty()) {
            let command = Command::MarkEmptied(Box::new(LivesInArchive { archive, lives }));
            shard.propose_own(slot, command, now);
        }
    }

    /// The next pending deletions that all members have erased, except `known` ones. After the last
    /// one the first ones follow, so that no deletion waits for another one's archive or packs.
    fn next_erased_by_all(
        &mut self,
        shard: &Shard,
        slot: usize,
        known: &BTreeSet<Key>,
    ) -> Vec<Key> {
        let group = shard.groups[slot].id;
        let members = shard.groups[slot].node.membership().members();
        let erased = members.map(|member| shard.erased_at_member(group, member)).min();
        let from = self.cursors(shard, group).completion;
        let emptying = &self.emptying;
        let busy = emptying.iter().filter(|key| key.0 == group).count();
        let room = ERASURES_IN_ARCHIVE.saturating_sub(busy);
        // The archiver's queue also serves reads.
        let room = room.min(ARCHIVER_REQUESTS.saturating_sub(emptying.len()));
        let deletions = &shard.machine.deletions;
        let after = deletions.pending_of(group, from).take_while(|it| Some(it.0) <= erased);
        let before = deletions.pending_of(group, Index(0));
        let before = before.take_while(|it| it.0 < from && Some(it.0) <= erased);
        let is_new = |(_, key): &(Index, &Key)| !known.contains(*key) && !emptying.contains(*key);
        let next: Vec<(Index, &Key)> = after.chain(before).filter(is_new).take(room).collect();
        let cursor = next.last().map_or(from, |(index, _)| index.next());
        let keys = next.into_iter().map(|(_, key)| key.clone()).collect();
        self.cursors(shard, group).completion = cursor;
        keys
    }

    /// Requests the second step.
    fn empty_archive(&mut self, shard: &mut Shard, key: Key, now: Now) {
        let Some(archive) = shard.present_archive() else { return };
        let record = shard.machine.deletions.get_mut(&key).expect("what is pending is there");
        let since = *record.in_archive.erased_by_all_at.get_or_insert(now.monotonic);
        let record = shard.machine.deletions.get(&key).expect("it was just found");
        let (deleted_at, waited_micros) = (mark_time(shard, &key, record), now.monotonic - since);
        let what = Forget::All { archive, deleted_at, waited_micros };
        let number = shard.request_forget(record.life(&key), what);
        self.emptying.insert(key.clone());
        self.requests.insert(number, (archive, Request::All(key)));
    }

    /// An archive that is not configured, and that a deletion of a group led here waits for.
    pub(super) fn absent_archive(&self, shard: &Shard) -> Option<ArchiveId> {
        let mut waiting = self.groups.values().filter_map(|it| it.absent.as_ref());
        let waits = |(archive, key): &&(ArchiveId, Key)| {
            shard.machine.deletions.get(key).is_some_and(|record| record.erased_at.is_none())
                && shard.groups[shard.slot_of(key.0)].is_serving()
                && shard.is_absent(*archive)
        };
        waiting.find(waits).map(|(archive, _)| *archive)
    }
}

/// The time for the mark of a deletion, if it may have one. Before protocol 5 an import kept
/// the generation of the deleted session, and the mark would apply to the imported one.
fn mark_time(shard: &Shard, key: &Key, record: &Record) -> Option<Micros> {
    let sessions = &shard.machine.sessions;
    let next = sessions.find(key.1.as_str()).map(|slot| sessions.get(slot));
    let is_same = next.is_some_and(|next| {
        (next.created_at, next.generation()) == (record.created_at, record.generation)
    });
    (!is_same).then_some(record.deleted_at)
}

//! The leader's part in a deletion: it empties the archives, and completes the receipt.
//!
//! 1. At once, the archive gets a deletion mark and removes the session's objects. The id's next
//!    life is archived after that. This step needs protocol 5.
//! 2. Once all members have [erased](super::erasure) the session, the archive is emptied again: the
//!    archiver of a deposed leader could have written an object anew.
//! 3. The group records that nothing is left. If an earlier archive has a part of the session, it
//!    records only that the present one is empty. The steps are repeated when the earlier archive
//!    is configured again.

use std::collections::{BTreeMap, BTreeSet};

use model::archived::LivesInArchive;
use model::cluster::MemberId;
use model::command::Command;
use model::ending::{ErasedSession, Holder, MarkErased};
use model::ids::{ArchiveId, GroupId, Micros, Now, SessionId};
use model::limits::ERASURES_IN_ARCHIVE;
use raft::{Index, NodeId, Term};

use super::erasure::ARCHIVER_REQUESTS;
use crate::effect::Forget;
use crate::shard::Shard;
use crate::state::ending::deletions::{Key, Record};
use crate::state::forks::Role;
use crate::state::sessions::Slot;

/// Monotonic microseconds between two searches for new deletions.
pub(super) const LOOK_MICROS: u64 = 50_000;
/// The pause before removals that have failed are requested again.
const RETRY_MICROS: u64 = 1_000_000;
/// Deletions of one group that one search visits.
pub(super) const VISITED_PER_LOOK: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct ArchiveErasure {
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
    look_at: u64,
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

impl ArchiveErasure {
    /// Forgets the progress of a group, since some of its deletions go to another group. The
    /// leaders begin again.
    pub(crate) fn forget_requests(&mut self, group: GroupId) {
        self.emptied.retain(|key| key.0 != group);
        self.groups.remove(&group);
    }
}

impl Shard {
    pub(super) fn present_archive(&self) -> Option<ArchiveId> {
        self.machine.archiving.as_ref().map(|archiving| archiving.archive())
    }

    fn cursors(&mut self, group: GroupId) -> &mut Cursors {
        let since = (self.groups[self.slot_of(group)].node.status().term, self.present_archive());
        let first = Index(0);
        let new =
            || Cursors { since, removal: first, retry_at: None, completion: first, absent: None };
        let cursors = self.archive_erasure.groups.entry(group).or_insert_with(new);
        if cursors.since != since {
            *cursors = new();
        }
        cursors
    }

    /// The time for the mark of a deletion, if it may have one. Before protocol 5 an import kept
    /// the generation of the deleted session, and the mark would apply to the imported one.
    fn mark_time(&self, key: &Key, record: &Record) -> Option<Micros> {
        let sessions = &self.machine.sessions;
        let next = sessions.find(key.1.as_str()).map(|slot| sessions.get(slot));
        let is_same = next.is_some_and(|next| {
            (next.created_at, next.generation()) == (record.created_at, record.generation)
        });
        (!is_same).then_some(record.deleted_at)
    }

    /// Requests the first step for new deletions of the groups that this node leads.
    pub(crate) fn work_on_removals(&mut self, now: Now) {
        if !self.machine.deletions.has_pending() || now.monotonic < self.archive_erasure.look_at {
            return;
        }
        let Some(archive) = self.present_archive() else { return };
        self.archive_erasure.look_at = now.monotonic + LOOK_MICROS;
        for group in self.machine.deletions.pending_groups() {
            if self.groups[self.slot_of(group)].is_serving() {
                self.remove_objects(group, archive, now);
            }
        }
    }

    fn remove_objects(&mut self, group: GroupId, archive: ArchiveId, now: Now) {
        let mut next = self.cursors(group).removal;
        for _ in 0..VISITED_PER_LOOK {
            if ARCHIVER_REQUESTS <= self.archive_erasure.removing {
                break;
            }
            let deletions = &self.machine.deletions;
            let first = deletions.pending_of(group, next).next();
            let Some((index, key)) = first.map(|(index, key)| (index, key.clone())) else {
                if self.cursors(group).retry_at.take_if(|at| *at <= now.monotonic).is_some() {
                    next = Index(0);
                }
                break;
            };
            next = index.next();
            let record = deletions.get(&key).expect("what is pending is there");
            if record.in_archive.removed != Some(archive)
                && let Some(deleted_at) = self.mark_time(&key, record)
            {
                let what = Forget::Objects { archive, deleted_at };
                let number = self.ask_to_forget(record.life(&key), what);
                self.archive_erasure.requests.insert(number, (archive, Request::Objects(key)));
                self.archive_erasure.removing += 1;
            }
        }
        self.cursors(group).removal = next;
    }

    /// Requests the marks of deleted sessions whose events are still being copied for forks.
    pub(super) fn mark_leaving(&mut self) {
        let Some(archive) = self.present_archive() else { return };
        let (leaving, sessions) = (&self.machine.forks.leaving, &self.machine.sessions);
        let marked = &mut self.archive_erasure.marked;
        marked.retain(|slot, it| {
            leaving.contains(slot) && *it == (sessions.get(*slot).born, archive)
        });
        let due = leaving.iter().filter_map(|slot| {
            let session = sessions.get(*slot);
            let Role::Deleted(deleted_at) = session.role() else { return None };
            let is_due = !self.archive_erasure.marked.contains_key(slot)
                && self.groups[self.slot_of(session.group)].is_serving();
            is_due.then_some((*slot, deleted_at))
        });
        let room = ARCHIVER_REQUESTS.saturating_sub(self.archive_erasure.removing);
        for (slot, deleted_at) in due.take(room).collect::<Vec<_>>() {
            let (id, session) = (self.machine.sessions.id(slot), self.machine.sessions.get(slot));
            let (life, born) = (session.numbered_life(id.clone()), session.born);
            let number = self.ask_to_forget(life, Forget::Mark { archive, deleted_at });
            self.archive_erasure.requests.insert(number, (archive, Request::Mark(slot)));
            self.archive_erasure.removing += 1;
            self.archive_erasure.marked.insert(slot, (born, archive));
        }
    }

    /// Takes the archiver's response, if it is for one of the leader's steps.
    pub(super) fn removal_answered(&mut self, number: u64, is_done: bool, now: Now) {
        let erasure = &mut self.archive_erasure;
        let Some((archive, request)) = erasure.requests.remove(&number) else { return };
        erasure.removing -= usize::from(!matches!(request, Request::All(_)));
        match request {
            Request::Mark(_) if is_done => {}
            Request::Mark(slot) => drop(erasure.marked.remove(&slot)),
            Request::Objects(key) if is_done => {
                erasure.look_at = 0;
                if let Some(record) = self.machine.deletions.get_mut(&key) {
                    record.in_archive.removed = Some(archive);
                }
            }
            Request::Objects(key) => {
                if let Some(cursors) = erasure.groups.get_mut(&key.0) {
                    cursors.retry_at.get_or_insert(now.monotonic + RETRY_MICROS);
                }
            }
            Request::All(key) => {
                erasure.emptying.remove(&key);
                if let Some(record) = self.machine.deletions.get_mut(&key).filter(|_| is_done) {
                    record.in_archive.emptied = Some(archive);
                    erasure.emptied.insert(key);
                    // A group may have far more deletions than one check requests.
                    self.erasure.check_by(now.monotonic + LOOK_MICROS);
                }
            }
        }
    }

    /// Empties the archive of sessions that no member holds any more, and records the result.
    pub(super) fn complete_deletions(&mut self, slot: usize, now: Now) {
        let (group, present) = (self.groups[slot].id, self.present_archive());
        let of_group = |key: &Key| key.0 == group;
        let mut keys: BTreeSet<Key> =
            self.archive_erasure.emptied.extract_if(.., of_group).collect();
        keys.extend(self.next_erased_by_all(slot, &keys));
        // A keeper may have held events of the sessions that were deleted after it.
        let keeper = present.and_then(|it| self.machine.deletions.first_keeper_in(group, it));
        // A keeper loses the text that only a deleted fork has shown.
        let text = present.and_then(|it| self.machine.first_keeper_text_in(group, it));
        let (mut sessions, mut lives) = (Vec::new(), Vec::new());
        for key in keys {
            let record = self.machine.deletions.get(&key).filter(|it| it.erased_at.is_none());
            let Some(record) = record else { continue };
            let absent = self.absent_archives(record).next();
            let is_emptied = match present {
                Some(_) => record.in_archive.emptied == present,
                None => !self.options.has_archive,
            };
            let is_listed = present.is_some_and(|present| record.archives.contains(&present));
            let waits_for_keeper = keeper.is_some_and(|keeper| keeper < record.index)
                || text.is_some_and(|text| text <= record.index);
            if let Some(absent) = absent.filter(|_| present.is_some() || is_emptied) {
                self.cursors(group).absent = Some((absent, key.clone()));
            }
            if !is_emptied {
                self.empty_archive(key, now);
            } else if absent.is_none() && !waits_for_keeper {
                sessions.push(ErasedSession { session: key.1, life: key.2 });
            } else if absent.is_some() && is_listed {
                lives.push((key.1, key.2));
            }
        }
        if !sessions.is_empty() {
            let command = Command::MarkErased(Box::new(MarkErased { sessions, at: 0 }));
            self.propose_own(slot, command, now);
        }
        if let Some(archive) = present.filter(|_| !lives.is_empty()) {
            let command = Command::MarkEmptied(Box::new(LivesInArchive { archive, lives }));
            self.propose_own(slot, command, now);
        }
    }

    /// The next pending deletions that all members have erased, except `known` ones. After the last
    /// one the first ones follow, so that no deletion waits for another one's archive or packs.
    fn next_erased_by_all(&mut self, slot: usize, known: &BTreeSet<Key>) -> Vec<Key> {
        let group = self.groups[slot].id;
        let members = self.groups[slot].node.membership().members();
        let erased = members.map(|member| self.erased_at_member(group, member)).min();
        let from = self.cursors(group).completion;
        let emptying = &self.archive_erasure.emptying;
        let busy = emptying.iter().filter(|key| key.0 == group).count();
        let room = ERASURES_IN_ARCHIVE.saturating_sub(busy);
        // The archiver's queue also serves reads.
        let room = room.min(ARCHIVER_REQUESTS.saturating_sub(emptying.len()));
        let deletions = &self.machine.deletions;
        let after = deletions.pending_of(group, from).take_while(|it| Some(it.0) <= erased);
        let before = deletions.pending_of(group, Index(0));
        let before = before.take_while(|it| it.0 < from && Some(it.0) <= erased);
        let is_new = |(_, key): &(Index, &Key)| !known.contains(*key) && !emptying.contains(*key);
        let next: Vec<(Index, &Key)> = after.chain(before).filter(is_new).take(room).collect();
        let cursor = next.last().map_or(from, |(index, _)| index.next());
        let keys = next.into_iter().map(|(_, key)| key.clone()).collect();
        self.cursors(group).completion = cursor;
        keys
    }

    /// Requests the second step.
    fn empty_archive(&mut self, key: Key, now: Now) {
        let Some(archive) = self.present_archive() else { return };
        let record = self.machine.deletions.get_mut(&key).expect("what is pending is there");
        let since = *record.in_archive.erased_by_all_at.get_or_insert(now.monotonic);
        let record = self.machine.deletions.get(&key).expect("it was just found");
        let (deleted_at, waited_micros) = (self.mark_time(&key, record), now.monotonic - since);
        let what = Forget::All { archive, deleted_at, waited_micros };
        let number = self.ask_to_forget(record.life(&key), what);
        self.archive_erasure.emptying.insert(key.clone());
        self.archive_erasure.requests.insert(number, (archive, Request::All(key)));
    }

    /// The archives that a deletion waits for, and that this node does not use.
    fn absent_archives(&self, record: &Record) -> impl Iterator<Item = ArchiveId> {
        record.archives.iter().copied().filter(|it| self.is_absent(*it))
    }

    pub(super) fn is_absent(&self, archive: ArchiveId) -> bool {
        Some(archive) != self.present_archive() && !self.options.lost_archives.contains(&archive)
    }

    /// An archive that is not configured, and that a deletion of a group led here waits for.
    pub(super) fn absent_archive(&self) -> Option<ArchiveId> {
        let mut waiting = self.archive_erasure.groups.values().filter_map(|it| it.absent.as_ref());
        let waits = |(archive, key): &&(ArchiveId, Key)| {
            self.machine.deletions.get(key).is_some_and(|record| record.erased_at.is_none())
                && self.groups[self.slot_of(key.0)].is_serving()
                && self.is_absent(*archive)
        };
        waiting.find(waits).map(|(archive, _)| *archive)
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
}

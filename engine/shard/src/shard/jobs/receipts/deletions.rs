//! The leader's part in a deletion: it empties the archives, and completes the receipt.
//!
//! 1. At once, the archive gets a deletion mark and removes the session's objects. The id's next
//!    life is archived after that.
//! 2. Once all members have erased the session, the archive is emptied again: the
//!    archiver of a deposed leader could have written an object anew.
//! 3. The group records that nothing is left. If an earlier archive has a part of the session, it
//!    records only that the present one is empty. The steps are repeated when the earlier archive
//!    is configured again.

use std::collections::BTreeSet;

use model::archived::LivesInArchive;
use model::command::Command;
use model::ending::{ErasedSession, MarkErased};
use model::ids::{ArchiveId, GroupId, Instant, Micros, Now};
use model::limits::ERASURES_IN_ARCHIVE;
use raft::{Index, Term};

use super::{Check, Parts, RECEIPT_DELAY, Receipts, Subject, VISITED_PER_CHECK};
use crate::effect::EraseStep;
use crate::shard::disk::archiver::ARCHIVER_REQUESTS;
use crate::state::ending::deletions::{Key, Record};
use crate::state::forks::Role;

/// Where a leader continues among the pending deletions of a group. A million may be pending, and
/// some wait for long.
#[derive(Debug)]
pub(super) struct Cursors {
    /// The leadership and the archive for which they hold.
    since: (Term, Option<ArchiveId>),
    removal: Index,
    /// When the first step begins again, since a removal has failed.
    pub(super) retry_at: Option<Instant>,
    completion: Index,
    /// An archive that is not configured, and that a deletion waits for.
    pub(super) absent: Option<(ArchiveId, Key)>,
}

impl Receipts {
    fn cursors(&mut self, parts: &Parts, group: GroupId) -> &mut Cursors {
        let since = (parts.group(group).node.status().term, parts.machine.present_archive());
        let first = Index(0);
        let new =
            || Cursors { since, removal: first, retry_at: None, completion: first, absent: None };
        let cursors = self.deletion_cursors.entry(group).or_insert_with(new);
        if cursors.since != since {
            *cursors = new();
        }
        cursors
    }

    /// Requests the first step for new deletions of the groups that this node leads.
    pub(super) fn request_removals(&mut self, parts: &mut Parts, now: Now) {
        if !parts.machine.deletions.has_pending()
            || now.monotonic < self.search_at
            || parts.machine.lacks_pinned()
        {
            return;
        }
        let Some(archive) = parts.machine.present_archive() else { return };
        self.search_at = now.monotonic + RECEIPT_DELAY;
        for group in parts.machine.deletions.pending_groups() {
            if parts.group(group).is_serving() {
                self.remove_objects(parts, group, archive, now);
            }
        }
    }

    fn remove_objects(&mut self, parts: &mut Parts, group: GroupId, archive: ArchiveId, now: Now) {
        let mut next = self.cursors(parts, group).removal;
        for _ in 0..VISITED_PER_CHECK {
            if ARCHIVER_REQUESTS <= self.removing {
                break;
            }
            let deletions = &parts.machine.deletions;
            let first = deletions.pending_of(group, next).next();
            let Some((index, key)) = first.map(|(index, key)| (index, key.clone())) else {
                if self.cursors(parts, group).retry_at.take_if(|at| *at <= now.monotonic).is_some()
                {
                    next = Index(0);
                }
                break;
            };
            next = index.next();
            let record = deletions.get(&key).expect("what is pending is there");
            if record.in_archive.removed != Some(archive)
                && let Some(deleted_at) = mark_time(parts, &key, record)
            {
                let what = EraseStep::Objects { archive, deleted_at };
                let life = record.life(&key);
                self.request(parts, group, Subject::Deletion(key), life, what);
                self.removing += 1;
            }
        }
        self.cursors(parts, group).removal = next;
    }

    /// Requests the marks of deleted sessions whose events are still being copied for forks.
    pub(super) fn mark_leaving(&mut self, parts: &mut Parts) {
        let Some(archive) = parts.machine.present_archive() else { return };
        let (leaving, sessions) = (&parts.machine.forks.leaving, &parts.machine.sessions);
        self.marked.retain(|slot, it| {
            leaving.contains(slot) && *it == (sessions.get(*slot).born, archive)
        });
        let due = leaving.iter().filter_map(|slot| {
            let session = sessions.get(*slot);
            let Role::Deleted(deleted_at) = session.role() else { return None };
            let is_due = !self.marked.contains_key(slot) && parts.group(session.group).is_serving();
            is_due.then_some((*slot, deleted_at))
        });
        let room = ARCHIVER_REQUESTS.saturating_sub(self.removing);
        for (slot, deleted_at) in due.take(room).collect::<Vec<_>>() {
            let (id, session) = (parts.machine.sessions.id(slot), parts.machine.sessions.get(slot));
            let (life, group) = (session.numbered_life(id.clone()), session.group);
            self.marked.insert(slot, (session.born, archive));
            let what = EraseStep::Mark { archive, deleted_at };
            self.request(parts, group, Subject::Leaving(slot), life, what);
            self.removing += 1;
        }
    }

    /// Empties the archive of sessions that no member holds any more, and records the result.
    pub(super) fn complete_deletions(&mut self, parts: &mut Parts, check: Check, now: Now) {
        let Check { group, archive: present, keeper_text, .. } = check;
        let of_group = |key: &Key| key.0 == group;
        let mut keys: BTreeSet<Key> = self.emptied.extract_if(.., of_group).collect();
        keys.extend(self.next_erased(parts, check, &keys));
        // A keeper may have held events of the sessions that were deleted after it.
        let keeper = present.and_then(|it| parts.machine.deletions.first_keeper_in(group, it));
        let (mut sessions, mut lives) = (Vec::new(), Vec::new());
        for key in keys {
            let record = parts.machine.deletions.get(&key).filter(|it| it.erased_at.is_none());
            let Some(record) = record else { continue };
            let absent = parts.first_absent(&record.archives);
            let is_emptied = match present {
                Some(_) => record.in_archive.emptied == present,
                None => !parts.options.has_archive,
            };
            let is_listed = present.is_some_and(|present| record.archives.contains(&present));
            // A keeper loses the text that only a deleted fork has shown.
            let waits_for_keeper = keeper.is_some_and(|keeper| keeper < record.index)
                || keeper_text.is_some_and(|text| text <= record.index);
            if let Some(absent) = absent.filter(|_| present.is_some() || is_emptied) {
                self.cursors(parts, group).absent = Some((absent, key.clone()));
            }
            if !is_emptied {
                self.empty_archive(parts, key, now);
            } else if absent.is_none() && !waits_for_keeper {
                sessions.push(ErasedSession { session: key.1, life: key.2 });
            } else if absent.is_some() && is_listed {
                lives.push((key.1, key.2));
            }
        }
        if !sessions.is_empty() {
            let command = Command::MarkErased(Box::new(MarkErased { sessions, at: 0 }));
            parts.commands.push((group, command));
        }
        if let Some(archive) = present.filter(|_| !lives.is_empty()) {
            let command = Command::MarkEmptied(Box::new(LivesInArchive { archive, lives }));
            parts.commands.push((group, command));
        }
    }

    /// The next pending deletions that all members have erased, except `known` ones. After the last
    /// one the first ones follow, so that no deletion waits for another one's archive or packs.
    fn next_erased(&mut self, parts: &Parts, check: Check, known: &BTreeSet<Key>) -> Vec<Key> {
        let Check { group, erased, .. } = check;
        let from = self.cursors(parts, group).completion;
        let emptying = &self.emptying;
        let busy = emptying.iter().filter(|key| key.0 == group).count();
        let room = ERASURES_IN_ARCHIVE.saturating_sub(busy);
        // The archiver's queue also serves reads.
        let room = room.min(ARCHIVER_REQUESTS.saturating_sub(emptying.len()));
        let deletions = &parts.machine.deletions;
        let after = deletions.pending_of(group, from).take_while(|it| it.0 <= erased);
        let before = deletions.pending_of(group, Index(0));
        let before = before.take_while(|it| it.0 < from && it.0 <= erased);
        let is_new = |(_, key): &(Index, &Key)| !known.contains(*key) && !emptying.contains(*key);
        let next: Vec<(Index, &Key)> = after.chain(before).filter(is_new).take(room).collect();
        let cursor = next.last().map_or(from, |(index, _)| index.next());
        let keys = next.into_iter().map(|(_, key)| key.clone()).collect();
        self.cursors(parts, group).completion = cursor;
        keys
    }

    /// Requests the second step.
    fn empty_archive(&mut self, parts: &mut Parts, key: Key, now: Now) {
        let Some(archive) = parts.machine.present_archive() else { return };
        let record = parts.machine.deletions.get_mut(&key).expect("what is pending is there");
        let since = *record.in_archive.erased_by_all_at.get_or_insert(now.monotonic);
        let record = parts.machine.deletions.get(&key).expect("it was just found");
        let deleted_at = mark_time(parts, &key, record);
        let waited_micros = now.monotonic.since(since).as_micros();
        let what = EraseStep::All { archive, deleted_at, waited_micros };
        let life = record.life(&key);
        self.emptying.insert(key.clone());
        self.request(parts, key.0, Subject::Deletion(key), life, what);
    }
}

/// The time for the mark of a deletion, if it may have one. An import by 0.2.0 has kept
/// the generation of the deleted session, and the mark would apply to the imported one.
fn mark_time(parts: &Parts, key: &Key, record: &Record) -> Option<Micros> {
    let sessions = &parts.machine.sessions;
    let next = sessions.find(key.1.as_str()).map(|slot| sessions.get(slot));
    let is_same = next.is_some_and(|next| {
        (next.created_at, next.generation()) == (record.created_at, record.generation)
    });
    (!is_same).then_some(record.deleted_at)
}

//! The end of an import: writes the snapshot's files and replaces the group's state.

use std::collections::BTreeSet;

use model::api::TailEnd;
use model::ids::{GroupId, Now, SessionId};
use model::limits::APPLIED_TEXT_WEIGHT;
use raft::{Index, NodeId, Snapshot};

use super::{Import, SESSIONS_PER_TURN, Stage};
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::{DiskOp, FileName};
use crate::files::checkpoint::{GroupMark, Head, put_end, put_head};
use crate::shard::Shard;
use crate::state::encoding::{put_deletion, put_session};
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::wal::LogFloor;

/// Sessions that one turn encodes, and that it adds to memory and its indexes.
const WRITTEN_PER_TURN: usize = 256;
const REPLACED_PER_TURN: usize = 16;

impl Import {
    /// Reports to the sender that the snapshot was installed.
    fn taken_over(&self) -> (NodeId, PeerMessage) {
        let step = SnapshotStep::End { number: self.number, installed: true };
        (self.from, PeerMessage::Snapshot { group: self.group, step })
    }

    /// The header of the file with the sessions.
    fn file_head(&self, may_supersede: bool) -> Head {
        let Snapshot { last: (term, index), membership } = self.head();
        let mark = GroupMark {
            group: self.group,
            term: *term,
            index: *index,
            current_term: *term,
            vote: None,
            membership: std::sync::Arc::clone(membership),
            has_later_commands: self.sessions.iter().any(|(_, session)| session.extras.is_some()),
            numbers_lives: self.numbers_lives,
            is_dropped: may_supersede,
            lineage: self.lineage.clone(),
        };
        // Including chunks of earlier snapshots: no checkpoint may have named them yet.
        let extents = self.sessions.iter().flat_map(|(_, session)| &session.extents);
        let on_disk = extents.filter(|extent| extent.archive().is_none());
        let chunks: BTreeSet<u64> = on_disk.map(|extent| extent.chunk).collect();
        #[cfg(feature = "sabotage")]
        let chunks = if self.names_own_chunk_only { BTreeSet::from([self.file]) } else { chunks };
        Head {
            number: self.file,
            floor: LogFloor::first(),
            groups: vec![mark],
            newest_chunk: None,
            chunks: chunks.into_iter().collect(),
            leftovers: Vec::new(),
            stored: None,
        }
    }
}

impl Shard {
    pub(super) fn end_chunk(&self, import: &mut Import) {
        // A start may find the damage whose superseding no checkpoint has recorded yet.
        let may_supersede = import.heals.is_some() || self.machine.residency.is_superseding;
        let file_head = import.file_head(may_supersede);
        import.scratch.clear();
        put_head(&mut import.scratch, self.options.identity(), &file_head);
        import.snapshot.put(&import.scratch);
        if import.chunk.entries.is_empty() {
            // No events were missing, so the chunk was never written.
            import.stage = Stage::Sessions { place: 0 };
            return;
        }
        import.chunk.end();
        import.stage = Stage::EndChunk;
    }

    pub(super) fn write_sessions(&mut self, import: &mut Import, mut place: usize) {
        let mut left = WRITTEN_PER_TURN;
        while 0 < left && !import.snapshot.is_full() {
            import.scratch.clear();
            let behind = place.saturating_sub(import.sessions.len());
            if let Some((id, session)) = import.sessions.get(place) {
                put_session(&mut import.scratch, id.as_str(), session, &session.extents);
            } else if let Some((key, record)) = import.deletions.get(behind) {
                put_deletion(&mut import.scratch, key, record);
            } else {
                put_end(&mut import.scratch, place as u64);
                import.snapshot.put(&import.scratch);
                import.stage = Stage::EndSessions;
                return;
            }
            import.snapshot.put(&import.scratch);
            place += 1;
            left -= 1;
        }
        import.stage = Stage::Sessions { place };
        self.turn.ops.extend(import.snapshot.write());
        self.turn.more_work |= left == 0;
    }

    /// Restarts the group's Raft node after the snapshot, and begins to replace its sessions.
    pub(super) fn install(&mut self, mut import: Import, now: Now) {
        if self.machine.divisions.has_gap(import.range()) {
            // It is older than a division that this node has seen the result of. The next one is
            // newer.
            self.imports.running = Some(import);
            return self.end_import(false);
        }
        let head = import.head().clone();
        let (slot, group, file) = (import.slot, import.group, import.file);
        import.skips_entries = self.groups[slot].applied().1 < self.groups[slot].node.status().last;
        let node = &mut self.groups[slot].node;
        if import.heals.is_some() && head.last.1 <= node.status().committed {
            if node.status().applied < head.last.1 {
                node.applied(head.last.1);
                node.compact(head.last.1);
            }
            self.turn.ops.push(DiskOp::FileRemove { file: FileName::Snapshot(file) });
        } else if node.restore(head.clone()) {
            self.files.snapshots.insert(file, (group, head.last.1.0));
        } else {
            self.wake(slot);
            self.imports.running = Some(import);
            return self.end_import(true);
        }
        if import.heals.is_some() {
            self.groups[slot].skip_committed(head.last.1);
            self.healing.groups.remove(&slot);
            self.machine.merges.remove(&group);
            self.machine.supersede(import.held);
            self.machine.erase_unknown(&import.deletions);
        }
        (self.groups[slot].is_replaced, self.groups[slot].is_dropped) = (true, false);
        self.drop_exports(slot, now);
        self.tails.end_watches(group);
        self.give_up_waiting(slot, true);
        self.take_lineage(slot, import.lineage.clone(), now);
        import.left = std::mem::take(&mut import.sessions).into();
        import.stage = Stage::Replace;
        self.wake(slot);
        self.replace_sessions(import);
    }

    /// Whether sessions are being replaced. If so, they are not all of the same moment.
    pub(crate) fn replaces_sessions(&self) -> bool {
        self.imports.running.as_ref().is_some_and(|import| import.stage == Stage::Replace)
    }

    /// Replaces some sessions. When all are replaced, the group continues.
    pub(super) fn replace_sessions(&mut self, mut import: Import) {
        self.turn.more_work = true;
        let slot = import.slot;
        let mut room = self.room_to_apply();
        let left_after = import.left.len().saturating_sub(REPLACED_PER_TURN);
        while 0 < room
            && left_after < import.left.len()
            && let Some((id, session)) = import.left.pop_front()
        {
            // So the next checkpoint is written in a format that has them.
            self.groups[slot].has_later_commands |= session.extras.is_some();
            let tenant = session.creator().tenant_id;
            let known = self.machine.sessions.find(id.as_str());
            let of_known = known.map(|slot| self.machine.sessions.get(slot));
            let is_other = of_known.is_some_and(|known| known.life != session.life);
            let is_moved = of_known.is_some_and(|known| known.creator().tenant_id != tenant);
            let is_same_row = of_known.is_some_and(|known| known.has_row_of(&session));
            if is_other {
                self.drop_session(&id);
            }
            let place = self.machine.install(id, session);
            self.machine.sessions.get_mut(place).captured = import.file;
            if !is_same_row {
                self.machine.note_installed_row(place);
            }
            if is_moved && !is_other {
                self.tails.close_session(place, TailEnd::Lost, &mut self.machine);
            }
            if self.machine.sessions.get(place).has_ended() {
                self.tails.close_session(place, TailEnd::SessionDeleted, &mut self.machine);
            }
            // The base's events may have come from a member that has moved this fork to a keeper
            // since, and has redacted them.
            self.tails.close_in_shared(place, &mut self.machine);
            self.tails.wake(place);
            let texts = self.machine.searched_bytes(place);
            room = room.saturating_sub(size_of::<Session>() + texts * APPLIED_TEXT_WEIGHT);
        }
        if !import.left.is_empty() || !self.drop_missing(&mut import) {
            self.imports.running = Some(import);
            return;
        }
        let deletions = std::mem::take(&mut import.deletions);
        self.machine.replace_deletions(import.group, deletions, import.skips_entries);
        if !import.chunk.entries.is_empty() {
            self.flush.adopt_chunk(import.file, import.chunk.format);
        }
        let group = &mut self.groups[slot];
        if import.heals.is_none() || group.applied() != import.head().last {
            group.note_installed(import.head());
        }
        group.is_replaced = false;
        group.numbers_lives = import.numbers_lives;
        self.flush.has_changes = true;
        self.facts.snapshots_installed += 1;
        self.turn.sends.push(import.taken_over());
        self.wake(slot);
    }

    /// Deletes some sessions that the snapshot lacks: they were deleted while this node was away,
    /// or went to another group. Returns whether those were all. A session of the snapshot is
    /// marked with the number of its file.
    fn drop_missing(&mut self, import: &mut Import) -> bool {
        let rest = self.machine.by_group.after(import.group, import.looked_at);
        let slots: Vec<Slot> = rest.take(SESSIONS_PER_TURN).collect();
        let is_last = slots.len() < SESSIONS_PER_TURN;
        let sessions = &self.machine.sessions;
        let is_missing = |slot: &&Slot| {
            !sessions.is_gone(**slot) && sessions.get(**slot).captured != import.file
        };
        let missing = slots.iter().filter(is_missing);
        let missing: Vec<SessionId> = missing.map(|slot| sessions.id(*slot).clone()).collect();
        import.looked_at = slots.last().copied();
        missing.iter().for_each(|id| self.drop_session(id));
        is_last
    }

    /// Removes a session that was deleted elsewhere, or that belongs to a group which this node
    /// lacks.
    fn drop_session(&mut self, id: &SessionId) {
        let (slot, is_deleted) = self.machine.remove_missing(id);
        let end = if is_deleted { TailEnd::SessionDeleted } else { TailEnd::Lost };
        self.tails.close_session(slot, end, &mut self.machine);
    }

    /// The file with the state that a group's Raft node restarted from.
    pub(crate) fn import_file(&self, group: GroupId, index: Index) -> u64 {
        let files = self.files.snapshots.iter().rev();
        let mut of_it = files.filter(|(_, place)| **place == (group, index.0));
        *of_it.next().expect("a snapshot is taken over from a file").0
    }

    /// Removes the files of snapshots that the newest checkpoint covers.
    pub(crate) fn drop_snapshot_files(&mut self) {
        let covered = self.flush.covered_by_published();
        let ops = &mut self.turn.ops;
        self.files.snapshots.retain(|file, (group, index)| {
            let needed = crate::files::flush::covered(covered, *group) < *index;
            if !needed {
                ops.push(DiskOp::FileRemove { file: FileName::Snapshot(*file) });
            }
            needed
        });
    }
}

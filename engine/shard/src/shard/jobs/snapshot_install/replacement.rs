//! The last step of an installation: replaces the group's records with those of the snapshot file.
//!
//! It lists the records that the group has here, installs each session and receipt of the file, and
//! removes the listed ones that the file lacks. Records are loaded as it reaches them. Once the new
//! ones fill a share of the cache, it pauses for a checkpoint, after which they can leave memory.
//! That checkpoint names the snapshot file, so a start replaces the whole group again.
//!
//! If the installation holds the group's records in memory, it neither loads any nor pauses.

use std::collections::BTreeSet;

use model::api::TailEnd;
use model::ids::{Duration, Instant, Now, SessionId};
use model::limits::APPLIED_TEXT_WEIGHT;

use super::failures::Failure;
use super::{End, Incoming, Next, Parts, UNREADABLE_FILE};
use crate::base::codec::Take;
use crate::base::sort_key::SortKey;
use crate::files::file_set::Barrier;
use crate::files::file_set::locks::{Lock, Unreplaced};
use crate::files::frame_reader::{FrameReader, NextFrame};
use crate::shard::groups::replica::Replica;
use crate::state::encoding::{Frame, take_frame};
use crate::state::ending::Doubts;
use crate::state::ending::deletions::Key;
use crate::state::machine::Machine;
use crate::state::residency::changes::RECORD_OVERHEAD_BYTES;
use crate::state::residency::loading::Reach;
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::tables::Unread;
use crate::tables::keys::{self, KeyRange};

/// Records that one turn adds to memory and its indexes, or removes.
const RECORDS_PER_TURN: usize = 16;
/// Each pause costs several syncs, during which the group falls further behind.
const RECORDS_PER_PAUSE_MIN: u64 = 96;
/// The time before the snapshot file is read again after a failure.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Replacement {
    /// Whether the log refers to the snapshot file.
    is_in_log: bool,
    doubts: Doubts,
    listing: Walk,
    /// The sessions and receipts here that the file has not replaced so far.
    stale: BTreeSet<SortKey>,
    stale_receipts: BTreeSet<Key>,
    /// Reads the file; `None` after its last frame.
    pub(super) frames: Option<FrameReader>,
    /// The frame whose records are being loaded.
    next: Option<Frame>,
    installed_frames: u64,
    /// Failed attempts to read the next frame, and when the next one begins.
    failed_reads: u32,
    retry_at: Instant,
    /// Records that have changed since the last pause.
    changed: u64,
    pause: Option<Pause>,
}

#[derive(Debug, Clone, Copy)]
enum Pause {
    Checkpoint(Barrier),
    /// A record cannot be read. All are superseded once no job uses the tables.
    Damage,
    /// The snapshot file cannot be read. Other groups need checkpoints meanwhile.
    Retry,
}

impl Replacement {
    pub(super) fn new(is_in_log: bool, doubts: Doubts) -> Replacement {
        Replacement { is_in_log, doubts, ..Replacement::default() }
    }
}

impl Incoming {
    /// Begins with the first record.
    pub(super) fn rewind(&mut self, machine: &Machine) {
        let Replacement { is_in_log, doubts, .. } = self.replacement;
        let frames = Some(self.fetch.body.reader());
        self.replacement = Replacement { frames, ..Replacement::new(is_in_log, doubts) };
        if self.hold.is_none() {
            let range = KeyRange::records(machine.splits.placement, self.range);
            self.replacement.listing = Walk::over(range).with(Reach::Family);
            return;
        }
        let slots = machine.of_group(self.group).filter(|slot| !machine.sessions.is_gone(*slot));
        self.replacement.stale =
            slots.map(|slot| key_of(machine, machine.sessions.id(slot))).collect();
        let receipts = machine.deletions.of_group(self.group, None);
        self.replacement.stale_receipts = receipts.map(|(key, _)| key.clone()).collect();
    }

    /// Does a slice of work.
    pub(super) fn replace(&mut self, parts: &mut Parts, now: Now) -> Result<Next, End> {
        if self.is_paused(parts, now) || now.monotonic < self.replacement.retry_at {
            return Ok(Next::Idle);
        }
        let mut next = match self.replace_some(parts, now) {
            Ok(true) => return Err(self.complete(parts)),
            Ok(false) => Next::Again,
            Err(Unread::Pending) => Next::Idle,
            Err(Unread::Damaged(_)) => return Ok(self.pause(parts, Pause::Damage)),
        };
        let Replacement { frames, installed_frames, .. } = &self.replacement;
        let overhead = self.fetch.count.saturating_sub(*installed_frames) * RECORD_OVERHEAD_BYTES;
        parts.files.space.reserve_mut().snapshot_bytes =
            frames.as_ref().map_or(0, |frames| frames.bytes_left() + overhead);
        let changed = self.replacement.changed;
        let fills_cache = RECORDS_PER_PAUSE_MIN <= changed
            && parts.options.cache_bytes() / 3 < changed * parts.machine.record_bytes();
        if now.monotonic < self.replacement.retry_at && self.hold.is_none() {
            next = self.pause(parts, Pause::Retry);
        } else if fills_cache && self.hold.is_none() && !parts.files.space.no_space_to_write() {
            let barrier = parts.files.request_checkpoint();
            next = self.pause(parts, Pause::Checkpoint(barrier));
        }
        Ok(next)
    }

    /// A replacement cannot give up, so it retries its reads without end.
    pub(super) fn failed_reads(&self) -> Option<Failure> {
        let attempts = self.replacement.failed_reads;
        (0 < attempts).then(|| self.failure(attempts, UNREADABLE_FILE))
    }

    fn pause(&mut self, parts: &mut Parts, pause: Pause) -> Next {
        let unreplaced = Unreplaced { group: self.group, file: self.file, last: self.head().last };
        self.replacement.pause = Some(pause);
        self.replacement.changed = 0;
        parts.files.locks.pause(&mut self.lock, unreplaced);
        Next::Again
    }

    /// Ends a pause if it can.
    fn is_paused(&mut self, parts: &mut Parts, now: Now) -> bool {
        let is_flushing = parts.files.locks.is_held(Lock::Checkpoint);
        match self.replacement.pause {
            None => return false,
            Some(Pause::Checkpoint(_) | Pause::Retry) if is_flushing => return true,
            Some(Pause::Checkpoint(barrier)) => {
                let has_failed = parts.files.space.lacks_checkpoint_room();
                if !(parts.files.has_passed(barrier) || has_failed) {
                    return true;
                }
            }
            Some(Pause::Retry) if now.monotonic < self.replacement.retry_at => return true,
            Some(Pause::Retry) => {}
            Some(Pause::Damage) if !parts.files.locks.try_supersede() => return true,
            Some(Pause::Damage) => {
                self.hold = Some(parts.machine.hold_resident(self.range));
                parts.machine.supersede(self.range);
                self.replacement.doubts.has_lost_records = true;
                self.rewind(parts.machine);
            }
        }
        self.replacement.pause = None;
        parts.files.locks.exchange(&mut self.lock, Lock::Replacing);
        false
    }

    /// Returns whether all records are replaced.
    fn replace_some(&mut self, parts: &mut Parts, now: Now) -> Result<bool, Unread> {
        assert!(parts.files.locks.is_held(Lock::Replacing), "no checkpoint sees mixed sessions");
        assert_eq!(parts.groups[self.slot].replica, Replica::Replacing, "no entry changes them");
        if !self.replacement.listing.is_over() {
            self.list_some(parts)?;
        }
        let mut room = if self.replacement.listing.is_over() { parts.room_to_apply } else { 0 };
        for _ in 0..RECORDS_PER_TURN {
            if room == 0 {
                break;
            }
            if let Some(frame) = self.next_frame(parts, now)? {
                room = room.saturating_sub(self.install_frame(parts, frame));
                self.replacement.installed_frames += 1;
            } else if !self.remove_stale(parts)? {
                return Ok(true);
            }
            self.replacement.changed += 1;
        }
        Ok(false)
    }

    fn list_some(&mut self, parts: &mut Parts) -> Result<(), Unread> {
        let ids = parts.machine.walk_ids(parts.pages, &mut self.replacement.listing)?;
        let machine = &parts.machine;
        // A later group may have taken a part of the range.
        for id in ids.iter().filter(|id| machine.group_of_receipts(id) == self.group) {
            let session = machine.sessions.resident(id.as_str());
            self.replacement.stale.extend(session.map(|_| key_of(machine, id)));
            self.replacement
                .stale_receipts
                .extend(machine.receipts(id).map(|(key, _)| key.clone()));
        }
        Ok(())
    }

    fn load<'a>(
        &self,
        parts: &mut Parts,
        ids: impl Iterator<Item = &'a SessionId>,
    ) -> Result<(), Unread> {
        let ids = ids.filter(|_| self.hold.is_none()).map(SessionId::as_str);
        parts.machine.load_all(parts.pages, ids, Reach::Family)
    }

    /// The next frame of the file, with all loaded that it changes.
    fn next_frame(&mut self, parts: &mut Parts, now: Now) -> Result<Option<Frame>, Unread> {
        let replacement = &mut self.replacement;
        if let Some(frames) = replacement.frames.as_mut().filter(|_| replacement.next.is_none()) {
            match frames.next(parts.files) {
                NextFrame::Frame(frame) => {
                    let frame = take_frame(&mut Take(frame));
                    replacement.next = Some(frame.expect("this process has encoded it"));
                    replacement.failed_reads = 0;
                }
                NextFrame::End => replacement.frames = None,
                NextFrame::Pending => return Err(Unread::Pending),
                NextFrame::Damaged => {
                    parts.facts.chunk_read_failures += 1;
                    replacement.failed_reads += 1;
                    replacement.retry_at = now.monotonic + RETRY_INTERVAL;
                    return Err(Unread::Pending);
                }
            }
        }
        let ids = match &self.replacement.next {
            Some(Frame::Session(loaded)) => {
                let keeper = loaded.1.sharing().and_then(|sharing| sharing.keeper.as_ref());
                [Some(&loaded.0), loaded.1.base(), keeper]
            }
            Some(Frame::Deletion((_, id, _), _)) => [Some(id), None, None],
            _ => [None; 3],
        };
        self.load(parts, ids.into_iter().flatten())?;
        Ok(self.replacement.next.take())
    }

    /// Returns the work that took, in bytes of entries.
    fn install_frame(&mut self, parts: &mut Parts, frame: Frame) -> usize {
        let replacement = &mut self.replacement;
        match frame {
            Frame::Session(loaded) => {
                let (id, session) = *loaded;
                replacement.stale.remove(&key_of(parts.machine, &id));
                return install_session(parts, id, session);
            }
            Frame::Deletion(key, record) => {
                replacement.stale_receipts.remove(&key);
                parts.machine.install_receipt(key, record, &mut replacement.doubts);
            }
            Frame::NumbersLives | Frame::Lineage(_) | Frame::Unerased(_) => {}
        }
        0
    }

    /// Removes a session or a receipt that the snapshot lacks. Returns whether there was one.
    fn remove_stale(&mut self, parts: &mut Parts) -> Result<bool, Unread> {
        assert!(self.replacement.frames.is_none(), "no later frame has the record");
        if let Some(id) = self.replacement.stale.first().map(|key| keys::id_of(&key.to_bytes())) {
            self.load(parts, [&id].into_iter())?;
            self.replacement.stale.pop_first();
            remove_session(parts, &id);
        } else if let Some(key) = self.replacement.stale_receipts.first().cloned() {
            self.load(parts, [&key.1].into_iter())?;
            self.replacement.stale_receipts.pop_first();
            parts.machine.forget_receipt(&key);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Lets the group continue.
    fn complete(&self, parts: &mut Parts) -> End {
        self.chunk.iter().for_each(|chunk| parts.files.close(chunk.file()));
        if self.replacement.is_in_log {
            parts.files.close(self.snapshot_file());
        } else {
            assert!(self.heals.is_some(), "only a healing keeps the entries of the log");
            parts.files.discard(self.snapshot_file());
        }
        let group = &mut parts.groups[self.slot];
        if self.heals.is_none() || group.applied() != self.head().last {
            group.note_installed(self.head());
        }
        parts.files.has_changes = true;
        parts.facts.snapshots_installed += 1;
        End::Installed
    }
}

fn key_of(machine: &Machine, id: &SessionId) -> SortKey {
    SortKey::new(keys::record(machine.splits.placement, id.as_str()))
}

/// Returns the work that took, in bytes of entries.
fn install_session(parts: &mut Parts, id: SessionId, session: Session) -> usize {
    let (sessions, tenant) = (&parts.machine.sessions, session.creator().tenant_id);
    let known = sessions.find(id.as_str()).map(|slot| sessions.get(slot));
    let is_other = known.is_some_and(|known| known.life != session.life);
    let is_moved = known.is_some_and(|known| known.creator().tenant_id != tenant);
    let is_same_row = known.is_some_and(|known| known.has_row_of(&session));
    if is_other {
        remove_session(parts, &id);
    }
    let (machine, tails) = (&mut parts.machine, &mut parts.tails);
    let slot = machine.install(id, session);
    if !is_same_row {
        machine.note_installed_row(slot);
    }
    if is_moved && !is_other {
        tails.close_session(slot, TailEnd::Lost, machine);
    }
    if machine.sessions.get(slot).has_ended() {
        tails.close_session(slot, TailEnd::SessionDeleted, machine);
    }
    // The base's events may have come from a member that has moved this fork to a keeper since,
    // and has redacted them.
    tails.close_in_shared(slot, machine);
    tails.wake(slot);
    size_of::<Session>() + machine.searched_bytes(slot) * APPLIED_TEXT_WEIGHT
}

/// Removes a session that was deleted elsewhere, or that belongs to a group which this node lacks.
fn remove_session(parts: &mut Parts, id: &SessionId) {
    let (slot, is_deleted) = parts.machine.remove_missing(id);
    let end = if is_deleted { TailEnd::SessionDeleted } else { TailEnd::Lost };
    parts.tails.close_session(slot, end, parts.machine);
}

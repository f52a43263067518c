//! The last step of an import: replaces the group's records with those of the snapshot file.
//!
//! It lists the records that the group has here, installs each session and receipt of the file, and
//! removes the listed ones that the file lacks. Records are loaded as it reaches them. Once the new
//! ones fill a share of the cache, it pauses for a checkpoint, after which they can leave memory.
//! That checkpoint names the snapshot file, so a start replaces the whole group again.
//!
//! If the import holds the group's records in memory, it neither loads any nor pauses.

use std::collections::BTreeSet;

use model::api::TailEnd;
use model::ids::{Now, SessionId};
use model::limits::APPLIED_TEXT_WEIGHT;

use super::{End, Import};
use crate::base::codec::Take;
use crate::base::sort_key::SortKey;
use crate::files::file_set::Barrier;
use crate::files::file_set::locks::{Lock, Unreplaced};
use crate::files::frame_reader::{FrameReader, NextFrame};
use crate::shard::Shard;
use crate::state::encoding::{Frame, take_frame};
use crate::state::ending::Doubts;
use crate::state::ending::deletions::Key;
use crate::state::residency::loading::Reach;
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::tables::Unread;
use crate::tables::keys::{self, KeyRange};

/// Records that one turn adds to memory and its indexes, or removes.
const RECORDS_PER_TURN: usize = 16;
/// Each pause costs several syncs, during which the group falls further behind.
const RECORDS_PER_PAUSE_MIN: u64 = 96;
/// Monotonic microseconds before the snapshot file is read again after a failure.
const RETRY_MICROS: u64 = 500_000;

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
    retry_at: u64,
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

impl Import {
    /// Begins with the first record.
    pub(super) fn begin_replacing(&mut self, shard: &Shard) {
        let Replacement { is_in_log, doubts, .. } = self.replacement;
        let frames = Some(self.fetch.body.reader());
        self.replacement = Replacement { frames, ..Replacement::new(is_in_log, doubts) };
        let (machine, placement) = (&shard.machine, shard.options.placement);
        if self.hold.is_none() {
            let range = KeyRange::records(placement, self.range);
            self.replacement.listing = Walk::over(range).with(Reach::Family);
            return;
        }
        let slots = machine.of_group(self.group).filter(|slot| !machine.sessions.is_gone(*slot));
        self.replacement.stale =
            slots.map(|slot| key_of(shard, machine.sessions.id(slot))).collect();
        let receipts = machine.deletions.of_group(self.group, None);
        self.replacement.stale_receipts = receipts.map(|(key, _)| key.clone()).collect();
    }

    /// Does a slice of work.
    pub(super) fn replace(&mut self, shard: &mut Shard, now: Now) -> Result<(), End> {
        if self.is_paused(shard, now) || now.monotonic < self.replacement.retry_at {
            return Ok(());
        }
        match self.replace_some(shard, now) {
            Ok(true) => return Err(self.complete(shard)),
            Ok(false) => shard.turn.more_work = true,
            Err(Unread::Pending) => {}
            Err(Unread::Damaged(_)) => {
                self.pause(shard, Pause::Damage);
                return Ok(());
            }
        }
        let changed = self.replacement.changed;
        let fills_cache = RECORDS_PER_PAUSE_MIN <= changed
            && shard.options.cache_bytes() / 3 < changed * shard.machine.record_bytes();
        if now.monotonic < self.replacement.retry_at && self.hold.is_none() {
            self.pause(shard, Pause::Retry);
        } else if fills_cache
            && self.hold.is_none()
            && shard.files.writes_tables(&shard.machine, now)
            && !shard.files.space.no_space_to_write()
        {
            let barrier = shard.files.request_checkpoint();
            self.pause(shard, Pause::Checkpoint(barrier));
        }
        Ok(())
    }

    fn pause(&mut self, shard: &mut Shard, pause: Pause) {
        let unreplaced = Unreplaced { group: self.group, file: self.file, last: self.head().last };
        (self.replacement.pause, self.replacement.changed) = (Some(pause), 0);
        shard.files.locks.pause(&mut self.lock, unreplaced);
        shard.turn.more_work = true;
    }

    /// Ends a pause if it can.
    fn is_paused(&mut self, shard: &mut Shard, now: Now) -> bool {
        match self.replacement.pause {
            None => return false,
            Some(Pause::Checkpoint(barrier)) => {
                let has_failed = shard.files.space.checkpoint_retry_at.is_some()
                    || !shard.files.writes_tables(&shard.machine, now);
                if shard.files.locks.is_held(Lock::Checkpoint)
                    || !(shard.files.has_passed(barrier) || has_failed)
                {
                    return true;
                }
            }
            Some(Pause::Retry) => {
                if shard.files.locks.is_held(Lock::Checkpoint)
                    || now.monotonic < self.replacement.retry_at
                {
                    return true;
                }
            }
            Some(Pause::Damage) if !shard.files.locks.try_supersede() => return true,
            Some(Pause::Damage) => {
                self.hold = Some(shard.machine.hold_resident(self.range));
                shard.machine.supersede(self.range);
                self.replacement.doubts.has_lost_records = true;
                self.begin_replacing(shard);
            }
        }
        self.replacement.pause = None;
        shard.files.locks.exchange(&mut self.lock, Lock::Replacing);
        false
    }

    /// Returns whether all records are replaced.
    fn replace_some(&mut self, shard: &mut Shard, now: Now) -> Result<bool, Unread> {
        if !self.replacement.listing.is_over() {
            self.list_some(shard)?;
        }
        let mut room = if self.replacement.listing.is_over() { shard.room_to_apply() } else { 0 };
        for _ in 0..RECORDS_PER_TURN {
            if room == 0 {
                break;
            }
            if let Some(frame) = self.next_frame(shard, now)? {
                room = room.saturating_sub(self.install_frame(shard, frame));
            } else if !self.remove_stale(shard)? {
                return Ok(true);
            }
            self.replacement.changed += 1;
        }
        Ok(false)
    }

    fn list_some(&mut self, shard: &mut Shard) -> Result<(), Unread> {
        let ids = shard.machine.walk_ids(&mut shard.pages, &mut self.replacement.listing)?;
        let machine = &shard.machine;
        // A later group may have taken a part of the range.
        for id in ids.iter().filter(|id| machine.group_of_receipts(id) == self.group) {
            let session = machine.sessions.resident(id.as_str());
            self.replacement.stale.extend(session.map(|_| key_of(shard, id)));
            self.replacement
                .stale_receipts
                .extend(machine.receipts(id).map(|(key, _)| key.clone()));
        }
        Ok(())
    }

    fn load<'a>(
        &self,
        shard: &mut Shard,
        ids: impl Iterator<Item = &'a SessionId>,
    ) -> Result<(), Unread> {
        let ids = ids.filter(|_| self.hold.is_none()).map(SessionId::as_str);
        shard.machine.load_all(&mut shard.pages, ids, Reach::Family)
    }

    /// The next frame of the file, with all loaded that it changes.
    fn next_frame(&mut self, shard: &mut Shard, now: Now) -> Result<Option<Frame>, Unread> {
        let replacement = &mut self.replacement;
        if let Some(frames) = replacement.frames.as_mut().filter(|_| replacement.next.is_none()) {
            match frames.next(&mut shard.files) {
                NextFrame::Frame(frame) => {
                    let frame = take_frame(&mut Take(frame));
                    replacement.next = Some(frame.expect("this process has encoded it"));
                }
                NextFrame::End => replacement.frames = None,
                NextFrame::Pending => return Err(Unread::Pending),
                NextFrame::Damaged => {
                    shard.facts.chunk_read_failures += 1;
                    replacement.retry_at = now.monotonic + RETRY_MICROS;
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
        self.load(shard, ids.into_iter().flatten())?;
        Ok(self.replacement.next.take())
    }

    /// Returns the work that took, in bytes of entries.
    fn install_frame(&mut self, shard: &mut Shard, frame: Frame) -> usize {
        let replacement = &mut self.replacement;
        match frame {
            Frame::Session(loaded) => {
                let (id, session) = *loaded;
                replacement.stale.remove(&key_of(shard, &id));
                return install_session(shard, id, session);
            }
            Frame::Deletion(key, record) => {
                replacement.stale_receipts.remove(&key);
                shard.machine.install_receipt(key, record, &mut replacement.doubts);
            }
            Frame::NumbersLives | Frame::Lineage(_) | Frame::Unerased(_) => {}
        }
        0
    }

    /// Removes a session or a receipt that the snapshot lacks. Returns whether there was one.
    fn remove_stale(&mut self, shard: &mut Shard) -> Result<bool, Unread> {
        if let Some(id) = self.replacement.stale.first().map(|key| keys::id_of(&key.to_bytes())) {
            self.load(shard, [&id].into_iter())?;
            self.replacement.stale.pop_first();
            remove_session(shard, &id);
        } else if let Some(key) = self.replacement.stale_receipts.first().cloned() {
            self.load(shard, [&key.1].into_iter())?;
            self.replacement.stale_receipts.pop_first();
            shard.machine.forget_receipt(&key);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Lets the group continue.
    fn complete(&self, shard: &mut Shard) -> End {
        self.chunk.iter().for_each(|chunk| shard.files.close(chunk.file()));
        if self.replacement.is_in_log {
            shard.files.close(self.snapshot_file());
        } else {
            shard.files.discard(self.snapshot_file());
        }
        let group = &mut shard.groups[self.slot];
        if self.heals.is_none() || group.applied() != self.head().last {
            group.note_installed(self.head());
        }
        (shard.machine.residency.holds.replaced, shard.files.has_changes) = (None, true);
        shard.facts.snapshots_installed += 1;
        End::Installed
    }
}

fn key_of(shard: &Shard, id: &SessionId) -> SortKey {
    SortKey::new(keys::record(shard.options.placement, id.as_str()))
}

/// Returns the work that took, in bytes of entries.
fn install_session(shard: &mut Shard, id: SessionId, session: Session) -> usize {
    let (sessions, tenant) = (&shard.machine.sessions, session.creator().tenant_id);
    let known = sessions.find(id.as_str()).map(|slot| sessions.get(slot));
    let is_other = known.is_some_and(|known| known.life != session.life);
    let is_moved = known.is_some_and(|known| known.creator().tenant_id != tenant);
    let is_same_row = known.is_some_and(|known| known.has_row_of(&session));
    if is_other {
        remove_session(shard, &id);
    }
    let (machine, tails) = (&mut shard.machine, &mut shard.tails);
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
fn remove_session(shard: &mut Shard, id: &SessionId) {
    let (slot, is_deleted) = shard.machine.remove_missing(id);
    let end = if is_deleted { TailEnd::SessionDeleted } else { TailEnd::Lost };
    shard.tails.close_session(slot, end, &mut shard.machine);
}

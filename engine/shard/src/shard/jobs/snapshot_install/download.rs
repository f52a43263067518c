//! The first step of an installation: fetches and checks the frames of all sessions. The sender
//! keeps the state of their moment until then, so this step does not wait for events.

use model::doubling::HashRange;
use model::ids::{Now, SessionId};
use raft::Snapshot;

use super::spill::Spill;
use super::{End, INVALID_RECORDS, Incoming, Parts, Stage};
use crate::cluster::peer::SnapshotStep;
use crate::effect::FileName;
use crate::files::file_set::Origin;
use crate::files::file_writer::FileState;
use crate::state::encoding::{Contents, take_contents};
use crate::state::session::Session;
use crate::state::splits::{Lineage, doublings};

/// The sender's message has no room for its reason.
const ABANDONED: &str = "the sender gave up: its sessions change faster than it can send them, or \
                         the group has split or moved";

#[derive(Debug, Default)]
pub(super) struct Download {
    /// Bytes received, and the beginning of an incomplete frame.
    offset: u64,
    partial: Vec<u8>,
    pub(super) frames: Spill,
    /// Whether the next part has yet to be requested.
    is_due: bool,
    pub(super) lineage: Lineage,
    pub(super) numbers_lives: bool,
}

impl Incoming {
    /// The sessions that the snapshot stands for.
    pub(super) fn snapshot_range(&self) -> HashRange {
        HashRange { group: self.group, doublings: doublings(&self.download.lineage) }
    }

    pub(super) fn request_frames(&mut self, parts: &mut Parts, now: Now) {
        self.told_at = now.monotonic;
        self.download.is_due = false;
        let step = SnapshotStep::PullFrames { number: self.number, offset: self.download.offset };
        self.send(parts, self.from, step);
    }

    pub(super) fn continue_frames(&mut self, parts: &mut Parts, now: Now) {
        if self.download.is_due && !self.download.frames.is_full(parts.files) {
            self.request_frames(parts, now);
        }
    }

    /// Takes a message of the sender. Each of its shards counts its snapshots by itself, so the
    /// caller must have checked the group.
    pub(super) fn frames_came(
        &mut self,
        parts: &mut Parts,
        step: SnapshotStep,
        now: Now,
    ) -> Result<(), End> {
        let expected = (self.number, self.download.offset);
        match step {
            SnapshotStep::Frames { number, offset, bytes } if (number, offset) == expected => {
                self.heard_at = now.monotonic;
                // A repeated request has brought them. The next one brings them again.
                if self.download.frames.is_full(parts.files) {
                    return Ok(());
                }
                self.take_frames(parts, &bytes).ok_or(End::Failed(INVALID_RECORDS))
            }
            SnapshotStep::FramesEnd { number, offset, head } if (number, offset) == expected => {
                self.heard_at = now.monotonic;
                self.end_frames(parts, head)
            }
            SnapshotStep::Gone { number } if number == self.number => {
                Err(End::Withdrawn(ABANDONED))
            }
            _ => Ok(()),
        }
    }

    /// `None` if the frames are invalid.
    fn take_frames(&mut self, parts: &mut Parts, bytes: &[u8]) -> Option<()> {
        let download = &mut self.download;
        download.offset += bytes.len() as u64;
        download.is_due = true;
        download.partial.extend_from_slice(bytes);
        let mut contents = Contents::default();
        let taken = take_contents(&download.partial, &mut contents)?;
        download.frames.put(parts.files, download.partial.drain(..taken).as_slice());
        if download.frames.is_large(parts.options) {
            // It is removed before anything could refer to it.
            let file = FileName::Snapshot(parts.files.take_number());
            parts.files.create(file, Origin::Remote);
            download.frames.move_to(parts.files, file);
        }
        // It is the first frame, if there is one.
        if let Some(lineage) = contents.lineage {
            download.lineage = lineage;
        }
        download.numbers_lives |= contents.numbers_lives;
        let placement = parts.options.placement;
        let range = Some(self.snapshot_range()).filter(|range| placement.can_have_range(*range))?;
        let is_own = |(id, session): &(SessionId, Session)| {
            session.group == self.group
                && placement.contains(range, placement.hash_slot(id.as_str()))
        };
        let is_valid = contents.sessions.iter().all(is_own)
            && contents.deletions.iter().all(|((group, ..), _)| *group == self.group);
        is_valid.then_some(())
    }

    fn end_frames(&mut self, parts: &Parts, head: Snapshot) -> Result<(), End> {
        let applied = parts.groups[self.slot].applied().index;
        if !(applied < head.last.index || (applied == head.last.index && self.heals.is_some())) {
            return Err(End::Needless);
        }
        if !std::mem::take(&mut self.download.partial).is_empty() {
            return Err(End::Failed(INVALID_RECORDS));
        }
        self.head = Some(head);
        self.stage = Stage::PublishFrames;
        Ok(())
    }

    /// Only a published file can be read.
    pub(super) fn publish_frames(&mut self, parts: &mut Parts) {
        if let Some(file) = self.download.frames.file()
            && parts.files.state(file) != FileState::Durable
        {
            return parts.files.writer(file).finish();
        }
        self.fetch.frames = Some(self.download.frames.reader());
        self.stage = Stage::Events;
    }
}

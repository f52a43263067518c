//! The replicated marks of how far a session is archived, and in which archives.

use model::archived::{LivesInArchive, MarkPacked, PackedMark, PackedProgress, Point};
use model::ending::{MarkLives, NumberedLife};
use model::error::Code;
use model::ids::{ArchiveId, GroupId, Seq, SessionId};
use model::limits::ARCHIVE_OBJECT_EVENTS;

use crate::state::machine::{Applied, Machine};
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;

impl Session {
    /// See [`NumberedLife::generation`].
    pub fn generation(&self) -> u64 {
        self.extras.as_ref().map_or(0, |extras| extras.generation)
    }

    pub(crate) fn numbered_life(&self, id: SessionId) -> NumberedLife {
        NumberedLife::new(id, self.created_at, self.life).with_generation(self.generation())
    }

    /// The archive that its marks refer to.
    pub(crate) fn marked_in(&self) -> Option<ArchiveId> {
        self.extras.as_ref()?.archive.map(ArchiveId)
    }

    /// Whether the archive was ever reported to have any of its events.
    pub(crate) fn is_marked_in(&self, archive: ArchiveId) -> bool {
        self.marked_in() == Some(archive)
    }

    /// The `seq` up to which this archive has all events. The progress of another archive does not
    /// count.
    pub(crate) fn archived_in(&self, archive: ArchiveId) -> Seq {
        if self.is_marked_in(archive) { self.archived_seq } else { Seq(0) }
    }

    pub(crate) fn progress_in(&self, archive: ArchiveId) -> Option<PackedProgress> {
        self.extras.as_ref()?.progress.filter(|_| self.is_marked_in(archive))
    }

    /// The history that the session's own objects in an archive hold.
    pub(crate) fn stored_in(&self, archive: ArchiveId) -> Option<Point> {
        self.progress_in(archive).map(|progress| progress.stored)
    }

    /// The event after which the archiver continues. The layout `packed` begins at the first event,
    /// whatever the earlier layout has.
    pub(crate) fn copied_to(&self, archive: ArchiveId) -> Seq {
        self.progress_in(archive).map_or(self.archived_in(archive), |it| it.packed.seq)
    }

    /// The last event that may leave the disk since the archive has it. An archive without tails
    /// still extends its newest object, from the events on disk.
    pub(crate) fn evictable(&self, archive: ArchiveId, has_tails: bool) -> Seq {
        let last = self.stored_in(archive).map_or(self.archived_in(archive), |point| point.seq);
        if has_tails { last } else { Seq(last.0 / ARCHIVE_OBJECT_EVENTS * ARCHIVE_OBJECT_EVENTS) }
    }

    /// The bytes of its blocks in chunks.
    pub(crate) fn chunk_bytes(&self) -> u64 {
        self.extents.iter().filter(|it| it.archive().is_none()).map(|it| u64::from(it.bytes)).sum()
    }

    /// The archives that have some of it, as far as this replica knows. The marked one is first.
    pub(crate) fn archives(&self) -> Vec<ArchiveId> {
        // A snapshot names archive 0 for events that were deleted before they could be fetched.
        let evicted = self.extents.iter().filter_map(Extent::archive).filter(|it| it.0 != 0);
        distinct(self.known_archives().chain(evicted))
    }

    /// The same as far as all replicas know.
    fn known_archives(&self) -> impl Iterator<Item = ArchiveId> {
        let others = self.extras.iter().flat_map(|extras| extras.archives.iter().copied());
        self.marked_in().into_iter().chain(others)
    }

    /// Whether a write to this archive would make a deletion miss one of the session's archives.
    pub(crate) fn is_new_in(&self, archive: ArchiveId) -> bool {
        let listed = self.extras.as_ref().map_or(&[][..], |extras| &extras.archives);
        self.marked_in().is_some_and(|marked| marked != archive) && !listed.contains(&archive)
    }

    fn add_archive(&mut self, archive: ArchiveId) {
        let archives = distinct(self.known_archives().chain([archive]));
        self.extras_mut().archives = archives.into();
    }

    /// Has the marks refer to an archive. The progress in another archive ends.
    fn mark_in(&mut self, archive: ArchiveId) {
        if !self.is_marked_in(archive) {
            self.archived_seq = Seq(0);
            let extras = self.extras_mut();
            (extras.archive, extras.progress) = (Some(archive.0), None);
            extras.is_row_archived = false;
        }
    }

    /// Whether it has a watermark of its own objects already. The archiver repeats a whole batch if
    /// a full disk has refused a part, and the records must not be written again for that.
    pub(crate) fn repeats(&self, archive: ArchiveId, mark: &PackedMark) -> bool {
        mark.is_stored
            && self.progress_in(archive).is_some_and(|progress| {
                progress.after(mark.point, true) == progress
                    && self.archived_seq >= progress.packed.seq
            })
    }

    /// Advances the marks of the layout `packed`.
    pub(crate) fn mark_packed(&mut self, archive: ArchiveId, point: Point, is_stored: bool) {
        if self.is_new_in(archive) {
            self.add_archive(archive);
        }
        self.mark_in(archive);
        let progress = self.progress_in(archive).unwrap_or_default().after(point, is_stored);
        self.archived_seq = self.archived_seq.max(progress.packed.seq);
        self.extras_mut().progress = Some(progress);
    }
}

fn distinct(archives: impl Iterator<Item = ArchiveId>) -> Vec<ArchiveId> {
    let mut all = Vec::new();
    for archive in archives {
        if !all.contains(&archive) {
            all.push(archive);
        }
    }
    all
}

impl Machine {
    pub(crate) fn present_archive(&self) -> Option<ArchiveId> {
        self.archiving.as_ref().map(|archiving| archiving.archive())
    }

    /// Whether deletions wait for an archive that this node does not use.
    pub(crate) fn is_absent(&self, archive: ArchiveId, lost: &[ArchiveId]) -> bool {
        Some(archive) != self.present_archive() && !lost.contains(&archive)
    }

    /// Advances how far sessions are archived, by id, life and seq. Within one archive this never
    /// goes back; another archive begins anew.
    pub(crate) fn mark_lives(&mut self, group: GroupId, command: &MarkLives) -> Applied {
        let archive = ArchiveId(command.archive);
        let mut last = None;
        for mark in &command.marks {
            let id = mark.session.as_str();
            let Some(slot) = self.find_life(group, id, mark.life) else { continue };
            let session = self.sessions.get(slot);
            let seq = Seq(mark.seq).min(session.last_seq);
            if !session.is_marked_in(archive) || session.archived_seq < seq {
                let session = self.change(id, slot);
                session.mark_in(archive);
                session.archived_seq = seq;
            }
            self.note_marked(slot);
            last = Some(slot);
        }
        last.map_or_else(|| Code::SessionNotFound.into(), Applied::Session)
    }

    pub(crate) fn mark_packed(&mut self, group: GroupId, command: &MarkPacked) -> Applied {
        let mut last = None;
        for mark in &command.marks {
            let PackedMark { session, life, point, is_stored } = mark;
            let id = session.as_str();
            let has_point = |slot: &Slot| point.seq <= self.sessions.get(*slot).last_seq;
            let Some(slot) = self.find_life(group, id, *life).filter(has_point) else { continue };
            if !self.sessions.get(slot).repeats(command.archive, mark) {
                self.change(id, slot).mark_packed(command.archive, *point, *is_stored);
            }
            if *is_stored {
                self.note_events(id, slot);
            } else {
                self.note_marked(slot);
            }
            last = Some(slot);
        }
        last.map_or_else(|| Code::SessionNotFound.into(), Applied::Session)
    }

    /// Lets events up to `seq` be evicted, ahead of the log. The leader's history may end after
    /// this replica's last event, so the mark has no digest. Returns whether anything has changed.
    pub(crate) fn mark_early(
        &mut self,
        id: &str,
        slot: Slot,
        archive: ArchiveId,
        seq: Seq,
    ) -> bool {
        let seq = seq.min(self.sessions.get(slot).last_seq);
        let advances = self.sessions.get(slot).evictable(archive, true) < seq;
        if advances {
            let session = self.change(id, slot);
            session.mark_in(archive);
            (session.archived_seq, session.extras_mut().progress) = (seq, None);
            self.note_events(id, slot);
        }
        advances
    }

    /// Has sessions remember a further archive, so that their deletion reaches all of them.
    pub(crate) fn add_archive(&mut self, group: GroupId, command: &LivesInArchive) -> Applied {
        for (session, life) in &command.lives {
            if let Some(slot) = self.find_life(group, session.as_str(), *life) {
                self.change(session.as_str(), slot).add_archive(command.archive);
            }
        }
        Applied::Noted
    }

    pub(crate) fn find_life(&self, group: GroupId, id: &str, life: u64) -> Option<Slot> {
        self.sessions.find(id).filter(|slot| {
            let session = self.sessions.get(*slot);
            (session.group, session.life) == (group, life)
        })
    }
}

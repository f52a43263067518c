//! The second step of an installation: completes the extents of each session, and writes it to the
//! snapshot file.
//!
//! A session keeps the blocks that this node has. Its other events come from the sender or, if that
//! does not respond, from other members. Events that the sender names as archived are not fetched:
//! this node can read them from the archive too, even if the archive cannot be reached now.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use model::ids::{ArchiveId, Instant, Now, Seq, SessionId};
use model::limits::{SNAPSHOT_PART_BYTES, SNAPSHOT_RETRY_INTERVAL, SNAPSHOT_WANTS_MAX};
use raft::{NodeId, Snapshot};

use super::spill::Spill;
use super::{DAMAGED_TABLE, End, INVALID_RECORDS, Incoming, Next, Parts, Stage, UNREADABLE_FILE};
use crate::base::codec::Take;
#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::cluster::peer::{Run, SnapshotStep, Want};
use crate::files::checkpoint::{GroupMark, Head, put_end, put_head};
use crate::files::file_writer::FileState;
use crate::files::frame_reader::{FrameReader, NextFrame};
use crate::state::encoding::{Frame, put_deletion, put_session, take_frame};
use crate::state::residency::changes::RECORD_OVERHEAD_BYTES;
use crate::state::session::{Extent, Session};
use crate::tables::Unread;
use crate::wal::LogFloor;

/// Frames that one turn decodes.
const FRAMES_PER_TURN: usize = 64;
/// Sessions that wait for their events, unless their frames exceed [`SNAPSHOT_PART_BYTES`].
const INCOMPLETE_MAX: usize = 2 * SNAPSHOT_WANTS_MAX;
/// Received blocks that one turn checks and compresses. Each takes about a tenth of a millisecond.
const BLOCKS_PER_TURN: usize = 8;

#[derive(Debug)]
pub(super) struct Fetch {
    /// Reads the downloaded frames; `None` before the first and after the last.
    pub(super) frames: Option<FrameReader>,
    /// A session for which this node's own record is being read, with the bytes of its frame.
    next: Option<(SessionId, Session, usize)>,
    /// Events are fetched in this order.
    incomplete: VecDeque<Incomplete>,
    /// The node that is asked for events, and when it was asked if it has yet to respond.
    source: NodeId,
    asked_at: Option<Instant>,
    /// The rest of the last response. Its blocks are not checked yet.
    pub(super) received: VecDeque<Run>,
    /// The frames of the snapshot file, their number, and the chunks that they refer to.
    pub(super) body: Spill,
    pub(super) count: u64,
    chunks: BTreeSet<u64>,
    scratch: Vec<u8>,
}

/// A session that has the extents of its events up to `have`.
#[derive(Debug)]
struct Incomplete {
    id: SessionId,
    session: Session,
    have: Seq,
    /// The ranges that the sender holds in archives alone.
    archived: Vec<Extent>,
    frame_bytes: usize,
}

impl Fetch {
    pub(super) fn new(source: NodeId) -> Fetch {
        let (frames, next, incomplete, asked_at, received) = Default::default();
        let (body, count, chunks, scratch) = Default::default();
        Fetch { frames, next, incomplete, source, asked_at, received, body, count, chunks, scratch }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.asked_at.is_some()
    }

    fn has_room(&self) -> bool {
        self.incomplete.len() < INCOMPLETE_MAX
            && self.incomplete.iter().map(|it| it.frame_bytes).sum::<usize>() < SNAPSHOT_PART_BYTES
    }
}

impl Incomplete {
    /// Adds extents for the next events as long as only archives have them. Returns whether the
    /// session is complete then.
    fn pass_archived(&mut self) -> bool {
        while self.have < self.session.last_seq
            && let Some((archive, last)) = archive_of(&self.archived, self.have.next())
        {
            Extent::in_archive(self.have.next(), archive).push_to(&mut self.session.extents);
            self.have = last.min(self.session.last_seq);
        }
        self.session.last_seq <= self.have
    }

    /// Its next events, up to a range that only archives hold.
    fn want(&self) -> Want {
        let archived = self.archived.iter().find(|place| {
            self.have.next() < place.first && place.archive().is_some_and(|archive| archive.0 != 0)
        });
        let last = archived.map_or(Seq(u64::MAX), |place| Seq(place.first.0 - 1));
        let (life, last) = (self.session.life, last.min(self.session.last_seq));
        Want { session: self.id.clone(), life, after: self.have, last }
    }
}

/// The archive that alone holds an event, according to the snapshot, and the last event of that
/// range.
fn archive_of(places: &[Extent], seq: Seq) -> Option<(ArchiveId, Seq)> {
    let behind = places.partition_point(|place| place.first <= seq);
    let archive = places[behind.checked_sub(1)?].archive().filter(|archive| archive.0 != 0)?;
    let last = places.get(behind).map_or(u64::MAX, |next| next.first.0 - 1);
    Some((archive, Seq(last)))
}

impl Incoming {
    pub(super) fn fetch_events(&mut self, parts: &mut Parts, now: Now) -> Result<Next, End> {
        if self.files().any(|file| parts.files.is_full(file)) {
            return Ok(Next::Idle);
        }
        if !self.fetch.received.is_empty() {
            self.take_received(parts, now);
            return Ok(Next::Again);
        }
        let has_more = self.decode_frames(parts)?;
        if self.fetch.incomplete.is_empty() {
            if self.fetch.frames.is_none() {
                self.end_fetch(parts);
            }
        } else if !has_more && !self.fetch.is_waiting() {
            self.heard_at = now.monotonic;
            self.request_events(parts, now);
        }
        Ok(Next::again_if(has_more))
    }

    /// Takes some of the downloaded frames. Returns whether further ones can be taken at once.
    fn decode_frames(&mut self, parts: &mut Parts) -> Result<bool, End> {
        for _ in 0..FRAMES_PER_TURN {
            if !self.compare_with_own(parts)? || !self.fetch.has_room() {
                return Ok(false);
            }
            let Some(frames) = &mut self.fetch.frames else { return Ok(false) };
            let (frame, bytes) = match frames.next(parts.files) {
                NextFrame::Frame(frame) => (take_frame(&mut Take(frame)), frame.len()),
                NextFrame::Pending => return Ok(false),
                NextFrame::Damaged => return Err(End::Failed(UNREADABLE_FILE)),
                NextFrame::End => {
                    self.fetch.frames = None;
                    return Ok(false);
                }
            };
            match frame.ok_or(End::Failed(INVALID_RECORDS))? {
                Frame::Session(loaded) => self.fetch.next = Some((loaded.0, loaded.1, bytes)),
                Frame::Deletion(key, record) => {
                    self.write(parts, |out| put_deletion(out, &key, &record))
                }
                Frame::NumbersLives | Frame::Lineage(_) | Frame::Unerased(_) => {}
            }
        }
        Ok(true)
    }

    /// Gives the decoded session the blocks that this node has. Returns whether that is done.
    fn compare_with_own(&mut self, parts: &mut Parts) -> Result<bool, End> {
        let Some((id, session, _)) = &self.fetch.next else { return Ok(true) };
        let blocks = |own: &Session| {
            let last = Seq(own.hot_first().0 - 1);
            #[cfg(feature = "sabotage")]
            let last = if parts.options.sabotage == Some(Sabotage::TrustMemory) {
                own.last_seq
            } else {
                last
            };
            (own.life == session.life).then(|| (own.extents.clone(), last))
        };
        let own = match parts.machine.inspect(parts.pages, id, blocks) {
            Ok(own) => own.flatten(),
            Err(Unread::Pending) => return Ok(false),
            Err(Unread::Damaged(_)) if self.heals.is_some() => None,
            // The next installation begins with the damage known.
            Err(Unread::Damaged(_)) => return Err(End::Failed(DAMAGED_TABLE)),
        };
        let Some((id, mut session, frame_bytes)) = self.fetch.next.take() else { return Ok(true) };
        let (extents, have) = own.unwrap_or_else(|| (Vec::new(), session.shared_seq()));
        let archived = std::mem::replace(&mut session.extents, extents);
        let mut new = Incomplete { id, session, have, archived, frame_bytes };
        if new.pass_archived() {
            self.write_session(parts, &new);
        } else {
            self.fetch.incomplete.push_back(new);
        }
        Ok(true)
    }

    fn request_events(&mut self, parts: &mut Parts, now: Now) {
        let wants = self.fetch.incomplete.iter().take(SNAPSHOT_WANTS_MAX).map(Incomplete::want);
        let step = SnapshotStep::PullEvents { number: self.number, wants: wants.collect() };
        self.send(parts, self.fetch.source, step);
        self.fetch.asked_at = Some(now.monotonic);
    }

    /// Asks the next member if one does not respond.
    pub(super) fn repeat_request(&mut self, parts: &mut Parts, now: Now) {
        let is_late = |at: Instant| SNAPSHOT_RETRY_INTERVAL <= now.monotonic.since(at);
        if !self.fetch.asked_at.is_some_and(is_late) {
            return;
        }
        let own = parts.options.cluster.own;
        let reached = |id: &NodeId| *id != own && parts.neighbours.is_alive(*id, self.group);
        let mut members: Vec<NodeId> = self.head().membership.members().filter(reached).collect();
        members.sort_unstable();
        let next = members.iter().find(|id| self.fetch.source < **id).or(members.first());
        self.fetch.source = next.copied().unwrap_or(self.from);
        self.request_events(parts, now);
    }

    /// Whether a response has the next events. A slow sender may respond after another member was
    /// asked, and the response to a repeated request must not displace the next one.
    pub(super) fn expects(&self, from: NodeId, runs: &[Run]) -> bool {
        let next = self.fetch.incomplete.front().map(|it| (&it.id, it.have.next()));
        [self.fetch.source, self.from].contains(&from)
            && self.fetch.received.is_empty()
            && runs.first().is_some_and(|run| Some((&run.session, run.first)) == next)
    }

    /// Writes some of the received events, as long as they are the next ones.
    fn take_received(&mut self, parts: &mut Parts, now: Now) {
        for _ in 0..BLOCKS_PER_TURN {
            let Some(run) = self.fetch.received.pop_front() else { return };
            if parts.reads.checked(run).and_then(|run| self.take_run(parts, run)).is_none() {
                return self.fetch.received.clear();
            }
            self.heard_at = now.monotonic;
            self.fetch.asked_at = None;
            if let Some(complete) = self.fetch.incomplete.pop_front_if(Incomplete::pass_archived) {
                self.write_session(parts, &complete);
            }
        }
    }

    /// Writes events as blocks of the chunk. `None` if they are not the next ones.
    fn take_run(&mut self, parts: &mut Parts, run: Run) -> Option<()> {
        let is_next = |it: &&mut Incomplete| it.id == run.session && run.first == it.have.next();
        let Incomplete { id, session, have, .. } =
            self.fetch.incomplete.front_mut().filter(is_next)?;
        let Some(block) = run.block else {
            // It was deleted since, and so it will be here, before anyone can read it.
            session.extents.push(Extent::in_archive(run.first, ArchiveId(0)));
            *have = session.last_seq;
            return Some(());
        };
        let is_within = block.first() == run.first && block.last() <= session.last_seq;
        let chunk = self.chunk.as_mut().filter(|_| is_within)?;
        *have = block.last();
        let entries = chunk.put(parts.files, id.as_str(), &[session.without_text(block)]);
        session.extents.extend(entries.iter().map(|entry| entry.extent));
        Some(())
    }

    fn write_session(&mut self, parts: &mut Parts, fetched: &Incomplete) {
        let Incomplete { id, session, have, .. } = fetched;
        assert!(session.last_seq <= *have, "the session that replaces ours has all its events");
        let on_disk = session.extents.iter().filter(|extent| extent.archive().is_none());
        self.fetch.chunks.extend(on_disk.map(|extent| extent.chunk));
        self.write(parts, |out| put_session(out, id.as_str(), session, &session.extents));
    }

    /// Adds a frame to the snapshot file.
    fn write(&mut self, parts: &mut Parts, put: impl FnOnce(&mut Vec<u8>)) {
        let fetch = &mut self.fetch;
        fetch.scratch.clear();
        put(&mut fetch.scratch);
        fetch.body.put(parts.files, &fetch.scratch);
        fetch.count += 1;
        if fetch.body.is_large(parts.options) {
            // The head comes first, so it names each chunk that a later session may refer to.
            fetch.chunks.extend(parts.files.chunks.numbers().chain([self.file]));
            self.write_head(parts);
            let file = self.snapshot_file();
            self.fetch.body.move_to(parts.files, file);
        }
    }

    fn write_head(&self, parts: &mut Parts) {
        let Snapshot { last, membership } = self.head();
        let mark = GroupMark {
            group: self.group,
            last: *last,
            current_term: last.term,
            vote: None,
            membership: Arc::clone(membership),
            numbers_lives: self.download.numbers_lives,
            // A start may find damage whose superseding no checkpoint has recorded.
            is_dropped: true,
            has_early_changes: false,
            lineage: self.download.lineage.clone(),
        };
        // Including chunks of earlier snapshots: no checkpoint may have named them yet.
        let chunks = self.fetch.chunks.iter().copied().collect();
        #[cfg(feature = "sabotage")]
        let chunks = match parts.options.sabotage {
            Some(Sabotage::NameOwnChunkOnly) => vec![self.file],
            _ => chunks,
        };
        let head = Head {
            number: self.file,
            floor: LogFloor::first(),
            groups: vec![mark],
            newest_chunk: None,
            chunks,
            leftovers: Vec::new(),
            stored: None,
        };
        let mut frame = Vec::new();
        put_head(&mut frame, parts.options.identity(), &head);
        parts.files.writer(self.snapshot_file()).put(&frame);
    }

    fn end_fetch(&mut self, parts: &mut Parts) {
        if self.fetch.body.file().is_none() {
            self.write_head(parts);
        }
        let (files, mut end) = (&mut parts.files, Vec::new());
        put_end(&mut end, self.fetch.count);
        files.writer(self.snapshot_file()).put(&[self.fetch.body.in_memory(), &end].concat());
        let frames = std::mem::take(&mut self.download.frames).file();
        let chunk = self.chunk.take_if(|_| !self.fetch.chunks.contains(&self.file));
        assert!(chunk.iter().all(|it| it.entries.is_empty()), "no fetched block is discarded");
        frames.into_iter().chain(chunk.map(|it| it.file())).for_each(|file| files.discard(file));
        self.stage = Stage::Publish;
    }

    /// Publishes the chunk, and then the snapshot file.
    pub(super) fn publish(&mut self, parts: &mut Parts) -> Result<Next, End> {
        let (files, file) = (&mut parts.files, self.snapshot_file());
        if let Some(chunk) =
            self.chunk.as_mut().filter(|it| files.state(it.file()) != FileState::Durable)
        {
            return Ok(Next::again_if(chunk.finish(files)));
        }
        if files.state(file) == FileState::Open {
            files.space.reserve_mut().snapshot_bytes =
                files.writer(file).position() + self.fetch.count * RECORD_OVERHEAD_BYTES;
            files.writer(file).finish();
        }
        if files.state(file) != FileState::Durable {
            return Ok(Next::Idle);
        }
        // Many small snapshots can drain the reserve, so none is exempt.
        let Some(has_room) = files.has_room_to_flush() else { return Ok(Next::Idle) };
        if !has_room {
            // It may fit once the earlier snapshots are flushed, which also removes their files.
            let reserve = files.space.reserve();
            if files.has_changes && reserve.covers(reserve.snapshot_bytes) {
                files.request_checkpoint();
            }
            return Err(End::NoRoom);
        }
        self.stage = Stage::Install;
        Ok(Next::Idle)
    }
}

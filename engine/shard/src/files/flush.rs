//! A flush moves events from memory to a sealed chunk, and writes the state of all sessions to a
//! checkpoint, so that memory and log segments can be reused. It runs in small slices between the
//! turns of the shard.
//!
//! 1. A flush begins. Its checkpoint shows this moment: the applied index of every group. From then
//!    on, a session is captured before it changes. The others are captured in id order, some each
//!    turn. A captured session is a frame of the checkpoint and a run of events that are still in
//!    memory.
//! 2. The runs are written to the chunk, the frames to the checkpoint.
//! 3. The chunk is published, then the checkpoint. A crash before that leaves files that nothing
//!    refers to.
//! 4. The sessions get the new extents and their events leave memory, some each turn. Log segments
//!    that the checkpoint covers are released, and the previous checkpoint is removed.
//!
//! After the conversion to tables, a flush writes only the dirty [records], to tables. Those are
//! published before the checkpoint, which names them.

mod compression;
pub(crate) mod other_keys;
mod records;

use std::ops::ControlFlow;

use model::ids::{GroupId, Seq, SessionId};
use model::limits::CHECKPOINT_BYTES_PER_TURN;
use model::packed::Pack;

use self::compression::Compression;
use self::records::Records;
pub(crate) use self::records::{PublishedTables, TablePlan};
use crate::effect::FileName;
use crate::files::checkpoint::{GroupMark, Head, mark_of, put_end, put_head};
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_set::{FileSet, Origin};
use crate::files::file_writer::FileState;
use crate::state::capture::{Capture, Run};
use crate::state::encoding::{put_deletion, put_unerased};
use crate::state::ending::deletions::Key;
use crate::state::ending::leftovers::Leftover;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::wal::LogFloor;

/// Sessions visited or installed in one turn, whatever their size.
const SESSIONS_PER_TURN: usize = 512;
/// A slice copies so many compressed bytes in the place of one that it would compress.
const COPIED_BYTES_PER_WORK: usize = 4;

/// What a flush writes.
#[derive(Debug)]
pub(crate) struct Plan {
    /// Where the log begins once the checkpoint is durable.
    pub(crate) floor: LogFloor,
    pub(crate) groups: Vec<GroupMark>,
    pub(crate) leftovers: Vec<Leftover>,
    /// `None` if the checkpoint holds all sessions.
    pub(crate) tables: Option<TablePlan>,
    /// See [`StoredIn::replacing`](crate::files::checkpoint::StoredIn::replacing).
    pub(crate) replacing: Option<(GroupId, u64)>,
}

#[derive(Debug)]
pub(crate) struct Flush {
    pub(crate) head: Head,
    stage: Stage,
    /// The last session that the present stage has visited, in id order.
    cursor: Option<SessionId>,
    /// The last deletion that was written.
    deletion: Option<Key>,
    /// The frames that were written behind those of the sessions.
    later_frames: u64,
    chunk: Option<ChunkWriter>,
    compression: Compression,
    /// The session of each of the chunk's entries.
    slots: Vec<Slot>,
    /// Set if the flush writes tables, until the checkpoint is durable.
    records: Option<Records>,
    scratch: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The dirty records are being written to tables.
    Records,
    Capture,
    /// All sessions are captured, and the deletions are being written.
    Deletions,
    /// The sessions that this node has yet to erase are being written.
    Unerased,
    /// The rest of the captured data is being written.
    Drain,
    Publish,
    /// The sessions of the entries before this one have their new extents.
    Install(usize),
}

/// The outcome of a slice of work.
#[derive(Debug)]
pub(crate) enum Progress {
    /// The flush waits for the disk.
    Pending,
    Again,
    /// The checkpoint has just become durable, with these tables if it has any.
    Published(Option<PublishedTables>),
    Complete,
    /// The disk had no room. What the flush wrote is removed; memory and log stay as they were.
    NoSpace,
}

impl Flush {
    pub(crate) fn begin(machine: &mut Machine, files: &mut FileSet, plan: Plan) -> Flush {
        let Plan { floor, groups, leftovers, tables, replacing } = plan;
        assert_eq!(machine.capture.number, 0, "no flush captures");
        assert!(groups.is_sorted_by_key(|mark| mark.group), "groups are looked up by search");
        let number = files.take_number();
        files.create(FileName::Checkpoint(number), Origin::Local);
        let newest_chunk = (0 < machine.hot_bytes.held).then_some(number);
        let chunks = files.chunks.numbers().chain(newest_chunk).collect();
        let mut flush = Flush {
            head: Head { number, floor, groups, newest_chunk, chunks, leftovers, stored: None },
            stage: Stage::Capture,
            cursor: None,
            deletion: None,
            later_frames: 0,
            chunk: newest_chunk.map(|it| ChunkWriter::create(files, it, Origin::Local)),
            compression: Compression::default(),
            slots: Vec::new(),
            records: None,
            scratch: Vec::new(),
        };
        if let Some(tables) = tables {
            let counts = files.chunks.iter().map(|(_, it)| it.live).collect();
            flush.records = Some(Records::new(tables, replacing, counts, machine));
            flush.stage = Stage::Records;
        } else {
            assert!(replacing.is_none(), "only a checkpoint with tables names a snapshot file");
            machine.capture = Capture { number, ..Capture::default() };
            flush.put_head(files);
        }
        flush
    }

    /// Does a slice of work.
    pub(crate) fn work(&mut self, machine: &mut Machine, files: &mut FileSet) -> Progress {
        if self.files().any(|file| files.state(file) == FileState::NoSpace) {
            // The next flush would take the thread's response for its own.
            if self.compression.is_running(files) {
                return Progress::Pending;
            }
            self.abort(machine, files);
            return Progress::NoSpace;
        }
        match self.stage {
            Stage::Publish => return self.publish(files),
            Stage::Install(next) => return self.install(machine, files, next),
            _ if self.is_full(files) || self.compression.is_awaited(files) => {
                return Progress::Pending;
            }
            Stage::Records => {
                let goes_on = self.write_records(machine, files);
                return if goes_on { Progress::Again } else { Progress::Pending };
            }
            Stage::Capture => self.visit(machine),
            Stage::Deletions => self.put_deletions(machine, files),
            Stage::Unerased => self.put_unerased(machine, files),
            Stage::Drain => {}
        }
        self.drain(machine, files);
        Progress::Again
    }

    fn checkpoint(&self) -> FileName {
        FileName::Checkpoint(self.head.number)
    }

    /// Its open files.
    fn files(&self) -> impl Iterator<Item = FileName> {
        let tables = self.records.iter().flat_map(Records::files);
        tables.chain(self.chunk.iter().map(ChunkWriter::file)).chain([self.checkpoint()])
    }

    fn abort(&self, machine: &mut Machine, files: &mut FileSet) {
        machine.capture = Capture::default();
        files.compressed = None;
        if self.records.is_some() {
            machine.residency.changes.give_up_flush();
        }
        self.files().for_each(|file| files.discard(file));
    }

    fn is_full(&self, files: &FileSet) -> bool {
        files.is_full(self.checkpoint()) || self.chunk.iter().any(|it| files.is_full(it.file()))
    }

    fn put_head(&mut self, files: &mut FileSet) {
        self.scratch.clear();
        put_head(&mut self.scratch, files.identity(), &self.head);
        files.writer(self.checkpoint()).put(&self.scratch);
    }

    /// Captures some sessions in id order.
    fn visit(&mut self, machine: &mut Machine) {
        let Machine { sessions, capture, .. } = machine;
        let mut left = SESSIONS_PER_TURN;
        let mut last = None;
        sessions.visit(self.cursor.as_ref().map(SessionId::as_str), |id, slot, session| {
            capture.take(id.as_str(), slot, session);
            left -= 1;
            if left == 0 || CHECKPOINT_BYTES_PER_TURN <= capture.frames.len() {
                last = Some(id.clone());
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        if last.is_none() {
            capture.number = 0;
            self.stage = Stage::Deletions;
        } else {
            self.cursor = last;
        }
    }

    /// Writes the next deletions that happened before the moment that the checkpoint shows.
    fn put_deletions(&mut self, machine: &Machine, files: &mut FileSet) {
        self.scratch.clear();
        let (mut last, mut is_last) = (None, true);
        for (key, record) in machine.deletions.after(self.deletion.as_ref()) {
            if CHECKPOINT_BYTES_PER_TURN <= self.scratch.len() {
                is_last = false;
                break;
            }
            // A group that began after that moment is covered as far as the ancestor that had its
            // sessions.
            let parent = |group: &GroupId| machine.splits.placement.parent(*group);
            let mut groups = std::iter::successors(Some(key.0), parent);
            let mark = groups.find_map(|group| mark_of(&self.head.groups, group));
            if mark.is_some_and(|mark| record.index <= mark.last.index) {
                put_deletion(&mut self.scratch, key, record);
                self.later_frames += 1;
            }
            last = Some(key);
        }
        self.deletion = last.cloned().or(self.deletion.take());
        files.writer(self.checkpoint()).put(&self.scratch);
        if is_last {
            // Only a format that has deletions has those frames.
            let has_frames = !machine.unerased.is_empty()
                && self.head.groups.iter().any(|mark| mark.numbers_lives);
            self.stage = if has_frames { Stage::Unerased } else { Stage::Drain };
            self.cursor = None;
        }
    }

    /// Writes the next sessions that are yet to be erased. They come after the deletions: one that
    /// is written as complete has put its session among them by then.
    fn put_unerased(&mut self, machine: &Machine, files: &mut FileSet) {
        self.scratch.clear();
        for session in machine.unerased.after(self.cursor.take().as_ref()).take(SESSIONS_PER_TURN) {
            put_unerased(&mut self.scratch, session);
            self.later_frames += 1;
            self.cursor = Some(session.clone());
        }
        files.writer(self.checkpoint()).put(&self.scratch);
        if self.cursor.is_none() {
            self.stage = Stage::Drain;
        }
    }

    /// Moves captured data to the files, within the turn's budget.
    fn drain(&mut self, machine: &mut Machine, files: &mut FileSet) {
        files.writer(self.checkpoint()).put(&machine.capture.frames);
        machine.capture.frames.clear();
        let mut left = CHECKPOINT_BYTES_PER_TURN;
        let mut runs_left = SESSIONS_PER_TURN;
        while 0 < left && 0 < runs_left && !self.is_full(files) {
            let Some(run) = machine.capture.runs.front_mut() else { break };
            let session = machine.sessions.get(run.slot);
            let written = self.put_block(files, run, session);
            left = left.saturating_sub(written);
            runs_left -= 1;
            if run.last < run.first {
                machine.capture.runs.pop_front();
            }
        }
        if self.stage == Stage::Drain && machine.capture.runs.is_empty() {
            self.end(machine, files);
        }
    }

    /// Writes the first block of a run, unless a thread is compressing it. Returns the work that
    /// took, in bytes.
    fn put_block(&mut self, files: &mut FileSet, run: &mut Run, session: &Session) -> usize {
        let chunk = self.chunk.as_mut().expect("a run begins only when events are in memory");
        let block = session.hot_block(run.first);
        assert!(block.first() == run.first && block.last() <= run.last, "the capture sealed it");
        if let Some(pack) = self.compression.take(files, run, session) {
            let counts = |pack: &Pack| (pack.events(), pack.text_bytes());
            assert_eq!(block.whole_pack().map(counts), Some(counts(&pack)), "it is this block");
            chunk.put_compressed(files, run.id.as_str(), run.first, &pack);
            self.slots.push(run.slot);
            run.first = block.last().next();
            return pack.as_bytes().len() / COPIED_BYTES_PER_WORK;
        }
        if self.compression.is_awaited(files) {
            // This ends the slice.
            return CHECKPOINT_BYTES_PER_TURN;
        }

        run.first = block.last().next();
        let work = block.held_bytes();
        let entries = chunk.put(files, run.id.as_str(), &[block]);
        self.slots.extend(entries.iter().map(|_| run.slot));
        work
    }

    /// Ends the checkpoint, once everything is captured and written.
    fn end(&mut self, machine: &mut Machine, files: &mut FileSet) {
        self.scratch.clear();
        put_end(&mut self.scratch, machine.capture.sessions + self.later_frames);
        files.writer(self.checkpoint()).put(&self.scratch);
        machine.capture = Capture::default();
        self.stage = Stage::Publish;
    }

    /// Publishes the chunk, and then the checkpoint.
    fn publish(&mut self, files: &mut FileSet) -> Progress {
        if let Some(chunk) = &mut self.chunk
            && files.state(chunk.file()) != FileState::Durable
        {
            return if chunk.finish(files) { Progress::Again } else { Progress::Pending };
        }
        files.writer(self.checkpoint()).finish();
        if files.state(self.checkpoint()) != FileState::Durable {
            return Progress::Pending;
        }
        self.stage = Stage::Install(0);
        self.chunk.iter().for_each(|chunk| chunk.adopt(files));
        Progress::Published(self.records.take().map(|records| records.into_published(files)))
    }

    /// Gives some sessions their new extents, and drops the flushed events from memory.
    fn install(&mut self, machine: &mut Machine, files: &mut FileSet, next: usize) -> Progress {
        let mut left = CHECKPOINT_BYTES_PER_TURN;
        let mut place = next;
        let entries = self.chunk.as_ref().map_or(&[][..], |chunk| &chunk.entries);
        while place < entries.len() && 0 < left && place - next < SESSIONS_PER_TURN {
            let entry = &entries[place];
            let session = machine.sessions.get_mut(self.slots[place]);
            session.push_extent(entry.extent);
            let last = Seq(entry.extent.first.0 + u64::from(entry.count) - 1);
            session.evict(last);
            machine.hot_bytes.recount(session);
            machine.recount(self.slots[place]);
            left = left.saturating_sub(entry.extent.bytes as usize);
            place += 1;
        }
        self.stage = Stage::Install(place);
        if place < entries.len() || !machine.residency.changes.end_flush(SESSIONS_PER_TURN) {
            return Progress::Again;
        }
        self.files().for_each(|file| files.close(file));
        Progress::Complete
    }
}

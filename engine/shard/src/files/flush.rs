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
//! Once all nodes speak protocol 5, a flush writes only the dirty [records], to tables. Those are
//! published before the checkpoint, which names them.

pub(crate) mod other_keys;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use model::ids::{GroupId, Seq, SessionId};
use model::limits::CHECKPOINT_BYTES_PER_TURN;

use self::records::Records;
pub(crate) use self::records::{PublishedTables, TablePlan};
use crate::effect::{DiskOp, FileName};
use crate::files::checkpoint::{GroupMark, Head, put_end, put_head};
use crate::files::chunk::{BlockEncoder, ENTRIES_PER_FRAME, Format, put_entries, put_trailer};
use crate::files::file_writer::FileWriter;
use crate::state::capture::{Capture, Run};
use crate::state::encoding::{put_deletion, put_unerased};
use crate::state::ending::deletions::Key;
use crate::state::ending::leftovers::Leftover;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::wal::{LogFloor, LogIdentity};

/// Sessions visited or installed in one turn, whatever their size.
const SESSIONS_PER_TURN: usize = 512;

/// Flushes of one shard, one at a time.
#[derive(Debug)]
pub(crate) struct Flush {
    identity: LogIdentity,
    next_number: u64,
    /// The newest checkpoint on disk.
    published: Option<u64>,
    /// Its state of each group.
    marks: Vec<GroupMark>,
    /// Chunks that hold events.
    chunks: BTreeMap<u64, Format>,
    /// How many of them are plain.
    plain_chunks: usize,
    job: Option<Job>,
    /// Whether a flush would write anything new.
    pub(crate) has_changes: bool,
    /// When to retry after the disk had no room. Set until a flush is complete.
    pub(crate) retry_at: Option<u64>,
}

#[derive(Debug)]
struct Job {
    number: u64,
    floor: LogFloor,
    marks: Vec<GroupMark>,
    stage: Stage,
    /// The last session that the present stage has visited, in id order.
    cursor: Option<SessionId>,
    /// The last deletion that was written.
    deletion: Option<Key>,
    /// The frames that were written behind those of the sessions.
    later_frames: u64,
    checkpoint: FileWriter,
    chunk: Option<BlockEncoder>,
    /// The session of each of the chunk's entries.
    slots: Vec<Slot>,
    /// Set if the flush writes tables.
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
    /// The chunk's directory is being written. It begins at this offset and has the entries before
    /// `next`.
    Directory {
        begin: u64,
        next: usize,
    },
    /// The last bytes of both files are being written.
    Finish,
    PublishChunk,
    PublishCheckpoint,
    /// The sessions of the entries before this one have their new extents.
    Install(usize),
}

impl Flush {
    /// `newest` is the highest number of any other file of the shard.
    pub(crate) fn new(
        identity: LogIdentity,
        published: Option<u64>,
        chunks: BTreeMap<u64, Format>,
        newest: u64,
    ) -> Flush {
        let newest = published.max(chunks.keys().next_back().copied()).unwrap_or(0).max(newest);
        Flush {
            identity,
            next_number: newest + 1,
            published,
            marks: Vec::new(),
            plain_chunks: chunks.values().filter(|format| **format == Format::Plain).count(),
            chunks,
            job: None,
            has_changes: false,
            retry_at: None,
        }
    }

    /// A number for a file that is not written by a flush.
    pub(crate) fn take_number(&mut self) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        number
    }

    /// Adds a chunk that was not written by a flush.
    pub(crate) fn adopt_chunk(&mut self, number: u64, format: Format) {
        assert!(self.job.is_none(), "a running flush has named its chunks");
        self.add_chunk(number, format);
    }

    fn add_chunk(&mut self, number: u64, format: Format) {
        let is_new = self.chunks.insert(number, format).is_none();
        self.plain_chunks += usize::from(is_new && format == Format::Plain);
    }

    /// The number of chunks in the format of earlier releases.
    pub(crate) fn plain_chunks(&self) -> usize {
        self.plain_chunks
    }

    pub(crate) fn is_plain(&self, chunk: u64) -> bool {
        self.chunks.get(&chunk) == Some(&Format::Plain)
    }

    /// Chunks that hold events, the oldest first.
    pub(crate) fn chunks(&self) -> impl ExactSizeIterator<Item = u64> {
        self.chunks.keys().copied()
    }

    /// Removes chunks that nothing refers to any more: the next checkpoint does not name them.
    pub(crate) fn forget_chunks(&mut self, emptied: &BTreeSet<u64>) {
        assert!(self.job.is_none(), "a running flush has named its chunks");
        for chunk in emptied {
            self.plain_chunks -= usize::from(self.chunks.remove(chunk) == Some(Format::Plain));
        }
    }

    /// The number of the running flush. Its events are not yet in the extents of their sessions.
    pub(crate) fn unplaced(&self) -> Option<u64> {
        self.job.as_ref().map(|job| job.number)
    }

    /// The number that the next file gets.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }

    /// Whether the newest checkpoint on disk has this number or a later one.
    pub(crate) fn has_published(&self, number: u64) -> bool {
        Some(number) <= self.published
    }

    pub(crate) fn is_running(&self) -> bool {
        self.job.is_some()
    }

    /// Begins a flush. `floor` is where the log begins once the checkpoint is durable.
    pub(crate) fn begin(
        &mut self,
        machine: &mut Machine,
        floor: LogFloor,
        marks: Vec<GroupMark>,
        leftovers: Vec<Leftover>,
        (format, tables): (Format, Option<TablePlan>),
    ) {
        assert!(self.job.is_none(), "one flush at a time");
        assert_eq!(machine.capture.number, 0, "no flush captures");
        assert!(marks.is_sorted_by_key(|mark| mark.group), "groups are looked up by search");
        let number = self.take_number();
        let chunk =
            (0 < machine.hot_bytes.held).then(|| BlockEncoder::new(self.identity, number, format));
        let mut chunks: Vec<u64> = self.chunks().collect();
        chunks.extend(chunk.as_ref().map(|_| number));
        let newest_chunk = chunk.as_ref().map(|_| number);
        let groups = marks.clone();
        let head = Head { number, floor, groups, newest_chunk, chunks, leftovers, stored: None };
        let mut job = Job {
            number,
            floor,
            marks,
            stage: Stage::Capture,
            cursor: None,
            deletion: None,
            later_frames: 0,
            checkpoint: FileWriter::new(FileName::Checkpoint(number)),
            chunk,
            slots: Vec::new(),
            records: None,
            scratch: Vec::new(),
        };
        if let Some(plan) = tables {
            job.records = Some(Records::new(self.identity, head, plan, machine));
            job.stage = Stage::Records;
        } else {
            machine.capture = Capture { number, ..Capture::default() };
            put_head(&mut job.scratch, self.identity, &head);
            job.checkpoint.put(&job.scratch);
        }
        self.job = Some(job);
        self.has_changes = false;
    }

    /// Does a slice of work. Returns whether more can be done at once.
    pub(crate) fn work(&mut self, machine: &mut Machine, ops: &mut Vec<DiskOp>) -> bool {
        let Some(job) = &mut self.job else { return false };
        let mut goes_on = true;
        match job.stage {
            Stage::Records => goes_on = job.write_records(machine, &mut self.next_number, ops),
            Stage::Capture => {
                job.visit(machine);
                job.drain(machine);
            }
            Stage::Deletions => {
                job.put_deletions(machine);
                job.drain(machine);
            }
            Stage::Unerased => {
                job.put_unerased(machine);
                job.drain(machine);
            }
            Stage::Drain => job.drain(machine),
            Stage::Directory { begin, next } => job.write_directory(begin, next),
            Stage::Finish | Stage::PublishChunk | Stage::PublishCheckpoint => {}
            Stage::Install(next) => {
                let is_over = job.install(machine, next)
                    && machine.residency.changes.end_flush(SESSIONS_PER_TURN);
                if is_over {
                    self.job = None;
                }
                return !is_over;
            }
        }
        job.write(ops);
        match job.stage {
            Stage::Records
            | Stage::Capture
            | Stage::Deletions
            | Stage::Unerased
            | Stage::Drain
            | Stage::Directory { .. } => goes_on && !job.is_full(),
            Stage::Finish | Stage::PublishChunk | Stage::PublishCheckpoint => false,
            Stage::Install(_) => true,
        }
    }

    /// Notes that a write to one of the files is complete.
    pub(crate) fn written(
        &mut self,
        file: FileName,
        buffer: crate::base::aligned::AlignedBuffer,
        ops: &mut Vec<DiskOp>,
    ) {
        match self.job.as_mut().and_then(|job| job.stream(file)) {
            Some(stream) => stream.written(buffer),
            // The file was given up while this write was in flight, which may have made it anew.
            None => ops.push(DiskOp::FileRemove { file }),
        }
    }

    /// Notes that one of the files is durable under its name. After the checkpoint, returns the
    /// place before which log segments can be recycled.
    pub(crate) fn published(&mut self, file: FileName, ops: &mut Vec<DiskOp>) -> Option<LogFloor> {
        if let FileName::Table(_) = file {
            let writer = self.job.as_mut().and_then(|job| job.records.as_mut()?.writer.as_mut());
            if !writer.is_some_and(|writer| writer.published(file)) {
                // Its flush was given up meanwhile.
                ops.push(DiskOp::FileRemove { file });
            }
            return None;
        }
        let job = self.job.as_mut()?;
        match file {
            FileName::Chunk(number) => {
                assert_eq!((number, job.stage), (job.number, Stage::PublishChunk));
                job.stage = Stage::PublishCheckpoint;
                ops.push(DiskOp::FilePublish { file: job.checkpoint.file() });
                None
            }
            FileName::Checkpoint(number) => {
                assert_eq!((number, job.stage), (job.number, Stage::PublishCheckpoint));
                job.stage = Stage::Install(0);
                let (floor, format) = (job.floor, job.chunk.as_ref().map(|chunk| chunk.format));
                self.marks = std::mem::take(&mut job.marks);
                format.into_iter().for_each(|format| self.add_chunk(number, format));
                if let Some(before) = self.published.replace(number) {
                    ops.push(DiskOp::FileRemove { file: FileName::Checkpoint(before) });
                }
                self.retry_at = None;
                Some(floor)
            }
            FileName::Snapshot(_) | FileName::Segment(_) | FileName::Table(_) => {
                unreachable!("a flush writes a chunk and a checkpoint")
            }
        }
    }

    /// The tables of the checkpoint that has just become durable, if it has tables.
    pub(crate) fn published_tables(&mut self) -> Option<PublishedTables> {
        Some(self.job.as_mut()?.records.take()?.into_published())
    }

    /// The state of each group in the newest checkpoint of this process.
    pub(crate) fn covered_by_published(&self) -> &[GroupMark] {
        &self.marks
    }

    /// Abandons a flush, since there was no room for a file. What it wrote is removed; memory and
    /// log stay as they are. Does nothing if the file belongs to a flush that was abandoned before.
    pub(crate) fn give_up(
        &mut self,
        machine: &mut Machine,
        file: FileName,
        retry_at: u64,
        ops: &mut Vec<DiskOp>,
    ) {
        let Some(job) = self.job.take_if(|job| job.stream(file).is_some()) else { return };
        assert!(!matches!(job.stage, Stage::Install(_)), "published files are written to no more");
        machine.capture = Capture::default();
        let other = [Some(job.checkpoint.file()), job.chunk.as_ref().map(|it| it.stream.file())];
        let tables = job.records.iter().flat_map(Records::files_to_remove);
        if job.records.is_some() {
            machine.residency.changes.give_up_flush();
        }
        for name in other.into_iter().flatten().chain(tables).filter(|name| *name != file) {
            ops.push(DiskOp::FileRemove { file: name });
        }
        self.retry_at = Some(retry_at);
        self.has_changes = true;
    }
}

impl Job {
    fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        let table = self.records.as_mut().and_then(|it| Some(&mut it.writer.as_mut()?.stream));
        let chunk = self.chunk.as_mut().map(|it| &mut it.stream);
        let streams = [Some(&mut self.checkpoint), chunk, table];
        streams.into_iter().flatten().find(|stream| stream.file() == file)
    }

    fn is_full(&self) -> bool {
        self.checkpoint.is_full() || self.chunk.as_ref().is_some_and(|it| it.stream.is_full())
    }

    /// Captures some sessions in id order.
    fn visit(&mut self, machine: &mut Machine) {
        if self.is_full() {
            return;
        }
        let Machine { sessions, capture, .. } = machine;
        let mut left = SESSIONS_PER_TURN;
        let mut last = None;
        let mut ended = true;
        sessions.visit(self.cursor.as_ref().map(SessionId::as_str), |id, slot, session| {
            capture.take(id.as_str(), slot, session);
            left -= 1;
            if left == 0 || CHECKPOINT_BYTES_PER_TURN <= capture.frames.len() {
                last = Some(id.clone());
                ended = false;
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        if ended {
            capture.number = 0;
            self.stage = Stage::Deletions;
        } else {
            self.cursor = last;
        }
    }

    /// Writes the next deletions that happened before the moment that the checkpoint shows.
    fn put_deletions(&mut self, machine: &Machine) {
        if self.is_full() {
            return;
        }
        self.scratch.clear();
        let (mut last, mut is_last) = (None, true);
        for (key, record) in machine.deletions.after(self.deletion.as_ref()) {
            if CHECKPOINT_BYTES_PER_TURN <= self.scratch.len() {
                is_last = false;
                break;
            }
            // A group that began after that moment is covered as far as the ancestor that had its
            // sessions.
            let parent = |group: &GroupId| machine.divisions.placement.parent(*group);
            let mut groups = std::iter::successors(Some(key.0), parent);
            let mark = groups.find_map(|group| mark_of(&self.marks, group));
            if mark.is_some_and(|mark| record.index <= mark.index) {
                put_deletion(&mut self.scratch, key, record);
                self.later_frames += 1;
            }
            last = Some(key);
        }
        self.deletion = last.cloned().or(self.deletion.take());
        self.checkpoint.put(&self.scratch);
        if is_last {
            // Only a format that has deletions has those frames.
            let has_frames =
                !machine.unerased.is_empty() && self.marks.iter().any(|mark| mark.numbers_lives);
            self.stage = if has_frames { Stage::Unerased } else { Stage::Drain };
            self.cursor = None;
        }
    }

    /// Writes the next sessions that are yet to be erased. They come after the deletions: one that
    /// is written as complete has put its session among them by then.
    fn put_unerased(&mut self, machine: &Machine) {
        if self.is_full() {
            return;
        }
        self.scratch.clear();
        for session in machine.unerased.after(self.cursor.take().as_ref()).take(SESSIONS_PER_TURN) {
            put_unerased(&mut self.scratch, session);
            self.later_frames += 1;
            self.cursor = Some(session.clone());
        }
        self.checkpoint.put(&self.scratch);
        if self.cursor.is_none() {
            self.stage = Stage::Drain;
        }
    }

    /// Moves captured data to the files' streams, within the turn's budget.
    fn drain(&mut self, machine: &mut Machine) {
        self.checkpoint.put(&machine.capture.frames);
        machine.capture.frames.clear();
        let mut left = CHECKPOINT_BYTES_PER_TURN;
        let mut runs_left = SESSIONS_PER_TURN;
        while 0 < left && 0 < runs_left && !self.is_full() {
            let Some(run) = machine.capture.runs.front_mut() else { break };
            let session = machine.sessions.get(run.slot);
            let written = self.put_block(run, session);
            left = left.saturating_sub(written);
            runs_left -= 1;
            if run.last < run.first {
                machine.capture.runs.pop_front();
            }
        }
        if self.stage == Stage::Drain && machine.capture.runs.is_empty() {
            self.end(machine);
        }
    }

    /// Writes the first block of a run. Returns the work that took, in bytes.
    fn put_block(&mut self, run: &mut Run, session: &Session) -> usize {
        let chunk = self.chunk.as_mut().expect("a run begins only when events are in memory");
        let block = session.hot_block(run.first);
        assert!(block.first() == run.first && block.last() <= run.last, "the capture sealed it");
        run.first = block.last().next();
        let work = match chunk.format {
            Format::Plain => block.json_bytes(),
            Format::Packed => block.held_bytes(),
        };
        let entries = chunk.put(run.id.as_str(), &[block]);
        self.slots.extend(entries.iter().map(|_| run.slot));
        work
    }

    /// Ends the checkpoint, once everything is captured and written to the streams.
    fn end(&mut self, machine: &mut Machine) {
        self.scratch.clear();
        put_end(&mut self.scratch, machine.capture.sessions + self.later_frames);
        self.checkpoint.put(&self.scratch);
        machine.capture = Capture::default();
        self.stage = match &self.chunk {
            Some(chunk) => Stage::Directory { begin: chunk.stream.position(), next: 0 },
            None => Stage::Finish,
        };
    }

    /// Writes the next frame of the chunk's directory, and the trailer after the last.
    fn write_directory(&mut self, begin: u64, next: usize) {
        if self.is_full() {
            return;
        }
        let BlockEncoder { stream: chunk, entries, .. } =
            self.chunk.as_mut().expect("a directory is a chunk's");
        let end = entries.len().min(next + ENTRIES_PER_FRAME);
        self.scratch.clear();
        if next < end {
            put_entries(&mut self.scratch, &entries[next..end]);
        }
        self.stage = Stage::Directory { begin, next: end };
        if end == entries.len() {
            put_trailer(&mut self.scratch, chunk.position(), (begin, end));
            self.stage = Stage::Finish;
        }
        chunk.put(&self.scratch);
    }

    /// Gives pieces of both files to the disk, and asks to publish them once all is written.
    fn write(&mut self, ops: &mut Vec<DiskOp>) {
        let finishing = self.stage == Stage::Finish;
        let mut chunk = self.chunk.as_mut().map(|chunk| &mut chunk.stream);
        for stream in [Some(&mut self.checkpoint), chunk.as_deref_mut()].into_iter().flatten() {
            ops.extend(if finishing { stream.finish() } else { stream.write() });
        }
        let written =
            self.checkpoint.is_written() && chunk.as_deref().is_none_or(FileWriter::is_written);
        if finishing && written {
            let (stage, file) = match chunk {
                Some(chunk) => (Stage::PublishChunk, chunk.file()),
                None => (Stage::PublishCheckpoint, self.checkpoint.file()),
            };
            self.stage = stage;
            ops.push(DiskOp::FilePublish { file });
        }
    }

    /// Gives some sessions their new extents and drops the flushed events from memory. Returns
    /// whether all are done.
    fn install(&mut self, machine: &mut Machine, next: usize) -> bool {
        let mut left = CHECKPOINT_BYTES_PER_TURN;
        let mut place = next;
        let entries = self.chunk.as_mut().map_or(&mut [][..], |chunk| &mut chunk.entries);
        while place < entries.len() && 0 < left && place - next < SESSIONS_PER_TURN {
            let entry = &mut entries[place];
            // Freed one by one: a million names at once would take long.
            entry.session = Box::default();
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
        place == entries.len()
    }
}

/// The last entry of a group that a checkpoint covers.
pub(crate) fn covered(marks: &[GroupMark], group: GroupId) -> u64 {
    mark_of(marks, group).map_or(0, |mark| mark.index.0)
}

fn mark_of(marks: &[GroupMark], group: GroupId) -> Option<&GroupMark> {
    marks.binary_search_by_key(&group, |mark| mark.group).ok().map(|place| &marks[place])
}

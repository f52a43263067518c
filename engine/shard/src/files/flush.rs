//! A flush moves events from memory to a sealed chunk, and the dirty [records] to tables, so that
//! memory and log segments can be reused. It runs in small slices between the turns of the shard.
//!
//! 1. A flush begins. Its checkpoint shows this moment: the applied index of every group. From then
//!    on, a dirty record is captured before it changes. The others are captured in key order, some
//!    each turn.
//! 2. A record's events that are still in memory are written to the chunk, and the record to a
//!    table.
//! 3. The tables and the chunk are published, then the checkpoint that names them. A crash before
//!    that leaves files that nothing refers to.
//! 4. The sessions get the new extents and their events leave memory, some each turn. Log segments
//!    that the checkpoint covers are released, and the previous checkpoint is removed.
//!
//! A start loads the sessions of a checkpoint without tables as dirty records, so the first flush
//! converts it. Without room for those tables, the disk counts as full until deletions free some.

mod compression;
pub(crate) mod other_keys;
mod records;

use model::ids::{GroupId, Seq, SessionId};
use model::limits::CHECKPOINT_BYTES_PER_TURN;
use model::packed::Pack;

use self::compression::Compression;
use self::records::Records;
pub(crate) use self::records::{PublishedTables, TablePlan};
use crate::effect::FileName;
use crate::files::checkpoint::{GroupMark, Head, put_end};
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_set::{FileSet, Origin};
use crate::files::file_writer::FileState;
use crate::state::encoding::put_unerased;
use crate::state::ending::leftovers::Leftover;
use crate::state::machine::Machine;
use crate::state::residency::changes::Run;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::wal::LogFloor;

/// Sessions listed or installed in one turn, whatever their size.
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
    pub(crate) tables: TablePlan,
    /// See [`StoredIn::replacing`](crate::files::checkpoint::StoredIn::replacing).
    pub(crate) replacing: Option<(GroupId, u64)>,
}

#[derive(Debug)]
pub(crate) struct Flush {
    pub(crate) head: Head,
    stage: Stage,
    /// The last of the unerased sessions that are written, and their number.
    cursor: Option<SessionId>,
    unerased: u64,
    chunk: Option<ChunkWriter>,
    compression: Compression,
    /// The session of each of the chunk's entries.
    slots: Vec<Slot>,
    /// Set until the checkpoint is durable.
    records: Option<Records>,
    scratch: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The dirty records are being written to tables.
    Records,
    /// The sessions that this node has yet to erase are being written.
    Unerased,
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
    /// The checkpoint has just become durable, with these tables.
    Published(PublishedTables),
    Complete,
    /// The disk had no room. What the flush wrote is removed; memory and log stay as they were.
    NoSpace,
}

impl Flush {
    pub(crate) fn begin(machine: &mut Machine, files: &mut FileSet, plan: Plan) -> Flush {
        let Plan { floor, groups, leftovers, tables, replacing } = plan;
        assert!(groups.is_sorted_by_key(|mark| mark.group), "groups are looked up by search");
        let number = files.take_number();
        files.create(FileName::Checkpoint(number), Origin::Local);
        let new_chunk = (machine.hot_bytes.held > 0).then_some(number);
        let chunks = files.chunks.numbers().chain(new_chunk).collect();
        let live_bytes = files.chunks.iter().map(|(_, it)| it.live).collect();
        Flush {
            head: Head {
                number,
                floor,
                groups,
                newest_chunk: None,
                chunks,
                leftovers,
                stored: None,
            },
            stage: Stage::Records,
            cursor: None,
            unerased: 0,
            chunk: new_chunk.map(|it| ChunkWriter::create(files, it, Origin::Local)),
            compression: Compression::default(),
            slots: Vec::new(),
            records: Some(Records::new(tables, replacing, live_bytes, machine)),
            scratch: Vec::new(),
        }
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
            Stage::Publish => self.publish(files),
            Stage::Install(next) => self.install(machine, files, next),
            _ if self.is_full(files) || self.compression.is_awaited(files) => Progress::Pending,
            Stage::Records => {
                let goes_on = self.write_records(machine, files);
                if goes_on { Progress::Again } else { Progress::Pending }
            }
            Stage::Unerased => {
                self.put_unerased(machine, files);
                Progress::Again
            }
        }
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
        files.compressed = None;
        machine.residency.changes.give_up_flush();
        self.files().for_each(|file| files.discard(file));
    }

    fn is_full(&self, files: &FileSet) -> bool {
        files.is_full(self.checkpoint()) || self.chunk.iter().any(|it| files.is_full(it.file()))
    }

    /// Writes the next sessions that are yet to be erased, and ends the checkpoint after the last.
    /// They come after the records: a deletion that is written as complete has put its session
    /// among them by then.
    fn put_unerased(&mut self, machine: &Machine, files: &mut FileSet) {
        self.scratch.clear();
        for session in machine.unerased.after(self.cursor.take().as_ref()).take(SESSIONS_PER_TURN) {
            put_unerased(&mut self.scratch, session);
            self.unerased += 1;
            self.cursor = Some(session.clone());
        }
        if self.cursor.is_none() {
            put_end(&mut self.scratch, self.unerased);
            self.stage = Stage::Publish;
        }
        files.writer(self.checkpoint()).put(&self.scratch);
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
        let records = self.records.take().expect("a checkpoint is published once");
        Progress::Published(records.into_published(files))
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

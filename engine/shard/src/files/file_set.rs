//! The owner of a shard's files beside the log. It numbers them, writes and publishes them,
//! accounts for their space, and alone removes them.
//!
//! ```text
//!  create -> open -> durable -> referenced -> obsolete -> removed
//!              |        |                         after a checkpoint without it is durable
//!              `--------`-- discard ------------> removed after its operation in flight
//! ```
//!
//! A job fills its file and polls the file's state. It ends with [`FileSet::close`] once sessions
//! or a checkpoint refer to the file, or else with [`FileSet::discard`]. Single blocks of a chunk
//! can become obsolete too, and are then freed in place.

pub(crate) mod chunks;
pub(crate) mod locks;
mod reserve;
pub(crate) mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::ids::{GroupId, Instant, SessionId};
use model::limits::CHECKPOINT_BYTES_PER_TURN;
use model::packed::Pack;
use raft::Index;

use self::chunks::Chunks;
use self::locks::{Lock, Locks, Token};
use self::space::Space;
use crate::effect::{DamagedBlock, DiskOp, EraseBlocks, FileName, ReadId, ReadSource};
use crate::files::checkpoint::{Head, covered};
use crate::files::file_writer::{FileState, FileWriter};
use crate::tables::keys::Key;
use crate::tables::table::Table;
use crate::tables::{DAMAGED_PAGES_MAX, TableDamage};
use crate::wal::LogIdentity;

/// The first id of jobs' reads. Those of blocks and of the page cache lie below.
const FIRST_READ: u64 = 1 << 63;

/// A moment in the life of a shard. It has passed once a checkpoint that began later is durable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Barrier(u64);

#[derive(Debug)]
pub(crate) struct FileSet {
    /// When the disk last completed an operation.
    pub(crate) completed_at: Instant,
    identity: LogIdentity,
    next_number: u64,
    next_read: u64,
    open: BTreeMap<FileName, OpenFile>,
    pub(crate) chunks: Chunks,
    /// The number of the newest durable checkpoint; 0 if there is none.
    checkpoint: u64,
    /// The latest barrier that a job waits for.
    requested: Barrier,
    /// Whether a checkpoint would differ from the newest one.
    pub(crate) has_changes: bool,
    /// The work on tables that each job may do in this turn, in bytes.
    pub(crate) slice_bytes: usize,
    /// When blocks were last moved to another chunk.
    moved: Barrier,
    /// Installed snapshots that no checkpoint covers yet: group and last index of each.
    snapshots: BTreeMap<u64, (GroupId, Index)>,
    /// The output of a merge, until a durable checkpoint names it.
    pub(crate) merged: Option<MergedTables>,
    /// The result of [`FileSet::compress`], until the flush takes it.
    pub(crate) compressed: Option<Vec<Pack>>,
    /// Chunks that no session refers to, each with the moment from which on none does.
    obsolete: Vec<(Barrier, u64)>,
    /// The same for blocks in chunks that stay.
    obsolete_blocks: Vec<(Barrier, EraseBlocks)>,
    /// The keys of large records whose earlier versions no merge has room to drop.
    pub(crate) rewritten_records: BTreeSet<Key>,
    /// The file in which the disk is overwriting blocks, and whether those are obsolete ones.
    erasing: Option<FileName>,
    is_freeing_blocks: bool,
    /// Files of earlier runs that nothing refers to. They stay until this run's first log batch is
    /// durable: until then, a late batch of the previous run may reach the disk and refer to them.
    unnamed: Vec<FileName>,
    pub(crate) space: Space,
    pub(crate) locks: Locks,
    pub(crate) damage: KnownDamage,
    ops: Vec<DiskOp>,
}

#[derive(Debug)]
struct OpenFile {
    writer: FileWriter,
    origin: Origin,
    is_discarded: bool,
}

/// Where the content of a new file comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Local,
    /// Another replica or the archive.
    Remote,
}

/// Tables that replace others.
#[derive(Debug)]
pub(crate) struct MergedTables {
    pub(crate) inputs: Range<usize>,
    pub(crate) outputs: Vec<Arc<Table>>,
    pub(crate) lock: Token,
}

#[derive(Debug, Default)]
pub(crate) struct KnownDamage {
    /// The block that was last found damaged.
    pub(crate) block: Option<DamagedBlock>,
    /// The pages on which records may depend.
    pub(crate) pages: Vec<TableDamage>,
    /// Whether the tables have damage that a rebuild removes.
    pub(crate) wants_rebuild: bool,
    /// Whether a block is being repaired, or waits for another attempt.
    pub(crate) lacks_blocks: bool,
    /// The session of such a block, which no other replica could send.
    pub(crate) unrepaired: Option<SessionId>,
    /// The chunks whose header, directory or trailer is damaged, until no start needs them.
    pub(crate) chunks: BTreeSet<u64>,
    /// The last one that was found.
    pub(crate) last_chunk: Option<u64>,
    /// The groups with records that cannot be read.
    pub(crate) groups: BTreeSet<GroupId>,
    /// Whether keys cannot be read that serve all groups, such as those of lists.
    pub(crate) lacks_keys: bool,
    /// The number of the last verification if it has read everything, or else 0.
    pub(crate) verified: u64,
}

impl KnownDamage {
    pub(crate) fn add_page(&mut self, damage: TableDamage) {
        if self.pages.len() < DAMAGED_PAGES_MAX && !self.pages.contains(&damage) {
            self.pages.push(damage);
        }
    }
}

/// The files that a start has found.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) checkpoint: Option<u64>,
    pub(crate) chunks: Chunks,
    pub(crate) snapshots: BTreeMap<u64, (GroupId, Index)>,
    pub(crate) unnamed: Vec<FileName>,
    /// The highest number of any file.
    pub(crate) newest: u64,
}

impl FileSet {
    pub(crate) fn new(identity: LogIdentity, segment_bytes: u64, found: Found) -> FileSet {
        let Found { checkpoint, chunks, snapshots, unnamed, newest } = found;
        let checkpoint = checkpoint.unwrap_or(0);
        let newest = chunks.numbers().fold(newest.max(checkpoint), u64::max);
        FileSet {
            completed_at: Instant::ZERO,
            identity,
            next_number: newest + 1,
            next_read: FIRST_READ,
            open: BTreeMap::new(),
            chunks,
            checkpoint,
            requested: Barrier::default(),
            slice_bytes: CHECKPOINT_BYTES_PER_TURN,
            has_changes: false,
            moved: Barrier::default(),
            snapshots,
            merged: None,
            compressed: None,
            obsolete: Vec::new(),
            obsolete_blocks: Vec::new(),
            rewritten_records: BTreeSet::new(),
            erasing: None,
            is_freeing_blocks: false,
            unnamed,
            space: Space::new(segment_bytes),
            locks: Locks::default(),
            damage: KnownDamage::default(),
            ops: Vec::new(),
        }
    }

    pub(crate) fn identity(&self) -> LogIdentity {
        self.identity
    }

    pub(crate) fn take_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// The number that the next file gets.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }

    pub(crate) fn create(&mut self, file: FileName, origin: Origin) {
        let open = OpenFile { writer: FileWriter::new(file), origin, is_discarded: false };
        assert!(self.open.insert(file, open).is_none(), "a number is taken once");
    }

    pub(crate) fn writer(&mut self, file: FileName) -> &mut FileWriter {
        &mut self.open.get_mut(&file).expect("the file is open").writer
    }

    pub(crate) fn state(&self, file: FileName) -> FileState {
        self.open[&file].writer.state()
    }

    /// Whether the file's job should wait for the disk before it adds more.
    pub(crate) fn is_full(&self, file: FileName) -> bool {
        self.open[&file].writer.is_full()
    }

    /// Has a thread compress packs for the flush.
    pub(crate) fn compress(&mut self, packs: Vec<Pack>) {
        assert!(self.compressed.is_none(), "the flush has taken the previous ones");
        self.ops.push(DiskOp::Compress(packs));
    }

    /// Keeps a durable file.
    pub(crate) fn close(&mut self, file: FileName) {
        let open = self.open.remove(&file).expect("the file is open");
        assert_eq!(open.writer.state(), FileState::Durable, "only a durable file is referred to");
        self.remove_obsolete();
    }

    /// Removes an open file that nothing refers to.
    pub(crate) fn discard(&mut self, file: FileName) {
        self.open.get_mut(&file).expect("the file is open").is_discarded = true;
        self.remove_if_discarded(file);
    }

    fn remove_if_discarded(&mut self, file: FileName) {
        // An operation in flight could create the file again.
        let open = &self.open[&file];
        if open.is_discarded && !open.writer.is_in_flight() {
            if open.writer.is_on_disk() {
                // Its room must return to the reserve before another shard takes it.
                self.space.reserve_mut().note_write();
                self.remove(file);
            }
            self.open.remove(&file);
            self.remove_obsolete();
        }
    }

    fn remove(&mut self, file: FileName) {
        let is_needed = match file {
            FileName::Chunk(number) => self.chunks.get(number).is_some(),
            FileName::Checkpoint(number) => 0 < number && number == self.checkpoint,
            FileName::Snapshot(number) => self.snapshots.contains_key(&number),
            FileName::Table(_) => false,
            FileName::Segment(_) => true,
        };
        assert!(!is_needed && self.erasing != Some(file), "{file:?} must be out of use");
        self.ops.push(DiskOp::FileRemove { file });
    }

    pub(crate) fn is_open(&self, file: FileName) -> bool {
        self.open.contains_key(&file)
    }

    /// Whether a file with a lower number may get events, or has events that sessions do not refer
    /// to yet.
    pub(crate) fn has_open_before(&self, number: u64) -> bool {
        self.open.keys().any(|file| !matches!(file, FileName::Table(_)) && file.number() < number)
    }

    /// The first chunk that may get blocks of a session which is not on this node now.
    pub(crate) fn first_chunk_for_newcomers(&self) -> u64 {
        let open =
            self.open.iter().filter(|(_, it)| it.origin == Origin::Remote && !it.is_discarded);
        open.map(|(file, _)| file.number()).fold(self.next_number, u64::min)
    }

    /// The present moment.
    pub(crate) fn barrier(&self) -> Barrier {
        Barrier(self.next_number)
    }

    pub(crate) fn has_passed(&self, barrier: Barrier) -> bool {
        barrier.0 <= self.checkpoint
    }

    /// Requests a checkpoint, unless the barrier has passed or the running one passes it. Returns
    /// whether it has passed.
    pub(crate) fn require(&mut self, barrier: Barrier) -> bool {
        self.requested = self.requested.max(barrier);
        self.has_passed(barrier)
    }

    /// Requests a checkpoint of the present state.
    pub(crate) fn request_checkpoint(&mut self) -> Barrier {
        self.requested = self.barrier();
        self.requested
    }

    pub(crate) fn wants_checkpoint(&self) -> bool {
        !self.has_passed(self.requested)
    }

    /// Notes that sessions have got new places for some blocks.
    pub(crate) fn note_moves(&mut self) {
        self.moved = self.barrier();
    }

    /// Until it has passed, a start would look for blocks at places from which they were moved.
    pub(crate) fn last_moves(&self) -> Barrier {
        self.moved
    }

    /// Has a chunk that no session refers to removed, after a checkpoint without it.
    pub(crate) fn retire_chunk(&mut self, chunk: u64) {
        self.chunks.remove(chunk);
        let barrier = self.request_checkpoint();
        self.obsolete.push((barrier, chunk));
    }

    /// Frees blocks that no session refers to, after a checkpoint without them. If the process ends
    /// before that, their space returns only with that of their chunk.
    pub(crate) fn retire_blocks(&mut self, blocks: EraseBlocks) {
        let barrier = self.request_checkpoint();
        self.obsolete_blocks.push((barrier, blocks));
    }

    /// Whether chunks, or parts of some, are about to leave the disk.
    pub(crate) fn has_obsolete_chunks(&self) -> bool {
        !self.obsolete.is_empty() || !self.obsolete_blocks.is_empty() || self.is_freeing_blocks
    }

    /// The first chunk on the disk from a number on. It may be retired.
    pub(crate) fn first_chunk_from(&self, number: u64) -> Option<u64> {
        let retired = self.obsolete.iter().map(|(_, chunk)| *chunk).filter(|it| number <= *it);
        retired.chain(self.chunks.first_from(number)).min()
    }

    fn remove_obsolete(&mut self) {
        for (barrier, chunk) in std::mem::take(&mut self.obsolete) {
            if self.has_no_file_before(barrier) && self.erasing != Some(FileName::Chunk(chunk)) {
                self.remove(FileName::Chunk(chunk));
                self.damage.chunks.remove(&chunk);
            } else {
                self.obsolete.push((barrier, chunk));
            }
        }

        self.obsolete_blocks.retain(|(_, blocks)| self.chunks.get(blocks.file.number()).is_some());
        let is_due = self.obsolete_blocks.last().is_some_and(|it| self.has_no_file_before(it.0));
        if is_due && let Some((_, blocks)) = self.obsolete_blocks.pop_if(|_| self.erasing.is_none())
        {
            self.free(blocks);
        }
    }

    /// Whether no checkpoint or snapshot file from before a moment is left. The blocks that such a
    /// file names must exist as long as it does.
    fn has_no_file_before(&self, barrier: Barrier) -> bool {
        let is_earlier =
            |file: &FileName| matches!(file, FileName::Snapshot(it) if *it < barrier.0);
        self.has_passed(barrier)
            && !self.has_snapshot_before(barrier.0)
            && !self.open.keys().any(is_earlier)
    }

    /// Keeps a snapshot file until a checkpoint has the group's state up to an entry.
    pub(crate) fn add_snapshot(&mut self, file: u64, group: GroupId, last: Index) {
        self.snapshots.insert(file, (group, last));
    }

    /// The file with the state that a group's Raft node restarted from.
    pub(crate) fn snapshot_of(&self, group: GroupId, last: Index) -> u64 {
        let found = self.snapshots.iter().rfind(|(_, place)| **place == (group, last));
        *found.expect("a snapshot is installed from a file").0
    }

    pub(crate) fn has_snapshot_before(&self, number: u64) -> bool {
        self.snapshots.keys().any(|file| *file < number)
    }

    /// Removes what a durable checkpoint replaces: the previous one, the `tables` that only that
    /// has named, the snapshots that it covers, and obsolete chunks. It may name one snapshot.
    pub(crate) fn replace_checkpoint(&mut self, head: &Head, tables: Vec<FileName>) {
        assert_eq!(self.state(FileName::Checkpoint(head.number)), FileState::Durable);
        assert!(self.checkpoint < head.number, "a start reads the newest checkpoint");
        let previous = std::mem::replace(&mut self.checkpoint, head.number);
        for (_, chunk) in self.obsolete.iter().filter(|(barrier, _)| self.has_passed(*barrier)) {
            assert!(head.chunks.binary_search(chunk).is_err(), "no start needs a retired chunk");
        }
        let snapshot = head.stored.as_ref().and_then(|stored| Some(stored.replacing?.1));
        let previous = (0 < previous).then_some(FileName::Checkpoint(previous));
        let is_covered = |file: &u64, (group, last): &mut (GroupId, Index)| {
            last.0 <= covered(&head.groups, *group) && Some(*file) != snapshot
        };
        let snapshots = self.snapshots.extract_if(.., is_covered);
        let snapshots: Vec<_> = snapshots.map(|(file, _)| FileName::Snapshot(file)).collect();
        previous.into_iter().chain(tables).chain(snapshots).for_each(|file| self.remove(file));
        self.remove_obsolete();
    }

    #[cfg(feature = "sabotage")]
    pub(crate) fn remove_referenced(&mut self, file: FileName) {
        self.ops.push(DiskOp::FileRemove { file });
    }

    /// Notes that a batch of this run is durable.
    pub(crate) fn remove_unnamed(&mut self) {
        if !self.unnamed.is_empty() {
            std::mem::take(&mut self.unnamed).into_iter().for_each(|file| self.remove(file));
        }
    }

    pub(crate) fn erase(&mut self, blocks: EraseBlocks) {
        assert_eq!(self.erasing, None, "the disk overwrites one file at a time");
        assert!(!self.is_open(blocks.file), "only a complete file is overwritten");
        if let FileName::Table(_) = blocks.file {
            let is_alone = (blocks.only_frees || self.locks.is_held(Lock::Values))
                && !self.locks.is_rewriting_tables();
            assert!(is_alone, "no merge copies the values");
        }
        self.erasing = Some(blocks.file);
        self.ops.push(DiskOp::EraseBlocks(blocks));
    }

    /// Frees parts of a file that nothing refers to. No job waits for the outcome.
    pub(crate) fn free(&mut self, blocks: EraseBlocks) {
        self.erase(EraseBlocks { only_frees: true, ..blocks });
        self.is_freeing_blocks = true;
    }

    pub(crate) fn is_erasing(&self) -> bool {
        self.erasing.is_some()
    }

    /// Whether the disk is busy with obsolete blocks, so that no job can have others overwritten.
    pub(crate) fn is_freeing_blocks(&self) -> bool {
        self.is_freeing_blocks
    }

    /// Notes that the disk has overwritten the blocks, or has failed to.
    pub(crate) fn erased(&mut self) {
        if std::mem::take(&mut self.is_freeing_blocks) {
            self.space.reserve_mut().note_write();
        }
        self.erasing = None;
        self.remove_obsolete();
    }

    /// Requests a completion for the moment at which all files that were removed so far are gone.
    pub(crate) fn await_removals(&mut self) {
        self.ops.push(DiskOp::AwaitRemovals);
    }

    /// Begins a job's read of whole blocks.
    pub(crate) fn read(&mut self, file: FileName, offset: u64, bytes: usize) -> ReadId {
        let read = self.take_read_id();
        self.ops.push(DiskOp::FileRead { read, file, offset, bytes, source: ReadSource::Disk });
        read
    }

    pub(crate) fn take_read_id(&mut self) -> ReadId {
        self.next_read += 1;
        ReadId(self.next_read)
    }

    pub(crate) fn is_read_of_job(read: ReadId) -> bool {
        FIRST_READ <= read.0
    }

    /// Takes the buffer of a completed write.
    pub(crate) fn written(&mut self, file: FileName, buffer: AlignedBuffer) {
        self.writer(file).written(buffer);
        self.remove_if_discarded(file);
    }

    /// Notes that a file is durable under its name, or has found no room.
    pub(crate) fn ended(&mut self, file: FileName, state: FileState) {
        self.space.reserve_mut().note_write();
        self.writer(file).ended(state);
        self.remove_if_discarded(file);
    }

    /// Hands the turn's operations to the disk.
    pub(crate) fn submit(&mut self, ops: &mut Vec<DiskOp>) {
        if !(self.ops.is_empty() && self.open.is_empty()) {
            ops.append(&mut self.ops);
            ops.extend(self.open.values_mut().filter_map(|open| open.writer.next_op()));
        }
    }
}

//! The inputs and effects of a shard: causes come in as [`Input`], and all IO leaves as [`Effect`].
//! So the same shard runs under io_uring and under a simulator. A driver also calls the shard's
//! other methods, for its status, its counters and the time of its next turn.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::api::Event;
pub use model::archived::EraseStep;
use model::archived::Point;
use model::doubling::HashRange;
use model::ending::{Holder, NumberedLife};
pub use model::exchange::{FromShard, TailId, Ticket, ToShard};
use model::ids::{ArchiveId, Duration, Placement, Seq, SessionId};
use model::packed::Pack;
use raft::NodeId;

use crate::base::filter::Filter;
use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::PeerMessage;

/// Identifies one segment of the log. The segment's file carries this number, and so does every
/// batch in it. Each segment put to use takes the next number, also when its file is recycled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentNumber(pub u64);

/// Identifies one batch of the log. The first batch ever written has number 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchNumber(pub u64);

/// A file of a shard. Numbers grow. A number is used again only if a crash kept the checkpoint or
/// the snapshot of that number from being published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileName {
    /// Events, sorted and immutable.
    Chunk(u64),
    /// The state of all sessions at one moment.
    Checkpoint(u64),
    /// The state of one group's sessions, installed from another node's snapshot.
    Snapshot(u64),
    /// Records of sessions, and the keys that find them.
    Table(u64),
    /// A segment of the log. This name is for reads only.
    Segment(SegmentNumber),
}

impl FileName {
    pub fn number(self) -> u64 {
        match self {
            FileName::Chunk(number)
            | FileName::Checkpoint(number)
            | FileName::Snapshot(number)
            | FileName::Table(number) => number,
            FileName::Segment(number) => number.0,
        }
    }
}

/// What a shard reacts to.
#[derive(Debug)]
pub enum Input {
    /// A client's connection sends a request, opens a tail, or has written events to its client.
    Client(ToShard),
    /// A disk operation is complete.
    Disk(Completion),
    /// A message from another node's shard.
    Peer { from: NodeId, message: PeerMessage },
    /// A connection from another node was made, or the last one broke: then its process has
    /// probably ended.
    Link { node: NodeId, is_connected: bool },
    /// Operators have changed their targets for the cluster.
    Targets(OperatorTargets),
    /// The node's data directory exceeds its bound.
    Evict(EvictionOrder),
    /// Whether this node's own access to the archive fails. Sent when that changes.
    ArchiveFailing(bool),
    /// The shard's share of the free bytes on the disk. Sent while it has chunks to repack.
    FreeSpace(u64),
    /// Another node waits for the [verification](crate::cluster::replacement::Requests) with this
    /// number. Repeated as long as it waits.
    Verify(u64),
    /// Time has passed. Sent every few milliseconds while anything is in flight, less often when
    /// idle.
    Tick,
}

/// A deletion or redaction that has taken longer than promised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverdueErasure {
    pub age: Duration,
    pub stage: ErasureStage,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErasureStage {
    /// An expired session is not deleted yet.
    Expired,
    /// Events that forks share are not copied yet.
    Copying,
    /// The receipt is pending. Only the group's leader knows what may still hold the text.
    Erasing(Vec<Holder>),
}

/// Asks a shard to evict archived events from the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EvictionOrder {
    /// The archive that the node has found at its configured place.
    pub archive: ArchiveId,
    /// Bytes to free.
    pub bytes: u64,
    /// Whether the archive can return any event that it has, not only complete objects of 256.
    pub has_tails: bool,
}

/// Bytes of blocks in chunks, by what keeps them on the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ChunkBytes {
    /// Nothing: they are about to leave.
    pub evictable: u64,
    /// The archive cannot return their events yet.
    pub unarchived: u64,
    /// They hold the newest events of their sessions.
    pub kept: u64,
    /// The archive has other events, they continue another archive, or their chunk is damaged.
    pub blocked: u64,
    /// About how many sessions of clients have events in chunks or in memory; 0 only if none has.
    pub sessions: u64,
}

/// What a shard wants done.
#[derive(Debug)]
pub enum Effect {
    Disk(DiskOp),
    /// An answer for a client's connection. Replies of a turn come before its tail messages.
    Client(FromShard),
    /// A message for another node. It may be lost on the way.
    Send {
        to: NodeId,
        message: PeerMessage,
    },
}

/// An operation that a shard asks of its disk. A failed write or sync ends the process, unless the
/// disk only lacks space. At most one `LogWrite` is in flight.
#[derive(Debug)]
pub enum DiskOp {
    /// Writes a sealed batch and makes it durable; answered by [`Completion::LogDurable`] or
    /// [`Completion::LogRefused`].
    LogWrite(LogWrite),
    /// Prepares a segment file of `SEGMENT_BYTES` written bytes (zeros, or a recycled file's old
    /// content) that carries `number`, durable under its name; answered by
    /// [`Completion::SegmentReady`]. On a full disk, the first segment of a process gets its space
    /// only when it is written, so that a start can still log elections and deletions.
    SegmentPrepare {
        /// The number the file will carry.
        number: SegmentNumber,
        /// A file that is no longer needed and can be renamed, which saves making a new one.
        recycle: Option<SegmentNumber>,
        /// Whether the last segment has ended, and no checkpoint can release one: the log has no
        /// other, or the checkpoint has found no room. The new one may get its space as the first.
        has_ended: bool,
    },
    /// Grows or shrinks the reserve to `bytes`, as far as the disk has room; answered by
    /// [`Completion::Reserved`]. The reserve is allocated space that no other program can take.
    Reserve { bytes: u64 },
    /// Removes a segment no longer needed. Not answered.
    SegmentRemove { number: SegmentNumber },
    /// Writes to a file under its temporary name. A write at offset 0 creates the file. The bytes
    /// are not yet durable. On a full disk the write takes its space from the reserve. Answered by
    /// [`Completion::FileWritten`].
    FileWrite {
        file: FileName,
        /// Offset in the file, a multiple of `BLOCK_BYTES`.
        offset: u64,
        /// The bytes to write; their length is a multiple of `BLOCK_BYTES`.
        buffer: AlignedBuffer,
    },
    /// Syncs a written file, gives it its name and syncs the directory; answered by
    /// [`Completion::FilePublished`].
    FilePublish { file: FileName },
    /// Reads from a published file; answered by [`Completion::FileRead`].
    FileRead {
        /// Identifies the read in its completion.
        read: ReadId,
        file: FileName,
        /// Offset in the file, a multiple of `BLOCK_BYTES`.
        offset: u64,
        /// Length of the read, a multiple of `BLOCK_BYTES`.
        bytes: usize,
        source: ReadSource,
    },
    /// Removes a file. Not answered.
    FileRemove { file: FileName },
    /// Reads events that only the archive holds; answered by [`Completion::ArchiveRead`].
    ArchiveRead(ArchiveRead),
    /// Compares events with those that the archive holds; answered by
    /// [`Completion::ArchiveCompared`].
    ArchiveCompare(ArchiveCompare),
    /// Overwrites blocks of deleted sessions; answered by [`Completion::BlocksErased`].
    EraseBlocks(EraseBlocks),
    /// Waits for all earlier removals; answered by [`Completion::RemovalsDone`].
    AwaitRemovals,
    /// Calls [`Pack::compress_all`] outside the core; answered by [`Completion::Compressed`].
    Compress(Vec<Pack>),
    /// Has the archiver write nothing more of a deleted session; answered by
    /// [`Completion::ArchiveErased`].
    ArchiveErase(ArchiveErase),
}

/// Blocks in a chunk that were evicted, or whose sessions were deleted or have left the node. They
/// are overwritten with zeros, durably, and their space is freed.
#[derive(Debug)]
pub struct EraseBlocks {
    /// The chunk. It may be gone by now.
    pub file: FileName,
    /// The deleted sessions.
    pub sessions: Arc<BTreeSet<SessionId>>,
    /// Ranges whose sessions have left this node.
    pub ranges: BTreeSet<HashRange>,
    pub placement: Placement,
    /// Offsets of blocks that belong to later sessions with the same ids.
    pub kept: BTreeSet<u64>,
    /// The values of a table, or the evicted blocks of a chunk. With any, no other field counts.
    pub values: Vec<Range<u64>>,
    /// Whether only their space is wanted, and their content may stay.
    pub only_frees: bool,
}

impl EraseBlocks {
    pub(crate) fn at_places(file: FileName, values: Vec<Range<u64>>, placement: Placement) -> Self {
        let (sessions, ranges, kept) = Default::default();
        EraseBlocks { file, sessions, ranges, placement, kept, values, only_frees: false }
    }

    /// Whether the blocks of a session are erased, except those that are kept.
    pub(crate) fn covers(&self, session: &SessionId) -> bool {
        let has_left = || {
            let hash_slot = self.placement.hash_slot(session.as_str());
            (0..=self.placement.doublings_max()).any(|doublings| {
                let group = self.placement.group_of_slot(hash_slot, doublings);
                self.ranges.contains(&HashRange { group, doublings })
            })
        };
        self.sessions.contains(session) || (!self.ranges.is_empty() && has_left())
    }
}

/// A deleted session that the archiver must forget.
#[derive(Debug)]
pub struct ArchiveErase {
    /// Identifies the request in its completion.
    pub number: u64,
    pub life: NumberedLife,
    pub what: EraseStep,
}

#[derive(Debug)]
pub struct ArchiveRead {
    /// Identifies the read in its completion.
    pub read: ReadId,
    /// The archive that has the events. No other archive is asked.
    pub archive: ArchiveId,
    /// The archive may hold another life of the id by now, whose events it must not return.
    pub life: NumberedLife,
    /// The history that the session's own objects hold, if the session has such a mark.
    pub stored: Option<Point>,
    /// The first of the events.
    pub first: Seq,
    /// The last event that the reader needs, now or next. An answer may end before it.
    pub last: Seq,
    /// The evicted events around those, if the reader may continue in either direction.
    pub nearby: Option<RangeInclusive<Seq>>,
}

/// A comparison of events with the archive's copy. If they are the same, they can leave the disk.
#[derive(Debug)]
pub struct ArchiveCompare {
    /// Identifies the comparison in its completion.
    pub number: u64,
    /// The archive that should have the events. No other archive is asked.
    pub archive: ArchiveId,
    pub life: NumberedLife,
    /// As in [`ArchiveRead::stored`].
    pub stored: Option<Point>,
    /// Consecutive events, at least one.
    pub events: Vec<Event>,
}

/// The result of comparing events with the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compared {
    /// The archive has the same events, all of them.
    Same,
    /// The archive has other events, or lacks some.
    Different,
    /// The archive cannot be reached now.
    Unavailable,
}

/// A sealed batch to be written to the log.
#[derive(Debug)]
pub struct LogWrite {
    pub segment: SegmentNumber,
    /// Offset in the segment, a multiple of `BLOCK_BYTES`.
    pub offset: u64,
    /// The batch; its length is a multiple of `BLOCK_BYTES`.
    pub buffer: AlignedBuffer,
    pub batch: BatchNumber,
}

/// Identifies one read of a file until its completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadId(pub u64);

/// Where the bytes of a read may come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadSource {
    /// The kernel's page cache, or the disk after a miss. The two can differ, so the bytes prove
    /// neither that the disk is intact nor that it is damaged. An error comes from the disk.
    Cache,
    /// Only the disk. The page cache drops its copy.
    Disk,
}

/// A completed disk operation.
#[derive(Debug)]
pub enum Completion {
    /// A batch is durable.
    LogDurable {
        batch: BatchNumber,
        /// Its buffer, to be reused for the next batch.
        buffer: AlignedBuffer,
    },
    /// The disk had no room for a batch, and may hold any part of it. The shard repeats the write.
    LogRefused(LogWrite),
    /// The reserve has this size now.
    Reserved { bytes: u64 },
    /// A segment can be written to. A sparse one gets its space batch by batch.
    SegmentReady { number: SegmentNumber, is_sparse: bool },
    /// Bytes were written to a file. They are not yet durable.
    FileWritten {
        file: FileName,
        /// The buffer, to be reused for the next write.
        buffer: AlignedBuffer,
    },
    /// A file is durable under its name.
    FilePublished { file: FileName },
    /// The disk has no room for a segment or a file. The shard refuses appends until a retry
    /// succeeds.
    NoSpace {
        /// The segment or file that could not be written.
        what: NoSpace,
    },
    /// Bytes of a file, or the error of the read.
    FileRead {
        read: ReadId,
        /// Exactly the requested bytes, or the operating system's error.
        result: Result<AlignedBuffer, String>,
    },
    /// Events from the archive, or the error of the read.
    ArchiveRead {
        read: ReadId,
        /// Consecutive events from the first requested one on, at least one.
        result: Result<Vec<Event>, String>,
    },
    /// The result of comparing events with the archive.
    ArchiveCompared { number: u64, outcome: Compared },
    /// Blocks of deleted sessions are overwritten.
    BlocksErased {
        /// The chunk.
        file: FileName,
        /// The error says why they cannot be written.
        erased: Result<Erased, EraseError>,
    },
    /// The files whose removal was requested before [`DiskOp::AwaitRemovals`] are gone.
    RemovalsDone,
    /// The packs of [`DiskOp::Compress`], in their order.
    Compressed(Vec<Pack>),
    /// The archiver has forgotten a deleted session.
    ArchiveErased {
        number: u64,
        /// Whether that is done. If not, it can be tried later.
        is_done: bool,
    },
}

/// What the disk had no room for. The incomplete file is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoSpace {
    Segment(SegmentNumber),
    /// A chunk or checkpoint.
    File(FileName),
}

/// Carries out disk operations.
pub trait Disk {
    /// Starts an operation; its completion comes back as an input.
    fn submit(&mut self, op: DiskOp);
}

/// Delivers replies and tail messages to connections.
pub trait Clients {
    /// Delivers a reply to its request, or a message to its tail.
    fn answer(&mut self, answer: FromShard);
}

/// Sends messages to other nodes.
pub trait Peers {
    /// Sends a message if the node is connected and the connection has room. Drops it otherwise.
    fn send(&mut self, to: NodeId, message: PeerMessage);
}

/// The peers of a single node: there are none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn send(&mut self, _: NodeId, _: PeerMessage) {}
}

/// Carries out the effects of a turn, in order.
pub fn perform(
    effects: &mut Vec<Effect>,
    disk: &mut impl Disk,
    clients: &mut impl Clients,
    peers: &mut impl Peers,
) {
    for effect in effects.drain(..) {
        match effect {
            Effect::Disk(op) => disk.submit(op),
            Effect::Client(answer) => clients.answer(answer),
            Effect::Send { to, message } => peers.send(to, message),
        }
    }
}

/// Counters of a shard since it was opened. The driver turns them into metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Facts {
    /// Events appended, retries not counted.
    pub events_appended: u64,
    /// Bytes of their fragments.
    pub event_bytes_appended: u64,
    /// Retried appends, answered from the table of their producer or idempotency key.
    pub appends_deduped: u64,
    /// Appends refused with a conflict when they were applied.
    pub appends_conflicted: u64,
    /// Requests refused for lack of room.
    pub backpressure: u64,
    /// Requests refused because sessions hold as much memory as they may.
    pub session_backpressure: u64,
    /// Batches written to the log.
    pub log_batches: u64,
    /// Bytes of those batches.
    pub log_bytes: u64,
    /// Records in those batches.
    pub log_records: u64,
    /// Events sent to tails.
    pub tail_events: u64,
    /// Tails closed because they were too slow.
    pub tails_too_slow: u64,
    pub checkpoints: u64,
    /// Blocks of chunks read for replay.
    pub chunk_reads: u64,
    /// Heartbeat rounds that were started for reads.
    pub read_rounds: u64,
    /// Blocks of chunks that the scrub has read.
    pub blocks_scrubbed: u64,
    /// Blocks of chunks that could not be read or failed their checksum.
    pub chunk_read_failures: u64,
    /// Of those, blocks that were rewritten with events from another replica.
    pub chunk_blocks_repaired: u64,
    /// Plain chunks whose blocks were rewritten as packs.
    pub chunks_repacked: u64,
    /// Small chunks that a merge has emptied.
    pub chunks_merged: u64,
    /// Pages of tables that were read for lookups, lists and walks.
    pub table_reads: u64,
    /// Merges of tables whose output a checkpoint has named.
    pub table_merges: u64,
    /// Bytes of the tables that flushes have written, and of those that merges have.
    pub table_bytes_flushed: u64,
    pub table_bytes_merged: u64,
    /// Bytes of JSON in the events that have left the disk for the archive.
    pub evicted_bytes: u64,
    /// Records that were examined to find and to evict those.
    pub eviction_records: u64,
    /// Blocks that were not evicted since the archive has other events, or lacks some.
    pub evictions_refused: u64,
    /// Bytes of blocks that were overwritten since their sessions are deleted.
    pub erased_bytes: u64,
    /// Chunks in which such blocks could not be overwritten.
    pub erasures_failed: u64,
    /// Times a leader began to leave a group out of erasure for a member that is down.
    pub erasures_postponed: u64,
    /// Reads of events that only the archive has.
    pub archive_reads: u64,
    /// Of those, reads that failed.
    pub archive_read_failures: u64,
    /// Elections that this node won for groups of this shard.
    pub elections_won: u64,
    /// Leaderships transferred to another node on purpose.
    pub leaderships_given: u64,
    /// Leaderships given up because the log's disk stalled.
    pub leaderships_dropped: u64,
    /// Groups whose sessions were dropped after they had left this node.
    pub groups_dropped: u64,
    /// Snapshots sent completely to other nodes.
    pub snapshots_sent: u64,
    /// Snapshots from other nodes that were installed.
    pub snapshots_installed: u64,
    /// Times a group began to wait for a follower to catch up. Meanwhile it refuses appends that
    /// the log has no room to keep.
    pub learner_waits: u64,
}

/// A block of a chunk that could not be read or failed its checksum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedBlock {
    pub file: FileName,
    /// The block's first byte in the file.
    pub offset: u64,
    /// The session whose events the block holds.
    pub session: SessionId,
    pub cause: &'static str,
}

/// Why a node cannot serve a group that it holds or should hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lack {
    /// It has no vote: it should hold the group, but is not yet a full member.
    Membership,
    /// It knows no leader.
    Leader,
    /// It lacks some committed entries.
    Progress,
    /// Its disk has no room for the group's log.
    Room,
}

/// The current size and load of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gauges {
    pub sessions: u64,
    /// Of those, the sessions in memory.
    pub sessions_resident: u64,
    /// Bytes of the tables' files, and of their indexes and filters in memory.
    pub table_bytes: u64,
    pub table_index_bytes: u64,
    /// Deleted sessions of which something may be left.
    pub deletions_pending: u64,
    /// Groups that have left this node, and whose events are yet to be erased from its files.
    pub leftovers: u64,
    pub tails: u64,
    /// Bytes of memory that packed events take.
    pub hot_bytes: u64,
    /// Bytes that sessions hold beside their events.
    pub session_bytes: u64,
    /// Chunks in the format of earlier releases, and those rewritten since the shard was opened.
    pub chunks_to_repack: u64,
    pub chunks_repacked: u64,
    pub log_segments: u64,
    /// Groups that this node should hold but is not yet a full member of, that cannot commit, or
    /// that are not caught up here. If there is no room for the log, all groups held here.
    pub groups_not_ready: u64,
    /// Groups this node is a member of.
    pub groups_hosted: u64,
    /// Groups that this node is a member of or should be.
    pub groups_checked: u64,
    /// Groups that this node leads.
    pub groups_led: u64,
    /// Groups led here that have fewer voters than the replication factor.
    pub groups_short: u64,
    /// Groups led here that would have no majority if one zone failed.
    pub groups_of_one_zone: u64,
    /// Groups led here that could be transferred to another live voter.
    pub groups_to_give: u64,
    /// The version of the operators' targets that the other gauges follow from.
    pub targets: u64,
    /// Groups that are quiet: they count no ticks.
    pub groups_quiet: u64,
    /// Entries that the log held for the sessions when the shard was opened.
    pub start_entries: u64,
    /// Of those, entries that are not applied yet, as long as none were replaced.
    pub start_entries_left: u64,
    /// Whether appends are refused for lack of disk space.
    pub no_space: bool,
}

/// Why a file may still hold what was to be erased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EraseError {
    pub text: String,
    /// Whether its content is the cause, and not its permissions or a full disk.
    pub is_damage: bool,
}

/// The result of an erasure in a file.
#[derive(Debug, Default)]
pub struct Erased {
    /// Bytes that were overwritten.
    pub bytes: u64,
    /// The sessions in the directory, if that is intact. Later passes then need not read it.
    pub sessions: Option<Box<SessionFilter>>,
}

/// The sessions in a chunk's directory, in about two bytes each.
#[derive(Debug, Clone)]
pub struct SessionFilter(pub(crate) Filter);

impl EraseError {
    pub fn damaged(text: &str) -> EraseError {
        EraseError { text: text.to_owned(), is_damage: true }
    }
}

//! Reads entries that stayed on disk when the shard was opened. A log can be longer than memory
//! should hold, and it is known only later which entries are committed. They are read once they are
//! committed, in the order of the log for all groups together, as fast as flushes free the memory
//! of earlier ones. An append message to another node waits here for the entries that it must
//! carry.
//!
//! ```text
//! settle:  the next piece of the log that is needed ---> disk
//! step:    its entries ---> Raft nodes, to be applied; waiting append messages, sent once complete
//! ```

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::ids::{Duration, GroupId, Instant, Now};
use model::limits::{APPENDS_WAITING_FOR_LOG_MAX, BLOCK_BYTES, LOG_READ_BYTES};
use raft::{Body, Content, Entry, Index, Message};

use crate::cluster::peer::PeerMessage;
use crate::effect::{DiskOp, FileName, ReadId, ReadSource};
use crate::shard::groups::group::{Group, Groups};
use crate::shard::{GroupSlot, Shard};
use crate::wal::{LogPlace, entry_payload, record_bytes};

/// The time before a failed read of the log is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The id of the one read of the log that is in flight at a time. Reads of chunks count from 0.
const READ: ReadId = ReadId(u64::MAX);

/// Which entries are still on disk, and what waits for them.
#[derive(Debug, Default)]
pub(crate) struct LogReads {
    /// Entries that the log held when the shard was opened, and how many are not applied yet.
    pub(crate) entries: u64,
    pub(crate) unapplied: u64,
    /// The last of those entries in each group, until it is known to be applied.
    ends: Vec<(GroupSlot, Index)>,
    /// Slots of groups that have such entries.
    groups: BTreeSet<GroupSlot>,
    /// Of those, groups whose entries are needed before they are committed.
    urgent: BTreeSet<GroupSlot>,
    /// Append messages to other nodes, by slot, that lack some of their entries.
    appends: VecDeque<(GroupSlot, Message)>,
    in_flight: Option<Piece>,
    /// Where the last read ended.
    cursor: u64,
    retry_at: Option<Instant>,
}

/// A piece of one segment.
#[derive(Debug, Clone, Copy)]
struct Piece {
    begin: LogPlace,
    bytes: u32,
}

impl Piece {
    /// The record of an entry, if it is completely in this piece. The inner `None` means that the
    /// record is damaged.
    fn find<'a>(&self, piece: &'a [u8], group: GroupId, entry: &Entry) -> Option<Option<&'a [u8]>> {
        let Content::Stored { place, bytes } = entry.content else { return None };
        let place = LogPlace::from_number(place);
        let from = place.offset.checked_sub(self.begin.offset)?;
        let is_here = place.segment == self.begin.segment
            && u64::from(from) + record_bytes(bytes as usize) as u64 <= u64::from(self.bytes);
        is_here
            .then(|| entry_payload(piece.get(from as usize..)?, group, entry.term.0, entry.index.0))
    }
}

impl LogReads {
    /// Finds the groups that have entries on disk.
    pub(crate) fn of(groups: &Groups) -> LogReads {
        let has_stored = |slot: &GroupSlot| groups[*slot].node.stored(false).next().is_some();
        let statuses = groups.iter().map(|group| group.node.status());
        let entries = statuses.map(|status| status.last.0 - status.applied.0).sum();
        let ends = groups.slots().map(|slot| (slot, groups[slot].node.status().last)).collect();
        let groups = groups.slots().filter(has_stored).collect();
        LogReads { entries, unapplied: entries, ends, groups, ..LogReads::default() }
    }

    /// Adds a group that has got its entries after the start.
    pub(crate) fn add(&mut self, slot: GroupSlot, group: &Group) {
        self.ends.push((slot, group.node.status().last));
        if group.node.stored(false).next().is_some() {
            self.groups.insert(slot);
        }
    }

    /// Returns whether each group has applied or replaced the entries that it had at the start.
    /// `unapplied` can reach zero sooner, since the new entries of other groups lower it too.
    pub(crate) fn check_replayed(&mut self, groups: &Groups) -> bool {
        while let Some(&(slot, end)) = self.ends.last() {
            let group = &groups[slot];
            if group.applied().index < end.min(group.node.status().last) {
                return false;
            }
            self.ends.pop();
        }
        true
    }

    /// Whether no entry is left on disk, and no append message waits.
    pub(crate) fn is_over(&self) -> bool {
        self.groups.is_empty() && self.appends.is_empty()
    }

    /// Whether the last attempt to read a piece of the log failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.retry_at.is_some()
    }

    /// Whether a completed read was of a piece of the log.
    pub(crate) fn is_own(&self, read: ReadId) -> bool {
        read == READ
    }

    /// Queues an append message until it has all its entries. If the queue is full, it is dropped:
    /// the leader sends it again.
    pub(crate) fn complete(&mut self, slot: GroupSlot, append: Message) {
        if self.appends.len() < APPENDS_WAITING_FOR_LOG_MAX {
            self.appends.push_back((slot, append));
        }
    }
}

pub(crate) fn entries_of(message: &Message) -> &[Entry] {
    match &message.body {
        Body::Append { entries, .. } => entries,
        _ => &[],
    }
}

impl Shard {
    /// Whether some of a group's entries are only on disk. If so, they are read, committed or not.
    pub(crate) fn reads_all_of(&mut self, slot: GroupSlot) -> bool {
        let node = &self.groups[slot].node;
        let has_stored = node.stored(false).next().is_some();
        // Committed entries are read anyway, as memory has room for them.
        if has_stored && node.stored(true).next().is_none() {
            self.log_reads.urgent.insert(slot);
        }
        has_stored
    }

    /// Drops waiting append messages of earlier terms: no follower would accept them, and a node
    /// never returns to an older term.
    fn drop_old_appends(&mut self) {
        let groups = &self.groups;
        let is_current = |(slot, append): &(GroupSlot, Message)| {
            groups[*slot].node.hard_state().term == append.term
        };
        self.log_reads.appends.retain(is_current);
    }

    /// Asks the disk for the next piece of the log that is needed.
    pub(crate) fn read_log(&mut self, now: Now) {
        self.drop_old_appends();
        let reads = &self.log_reads;
        let rests = reads.retry_at.is_some_and(|at| now.monotonic < at);
        if reads.is_over() || reads.in_flight.is_some() || rests {
            return;
        }
        // If the disk has no room for a flush, memory cannot be freed, but the node must still
        // start. Entries that were read before are applied first.
        let is_full = !self.active_groups.behind.is_empty()
            || (self.options.hot_bytes_max <= self.machine.hot_bytes.held
                && !self.files.space.lacks_checkpoint_room());
        let of_groups = reads.groups.iter().filter(|_| !is_full).filter_map(|slot| {
            let committed_only = !reads.urgent.contains(slot);
            self.groups[*slot].node.stored(committed_only).next()
        });
        let of_appends = reads
            .appends
            .iter()
            .filter_map(|(_, append)| entries_of(append).iter().find(|entry| entry.is_stored()));
        let places = of_groups.chain(of_appends).map(|entry| match entry.content {
            Content::Stored { place, bytes } => (place, bytes),
            _ => unreachable!("only entries on disk are waited for"),
        });
        // Continues after the last piece, then from the beginning again: one pass serves all
        // groups.
        let next = places.min_by_key(|(place, _)| (*place < reads.cursor, *place));
        let Some((place, bytes)) = next else {
            // New leaders may have replaced the other entries.
            let groups = &self.groups;
            let has_stored = |slot: &GroupSlot| groups[*slot].node.stored(false).next().is_some();
            return self.log_reads.groups.retain(has_stored);
        };
        let piece = self.piece_at(LogPlace::from_number(place), bytes);
        self.log_reads.in_flight = Some(piece);
        self.turn.ops.push(DiskOp::FileRead {
            read: READ,
            file: FileName::Segment(piece.begin.segment),
            offset: u64::from(piece.begin.offset),
            bytes: piece.bytes as usize,
            source: ReadSource::Disk,
        });
    }

    /// The piece that begins with a record whose payload has so many bytes. It reads ahead if
    /// memory is not short.
    fn piece_at(&self, place: LogPlace, payload_bytes: u32) -> Piece {
        const BLOCK: u64 = BLOCK_BYTES as u64;
        let begin = u64::from(place.offset) / BLOCK * BLOCK;
        let record_end = u64::from(place.offset) + record_bytes(payload_bytes as usize) as u64;
        let ahead = (self.options.hot_bytes_max / 8).min(LOG_READ_BYTES);
        let end = record_end.max(begin + ahead).next_multiple_of(BLOCK);
        let end = end.min(self.options.segment_bytes);
        let narrow = |bytes: u64| u32::try_from(bytes).expect("a segment has less than 4 GiB");
        Piece { begin: LogPlace { offset: narrow(begin), ..place }, bytes: narrow(end - begin) }
    }

    pub(crate) fn log_piece_read(&mut self, result: Result<AlignedBuffer, String>, now: Now) {
        let piece = self.log_reads.in_flight.take().expect("a piece was asked for");
        let end = LogPlace { offset: piece.begin.offset + piece.bytes, ..piece.begin };
        self.log_reads.cursor = end.to_number();
        let is_whole = match &result {
            Ok(buffer) => self.load_entries(piece, buffer.as_slice()),
            Err(_) => false,
        };
        // The log was readable when the process started, so the error may be temporary. If not, the
        // next start reports where the log is damaged.
        self.log_reads.retry_at = (!is_whole).then_some(now.monotonic + RETRY_INTERVAL);
        let bytes = result.as_ref().map_or(&[][..], AlignedBuffer::as_slice);
        self.complete_appends(piece, bytes);
    }

    /// Gives groups their entries from a piece. Returns whether all of them are intact.
    fn load_entries(&mut self, piece: Piece, bytes: &[u8]) -> bool {
        let mut is_whole = true;
        for slot in self.log_reads.groups.clone() {
            let group = &mut self.groups[slot];
            let committed_only = !self.log_reads.urgent.contains(&slot);
            let mut loaded = Vec::new();
            for entry in group.node.stored(committed_only) {
                match piece.find(bytes, group.id, entry) {
                    Some(Some(payload)) => loaded.push((entry.id(), Arc::<[u8]>::from(payload))),
                    Some(None) => {
                        is_whole = false;
                        break;
                    }
                    None => break,
                }
            }
            let found = !loaded.is_empty();
            for (place, payload) in loaded {
                group.node.load(place, payload);
            }
            if group.node.stored(false).next().is_none() {
                self.log_reads.groups.remove(&slot);
                self.log_reads.urgent.remove(&slot);
            }
            if found {
                self.wake(slot);
            }
        }
        is_whole
    }

    /// Adds entries from a piece to the append messages that lack them, and sends those that are
    /// complete. A message is dropped if its entry cannot be found: the entry was applied meanwhile
    /// and its segment recycled, or the leader sends it again.
    fn complete_appends(&mut self, piece: Piece, bytes: &[u8]) {
        self.drop_old_appends();
        for (slot, mut append) in std::mem::take(&mut self.log_reads.appends) {
            let group = self.groups[slot].id;
            let Body::Append { entries, .. } = &mut append.body else {
                unreachable!("only appends have entries");
            };
            let mut is_lost = false;
            for entry in entries.iter_mut() {
                match piece.find(bytes, group, entry) {
                    Some(Some(payload)) => entry.content = Content::Command(Arc::from(payload)),
                    Some(None) => is_lost = true,
                    None => {}
                }
            }
            if is_lost {
                continue;
            }
            if entries.iter().any(Entry::is_stored) {
                self.log_reads.appends.push_back((slot, append));
            } else {
                self.turn.sends.push((append.to, PeerMessage::Raft { group, message: append }));
            }
        }
    }
}

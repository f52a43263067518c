//! A checkpoint: the state of a shard at one moment, so that earlier log segments can be recycled.
//! Its head names the tables that hold the sessions.
//!
//! ```text
//!  head frame | frame | ... | end frame (frames u64, magic) | zeros to a whole block
//! ```
//!
//! A snapshot from another node has the same layout, but no tables: its head names one group, and
//! its frames hold the sessions.
//!
//! So do the checkpoints of formats 2 to 5, which are only read. Their frames lack the newest
//! events: the directory of the chunk that the same flush wrote completes the sessions' extents.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::doubling::HashRange;
use model::ids::{ArchiveId, GroupId, SessionId};
use raft::{EntryId, Index, Membership, NodeId, Term};

use crate::base::codec::{Put, Take, put_frame};
use crate::cluster::membership::{put_membership, take_membership};
use crate::state::encoding::{
    Frame, Loaded, put_lineage, put_optional, take_frame, take_lineage, take_optional,
};
use crate::state::ending::deletions::{self, Record};
use crate::state::ending::leftovers::Leftover;
use crate::state::splits::Lineage;
use crate::tables::Superseded;
use crate::tables::keys::KeyRange;
use crate::tables::table::TableMark;
use crate::wal::{LogFloor, LogIdentity};

const HEAD_MAGIC: &[u8; 8] = b"STARCKPT";
const END_MAGIC: &[u8; 8] = b"STARCKND";
/// The oldest format.
const FORMAT: u16 = 2;
/// The same with flags after each group and sections after each session. Format 4 adds deletions,
/// each in a frame of its own.
const FORMAT_FLAGS: u16 = 3;
/// The same with the lineage of each group, and with leftovers. Snapshot files have it.
const FORMAT_SPLIT: u16 = 5;
/// The same with tables in place of the frames of sessions and deletions.
const FORMAT_TABLES: u16 = 6;
/// The same with superseded ranges. Used only while the tables have some.
const FORMAT_SUPERSEDED: u16 = 7;
/// The same with a snapshot file. Used only while that file replaces the sessions of a group.
const FORMAT_REPLACING: u16 = 8;
/// A group's first flag. Without it, 0.7.0 might write a checkpoint of format 2.
const LATER_COMMANDS: u16 = 1;
/// In place of the live bytes of a chunk that has no count.
const UNCOUNTED: u64 = u64::MAX;

/// The state of the shard as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// The number of the checkpoint, and of the chunk written with it.
    pub number: u64,
    /// Where a scan of the log must begin after this checkpoint.
    pub floor: LogFloor,
    /// The last applied entry and the hard state of each group, in group order.
    pub groups: Vec<GroupMark>,
    /// In formats 2 to 5, the chunk whose extents the sessions' frames lack.
    pub newest_chunk: Option<u64>,
    /// Every chunk that holds events, the newest included, ascending.
    pub chunks: Vec<u64>,
    /// Ranges whose sessions have left this node, and whose events may still be in its files.
    pub leftovers: Vec<Leftover>,
    /// Where the sessions are, unless the checkpoint holds them.
    pub stored: Option<StoredIn>,
}

/// The tables of a checkpoint, and what a start must know of their sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredIn {
    /// The oldest first.
    pub tables: Vec<TableMark>,
    pub sessions: u64,
    /// For each archive, the number of such sessions with events that it alone holds.
    pub archives: BTreeMap<ArchiveId, u64>,
    /// The archive for which the tables name all sessions that it may lack.
    pub awaited: Option<ArchiveId>,
    pub superseded: Vec<Superseded>,
    /// A group whose records are not all of its last entry, and the snapshot file that has its
    /// state.
    pub replacing: Option<(GroupId, u64)>,
    /// The bytes in use of each of the head's chunks, or of none, as in 0.3.0.
    pub live_bytes: Vec<Option<u64>>,
}

/// One group at the moment of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMark {
    pub group: GroupId,
    /// The last entry applied.
    pub last: EntryId,
    pub current_term: Term,
    pub vote: Option<NodeId>,
    /// Its members as of the last entry applied.
    pub membership: Arc<Membership>,
    /// Whether the group numbers the lives of ids, from its first command on that ends sessions.
    pub numbers_lives: bool,
    /// Whether the group has left this node and its sessions were dropped. Entries after `last` do
    /// not count then. In a snapshot: whether it may supersede records that cannot be read.
    pub is_dropped: bool,
    /// Whether the group has deletions or marks of entries after `last`. Those entries must not be
    /// applied then.
    pub has_early_changes: bool,
    /// It decides which sessions the group has. Their frames may name a group that was split from
    /// it later.
    pub lineage: Lineage,
}

/// The last entry of a group that a checkpoint covers.
pub(crate) fn covered(marks: &[GroupMark], group: GroupId) -> u64 {
    mark_of(marks, group).map_or(0, |mark| mark.last.index.0)
}

fn mark_of(marks: &[GroupMark], group: GroupId) -> Option<&GroupMark> {
    marks.binary_search_by_key(&group, |mark| mark.group).ok().map(|place| &marks[place])
}

pub(crate) fn put_head(out: &mut Vec<u8>, identity: LogIdentity, head: &Head) {
    put_frame(out, |out| {
        let format = match &head.stored {
            Some(stored) if stored.replacing.is_some() => FORMAT_REPLACING,
            Some(stored) if stored.superseded.is_empty() => FORMAT_TABLES,
            Some(_) => FORMAT_SUPERSEDED,
            None => FORMAT_SPLIT,
        };
        out.put(HEAD_MAGIC);
        out.put_u16(format);
        out.put_u64(identity.log_id);
        out.put_u32(identity.shard.0);
        out.put_u64(head.number);
        out.put_u64(head.floor.segment.0);
        out.put_u64(head.floor.batch.0);
        out.put_u64(head.floor.chain);
        out.put_u32(u32::try_from(head.groups.len()).expect("a shard's groups are few"));
        for mark in &head.groups {
            out.put_u32(mark.group.0);
            out.put_u64(mark.last.term.0);
            out.put_u64(mark.last.index.0);
            out.put_u64(mark.current_term.0);
            put_optional(out, mark.vote.map(|node| node.0));
            put_membership(out, &mark.membership);
            out.put_u16(
                LATER_COMMANDS
                    | u16::from(mark.numbers_lives) << 1
                    | u16::from(mark.is_dropped) << 2
                    | u16::from(mark.has_early_changes) << 3,
            );
            put_lineage(out, &mark.lineage);
        }
        put_optional(out, head.newest_chunk);
        out.put_u32(u32::try_from(head.chunks.len()).expect("chunks are numbered by flushes"));
        for chunk in &head.chunks {
            out.put_u64(*chunk);
        }
        out.put_u32(u32::try_from(head.leftovers.len()).expect("a shard's groups are few"));
        for (range, chunk) in &head.leftovers {
            out.put_u32(range.group.0);
            out.put_u16(range.doublings.into());
            out.put_u64(*chunk);
        }
        head.stored.iter().for_each(|stored| put_stored(out, stored, format));
    });
}

fn put_stored(out: &mut Vec<u8>, stored: &StoredIn, format: u16) {
    out.put_u32(u32::try_from(stored.tables.len()).expect("tables are merged"));
    for TableMark { number, pages, index, filtered, sections } in &stored.tables {
        out.put_u64(*number);
        out.put_u32(*pages);
        out.put_u64(index.start);
        out.put_u64(index.end);
        out.put_u64(*filtered);
        out.put_u16(*sections);
    }
    out.put_u64(stored.sessions);
    out.put_u32(u32::try_from(stored.archives.len()).expect("archives are few"));
    for (archive, sessions) in &stored.archives {
        out.put_u64(archive.0);
        out.put_u64(*sessions);
    }
    put_optional(out, stored.awaited.map(|archive| archive.0));
    if FORMAT_SUPERSEDED <= format {
        out.put_u32(u32::try_from(stored.superseded.len()).expect("a shard's groups are few"));
    }
    for Superseded { range, tables } in &stored.superseded {
        out.put_bytes(&range.start);
        out.put_bytes(&range.end);
        out.put_u32(u32::try_from(*tables).expect("tables are merged"));
    }
    if let Some((group, file)) = stored.replacing {
        out.put_u32(group.0);
        out.put_u64(file);
    }
    stored.live_bytes.iter().for_each(|bytes| out.put_u64(bytes.unwrap_or(UNCOUNTED)));
}

fn take_stored(take: &mut Take<'_>, format: u16) -> Option<StoredIn> {
    let take_table = |take: &mut Take<'_>| {
        let (number, pages, index) = (take.u64()?, take.u32()?, take.u64()?..take.counter()?);
        let mark = TableMark { number, pages, index, filtered: take.u64()?, sections: take.u16()? };
        mark.is_possible().then_some(mark)
    };
    let take_archive = |take: &mut Take<'_>| Some((ArchiveId(take.u64()?), take.counter()?));
    let mut stored = StoredIn {
        tables: (0..take.u32()?).map(|_| take_table(take)).collect::<Option<_>>()?,
        sessions: take.counter()?,
        archives: (0..take.u32()?).map(|_| take_archive(take)).collect::<Option<_>>()?,
        awaited: take_optional(take)?.map(ArchiveId),
        superseded: Vec::new(),
        replacing: None,
        live_bytes: Vec::new(),
    };
    let count = if FORMAT_SUPERSEDED <= format { take.u32()? } else { 0 };
    for _ in 0..count {
        let range = KeyRange { start: take.bytes()?.into(), end: take.bytes()?.into(), hash: None };
        let tables = Some(take.u32()? as usize).filter(|it| *it <= stored.tables.len())?;
        stored.superseded.push(Superseded { range, tables });
    }
    if FORMAT_REPLACING <= format {
        stored.replacing = Some((GroupId(take.u32()?), take.u64()?));
    }
    while let Some(bytes) = take.u64() {
        stored.live_bytes.push((bytes != UNCOUNTED).then_some(bytes));
    }
    Some(stored)
}

/// Appends the last frame: the number of those after the head.
pub(crate) fn put_end(out: &mut Vec<u8>, frames: u64) {
    put_frame(out, |out| {
        out.put(END_MAGIC);
        out.put_u64(frames);
    });
}

/// Decodes a checkpoint from front to back.
#[derive(Debug)]
pub struct Reader<'a> {
    frames: Take<'a>,
    read: u64,
    /// The deletions that were read so far.
    pub(crate) deletions: Vec<(deletions::Key, Record)>,
    /// The same for the sessions that are yet to be erased.
    pub(crate) unerased: Vec<SessionId>,
}

impl<'a> Reader<'a> {
    /// Reads the first frame.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn open(bytes: &'a [u8], identity: LogIdentity) -> Result<(Head, Reader<'a>), String> {
        let mut frames = Take(bytes);
        let mut take = Take(frames.frame().ok_or("checkpoint head is damaged")?);
        if take.take(8) != Some(HEAD_MAGIC) {
            return Err("not a checkpoint".to_owned());
        }
        let format = take.u16().ok_or("checkpoint head is cut short")?;
        if !(FORMAT..=FORMAT_REPLACING).contains(&format) {
            return Err(format!("checkpoint format {format} is unknown to this program"));
        }
        let whose = (take.u64(), take.u32());
        if whose != (Some(identity.log_id), Some(identity.shard.0)) {
            return Err("checkpoint belongs to another shard or data directory".to_owned());
        }
        let head = take_head(&mut take, format).ok_or("checkpoint head is malformed")?;
        Ok((head, Reader { frames, read: 0, deletions: Vec::new(), unerased: Vec::new() }))
    }

    /// Reads the next session; `None` after the last.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn next_session(&mut self) -> Result<Option<Loaded>, String> {
        loop {
            let damaged = || format!("checkpoint is damaged behind session {}", self.read);
            let content = self.frames.frame().ok_or_else(damaged)?;
            if content.starts_with(END_MAGIC) {
                let counted = Take(&content[END_MAGIC.len()..]).u64();
                return if counted == Some(self.read) { Ok(None) } else { Err(damaged()) };
            }
            let frame = take_frame(&mut Take(content)).ok_or_else(damaged)?;
            self.read += 1;
            match frame {
                Frame::Session(loaded) => return Ok(Some(*loaded)),
                Frame::Deletion(key, record) => self.deletions.push((key, record)),
                Frame::Unerased(session) => self.unerased.push(session),
                Frame::NumbersLives | Frame::Lineage(_) => {}
            }
        }
    }
}

fn take_head(take: &mut Take<'_>, format: u16) -> Option<Head> {
    let number = take.u64()?;
    let floor = LogFloor {
        segment: crate::effect::SegmentNumber(take.u64()?),
        batch: crate::effect::BatchNumber(take.counter()?),
        chain: take.u64()?,
    };
    if !floor.is_possible() {
        return None;
    }
    let groups = (0..take.u32()?).map(|_| take_mark(take, format)).collect::<Option<_>>()?;
    let newest_chunk = take_optional(take)?;
    let chunks = (0..take.u32()?).map(|_| take.u64()).collect::<Option<_>>()?;
    let mut leftovers = Vec::new();
    let count = if FORMAT_SPLIT <= format { take.u32()? } else { 0 };
    for _ in 0..count {
        let group = GroupId(take.u32()?);
        let doublings = take.u16()?.try_into().ok()?;
        leftovers.push((HashRange { group, doublings }, take.u64()?));
    }
    let stored = if FORMAT_TABLES <= format { Some(take_stored(take, format)?) } else { None };
    Some(Head { number, floor, groups, newest_chunk, chunks, leftovers, stored })
}

fn take_mark(take: &mut Take<'_>, format: u16) -> Option<GroupMark> {
    let (group, term, index) =
        (GroupId(take.u32()?), Term(take.counter()?), Index(take.counter()?));
    let (current_term, vote) = (Term(take.counter()?), take_optional(take)?.map(NodeId));
    let membership = Arc::new(take_membership(take)?);
    let flags = if FORMAT_FLAGS <= format { take.u16()? } else { 0 };
    let known = if FORMAT_SPLIT <= format { 0b1111 } else { 0b11 };
    let lineage = if FORMAT_SPLIT <= format { take_lineage(take)? } else { Lineage::new() };
    (flags <= known).then_some(GroupMark {
        group,
        last: EntryId { term, index },
        current_term,
        vote,
        membership,
        numbers_lives: flags & 2 != 0,
        is_dropped: flags & 4 != 0,
        has_early_changes: flags & 8 != 0,
        lineage,
    })
}

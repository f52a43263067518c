//! A checkpoint: the state of all sessions of a shard at one moment, so that earlier log segments can be recycled.
//!
//! ```text
//!  head frame | session frame | ... | end frame (sessions u64, magic) | zeros to a whole block
//! ```
//!
//! The newest events are not in the sessions' frames. They are in the chunk that the same flush wrote. Its directory
//! completes the sessions' extents when the checkpoint is loaded.
//!
//! A snapshot from another node is stored in the same format: its head names one group, and its sessions' extents are
//! complete.

use std::sync::Arc;

use model::command::Principal;
use model::doubling::HashRange;
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::limits::SESSION_FRAME_BYTES_MAX;
use raft::{Index, Membership, NodeId, Term};

use crate::codec::{FRAME_HEAD_BYTES, Put, Take, put_frame};
use crate::deletions::{self, Record};
use crate::divisions::{Lineage, doublings};
use crate::extras::{put_sections, take_sections};
use crate::membership::{put_membership, take_membership};
use crate::session::{DedupeEntry, DedupeTable, Extent, Session};
use crate::wal::{LogFloor, LogIdentity};

const HEAD_MAGIC: &[u8; 8] = b"STARCKPT";
const END_MAGIC: &[u8; 8] = b"STARCKND";
/// The format that the first release reads.
const FORMAT: u16 = 2;
/// The same with flags after each group and sections after each session. Used as soon as a group has a command that the
/// first release does not know.
const FORMAT_LATER: u16 = 3;
/// The same with deletions, each in a frame of its own. Used as soon as a group numbers the lives of ids.
const FORMAT_ENDING: u16 = 4;
/// The same with the lineage of each group, and with leftovers. Used as soon as a group has divided or was dropped.
const FORMAT_DIVIDED: u16 = 5;

/// A frame that is no session's begins with an empty id and one of these numbers.
const NUMBERS_LIVES: u16 = 1;
const DELETION: u16 = 2;
const LINEAGE: u16 = 3;
const UNERASED: u16 = 4;

/// A range that has left this node, and the number of the first chunk that may hold events of its sessions if they have come back.
pub type Leftover = (HashRange, u64);

/// The state of the shard as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// The number of the checkpoint, and of the chunk written with it.
    pub number: u64,
    /// Where a scan of the log must begin after this checkpoint.
    pub floor: LogFloor,
    /// The last applied entry and the hard state of each group, in group order.
    pub groups: Vec<GroupMark>,
    /// The chunk with the events that this flush moved from memory to disk, if there were any.
    pub newest_chunk: Option<u64>,
    /// Every chunk that holds events, the newest included, ascending.
    pub chunks: Vec<u64>,
    /// Ranges whose sessions have left this node, and whose events may still be in its files.
    pub leftovers: Vec<Leftover>,
}

/// One group at the moment of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMark {
    pub group: GroupId,
    /// The term of the last entry applied.
    pub term: Term,
    /// The last entry applied.
    pub index: Index,
    pub current_term: Term,
    pub vote: Option<NodeId>,
    /// Its members as of the last entry applied.
    pub membership: Arc<Membership>,
    /// Whether the group has a command that the first release does not know. If so, all its members can decode such
    /// commands.
    pub has_later_commands: bool,
    /// Whether the group numbers the lives of ids, from its first command on that ends sessions.
    pub numbers_lives: bool,
    /// Whether the group has left this node and its sessions were dropped. Entries after `index` do not count then.
    pub is_dropped: bool,
    /// It decides which sessions the group has. Their frames may name a group that was divided from it later.
    pub lineage: Lineage,
}

impl GroupMark {
    /// The oldest format that can hold the group.
    fn format(&self) -> u16 {
        match self {
            GroupMark { lineage, is_dropped, .. } if *is_dropped || !lineage.is_empty() => {
                FORMAT_DIVIDED
            }
            GroupMark { numbers_lives: true, .. } => FORMAT_ENDING,
            GroupMark { has_later_commands: true, .. } => FORMAT_LATER,
            GroupMark { .. } => FORMAT,
        }
    }
}

pub(crate) fn put_head(out: &mut Vec<u8>, identity: LogIdentity, head: &Head) {
    put_frame(out, |out| {
        let least = if head.leftovers.is_empty() { FORMAT } else { FORMAT_DIVIDED };
        let format = head.groups.iter().map(GroupMark::format).fold(least, u16::max);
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
            out.put_u64(mark.term.0);
            out.put_u64(mark.index.0);
            out.put_u64(mark.current_term.0);
            put_optional(out, mark.vote.map(|node| node.0));
            put_membership(out, &mark.membership);
            if FORMAT_LATER <= format {
                out.put_u16(
                    u16::from(mark.has_later_commands)
                        | u16::from(mark.numbers_lives) << 1
                        | u16::from(mark.is_dropped) << 2,
                );
            }
            if FORMAT_DIVIDED <= format {
                put_lineage(out, &mark.lineage);
            }
        }
        put_optional(out, head.newest_chunk);
        out.put_u32(u32::try_from(head.chunks.len()).expect("chunks are numbered by flushes"));
        for chunk in &head.chunks {
            out.put_u64(*chunk);
        }
        if FORMAT_DIVIDED <= format {
            out.put_u32(u32::try_from(head.leftovers.len()).expect("a shard's groups are few"));
            for (range, chunk) in &head.leftovers {
                out.put_u32(range.group.0);
                out.put_u16(range.doublings.into());
                out.put_u64(*chunk);
            }
        }
    });
}

fn put_lineage(out: &mut Vec<u8>, lineage: &[(Term, Index)]) {
    out.put_u16(doublings(lineage).into());
    for (term, index) in lineage {
        out.put_u64(term.0);
        out.put_u64(index.0);
    }
}

fn put_optional(out: &mut Vec<u8>, value: Option<u64>) {
    out.put_u16(u16::from(value.is_some()));
    out.put_u64(value.unwrap_or(0));
}

/// Appends the frame of a session whose events are in these extents.
pub(crate) fn put_session(out: &mut Vec<u8>, id: &str, session: &Session, extents: &[Extent]) {
    put_frame(out, |out| {
        out.put_bytes(id.as_bytes());
        out.put_u32(session.group.0);
        out.put_u16(u16::from(session.title.is_some()));
        out.put_bytes(session.title.as_deref().unwrap_or("").as_bytes());
        out.put_bytes(session.metadata.as_bytes());
        out.put_u16(u16::from(session.creator.is_some()));
        if let Some(creator) = &session.creator {
            put_principal(out, creator);
        }
        out.put_u64(session.created_at.0);
        out.put_u64(session.updated_at.0);
        out.put_u64(session.last_at.0);
        out.put_u64(session.version);
        out.put_u16(u16::from(session.hidden));
        out.put_u64(session.last_seq.0);
        out.put_u64(session.archived_seq.0);
        put_dedupe_table(out, &session.producers);
        put_dedupe_table(out, &session.keys);
        out.put_u32(u32::try_from(extents.len()).expect("a session's blocks fit a vector"));
        for extent in extents {
            out.put_u64(extent.first.0);
            out.put_u64(extent.chunk);
            out.put_u64(extent.offset);
            out.put_u32(extent.bytes);
        }
        put_sections(out, session);
    });
}

/// Appends a frame that says that a snapshot's group numbers the lives of ids.
pub(crate) fn put_numbers_lives(out: &mut Vec<u8>) {
    put_frame(out, |out| {
        out.put_bytes(&[]);
        out.put_u16(NUMBERS_LIVES);
    });
}

/// Appends the frame with the lineage of a snapshot's group.
pub(crate) fn put_lineage_frame(out: &mut Vec<u8>, lineage: &[(Term, Index)]) {
    put_frame(out, |out| {
        out.put_bytes(&[]);
        out.put_u16(LINEAGE);
        put_lineage(out, lineage);
    });
}

/// Appends the frame of a deletion.
pub(crate) fn put_deletion(out: &mut Vec<u8>, key: &deletions::Key, record: &Record) {
    let (group, session, life) = key;
    put_frame(out, |out| {
        out.put_bytes(&[]);
        out.put_u16(DELETION);
        out.put_u32(group.0);
        out.put_bytes(session.as_str().as_bytes());
        out.put_u64(*life);
        out.put_u64(record.index.0);
        out.put_u16(u16::from(record.creator.is_some()));
        if let Some(creator) = &record.creator {
            put_principal(out, creator);
        }
        out.put_u64(record.created_at.0);
        out.put_u64(record.deleted_at.0);
        put_optional(out, record.erased_at.map(|at| at.0));
        put_optional(out, record.archive.map(|archive| archive.0));
    });
}

/// Appends the frame of a deleted session that this node has yet to erase.
pub(crate) fn put_unerased(out: &mut Vec<u8>, session: &SessionId) {
    put_frame(out, |out| {
        out.put_bytes(&[]);
        out.put_u16(UNERASED);
        out.put_bytes(session.as_str().as_bytes());
    });
}

fn put_principal(out: &mut Vec<u8>, principal: &Principal) {
    out.put_bytes(principal.tenant_id.as_bytes());
    out.put_bytes(principal.id.as_bytes());
    out.put_bytes(principal.kind.as_bytes());
}

pub(crate) fn put_dedupe_table(out: &mut Vec<u8>, remembered: &DedupeTable) {
    let names = remembered.iter();
    out.put_u32(u32::try_from(names.len()).expect("the table is bounded"));
    for (name, memory) in names {
        out.put_bytes(name.as_bytes());
        out.put_u64(memory.counter);
        out.put_u64(memory.seq.0);
        out.put(&memory.fingerprint);
    }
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

/// The content of a session's frame.
pub type Loaded = (SessionId, Session);

/// What the frames of a snapshot hold.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) sessions: Vec<Loaded>,
    pub(crate) deletions: Vec<(deletions::Key, Record)>,
    /// Whether the group numbers the lives of ids.
    pub(crate) numbers_lives: bool,
    pub(crate) lineage: Option<Lineage>,
}

enum Frame {
    Session(Box<Loaded>),
    Deletion(deletions::Key, Record),
    NumbersLives,
    Lineage(Lineage),
    Unerased(SessionId),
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
        if !(FORMAT..=FORMAT_DIVIDED).contains(&format) {
            return Err(format!("checkpoint format {format} is unknown to this program"));
        }
        let whose = (take.u64(), take.u32());
        if whose != (Some(identity.log_id), Some(identity.shard.0)) {
            return Err("checkpoint belongs to another shard or data directory".to_owned());
        }
        let head = take_head(&mut take, format).ok_or("checkpoint head is cut short")?;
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
        batch: crate::effect::BatchNumber(take.u64()?),
        chain: take.u64()?,
    };
    let mut groups = Vec::new();
    for _ in 0..take.u32()? {
        groups.push(GroupMark {
            group: GroupId(take.u32()?),
            term: Term(take.u64()?),
            index: Index(take.u64()?),
            current_term: Term(take.u64()?),
            vote: take_optional(take)?.map(NodeId),
            membership: Arc::new(take_membership(take)?),
            has_later_commands: false,
            numbers_lives: false,
            is_dropped: false,
            lineage: Lineage::new(),
        });
        let mark = groups.last_mut().expect("it was just added");
        let flags = if FORMAT_LATER <= format { take.u16()? } else { 0 };
        (mark.has_later_commands, mark.numbers_lives) = (flags & 1 != 0, flags & 2 != 0);
        mark.is_dropped = flags & 4 != 0;
        let known = if FORMAT_DIVIDED <= format { 0b111 } else { 0b11 };
        if known < flags {
            return None;
        }
        if FORMAT_DIVIDED <= format {
            mark.lineage = take_lineage(take)?;
        }
    }
    let newest_chunk = take_optional(take)?;
    let mut chunks = Vec::new();
    for _ in 0..take.u32()? {
        chunks.push(take.u64()?);
    }
    let mut leftovers = Vec::new();
    let count = if FORMAT_DIVIDED <= format { take.u32()? } else { 0 };
    for _ in 0..count {
        let group = GroupId(take.u32()?);
        let doublings = take.u16()?.try_into().ok()?;
        leftovers.push((HashRange { group, doublings }, take.u64()?));
    }
    Some(Head { number, floor, groups, newest_chunk, chunks, leftovers })
}

fn take_lineage(take: &mut Take<'_>) -> Option<Lineage> {
    (0..take.u16()?).map(|_| Some((Term(take.u64()?), Index(take.u64()?)))).collect()
}

fn take_optional(take: &mut Take<'_>) -> Option<Option<u64>> {
    let present = take_flag(take)?;
    let value = take.u64()?;
    Some(present.then_some(value))
}

fn take_flag(take: &mut Take<'_>) -> Option<bool> {
    match take.u16()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

/// Decodes the sessions whose frames are complete, from the frames of another node's snapshot. Returns the bytes that
/// those took; `None` if a frame is invalid.
pub(crate) fn take_contents(bytes: &[u8], contents: &mut Contents) -> Option<usize> {
    let mut rest = Take(bytes);
    loop {
        let taken = bytes.len() - rest.0.len();
        let Some(length) = rest.frame_length() else { return Some(taken) };
        if SESSION_FRAME_BYTES_MAX < length {
            return None;
        }
        if rest.0.len() < FRAME_HEAD_BYTES + length {
            return Some(taken);
        }
        match take_frame(&mut Take(rest.frame()?))? {
            Frame::Session(loaded) => contents.sessions.push(*loaded),
            Frame::Deletion(key, record) => contents.deletions.push((key, record)),
            Frame::NumbersLives => contents.numbers_lives = true,
            Frame::Lineage(lineage) => contents.lineage = Some(lineage),
            Frame::Unerased(_) => return None,
        }
    }
}

fn take_frame(take: &mut Take<'_>) -> Option<Frame> {
    if take.0.starts_with(&[0; size_of::<u32>()]) {
        take.str()?;
        return match take.u16()? {
            NUMBERS_LIVES => Some(Frame::NumbersLives),
            DELETION => take_deletion(take),
            LINEAGE => take_lineage(take).map(Frame::Lineage),
            UNERASED => SessionId::new(take.str()?).map(Frame::Unerased),
            _ => None,
        };
    }
    Some(Frame::Session(Box::new(take_session(take)?)))
}

fn take_deletion(take: &mut Take<'_>) -> Option<Frame> {
    let key = (GroupId(take.u32()?), SessionId::new(take.str()?)?, take.u64()?);
    let record = Record {
        index: Index(take.u64()?),
        creator: if take_flag(take)? { Some(Box::new(take_principal(take)?)) } else { None },
        created_at: Micros(take.u64()?),
        deleted_at: Micros(take.u64()?),
        erased_at: take_optional(take)?.map(Micros),
        archive: take_optional(take)?.map(ArchiveId),
    };
    Some(Frame::Deletion(key, record))
}

fn take_principal(take: &mut Take<'_>) -> Option<Principal> {
    Some(Principal {
        tenant_id: take.str()?.into(),
        id: take.str()?.into(),
        kind: take.str()?.into(),
    })
}

fn take_session(take: &mut Take<'_>) -> Option<Loaded> {
    let id = SessionId::new(take.str()?)?;
    let mut session = Session::new(GroupId(take.u32()?), Micros(0));
    let titled = take_flag(take)?;
    let title = take.str()?;
    session.title = titled.then(|| title.into());
    session.metadata = take.str()?.into();
    if take_flag(take)? {
        session.creator = Some(Box::new(take_principal(take)?));
    }
    session.created_at = Micros(take.u64()?);
    session.updated_at = Micros(take.u64()?);
    session.last_at = Micros(take.u64()?);
    session.version = take.u64()?;
    session.hidden = take_flag(take)?;
    session.last_seq = Seq(take.u64()?);
    session.archived_seq = Seq(take.u64()?);
    take_dedupe_table(take, &mut session.producers)?;
    take_dedupe_table(take, &mut session.keys)?;
    for _ in 0..take.u32()? {
        session.extents.push(Extent {
            first: Seq(take.u64()?),
            chunk: take.u64()?,
            offset: take.u64()?,
            bytes: take.u32()?,
        });
    }
    take_sections(take, &mut session)?;
    Some((id, session))
}

pub(crate) fn take_dedupe_table(take: &mut Take<'_>, remembered: &mut DedupeTable) -> Option<()> {
    for _ in 0..take.u32()? {
        let name = take.str()?;
        let counter = take.u64()?;
        let seq = Seq(take.u64()?);
        remembered.set(name, DedupeEntry { counter, seq, fingerprint: take.digest()? });
    }
    Some(())
}

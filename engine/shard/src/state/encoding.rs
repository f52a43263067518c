//! The frames of sessions and deletions, as checkpoints and snapshots hold them.

use model::command::Principal;
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::json::Json;
use model::limits::SESSION_FRAME_BYTES_MAX;
use raft::{EntryId, Index, Term};

use crate::base::codec::{FRAME_HEAD_BYTES, Put, Take, put_frame};
use crate::state::ending::deletions::{self, InArchive, Record};
use crate::state::extras::{put_sections, take_sections};
use crate::state::session::{DedupeEntry, DedupeTable, Extent, Session};
use crate::state::splits::{Lineage, doublings};

/// A frame that is no session's begins with an empty id and one of these numbers.
const NUMBERS_LIVES: u16 = 1;
const DELETION: u16 = 2;
const LINEAGE: u16 = 3;
const UNERASED: u16 = 4;

/// The content of a session's frame.
pub(crate) type Loaded = (SessionId, Session);

/// What the frames of a snapshot hold.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) sessions: Vec<Loaded>,
    pub(crate) deletions: Vec<(deletions::Key, Record)>,
    /// Whether the group numbers the lives of ids.
    pub(crate) numbers_lives: bool,
    pub(crate) lineage: Option<Lineage>,
}

#[derive(Debug)]
pub(crate) enum Frame {
    Session(Box<Loaded>),
    Deletion(deletions::Key, Record),
    NumbersLives,
    Lineage(Lineage),
    Unerased(SessionId),
}

/// Appends the frame of a session whose events are in these extents.
pub(crate) fn put_session(out: &mut Vec<u8>, id: &str, session: &Session, extents: &[Extent]) {
    put_frame(out, |out| {
        out.put_bytes(id.as_bytes());
        out.put_u32(session.group.0);
        out.put_u16(u16::from(session.title.is_some()));
        out.put_bytes(session.title.as_deref().unwrap_or("").as_bytes());
        out.put_bytes(session.metadata.as_bytes());
        put_creator(out, session.creator.as_deref());
        out.put_u64(session.created_at.0);
        out.put_u64(session.updated_at.0);
        out.put_u64(session.last_at.0);
        out.put_u64(session.version);
        out.put_u16(u16::from(session.hidden));
        out.put_u64(session.last_seq.0);
        out.put_u64(session.archived_seq.0);
        put_dedupe_table(out, &session.producers);
        put_dedupe_table(out, &session.keys);
        put_extents(out, extents);
        put_sections(out, session);
    });
}

/// Appends a frame that says that a snapshot's group numbers the lives of ids.
pub(crate) fn put_numbers_lives(out: &mut Vec<u8>) {
    put_other(out, NUMBERS_LIVES, |_| {});
}

/// Appends the frame with the lineage of a snapshot's group.
pub(crate) fn put_lineage_frame(out: &mut Vec<u8>, lineage: &[EntryId]) {
    put_other(out, LINEAGE, |out| put_lineage(out, lineage));
}

/// Appends the frame of a deletion.
pub(crate) fn put_deletion(out: &mut Vec<u8>, key: &deletions::Key, record: &Record) {
    let (group, session, life) = key;
    put_other(out, DELETION, |out| {
        out.put_u32(group.0);
        out.put_bytes(session.as_str().as_bytes());
        out.put_u64(*life);
        out.put_u64(record.index.0);
        put_creator(out, record.creator.as_deref());
        out.put_u64(record.created_at.0);
        out.put_u64(record.deleted_at.0);
        put_optional(out, record.erased_at.map(|at| at.0));
        put_optional(out, record.archives.first().map(|archive| archive.0));
        // Earlier releases do not read beyond the first archive.
        if record.generation != 0 || 1 < record.archives.len() {
            out.put_u64(record.generation);
            record.archives.iter().skip(1).for_each(|archive| out.put_u64(archive.0));
        }
    });
}

/// Appends the frame of a deleted session that this node has yet to erase.
pub(crate) fn put_unerased(out: &mut Vec<u8>, session: &SessionId) {
    put_other(out, UNERASED, |out| out.put_bytes(session.as_str().as_bytes()));
}

fn put_other(out: &mut Vec<u8>, kind: u16, fill: impl FnOnce(&mut Vec<u8>)) {
    put_frame(out, |out| {
        out.put_bytes(&[]);
        out.put_u16(kind);
        fill(out);
    });
}

pub(crate) fn put_lineage(out: &mut Vec<u8>, lineage: &[EntryId]) {
    out.put_u16(doublings(lineage).into());
    for EntryId { term, index } in lineage {
        out.put_u64(term.0);
        out.put_u64(index.0);
    }
}

pub(crate) fn put_optional(out: &mut Vec<u8>, value: Option<u64>) {
    out.put_u16(u16::from(value.is_some()));
    out.put_u64(value.unwrap_or(0));
}

fn put_creator(out: &mut Vec<u8>, creator: Option<&Principal>) {
    out.put_u16(u16::from(creator.is_some()));
    let Some(principal) = creator else { return };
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

/// Decodes the sessions whose frames are complete, from the frames of another node's snapshot.
/// Returns the bytes that those took; `None` if a frame is invalid.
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

pub(crate) fn take_frame(take: &mut Take<'_>) -> Option<Frame> {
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

fn take_session(take: &mut Take<'_>) -> Option<Loaded> {
    let id = SessionId::new(take.str()?)?;
    let mut session = Session::new(GroupId(take.u32()?), Micros(0));
    let titled = take_flag(take)?;
    let title = take.str()?;
    session.title = titled.then(|| title.into());
    session.metadata = take.str().filter(|text| text.is_empty() || is_metadata(text))?.into();
    if take_flag(take)? {
        session.creator = Some(Box::new(take_principal(take)?));
    }
    session.created_at = Micros(take.u64()?);
    session.updated_at = Micros(take.u64()?);
    session.last_at = Micros(take.u64()?);
    session.version = take.counter()?;
    session.hidden = take_flag(take)?;
    session.last_seq = Seq(take.counter()?);
    session.archived_seq = Seq(take.counter()?);
    take_dedupe_table(take, &mut session.producers)?;
    take_dedupe_table(take, &mut session.keys)?;
    take_extents(take, &mut session)?;
    take_sections(take, &mut session)?;
    Some((id, session))
}

/// Lists and patches scan metadata without checking it.
pub(crate) fn is_metadata(text: &str) -> bool {
    Json::parse(text).is_ok_and(Json::is_object)
}

fn take_deletion(take: &mut Take<'_>) -> Option<Frame> {
    let key = (GroupId(take.u32()?), SessionId::new(take.str()?)?, take.u64()?);
    let mut record = Record {
        index: Index(take.counter()?),
        creator: if take_flag(take)? { Some(Box::new(take_principal(take)?)) } else { None },
        created_at: Micros(take.u64()?),
        deleted_at: Micros(take.u64()?),
        erased_at: take_optional(take)?.map(Micros),
        archives: take_optional(take)?.map(ArchiveId).into_iter().collect(),
        generation: take.u64().unwrap_or(0),
        in_archive: InArchive::default(),
    };
    record.archives.extend(std::iter::from_fn(|| take.u64().map(ArchiveId)));
    Some(Frame::Deletion(key, record))
}

pub(crate) fn take_lineage(take: &mut Take<'_>) -> Option<Lineage> {
    (0..take.u16()?)
        .map(|_| Some(EntryId { term: Term(take.counter()?), index: Index(take.counter()?) }))
        .collect()
}

pub(crate) fn take_optional(take: &mut Take<'_>) -> Option<Option<u64>> {
    let present = take_flag(take)?;
    let value = take.u64()?;
    Some(present.then_some(value))
}

pub(crate) fn take_flag(take: &mut Take<'_>) -> Option<bool> {
    match take.u16()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}

fn take_principal(take: &mut Take<'_>) -> Option<Principal> {
    Some(Principal {
        tenant_id: take.str()?.into(),
        id: take.str()?.into(),
        kind: take.str()?.into(),
    })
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

pub(crate) fn put_extents(out: &mut Vec<u8>, extents: &[Extent]) {
    out.put_u32(u32::try_from(extents.len()).expect("a session's blocks fit a vector"));
    for extent in extents {
        out.put_u64(extent.first.0);
        out.put_u64(extent.chunk);
        out.put_u64(extent.offset);
        out.put_u32(extent.bytes);
    }
}

/// Appends the decoded extents to those of a session.
pub(crate) fn take_extents(take: &mut Take<'_>, session: &mut Session) -> Option<()> {
    for _ in 0..take.u32()? {
        let extent = Extent {
            first: Seq(take.u64()?),
            chunk: take.u64()?,
            offset: take.u64()?,
            bytes: take.u32()?,
        };
        session.push_extent(extent.is_possible().then_some(extent)?);
    }
    Some(())
}

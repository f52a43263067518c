//! Fields that few sessions need. They came after the first release: a session's frame has them as
//! sections after the other fields, and only once every member of the group can decode them.
//!
//! ```text
//!  section:  tag u16 | length u32 | bytes
//! ```

use model::archived::{PackedProgress, Point};
use model::expiry::Expiry;
use model::fork::ForkOrigin;
use model::ids::{ArchiveId, Instant, Micros, Seq, SessionId};
use model::run::{RunId, RunStatus};
use model::stream::{StreamFork, StreamSettings, Turn};

use crate::base::codec::{Put, Take};
use crate::state::append::durable_streams::StreamState;
use crate::state::append::runs::{Run, Runs};
use crate::state::context::{Context, put_context, take_context};
use crate::state::encoding::{put_dedupe_table, put_optional, take_dedupe_table, take_optional};
use crate::state::ending::expiry::ExpiryState;
use crate::state::forks::{Role, Sharing};
use crate::state::redaction::{Redactions, put_redactions, take_redactions};
use crate::state::session::{DedupeTable, Session};

/// Fields that few sessions need.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extras {
    /// The archive that `archived_seq` refers to.
    pub archive: Option<u64>,
    /// The marks of the layout `packed` in that archive.
    pub progress: Option<PackedProgress>,
    /// Whether the session was restored from that archive, and its row has not changed since.
    pub(crate) is_row_archived: bool,
    /// All archives that may have a part of the session, once there are several.
    pub(crate) archives: Box<[ArchiveId]>,
    /// See [`model::ending::NumberedLife::generation`].
    pub generation: u64,
    /// The latest batch of each producer: its last `producer_seq`, its first seq and its digest.
    pub batches: DedupeTable,
    /// Whether the session's history is still being imported. Until it is complete, the session
    /// refuses appends.
    pub importing: bool,
    /// The state of a context or conversation beside its log.
    pub(crate) context: Option<Box<Context>>,
    /// Its active run, and the one before.
    pub(crate) runs: Option<Box<Runs>>,
    /// When the session expires.
    pub(crate) expiry: Option<ExpiryState>,
    /// Where the session begins, if it is a fork.
    pub(crate) forked_from: Option<ForkOrigin>,
    pub(crate) sharing: Option<Box<Sharing>>,
    /// The epochs of producers that have one.
    pub(crate) epochs: DedupeTable,
    /// What it has for clients of streams.
    pub(crate) stream: Option<Box<StreamState>>,
    pub(crate) redactions: Option<Box<Redactions>>,
}

/// The content of a section. A number is never reused for another content.
mod tag {
    pub(super) const ARCHIVE: u16 = 1;
    pub(super) const BATCHES: u16 = 2;
    pub(super) const IMPORTING: u16 = 3;
    pub(super) const CONTEXT: u16 = 4;
    pub(super) const LIFE: u16 = 5;
    pub(super) const CLOSED: u16 = 6;
    /// A run that the session remembers; the active one is last.
    pub(super) const RUN: u16 = 7;
    pub(super) const EXPIRY: u16 = 8;
    pub(super) const FORKED_FROM: u16 = 9;
    pub(super) const EPOCHS: u16 = 11;
    pub(super) const STREAM: u16 = 12;
    pub(super) const SHARING: u16 = 13;
    pub(super) const GENERATION: u16 = 14;
    pub(super) const PROGRESS: u16 = 15;
    pub(super) const ROW_ARCHIVED: u16 = 16;
    pub(super) const ARCHIVES: u16 = 17;
    pub(super) const REDACTIONS: u16 = 18;
}

/// Appends a section for each field that is set.
pub(crate) fn put_sections(out: &mut Vec<u8>, session: &Session) {
    let mut section = |tag: u16, fill: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = Vec::new();
        fill(&mut bytes);
        out.put_u16(tag);
        out.put_bytes(&bytes);
    };
    if session.life != 0 {
        section(tag::LIFE, &|out| out.put_u64(session.life));
    }
    if session.closed {
        section(tag::CLOSED, &|_| {});
    }
    let Some(extras) = &session.extras else { return };
    if let Some(archive) = extras.archive {
        section(tag::ARCHIVE, &|out| out.put_u64(archive));
    }
    if 0 < extras.batches.iter().len() {
        section(tag::BATCHES, &|out| put_dedupe_table(out, &extras.batches));
    }
    if extras.importing {
        section(tag::IMPORTING, &|_| {});
    }
    if let Some(context) = &extras.context {
        section(tag::CONTEXT, &|out| put_context(out, context));
    }
    if let Some(runs) = &extras.runs {
        for run in [&runs.ended, &runs.active].into_iter().flatten() {
            section(tag::RUN, &|out| put_run(out, run));
        }
    }
    if let Some(expiry) = &extras.expiry {
        section(tag::EXPIRY, &|out| put_expiry(out, expiry));
    }
    if let Some(ForkOrigin { session, created_at, seq }) = &extras.forked_from {
        section(tag::FORKED_FROM, &|out| {
            out.put_bytes(session.as_str().as_bytes());
            out.put_u64(created_at.0);
            out.put_u64(seq.0);
        });
    }
    if 0 < extras.epochs.iter().len() {
        section(tag::EPOCHS, &|out| put_dedupe_table(out, &extras.epochs));
    }
    if let Some(stream) = &extras.stream {
        section(tag::STREAM, &|out| put_stream(out, stream));
    }
    if let Some(sharing) = &extras.sharing {
        section(tag::SHARING, &|out| put_sharing(out, sharing));
    }
    if extras.generation != 0 {
        section(tag::GENERATION, &|out| out.put_u64(extras.generation));
    }
    if let Some(PackedProgress { packed, stored }) = extras.progress {
        let numbers = [packed.seq.0, packed.digest, stored.seq.0, stored.digest];
        section(tag::PROGRESS, &|out| numbers.iter().for_each(|number| out.put_u64(*number)));
    }
    if extras.is_row_archived {
        section(tag::ROW_ARCHIVED, &|_| {});
    }
    if !extras.archives.is_empty() {
        section(tag::ARCHIVES, &|out| extras.archives.iter().for_each(|it| out.put_u64(it.0)));
    }
    if let Some(redactions) = &extras.redactions {
        section(tag::REDACTIONS, &|out| put_redactions(out, redactions));
    }
}

fn take_point(take: &mut Take<'_>) -> Option<Point> {
    Some(Point { seq: Seq(take.u64()?), digest: take.u64()? })
}

fn put_sharing(out: &mut Vec<u8>, sharing: &Sharing) {
    let Sharing { shared, base, tree, role, keeper } = sharing;
    out.put_u64(shared.0);
    let (base, life) = base.as_ref().map_or(("", 0), |(id, life)| (id.as_str(), *life));
    out.put_bytes(base.as_bytes());
    out.put_u64(life);
    out.put_u64(*tree);
    let (role, at) = match role {
        Role::Shown => (0, 0),
        Role::Deleted(at) => (1, at.0),
        Role::Keeper => (2, 0),
    };
    out.put_u16(role);
    out.put_u64(at);
    out.put_bytes(keeper.as_ref().map_or("", SessionId::as_str).as_bytes());
}

fn take_sharing(take: &mut Take<'_>) -> Option<Sharing> {
    Some(Sharing {
        shared: Seq(take.u64()?),
        base: SessionId::new(take.str()?).zip(Some(take.u64()?)),
        tree: take.u64()?,
        role: match (take.u16()?, take.u64()?) {
            (0, _) => Role::Shown,
            (1, at) => Role::Deleted(Micros(at)),
            (2, _) => Role::Keeper,
            _ => return None,
        },
        keeper: SessionId::new(take.str()?),
    })
}

fn put_stream(out: &mut Vec<u8>, stream: &StreamState) {
    let StreamState { settings, stream_seq, closed_by } = stream;
    out.put_u16(u16::from(settings.is_some()));
    if let Some(StreamSettings { content_type, fork }) = settings {
        out.put_bytes(content_type.as_bytes());
        out.put_u16(u16::from(fork.is_some()));
        if let Some(StreamFork { ancestors, seq, part }) = fork {
            out.put_u32(u32::try_from(ancestors.len()).expect("they are bounded"));
            ancestors.iter().for_each(|name| out.put_bytes(name.as_str().as_bytes()));
            out.put_u64(seq.0);
            out.put_u64(*part);
        }
    }
    out.put_u16(u16::from(stream_seq.is_some()));
    out.put_bytes(stream_seq.as_deref().unwrap_or("").as_bytes());
    out.put_u16(u16::from(closed_by.is_some()));
    if let Some(Turn { id, epoch, number }) = closed_by {
        out.put_bytes(id.as_bytes());
        out.put_u64(*epoch);
        out.put_u64(*number);
    }
}

fn take_stream(take: &mut Take<'_>) -> Option<StreamState> {
    let mut stream = StreamState::default();
    if take.u16()? != 0 {
        let content_type = take.str()?.into();
        let mut fork = None;
        if take.u16()? != 0 {
            let mut ancestors = Vec::new();
            for _ in 0..take.u32()? {
                ancestors.push(SessionId::new(take.str()?)?);
            }
            fork = Some(StreamFork { ancestors, seq: Seq(take.u64()?), part: take.u64()? });
        }
        stream.settings = Some(StreamSettings { content_type, fork });
    }
    let (has_seq, seq) = (take.u16()? != 0, take.str()?);
    stream.stream_seq = has_seq.then(|| seq.into());
    if take.u16()? != 0 {
        let id = take.str()?.into();
        stream.closed_by = Some(Turn { id, epoch: take.u64()?, number: take.u64()? });
    }
    Some(stream)
}

fn put_run(out: &mut Vec<u8>, run: &Run) {
    out.put_u64(run.id.0);
    for text in [&run.worker, &run.key, &run.on_lost] {
        out.put_u16(u16::from(text.is_some()));
        out.put_bytes(text.as_deref().unwrap_or("").as_bytes());
    }
    out.put_u32(run.ttl_seconds);
    out.put_u64(run.first.0);
    out.put_u64(run.started_at.0);
    out.put_u64(run.renewed_at.0);
    out.put_u64(run.renewals);
    out.put_u16(u16::from(run.stops));
    out.put_u16(run.status.map_or(0, |status| 1 + status as u16));
    put_dedupe_table(out, &run.producers);
    put_dedupe_table(out, &run.batches);
}

fn take_run(take: &mut Take<'_>) -> Option<Run> {
    let id = RunId(take.u64()?);
    let mut text = || {
        let (is_there, text) = (take.u16()?, take.str()?);
        Some((is_there != 0).then(|| text.into()))
    };
    let (worker, key, on_lost) = (text()?, text()?, text()?);
    let mut run = Run {
        id,
        worker,
        key,
        on_lost,
        ttl_seconds: take.u32()?,
        first: Seq(take.u64()?),
        started_at: Micros(take.u64()?),
        renewed_at: Micros(take.u64()?),
        renewals: take.u64()?,
        stops: take.u16()? != 0,
        status: match take.u16()? {
            0 => None,
            number => Some(*RunStatus::ALL.get(usize::from(number) - 1)?),
        },
        producers: DedupeTable::default(),
        batches: DedupeTable::default(),
        seen_at: Instant::ZERO,
    };
    take_dedupe_table(take, &mut run.producers)?;
    take_dedupe_table(take, &mut run.batches)?;
    Some(run)
}

fn put_expiry(out: &mut Vec<u8>, expiry: &ExpiryState) {
    let (kind, value) = match expiry.rule {
        Expiry::After(seconds) => (0, seconds.into()),
        Expiry::At(time) => (1, time.0),
    };
    out.put_u16(kind);
    out.put_u64(value);
    out.put_u64(expiry.set_at.0);
    put_optional(out, expiry.marked_at.map(|at| at.0));
}

fn take_expiry(take: &mut Take<'_>) -> Option<ExpiryState> {
    let (kind, value) = (take.u16()?, take.u64()?);
    let rule = match kind {
        0 => Expiry::After(u32::try_from(value).ok()?),
        1 => Expiry::At(Micros(value)),
        _ => return None,
    };
    let set_at = Micros(take.u64()?);
    let marked_at = take_optional(take)?.map(Micros);
    Some(ExpiryState { rule, set_at, marked_at, seen_at: Instant::ZERO })
}

/// Decodes sections to the end; `None` if one is damaged or from a later version.
pub(crate) fn take_sections(take: &mut Take<'_>, session: &mut Session) -> Option<()> {
    while !take.0.is_empty() {
        let (tag, mut bytes) = (take.u16()?, Take(take.bytes()?));
        match tag {
            tag::LIFE => session.life = bytes.u64()?,
            tag::CLOSED => session.closed = true,
            tag::ARCHIVE => session.extras_mut().archive = Some(bytes.u64()?),
            tag::BATCHES => take_dedupe_table(&mut bytes, &mut session.extras_mut().batches)?,
            tag::IMPORTING => session.extras_mut().importing = true,
            tag::CONTEXT => session.set_context(take_context(&mut bytes)?),
            tag::RUN => {
                let run = take_run(&mut bytes)?;
                let runs = session.extras_mut().runs.get_or_insert_default();
                let place = if run.status.is_some() { &mut runs.ended } else { &mut runs.active };
                *place = Some(Box::new(run));
            }
            tag::EXPIRY => session.extras_mut().expiry = Some(take_expiry(&mut bytes)?),
            tag::FORKED_FROM => {
                let origin = ForkOrigin {
                    session: SessionId::new(bytes.str()?)?,
                    created_at: Micros(bytes.u64()?),
                    seq: Seq(bytes.u64()?),
                };
                session.extras_mut().forked_from = Some(origin);
            }
            tag::SHARING => {
                session.extras_mut().sharing = Some(Box::new(take_sharing(&mut bytes)?));
            }
            tag::EPOCHS => take_dedupe_table(&mut bytes, &mut session.extras_mut().epochs)?,
            tag::STREAM => session.extras_mut().stream = Some(Box::new(take_stream(&mut bytes)?)),
            tag::GENERATION => session.extras_mut().generation = bytes.u64()?,
            tag::PROGRESS => {
                let (packed, stored) = (take_point(&mut bytes)?, take_point(&mut bytes)?);
                session.extras_mut().progress = Some(PackedProgress { packed, stored });
            }
            tag::ROW_ARCHIVED => session.extras_mut().is_row_archived = true,
            tag::ARCHIVES => {
                let archives = std::iter::from_fn(|| bytes.u64().map(ArchiveId));
                session.extras_mut().archives = archives.collect();
            }
            tag::REDACTIONS => {
                session.extras_mut().redactions = Some(Box::new(take_redactions(&mut bytes)?));
            }
            _ => return None,
        }
        if !bytes.0.is_empty() {
            return None;
        }
    }
    Some(())
}

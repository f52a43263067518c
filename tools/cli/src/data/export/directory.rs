//! Reads the events that a data directory has of a session, or has left to an archive.

use std::borrow::Cow;

use archive::Browser;
use model::error::Fatal;
use model::ids::{ArchiveId, Seq};
use node::storage::offline::OfflineShard;
use shard::offline::{StoredSession, StoredSessions};

use crate::base::failure::Failure;
use crate::base::text::escaped;
use crate::data::export_format::ArchivedSession;

/// The archive that the command was given.
#[derive(Debug)]
pub(super) struct GivenArchive {
    pub(super) browser: Browser,
    /// `None` for a copy without `archive.json`.
    pub(super) id: Option<ArchiveId>,
}

/// Why a session's events cannot be read.
#[derive(Debug)]
pub(super) enum Unreadable {
    /// Evicted events are not at hand. Other sessions can still be exported.
    Evicted(String),
    Failed(Failure),
}

impl From<Failure> for Unreadable {
    fn from(failure: Failure) -> Unreadable {
        Unreadable::Failed(failure)
    }
}

pub(super) type Each<'a> = dyn FnMut(Seq, &str) -> Result<(), Failure> + 'a;

#[derive(Debug)]
pub(super) struct Directory<'a> {
    pub(super) shard: &'a mut OfflineShard,
    pub(super) sessions: &'a StoredSessions,
    pub(super) archive: Option<&'a GivenArchive>,
}

impl Directory<'_> {
    /// Reads all events of a session, each as one line.
    pub(super) fn events(
        &mut self,
        session: &StoredSession<'_>,
        each: &mut Each<'_>,
    ) -> Result<(), Unreadable> {
        let missing = |seq| damaged(session, &format!("event {seq} is missing in this directory"));
        let stored = |seq, json: &[u8], each: &mut Each<'_>| {
            let json = std::str::from_utf8(json);
            each(seq, &one_line(json.map_err(|error| damaged(session, &error.to_string()))?))
        };
        let mut next = Seq(1);
        while next <= session.last_seq() {
            let source = self.sessions.source(session.id, next);
            let (source, last) = source.ok_or_else(|| missing(next))?;
            let (recent, events) = source.recent();
            let extents = source.extents();
            let ends = extents.iter().skip(1).map(|next| next.first).chain([recent]);
            for (extent, end) in extents.iter().zip(ends).filter(|(it, _)| it.first <= last) {
                let end = end.min(last.next());
                if let Some(archive) = extent.archive() {
                    if extent.first <= next && next < end {
                        let range = (next, Seq(end.0 - 1));
                        self.evicted([&source, session], archive, range, each)?;
                        next = end;
                    }
                    continue;
                }
                let block = self.shard.block(source.id.as_str(), *extent);
                for event in block.map_err(Failure::from)? {
                    if event.seq == next && next < end {
                        stored(next, &event.json, each)?;
                        next = next.next();
                    }
                }
            }
            if next != recent.min(last.next()) {
                return Err(missing(next).into());
            }
            for event in events.take_while(|event| event.seq <= last) {
                stored(event.seq, &event.json, each)?;
            }
            next = last.next();
        }
        Ok(())
    }

    /// Reads evicted events from the first of `holders` that the archive has. A fork's origin may
    /// have been deleted since the backup, but the archive has the fork whole.
    fn evicted(
        &self,
        holders: [&StoredSession<'_>; 2],
        id: ArchiveId,
        (first, last): (Seq, Seq),
        each: &mut Each<'_>,
    ) -> Result<(), Unreadable> {
        let lacks = |why: &str| {
            Unreadable::Evicted(format!("events {first} to {last} are only in archive {id}; {why}"))
        };
        let Some(given) = self.archive else {
            return Err(lacks("give `export` the settings of that archive"));
        };
        if let Some(other) = given.id.filter(|given| *given != id) {
            return Err(lacks(&format!("the given archive is {other}")));
        }
        for holder in holders {
            let found = ArchivedSession::find(&given.browser, &holder.life());
            let Some(archived) = found.map_err(|why| lacks(&why))? else { continue };
            for event in archived.events(first, last) {
                let (seq, json) = event.map_err(|why| lacks(&why))?;
                each(seq, &one_line(&json))?;
            }
            return Ok(());
        }
        Err(lacks("it no longer has this session, which may have been deleted since"))
    }
}

/// JSON without line breaks, which some payloads have between tokens.
pub(super) fn one_line(json: &str) -> Cow<'_, str> {
    if !json.bytes().any(|byte| matches!(byte, b'\n' | b'\r')) {
        return Cow::Borrowed(json);
    }
    Cow::Owned(json.replace(['\n', '\r'], " "))
}

pub(super) fn damaged(session: &StoredSession<'_>, what: &str) -> Failure {
    Failure::new(Fatal::Corruption, escaped(&format!("session {}: {what}", session.id)))
}

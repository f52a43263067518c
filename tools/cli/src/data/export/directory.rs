//! Reads the events that a data directory has of a session, or has left to an archive.

use std::borrow::Cow;
use std::collections::BTreeMap;

use archive::Redactions;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Micros, Seq};
use model::life::Life;
use model::redaction::redact;
use node::storage::offline::OfflineShard;
use shard::offline::{StoredSession, StoredSessions};

use crate::base::failure::Failure;
use crate::data::export_format::{ArchivedSession, GivenArchive};

/// Why a session's events cannot be read.
#[derive(Debug)]
pub(super) enum Unreadable {
    /// Evicted events are not at hand. Other sessions can still be exported.
    Evicted(String),
    /// The session was deleted at this time, and the archive has removed its evicted events.
    Deleted(Micros),
    /// A block cannot be read. The earlier events and other sessions can still be exported.
    Damaged(String),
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
    /// The archive's marks. The directory may be older.
    pub(super) redacted: &'a BTreeMap<Life, Redactions>,
}

impl Directory<'_> {
    /// Reads a session's events up to `until` as readers see them, each as one line. `archived` is
    /// the session in the archive.
    pub(super) fn events(
        &mut self,
        session: &StoredSession<'_>,
        until: Seq,
        archived: Option<&ArchivedSession<'_>>,
        each: &mut Each<'_>,
    ) -> Result<(), Unreadable> {
        let marks = self.redacted.get(&session.life());
        self.stored_events(session, until, archived, &mut |seq, json| {
            if session.redacted().contains(seq) {
                return each(seq, &String::from_utf8_lossy(&redact(seq, json.as_bytes())));
            }
            each(seq, marks.and_then(|marks| marks.masked(seq, json)).as_deref().unwrap_or(json))
        })
    }

    /// The same as they are stored. Erasure may not have reached the redacted ones.
    fn stored_events(
        &mut self,
        session: &StoredSession<'_>,
        until: Seq,
        archived: Option<&ArchivedSession<'_>>,
        each: &mut Each<'_>,
    ) -> Result<(), Unreadable> {
        let missing =
            |seq| Unreadable::Damaged(format!("event {seq} is missing in this directory"));
        let stored = |seq, json: &[u8], each: &mut Each<'_>| {
            let no_text = |error| Unreadable::Damaged(format!("event {seq}: {error}"));
            let json = std::str::from_utf8(json).map_err(no_text)?;
            each(seq, &one_line(json)).map_err(Unreadable::Failed)
        };
        let mut next = Seq(1);
        while next <= until {
            let source = self.sessions.source(session.id, next);
            let (source, last) = source.ok_or_else(|| missing(next))?;
            let last = last.min(until);
            let (recent, events) = source.recent();
            let extents = source.extents();
            let ends = extents.iter().skip(1).map(|next| next.first).chain([recent]);
            for (extent, end) in extents.iter().zip(ends).filter(|(it, _)| it.first <= last) {
                let end = end.min(last.next());
                if let Some(archive) = extent.archive() {
                    if extent.first <= next && next < end {
                        let range = (next, Seq(end.0 - 1));
                        self.evicted([&source, session], archived, archive, range, each)?;
                        next = end;
                    }
                    continue;
                }
                let block = self.shard.block(source.id.as_str(), *extent);
                for event in block.map_err(|error| Unreadable::Damaged(error.text))? {
                    if event.seq == next && next < end {
                        stored(next, &event.json, each)?;
                        next = next.next();
                    }
                }
            }
            if next != recent.min(last.next()) {
                return Err(missing(next));
            }
            for event in events.take_while(|event| event.seq <= last) {
                stored(event.seq, &event.json, each)?;
            }
            next = last.next();
        }
        Ok(())
    }

    /// Reads evicted events from `source`, which stores them for `session`, or else from `session`.
    /// A fork's origin may have been deleted since the backup, but the archive has the fork whole.
    fn evicted(
        &self,
        [source, session]: [&StoredSession<'_>; 2],
        archived: Option<&ArchivedSession<'_>>,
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
        let mut read = |holder: &ArchivedSession<'_>| {
            holder.events(first, last).try_for_each(|event| {
                let (seq, json) = event.map_err(|why| lacks(&why))?;
                Ok(each(seq, &one_line(&json))?)
            })
        };
        let is_own = source.id == session.id;
        if let Some(archived) = archived.filter(|_| is_own) {
            return read(archived);
        }
        // A fork keeps the text that its origin has redacted since the backup.
        let marks = self.redacted.get(&source.life());
        let is_redacted = marks.is_some_and(|marks| marks.touch(first, last));
        for holder in if is_redacted { [session, source] } else { [source, session] } {
            if let Some(archived) = find(given, &life_of(holder)).map_err(|why| lacks(&why))? {
                return read(&archived);
            }
        }
        let marks =
            given.browser.deletions(session.id).map_err(|error| lacks(&error.to_string()))?;
        match marks.iter().find(|mark| mark.is_of(&life_of(session))) {
            Some(mark) => Err(Unreadable::Deleted(mark.deleted_at)),
            None => Err(lacks("it no longer has this session, which may have been deleted since")),
        }
    }
}

/// A session's life, as archives tell it from the others.
pub(super) fn life_of(session: &StoredSession<'_>) -> NumberedLife {
    NumberedLife { life: session.life(), number: 0, generation: session.extras().generation }
}

pub(super) fn find<'a>(
    given: &'a GivenArchive,
    life: &NumberedLife,
) -> Result<Option<ArchivedSession<'a>>, String> {
    let found = ArchivedSession::find(&given.browser, &life.life)?;
    Ok(found.filter(|archived| archived.generation == life.generation))
}

/// The last of a session's first events that only an archive holds; 0 if event 1 is on the disk.
pub(super) fn evicted_seq(session: &StoredSession<'_>) -> Seq {
    match session.extents() {
        [first, rest @ ..] if first.first == Seq(1) && first.archive().is_some() => {
            Seq(rest.first().map_or(session.recent().0, |next| next.first).0 - 1)
        }
        _ => Seq(0),
    }
}

/// JSON without line breaks, which some payloads have between tokens.
pub(super) fn one_line(json: &str) -> Cow<'_, str> {
    if !json.bytes().any(|byte| matches!(byte, b'\n' | b'\r')) {
        return Cow::Borrowed(json);
    }
    Cow::Owned(json.replace(['\n', '\r'], " "))
}

//! Writes event objects of the layout `v1`, each with up to 256 events of one session.
//!
//! Only the last object of a session is ever overwritten. All writers of an object have the same
//! events, since they come from a replicated log. Conditional writes prevent a writer that is
//! behind from deleting events that another one has added.

use std::time::Duration;

use bytes::Bytes;
use model::ending::NumberedLife;
use model::ids::Seq;

use super::open_objects::OpenObject;
use super::{V1Layout, checksums};
use crate::bucket::{Bucket, Only, Put, Tag, put_if};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::chunk::Checksum;
use crate::formats::{Line, chunk, keys};
use crate::identity;
use crate::store::{Stored, WriteOutcome};

/// An unfinished object above this size is overwritten only once in `LARGE_PAUSE`.
const LARGE_BYTES: usize = 8 * 1024 * 1024;
const LARGE_PAUSE: Duration = Duration::from_secs(60);

/// What one object stored of some lines.
struct Taken {
    /// The object's last event. Below its first one if nothing was written.
    last: Seq,
    inserted: usize,
    /// Whether the remaining lines belong to the next object.
    full: bool,
}

impl<B: Bucket> V1Layout<B> {
    pub(super) async fn write_events(
        &self,
        incarnation: &NumberedLife,
        lines: &[Line],
    ) -> ArchiveResult<Stored> {
        let mut stored = Stored { last: Seq(lines[0].seq.0 - 1), inserted: 0 };
        for some in
            lines.chunk_by(|one, next| keys::object_start(one.seq) == keys::object_start(next.seq))
        {
            let chunk = match self.write_chunk(incarnation, some).await {
                // The events written so far count; the rest follows when the object may be written
                // again.
                Err(ArchiveError::Throttled(_)) if lines[0].seq <= stored.last => break,
                chunk => chunk?,
            };
            stored.inserted += chunk.inserted;
            let wanted = some[some.len() - 1].seq;
            // Others may have written more events, which were not compared.
            stored.last = chunk.last.min(wanted);
            if chunk.last < wanted {
                break;
            }
        }
        Ok(stored)
    }

    /// Writes events that belong to the same object, or to several if they are very large.
    async fn write_chunk(
        &self,
        incarnation: &NumberedLife,
        lines: &[Line],
    ) -> ArchiveResult<Stored> {
        let chunk = keys::object_start(lines[0].seq);
        let mut lost = 0;
        'again: loop {
            let known = self.open.lock().get(incarnation).cloned();
            let known = known.filter(|open| keys::object_start(open.start) == chunk);
            let mut start = known.as_ref().map_or(chunk, |open| open.start);
            let mut inserted = 0;
            // Earlier objects were compared when they were written.
            let mut rest = &lines[lines.partition_point(|line| line.seq < start)..];
            let mut known = known;
            while !rest.is_empty() {
                let begins = rest[0].seq == start;
                let known = known.take().filter(|_| begins);
                let taken = match &known {
                    Some(open) => self.extend(incarnation, open, rest).await?,
                    None if begins && self.is_conditional() => {
                        self.create(incarnation, rest).await?
                    }
                    None => None,
                };
                // A cached object that still exists proves that the archive is the same one.
                let is_proven = known.is_some() && taken.is_some();
                let taken = match taken {
                    Some(taken) => Some(taken),
                    None => self.merge(incarnation, start, rest).await?,
                };
                let Some(taken) = taken else {
                    self.open.lock().forget(incarnation);
                    lost += 1;
                    if lost == self.tries {
                        let key = keys::events(incarnation.session(), start);
                        let text =
                            format!("{lost} writes of {key} lost races against other writers");
                        return Err(ArchiveError::Transient(text));
                    }
                    self.bucket.pause(lost).await;
                    continue 'again;
                };
                if !is_proven {
                    self.must_be_the_same().await?;
                }
                self.write_checksum(incarnation, start, &taken).await?;
                inserted += taken.inserted;
                if !taken.full {
                    return Ok(Stored { last: taken.last, inserted });
                }
                rest = &rest[rest.partition_point(|line| line.seq <= taken.last)..];
                start = taken.last.next();
            }
            let last = lines.last().map_or(chunk, |line| line.seq);
            return Ok(Stored { last, inserted });
        }
    }

    /// Stores the checksum of an object that has become complete.
    async fn write_checksum(
        &self,
        incarnation: &NumberedLife,
        start: Seq,
        taken: &Taken,
    ) -> ArchiveResult<()> {
        let is_complete =
            start <= taken.last && (taken.full || taken.last == keys::object_end(taken.last));
        let checksum = self.open.lock().get(incarnation).map(|open| open.checksum);
        match checksum.filter(|it| is_complete && it.start == start.0) {
            Some(checksum) => checksums::write(&self.bucket, incarnation, checksum).await,
            None => Ok(()),
        }
    }

    /// Extends an object whose content is cached: the lines begin with it. Returns `None` if the
    /// object has other content, or another writer was faster.
    async fn extend(
        &self,
        incarnation: &NumberedLife,
        open: &OpenObject,
        lines: &[Line],
    ) -> ArchiveResult<Option<Taken>> {
        let fitting = chunk::fitting(lines);
        let (lines, left) = lines.split_at(fitting);
        let body = chunk::body(lines);
        let same = body.get(..open.bytes).is_some_and(|there| blake3::hash(there) == open.hash);
        if !same {
            return Ok(None);
        }
        let last = lines[fitting - 1].seq;
        let full = !left.is_empty();
        let done = full || last == keys::object_end(last);
        let waits =
            LARGE_BYTES < body.len() && !done && self.bucket.clock() - open.written < LARGE_PAUSE;
        if body.len() == open.bytes || waits || !(done || self.is_conditional()) {
            return Ok(Some(Taken { last: open.last, inserted: 0, full }));
        }
        let inserted = lines.iter().filter(|line| open.last < line.seq).count();
        let only = Only::IfUnchanged(open.tag.clone());
        let put = self.put(incarnation, open.start, lines, body, &only).await?;
        Ok((put == WriteOutcome::Written).then_some(Taken { last, inserted, full }))
    }

    /// Creates an object. Returns `None` if it exists.
    async fn create(
        &self,
        incarnation: &NumberedLife,
        lines: &[Line],
    ) -> ArchiveResult<Option<Taken>> {
        let fitting = chunk::fitting(lines);
        let (lines, left) = lines.split_at(fitting);
        let last = lines[fitting - 1].seq;
        let body = chunk::body(lines);
        let put = self.put(incarnation, lines[0].seq, lines, body, &Only::IfAbsent).await?;
        Ok((put == WriteOutcome::Written).then_some(Taken {
            last,
            inserted: fitting,
            full: !left.is_empty(),
        }))
    }

    /// Reads an object and adds the missing events. Returns `None` if another writer was faster.
    async fn merge(
        &self,
        incarnation: &NumberedLife,
        start: Seq,
        lines: &[Line],
    ) -> ArchiveResult<Option<Taken>> {
        let key = keys::events(incarnation.session(), start);
        let found = self.bucket.get(&key).await?;
        let (there, only, bytes) = match &found {
            Some(object) => {
                let only = Only::IfUnchanged(object.tag.clone());
                (chunk::parse(&key, &object.body)?, only, object.body.len())
            }
            None => (Vec::new(), Only::IfAbsent, 0),
        };
        let before = there.len();
        let known_last = there.last().map(|line| line.seq);
        let merged = chunk::merge(there, lines)?;
        if let Some(last) = known_last
            && self.was_cut_after(incarnation, last, &merged).await?
        {
            self.open.lock().forget(incarnation);
            return Ok(Some(Taken { last, inserted: 0, full: true }));
        }
        let fitting = chunk::fitting(&merged).max(before);
        let (kept, left) = merged.split_at(fitting.min(merged.len()));
        let (last, full) = (kept[kept.len() - 1].seq, !left.is_empty());
        if kept.len() == before {
            // Nothing is missing. If the object is full, the following events belong to the next
            // one.
            if let Some(object) = found {
                self.remember(incarnation, start, kept, &object.body, object.tag);
            }
            return Ok(Some(Taken { last, inserted: 0, full }));
        }
        let done = full || last == keys::object_end(last);
        let is_whole = done && kept[0].seq == start;
        if !is_whole && !self.is_conditional() {
            // All writers write the same content, so an overwrite loses nothing.
            let last = known_last.unwrap_or(Seq(start.0 - 1));
            return Ok(Some(Taken { last, inserted: 0, full: false }));
        }
        let body = chunk::body(kept);
        debug_assert!(bytes < body.len(), "an object only grows");
        let inserted = kept.len() - before;
        let put = self.put(incarnation, start, kept, body, &only).await?;
        Ok((put == WriteOutcome::Written).then_some(Taken { last, inserted, full }))
    }

    /// Whether the events after `last` have an object of their own, although they would fit since a
    /// redaction.
    async fn was_cut_after(
        &self,
        incarnation: &NumberedLife,
        last: Seq,
        lines: &[Line],
    ) -> ArchiveResult<bool> {
        if last == keys::object_end(last) || !lines.iter().any(Line::is_redacted) {
            return Ok(false);
        }
        Ok(self.bucket.get(&keys::events(incarnation.session(), last.next())).await?.is_some())
    }

    /// Writes an event object, if the condition holds.
    async fn put(
        &self,
        incarnation: &NumberedLife,
        start: Seq,
        lines: &[Line],
        body: Vec<u8>,
        only: &Only,
    ) -> ArchiveResult<WriteOutcome> {
        let body = Bytes::from(body);
        let key = keys::events(incarnation.session(), start);
        let only = if self.is_conditional() { only } else { &Only::Always };
        match put_if(&self.bucket, &key, body.clone(), only).await? {
            Put::Done(tag) => {
                self.remember(incarnation, start, lines, &body, tag);
                Ok(WriteOutcome::Written)
            }
            Put::Refused if matches!(only, Only::IfUnchanged(_)) => {
                match self.bucket.get(&key).await? {
                    Some(_) => Ok(WriteOutcome::Refused),
                    None => {
                        self.open.lock().forget(incarnation);
                        Err(ArchiveError::Vanished(format!("object {key}")))
                    }
                }
            }
            Put::Refused | Put::Unsupported => Ok(WriteOutcome::Refused),
        }
    }

    /// Checks that the archive is still the one found last.
    async fn must_be_the_same(&self) -> ArchiveResult<()> {
        let known = self.identity.get().map(|identity| identity.id);
        if known.is_none() || identity::read(&self.bucket).await? == known {
            return Ok(());
        }
        self.forget_all();
        Err(ArchiveError::Vanished("an object that was written before".to_owned()))
    }

    fn remember(
        &self,
        incarnation: &NumberedLife,
        start: Seq,
        lines: &[Line],
        body: &[u8],
        tag: Tag,
    ) {
        let checksum = Checksum::of(start, lines);
        let (bytes, hash, written) = (body.len(), blake3::hash(body), self.bucket.clock());
        let object =
            OpenObject { start, last: Seq(checksum.last), bytes, hash, checksum, tag, written };
        self.open.lock().put(incarnation.clone(), object);
    }
}

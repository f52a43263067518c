//! All that the layout `packed` has of one incarnation: its objects, and the later parts in packs.
//!
//! After an archive has gone back in time, its packs stand in for a lost object only if their parts
//! form a chain with the remaining objects. Otherwise a restore reports missing events until a node
//! has repaired the session.

use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::Seq;

use super::folder::{Folder, branches};
use super::name::Name;
use super::part::{Frame, SessionState};
use crate::bucket::Bucket;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{Line, Redactions, chunk, digest};

#[derive(Debug)]
pub struct History {
    pub incarnation: NumberedLife,
    /// The newest state, and the name of the part that has it.
    pub state: SessionState,
    pub(crate) newest: Name,
    /// The end of the events in the session's objects.
    pub stored: Point,
    /// The events after those.
    pub tail: Vec<Line>,
    folder: Folder,
    chain: Vec<Name>,
    /// The objects from before the origin of the chain.
    earlier: Vec<Name>,
    redactions: Redactions,
}

impl History {
    /// Joins the objects and the parts of one incarnation. Usually that takes one request. The
    /// packs must have been read before the folder was listed: a pack goes once objects cover it.
    ///
    /// # Errors
    /// [`ArchiveError::BadData`] if the incarnation has two histories, or a gap after its objects.
    pub async fn read(
        bucket: &impl Bucket,
        folder: Folder,
        parts: &[Frame],
    ) -> ArchiveResult<Option<History>> {
        let head = folder.newest().copied();
        let stored = head.map(|head| head.end).unwrap_or_default();
        let chain = folder.chain(stored.digest);
        folder.must_have_one_history(bucket).await?;
        folder.must_have_one_text(bucket, &chain).await?;
        let earlier = folder.earlier_chains(bucket).await?;
        let mut parts: Vec<&Frame> = parts.iter().collect();
        parts.sort_by_key(|part| part.name.recency());
        let later = parts.partition_point(|part| part.name.end.seq < stored.seq);
        let in_objects = head.map_or_else(|| "a pack".to_owned(), |head| folder.key(&head));
        let (mut end, mut tail) = (stored, Vec::new());
        // The first events of a session may be in another archive.
        if let Some(part) = parts.first().filter(|part| head.is_none() && part.name.base == 0) {
            end.seq = Seq(part.name.first.0 - 1);
        }
        // Two writers may have divided the same events differently, so a part can follow one that
        // ends later.
        let mut waiting = parts[later..].to_vec();
        while let Some(place) = waiting.iter().position(|part| part.name.first <= end.seq.next()) {
            let part = waiting.remove(place);
            let lines = part.lines().map_err(|why| ArchiveError::damaged("of a pack", &why))?;
            let common = end.seq.min(part.name.end.seq);
            let beyond = &tail[tail.partition_point(|line: &Line| line.seq <= common)..];
            let own = end.digest.wrapping_sub(digest::of_history(beyond));
            if part.digest_at(&lines, common) != own || !chunk::agree(&tail, &lines) {
                return Err(branches(&in_objects, &format!("the part {} of a pack", part.name)));
            }
            if end.seq < part.name.end.seq {
                tail.extend(lines.into_iter().filter(|line| end.seq < line.seq));
                end = part.name.end;
            }
        }
        if let Some(part) = waiting.first() {
            let (session, first, last) =
                (part.incarnation.session(), end.seq.next(), part.name.first.0 - 1);
            let text =
                format!("the archive lacks the events {first} to {last} of session {session}");
            return Err(ArchiveError::BadData(text));
        }
        let is_newer =
            |part: &&&Frame| head.is_none_or(|head| head.recency() < part.name.recency());
        let (frame, state) = match (parts.last().filter(is_newer), head) {
            (Some(part), _) => ((*part).clone(), part.state()?),
            (None, Some(head)) => folder.get(bucket, &head).await?,
            (None, None) => return Ok(None),
        };
        let (incarnation, newest) = (frame.incarnation, frame.name);
        let redactions = Redactions::default();
        Ok(Some(History {
            incarnation,
            state,
            newest,
            stored,
            tail,
            folder,
            chain,
            earlier,
            redactions,
        }))
    }

    /// Hides redacted text that its objects and packs may still have.
    pub(super) fn masked(mut self, redactions: Redactions) -> History {
        redactions.mask(&mut self.tail);
        self.state.mask(self.newest.end.seq, &redactions);
        History { redactions, ..self }
    }

    pub fn last(&self) -> Seq {
        self.newest.end.seq
    }

    /// Its first event. Later ones are missing only if another archive has them.
    pub fn first(&self) -> Seq {
        let in_objects = self.chain.iter().chain(&self.earlier).map(|name| name.first).min();
        in_objects.or(self.tail.first().map(|line| line.seq)).unwrap_or(self.last().next())
    }

    /// Whether a server finds all events before the tail. It reads no packs.
    pub fn is_attachable(&self) -> bool {
        self.first() == Seq(1) && self.earlier.is_empty() && !self.folder.has_returned()
    }

    /// Consecutive events that include `seq`, or the next ones if it is missing.
    pub async fn events(&self, bucket: &impl Bucket, seq: Seq) -> ArchiveResult<Vec<Line>> {
        let later = self.chain.iter().chain(&self.earlier).filter(|name| seq <= name.end.seq);
        let Some(name) = later.min_by_key(|name| name.first.max(seq)) else {
            return Ok(self.tail.clone());
        };
        let mut lines = self.folder.read_chain(bucket, &[*name], name.end.seq).await?;
        self.redactions.mask(&mut lines);
        Ok(lines)
    }

    /// The faults of the objects that reading its events does not touch.
    pub async fn verify(&self, bucket: &impl Bucket) -> ArchiveResult<Vec<String>> {
        self.folder.verify_others(bucket, &self.chain).await
    }

    /// Whether its objects pass through the end of a part.
    pub(crate) async fn agrees_with(
        &self,
        bucket: &impl Bucket,
        part: &Name,
    ) -> ArchiveResult<bool> {
        let passes = self.folder.passes(bucket, &self.chain, part.end).await?;
        Ok(self.stored.seq <= part.end.seq || passes == Some(true))
    }

    /// Whether its objects have the newest state.
    pub(crate) fn is_stored(&self) -> bool {
        self.folder.newest().is_some_and(|head| self.newest.recency() <= head.recency())
    }
}

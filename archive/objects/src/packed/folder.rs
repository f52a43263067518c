//! The objects of one incarnation in the layout `packed`.
//!
//! Each object names the digest of the history that it continues, so the objects form a chain.
//! Objects outside the chain come from two writers that copied the same events in different steps,
//! which is harmless, or from a history that diverged after a backup was restored.
//!
//! A node that has evicted events to another archive begins a new chain after them, at a later
//! *origin*. The digests of chains with different origins cannot be compared.

use std::collections::{BTreeMap, BTreeSet};

use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::Seq;
use model::limits::ARCHIVE_OVERLAP_EVENTS;
use model::redaction::Ranges;

use super::name::Name;
use super::part::{Frame, SessionState};
use crate::bucket::{Bucket, Object, Only, delete_all, list_all};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{Line, chunk, digest, keys};

#[derive(Debug, Clone)]
pub struct Folder {
    /// The beginning of the objects' keys.
    prefix: String,
    /// Sorted by [`Name::recency`].
    names: Vec<Name>,
    /// Parts of packs that stand in for lost objects. `names` includes them.
    returned: Vec<Frame>,
}

/// Stores a part as an object of its session.
pub async fn put(bucket: &impl Bucket, frame: &Frame) -> ArchiveResult<()> {
    let key = format!("{}{}", keys::packed_folder(frame.incarnation.session()), frame.name);
    bucket.put(&key, frame.bytes.clone(), &Only::Always).await.map(drop)
}

pub(crate) async fn erase(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<()> {
    delete_all(bucket, &keys_of(bucket, incarnation).await?).await
}

async fn keys_of(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<Vec<String>> {
    let prefix = format!(
        "{}{}-",
        keys::packed_folder(incarnation.session()),
        keys::incarnation(incarnation)
    );
    list_all(bucket, &prefix).await
}

impl Folder {
    pub(crate) fn new(prefix: String, mut names: Vec<Name>) -> Folder {
        names.sort_by_key(Name::recency);
        Folder { prefix, names, returned: Vec::new() }
    }

    pub async fn of_incarnation(
        bucket: &impl Bucket,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Folder> {
        let (prefix, keys) =
            (keys::packed_folder(incarnation.session()), keys_of(bucket, incarnation).await?);
        let names = keys.iter().filter_map(|key| Name::parse(key.strip_prefix(&prefix)?)).collect();
        Ok(Folder::new(prefix, names))
    }

    pub(crate) fn names(&self) -> &[Name] {
        &self.names
    }

    pub(crate) fn newest(&self) -> Option<&Name> {
        self.names.last()
    }

    pub(crate) fn key(&self, name: &Name) -> String {
        format!("{}{name}", self.prefix)
    }

    /// The objects of the history with a digest, the newest first, as far as they are there.
    pub(crate) fn chain(&self, digest: u64) -> Vec<Name> {
        // For each digest, the object that leads furthest back, and the event at which that chain
        // ends. Copies from an adopted pack can form a branch that ends early.
        let mut best: BTreeMap<u64, (Seq, &Name)> = BTreeMap::new();
        // An object with a new state and no new event continues nothing.
        for name in self.names.iter().filter(|name| name.base != name.end.digest) {
            let reach = match best.get(&name.base) {
                Some((reach, _)) => name.first.min(*reach),
                None if name.base == 0 => Seq(0),
                None => name.first,
            };
            if best.get(&name.end.digest).is_none_or(|(known, _)| reach <= *known) {
                best.insert(name.end.digest, (reach, name));
            }
        }
        let (mut chain, mut wanted) = (Vec::new(), digest);
        while let Some((_, name)) = best.remove(&wanted) {
            chain.push(*name);
            wanted = name.base;
        }
        chain
    }

    /// The event at which the chain of an object begins; `None` if it has lost a link.
    fn origin(&self, name: &Name) -> Option<Seq> {
        let oldest = self.chain(name.end.digest).last().copied().unwrap_or(*name);
        (oldest.base == 0).then_some(oldest.first)
    }

    /// The chains with events from before the origin of the newest object, the newest first.
    pub(super) async fn earlier_chains(&self, bucket: &impl Bucket) -> ArchiveResult<Vec<Name>> {
        let (mut all, mut origin) = (Vec::new(), self.newest().and_then(|it| self.origin(it)));
        while let Some(before) = origin
            && let Some(head) =
                self.names.iter().rfind(|it| it.first < before && it.base != it.end.digest)
        {
            let chain = self.chain(head.end.digest);
            self.must_agree(bucket, head, &chain).await?;
            all.extend(chain);
            origin = self.origin(head).filter(|it| *it < before);
        }
        Ok(all)
    }

    /// Whether no object is missing before the newest one.
    pub(crate) fn is_linked(&self) -> bool {
        let digest = self.newest().map_or(0, |head| head.end.digest);
        self.chain(digest).last().map_or(digest, |oldest| oldest.base) == 0
    }

    /// The parts with events that are missing before the newest object. An archive that goes back
    /// in time loses objects and regains packs, which may then be the only copy of evicted events.
    pub(super) fn returned_parts<'a>(&self, parts: &'a [Frame]) -> Vec<&'a Frame> {
        let Some(head) = self.newest().filter(|_| !parts.is_empty() && !self.is_linked()) else {
            return Vec::new();
        };
        let continuing = || self.names.iter().filter(|name| name.base != name.end.digest);
        let ends: BTreeSet<u64> = continuing().map(|name| name.end.digest).chain([0]).collect();
        // The object after a gap may repeat the events of the parts that link it to the chain.
        let held = continuing().map(|name| {
            let repeated = if ends.contains(&name.base) { 0 } else { ARCHIVE_OVERLAP_EVENTS };
            (Seq(name.first.0 + repeated as u64), name.end.seq)
        });
        let held = held.filter(|(first, last)| first <= last);
        let missing = Ranges::of(Seq(1), head.end.seq).without(&held.collect());
        let is_needed = |name: &Name| name.has_any(&missing) && !self.names.contains(name);
        let mut needed: Vec<&Frame> = parts.iter().filter(|part| is_needed(&part.name)).collect();
        // A later part would become the newest object, so it must lead further back than that.
        let names = self.names.iter().copied().chain(needed.iter().map(|part| part.name));
        let all = Folder::new(self.prefix.clone(), names.collect());
        let reach = |name: &Name| all.chain(name.end.digest).iter().map(|it| it.first).min();
        let held_from = reach(head).unwrap_or(head.first);
        needed.retain(|part| {
            part.name.end.seq <= head.end.seq || reach(&part.name).is_some_and(|it| it < held_from)
        });
        needed
    }

    /// Lets a reader see the returned parts as objects, before a node has adopted their packs.
    pub(super) fn with_returned(mut self, parts: &[Frame]) -> Folder {
        self.returned = self.returned_parts(parts).into_iter().cloned().collect();
        self.names.extend(self.returned.iter().map(|part| part.name));
        self.names.sort_by_key(Name::recency);
        self
    }

    pub(super) fn has_returned(&self) -> bool {
        !self.returned.is_empty()
    }

    /// Gets an object, or the one that has replaced it since the listing.
    pub(crate) async fn get(
        &self,
        bucket: &impl Bucket,
        name: &Name,
    ) -> ArchiveResult<(Frame, SessionState)> {
        let mut name = *name;
        loop {
            if let Some(found) = self.get_exactly(bucket, &name).await? {
                return Ok(found);
            }
            let keys = list_all(bucket, &self.prefix).await?;
            let names = keys.iter().filter_map(|key| Name::parse(&key[self.prefix.len()..]));
            let newest = names.filter(|it| it.replaces(&name)).max_by_key(|it| it.tombstones);
            let missing =
                || ArchiveError::BadData(format!("object {} is missing", self.key(&name)));
            name = newest.ok_or_else(missing)?;
        }
    }

    /// Gets an object, and checks it before it is unpacked.
    pub(super) async fn get_exactly(
        &self,
        bucket: &impl Bucket,
        name: &Name,
    ) -> ArchiveResult<Option<(Frame, SessionState)>> {
        if let Some(part) = self.returned.iter().find(|part| part.name == *name) {
            return Ok(Some((part.clone(), part.state()?)));
        }
        let key = self.key(name);
        let Some(Object { body, .. }) = bucket.get(&key).await? else { return Ok(None) };
        if digest::of_bytes(&body) != name.hash {
            return Err(ArchiveError::damaged(
                &key,
                "its content does not match the hash in its name",
            ));
        }
        let (frame, state) = Frame::open(body).map_err(|why| ArchiveError::damaged(&key, &why))?;
        if frame.name != *name || keys::packed_folder(frame.incarnation.session()) != self.prefix {
            return Err(ArchiveError::damaged(&key, "its content belongs to another name"));
        }
        Ok(Some((frame, state)))
    }

    async fn get_lines(
        &self,
        bucket: &impl Bucket,
        name: &Name,
    ) -> ArchiveResult<(Frame, Vec<Line>)> {
        let (frame, _) = self.get(bucket, name).await?;
        let lines = frame.lines().map_err(|why| ArchiveError::damaged(&self.key(name), &why))?;
        Ok((frame, lines))
    }

    /// The events of one object that has `seq`; none if there is no such object. `stored` selects
    /// the history. Without it, or if the archive has lost an object of its chain, the objects must
    /// agree.
    pub(crate) async fn read(
        &self,
        bucket: &impl Bucket,
        stored: Option<Point>,
        seq: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let own = stored.map(|stored| self.chain(stored.digest)).unwrap_or_default();
        if let Some(name) = own.iter().find(|name| name.has(seq)) {
            return Ok(self.get_lines(bucket, name).await?.1);
        }
        let Some(name) = self.names.iter().rfind(|name| name.has(seq)) else {
            return Ok(Vec::new());
        };
        let chain = self.chain(name.end.digest);
        // An object that reaches the watermark and is not in the watermark's chain may be another
        // history.
        if let Some(stored) = stored.filter(|stored| stored.seq <= name.end.seq)
            && name.end != stored
            && self.passes(bucket, &chain, stored).await? != Some(true)
            && (own.is_empty() || !self.differs_only_in_origin(bucket, &chain, &own[0]).await?)
        {
            return Ok(Vec::new());
        }
        self.must_agree(bucket, name, &chain).await?;
        let name = chain.iter().find(|name| name.has(seq)).unwrap_or(name);
        Ok(self.get_lines(bucket, name).await?.1)
    }

    /// The events of the object of a chain that has `seq`.
    pub(crate) async fn read_chain(
        &self,
        bucket: &impl Bucket,
        chain: &[Name],
        seq: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        match chain.iter().find(|name| name.has(seq)) {
            Some(name) => Ok(self.get_lines(bucket, name).await?.1),
            None => Ok(Vec::new()),
        }
    }

    /// Whether a chain passes through a point; `None` if it lacks that event.
    pub(crate) async fn passes(
        &self,
        bucket: &impl Bucket,
        chain: &[Name],
        point: Point,
    ) -> ArchiveResult<Option<bool>> {
        if point.digest == 0 || chain.iter().any(|name| name.end == point) {
            return Ok(Some(true));
        }
        let Some(name) = chain.iter().find(|name| name.has(point.seq)) else { return Ok(None) };
        let (frame, lines) = self.get_lines(bucket, name).await?;
        Ok(Some(frame.digest_at(&lines, point.seq) == point.digest))
    }

    /// Checks that no object up to the end of `head` has other events than the head's chain.
    pub(crate) async fn must_agree(
        &self,
        bucket: &impl Bucket,
        head: &Name,
        chain: &[Name],
    ) -> ArchiveResult<()> {
        let mut agreeing: BTreeSet<u64> = chain.iter().map(|name| name.end.digest).collect();
        agreeing.insert(head.end.digest);
        for name in self.names.iter().rev().filter(|name| name.end.seq <= head.end.seq) {
            let is_known = agreeing.contains(&name.end.digest);
            if !is_known
                && self.passes(bucket, chain, name.end).await? == Some(false)
                && !self.differs_only_in_origin(bucket, chain, name).await?
            {
                return Err(branches(&self.key(head), &self.key(name)));
            }
            agreeing.extend([name.end.digest, name.base]);
        }
        Ok(())
    }

    fn are_origins_different(&self, one: &Name, other: &Name) -> bool {
        self.origin(one).zip(self.origin(other)).is_some_and(|(one, other)| one != other)
    }

    /// Whether an object has another origin than a chain, and ends with events of that chain.
    async fn differs_only_in_origin(
        &self,
        bucket: &impl Bucket,
        chain: &[Name],
        name: &Name,
    ) -> ArchiveResult<bool> {
        if !chain.first().is_some_and(|head| self.are_origins_different(head, name)) {
            return Ok(false);
        }
        let own = self.read_chain(bucket, chain, name.end.seq).await?;
        let other = self.read_chain(bucket, &self.chain(name.end.digest), name.end.seq).await?;
        Ok(chunk::agree(&own, &other))
    }

    /// Compares the newest second copy of events with the chain. Two imports can give different
    /// events the same times, and so the same digests. A damaged object proves no difference.
    pub(super) async fn must_have_one_text(
        &self,
        bucket: &impl Bucket,
        chain: &[Name],
    ) -> ArchiveResult<()> {
        let in_chain: BTreeSet<u64> = chain.iter().map(|name| name.hash).collect();
        let is_copy = |name: &&Name| name.base != name.end.digest && !in_chain.contains(&name.hash);
        let Some(copy) = self.names.iter().rfind(is_copy) else { return Ok(()) };
        let Some(own) = chain.iter().find(|name| name.has(copy.end.seq)) else { return Ok(()) };
        let mut copies = Vec::new();
        for name in [own, copy] {
            match self.get_lines(bucket, name).await {
                Ok((_, lines)) => copies.push(lines),
                Err(ArchiveError::BadData(_)) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        if chunk::agree(&copies[0], &copies[1]) {
            return Ok(());
        }
        Err(branches(&self.key(own), &self.key(copy)))
    }

    /// Checks that the folder holds one history only.
    pub async fn must_have_one_history(&self, bucket: &impl Bucket) -> ArchiveResult<()> {
        let Some(head) = self.newest() else { return Ok(()) };
        self.must_agree(bucket, head, &self.chain(head.end.digest)).await
    }

    /// The faults of the objects outside a chain.
    pub(crate) async fn verify_others(
        &self,
        bucket: &impl Bucket,
        chain: &[Name],
    ) -> ArchiveResult<Vec<String>> {
        let in_chain: BTreeSet<u64> = chain.iter().map(|name| name.hash).collect();
        let mut faults = Vec::new();
        for name in self.names.iter().filter(|name| !in_chain.contains(&name.hash)) {
            match self.get_lines(bucket, name).await {
                Ok(_) => {}
                Err(ArchiveError::BadData(fault)) => faults.push(fault),
                Err(error) => return Err(error),
            }
        }
        Ok(faults)
    }
}

pub(crate) fn branches(one: &str, other: &str) -> ArchiveError {
    ArchiveError::BadData(format!(
        "the archive holds two different histories of the session, in {one} and in {other}; \
         remove the objects of the history that you do not want"
    ))
}

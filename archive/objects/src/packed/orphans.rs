//! Packs that their writer has not removed: it was restarted or removed, or its cluster was lost.
//! Any node covers them from the archive alone, so it does not matter whether its cluster has their
//! sessions.
//!
//! If a part does not follow its session's objects, the node first looks for the missing events in
//! the other packs.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};
use model::limits::{ARCHIVE_ORPHAN_BYTES, ARCHIVE_PART_BYTES};
use model::redaction::Ranges;

use super::folder::{self, Folder};
use super::history::History;
use super::name::Name;
use super::part::{Frame, Part};
use super::{packs, replacing};
use crate::bucket::{Bucket, REQUESTS_AT_ONCE, delete_all, deletion_objects};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{chunk, digest};

type Parts = BTreeMap<NumberedLife, Vec<Frame>>;
type Gaps = BTreeMap<NumberedLife, Ranges>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Adopted {
    /// The incarnations that the removed packs held.
    pub incarnations: Vec<NumberedLife>,
    /// Descriptions of damaged packs among them.
    pub damage: Vec<String>,
    /// Whether more packs are old enough.
    pub has_more: bool,
}

/// What to do with parts that do not follow their incarnation's objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AtGap {
    /// Clocks differ, so a pack that is not due may have the events between them. An object after
    /// those events would hide them from a restore.
    Defer,
    Write,
}

/// Covers and removes the oldest packs that were written more than `age` microseconds from `now`.
/// Adopting a pack early is safe, so a wrong clock costs only requests.
pub(crate) async fn adopt(bucket: &impl Bucket, now: Micros, age: u64) -> ArchiveResult<Adopted> {
    let is_old =
        |key: &String| packs::parse_key(key).is_some_and(|(at, _)| age < at.0.abs_diff(now.0));
    let mut old = packs::list(bucket).await?.into_iter().filter(is_old).peekable();
    let (mut keys, mut bytes, mut adopted) = (Vec::new(), 0, Adopted::default());
    let mut parts = Parts::new();
    while let Some(key) = old.next_if(|_| bytes < ARCHIVE_ORPHAN_BYTES) {
        let pack = packs::get(bucket, &key).await?;
        for frame in pack.frames {
            bytes += frame.bytes.len();
            parts.entry(frame.incarnation.clone()).or_default().push(frame);
        }
        adopted.damage.extend(pack.damage);
        keys.push(key);
    }
    adopted.incarnations = parts.keys().cloned().collect();
    let mut gaps = cover_all(bucket, &parts, AtGap::Defer).await?;
    while !gaps.is_empty() {
        let mut filled = find_earlier_parts(bucket, &keys, &gaps).await?;
        for (incarnation, earlier) in &mut filled {
            earlier.extend(parts.remove(incarnation).into_iter().flatten());
            gaps.remove(incarnation);
        }
        cover_all(bucket, &filled, AtGap::Write).await?;
    }
    delete_all(bucket, &keys).await?;
    adopted.has_more = old.peek().is_some();
    Ok(adopted)
}

/// Searches the packs that are not `adopted` for the events of the gaps. The result has as many of
/// the incarnations as fit into memory, and at least one.
async fn find_earlier_parts(
    bucket: &impl Bucket,
    adopted: &[String],
    gaps: &Gaps,
) -> ArchiveResult<Parts> {
    let mut found: Parts =
        gaps.keys().map(|incarnation| (incarnation.clone(), Vec::new())).collect();
    let (keys, mut bytes) = (packs::list(bucket).await?, 0);
    for key in keys.iter().filter(|key| adopted.binary_search(key).is_err()) {
        for frame in packs::get(bucket, key).await?.frames {
            if let Some(parts) = found.get_mut(&frame.incarnation)
                && frame.name.has_any(&gaps[&frame.incarnation])
            {
                bytes += frame.bytes.len();
                // A slice would keep the whole pack in memory.
                parts.push(Frame { bytes: Bytes::copy_from_slice(&frame.bytes), ..frame });
            }
        }
        while ARCHIVE_ORPHAN_BYTES < bytes && 1 < found.len() {
            let dropped = found.pop_last().into_iter().flat_map(|(_, parts)| parts);
            bytes -= dropped.map(|part| part.bytes.len()).sum::<usize>();
        }
    }
    Ok(found)
}

async fn cover_all(bucket: &impl Bucket, parts: &Parts, at_gap: AtGap) -> ArchiveResult<Gaps> {
    let mut gaps = Gaps::new();
    for some in Vec::from_iter(parts).chunks(REQUESTS_AT_ONCE) {
        let covered = join_all(
            some.iter().map(|(incarnation, parts)| cover(bucket, incarnation, parts, at_gap)),
        );
        for ((incarnation, _), gap) in some.iter().zip(covered.await) {
            gaps.extend(gap?.map(|gap| ((*incarnation).clone(), gap)));
        }
    }
    Ok(gaps)
}

/// The events between an incarnation's objects and `last` that none of the parts has.
fn gap(folder: &Folder, parts: &[Frame], last: Seq) -> Ranges {
    // The first events of a session may be in another archive.
    let origin = parts.iter().find(|part| part.name.base == 0).map_or(Seq(1), |it| it.name.first);
    let first = folder.newest().map_or(origin, |head| head.end.seq.next());
    let held = parts.iter().map(|part| (part.name.first, part.name.end.seq));
    Ranges::of(first, last).without(&held.collect())
}

/// Writes what an incarnation's objects lack of these parts, or returns the gap for which they
/// wait.
async fn cover(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
    parts: &[Frame],
    at_gap: AtGap,
) -> ArchiveResult<Option<Ranges>> {
    let folder = Folder::of_incarnation(bucket, incarnation).await?;
    let newest = parts.iter().map(|part| part.name).max_by_key(|name| name.recency());
    let newest = newest.expect("an incarnation has a part");
    let is_covered = folder
        .newest()
        .is_some_and(|head| head.end == newest.end && newest.recency() <= head.recency());
    let returned = folder.returned_parts(parts);
    // An earlier attempt may have written objects, and failed before it applied the tombstones.
    let is_copy =
        |name: &Name| name.tombstones.is_some() || parts.iter().any(|it| it.name == *name);
    let has_copies = folder.names().iter().any(is_copy);
    if (is_covered && returned.is_empty())
        || deletion_objects::is_erasable(bucket, incarnation).await?
    {
        if has_copies {
            apply_tombstones(bucket, incarnation).await?;
        }
        return Ok(None);
    }
    let gap = gap(&folder, parts, newest.end.seq);
    if at_gap == AtGap::Defer && !gap.is_empty() {
        return Ok(Some(gap));
    }
    for part in &returned {
        folder::put(bucket, part).await?;
    }
    let joined = async {
        let history = History::read(bucket, folder, parts).await?.expect("it has a part");
        Ok(history.agrees_with(bucket, &newest).await?.then_some(history))
    };
    match joined.await {
        Ok(Some(history)) if history.is_stored() && returned.is_empty() && !has_copies => {
            return Ok(None);
        }
        Ok(Some(history)) if history.is_stored() => {}
        Ok(Some(history)) => put_tail(bucket, history).await?,
        // The parts are another history, or do not follow the objects. They stay as they are.
        Ok(None) | Err(ArchiveError::BadData(_)) => {
            for part in parts {
                folder::put(bucket, part).await?;
            }
        }
        Err(error) => return Err(error),
    }
    apply_tombstones(bucket, incarnation).await.map(|()| None)
}

/// A redaction or a deletion may have missed the objects of an adoption.
async fn apply_tombstones(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<()> {
    match replacing::replace(bucket, incarnation).await {
        Ok(()) | Err(ArchiveError::BadData(_)) => {}
        Err(error) => return Err(error),
    }
    if deletion_objects::is_erasable(bucket, incarnation).await? {
        folder::erase(bucket, incarnation).await?;
    }
    Ok(())
}

async fn put_tail(bucket: &impl Bucket, history: History) -> ArchiveResult<()> {
    let seq = history.tail.first().map_or(history.last(), |line| Seq(line.seq.0 - 1));
    let (mut base, mut rest) = (Point { seq, ..history.stored }, &history.tail[..]);
    loop {
        let count = chunk::within(rest, ARCHIVE_PART_BYTES);
        let (lines, later) = rest.split_at(count);
        let state = &history.state;
        let state = if later.is_empty() { state.clone() } else { state.without_record() };
        let (incarnation, captured_at) = (history.incarnation.clone(), history.newest.captured_at);
        // The events may be from before a redaction that the state has.
        let part = Part {
            incarnation,
            state,
            captured_at,
            base,
            lines: lines.to_vec(),
            tombstones: Some(0),
        };
        folder::put(bucket, &part.encode()).await?;
        if later.is_empty() {
            return Ok(());
        }
        (base, rest) = (digest::after(base, lines), later);
    }
}

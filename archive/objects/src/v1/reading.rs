//! Reads event objects of the layout `v1`, and checks them.

use futures_util::future::try_join;
use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};

use super::{checksums, listing, records, sessions};
use crate::bucket::Bucket;
use crate::error::{ArchiveError, ArchiveResult, Conflict};
use crate::formats::{Line, chunk, keys};

/// Reads events of an incarnation that belong to the same 256. Returns none if the layout lacks the
/// id.
pub(super) async fn of_incarnation(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
    first: Seq,
    last: Seq,
) -> ArchiveResult<Vec<Line>> {
    let (lines, is_proven) = checked_objects(bucket, incarnation, first, last).await?;
    if is_proven {
        return Ok(lines);
    }
    if !is_stored(bucket, incarnation).await? || lines.is_empty() {
        return Ok(Vec::new());
    }
    // The session's object is written before its events and deleted after them, but a restore can
    // bring it back. So only a read between two checks of it has no lines of a later incarnation.
    let (lines, is_proven) = checked_objects(bucket, incarnation, first, last).await?;
    Ok(if is_proven || is_stored(bucket, incarnation).await? { lines } else { Vec::new() })
}

/// Reads events of the incarnation's id, and whether checksums prove that this incarnation wrote
/// them all.
async fn checked_objects(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
    first: Seq,
    last: Seq,
) -> ArchiveResult<(Vec<Line>, bool)> {
    let mut is_proven = true;
    let checked = async |start| {
        let (lines, writer) = checked_object(bucket, incarnation.session(), start).await?;
        let is_own = |it: NumberedLife| {
            (it.life, it.generation) == (incarnation.life.clone(), incarnation.generation)
        };
        is_proven &= writer.is_some_and(is_own);
        Ok(lines)
    };
    let lines = of_objects(first, last, checked).await?;
    Ok((lines, is_proven))
}

/// Whether the incarnation's id has a session's object. That of another incarnation is a conflict.
async fn is_stored(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<bool> {
    match sessions::document(bucket, &keys::session(incarnation.session())).await? {
        Some(document) if document.is_of(incarnation) => Ok(true),
        Some(_) => Err(ArchiveError::Conflict(Conflict::Incarnation)),
        None => Ok(false),
    }
}

/// Reads events that belong to the same 256, from the objects that `object` returns by their start.
pub(super) async fn of_objects(
    first: Seq,
    last: Seq,
    mut object: impl AsyncFnMut(Seq) -> ArchiveResult<Vec<Line>>,
) -> ArchiveResult<Vec<Line>> {
    let mut lines: Vec<Line> = Vec::new();
    let mut start = keys::object_start(first);
    loop {
        let found = object(start).await?;
        let is_wanted = |next: &Seq| *next <= last && *next <= keys::object_end(first);
        let next = chunk::next(&found).filter(|next| is_wanted(next) && chunk::may_be_cut(&found));
        lines.extend(found);
        let Some(next) = next else { return Ok(lines) };
        start = next;
    }
}

/// Reads an object's events; none if it does not exist.
pub(super) async fn object(
    bucket: &impl Bucket,
    folder: &str,
    start: Seq,
) -> ArchiveResult<Vec<Line>> {
    let key = keys::object(folder, start);
    match bucket.get(&key).await? {
        Some(object) => chunk::parse(&key, &object.body),
        None => Ok(Vec::new()),
    }
}

/// The same, and the incarnation whose checksum covers all of the events.
pub(super) async fn checked_object(
    bucket: &impl Bucket,
    session: &SessionId,
    start: Seq,
) -> ArchiveResult<(Vec<Line>, Option<NumberedLife>)> {
    let folder = keys::folder(session);
    let (checksum, mut lines) =
        try_join(checksums::find(bucket, session, start), object(bucket, &folder, start)).await?;
    let mut matches = checksum.as_ref().is_none_or(|(_, checksum)| checksum.matches(&lines));
    if !matches {
        // The checksum is written after the events, so only a later read proves them damaged.
        lines = object(bucket, &folder, start).await?;
        matches = checksum.as_ref().is_none_or(|(_, checksum)| checksum.matches(&lines));
    }
    let Some(((writer, checksum), last)) = checksum.zip(lines.last().map(|line| line.seq)) else {
        return Ok((lines, None));
    };
    if matches {
        return Ok((lines, (last.0 == checksum.last).then_some(writer)));
    }
    match sessions::document(bucket, &keys::session(session)).await? {
        Some(holder) if holder.is_of(&writer) => {
            let key = keys::events(session, start);
            Err(ArchiveError::damaged(&key, "its events do not match their checksum"))
        }
        // A late writer of an earlier incarnation has left the checksum.
        Some(_) | None => Ok((lines, None)),
    }
}

/// The faults of a session's objects that reading its events does not show.
pub(super) async fn verify(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Vec<String>> {
    let Some(first) = sessions::document(bucket, &keys::session(session)).await? else {
        return Ok(Vec::new());
    };
    let record = records::read(bucket, session).await?.filter(|it| first.is_of(&it.incarnation));
    let mut expected = listing::checksum_starts(bucket, session).await?;
    expected.extend(record.and_then(|record| record.open).map(|open| Seq(open.start)));
    expected.dedup();
    let starts = listing::starts(bucket, &keys::folder(session)).await?;
    let missing = expected.into_iter().filter(|start| starts.binary_search(start).is_err());
    Ok(missing.map(|start| format!("object {} is missing", keys::events(session, start))).collect())
}

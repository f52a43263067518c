//! The objects that hold deletion tombstones. All layouts have them under the same names.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::ending::NumberedLife;
use model::ids::{Micros, SessionId};

use crate::bucket::{Bucket, Only, REQUESTS_AT_ONCE, list_all, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{DeletionTombstone, keys};

/// A sweep reads the tombstones of a small page to find the outdated ones. Of a larger page it
/// reads a share, since each tombstone costs a request.
const SMALL_PAGE: usize = 100;
const READ_SHARE: usize = 8;

pub(crate) async fn write(
    bucket: &impl Bucket,
    tombstone: &DeletionTombstone,
) -> ArchiveResult<()> {
    let key = keys::deletion(&tombstone.incarnation, tombstone.is_erasable);
    // Some stores throttle an object that is written again.
    if bucket.get(&key).await?.is_some_and(|there| DeletionTombstone::parse(&there.body).is_ok()) {
        return Ok(());
    }
    bucket.put(&key, tombstone.json().into(), &Only::Always).await.map(drop)
}

/// Whether an incarnation has an erasable tombstone. A damaged tombstone counts: its name says
/// enough.
pub(crate) async fn is_erasable(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
) -> ArchiveResult<bool> {
    Ok(bucket.get(&keys::deletion(incarnation, true)).await?.is_some())
}

pub(crate) async fn read(
    bucket: &impl Bucket,
    key: &str,
) -> ArchiveResult<Option<DeletionTombstone>> {
    let Some(object) = bucket.get(key).await? else { return Ok(None) };
    DeletionTombstone::parse(&object.body).map(Some).map_err(|why| ArchiveError::damaged(key, &why))
}

pub(crate) async fn read_all(
    bucket: &impl Bucket,
    keys: &[String],
) -> ArchiveResult<Vec<DeletionTombstone>> {
    let mut tombstones = Vec::new();
    for some in keys.chunks(REQUESTS_AT_ONCE) {
        for tombstone in join_all(some.iter().map(|key| read(bucket, key))).await {
            tombstones.extend(tombstone?);
        }
    }
    Ok(tombstones)
}

pub(crate) async fn of_id(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Vec<DeletionTombstone>> {
    read_all(bucket, &list_all(bucket, &keys::deletions(session)).await?).await
}

/// The erasable tombstones among these that a sweep must handle: those of ids that have objects,
/// and those that may be outdated. It lists ranges of names, so a tombstone alone costs no request.
pub(crate) async fn to_sweep(
    bucket: &impl Bucket,
    page: &[String],
) -> ArchiveResult<Vec<(DeletionTombstone, bool)>> {
    let names: Vec<&str> =
        page.iter().filter_map(|key| keys::name_in(keys::DELETIONS, key)).collect();
    let (Some(first), Some(last)) = (names.first(), names.last()) else { return Ok(Vec::new()) };
    let deleted: BTreeSet<&str> = names.iter().copied().collect();
    let mut present = BTreeSet::new();
    for prefix in keys::OF_SESSIONS {
        // A name is followed by `.` or `/`, and `0` is the next character after both.
        let (mut after, end) = (format!("{prefix}{first}"), format!("{prefix}{last}0"));
        while after < end {
            let listing = bucket.list(prefix, Some(&after)).await?;
            let listed = listing.keys.iter().filter_map(|key| keys::name_in(prefix, key));
            present.extend(listed.filter_map(|name| deleted.get(name).copied()));
            match listing.keys.last() {
                Some(key) if listing.more => after.clone_from(key),
                Some(_) | None => break,
            }
        }
    }
    let share = if page.len() <= SMALL_PAGE { 1 } else { READ_SHARE };
    let turn = usize::from(bucket.random().to_le_bytes()[0]) % share;
    let mut tombstones = Vec::new();
    for (place, key) in page.iter().enumerate() {
        let has_objects =
            keys::name_in(keys::DELETIONS, key).is_some_and(|it| present.contains(it));
        if !has_objects && place % share != turn {
            continue;
        }
        match read(bucket, key).await {
            Ok(tombstone) => {
                tombstones.extend(tombstone.filter(|it| it.is_erasable).map(|it| (it, has_objects)))
            }
            // Its name still keeps the incarnation from a restore. The other tombstones must be
            // swept.
            Err(ArchiveError::BadData(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(tombstones)
}

/// Deletes the tombstones of an incarnation, if its deletion is old enough. Until then an import
/// can bring the incarnation back, and needs its redaction tombstones.
pub(crate) async fn drop_if_outdated(
    bucket: &impl Bucket,
    tombstone: &DeletionTombstone,
    now: Micros,
) -> ArchiveResult<()> {
    if tombstone.is_outdated(now) {
        redaction_objects::remove(bucket, &tombstone.incarnation).await?;
        bucket.delete(&keys::deletion(&tombstone.incarnation, false)).await?;
        bucket.delete(&keys::deletion(&tombstone.incarnation, true)).await?;
    }
    Ok(())
}

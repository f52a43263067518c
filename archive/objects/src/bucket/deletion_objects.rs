//! The objects that hold deletion marks. All layouts have them under the same names.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::ending::NumberedLife;
use model::ids::{Micros, SessionId};

use crate::bucket::{Bucket, Only, REQUESTS_AT_ONCE, list_all, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{DeletionMark, keys};

/// A sweep reads the marks of a small page to find the outdated ones. Of a larger page it reads a
/// share, since each mark costs a request.
const SMALL_PAGE: usize = 100;
const READ_SHARE: usize = 8;

pub(crate) async fn write(bucket: &impl Bucket, mark: &DeletionMark) -> ArchiveResult<()> {
    let key = keys::mark(&mark.life, mark.is_erasable);
    // Some stores throttle an object that is written again.
    if bucket.get(&key).await?.is_some_and(|there| DeletionMark::parse(&there.body).is_ok()) {
        return Ok(());
    }
    bucket.put(&key, mark.json().into(), &Only::Always).await.map(drop)
}

/// Whether a life has an erasable mark. A damaged mark counts: its name says enough.
pub(crate) async fn is_erasable(bucket: &impl Bucket, life: &NumberedLife) -> ArchiveResult<bool> {
    Ok(bucket.get(&keys::mark(life, true)).await?.is_some())
}

pub(crate) async fn read(bucket: &impl Bucket, key: &str) -> ArchiveResult<Option<DeletionMark>> {
    let Some(object) = bucket.get(key).await? else { return Ok(None) };
    DeletionMark::parse(&object.body).map(Some).map_err(|why| ArchiveError::damaged(key, &why))
}

pub(crate) async fn read_all(
    bucket: &impl Bucket,
    keys: &[String],
) -> ArchiveResult<Vec<DeletionMark>> {
    let mut marks = Vec::new();
    for some in keys.chunks(REQUESTS_AT_ONCE) {
        for mark in join_all(some.iter().map(|key| read(bucket, key))).await {
            marks.extend(mark?);
        }
    }
    Ok(marks)
}

pub(crate) async fn of_id(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Vec<DeletionMark>> {
    read_all(bucket, &list_all(bucket, &keys::marks(session)).await?).await
}

/// The erasable marks among these that a sweep must handle: those of ids that have objects, and
/// those that may be outdated. It lists ranges of names, so a mark alone costs no request.
pub(crate) async fn to_sweep(
    bucket: &impl Bucket,
    page: &[String],
) -> ArchiveResult<Vec<(DeletionMark, bool)>> {
    let names: Vec<&str> = page.iter().filter_map(|key| keys::name_in(keys::MARKS, key)).collect();
    let (Some(first), Some(last)) = (names.first(), names.last()) else { return Ok(Vec::new()) };
    let marked: BTreeSet<&str> = names.iter().copied().collect();
    let mut present = BTreeSet::new();
    for prefix in keys::OF_SESSIONS {
        // A name is followed by `.` or `/`, and `0` is the next character after both.
        let (mut after, end) = (format!("{prefix}{first}"), format!("{prefix}{last}0"));
        while after < end {
            let listing = bucket.list(prefix, Some(&after)).await?;
            let listed = listing.keys.iter().filter_map(|key| keys::name_in(prefix, key));
            present.extend(listed.filter_map(|name| marked.get(name).copied()));
            match listing.keys.last() {
                Some(key) if listing.more => after.clone_from(key),
                Some(_) | None => break,
            }
        }
    }
    let share = if page.len() <= SMALL_PAGE { 1 } else { READ_SHARE };
    let turn = usize::from(bucket.random().to_le_bytes()[0]) % share;
    let mut marks = Vec::new();
    for (place, key) in page.iter().enumerate() {
        let has_objects = keys::name_in(keys::MARKS, key).is_some_and(|it| present.contains(it));
        if !has_objects && place % share != turn {
            continue;
        }
        match read(bucket, key).await {
            Ok(mark) => marks.extend(mark.filter(|it| it.is_erasable).map(|it| (it, has_objects))),
            // Its name still keeps the life from a restore. The other marks must be swept.
            Err(ArchiveError::BadData(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(marks)
}

/// Deletes the marks of a life, if its deletion is old enough. Until then an import can bring the
/// life back, and needs its redaction marks.
pub(crate) async fn drop_if_outdated(
    bucket: &impl Bucket,
    mark: &DeletionMark,
    now: Micros,
) -> ArchiveResult<()> {
    if mark.is_outdated(now) {
        redaction_objects::remove(bucket, &mark.life).await?;
        bucket.delete(&keys::mark(&mark.life, false)).await?;
        bucket.delete(&keys::mark(&mark.life, true)).await?;
    }
    Ok(())
}

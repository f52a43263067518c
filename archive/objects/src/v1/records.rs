//! The object with a session's record in the layout `v1`.

use model::ids::SessionId;

use super::sessions::{TRIES, always_conflicts};
use crate::bucket::{Bucket, Only, Put, put_if};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{RecordDocument, keys};

/// Stores a record, unless a newer one of its incarnation is there. A damaged record is replaced.
pub(super) async fn write(bucket: &impl Bucket, mut record: RecordDocument) -> ArchiveResult<()> {
    let key = keys::record(record.incarnation.session());
    for _ in 0..TRIES {
        let found = bucket.get(&key).await?;
        let there = found.as_ref().and_then(|object| RecordDocument::parse(&object.body).ok());
        if let Some(there) = there.filter(|there| there.is_of(&record.incarnation)) {
            let last = |record: &RecordDocument| record.open.map(|open| open.last);
            if last(&record) < last(&there) {
                record.open = there.open;
            }
            let is_same = (&record.record, record.open) == (&there.record, there.open);
            if is_same || record.is_older_than(&there) {
                return Ok(());
            }
        }
        let only = found.map_or(Only::IfAbsent, |object| Only::IfUnchanged(object.tag));
        if let Put::Done(_) = put_if(bucket, &key, record.json().into(), &only).await? {
            return Ok(());
        }
    }
    Err(always_conflicts(&key))
}

pub(super) async fn read(
    bucket: &impl Bucket,
    session: &SessionId,
) -> ArchiveResult<Option<RecordDocument>> {
    let key = keys::record(session);
    let Some(object) = bucket.get(&key).await? else { return Ok(None) };
    RecordDocument::parse(&object.body).map(Some).map_err(|why| ArchiveError::damaged(&key, &why))
}

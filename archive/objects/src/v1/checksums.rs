//! Checksums of event objects in the layout `v1`, whose content must stay as other programs read
//! it. A complete object has its checksum in an object of its own. The session's record has that of
//! the object that is still growing.

use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use serde::{Deserialize, Serialize};

use super::records;
use crate::bucket::{Bucket, Only};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::chunk::Checksum;
use crate::formats::keys;
use crate::formats::sealed::{IncarnationMembers, seal, unseal};

#[derive(Serialize, Deserialize)]
struct Document {
    #[serde(flatten)]
    incarnation: IncarnationMembers,
    events: Checksum,
}

pub(super) async fn write(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
    events: Checksum,
) -> ArchiveResult<()> {
    let key = keys::checksum(incarnation.session(), Seq(events.start));
    let document = seal(&Document { incarnation: IncarnationMembers::of(incarnation), events });
    bucket.put(&key, document.into(), &Only::Always).await.map(drop)
}

/// The checksum of a complete object, and the incarnation that wrote it.
pub(super) async fn of_complete(
    bucket: &impl Bucket,
    session: &SessionId,
    start: Seq,
) -> ArchiveResult<Option<(NumberedLife, Checksum)>> {
    let key = keys::checksum(session, start);
    let Some(object) = bucket.get(&key).await? else { return Ok(None) };
    let read = unseal(&object.body)
        .and_then(|it: Document| Ok((it.incarnation.incarnation()?, it.events)));
    read.map(Some).map_err(|why| ArchiveError::damaged(&key, &why))
}

/// The same for any object. Objects of earlier versions have no checksum.
pub(super) async fn find(
    bucket: &impl Bucket,
    session: &SessionId,
    start: Seq,
) -> ArchiveResult<Option<(NumberedLife, Checksum)>> {
    if let Some(found) = of_complete(bucket, session, start).await? {
        return Ok(Some(found));
    }
    let Some(record) = records::read(bucket, session).await? else { return Ok(None) };
    Ok(record.open.filter(|open| open.start == start.0).map(|open| (record.incarnation, open)))
}

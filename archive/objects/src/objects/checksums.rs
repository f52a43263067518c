//! Checksums of event objects in the layout `v1`, whose content must stay as other programs read
//! it. A complete object has its checksum in an object of its own. The session's record has that of
//! the object that is still growing.

use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use serde::{Deserialize, Serialize};

use super::records;
use crate::bucket::{Bucket, Only};
use crate::digest::{self, hex};
use crate::event::Line;
use crate::keys;
use crate::sealed::{LifeMembers, seal, unseal};
use crate::store::{ArchiveError, ArchiveResult};

/// The checksum of an object's events up to `last`. Later events may have been added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checksum {
    /// The seq in the object's name.
    pub(crate) start: u64,
    pub(crate) last: u64,
    #[serde(with = "hex")]
    digest: u64,
    /// How many of the events are redacted.
    #[serde(default, skip_serializing_if = "hex::is_zero")]
    redacted: u64,
}

#[derive(Serialize, Deserialize)]
struct Document {
    #[serde(flatten)]
    life: LifeMembers,
    events: Checksum,
}

impl Checksum {
    pub(crate) fn of(start: Seq, lines: &[Line]) -> Checksum {
        let last = lines.last().map_or(0, |line| line.seq.0);
        let redacted = lines.iter().filter(|line| line.is_redacted()).count() as u64;
        Checksum { start: start.0, last, digest: digest::of_lines(lines), redacted }
    }

    /// A redaction replaces the object before its checksum. Meanwhile the checksum says nothing.
    pub(crate) fn matches(&self, lines: &[Line]) -> bool {
        let found = self.of_covered(lines);
        found == *self || (found.last == self.last && self.redacted < found.redacted)
    }

    /// The checksum for an object whose `original` events were replaced. Damage stays evident.
    pub(super) fn after_redaction(self, original: &[Line], lines: &[Line]) -> Checksum {
        let new = self.of_covered(lines);
        if self.matches(original) {
            new
        } else {
            Checksum { redacted: new.redacted.max(self.redacted), ..self }
        }
    }

    fn of_covered(&self, lines: &[Line]) -> Checksum {
        let covered = &lines[..lines.partition_point(|line| line.seq.0 <= self.last)];
        Checksum::of(Seq(self.start), covered)
    }
}

pub(super) async fn write(
    bucket: &impl Bucket,
    life: &NumberedLife,
    events: Checksum,
) -> ArchiveResult<()> {
    let key = keys::checksum(life.session(), Seq(events.start));
    let document = seal(&Document { life: LifeMembers::of(life), events });
    bucket.put(&key, document.into(), &Only::Always).await.map(drop)
}

/// The checksum of a complete object, and the life that wrote it.
pub(super) async fn of_complete(
    bucket: &impl Bucket,
    session: &SessionId,
    start: Seq,
) -> ArchiveResult<Option<(NumberedLife, Checksum)>> {
    let key = keys::checksum(session, start);
    let Some(object) = bucket.get(&key).await? else { return Ok(None) };
    let read = unseal(&object.body).and_then(|it: Document| Ok((it.life.life()?, it.events)));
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
    Ok(record.open.filter(|open| open.start == start.0).map(|open| (record.life, open)))
}

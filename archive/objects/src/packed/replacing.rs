//! Replaces the objects that hold redacted events. The digests of a history cover only what a
//! redaction keeps, so a replacement takes the place of its original in the chain.

use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::Seq;

use super::folder::{self, Folder};
use super::name::Name;
use super::part::{Frame, Part, SessionState};
use crate::bucket::{Bucket, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult, Malformed};
use crate::formats::{Redactions, digest};

/// Applies all tombstones of an incarnation to its objects. Names show which objects lack a
/// tombstone, so a repetition costs two listings.
pub(crate) async fn replace(bucket: &impl Bucket, incarnation: &NumberedLife) -> ArchiveResult<()> {
    let tombstones = redaction_objects::of_incarnation(bucket, incarnation).await?;
    if tombstones.is_empty() {
        return Ok(());
    }
    let (folder, mut damage) = (Folder::of_incarnation(bucket, incarnation).await?, None);
    for name in folder.names().iter().filter(|name| lacks_tombstone(name, &tombstones)) {
        match replace_object(bucket, &folder, name, &tombstones).await {
            Ok(()) => {}
            // Nothing can be read from it, and it never had the events.
            Err(ArchiveError::BadData(_)) if !tombstones.touch(name.first, name.end.seq) => {}
            // The text must leave the other objects all the same.
            Err(error @ ArchiveError::BadData(_)) => damage = Some(error),
            Err(error) => return Err(error),
        }
    }
    damage.map_or(Ok(()), Err)
}

async fn replace_object(
    bucket: &impl Bucket,
    folder: &Folder,
    name: &Name,
    tombstones: &Redactions,
) -> ArchiveResult<()> {
    let key = folder.key(name);
    // Another node has replaced it.
    let Some((frame, _)) = folder.get_exactly(bucket, name).await? else { return Ok(()) };
    let mut part = frame.part().map_err(|why| ArchiveError::damaged(&key, &why))?;
    part.mask(tombstones);
    part.tombstones = Some(count_up_to(tombstones, name.end.seq));
    folder::put(bucket, &part.encode()).await?;
    bucket.delete(&key).await
}

/// An object after the redacted events counts too, because of its record.
fn lacks_tombstone(name: &Name, tombstones: &Redactions) -> bool {
    let count = count_up_to(tombstones, name.end.seq);
    match name.tombstones {
        None => !tombstones.after_state(name.end.seq, name.updated_at).is_empty(),
        // The tombstones of an incarnation only grow, so their number tells them.
        Some(applied) => applied < count,
    }
}

fn count_up_to(tombstones: &Redactions, last: Seq) -> u64 {
    tombstones.0.iter().filter(|it| it.from <= last).count() as u64
}

impl Part {
    /// Replaces redacted events, and drops what an earlier state knows of them.
    pub(crate) fn mask(&mut self, redactions: &Redactions) {
        redactions.mask(&mut self.lines);
        self.state.mask(self.lines.last().map_or(self.base.seq, |line| line.seq), redactions);
    }
}

impl SessionState {
    /// Drops what the state after event `last` knows of events that were redacted later.
    pub(crate) fn mask(&mut self, last: Seq, redactions: &Redactions) {
        if !redactions.after_state(last, self.updated_at).is_empty() {
            self.record = None;
        }
        if let Some(context) = &mut self.context {
            context.mask(redactions);
        }
    }
}

impl Frame {
    /// The part that was encoded.
    pub(crate) fn part(&self) -> Result<Part, Malformed> {
        let (lines, name) = (self.lines()?, self.name);
        // The name has the digest of the base, but not its seq.
        let mut base = name.end;
        for line in lines.rchunks(1) {
            if base.digest == name.base {
                break;
            }
            let digest = base.digest.wrapping_sub(digest::of_history(line));
            base = Point { seq: Seq(base.seq.0 - 1), digest };
        }
        if base.digest != name.base {
            return Err("its events do not match its digest".into());
        }
        let (incarnation, state) = (self.incarnation.clone(), self.state()?);
        Ok(Part {
            incarnation,
            state,
            captured_at: name.captured_at,
            base,
            lines,
            tombstones: name.tombstones,
        })
    }
}

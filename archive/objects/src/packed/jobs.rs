//! What a node's copier asks of the archive. Compression and requests run on the archive's thread.

use model::ending::NumberedLife;
use model::ids::{Micros, Seq};

use super::name::Name;
use super::part::{Frame, Part};
use super::{folder, orphans, packs, replacing};
use crate::Objects;
use crate::bucket::Bucket;
use crate::redaction::Redactions;
use crate::store::{Store, Trouble};

/// An idempotent operation.
#[derive(Debug, Clone)]
pub enum PackedJob {
    /// Compresses a part for a pack; answered by [`PackedOutcome::Encoded`].
    Encode(Box<Part>),
    /// Answered by [`PackedOutcome::PackWritten`].
    PutPack {
        frames: Vec<Frame>,
        now: Micros,
    },
    /// Stores a part as an object of its session; answered by [`PackedOutcome::Stored`].
    PutObject(Box<Part>),
    RemovePack(String),
    /// Erases a life if it has a mark, and else applies its redaction marks; answered by
    /// [`PackedOutcome::IsDeleted`].
    EraseIfDeleted(NumberedLife),
    /// The same for a session that lives, such as one from an old backup. A mark is a conflict
    /// then.
    CheckLiving(NumberedLife),
    /// Covers and removes packs that are older than `age` microseconds.
    Adopt {
        now: Micros,
        age: u64,
    },
    /// Does nothing. Its caller checks that the archive was not replaced since the last check.
    Confirm,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PackedOutcome {
    Encoded(Frame),
    /// The key of the pack. There is none if all its sessions were erased meanwhile.
    PackWritten(Option<String>),
    Stored(Name),
    IsDeleted(bool),
    Adopted(Adopted),
    Done,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Adopted {
    /// The lives that the removed packs held.
    pub lives: Vec<NumberedLife>,
    /// Descriptions of damaged packs among them.
    pub damage: Vec<String>,
    /// Whether more packs are old enough.
    pub has_more: bool,
}

impl PackedJob {
    /// The approximate memory that the job uses.
    pub fn bytes(&self) -> usize {
        match self {
            PackedJob::Encode(part) | PackedJob::PutObject(part) => {
                let record = part.state.record.as_ref().map_or(0, |record| record.len());
                record + part.lines.iter().map(|line| line.json.len()).sum::<usize>()
            }
            PackedJob::PutPack { frames, .. } => frames.iter().map(|it| it.bytes.len()).sum(),
            PackedJob::RemovePack(_)
            | PackedJob::EraseIfDeleted(_)
            | PackedJob::CheckLiving(_)
            | PackedJob::Adopt { .. }
            | PackedJob::Confirm => 0,
        }
    }

    /// Runs the job. Nothing is written of a life for which `is_forgotten` holds, and no text of
    /// the events that `redacted` names.
    pub async fn run(
        &self,
        objects: &Objects<impl Bucket>,
        is_forgotten: impl Fn(&NumberedLife) -> bool,
        redacted: impl Fn(&NumberedLife) -> Redactions,
    ) -> Result<PackedOutcome, Trouble> {
        let bucket = objects.bucket();
        Ok(match self {
            PackedJob::Encode(part) => PackedOutcome::Encoded(part.encode()),
            PackedJob::PutPack { frames, now } => {
                let is_living = |frame: &&Frame| !is_forgotten(&frame.life);
                let frames = frames.iter().filter(is_living);
                let frames = frames.map(|frame| masked(frame.clone(), &redacted(&frame.life)));
                let frames = frames.collect::<Result<Vec<Frame>, Trouble>>()?;
                PackedOutcome::PackWritten(packs::put(bucket, &frames, *now).await?)
            }
            PackedJob::PutObject(part) if is_forgotten(&part.life) => {
                PackedOutcome::IsDeleted(true)
            }
            PackedJob::PutObject(part) => {
                let frame = masked(part.encode(), &redacted(&part.life))?;
                folder::put(bucket, &frame).await?;
                PackedOutcome::Stored(frame.name)
            }
            PackedJob::RemovePack(key) => bucket.delete(key).await.map(|()| PackedOutcome::Done)?,
            PackedJob::EraseIfDeleted(life) => {
                let replaced = replacing::replace(bucket, life).await;
                let is_deleted = objects.is_deleted(life).await?;
                if is_deleted {
                    folder::erase(bucket, life).await?;
                } else {
                    replaced?;
                }
                PackedOutcome::IsDeleted(is_deleted)
            }
            PackedJob::CheckLiving(life) if !objects.is_deleted(life).await? => PackedOutcome::Done,
            PackedJob::CheckLiving(life) if is_forgotten(life) => PackedOutcome::IsDeleted(true),
            PackedJob::CheckLiving(life) => {
                folder::erase(bucket, life).await?;
                return Err(Trouble::Conflict(Seq(0)));
            }
            PackedJob::Adopt { now, age } => {
                PackedOutcome::Adopted(orphans::adopt(bucket, *now, *age).await?)
            }
            PackedJob::Confirm => PackedOutcome::Done,
        })
    }
}

/// A part without the text of redactions that came after its events were read.
fn masked(frame: Frame, redactions: &Redactions) -> Result<Frame, Trouble> {
    if redactions.after_state(frame.name.end.seq, frame.name.updated_at).is_empty() {
        return Ok(frame);
    }
    let mut part = frame.part().map_err(Trouble::Broken)?;
    part.mask(redactions);
    Ok(part.encode())
}

//! What archives hold of a session: the progress in the layout `packed`, the archives that have a
//! part of it, and the command that restores it from its *record*.
//!
//! A record is the replicated state of a session beside its events. Only the shard reads and writes
//! its bytes.

use rkyv::{Archive, Deserialize, Serialize};

use crate::command::Command;
use crate::ids::{ArchiveId, Micros, Seq, SessionId};
use crate::limits::ARCHIVE_OBJECT_EVENTS;
use crate::redaction::{Redaction, TextStep};

/// A history up to an event. The default is the empty history.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Point {
    pub seq: Seq,
    /// The archive's digest of the events up to `seq`. The shard only stores it.
    pub digest: u64,
}

/// How far a session is archived in the layout `packed`, in the archive that it is marked in.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PackedProgress {
    /// Packs or the session's own objects hold this history.
    pub packed: Point,
    /// The session's own objects hold this history. Only its events may leave the disks.
    pub stored: Point,
}

/// Advances the [`PackedProgress`] of one life of an id.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct PackedMark {
    pub session: SessionId,
    /// The life of its id; see [`crate::ending`].
    pub life: u64,
    pub point: Point,
    /// Whether the session's own objects hold the history. Only a mark of a pack confirms that a
    /// changed row is archived.
    pub is_stored: bool,
}

/// Records how far sessions of one group are archived in the layout `packed`.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MarkPacked {
    pub archive: ArchiveId,
    /// At least one.
    pub marks: Vec<PackedMark>,
}

/// An archive and some sessions of one group.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct LivesInArchive {
    pub archive: ArchiveId,
    /// Ids and the numbers of their lives; at least one.
    pub lives: Vec<(SessionId, u64)>,
}

/// Restores a session from its record. The session is complete once it has the record's last event.
/// Until then it is importing, and the command may be repeated with further events.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Attach {
    pub session: SessionId,
    pub record: Box<[u8]>,
    /// The generation of a session that this command creates. With `stored` it is the record's.
    pub generation: u64,
    /// The events that stay in an archive if this command creates the session.
    pub stored: Option<(ArchiveId, Point)>,
    /// The seq of the first of `events`.
    pub first: u64,
    /// Consecutive events. The session skips those that it has: the proposer has compared them.
    pub events: Vec<Box<str>>,
    /// Seconds after which the record's active run ends as lost.
    pub run_wait_seconds: u32,
}

/// A step in forgetting a deleted session, or redacted text. Each step also stops the archiver's
/// writes of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EraseStep {
    /// Leaves archives as they are.
    Writes,
    /// Writes the deletion mark. The objects stay, since events are still being copied for forks.
    Mark { archive: ArchiveId, deleted_at: Micros },
    /// Writes the deletion mark and removes the objects. The id's next life is archived after that.
    Objects { archive: ArchiveId, deleted_at: Micros },
    /// The last step, once all members have erased the session. It is done when the archive has
    /// nothing of the session, also in packs.
    All {
        archive: ArchiveId,
        /// `None` if no deletion mark may be written.
        deleted_at: Option<Micros>,
        /// For how long this node has known that all members have erased the session.
        waited_micros: u64,
    },
    /// A step for redacted text. The session is not deleted. One step takes several ranges, since
    /// each step may replace all later objects of the session.
    Text { redactions: Vec<Redaction>, step: TextStep },
}

impl EraseStep {
    /// The archive that the step changes.
    pub fn archive(&self) -> Option<ArchiveId> {
        match *self {
            EraseStep::Writes => None,
            EraseStep::Text { step, .. } => step.archive(),
            EraseStep::Mark { archive, .. }
            | EraseStep::Objects { archive, .. }
            | EraseStep::All { archive, .. } => Some(archive),
        }
    }
}

impl PackedProgress {
    /// The progress after a mark. Neither point goes back.
    #[must_use]
    pub fn after(self, point: Point, is_stored: bool) -> PackedProgress {
        let later = |known: Point| if known.seq < point.seq { point } else { known };
        let stored = if is_stored { later(self.stored) } else { self.stored };
        PackedProgress { packed: later(self.packed), stored }
    }
}

/// The command for marks of one group.
pub fn mark_packed(archive: ArchiveId, marks: Vec<PackedMark>) -> Command {
    Command::MarkPacked(Box::new(MarkPacked { archive, marks }))
}

/// The end of the object of the layout `v1` that has an event. That layout begins no object in the
/// middle: an object without its beginning could overwrite a complete one.
pub fn whole_objects(seq: Seq) -> Seq {
    Seq(seq.0.div_ceil(ARCHIVE_OBJECT_EVENTS) * ARCHIVE_OBJECT_EVENTS)
}

/// A server's relation to its archive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ownership {
    /// The server has not checked yet.
    #[default]
    Unknown,
    Owner,
    /// The server waits for the cluster `owner` to reject its claim. Here and below, `owner` is
    /// the server's own cluster if another directory has the seat.
    Claiming {
        owner: u64,
    },
    /// The cluster `owner` runs, or has taken the archive over. The server claims again only after
    /// a restart: otherwise a drill would take the archive while the owner restarts.
    Rejected {
        owner: u64,
    },
    /// The same for a copy of a directory. It never claims again, also after a restart.
    RejectedCopy {
        owner: u64,
    },
}

//! The end of a session: closing, deletion and erasure.
//!
//! An id can be used again once its session is deleted. Each session with that id is another *life*
//! of it, with a number that no other life of the id has. Whatever outlasts a request names the
//! life, never the id alone.

use rkyv::{Archive, Deserialize, Serialize};

use crate::api::SessionRow;
use crate::cluster::MemberId;
use crate::command::{Command, Principal};
use crate::ids::{ArchiveId, Micros, SessionId};
use crate::life::Life;

/// A life with the number that its group gave it. An import of a deleted session keeps
/// `created_at`, so only the number tells the imported session from the deleted one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NumberedLife {
    pub life: Life,
    pub number: u64,
    /// Tells the two apart in an archive, where numbers of other clusters mean nothing. It is 0
    /// unless the session was imported over a deletion. Exports and restores keep it.
    pub generation: u64,
}

impl NumberedLife {
    pub fn new(session: SessionId, created_at: Micros, number: u64) -> NumberedLife {
        NumberedLife { life: Life { session, created_at }, number, generation: 0 }
    }

    pub fn of(row: &SessionRow, number: u64) -> NumberedLife {
        NumberedLife { life: row.life(), number, generation: 0 }
    }

    #[must_use]
    pub fn with_generation(self, generation: u64) -> NumberedLife {
        NumberedLife { generation, ..self }
    }

    pub fn session(&self) -> &SessionId {
        &self.life.session
    }
}

/// Closes a session: it takes no more events.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Close {
    pub session: SessionId,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// Deletes a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Delete {
    pub session: SessionId,
    /// Only the session that was created then, in wall-clock microseconds; `None` for the present
    /// one.
    pub created_at: Option<u64>,
    /// The life of the id, which the proposing leader looks up.
    pub life: u64,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// Records that nothing is left of some deleted sessions of one group.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MarkErased {
    /// The sessions; at least one.
    pub sessions: Vec<ErasedSession>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// A deleted session of which nothing is left.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ErasedSession {
    pub session: SessionId,
    /// The life of the id.
    pub life: u64,
}

/// Records how far sessions of one group are archived, by their lives.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MarkLives {
    /// The archive's random id. The marks do not apply to another archive.
    pub archive: u64,
    /// The sessions; at least one.
    pub marks: Vec<LifeMark>,
}

/// The command that marks sessions of one group as archived.
pub fn mark_archived(archive: ArchiveId, marks: Vec<LifeMark>) -> Command {
    Command::MarkLives(Box::new(MarkLives { archive: archive.0, marks }))
}

/// How far one life of an id is archived.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct LifeMark {
    pub session: SessionId,
    /// The life of its id.
    pub life: u64,
    /// The archive has all events up to this seq.
    pub seq: u64,
}

/// A deleted session, as its receipt shows it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    pub session: SessionId,
    /// The principal that created it.
    pub creator: Principal,
    /// When it was created.
    pub created_at: Micros,
    /// When it was deleted.
    pub deleted_at: Micros,
    /// When nothing was left of it; `None` until then.
    pub erased_at: Option<Micros>,
    /// What may still hold a part of it.
    pub waiting_for: Vec<Holder>,
}

/// What may still hold a part of a deleted session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holder {
    /// A node.
    Node(MemberId),
    /// An archive.
    Archive(ArchiveId),
}

/// What becomes of the objects that the server deletes or replaces in its archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldVersions {
    Removed,
    /// The archive is in a bucket with versioning.
    Kept(ArchiveId),
    /// The node has not reached its bucket yet.
    Unknown,
}

//! Why an operation of the archive failed.

use std::fmt;

use model::ids::{ArchiveId, Seq, SessionId};

pub type ArchiveResult<T> = Result<T, ArchiveError>;

/// A store returns the variants up to `BadData`, and the archiver adds the others. A text is only
/// for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArchiveError {
    /// The session's watermark must not advance, and none of its events may be evicted.
    Conflict(Conflict),
    /// A retry may succeed.
    Transient(String),
    /// The store throttles one object, since it was written too often. Others may be written.
    Throttled(String),
    /// Retries will fail until an operator changes something.
    Permanent(String),
    /// Something that existed is gone: the archive may have been replaced.
    Vanished(String),
    /// The requested data is damaged, incomplete or cannot be stored. The archive itself works.
    BadData(String),
    MissingEvent(SessionId, Seq),
    SessionDeleted,
    /// An erasure must wait for the packs that may hold what this names.
    PacksRemain(&'static str),
    /// The expected archive, and the one in its place.
    WrongArchive(ArchiveId, ArchiveId),
    /// Another archive has taken the place during the operation.
    Replaced,
    /// With the owner's cluster.
    NotOwner(u64),
    /// Reconciliation has not permitted writes yet.
    NotWritable,
    QueueFull,
    ReadTimeout,
}

/// What the archive holds in the place of a session's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conflict {
    /// Another event is stored at this seq.
    Event(Seq),
    /// Another incarnation has the id, or this one has an erasable tombstone.
    Incarnation,
}

/// Bytes do not follow their format, so a retry is useless. The text says how, and the caller
/// adds where it found them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed(String);

impl ArchiveError {
    pub(crate) fn damaged(key: &str, why: &(impl fmt::Display + ?Sized)) -> ArchiveError {
        ArchiveError::BadData(format!("object {key} is damaged: {why}"))
    }

    /// Whether the cause lies in the data of one session, while the archive works.
    pub(crate) fn is_of_session(&self) -> bool {
        matches!(self, Self::Conflict(_) | Self::BadData(_) | Self::MissingEvent(..))
    }
}

impl From<Malformed> for ArchiveError {
    fn from(Malformed(why): Malformed) -> ArchiveError {
        ArchiveError::BadData(why)
    }
}

impl fmt::Display for ArchiveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Conflict(Conflict::Incarnation) => {
                f.write_str("the archive holds another session with this id")
            }
            Self::Conflict(Conflict::Event(seq)) => {
                write!(f, "another event is stored at seq {seq}")
            }
            Self::Transient(text)
            | Self::Throttled(text)
            | Self::Permanent(text)
            | Self::BadData(text) => f.write_str(text),
            Self::Vanished(what) => write!(f, "{what} is missing from the archive"),
            Self::MissingEvent(id, seq) => {
                write!(f, "the archive lacks event {seq} of session {id}")
            }
            Self::SessionDeleted => f.write_str("the session was deleted"),
            Self::PacksRemain(what) => write!(f, "packs may still hold {what}"),
            Self::WrongArchive(expected, found) => {
                write!(f, "the events are in archive {expected}; this one is {found}")
            }
            Self::Replaced => f.write_str("the archive was replaced meanwhile"),
            Self::NotOwner(owner) => {
                write!(f, "the archive belongs to another server, of cluster {owner:016x}")
            }
            Self::NotWritable => f.write_str("this node may not write to the archive yet"),
            Self::QueueFull => f.write_str("the archiver's queue is full"),
            Self::ReadTimeout => f.write_str("timeout while reading from the archive"),
        }
    }
}

impl Malformed {
    /// Takes the text of a decoder's error.
    pub(crate) fn of(error: impl fmt::Display) -> Malformed {
        Malformed(error.to_string())
    }
}

impl From<String> for Malformed {
    fn from(why: String) -> Malformed {
        Malformed(why)
    }
}

impl From<&str> for Malformed {
    fn from(why: &str) -> Malformed {
        Malformed(why.to_owned())
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

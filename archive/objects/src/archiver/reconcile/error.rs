//! Why a step of reconciliation failed.

use std::fmt;

use model::error::Refusal;
use model::ids::{Seq, SessionId, ShardId};

use crate::error::ArchiveError;

pub(super) type ReconcileResult<T> = Result<T, ReconcileError>;

/// Reconciliation repeats a failed step later, and shows the last error to the operator.
#[derive(Debug)]
pub(super) enum ReconcileError {
    Archive(ArchiveError),
    NoLeader,
    Refused(Refusal),
    ShardStopped(ShardId),
    /// The session has a watermark of parts, and the archive takes none.
    NeedsParts,
    /// The node cannot read this event.
    EventUnavailable(Seq),
    /// The archive has declined a write that begins with this event.
    EventDeclined(Seq),
    RedactionsNotRepeated,
    /// The repair of one session has failed.
    OfSession(SessionId, Box<ReconcileError>),
}

impl From<ArchiveError> for ReconcileError {
    fn from(error: ArchiveError) -> ReconcileError {
        ReconcileError::Archive(error)
    }
}

impl fmt::Display for ReconcileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Archive(error) => error.fmt(f),
            Self::NoLeader => f.write_str("a group has no leader"),
            Self::Refused(refusal) => f.write_str(&refusal.message),
            Self::ShardStopped(shard) => write!(f, "shard {} has stopped", shard.0),
            Self::NeedsParts => {
                f.write_str("the archive has the layout v1; set STARCITE_ARCHIVE_LAYOUT=packed")
            }
            Self::EventUnavailable(seq) => write!(f, "event {seq} is unavailable"),
            Self::EventDeclined(seq) => write!(f, "the archive has not stored event {seq}"),
            Self::RedactionsNotRepeated => f.write_str("some redactions could not be repeated"),
            Self::OfSession(session, error) => write!(f, "session {session}: {error}"),
        }
    }
}

//! What background jobs hold, and so keep each other from. A job takes and releases its own locks,
//! and never asks which job holds another one.

use model::ids::GroupId;
use raft::{Index, Term};

#[derive(Debug, Default)]
pub(crate) struct Locks {
    /// A checkpoint is being written or installed. It needs the former state of sessions, and has
    /// copies of their extents.
    pub(crate) checkpoint: bool,
    pub(crate) group: GroupLock,
    /// Chunks are being examined or rewritten.
    pub(crate) chunks: bool,
    /// Held from the beginning of a rewrite until a durable checkpoint names its output. That
    /// output may have copies of any value.
    pub(crate) tables: Option<TableLock>,
    /// Values are being overwritten, so no rewrite of tables may begin.
    pub(crate) values: bool,
    /// Records wait to be superseded, with the same effect.
    pub(crate) superseding: bool,
}

/// Work on all sessions of a group. There is one at a time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum GroupLock {
    #[default]
    Free,
    /// Their extents are being copied into a snapshot file.
    Copying,
    /// Some are replaced from that file and others are not. No checkpoint may begin.
    Replacing,
    /// The same, but a checkpoint may begin that names the file in place of the group's state.
    Paused(Unreplaced),
    /// Some are gone and others are not. No checkpoint may begin.
    Dropping,
}

/// A snapshot file that has the state of a group, as of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unreplaced {
    pub(crate) group: GroupId,
    pub(crate) file: u64,
    pub(crate) last: (Term, Index),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TableLock {
    Merge,
    Rebuild,
}

impl Locks {
    /// Whether a block may get another place. A copy of its extent would bring the old one back.
    pub(crate) fn may_change_extents(&self) -> bool {
        !self.checkpoint && matches!(self.group, GroupLock::Free | GroupLock::Dropping)
    }

    /// Whether the sessions of a group are not all of the same moment.
    pub(crate) fn are_sessions_mixed(&self) -> bool {
        matches!(self.group, GroupLock::Replacing | GroupLock::Paused(_))
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        self.tables == Some(TableLock::Rebuild)
    }

    /// Whether records can be superseded now. If not, no rewrite of tables begins for a while.
    pub(crate) fn try_supersede(&mut self) -> bool {
        self.superseding = self.checkpoint || self.tables.is_some();
        !self.superseding
    }
}

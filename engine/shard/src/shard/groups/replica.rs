//! Whether this node's sessions of a group match its log, and what a snapshot is doing to them.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replica {
    Running(Contents),
    /// A snapshot is arriving for records that cannot be read. Committed entries wait.
    Healing(Contents),
    /// A snapshot is replacing the sessions. Committed entries after it wait.
    Replacing,
}

/// Unless they are `Applied`, the group needs a snapshot before any entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contents {
    Applied,
    /// Sessions were removed or marked ahead of the log.
    ChangedEarly,
    /// The group has left this node, and its sessions were dropped.
    Dropped,
    ChangedAndDropped,
}

impl Replica {
    /// From the two flags of a checkpoint.
    pub(crate) fn running(is_dropped: bool, has_early_changes: bool) -> Replica {
        Replica::Running(match (is_dropped, has_early_changes) {
            (false, false) => Contents::Applied,
            (false, true) => Contents::ChangedEarly,
            (true, false) => Contents::Dropped,
            (true, true) => Contents::ChangedAndDropped,
        })
    }

    /// The contents that the group continues with if its snapshot ends now.
    pub(crate) fn contents(self) -> Contents {
        match self {
            Replica::Running(contents) | Replica::Healing(contents) => contents,
            Replica::Replacing => Contents::Applied,
        }
    }

    pub(crate) fn is_running(self) -> bool {
        matches!(self, Replica::Running(_))
    }

    pub(crate) fn is_dropped(self) -> bool {
        matches!(self.contents(), Contents::Dropped | Contents::ChangedAndDropped)
    }

    pub(crate) fn has_early_changes(self) -> bool {
        matches!(self.contents(), Contents::ChangedEarly | Contents::ChangedAndDropped)
    }

    pub(crate) fn note_early_change(&mut self) {
        assert!(self.is_running() && !self.is_dropped(), "only sessions in use change early");
        *self = Replica::Running(Contents::ChangedEarly);
    }
}

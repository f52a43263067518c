//! What a node remembers of its archive across restarts.

use model::ids::ArchiveId;
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::digest::hex;
use crate::formats::sealed::{seal, unseal};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// The archive that has the counter; 0 before the first one was reached.
    #[serde(with = "hex")]
    pub(super) archive: u64,
    /// The count that the archive has confirmed.
    pub(super) confirmed: u64,
    /// The highest count that the node may have written.
    pub(super) attempted: u64,
    /// See [`Counted::store_run`](crate::store::evidence::Counted::store_run).
    pub(super) store_run: u64,
    /// Whether a single node has started on a backup or copy, and has not caught up yet.
    pub is_copy: bool,
    /// Whether the archive may have what the node lacks.
    pub(super) may_be_behind: bool,
    /// Whether the archive lacks what the node has written to it.
    pub(super) doubt: Doubt,
    /// An operator has accepted the losses of sessions that were created before this time.
    pub(super) loss_accepted_at: u64,
    /// The archive that the node may evict to; 0 while that is open, and `None` from 0.4.0.
    pub(super) trusted: Option<u64>,
    /// Whether that archive was present while the settings declared it lost. Such a stale entry
    /// confirms no change.
    pub(super) is_found_again: bool,
    /// The [directory](crate::formats::Holder::directory) on which a single node has stopped
    /// cleanly, with all that its archive had. It is 0 while the node runs.
    #[serde(with = "hex", skip_serializing_if = "hex::is_zero")]
    pub(super) stopped_on: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Doubt {
    #[default]
    None,
    /// The node compares, and stays healthy until it finds a difference.
    Possible,
    Certain,
}

impl Memory {
    pub fn trusted(&self) -> Option<ArchiveId> {
        self.trusted.filter(|it| *it != 0).map(ArchiveId)
    }

    pub(super) fn trust(&mut self, archive: Option<ArchiveId>) {
        self.trusted = Some(archive.map_or(0, |it| it.0));
    }

    /// What holds for a backup, whose files are not from one moment.
    #[must_use]
    pub fn of_backup(self) -> Memory {
        Memory {
            trusted: self.trusted.or(Some(self.archive)),
            is_found_again: self.is_found_again,
            ..Memory::default()
        }
    }

    /// The memory of a single node after its clean stop.
    #[must_use]
    pub fn stopped(self, directory: u64) -> Memory {
        let is_current = 0 < self.confirmed && !self.is_copy && !self.may_be_behind;
        Memory { stopped_on: if is_current { directory } else { 0 }, ..self }
    }

    pub fn json(&self) -> String {
        seal(self)
    }

    /// # Errors
    /// If the document is damaged.
    pub fn parse(json: &[u8]) -> Result<Memory, Malformed> {
        unseal(json)
    }
}

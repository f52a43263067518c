//! Reads the node's archive for a new cluster, an import, a damaged session or a receipt.

use std::fmt;
use std::pin::Pin;

use model::ending::{NumberedLife, OldVersions};
use model::ids::SessionId;
use model::reconcile::KnownSession;
use serde::{Deserialize, Serialize};

/// Fails if the archive cannot be read in time.
pub type Lookup<T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send>>;

/// What requests need from the node's archive.
pub trait ArchiveLookup: fmt::Debug + Send + Sync {
    /// The newest session with an id.
    fn session(&self, id: SessionId) -> Lookup<Option<KnownSession>>;

    /// Whether it has anything of any session, be it a deleted or an internal one.
    fn has_sessions(&self) -> Lookup<bool>;

    /// The lives that have a deletion mark.
    fn marked_lives(&self) -> Lookup<Vec<MarkedLife>>;

    fn marked_ranges(&self) -> Lookup<Vec<MarkedRange>>;

    fn old_versions(&self) -> OldVersions;
}

/// Events that have a redaction mark in an archive.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MarkedRange {
    pub life: MarkedLife,
    pub from: u64,
    pub to: u64,
    /// In wall-clock microseconds.
    pub redacted_at: u64,
}

/// A life that has a mark in an archive.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MarkedLife {
    pub session: String,
    /// In wall-clock microseconds.
    pub created_at: u64,
    pub generation: u64,
}

impl MarkedLife {
    pub fn of(life: &NumberedLife) -> MarkedLife {
        let session = life.session().as_str().to_owned();
        MarkedLife { session, created_at: life.life.created_at.0, generation: life.generation }
    }
}

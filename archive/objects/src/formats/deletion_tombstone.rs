//! The tombstone of a deleted session. It outlasts the session's objects, so that no restore and no
//! late writer brings the session back.

use model::ending::NumberedLife;
use model::ids::Micros;
use model::limits::DELETIONS_KEPT_DAYS;
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::sealed::{IncarnationMembers, seal, unseal};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletionTombstone {
    /// An archive does not store its `number`.
    pub incarnation: NumberedLife,
    pub deleted_at: Micros,
    /// False while the cluster still reads the session's events, to copy them for its forks. Such a
    /// tombstone stops restores, but no writer, and nothing may be removed because of it.
    pub is_erasable: bool,
}

#[derive(Serialize, Deserialize)]
struct Document {
    #[serde(flatten)]
    incarnation: IncarnationMembers,
    deleted_at: String,
    erasable: bool,
}

impl DeletionTombstone {
    pub fn is_of(&self, incarnation: &NumberedLife) -> bool {
        (&self.incarnation.life, self.incarnation.generation)
            == (&incarnation.life, incarnation.generation)
    }

    /// Whether the archive may drop the tombstone.
    pub fn is_outdated(&self, now: Micros) -> bool {
        const DAY_MICROS: u64 = 24 * 60 * 60 * 1_000_000;
        self.is_erasable && self.deleted_at.0 + DELETIONS_KEPT_DAYS * DAY_MICROS < now.0
    }

    pub fn json(&self) -> String {
        let (incarnation, deleted_at) =
            (IncarnationMembers::of(&self.incarnation), self.deleted_at.to_string());
        seal(&Document { incarnation, deleted_at, erasable: self.is_erasable })
    }

    /// # Errors
    /// If the document is damaged.
    pub fn parse(json: &[u8]) -> Result<DeletionTombstone, Malformed> {
        let Document { incarnation, deleted_at, erasable } = unseal(json)?;
        let (incarnation, deleted_at) = (incarnation.incarnation()?, deleted_at.parse()?);
        Ok(DeletionTombstone { incarnation, deleted_at, is_erasable: erasable })
    }
}

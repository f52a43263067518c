//! The mark of a deleted session. It outlasts the session's objects, so that no restore and no late
//! writer brings the session back.

use model::ending::NumberedLife;
use model::ids::Micros;
use model::limits::DELETIONS_KEPT_DAYS;
use serde::{Deserialize, Serialize};

use crate::formats::sealed::{LifeMembers, seal, unseal};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletionMark {
    /// An archive does not store its `number`.
    pub life: NumberedLife,
    pub deleted_at: Micros,
    /// False while the cluster still reads the session's events, to copy them for its forks. Such a
    /// mark stops restores, but no writer, and nothing may be removed because of it.
    pub is_erasable: bool,
}

#[derive(Serialize, Deserialize)]
struct Document {
    #[serde(flatten)]
    life: LifeMembers,
    deleted_at: String,
    erasable: bool,
}

impl DeletionMark {
    pub fn is_of(&self, life: &NumberedLife) -> bool {
        (&self.life.life, self.life.generation) == (&life.life, life.generation)
    }

    /// Whether the archive may drop the mark.
    pub fn is_outdated(&self, now: Micros) -> bool {
        const DAY_MICROS: u64 = 24 * 60 * 60 * 1_000_000;
        self.is_erasable && self.deleted_at.0 + DELETIONS_KEPT_DAYS * DAY_MICROS < now.0
    }

    pub fn json(&self) -> String {
        let (life, deleted_at) = (LifeMembers::of(&self.life), self.deleted_at.to_string());
        seal(&Document { life, deleted_at, erasable: self.is_erasable })
    }

    /// # Errors
    /// If the document is damaged.
    pub fn parse(json: &[u8]) -> Result<DeletionMark, String> {
        let Document { life, deleted_at, erasable } = unseal(json)?;
        let (life, deleted_at) = (life.life()?, deleted_at.parse()?);
        Ok(DeletionMark { life, deleted_at, is_erasable: erasable })
    }
}

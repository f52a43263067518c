//! The record of a session in the layout `v1` and in PostgreSQL: its whole state beside its events,
//! as bytes that only a shard reads.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::chunk::Checksum;
use crate::formats::redaction_tombstone::Redactions;
use crate::formats::sealed::{IncarnationMembers, seal, unseal};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordDocument {
    /// An archive does not store its `number`.
    pub incarnation: NumberedLife,
    /// The session's last event in this state.
    pub last_seq: Seq,
    pub updated_at: Micros,
    /// Empty from a redaction until the next record is written.
    pub record: Box<[u8]>,
    /// In a bucket, the checksum of the session's newest object, which is still growing.
    pub(crate) open: Option<Checksum>,
}

#[derive(Serialize, Deserialize)]
struct Document {
    #[serde(flatten)]
    incarnation: IncarnationMembers,
    last_seq: u64,
    updated_at: String,
    record: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    open: Option<Checksum>,
}

impl RecordDocument {
    pub fn new(incarnation: NumberedLife, row: &SessionRow, record: Box<[u8]>) -> RecordDocument {
        let (last_seq, updated_at) = (row.last_seq, row.updated_at);
        RecordDocument { incarnation, last_seq, updated_at, record, open: None }
    }

    pub fn is_of(&self, incarnation: &NumberedLife) -> bool {
        (&self.incarnation.life, self.incarnation.generation)
            == (&incarnation.life, incarnation.generation)
    }

    /// Whether another record of the same incarnation is newer. Neither compared value ever
    /// decreases.
    pub fn is_older_than(&self, other: &RecordDocument) -> bool {
        (self.last_seq, self.updated_at) < (other.last_seq, other.updated_at)
    }

    /// Whether it is from before a redaction of its events.
    pub fn is_before(&self, redactions: &Redactions) -> bool {
        !redactions.after_state(self.last_seq, self.updated_at).is_empty()
    }

    /// Empties a record from before a redaction. The document stays, since it has a checksum, and
    /// keeps a late writer from storing the record again. Returns whether it has changed.
    pub fn mask(&mut self, redactions: &Redactions) -> bool {
        let later = redactions.after_state(self.last_seq, self.updated_at);
        let Some(at) = later.newest_at() else { return false };
        (self.record, self.updated_at) = (Box::default(), at);
        true
    }

    pub fn json(&self) -> String {
        seal(&Document {
            incarnation: IncarnationMembers::of(&self.incarnation),
            last_seq: self.last_seq.0,
            updated_at: self.updated_at.to_string(),
            record: STANDARD.encode(&self.record),
            open: self.open,
        })
    }

    /// # Errors
    /// If the document is damaged.
    pub fn parse(json: &[u8]) -> Result<RecordDocument, Malformed> {
        let Document { incarnation, last_seq, updated_at, record, open } = unseal(json)?;
        Ok(RecordDocument {
            incarnation: incarnation.incarnation()?,
            last_seq: Seq(last_seq),
            updated_at: updated_at.parse()?,
            record: STANDARD.decode(record).map_err(Malformed::of)?.into(),
            open,
        })
    }
}

//! Redaction: events keep their seqs and times, and lose everything else.
//!
//! A session's redacted [`Ranges`] are replicated and only grow. Readers get the [redacted
//! form](redact) from the entry on. The original bytes leave files and archives later, and a
//! [`Receipt`] reports when they are gone.

mod form;
mod ranges;

use rkyv::{Archive, Deserialize, Serialize};

use crate::command::Principal;
use crate::ending::Holder;
use crate::ids::{ArchiveId, Micros, Seq, SessionId};
use crate::run::RunAuthor;

pub use form::{is_redacted, redact};
pub use ranges::Ranges;

/// The type of a redacted event.
pub const REDACTED: &str = "redacted";
/// The type of the event that tells live readers of a redaction.
pub const EVENTS_REDACTED: &str = "events.redacted";
/// How the metadata ends in such an event if the server wrote it.
pub const NOTICE_MARK: &str = "\"starcite_redaction\":true}";
/// The fingerprint of a redacted event. It matches any content, since a real one confirms guesses.
pub const ANY_CONTENT: [u8; 16] = [0xff; 16];

/// Redacts the events `from` to `to` of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Redact {
    pub session: SessionId,
    pub from: Seq,
    pub to: Seq,
    /// The author of the event [`EVENTS_REDACTED`]; `None` appends no event.
    pub notice: Option<RunAuthor>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl Redact {
    pub(crate) fn chosen_bytes(&self) -> usize {
        let author = |by: &RunAuthor| by.actor.len() + by.tenant.len() + by.metadata.len();
        self.session.as_str().len() + self.notice.as_ref().map_or(0, author)
    }
}

/// Events whose original bytes must go.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Redaction {
    pub from: Seq,
    pub to: Seq,
    /// No event of the range is later. A state of the session has the range if its `updated_at` is
    /// not earlier.
    pub at: Micros,
}

/// A step in removing redacted text from an archive. The session lives on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextStep {
    /// On every member: the archiver writes and caches the original events no more.
    Writes,
    /// On the leader, at once: marks the range and replaces the objects.
    Objects { archive: ArchiveId },
    /// The last step, once all members have erased the text. It is done when the archive has
    /// nothing of the text, also in packs.
    All {
        archive: ArchiveId,
        /// For how long this node has known that all members have erased the text.
        waited_micros: u64,
    },
}

impl TextStep {
    /// The archive that the step changes.
    pub fn archive(self) -> Option<ArchiveId> {
        match self {
            TextStep::Writes => None,
            TextStep::Objects { archive } | TextStep::All { archive, .. } => Some(archive),
        }
    }
}

/// Records that redacted text has left all members of a group, and an archive.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MarkRedacted {
    /// The archive that the leader uses, if any.
    pub archive: Option<ArchiveId>,
    /// At least one.
    pub marks: Vec<RedactedMark>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// How far the redactions of one life of an id are erased.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct RedactedMark {
    pub session: SessionId,
    /// The life of its id; see [`crate::ending`].
    pub life: u64,
    /// The mark covers the redactions up to this entry.
    pub index: u64,
    /// Whether no other archive may have the text.
    pub is_complete: bool,
}

/// All redactions of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    pub session: SessionId,
    /// The principal that created the session.
    pub creator: Principal,
    pub created_at: Micros,
    /// Empty if no event is redacted.
    pub ranges: Ranges,
    /// The part of `ranges` whose original bytes may still exist.
    pub pending: Ranges,
    /// The time of the newest redaction.
    pub redacted_at: Option<Micros>,
    /// When nothing was left of the text; `None` while any range is pending.
    pub erased_at: Option<Micros>,
    /// What may still hold a part of the text.
    pub waiting_for: Vec<Holder>,
}

impl Receipt {
    pub(crate) fn bytes(&self) -> usize {
        self.session.as_str().len() + self.ranges.bytes() + self.pending.bytes()
    }
}

//! What archives store, and under which names. Other versions read these formats.
//!
//! In reading order: [`event`] defines a line, [`chunk`] an object, and [`keys`] its name.
//! `session`, `context` and `record` hold the data apart from events, and [`timestamp`] their
//! times. A `deletion_tombstone` and a `redaction_tombstone` outlast what they erase. The
//! `owner_note` names the archive's cluster. [`digest`] and `sealed` detect damage.

pub mod chunk;
mod context;
mod deletion_tombstone;
pub mod digest;
pub mod event;
pub mod keys;
mod owner_note;
mod record;
mod redaction_tombstone;
pub(crate) mod sealed;
mod session;
pub mod timestamp;

pub use context::{ContextDocument, StateDocument};
pub use deletion_tombstone::DeletionTombstone;
pub use event::{Line, Members, Recognized};
pub use keys::BucketLocation;
pub use owner_note::{CHECK_MAX, Holder, OwnerNote, Seat};
pub use record::RecordDocument;
pub use redaction_tombstone::{RecentRedactions, RedactionTombstone, Redactions};
pub use session::{Origin, SessionDocument};

/// Some tombstones, and where the next page begins; `None` after the last.
pub type TombstonePage<M> = (Vec<M>, Option<String>);

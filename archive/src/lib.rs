//! Long-term storage of committed events: in a directory, a bucket or a database.
//!
//! In reading order: [`Archiver`] passes [`calls`] to its thread, where the [`Worker`] and the
//! [`tasks`] of the crate `objects` run. [`AnyStore`] is the configured archive: `objects` stores
//! events in a `directory` or in `s3`, and `postgres` stores them in tables. [`Browser`] reads an
//! archive without a server.
#![forbid(unsafe_code)]

mod any_store;
mod archiver;
mod browse;
pub mod calls;
mod clock;
mod directory;
mod postgres;
mod retry;
mod s3;
mod tls;

pub use any_store::AnyStore;
pub use archiver::{Archiver, Worker};
pub use browse::{
    ArchivedRestrictions, Attachment, Attachments, Browser, Packed, Reader, Refused, Repacked,
    Sessions,
};
pub use clock::SystemClock;
pub use objects::archiver::{Clock, Node, Stall, Status, StatusBoard, Writer, reconcile, tasks};
pub use objects::context::{ContextDocument, StateDocument};
pub use objects::deletion::DeletionMark;
pub use objects::event::{Line, Members, Recognized};
pub use objects::keys::object_start;
pub use objects::ownership::{ArchiveSet, Holder, NodeDirectory, Ownership};
pub use objects::packed;
pub use objects::record::RecordDocument;
pub use objects::redaction::{RedactionMark, Redactions};
pub use objects::session::Origin;
pub use objects::store::{ArchiveError, ArchiveResult, Layout};
pub use postgres::ForeignTables;
pub use s3::check_s3_addresses;

use objects::{bucket, event, keys};

#[cfg(test)]
mod tests;

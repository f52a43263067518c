//! Long-term storage of committed events: in a directory, a bucket or a database.
//!
//! In reading order: [`Archiver`] passes [`calls`] to its threads, where the [`Worker`] and the
//! [`tasks`] of the crate `objects` run. [`AnyStore`] is the configured archive: `objects` stores
//! events in a `directory` or in `s3`, and `postgres` stores them in tables. [`Browser`] reads an
//! archive without a server.
#![forbid(unsafe_code)]

mod any_store;
mod archiver;
mod blocking;
mod browse;
pub mod calls;
mod clock;
mod directory;
mod error;
mod postgres;
mod retry;
mod s3;
mod tls;

pub use any_store::AnyStore;
pub use archiver::{ArchivedRestrictions, Archiver, Worker};
pub use browse::{Attachment, Attachments, Browser, Packed, Reader, Refused, Repacked, Sessions};
pub use clock::SystemClock;
pub use error::SetupError;
pub use objects::archiver::{
    Clock, Liveness, Node, Stall, Status, StatusBoard, Threads, Writer, reconcile, tasks,
};
pub use objects::formats::keys::object_start;
pub use objects::formats::{
    ContextDocument, DeletionTombstone, Line, Members, Origin, Recognized, RecordDocument,
    RedactionTombstone, Redactions, StateDocument,
};
pub use objects::ownership::{ArchiveSet, Holder, NodeDirectory, Ownership};
pub use objects::packed;
pub use objects::store::{ArchiveError, ArchiveResult, Capabilities, Conflict, Layout, Malformed};
pub use postgres::DatabaseFault;
pub use s3::check_s3_addresses;

#[cfg(test)]
mod tests;

//! Long-term storage of committed events: in a directory, a bucket or a database.
//!
//! In reading order: [`Job`] is a request of the engine, [`JobOutcome`] its result. [`Archiver`]
//! passes jobs to its thread, where `worker` runs them; `status` is the archive's status.
//! `any_store` is the configured archive: the crate `objects` stores events in objects of a
//! `directory` or of `s3`, `postgres` stores them in tables. `cache` holds events that were read.
//! [`Browser`] reads an archive without a server.
#![forbid(unsafe_code)]

mod any_store;
mod archiver;
mod browse;
mod cache;
mod counting;
mod deleted;
mod directory;
mod job;
mod postgres;
mod retry;
mod s3;
mod status;
mod tls;
mod worker;

pub use archiver::Archiver;
pub use browse::{Attachment, Attachments, Browser, Packed, Repacked, Sessions};
pub use counting::count_write;
pub use job::{Done, Job, JobOutcome, Rejected};
pub use objects::context::{ContextDocument, StateDocument};
pub use objects::deletion::DeletionMark;
pub use objects::event::{Members, Recognized};
pub use objects::keys::object_start;
pub use objects::ownership::Ownership;
pub use objects::record::RecordDocument;
pub use objects::redaction::{RedactionMark, Redactions};
pub use objects::session::Origin;
pub use objects::store::Layout;
pub use objects::{copying, packed};
pub use status::Status;

use objects::{bucket, chunk, event, keys};

#[cfg(test)]
mod tests;

//! What the shards need of the archive, which works on its own thread.

use std::fmt;
use std::future::ready;
use std::pin::Pin;

use shard::effect::{ArchiveCompare, ArchiveErase, ArchiveRead, Compared, Completion};

pub type PendingCompletion = Pin<Box<dyn Future<Output = Completion>>>;

/// Starts the shards' requests in their order. Its methods must not block.
pub trait Archive: fmt::Debug + Send + Sync {
    /// Reads events from the start of a range.
    fn read(&self, request: ArchiveRead) -> PendingCompletion;

    /// Compares events with those that the archive holds.
    fn compare(&self, request: ArchiveCompare) -> PendingCompletion;

    /// Takes a step in a deletion or a redaction.
    fn erase(&self, request: ArchiveErase) -> PendingCompletion;
}

#[derive(Debug)]
pub(crate) struct NoArchive;

impl Archive for NoArchive {
    fn read(&self, request: ArchiveRead) -> PendingCompletion {
        tracing::debug!(archive = %request.archive, "events are in an archive, and none is configured");
        let result = Err("no archive is configured".to_owned());
        Box::pin(ready(Completion::ArchiveRead { read: request.read, result }))
    }

    fn compare(&self, request: ArchiveCompare) -> PendingCompletion {
        let outcome = Compared::Unavailable;
        Box::pin(ready(Completion::ArchiveCompared { number: request.number, outcome }))
    }

    /// Without an archiver nothing is written, and nothing can be deleted.
    fn erase(&self, request: ArchiveErase) -> PendingCompletion {
        let is_done = request.what.archive().is_none();
        Box::pin(ready(Completion::ArchiveErased { number: request.number, is_done }))
    }
}

//! What only commands call.

use model::ids::SessionId;

use super::{Capabilities, Layout};
use crate::error::ArchiveResult;

/// A command never calls [`Store::identify`](super::Store::identify), because that may write.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Administer {
    /// The layout that the archive names now, or would get, and what it can do with that layout.
    /// This method writes nothing, so it assumes conditional writes.
    async fn describe(&self) -> ArchiveResult<(Layout, Capabilities)>;

    /// Must precede each change that replaces an object conditionally.
    async fn discover_conditions(&self) -> ArchiveResult<()>;

    /// The faults of the data under an id that reading its events does not show.
    async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>>;

    /// Converts the data under an id to parts, and returns the number of its events.
    async fn repack(&self, session: &SessionId) -> ArchiveResult<u64>;

    /// Records that no session is left to repack, if that is so.
    async fn finish_repacking(&self) -> ArchiveResult<Repacking>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repacking {
    Finished,
    /// Some sessions are still stored under their ids.
    Unfinished,
}

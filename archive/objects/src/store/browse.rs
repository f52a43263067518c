//! Reading sessions by their ids.

use model::api::SessionRow;
use model::ids::{Seq, SessionId};

use crate::error::ArchiveResult;
use crate::formats::{ContextDocument, Line, RecordDocument, SessionDocument};

/// Reads whichever incarnation is [stored under an id](super::Capabilities::stores_by_id), for
/// commands and for a node's inventory. It ignores tombstones and parts, so no client's read may
/// use it.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Browse {
    /// The current state of the session that has an id in the archive.
    async fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionDocument>>;

    /// The state of a context or a conversation without its messages. `None` for other sessions,
    /// and for those that only earlier versions have written.
    async fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>>;

    /// The newest record that has an id in the archive.
    async fn record(&self, session: &SessionId) -> ArchiveResult<Option<RecordDocument>>;

    /// Like [`Store::read`](super::Store::read), but for whichever incarnation the archive holds.
    async fn events(&self, session: &SessionId, first: Seq, last: Seq) -> ArchiveResult<Vec<Line>>;

    async fn sessions(&self, after: Option<&str>) -> ArchiveResult<Listed>;

    /// The seqs of a session's first and last event.
    async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>>;
}

/// A page of sessions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listed {
    /// The sessions with their generations, in the archive's own order. Their `last_seq` is 0: see
    /// [`Browse::bounds`].
    pub rows: Vec<(SessionRow, u64)>,
    /// Descriptions of unreadable data.
    pub damaged: Vec<String>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}

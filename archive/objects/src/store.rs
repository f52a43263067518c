//! The interface of every kind of archive.

pub mod evidence;

use model::api::SessionRow;
use model::archived::Point;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};

pub use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{
    ContextDocument, DeletionMark, Line, MarkPage, OwnerNote, RecordDocument, RedactionMark,
    Redactions, SessionDocument,
};
use crate::store::evidence::{Counted, Counter, Holding, Remains};

/// An archive. All operations are idempotent. An archive tells lives apart by `created_at` and
/// `generation`, and does not store their `number`.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Store {
    /// Returns the identity of the archive. Cheap if it is still the known one. A missing identity
    /// is created, unless one is known: that is [`ArchiveError::Vanished`].
    async fn identify(&self, known: Option<Identity>) -> ArchiveResult<Identity>;

    async fn remains(&self) -> ArchiveResult<Remains>;

    /// Writes a missing identity: that of the newest counter, or else `proven`, or else a new one.
    async fn create_identity(&self, proven: Option<ArchiveId>) -> ArchiveResult<()>;

    /// Stores events: at least one, in order, without a gap.
    ///
    /// # Errors
    /// [`ArchiveError::Conflict`] at seq 0 if the archive holds another life of the id, or an
    /// erasable mark of this life, here and in the next two methods.
    async fn write(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<Stored>;

    /// Stores a session's current state, unless the archive has a newer one.
    /// A context or a conversation also has a `context`.
    async fn write_session(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()>;

    /// Stores the record of a session that the archive has, unless it has a newer record.
    async fn write_record(&self, record: &RecordDocument) -> ArchiveResult<()>;

    /// Returns the stored events of `[first, last]`, which belong to the same 256. May return
    /// consecutive events around them too. Returns none if the archive lacks the session. `stored`
    /// is the end of the session's history in the layout `packed`.
    ///
    /// # Errors
    /// [`ArchiveError::Conflict`] if the archive holds another life of the id, and
    /// [`ArchiveError::BadData`] if an event does not match its checksum.
    async fn read(
        &self,
        life: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>>;

    /// Stores a deletion mark. One that is not erasable never replaces one that is.
    async fn mark_deleted(&self, mark: &DeletionMark) -> ArchiveResult<()>;

    /// Whether a life has an erasable mark.
    async fn is_deleted(&self, life: &NumberedLife) -> ArchiveResult<bool>;

    /// Whether a life has no mark and only one history, so that the archive will keep it.
    async fn is_undisputed(&self, life: &NumberedLife) -> ArchiveResult<bool> {
        Ok(!self.is_deleted(life).await?)
    }

    /// Deletes all that is stored of a life, but its mark. Another life of the id is left alone.
    async fn erase(&self, life: &NumberedLife) -> ArchiveResult<()>;

    /// Erases what late writers have left of the lives of a page of erasable marks, and drops the
    /// outdated marks. Returns where the next page begins; `None` after the last.
    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>>;

    async fn mark_redacted(&self, mark: &RedactionMark) -> ArchiveResult<()>;

    /// Replaces the events of redactions that have marks, and drops what earlier states of the life
    /// know of them. Packs stay as they are.
    async fn replace_redacted(
        &self,
        life: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()>;

    /// Replaces the note about the owner, unless the note is no longer `found`. A damaged note
    /// counts as none.
    async fn replace_owner(&self, found: Option<OwnerNote>, note: OwnerNote) -> ArchiveResult<()>;

    /// The note about the owner, if there is one. This method and the following ones write nothing,
    /// and work with archives of earlier versions.
    async fn owner(&self) -> ArchiveResult<Option<OwnerNote>>;

    /// The archive's id, if it has one.
    async fn id(&self) -> ArchiveResult<Option<ArchiveId>>;

    /// The deletion marks of all lives of an id.
    async fn deletions(&self, session: &SessionId) -> ArchiveResult<Vec<DeletionMark>>;

    async fn all_deletions(&self, after: Option<&str>) -> ArchiveResult<MarkPage<DeletionMark>>;

    /// The redaction marks of all lives of an id.
    async fn redactions(&self, session: &SessionId) -> ArchiveResult<Vec<RedactionMark>>;

    /// The marks are in the order of their lives.
    async fn all_redactions(&self, after: Option<&str>) -> ArchiveResult<MarkPage<RedactionMark>>;

    /// The current state of the session that has an id in the archive. This method and the
    /// following ones do not look at marks, nor at the layout `packed`.
    async fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionDocument>>;

    /// The state of a context or a conversation without its messages. `None` for other sessions,
    /// and for those that only earlier versions have written.
    async fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>>;

    /// The newest record that has an id in the archive.
    async fn record(&self, session: &SessionId) -> ArchiveResult<Option<RecordDocument>>;

    /// Like [`Store::read`], but for whichever life the archive holds. It is for commands that show
    /// an archive; a server never calls it.
    async fn browse(&self, session: &SessionId, first: Seq, last: Seq) -> ArchiveResult<Vec<Line>>;

    async fn sessions(&self, after: Option<&str>) -> ArchiveResult<Listed>;

    /// The seqs of a session's first and last event.
    async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>>;

    /// What the archive holds of a life in any layout. Later writes rely on nothing that was cached
    /// of the life.
    async fn holding(&self, life: &NumberedLife) -> ArchiveResult<Holding>;

    /// A node's counter; `None` if the store has no place for counters.
    async fn counter(&self, node: &str) -> ArchiveResult<Option<Counted>>;

    /// Replaces a node's counter if its count is still `found`, and returns whether it was.
    async fn replace_counter(&self, node: &str, found: u64, new: &Counter) -> ArchiveResult<bool>;
}

/// How a bucket or a directory holds sessions. PostgreSQL counts as `V1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    V1,
    /// Written as `packed`, with sessions of `v1` that are not repacked yet.
    Mixed,
    Packed,
}

impl Layout {
    pub fn name(self) -> &'static str {
        match self {
            Layout::V1 => "v1",
            Layout::Mixed => "mixed",
            Layout::Packed => "packed",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub id: ArchiveId,
    /// Whether it supports conditional writes: of several writers that create one object, exactly
    /// one succeeds.
    pub conditional: bool,
    pub layout: Layout,
}

/// The result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// All events up to this one are stored, with the same content.
    pub last: Seq,
    /// How many events were new.
    pub inserted: usize,
}

/// A page of sessions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listed {
    /// The sessions with their generations, in the archive's own order. Their `last_seq` is 0: see
    /// [`Store::bounds`].
    pub rows: Vec<(SessionRow, u64)>,
    /// Descriptions of unreadable data.
    pub damaged: Vec<String>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}

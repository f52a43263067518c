//! The interface of every kind of archive. A node writes, reads and erases through [`Store`], and
//! decides by its [`Capabilities`]. [`Browse`] reads by id, and [`Administer`] is for commands.

mod administer;
mod browse;
mod capabilities;
pub mod evidence;

use std::ops::RangeInclusive;

use model::api::SessionRow;
use model::archived::Point;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};

pub use crate::error::{ArchiveError, ArchiveResult, Conflict, Malformed};
use crate::formats::{
    DeletionTombstone, Line, OwnerNote, RecordDocument, RedactionTombstone, Redactions,
    TombstonePage, keys,
};
use crate::store::evidence::{Counted, Counter, Holding, Remains};
pub use administer::{Administer, Repacking};
pub use browse::{Browse, Listed};
pub use capabilities::{Capabilities, WriteUnit};

/// An archive. All operations are idempotent. An archive tells incarnations apart by `created_at`
/// and `generation`, and does not store their `number`.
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
    /// [`Conflict::Incarnation`] if the archive holds another incarnation of the id, or an
    /// erasable tombstone of this incarnation, here and in the next two methods.
    async fn write(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<Stored>;

    /// Stores a session's current state, unless the archive has a newer one.
    /// A context or a conversation also has a `context`.
    async fn write_session(
        &self,
        incarnation: &NumberedLife,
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
    /// [`Conflict::Incarnation`] if the archive holds another incarnation of the id, and
    /// [`ArchiveError::BadData`] if an event does not match its checksum.
    async fn read(
        &self,
        incarnation: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>>;

    /// The ranges for [`Store::read`] that get each of these events with the fewest requests.
    async fn split_read(
        &self,
        _incarnation: &NumberedLife,
        _stored: Option<Point>,
        seqs: RangeInclusive<Seq>,
    ) -> ArchiveResult<Vec<RangeInclusive<Seq>>> {
        Ok(keys::split_read(seqs, keys::object_end))
    }

    /// Stores a deletion tombstone. One that is not erasable never replaces one that is.
    async fn write_deletion(&self, tombstone: &DeletionTombstone) -> ArchiveResult<()>;

    /// Whether an incarnation has an erasable tombstone.
    async fn is_deleted(&self, incarnation: &NumberedLife) -> ArchiveResult<bool>;

    /// Whether an incarnation has no tombstone and only one history, so that the archive will keep
    /// it.
    async fn is_undisputed(&self, incarnation: &NumberedLife) -> ArchiveResult<bool> {
        Ok(!self.is_deleted(incarnation).await?)
    }

    /// Deletes all that is stored of an incarnation, but its tombstone. Another incarnation of the
    /// id is left alone.
    async fn erase(&self, incarnation: &NumberedLife) -> ArchiveResult<()>;

    /// Erases what late writers have left of the incarnations of a page of erasable tombstones, and
    /// drops the outdated tombstones. Returns where the next page begins; `None` after the last.
    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>>;

    async fn write_redaction(&self, tombstone: &RedactionTombstone) -> ArchiveResult<()>;

    /// Replaces the events of redactions that have tombstones, and drops what earlier states of the
    /// incarnation know of them. Packs stay as they are.
    async fn replace_redacted(
        &self,
        incarnation: &NumberedLife,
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

    /// The deletion tombstones of all incarnations of an id.
    async fn deletions(&self, session: &SessionId) -> ArchiveResult<Vec<DeletionTombstone>>;

    async fn all_deletions(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<DeletionTombstone>>;

    /// The redaction tombstones of all incarnations of an id.
    async fn redactions(&self, session: &SessionId) -> ArchiveResult<Vec<RedactionTombstone>>;

    /// The tombstones are in the order of their incarnations.
    async fn all_redactions(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<RedactionTombstone>>;

    /// What the archive holds of an incarnation in any layout. Later writes rely on nothing that
    /// was cached of the incarnation.
    async fn holding(&self, incarnation: &NumberedLife) -> ArchiveResult<Holding>;

    /// A node's counter; `None` if the store has no place for counters.
    async fn counter(&self, node: &str) -> ArchiveResult<Option<Counted>>;

    /// Replaces a node's counter if its count is still `found`.
    async fn replace_counter(
        &self,
        node: &str,
        found: u64,
        new: &Counter,
    ) -> ArchiveResult<WriteOutcome>;
}

/// How a bucket or a directory holds sessions. Outside a store it is only a name for operators,
/// who see `v1` for PostgreSQL.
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

    /// What a bucket with this layout can do.
    pub(crate) fn capabilities(self, has_conditional_writes: bool) -> Capabilities {
        let (write_unit, stores_by_id) = match self {
            Layout::V1 => (WriteUnit::Object, true),
            Layout::Mixed => (WriteUnit::Part, true),
            Layout::Packed => (WriteUnit::Part, false),
        };
        Capabilities { write_unit, has_conditional_writes, stores_by_id }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub id: ArchiveId,
    pub layout: Layout,
    pub capabilities: Capabilities,
}

/// How a write has ended that depends on what the archive holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOutcome {
    Written,
    /// The archive has not taken the write, usually because another writer came first.
    Refused,
}

/// The result of a write of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// All events up to this one are stored, with the same content.
    pub last: Seq,
    /// How many events were new.
    pub inserted: usize,
}

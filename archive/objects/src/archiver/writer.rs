//! The operations that change the sessions of an archive.

use model::api::SessionRow;
use model::archived::{EraseStep, Point};
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq};

use crate::error::ArchiveResult;
use crate::formats::{Line, RecordDocument};
use crate::packed::orphans::Adopted;
use crate::packed::part::{Frame, Part};

/// All operations are idempotent, and only the archive's owner can run them. Those that name an
/// archive belong to the layout `packed`, and fail in any other archive.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Writer {
    /// Stores events: at least one, in order, without a gap. A write that does not begin at an
    /// [`object_start`](crate::formats::keys::object_start) must first read the object's earlier
    /// events.
    ///
    /// Returns the archive, which holds no earlier write if its id has changed, and the last event
    /// stored. That is below the last line, even below the first, if the archive waits for more
    /// events before it writes an object again.
    async fn write_events(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<(ArchiveId, Seq)>;

    /// Stores a session's state apart from its events, unless the archive has a newer one.
    async fn write_session(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()>;

    /// Follows the two methods above: stores the session's record, and undoes their writes if the
    /// session was deleted meanwhile.
    async fn end_turn(
        &self,
        incarnation: &NumberedLife,
        record: Option<&RecordDocument>,
    ) -> ArchiveResult<()>;

    /// Returns the key of the pack. There is none if all its sessions were erased meanwhile.
    async fn put_pack(
        &self,
        archive: ArchiveId,
        frames: &[Frame],
        now: Micros,
    ) -> ArchiveResult<Option<String>>;

    /// Stores a part as an object of its session. Returns its end; `None` if the incarnation was
    /// deleted.
    async fn put_object(&self, archive: ArchiveId, part: Part) -> ArchiveResult<Option<Point>>;

    async fn remove_pack(&self, archive: ArchiveId, key: &str) -> ArchiveResult<()>;

    /// Erases an incarnation if it has a deletion tombstone. Otherwise it applies its redaction
    /// tombstones.
    async fn apply_tombstones(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Liveness>;

    /// Looks for a deletion tombstone of a session that the cluster serves. A tombstone of a
    /// deletion that this node does not know, as after an old backup, erases the incarnation and is
    /// a conflict.
    async fn check_living(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Liveness>;

    /// Covers and removes packs that are older than `age` microseconds.
    async fn adopt(&self, archive: ArchiveId, now: Micros, age: u64) -> ArchiveResult<Adopted>;

    /// See [`sweep`](crate::erasure::redaction_steps::sweep).
    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>>;

    /// Takes a step in a deletion or a redaction.
    async fn erase_step(&self, incarnation: &NumberedLife, what: &EraseStep) -> ArchiveResult<()>;
}

/// What the archive's tombstones say of an incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    Living,
    Deleted,
}

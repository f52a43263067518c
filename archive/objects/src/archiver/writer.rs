//! The operations that change the sessions of an archive.

use model::api::SessionRow;
use model::archived::{EraseStep, Point};
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq};

use crate::error::ArchiveResult;
use crate::formats::{Line, RecordDocument};
use crate::packed::orphans::Adopted;
use crate::packed::part::{Frame, LifePart};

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
        life: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<(ArchiveId, Seq)>;

    /// Stores a session's state apart from its events, unless the archive has a newer one.
    async fn write_session(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()>;

    /// Follows the two methods above: stores the session's record, and undoes their writes if the
    /// session was deleted meanwhile.
    async fn end_turn(
        &self,
        life: &NumberedLife,
        record: Option<&RecordDocument>,
    ) -> ArchiveResult<()>;

    /// Returns the key of the pack. There is none if all its sessions were erased meanwhile.
    async fn put_pack(
        &self,
        archive: ArchiveId,
        frames: &[Frame],
        now: Micros,
    ) -> ArchiveResult<Option<String>>;

    /// Stores a part as an object of its session. Returns its end; `None` if the life was deleted.
    async fn put_object(&self, archive: ArchiveId, part: LifePart) -> ArchiveResult<Option<Point>>;

    async fn remove_pack(&self, archive: ArchiveId, key: &str) -> ArchiveResult<()>;

    /// Erases a life if it has a deletion mark, and returns whether it has one. Otherwise it
    /// applies the life's redaction marks.
    async fn apply_marks(&self, archive: ArchiveId, life: &NumberedLife) -> ArchiveResult<bool>;

    /// Whether a session that lives has no deletion mark. A mark of a deletion that this node does
    /// not know, as after an old backup, erases the life and is a conflict.
    async fn check_living(&self, archive: ArchiveId, life: &NumberedLife) -> ArchiveResult<bool>;

    /// Covers and removes packs that are older than `age` microseconds.
    async fn adopt(&self, archive: ArchiveId, now: Micros, age: u64) -> ArchiveResult<Adopted>;

    /// See [`sweep`](crate::erasure::redaction_steps::sweep).
    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>>;

    /// Takes a step in a deletion or a redaction.
    async fn erase_step(&self, life: &NumberedLife, what: &EraseStep) -> ArchiveResult<()>;
}

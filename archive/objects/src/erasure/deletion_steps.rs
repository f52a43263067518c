//! The steps of a deletion in any archive, and the undoing of writes that came after them.

use model::archived::EraseStep;
use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use model::redaction::TextStep;

use crate::erasure::redaction_steps;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{DeletionMark, RecordDocument};
use crate::store::Store;

/// Marks a deleted life, and then erases it. A writer writes, and then looks for the mark, so one
/// of the two always sees the other. For a redaction it does the same with some events.
pub async fn erase_step(
    store: &impl Store,
    life: &NumberedLife,
    what: EraseStep,
) -> ArchiveResult<()> {
    let (deleted_at, is_erasable) = match what {
        EraseStep::Writes | EraseStep::Text { step: TextStep::Writes, .. } => return Ok(()),
        EraseStep::Text { redactions, .. } => {
            return redaction_steps::redact(store, life, &redactions).await;
        }
        EraseStep::Mark { deleted_at, .. } => (Some(deleted_at), false),
        EraseStep::Objects { deleted_at, .. } => (Some(deleted_at), true),
        EraseStep::All { deleted_at, .. } => (deleted_at, true),
    };
    if let Some(deleted_at) = deleted_at {
        store.mark_deleted(&DeletionMark { life: life.clone(), deleted_at, is_erasable }).await?;
    }
    if is_erasable { store.erase(life).await } else { Ok(()) }
}

/// Ends the turn of a session in the layout `v1` or in PostgreSQL: stores its record, and undoes
/// the turn's writes if the session was deleted meanwhile.
///
/// # Errors
/// [`ArchiveError::Conflict`] if the life has a mark.
pub async fn end_turn(
    store: &impl Store,
    life: &NumberedLife,
    record: Option<&RecordDocument>,
) -> ArchiveResult<()> {
    let written = match record {
        Some(record) => store.write_record(record).await,
        None => Ok(()),
    };
    if !store.is_deleted(life).await? {
        return written;
    }
    store.erase(life).await.and(Err(ArchiveError::Conflict(Seq(0))))
}

/// Erases what deleted lives of an id have left, which may be the cause of a conflict.
pub async fn erase_marked(store: &impl Store, session: &SessionId) -> ArchiveResult<()> {
    for mark in store.deletions(session).await?.iter().filter(|mark| mark.is_erasable) {
        store.erase(&mark.life).await?;
    }
    Ok(())
}

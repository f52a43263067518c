//! The steps of a deletion in any archive, and the undoing of writes that came after them.

use model::archived::EraseStep;
use model::ending::NumberedLife;
use model::ids::SessionId;
use model::redaction::TextStep;

use crate::erasure::redaction_steps;
use crate::error::{ArchiveError, ArchiveResult, Conflict};
use crate::formats::{DeletionTombstone, RecordDocument};
use crate::store::Store;

/// Writes the tombstone of an incarnation, and then erases the incarnation. A writer writes, and
/// then looks for the tombstone, so one of the two always sees the other. For a redaction it does
/// the same with some events.
pub async fn erase_step(
    store: &impl Store,
    incarnation: &NumberedLife,
    what: EraseStep,
) -> ArchiveResult<()> {
    let (deleted_at, is_erasable) = match what {
        EraseStep::Writes | EraseStep::Text { step: TextStep::Writes, .. } => return Ok(()),
        EraseStep::Text { redactions, .. } => {
            return redaction_steps::redact(store, incarnation, &redactions).await;
        }
        EraseStep::Mark { deleted_at, .. } => (Some(deleted_at), false),
        EraseStep::Objects { deleted_at, .. } => (Some(deleted_at), true),
        EraseStep::All { deleted_at, .. } => (deleted_at, true),
    };
    if let Some(deleted_at) = deleted_at {
        store
            .write_deletion(&DeletionTombstone {
                incarnation: incarnation.clone(),
                deleted_at,
                is_erasable,
            })
            .await?;
    }
    if is_erasable { store.erase(incarnation).await } else { Ok(()) }
}

/// Ends the turn of a session in the layout `v1` or in PostgreSQL: stores its record, and undoes
/// the turn's writes if the session was deleted meanwhile.
///
/// # Errors
/// [`ArchiveError::Conflict`] if the incarnation has a tombstone.
pub async fn end_turn(
    store: &impl Store,
    incarnation: &NumberedLife,
    record: Option<&RecordDocument>,
) -> ArchiveResult<()> {
    let written = match record {
        Some(record) => store.write_record(record).await,
        None => Ok(()),
    };
    if !store.is_deleted(incarnation).await? {
        return written;
    }
    store.erase(incarnation).await.and(Err(ArchiveError::Conflict(Conflict::Incarnation)))
}

/// Erases what deleted incarnations of an id have left, which may be the cause of a conflict.
pub async fn erase_deleted(store: &impl Store, session: &SessionId) -> ArchiveResult<()> {
    for tombstone in
        store.deletions(session).await?.iter().filter(|tombstone| tombstone.is_erasable)
    {
        store.erase(&tombstone.incarnation).await?;
    }
    Ok(())
}

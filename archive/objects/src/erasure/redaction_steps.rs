//! The steps of a redaction in any archive, and the sweep for writes that came after them.
//!
//! In `v1` and PostgreSQL, a removed node does not undo its own late write. The sweep does, while
//! the redaction is less than 30 days old. A damaged object after the redacted range is skipped,
//! and its record may keep fingerprints or replacement messages.

use model::ending::NumberedLife;
use model::ids::Micros;
use model::limits::DELETIONS_KEPT_DAYS;
use model::redaction::Redaction;

use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{RedactionTombstone, Redactions};
use crate::store::Store;

/// The beginning of a sweep's cursor, once the sweep has passed the deletion tombstones.
const IN_REDACTIONS: &str = "redactions:";
/// A sweep reads the events of a redaction for as long as it remembers a deletion.
const SWEPT_MICROS: u64 = DELETIONS_KEPT_DAYS * 24 * 60 * 60 * 1_000_000;

/// Writes the tombstones of redactions, and then replaces their events.
pub async fn redact(
    store: &impl Store,
    incarnation: &NumberedLife,
    redactions: &[Redaction],
) -> ArchiveResult<()> {
    for redaction in redactions.iter().copied() {
        store
            .write_redaction(&RedactionTombstone { incarnation: incarnation.clone(), redaction })
            .await?;
    }
    replace(store, incarnation, &Redactions(redactions.to_vec())).await
}

/// Replaces events that have tombstones. A deletion may have passed meanwhile, and missed the
/// replacements.
async fn replace(
    store: &impl Store,
    incarnation: &NumberedLife,
    redactions: &Redactions,
) -> ArchiveResult<()> {
    let replaced = store.replace_redacted(incarnation, redactions).await;
    if store.is_deleted(incarnation).await? { store.erase(incarnation).await } else { replaced }
}

/// Removes what late writers have left of a page of deletions or redactions. Returns where the next
/// page begins; `None` after the last.
pub async fn sweep(
    store: &impl Store,
    now: Micros,
    after: Option<&str>,
) -> ArchiveResult<Option<String>> {
    let after_redaction = after.and_then(|after| after.strip_prefix(IN_REDACTIONS));
    if after_redaction.is_none()
        && let Some(next) = store.sweep(now, after).await?
    {
        return Ok(Some(next));
    }
    let (mut tombstones, next) = store.all_redactions(after_redaction).await?;
    tombstones.retain(|tombstone| now.0 <= tombstone.redaction.at.0.saturating_add(SWEPT_MICROS));
    for of_incarnation in tombstones.chunk_by(|one, next| one.incarnation == next.incarnation) {
        let redactions =
            Redactions(of_incarnation.iter().map(|tombstone| tombstone.redaction).collect());
        match replace(store, &of_incarnation[0].incarnation, &redactions).await {
            // A damaged object of one session must not stop the sweep.
            Ok(()) | Err(ArchiveError::BadData(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(next.map(|next| format!("{IN_REDACTIONS}{next}")))
}

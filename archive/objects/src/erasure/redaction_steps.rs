//! The steps of a redaction in any archive, and the sweep for writes that came after them.

use model::ending::NumberedLife;
use model::ids::Micros;
use model::limits::DELETIONS_KEPT_DAYS;
use model::redaction::Redaction;

use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{RedactionMark, Redactions};
use crate::store::Store;

/// The beginning of a sweep's cursor, once the sweep has passed the deletion marks.
const IN_REDACTIONS: &str = "redactions:";
/// A sweep reads the events of a redaction for as long as it remembers a deletion.
const SWEPT_MICROS: u64 = DELETIONS_KEPT_DAYS * 24 * 60 * 60 * 1_000_000;

/// Marks redacted events, and then replaces them.
pub async fn redact(
    store: &impl Store,
    life: &NumberedLife,
    redactions: &[Redaction],
) -> ArchiveResult<()> {
    for redaction in redactions.iter().copied() {
        store.mark_redacted(&RedactionMark { life: life.clone(), redaction }).await?;
    }
    replace(store, life, &Redactions(redactions.to_vec())).await
}

/// Replaces marked events. A deletion may have passed meanwhile, and missed the replacements.
async fn replace(
    store: &impl Store,
    life: &NumberedLife,
    redactions: &Redactions,
) -> ArchiveResult<()> {
    let replaced = store.replace_redacted(life, redactions).await;
    if store.is_deleted(life).await? { store.erase(life).await } else { replaced }
}

/// Removes what late writers have left of a page of deletions or redactions. Returns where the next
/// page begins; `None` after the last.
pub async fn sweep(
    store: &impl Store,
    now: Micros,
    after: Option<&str>,
) -> ArchiveResult<Option<String>> {
    let after_mark = after.and_then(|after| after.strip_prefix(IN_REDACTIONS));
    if after_mark.is_none()
        && let Some(next) = store.sweep(now, after).await?
    {
        return Ok(Some(next));
    }
    let (mut marks, next) = store.all_redactions(after_mark).await?;
    marks.retain(|mark| now.0 <= mark.redaction.at.0.saturating_add(SWEPT_MICROS));
    for of_life in marks.chunk_by(|one, next| one.life == next.life) {
        let redactions = Redactions(of_life.iter().map(|mark| mark.redaction).collect());
        match replace(store, &of_life[0].life, &redactions).await {
            // A damaged object of one session must not stop the sweep.
            Ok(()) | Err(ArchiveError::BadData(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(next.map(|next| format!("{IN_REDACTIONS}{next}")))
}

//! The comparison that precedes an eviction.

use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::Seq;

use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{Line, chunk, keys};
use crate::store::Store;

/// The first of these events that must stay on the node, because the archive cannot be trusted to
/// return it; `None` if all may leave.
pub(crate) async fn first_to_keep(
    store: &impl Store,
    incarnation: &NumberedLife,
    stored: Option<Point>,
    lines: &[Line],
) -> ArchiveResult<Option<Seq>> {
    // Otherwise events could leave the node without a comparison.
    assert!(!lines.is_empty(), "a comparison has events");
    assert!(lines.is_sorted_by_key(|line| line.seq), "the events of a comparison are in order");

    let mut rest = lines;
    while let Some(first) = rest.first().map(|line| line.seq) {
        let some = &rest[..rest.partition_point(|line| line.seq <= keys::object_end(first))];
        let found = match store.read(incarnation, stored, first, some[some.len() - 1].seq).await {
            // Other sessions can still be evicted.
            Err(ArchiveError::Conflict(_) | ArchiveError::BadData(_)) => return Ok(Some(first)),
            found => found?,
        };
        let end = found.last().map_or(first, |line| line.seq.max(first));
        let (compared, later) = rest.split_at(rest.partition_point(|line| line.seq <= end));
        if let Some(other) = chunk::first_missing(&found, compared) {
            return Ok(Some(other.seq));
        }
        rest = later;
    }
    Ok(if store.is_undisputed(incarnation).await? { None } else { Some(lines[0].seq) })
}

//! The metrics of written and waiting events.

use std::time::Duration;

use model::api::UnarchivedPage;
use model::metric::Metric;

/// Counts a write of one session's events, given the sizes of their JSON. `inserted` says how many
/// of them were new, and is `None` if the write failed.
pub(crate) fn count_write(tenant: &str, sizes: &[usize], inserted: Option<usize>, took: Duration) {
    let bytes = |sizes: &[usize]| sizes.iter().sum::<usize>() as u64;
    metrics::counter!(Metric::ArchiveAttempted.name()).increment(sizes.len() as u64);
    metrics::counter!(Metric::ArchiveBytesAttempted.name()).increment(bytes(sizes));
    metrics::histogram!(Metric::ArchiveFlushDuration.name()).record(took.as_secs_f64() * 1000.0);
    let Some(inserted) = inserted else { return };
    // New events follow the existing ones.
    let new = &sizes[sizes.len() - inserted.min(sizes.len())..];
    metrics::counter!(Metric::ArchiveInserted.name()).increment(new.len() as u64);
    metrics::counter!(Metric::ArchiveBytesInserted.name()).increment(bytes(new));
    if new.is_empty() {
        return;
    }
    let labels = [("tenant_id", tenant.to_owned())];
    metrics::histogram!(Metric::ArchiveBatchRows.name(), &labels).record(new.len() as f64);
    metrics::histogram!(Metric::ArchiveBatchBytes.name(), &labels).record(bytes(new) as f64);
    let events = metrics::histogram!(Metric::ArchiveEventBytes.name(), &labels);
    for size in new {
        events.record(*size as f64);
    }
}

/// Updates the metrics of what waits for the archive.
pub(crate) fn show_backlog(core: usize, page: &UnarchivedPage) {
    let gauges = [
        (Metric::ArchivePendingSessions, page.sessions),
        (Metric::ArchivePendingRows, page.events),
    ];
    for (metric, value) in gauges {
        // Exact up to 2^53.
        metrics::gauge!(metric.name(), "core" => core.to_string()).set(value as f64);
    }
}

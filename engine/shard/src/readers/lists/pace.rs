//! Keeps a long page from using all of the disk's time. Each row on disk costs a read, and a device
//! with a limit on its throughput then stalls the log's writes too.

use model::ids::{Duration, Instant};

/// Rows between two pauses. A page of the default size never pauses.
const ROWS_PER_BURST: usize = 128;
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When the present burst first waited for the disk.
    began: Option<Instant>,
    /// The rows that were found before it.
    rows: usize,
}

impl Pace {
    /// Notes that the list waits for the disk, and has found so many rows. After a burst, returns
    /// the end of a pause of the same length.
    pub(super) fn pause_until(&mut self, rows: usize, now: Instant) -> Option<Instant> {
        let Some(began) = self.began else {
            (self.began, self.rows) = (Some(now), rows);
            return None;
        };
        (self.rows + ROWS_PER_BURST <= rows).then(|| {
            self.began = None;
            now + now.since(began).min(PAUSE_MAX)
        })
    }
}

//! Limits the speed of writes that are not urgent: the next segment of a log, and events that leave
//! memory. Each sync of the log also waits for the other writes that the device has, so at full
//! speed such a file would make appends take milliseconds. Therefore it is written in small pieces
//! with a pause after each, unless the shard needs it soon.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

pub const PIECE_BYTES: usize = 128 * 1024;
/// The longest pause. Those of a segment add up to five seconds at most.
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// Whether a shard needs the file soon. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct WritePriority(Arc<AtomicBool>);

impl WritePriority {
    /// Sets whether the shard needs the file soon.
    pub fn set(&self, is_needed_soon: bool) {
        self.0.store(is_needed_soon, Ordering::Relaxed);
    }

    pub fn is_needed_soon(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Pauses for `times` as long as the last piece took, so that the log can use the device.
    pub fn pause(&self, took: Duration, times: u32) {
        if !self.is_needed_soon() {
            thread::sleep((took * times).min(PAUSE_MAX));
        }
    }
}

//! Ends the process after a failure that it cannot recover from.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use model::error::Fatal;

/// Set before the process ends, so that no core sends a reply while the last line is logged.
static ENDING: AtomicBool = AtomicBool::new(false);

/// Called last, before the process ends.
static LAST: OnceLock<fn()> = OnceLock::new();

/// Sets a function that [`fatal`] calls after it has logged its line and before it ends the
/// process. It should flush the logger. Only the first call counts.
pub fn before_exit(last: fn()) {
    let _ = LAST.set(last);
}

/// Logs one line and ends the process with the status of `end`. Callable from any thread. Drivers
/// that still run on other cores send no replies from now on.
pub fn fatal(end: Fatal, message: &str) -> ! {
    ENDING.store(true, Ordering::SeqCst);
    tracing::error!(status = end.status(), cause = ?end, "{message}");
    if let Some(last) = LAST.get() {
        last();
    }
    exit(end)
}

#[expect(clippy::exit, reason = "after a failed write nothing may go on, destructors included")]
fn exit(end: Fatal) -> ! {
    std::process::exit(i32::from(end.status()))
}

/// Whether the process is about to end: no reply may leave it any more.
pub fn ending() -> bool {
    ENDING.load(Ordering::Relaxed)
}

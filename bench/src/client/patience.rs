//! Tells a late server from one that has lost something. A busy machine delays tokens and
//! responses by any amount, so only silence counts as a loss.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

/// After this long without any token or response, the missing ones count as lost.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Awaits `work`. Returns `None` once `progress` has not changed for `silence`.
pub(crate) async fn while_progressing<T>(
    progress: &Cell<u64>,
    silence: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    loop {
        let before = progress.get();
        match timeout(silence, &mut work).await {
            Ok(result) => return Some(result),
            Err(_) if progress.get() == before => return None,
            Err(_) => {}
        }
    }
}

//! The archiver's source of time and randomness.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use model::ids::Micros;

const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Clock {
    /// The time since a fixed moment, which is the same for the bucket's clock.
    fn now(&self) -> Duration;

    fn wall(&self) -> Micros;

    async fn sleep(&self, time: Duration);

    fn random(&self) -> u64;

    /// Runs a long computation, if possible without blocking the caller's thread.
    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        work()
    }

    /// Cancels the work if it takes longer than `time`.
    async fn timeout<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), pin!(self.sleep(time))).await {
            Either::Left((value, _)) => Some(value),
            Either::Right(_) => None,
        }
    }
}

/// How long to wait after `failed` attempts: half of a time that doubles, plus a random part of up
/// to the same length.
pub fn backoff(failed: u32, random: u64) -> Duration {
    let half = BACKOFF_FIRST.saturating_mul(2_u32.saturating_pow(failed)).min(BACKOFF_MAX) / 2;
    half + half * (random % 1_024) as u32 / 1_024
}

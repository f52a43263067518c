//! The clocks of the operating system.

use std::time::{Duration, SystemTime};

use model::ids::Micros;
use objects::archiver::Clock;

use crate::retry;

/// Sleeps only on a thread of tokio.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Duration {
        retry::clock()
    }

    /// A clock before 1970 counts as 1970.
    fn wall(&self) -> Micros {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Micros(u64::try_from(now.as_micros()).expect("five hundred thousand years"))
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        tokio::task::spawn_blocking(work).await.expect("a panic would have ended the process")
    }

    fn random(&self) -> u64 {
        retry::random()
    }
}

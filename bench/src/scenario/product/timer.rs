//! A precise timer. Tokio's timers would add up to a millisecond to each latency.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime,
};
use tokio::io::unix::AsyncFd;

use crate::scenario::product::store::Result;

pub(super) struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    #[expect(deprecated, reason = "its successor is unsafe, and an `OwnedFd` meets its condition")]
    pub(super) fn new() -> Result<Timer> {
        Ok(Timer(AsyncFd::new(timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?)?))
    }

    pub(super) async fn sleep_until(&self, due: Instant) -> Result<()> {
        loop {
            let rest = due.saturating_duration_since(Instant::now());
            if rest.is_zero() {
                return Ok(());
            }
            let (it_value, it_interval) = (rest.try_into()?, Duration::ZERO.try_into()?);
            let once = Itimerspec { it_value, it_interval };
            // This also resets the last expiration, which therefore needs no read.
            timerfd_settime(self.0.get_ref(), TimerfdTimerFlags::empty(), &once)?;
            self.0.readable().await?.clear_ready();
        }
    }
}

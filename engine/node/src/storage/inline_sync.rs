//! Decides whether a core may block until its log write is durable. Some disks are quick most of
//! the time and stall now and then, for example if their writes are rate-limited. Such a disk would
//! block everything that the core serves at each stall.

use std::time::{Duration, Instant};

/// The core may block only if the last batch took no longer than this.
const QUICK: Duration = Duration::from_millis(1);
/// A batch that takes this long is a stall: the core does not block for some time.
const STALL: Duration = Duration::from_millis(5);
/// The first and the longest such time. It doubles if another stall follows within the same time.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(64);

/// The recent behaviour of the disk.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct InlineSyncPolicy {
    was_quick: bool,
    /// When the core may block again after a stall, and the time from the stall to then.
    pause: Option<(Instant, Duration)>,
}

impl InlineSyncPolicy {
    /// Notes how long a batch took until it was durable.
    pub(crate) fn note(&mut self, took: Duration, now: Instant) {
        self.was_quick = took <= QUICK;
        if STALL <= took {
            let pause = match self.pause {
                Some((until, pause)) if now < until => pause,
                Some((until, pause)) if now < until + pause => PAUSE_MAX.min(2 * pause),
                Some(_) | None => PAUSE_MIN,
            };
            self.pause = Some((now + pause, pause));
        }
    }

    /// Whether the core may block for the next batch.
    pub(crate) fn allows(&self, now: Instant) -> bool {
        self.was_quick && self.pause.is_none_or(|(until, _)| until <= now)
    }
}

//! Finds the clients that have stopped reading. That matters only while they hold memory which
//! others need, or hold up a stop. Otherwise the longer write deadline applies.

use std::fmt::Debug;
use std::rc::Weak;
use std::time::{Duration, Instant};

use model::limits::READER_STALL_SECONDS;

use super::{Blocked, Link, Links};

/// The buffers behind a socket. A kernel's buffer has megabytes, and takes further bytes only when
/// a third of it is free. So for many seconds, only its level shows that a slow client reads.
pub(crate) trait SendBuffer: Debug {
    fn undelivered_bytes(&self) -> usize;
}

/// What a blocked connection looked like, and since when it has looked the same.
#[derive(Debug, Clone, Copy)]
pub(super) struct Standstill {
    seen: (Blocked, usize),
    since: Instant,
}

impl Link {
    pub(crate) fn set_send_buffer(&self, buffer: Weak<dyn SendBuffer>) {
        self.send_buffer.replace(Some(buffer));
    }

    /// Makes this the link of a stream that another link's connection carries.
    pub(crate) fn set_carrier(&self, carrier: &Link) {
        self.set_client(carrier.client());
        self.send_buffer.replace(carrier.send_buffer.borrow().clone());
    }

    pub(super) fn has_stalled(&self) -> bool {
        let timeout = Duration::from_secs(READER_STALL_SECONDS);
        self.standstill.get().is_some_and(|still| still.since + timeout <= self.now())
    }

    fn observe(&self, blocked: Blocked, now: Instant) -> Standstill {
        let buffer = self.send_buffer.borrow().as_ref().and_then(Weak::upgrade);
        let seen = (blocked, buffer.map_or(0, |buffer| buffer.undelivered_bytes()));
        let unchanged = self.standstill.get().filter(|still| still.seen == seen);
        unchanged.unwrap_or(Standstill { seen, since: now })
    }
}

impl Links {
    /// Checks the progress of the blocked connections that others wait for. Precedes each sweep.
    pub(crate) fn watch_readers(&self, now: Instant, is_stopping: bool) {
        let is_short = self.budget.is_short();
        for link in self.open.borrow().values() {
            let is_awaited = is_stopping || (is_short && link.holds_much());
            let blocked = link.blocked.get().filter(|_| is_awaited);
            link.standstill.set(blocked.map(|blocked| link.observe(blocked, now)));
        }
    }
}

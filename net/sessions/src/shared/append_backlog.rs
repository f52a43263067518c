//! Bounds the appends that a core has begun and not answered. A core works in order of arrival, so
//! every other request waits for them. The excess is refused before its body is parsed.
//!
//! Uploads do not count, since they slow down instead. Neither do the APIs whose requests take
//! several steps.

use std::cell::RefCell;

use http::Problem;
use model::error::Code;
use model::limits::shares::{Bound, Holder, Ledger};
use model::limits::{APPEND_EVENTS_ADMITTED, APPEND_EVENTS_MIN};

use crate::auth::Caller;
use crate::auth::callers::Reason;

/// The events of one core's appends in progress, by caller.
#[derive(Debug, Default)]
pub struct Backlog(RefCell<Ledger>);

/// An append's events, which count until this is dropped.
#[derive(Debug)]
pub struct Charge<'a> {
    backlog: &'a Backlog,
    holder: Holder,
    events: u64,
}

impl Backlog {
    /// Checks that the caller may begin another append.
    ///
    /// # Errors
    /// `EventStoreBackpressure`.
    #[inline]
    pub fn admit(&self, caller: &Caller) -> Result<(), Problem> {
        let has_room =
            self.0.borrow().has_room(caller.holder(), Bound::above(APPEND_EVENTS_ADMITTED));
        if has_room { Ok(()) } else { Err(refuse(caller)) }
    }

    /// Counts an admitted append, whose size is known by now.
    #[inline]
    pub fn charge(&self, caller: &Caller, events: usize) -> Charge<'_> {
        let (holder, events) = (caller.holder(), events.max(APPEND_EVENTS_MIN) as u64);
        self.0.borrow_mut().add(holder, events);
        Charge { backlog: self, holder, events }
    }
}

impl Drop for Charge<'_> {
    #[inline]
    fn drop(&mut self) {
        self.backlog.0.borrow_mut().remove(self.holder, self.events);
    }
}

#[cold]
fn refuse(caller: &Caller) -> Problem {
    caller.refused(Reason::Appends);
    Problem::because(Code::EventStoreBackpressure, "too many appends are in progress")
}

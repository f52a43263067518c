//! The retry of a stored append with `expected_seq`. Its own events have made the condition false.
//!
//! A replica of 0.7.0 refuses such an entry, so recognizing it must change nothing but the reply.
//! Unlike other retries, it renews no run, closes no session and starts no erasure.

use model::api::Appended;
use model::command::view::{AppendView, Kind};

use super::batch;
use crate::state::machine::{Applied, Machine};
use crate::state::session::{Attempt, Decision, Session};
use crate::state::sessions::Slot;

impl Machine {
    /// The receipts for a refused append, if all its events are stored and the first one has met
    /// the condition.
    #[cold]
    #[inline(never)]
    pub(super) fn recognize_conditional_retry(
        &self,
        slot: Slot,
        append: &AppendView<'_>,
    ) -> Option<Applied> {
        let (session, with) = (self.sessions.get(slot), append.with.unwrap_or_default());
        // A receipt would say that the session is closed.
        if with.closes && !session.closed {
            return None;
        }
        match &append.kind {
            Kind::One { expected_seq: Some(expected) } => {
                let attempt = Attempt::of(&append.events[0], None, with);
                let Ok(Decision::Deduped(seq)) = session.decide(&attempt) else { return None };
                let receipt = session.appended(seq, true);
                may_confirm(session, *expected, &[receipt])
                    .then_some(Applied::Appended(slot, receipt))
            }
            Kind::Batch(head) => {
                let expected = head.expected_seq?;
                let receipts = batch::stored(session, append, head, with)?;
                may_confirm(session, expected, &receipts)
                    .then_some(Applied::AppendedBatch(slot, receipts))
            }
            Kind::One { expected_seq: None } | Kind::Lines(_) | Kind::Stream(_) => None,
        }
    }
}

/// Whether the events follow the expected seq, and none is redacted. The retry of a redacted event
/// would have to start the erasure of its own entry.
fn may_confirm(session: &Session, expected: u64, receipts: &[Appended]) -> bool {
    receipts.first().is_some_and(|first| Some(first.seq.0) == expected.checked_add(1))
        && receipts.iter().all(|receipt| !session.redacted().contains(receipt.seq))
}

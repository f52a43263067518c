//! Requests that wait while their sessions move to a new group: from the proposal of a split
//! until the new group has a leader. That takes a few writes of the log. A node that is alone has
//! no other node to send them to.

use std::collections::VecDeque;

use model::error::Code;
use model::ids::{Duration, Instant, Now};
use model::limits::{ANSWER_SECONDS, REQUEST_BYTES_PER_SHARD};

use crate::shard::groups::group::{Read, Reserved};
use crate::shard::jobs::Next;
use crate::shard::{GroupSlot, Shard};

/// How long a request waits.
const WAIT_MAX: Duration = Duration::from_secs(ANSWER_SECONDS / 2);

/// The requests in the order of their arrival, and until when each waits. They count against the
/// bounds of proposals.
#[derive(Debug, Default)]
pub(crate) struct Held(VecDeque<(Instant, Read)>);

pub(super) fn reserved(request: &Read) -> Reserved {
    let bytes = match request {
        Read::Request(_, request) => request.bytes(),
        Read::Tail(..) | Read::Watch(..) => 0,
    };
    Reserved { bytes, growth: 0 }
}

impl Shard {
    /// Whether a command must wait. Behind the entry of a split it would not be carried out.
    pub(crate) fn holds_command(&self, slot: GroupSlot, session: &str) -> bool {
        let moves = || {
            let range = self.machine.splits.range(self.groups[slot].id);
            self.options.placement.group_after(session, range.doublings + 1) != range.group
        };
        self.splitting.campaigns_in(slot) || (self.splitting.is_proposed(slot) && moves())
    }

    pub(crate) fn hold(&mut self, request: Read, now: Now) {
        let reserved = reserved(&request);
        if self.proposals.has_place()
            && self.proposals.bytes + reserved.bytes <= REQUEST_BYTES_PER_SHARD
        {
            self.proposals.add(reserved);
            return self.waiting.held.0.push_back((now.monotonic + WAIT_MAX, request));
        }
        match request {
            Read::Request(ticket, _) => self.refuse(ticket, Code::EventStoreBackpressure),
            Read::Tail(..) | Read::Watch(..) => self.redirect(request, None),
        }
    }

    /// Carries out the requests that need not wait any more. `has_ended` is set if a split has
    /// ended in this turn.
    pub(crate) fn release_held(&mut self, has_ended: bool, now: Now) {
        let is_late = |(until, _): &(Instant, Read)| *until <= now.monotonic;
        if !has_ended && !self.waiting.held.0.front().is_some_and(is_late) {
            return;
        }
        for held in std::mem::take(&mut self.waiting.held.0) {
            let slot = self.home_of(&held.1);
            let waits = match &held.1 {
                Read::Request(_, request) if !request.is_read() => {
                    request.session().is_some_and(|id| self.holds_command(slot, id.as_str()))
                }
                Read::Request(..) | Read::Tail(..) | Read::Watch(..) => {
                    self.splitting.campaigns_in(slot)
                }
            };
            if waits && !is_late(&held) {
                self.waiting.held.0.push_back(held);
                continue;
            }
            self.proposals.release(reserved(&held.1));
            self.turn.next = Next::Again;
            if waits {
                self.redirect(held.1, None);
            } else {
                self.ask_again(slot, held.1, now);
            }
        }
    }
}

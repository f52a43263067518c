//! A raw tail: one session's events on a WebSocket of their own, each an object or, if the client
//! asked for more than one a frame, in arrays.

use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use http::TailClosed;
use http::ws::{CloseReason, End, Frame, Service};
use model::api::{GapReason, TailEnd};
use model::error::Code;
use model::ids::Seq;
use node::Tail;
use sessions::follow::{Deadlines, Ending, Follower, Next};
use sessions::meters::tenants::TenantMeters;
use sessions::{Client, View};

const EXPIRED: CloseReason = CloseReason { code: 4001, reason: "token_expired" };
const UNREADABLE: CloseReason = CloseReason { code: 1011, reason: "events_unreadable" };
const CLOSED: CloseReason = CloseReason { code: 1000, reason: Code::SessionClosed.name() };
const DELETED: CloseReason = CloseReason { code: 4004, reason: "session_deleted" };

/// The close code of a tail whose cursor no event follows; the reason says why.
const GAP: u16 = 4009;

/// A raw tail that the shard has opened.
#[derive(Debug)]
pub(crate) struct RawTail {
    follower: Follower,
    meters: Rc<TenantMeters>,
    /// The most events in a frame. With 1 a frame is the event itself, with more an array.
    batch_size: usize,
}

impl RawTail {
    /// `tail` is `None` if the session has no event after the cursor and will have none.
    pub(crate) fn new(
        client: &Client<'_>,
        tail: Option<Tail>,
        cursor: Seq,
        batch_size: u32,
    ) -> RawTail {
        let deadlines =
            Deadlines::of_socket(client.shared, &client.connection.link, client.caller.deadline());
        RawTail {
            follower: Follower::new(deadlines, tail, cursor, View::default()),
            meters: client.meters(),
            batch_size: batch_size as usize,
        }
    }
}

/// The close frame for each ending.
fn end(ending: Ending) -> End {
    let close_reason = match ending {
        Ending::Tail(TailEnd::TooSlow) => return End::TOO_SLOW,
        Ending::Tail(TailEnd::Unreadable) => UNREADABLE,
        Ending::Tail(TailEnd::SessionClosed) | Ending::Complete => CLOSED,
        Ending::Tail(TailEnd::SessionDeleted) => DELETED,
        Ending::Expired => EXPIRED,
        Ending::Suspended => return End::SUSPENDED,
        Ending::Tail(TailEnd::Lost) | Ending::Stopping => return End::RESTART,
    };
    End { why: ending.why(), close_reason }
}

/// How a client learns that its cursor is of no use: events alone have no place for that.
fn gap(reason: GapReason) -> End {
    End { why: TailClosed::Gap, close_reason: CloseReason { code: GAP, reason: reason.name() } }
}

impl Service for RawTail {
    fn poll_frame(&mut self, cx: &mut Context<'_>, frame: &mut Frame) -> Poll<Result<(), End>> {
        match ready!(self.follower.poll(cx)) {
            Next::Events => {
                let events = std::iter::from_fn(|| self.follower.take_event());
                frame.push_batch(self.batch_size, events.map(|event| event.json));
            }
            Next::Gap(it) => return Poll::Ready(Err(gap(it.reason))),
            Next::KeepAlive => {}
            Next::End(ending) => return Poll::Ready(Err(end(ending))),
        }
        Poll::Ready(Ok(()))
    }

    fn encoded(&mut self, bytes: u64) {
        self.follower.encoded(bytes);
    }

    fn written(&mut self) {
        self.follower.written();
    }

    fn next_look(&self) -> Option<Instant> {
        self.follower.deadlines.expires_at
    }

    fn ended(&self, why: TailClosed) {
        self.meters.tail_closed(why);
    }
}

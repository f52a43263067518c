//! The stream of one context on a WebSocket of its own: messages after a version, new messages, and
//! changes of the window.

use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::ws::{CloseReason, End, Frame, Service};
use http::{Link, TailClosed};
use model::context::Notice;
use model::limits::PING_SECONDS;
use sessions::Shared;

use crate::contexts::live::Live;
use crate::contexts::notice::ClientView;
use crate::contexts::sockets::Permit;

/// The context was deleted and cannot change any more: the client is not to reconnect.
const TOMBSTONED: CloseReason = CloseReason { code: 1000, reason: "tombstoned" };
const PING: &[u8] = b"{\"type\":\"ping\"}";

pub(crate) struct ContextStream {
    shared: Rc<Shared>,
    link: Rc<Link>,
    live: Live,
    view: ClientView,
    frames: VecDeque<Bytes>,
    ping_at: Instant,
    is_tombstoned: bool,
    _permit: Permit,
}

impl ContextStream {
    /// `view` is the state that the client knows.
    pub(super) fn new(
        shared: Rc<Shared>,
        link: Rc<Link>,
        live: Live,
        view: ClientView,
        permit: Permit,
    ) -> ContextStream {
        shared.meters.tail_opened(view.is_from_start());
        ContextStream {
            ping_at: link.now() + Duration::from_secs(PING_SECONDS),
            shared,
            link,
            live,
            view,
            frames: VecDeque::new(),
            is_tombstoned: false,
            _permit: permit,
        }
    }
}

impl Service for ContextStream {
    fn poll_frame(&mut self, cx: &mut Context<'_>, frame: &mut Frame) -> Poll<Result<(), End>> {
        loop {
            if let Some(text) = self.frames.pop_front() {
                frame.push(text);
                return Poll::Ready(Ok(()));
            }
            if self.is_tombstoned {
                let end = End { why: TailClosed::Client, close_reason: TOMBSTONED };
                return Poll::Ready(Err(end));
            }
            let now = self.link.now();
            if self.ping_at <= now {
                self.ping_at = now + Duration::from_secs(PING_SECONDS);
                frame.push(Bytes::from_static(PING));
                return Poll::Ready(Ok(()));
            }
            let Ok(notice) = ready!(self.live.poll(cx)) else {
                return Poll::Ready(Err(End::RESTART));
            };
            self.is_tombstoned = matches!(notice, Notice::Tombstoned(_));
            self.frames.extend(self.view.frames(&notice));
        }
    }

    fn next_look(&self) -> Option<Instant> {
        Some(self.ping_at)
    }

    fn ended(&self, why: TailClosed) {
        self.shared.meters.tail_closed(why);
    }
}

//! Buffers what a tail sends to a topic. An event that the socket's own principal appended is
//! delayed for a moment: the client appends over another connection, and the official client fails
//! if the event arrives before the response.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bstr::Finder;
use model::api::{Event, TailMessage};
use node::Tail;
use runtime::rt;
use sessions::Identity;
use sessions::follow::Source;
use sessions::json::JsonFields;

/// The delay of such an event.
const EVENT_DELAY: Duration = Duration::from_millis(10);

/// A tail, and what the topic has not taken from it yet.
pub(super) struct Inbox {
    tail: Tail,
    /// The actor whose live events are delayed, as JSON; `None` if clients are not authenticated.
    own: Option<Box<Finder<'static>>>,
    came: VecDeque<Came>,
    timer: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

struct Came {
    message: Option<TailMessage>,
    /// When the topic may take it, if not at once.
    due: Option<Instant>,
}

impl Inbox {
    /// `reader` is the principal that the tail was opened for.
    pub(super) fn new(tail: Tail, reader: &Identity) -> Inbox {
        let own = reader.is_proven.then(|| Box::new(Finder::new(&*reader.actor_json).into_owned()));
        Inbox { tail, own, came: VecDeque::new(), timer: None }
    }

    /// Whether the tail's last message has arrived.
    fn is_whole(&self) -> bool {
        let last = self.came.back().map(|came| &came.message);
        matches!(last, Some(None | Some(TailMessage::Closed(_))))
    }

    fn take(&mut self, message: Option<TailMessage>) {
        let Some(TailMessage::Events { mut events, replay: false }) = message else {
            return self.came.push_back(Came { message, due: None });
        };
        let own = events.iter().position(|event| self.is_own(event)).unwrap_or(events.len());
        let delayed = events.split_off(own);
        for (events, due) in [(events, None), (delayed, Some(Instant::now() + EVENT_DELAY))] {
            if !events.is_empty() {
                let message = Some(TailMessage::Events { events, replay: false });
                self.came.push_back(Came { message, due });
            }
        }
    }

    /// Whether the reader is the event's actor.
    fn is_own(&self, event: &Event) -> bool {
        // Most events are from other actors. A text search finds that faster than a parser.
        self.own.as_deref().is_some_and(|own| {
            let actor = || JsonFields::read(&event.json)?.actor.map(str::as_bytes);
            own.find(&event.json).is_some() && actor() == Some(own.needle())
        })
    }
}

impl Source for Inbox {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<TailMessage>> {
        if self.own.is_none() {
            return self.tail.poll_next(cx);
        }
        // All available messages are taken at once, so that each event's delay begins when it
        // arrives.
        while !self.is_whole() {
            let Poll::Ready(message) = self.tail.poll_next(cx) else { break };
            self.take(message);
        }
        let Some(first) = self.came.front() else { return Poll::Pending };
        let left = first.due.map(|due| due.saturating_duration_since(Instant::now()));
        if let Some(left) = left.filter(|left| !left.is_zero()) {
            ready!(self.timer.get_or_insert_with(|| Box::pin(rt::sleep(left))).as_mut().poll(cx));
        }
        self.timer = None;
        Poll::Ready(self.came.pop_front().and_then(|came| came.message))
    }

    fn credit(&mut self, bytes: u64) {
        self.tail.written(bytes);
    }
}

//! Changes of sessions, for all topics `lifecycle`, streams of changes and feeds of a node. One
//! watch per group serves them all. The watches are opened for the node's first listener and closed
//! after the last one, or when one of them may have missed a change. In that case all listeners
//! end, and their clients reconnect.
//!
//! A change passes from a core's `watches` through the node's `fanout` to the `listeners` of each
//! core that wants it.

mod audience;
mod fanout;
mod listeners;
pub(crate) mod payloads;
pub mod ready;
mod watches;

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::Link;
use http::link::Hold;
use metrics::{Counter, counter};
use model::api::{SessionChange, Watch};
use model::error::Code;
use model::metric::Metric;
use node::Gateway;
use runtime::rt;

use self::fanout::{Attempt, Fanout};
use self::listeners::{Listeners, Recipient};
use self::watches::{WatchEvent, Watches};

pub use audience::Audience;

/// What the cores of a node share to pass changes to each other. Cheap to clone.
#[derive(Debug, Clone)]
pub struct NodeChanges {
    pub(crate) changes: Arc<Fanout>,
    pub(crate) activity: Arc<Fanout>,
}

/// Changes of all sessions, for one core.
#[derive(Debug)]
pub struct Changes {
    gateway: Gateway,
    listeners: Rc<RefCell<Listeners>>,
}

/// Receives changes until it is dropped.
#[derive(Debug)]
pub struct Listener {
    listeners: Rc<RefCell<Listeners>>,
    number: u64,
}

/// A change as clients receive it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeMessage {
    pub kind: &'static str,
    /// The payload of the topic's message: an object with the change as its member `event`.
    pub payload: Bytes,
}

/// What a listener receives.
#[derive(Debug, PartialEq, Eq)]
pub enum Heard {
    Change(ChangeMessage),
    /// It may have missed a change: nothing follows.
    Lost,
}

/// The task of one core. It publishes the changes of the core's watches, and delivers the core's
/// mail.
struct Relay {
    gateway: Gateway,
    fanout: Arc<Fanout>,
    listeners: Rc<RefCell<Listeners>>,
    watches: Option<Watches>,
    crossings: Counter,
}

impl NodeChanges {
    pub fn new(cores: usize) -> NodeChanges {
        NodeChanges {
            changes: Arc::new(Fanout::new(Watch::Group, cores)),
            activity: Arc::new(Fanout::new(Watch::Activity, cores)),
        }
    }
}

impl Changes {
    /// Starts the task of this core. Every core must do so, since each watches some groups.
    pub(crate) fn start(gateway: &Gateway, fanout: &Arc<Fanout>) -> Changes {
        assert_eq!(fanout.cores(), gateway.cores(), "an attempt waits for each mailbox's core");
        let listeners = Rc::new(RefCell::new(Listeners::new(Arc::clone(fanout), gateway.core())));

        let core = gateway.core().to_string();
        let mut relay = Relay {
            gateway: gateway.clone(),
            fanout: Arc::clone(fanout),
            listeners: Rc::clone(&listeners),
            watches: None,
            crossings: counter!(Metric::CoreMessages.name(), "core" => core, "kind" => "client"),
        };
        rt::spawn_local(poll_fn(move |cx| {
            relay.turn(cx);
            Poll::Pending
        }));
        Changes { gateway: gateway.clone(), listeners }
    }

    /// Subscribes to the changes of some sessions, for a connection.
    pub fn listen(&self, audience: Audience, link: &Rc<Link>) -> Listener {
        let listener = self.add(Recipient::Client(audience));
        self.listeners.borrow_mut().charge_to(listener.number, Hold::new(link));
        listener
    }

    /// Has a part of the server hear each change, also of sessions that no client sees. It must not
    /// listen or stop listening meanwhile.
    pub fn tap(&self, hear: impl Fn(&SessionChange) + 'static) -> Listener {
        self.add(Recipient::Tap(Box::new(hear)))
    }

    fn add(&self, recipient: Recipient) -> Listener {
        let number = self.listeners.borrow_mut().add(recipient, self.gateway.doublings().ordered);
        Listener { listeners: Rc::clone(&self.listeners), number }
    }
}

impl Listener {
    /// Whether all changes from now on are received. If not, wakes the task once that is so.
    pub fn is_open(&self, cx: &Context<'_>) -> bool {
        self.listeners.borrow_mut().is_open(self.number, cx)
    }

    /// Why it cannot begin, or that it has missed a change.
    pub fn lost(&self) -> Option<Code> {
        self.listeners.borrow().lost(self.number)
    }

    pub fn poll_next(&self, cx: &Context<'_>) -> Poll<Heard> {
        self.listeners.borrow_mut().poll_next(self.number, cx)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.listeners.borrow_mut().remove(self.number);
    }
}

impl Relay {
    fn turn(&mut self, cx: &Context<'_>) {
        rt::give_way();
        self.take_mail(cx);

        while let Some(watches) = &mut self.watches
            && let Poll::Ready(event) = watches.poll_next(cx)
        {
            let attempt = watches.attempt;
            match event {
                WatchEvent::Opened => self.fanout.opened(attempt),
                WatchEvent::Change(change) => {
                    if self.fanout.publish(attempt, self.gateway.core(), *change) {
                        self.take_mail(cx);
                    }
                }
                WatchEvent::Ended(code) => {
                    self.watches = None;
                    self.fanout.ended(attempt, code, self.gateway.doublings().ordered);
                }
            }
        }
    }

    fn take_mail(&mut self, cx: &Context<'_>) {
        let mail = self.fanout.take(self.gateway.core(), cx.waker());
        self.crossings.increment(mail.crossings);
        self.listeners.borrow_mut().deliver(&mail);
        if !mail.has_news {
            return;
        }

        let attempt = self.fanout.attempt();
        if attempt.map(|it| it.number) != self.watches.as_ref().map(|it| it.attempt) {
            self.watches = attempt.map(|it| Watches::new(&self.gateway, self.fanout.watch, it));
        }
        if attempt.is_some_and(Attempt::is_open) {
            self.listeners.borrow_mut().open();
        }
    }
}

#[cfg(test)]
mod tests;

//! The listeners of one core, and the changes that each has not taken yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use http::link::Hold;
use model::api::SessionChange;
use model::error::Code;
use model::limits::LIFECYCLE_QUEUE_BYTES;

use super::audience::{Audience, Interest};
use super::fanout::{Fanout, Mail, Subscribed};
use super::payloads::payloads;
use super::{ChangeMessage, Heard};

#[derive(Debug)]
pub(super) struct Listeners {
    fanout: Arc<Fanout>,
    core: usize,
    /// Listeners that have missed nothing, by their numbers.
    queues: BTreeMap<u64, Queue>,
    /// The same listeners by what a change must have. The fanout has a route for each key.
    interested: BTreeMap<Interest, BTreeSet<u64>>,
    next: u64,
    /// Why the last listeners ended.
    loss: Option<Code>,
}

/// Who gets a listener's changes.
pub(super) enum Recipient {
    Client(Audience),
    /// A part of the server, which hears all changes at once, in place of the queue.
    Tap(Box<dyn Fn(&SessionChange)>),
}

#[derive(Debug)]
struct Queue {
    recipient: Recipient,
    /// The position of its first change among those for this core.
    position: u64,
    is_open: bool,
    payloads: VecDeque<ChangeMessage>,
    bytes: usize,
    /// Set if the changes wait for a connection.
    hold: Option<Hold>,
    waker: Option<Waker>,
}

impl Listeners {
    pub(super) fn new(fanout: Arc<Fanout>, core: usize) -> Listeners {
        assert!(core < fanout.cores(), "each core has a mailbox");
        Listeners {
            fanout,
            core,
            queues: BTreeMap::new(),
            interested: BTreeMap::new(),
            next: 0,
            loss: None,
        }
    }

    /// Adds a listener, and returns its number.
    pub(super) fn add(&mut self, recipient: Recipient, doublings: u8) -> u64 {
        let number = self.next;
        self.next += 1;
        if self.queues.is_empty() {
            self.loss = None;
        }

        let interests = recipient.interests();
        for interest in &interests {
            self.interested.entry(interest.clone()).or_default().insert(number);
        }
        let Subscribed { position, is_open } =
            self.fanout.subscribe(self.core, interests, doublings);

        let payloads = VecDeque::new();
        let queue =
            Queue { recipient, position, is_open, payloads, bytes: 0, hold: None, waker: None };
        self.queues.insert(number, queue);
        number
    }

    pub(super) fn charge_to(&mut self, number: u64, hold: Hold) {
        self.queues.get_mut(&number).expect("it was just added").hold = Some(hold);
    }

    pub(super) fn remove(&mut self, number: u64) {
        let Some(queue) = self.queues.remove(&number) else { return };
        let mut unwanted = Vec::new();
        for interest in queue.recipient.interests() {
            let Some(numbers) = self.interested.get_mut(&interest) else { continue };
            numbers.remove(&number);
            if numbers.is_empty() {
                self.interested.remove(&interest);
                unwanted.push(interest);
            }
        }
        self.fanout.unsubscribe(self.core, &unwanted);
    }

    pub(super) fn is_open(&mut self, number: u64, cx: &Context<'_>) -> bool {
        let Some(queue) = self.queues.get_mut(&number) else { return false };
        queue.waker = Some(cx.waker().clone());
        queue.is_open
    }

    pub(super) fn lost(&self, number: u64) -> Option<Code> {
        let is_lost = !self.queues.contains_key(&number);
        is_lost.then(|| self.loss.unwrap_or(Code::RaftUnavailable))
    }

    pub(super) fn poll_next(&mut self, number: u64, cx: &Context<'_>) -> Poll<Heard> {
        let Some(queue) = self.queues.get_mut(&number) else { return Poll::Ready(Heard::Lost) };
        let Some(message) = queue.payloads.pop_front() else {
            queue.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        queue.bytes -= message.payload.len();
        if let Some(hold) = &mut queue.hold {
            hold.release(message.payload.len() as u64);
        }
        Poll::Ready(Heard::Change(message))
    }

    /// Tells the listeners that all groups are watched.
    pub(super) fn open(&mut self) {
        for queue in self.queues.values_mut().filter(|queue| !queue.is_open) {
            queue.is_open = true;
            queue.wake();
        }
    }

    pub(super) fn deliver(&mut self, mail: &Mail) {
        if let Some(code) = mail.loss {
            self.end_all(code);
        }
        for (position, change) in (mail.position..).zip(&mail.changes) {
            self.deliver_change(position, change);
        }
    }

    /// Adds a change to the queues of the listeners that may get it. A listener whose queue is full
    /// loses its subscription.
    fn deliver_change(&mut self, position: u64, change: &SessionChange) {
        let interests = Interest::of(change);
        let found = interests.iter().filter_map(|interest| self.interested.get(interest));
        let found: Vec<u64> = found.flatten().copied().collect();

        let mut messages = None;
        for number in found {
            let queue = self.queues.get_mut(&number).expect("an interested listener has a queue");
            if position < queue.position {
                continue;
            }
            match &queue.recipient {
                Recipient::Tap(hear) => hear(change),
                Recipient::Client(audience) if audience.includes(change) => {
                    let messages = messages.get_or_insert_with(|| payloads(change));
                    if !queue.push(messages) {
                        self.remove(number);
                    }
                }
                Recipient::Client(_) => {}
            }
        }
    }

    fn end_all(&mut self, code: Code) {
        self.loss = Some(code);
        let interests: Vec<Interest> = std::mem::take(&mut self.interested).into_keys().collect();
        self.fanout.unsubscribe(self.core, &interests);
        for mut queue in std::mem::take(&mut self.queues).into_values() {
            queue.wake();
        }
    }
}

impl Recipient {
    fn interests(&self) -> Vec<Interest> {
        match self {
            Recipient::Client(audience) => audience.interests(),
            Recipient::Tap(_) => vec![Interest::Any],
        }
    }
}

impl fmt::Debug for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Recipient::Client(audience) => audience.fmt(f),
            Recipient::Tap(_) => f.write_str("Tap"),
        }
    }
}

impl Queue {
    /// Queues the messages of one change, and wakes the listener. Returns whether they fit.
    fn push(&mut self, messages: &[ChangeMessage]) -> bool {
        let bytes = messages.iter().map(|message| message.payload.len()).sum::<usize>();
        let shared = messages.first().map(|message| &message.payload);
        let fits = (self.bytes == 0 || self.bytes + bytes <= LIFECYCLE_QUEUE_BYTES)
            && self
                .hold
                .as_mut()
                .is_none_or(|hold| hold.try_add_shared(bytes as u64, shared).is_ok());
        if fits {
            self.bytes += bytes;
            self.payloads.extend(messages.iter().cloned());
        }
        self.wake();
        fits
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

//! Replies for the callers that wait for them, and tails' messages for their connections.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use model::api::{Reply, TailEnd, TailMessage};
use model::request::TailMemory;

/// Requests of one core that have no reply yet, by slot. A slot is reused only after its reply has
/// come, even if the caller is gone. So a late reply cannot reach another caller.
#[derive(Debug, Default)]
pub(crate) struct Pending(RefCell<Slots>);

#[derive(Debug, Default)]
struct Slots {
    slots: Vec<Slot>,
    free: Vec<u32>,
}

#[derive(Debug)]
enum Slot {
    Free,
    /// The caller waits, or will.
    Waiting(Option<Waker>),
    /// The caller is gone, and the reply is still to come.
    Abandoned,
    Answered(Reply),
}

impl Pending {
    /// Reserves a slot for a request.
    pub(crate) fn reserve(&self) -> u32 {
        let Slots { slots, free } = &mut *self.0.borrow_mut();
        let slot = free.pop().unwrap_or_else(|| {
            slots.push(Slot::Free);
            u32::try_from(slots.len() - 1).expect("outstanding requests are bounded")
        });
        assert!(matches!(slots[slot as usize], Slot::Free));
        slots[slot as usize] = Slot::Waiting(None);
        slot
    }

    pub(crate) fn answer(&self, slot: u32, reply: Reply) {
        let Slots { slots, free } = &mut *self.0.borrow_mut();
        match std::mem::replace(&mut slots[slot as usize], Slot::Free) {
            Slot::Waiting(waker) => {
                slots[slot as usize] = Slot::Answered(reply);
                if let Some(waker) = waker {
                    waker.wake();
                }
            }
            Slot::Abandoned => free.push(slot),
            Slot::Free | Slot::Answered(_) => panic!("a request is answered once"),
        }
    }

    /// Returns the reply once it is there, and frees the slot.
    pub(crate) fn poll_reply(&self, slot: u32, cx: &Context<'_>) -> Poll<Reply> {
        let Slots { slots, free } = &mut *self.0.borrow_mut();
        if let Slot::Waiting(waker) = &mut slots[slot as usize] {
            keep_waker(waker, cx);
            return Poll::Pending;
        }
        match std::mem::replace(&mut slots[slot as usize], Slot::Free) {
            Slot::Answered(reply) => {
                free.push(slot);
                Poll::Ready(reply)
            }
            Slot::Waiting(_) | Slot::Free | Slot::Abandoned => {
                panic!("only a slot with a caller is polled")
            }
        }
    }

    /// Notes that the caller of a slot is gone.
    pub(crate) fn abandon(&self, slot: u32) {
        let Slots { slots, free } = &mut *self.0.borrow_mut();
        match std::mem::replace(&mut slots[slot as usize], Slot::Free) {
            Slot::Waiting(_) => slots[slot as usize] = Slot::Abandoned,
            Slot::Answered(_) => free.push(slot),
            Slot::Free | Slot::Abandoned => panic!("only a slot with a caller is abandoned"),
        }
    }
}

fn keep_waker(kept: &mut Option<Waker>, cx: &Context<'_>) {
    if kept.as_ref().is_none_or(|kept| !kept.will_wake(cx.waker())) {
        *kept = Some(cx.waker().clone());
    }
}

/// Messages of one tail that its connection has not taken yet. Bounded by the tail's window, plus
/// the advance of a relayed replay and the messages that open and end the tail.
#[derive(Debug, Default)]
pub(crate) struct TailQueue(RefCell<TailState>);

#[derive(Debug, Default)]
struct TailState {
    messages: VecDeque<TailMessage>,
    waker: Option<Waker>,
    /// Whether the last message has been queued.
    ended: bool,
    /// Whether the serving side knows that the tail is over. It does not if the tail was cut on
    /// this side.
    released: bool,
    /// Set if the messages wait for a client.
    memory: Option<Box<dyn TailMemory>>,
}

impl TailQueue {
    /// Queues a message from the serving side. Messages after the last one are dropped.
    pub(crate) fn push(&self, message: TailMessage) {
        let state = &mut *self.0.borrow_mut();
        let is_last = matches!(
            message,
            TailMessage::Refused(_) | TailMessage::Closed(_) | TailMessage::Elsewhere { .. }
        ) || matches!(&message, TailMessage::Result(result) if result.tail_cursor.is_none());
        state.released |= is_last;
        if state.ended {
            return;
        }
        if state.memory.as_mut().is_none_or(|memory| memory.try_add_message(&message)) {
            state.add(message, is_last);
        } else {
            state.add(TailMessage::Closed(TailEnd::TooSlow), true);
        }
    }

    /// Counts the waiting messages, and all later ones. The tail ends at one that does not fit.
    pub(crate) fn charge_to(&self, mut memory: Box<dyn TailMemory>) {
        let state = &mut *self.0.borrow_mut();
        if let Some(index) = state.messages.iter().position(|it| !memory.try_add_message(it)) {
            state.messages.truncate(index);
            state.add(TailMessage::Closed(TailEnd::TooSlow), true);
        }
        state.memory = Some(memory);
    }

    /// Releases the memory of bytes that were written.
    pub(crate) fn written(&self, bytes: u64) {
        if let Some(memory) = &mut self.0.borrow_mut().memory {
            memory.release_bytes(bytes);
        }
    }

    /// Ends the tail from this side, after the messages that wait.
    pub(crate) fn end(&self) {
        let state = &mut *self.0.borrow_mut();
        if !state.ended {
            state.add(TailMessage::Closed(TailEnd::Lost), true);
        }
    }

    /// Ends the tail and drops the messages that wait: after a gap nothing may follow.
    pub(crate) fn cut(&self) {
        self.0.borrow_mut().messages.clear();
        self.end();
    }

    /// Notes that the serving side was informed of the tail's end, or never knew the tail. Returns
    /// whether that is new, since it is informed only once.
    pub(crate) fn release(&self) -> bool {
        !std::mem::replace(&mut self.0.borrow_mut().released, true)
    }

    /// The next message; `None` after the last one.
    pub(crate) fn poll_next(&self, cx: &Context<'_>) -> Poll<Option<TailMessage>> {
        let state = &mut *self.0.borrow_mut();
        if let Some(message) = state.messages.pop_front() {
            return Poll::Ready(Some(message));
        }
        if state.ended {
            return Poll::Ready(None);
        }
        keep_waker(&mut state.waker, cx);
        Poll::Pending
    }

    pub(crate) fn ended(&self) -> bool {
        self.0.borrow().ended
    }
}

impl TailState {
    fn add(&mut self, message: TailMessage, is_last: bool) {
        self.ended = is_last;
        self.messages.push_back(message);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// Tasks that wait for an event. A waiter removes its waker when it stops waiting, so one task
/// may wait any number of times.
#[derive(Debug, Default)]
pub(crate) struct Waiters(RefCell<Places>);

#[derive(Debug, Default)]
struct Places {
    wakers: Vec<Option<Waker>>,
    free: Vec<usize>,
}

impl Waiters {
    /// Stores a waker until [`Waiters::forget`]. Returns the place to pass to it.
    pub(crate) fn keep(&self, place: Option<usize>, waker: &Waker) -> usize {
        let Places { wakers, free } = &mut *self.0.borrow_mut();
        let place = place.or_else(|| free.pop()).unwrap_or_else(|| {
            wakers.push(None);
            wakers.len() - 1
        });
        wakers[place] = Some(waker.clone());
        place
    }

    /// Drops a waker and frees its place.
    pub(crate) fn forget(&self, place: usize) {
        let Places { wakers, free } = &mut *self.0.borrow_mut();
        wakers[place] = None;
        free.push(place);
    }

    pub(crate) fn len(&self) -> usize {
        let Places { wakers, free } = &*self.0.borrow();
        wakers.len() - free.len()
    }

    pub(crate) fn wake_all(&self) {
        for waker in self.0.borrow_mut().wakers.iter_mut().filter_map(Option::take) {
            waker.wake();
        }
    }
}

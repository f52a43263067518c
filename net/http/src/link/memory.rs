//! A core's budget for the responses and tails that its clients have not received yet.
//!
//! * Each connection may hold [`RESPONSE_BYTES_SMALL`] without a charge. A [`Hold`] charges further
//!   bytes to the connection's owner, whose share [`model::limits::shares`] limits.
//! * Nothing waits for the budget. A read that does not fit is refused, and a tail ends.
//! * A write's response is charged even beyond the budget, since the write has happened. While that
//!   overdraws the budget, its tenant's writes are refused before they begin, except appends.
//! * Readers of one event share its bytes, and so share one charge.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use model::api::TailMessage;
use model::error::Refusal;
use model::limits::shares::{Bound, Holder, Ledger};
use model::limits::{PAGE_BYTES_MAX, RESPONSE_BYTES_SMALL};
use model::request::{ReplyMemory, TailMemory};

use super::{Link, Links};

const SMALL: u64 = RESPONSE_BYTES_SMALL as u64;

/// What a connection's present request does, which decides when it may be refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Read,
    /// A write whose response is small.
    Append,
    /// A write whose response may be large, such as a session with its metadata.
    Change,
}

#[derive(Debug, Default)]
pub(super) struct Budget {
    ledger: RefCell<Ledger>,
    /// The newest charge for shared bytes. A shard sends an event to all its tails in a row.
    last_shared: RefCell<Weak<Charge>>,
    /// Refusals that the metrics lack.
    refusals: Cell<u64>,
}

#[derive(Debug)]
struct Charge {
    budget: Rc<Budget>,
    holder: Holder,
    bytes: u64,
    /// Identifies shared bytes by their address, which is not reused while they are kept.
    shared: Option<Bytes>,
}

/// Bytes that wait for a connection, until they are released or this is dropped.
#[derive(Debug)]
pub struct Hold {
    link: Rc<Link>,
    added: u64,
    released: u64,
    /// Each charge lasts until `released` reaches its number.
    charges: VecDeque<(u64, Rc<Charge>)>,
}

impl Budget {
    /// Whether readers that make no progress must give their memory back.
    pub(super) fn is_short(&self) -> bool {
        self.bytes() > Bound::RESPONSES.common / 2
    }

    fn bytes(&self) -> u64 {
        self.ledger.borrow().share(Holder::default(), 0).all
    }

    /// The most that a caller may add, if it adds about `bytes`.
    fn free_bytes(&self, holder: Holder, bytes: u64) -> u64 {
        let share = self.ledger.borrow().share(holder, bytes);
        Bound::RESPONSES.ceiling(share).saturating_sub(share.all - bytes)
    }

    fn shared_charge(&self, shared: &Bytes, bytes: u64) -> Option<Rc<Charge>> {
        let charge = self.last_shared.borrow().upgrade()?;
        let is_same = charge.shared.as_ref()?.as_ptr() == shared.as_ptr();
        (is_same && bytes <= charge.bytes).then_some(charge)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.ledger.borrow_mut().remove(self.holder, self.bytes);
    }
}

impl Hold {
    pub fn new(link: &Rc<Link>) -> Hold {
        Hold { link: Rc::clone(link), added: 0, released: 0, charges: VecDeque::new() }
    }

    pub fn link(&self) -> &Rc<Link> {
        &self.link
    }

    pub fn bytes(&self) -> u64 {
        self.added - self.released
    }

    /// Adds bytes if they fit.
    ///
    /// # Errors
    /// `EventStoreBackpressure`.
    #[inline]
    pub fn try_add(&mut self, bytes: u64) -> Result<(), Refusal> {
        self.try_add_shared(bytes, None)
    }

    /// The same for bytes that other connections may hold too. `shared` is their first buffer.
    ///
    /// # Errors
    /// `EventStoreBackpressure`.
    #[inline]
    pub fn try_add_shared(&mut self, bytes: u64, shared: Option<&Bytes>) -> Result<(), Refusal> {
        if !self.is_free(bytes) {
            let charge = self.try_charge(bytes, shared)?;
            self.charges.push_back((self.added + bytes, charge));
        }
        self.count(bytes);
        Ok(())
    }

    /// Adds bytes that another hold has just released, even beyond the budget.
    pub fn add(&mut self, bytes: u64) {
        if !self.is_free(bytes) {
            let charge = self.charge(bytes, None);
            self.charges.push_back((self.added + bytes, charge));
        }
        self.count(bytes);
    }

    /// Releases the oldest bytes.
    #[inline]
    pub fn release(&mut self, bytes: u64) {
        let bytes = bytes.min(self.bytes());
        self.released += bytes;
        self.link.held_bytes.set(self.link.held_bytes.get() - bytes);
        while self.charges.front().is_some_and(|(end, _)| *end <= self.released) {
            self.charges.pop_front();
        }
    }

    pub fn release_all(&mut self) {
        self.release(self.bytes());
    }

    #[inline]
    fn is_free(&self, bytes: u64) -> bool {
        bytes == 0 || self.link.held_bytes.get() + bytes <= SMALL
    }

    #[inline]
    fn count(&mut self, bytes: u64) {
        self.added += bytes;
        self.link.held_bytes.set(self.link.held_bytes.get() + bytes);
    }

    #[cold]
    fn try_charge(&self, bytes: u64, shared: Option<&Bytes>) -> Result<Rc<Charge>, Refusal> {
        let (link, budget) = (&self.link, &self.link.budget);
        if let Some(charge) = shared.and_then(|shared| budget.shared_charge(shared, bytes)) {
            return Ok(charge);
        }
        if link.purpose.get() == Purpose::Read && bytes > budget.free_bytes(link.holder(), bytes) {
            link.count_refusal();
            return Err(ReplyMemory::refusal());
        }
        Ok(self.charge(bytes, shared))
    }

    fn charge(&self, bytes: u64, shared: Option<&Bytes>) -> Rc<Charge> {
        let (budget, holder) = (&self.link.budget, self.link.holder());
        budget.ledger.borrow_mut().add(holder, bytes);
        let charge = Charge { budget: Rc::clone(budget), holder, bytes, shared: shared.cloned() };
        let charge = Rc::new(charge);
        if shared.is_some() {
            budget.last_shared.replace(Rc::downgrade(&charge));
        }
        charge
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.release_all();
    }
}

impl TailMemory for Hold {
    fn try_add_message(&mut self, message: &TailMessage) -> bool {
        let shared = match message {
            TailMessage::Events { events, .. } => events.first().map(|event| &event.json),
            _ => None,
        };
        self.try_add_shared(message.window_bytes(), shared).is_ok()
    }

    fn release_bytes(&mut self, bytes: u64) {
        self.release(bytes);
    }
}

impl Link {
    /// Says what the present request does. Until then it counts as an append.
    #[inline]
    pub fn set_purpose(&self, purpose: Purpose) {
        self.purpose.set(purpose);
    }

    /// What a shard may build for the present request; `None` if that is a write.
    pub fn reply_memory(&self) -> Option<ReplyMemory> {
        if self.purpose.get() != Purpose::Read {
            return None;
        }
        let holder = self.holder();
        Some(ReplyMemory::new(holder, self.budget.free_bytes(holder, PAGE_BYTES_MAX as u64)))
    }

    /// Refuses a [change](Purpose::Change) while its tenant's responses overdraw the budget.
    ///
    /// # Errors
    /// `EventStoreBackpressure`.
    #[inline]
    pub fn admit_change(&self) -> Result<(), Refusal> {
        if self.purpose.get() != Purpose::Change {
            return Ok(());
        }
        let share = self.budget.ledger.borrow().share(self.holder(), 0);
        if share.all > Bound::RESPONSES.capacity() && share.tenant > Bound::RESPONSES.common {
            self.count_refusal();
            return Err(ReplyMemory::refusal());
        }
        Ok(())
    }

    /// Counts a request or a tail for which the budget was too small.
    #[cold]
    pub fn count_refusal(&self) {
        self.budget.refusals.update(|count| count + 1);
        if let Some(owner) = &*self.owner.borrow() {
            Rc::clone(owner).refused_response();
        }
    }

    pub(super) fn holds_much(&self) -> bool {
        self.held_bytes.get() > SMALL
    }

    fn holder(&self) -> Holder {
        self.owner.borrow().as_ref().map(|owner| owner.holder()).unwrap_or_default()
    }
}

impl Links {
    /// The bytes that are charged to the budget.
    pub(crate) fn charged_bytes(&self) -> u64 {
        self.budget.bytes()
    }

    /// The refusals since the last call.
    pub(crate) fn take_refusals(&self) -> u64 {
        self.budget.refusals.take()
    }
}

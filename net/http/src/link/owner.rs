//! The caller to whom a connection is charged: the sender of its last authenticated request.

use std::fmt::Debug;
use std::rc::Rc;
use std::time::{Duration, Instant};

use model::error::Code;
use model::limits::shares::Holder;

use super::{Link, Links};
use crate::problem::{Challenge, Problem};

/// How long a client may take to send a token while the reserve of connections is in use.
pub(super) const TOKEN_WAIT: Duration = Duration::from_secs(3);

pub trait Owner: Debug {
    /// One of its connections has closed, or has another owner.
    fn release(self: Rc<Self>);

    /// Counts bytes of a body.
    fn transferred(self: Rc<Self>, bytes: u64);

    fn denial(&self) -> Option<Denial>;

    fn holder(&self) -> Holder;

    /// Counts a refusal at the budget for responses.
    fn refused_response(self: Rc<Self>);
}

/// An operator's order against a caller with a valid token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    Suspended,
    /// Acts like an expiry, so that the client gets a new token.
    Revoked,
}

impl From<Denial> for Problem {
    fn from(denial: Denial) -> Problem {
        match denial {
            Denial::Suspended => Code::CallerSuspended.into(),
            Denial::Revoked => Challenge::Invalid("The token was revoked".into()).into(),
        }
    }
}

/// Why a connection closes after its present response. A revocation ends only its streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dismissal {
    Refused,
    Anonymous,
    Denied(Denial),
    /// A newer connection needs its place.
    Displaced,
}

impl Link {
    pub fn has_owner(&self) -> bool {
        self.owner.borrow().is_some()
    }

    #[inline]
    pub fn is_owned_by(&self, owner: &impl Owner) -> bool {
        self.owner.borrow().as_ref().is_some_and(|it| std::ptr::addr_eq(Rc::as_ptr(it), owner))
    }

    pub fn set_owner(&self, owner: Option<Rc<dyn Owner>>) {
        // The users of a proxy share its connections, and must not inherit a suspension.
        self.dismissal.set(None);
        self.anonymous_since.set(None);
        if let Some(former) = self.owner.replace(owner) {
            former.release();
        }
    }

    /// A client has connected.
    pub(crate) fn await_token(&self, now: Instant) {
        self.anonymous_since.set(Some(now));
    }

    /// Whether the connection must make room, because its client has sent no token in time.
    #[inline]
    pub(crate) fn lacks_token(&self) -> bool {
        self.dismissal.get() == Some(Dismissal::Anonymous)
    }

    /// Charges bytes of a body to the owner.
    #[inline]
    pub fn transferred(&self, bytes: u64) {
        if let Some(owner) = &*self.owner.borrow() {
            Rc::clone(owner).transferred(bytes);
        }
    }

    /// Closes the connection after its present response, even if the client keeps it open.
    pub(crate) fn dismiss(&self) {
        self.dismissal.set(Some(Dismissal::Refused));
        self.poke();
    }

    #[inline]
    pub(crate) fn is_dismissed(&self) -> bool {
        !matches!(self.dismissal.get(), None | Some(Dismissal::Denied(Denial::Revoked)))
    }

    /// The order against its owner that ends a stream.
    #[inline]
    pub fn denial(&self) -> Option<Denial> {
        if let Some(Dismissal::Denied(denial)) = self.dismissal.get() { Some(denial) } else { None }
    }
}

impl Links {
    /// Ends the connections without a token, which no caller's share limits.
    pub(crate) fn dismiss_anonymous(&self, now: Instant) {
        for link in self.open.borrow().values() {
            if link.anonymous_since.get().is_some_and(|since| since + TOKEN_WAIT <= now) {
                link.dismissal.set(Some(Dismissal::Anonymous));
                link.poke();
            }
        }
    }

    /// Ends the streams of owners that are suspended, or whose tokens are revoked.
    pub fn dismiss_denied(&self) {
        for link in self.open.borrow().values() {
            if let Some(denial) = link.owner.borrow().as_ref().and_then(|owner| owner.denial()) {
                link.dismissal.set(Some(Dismissal::Denied(denial)));
                link.poke();
            }
        }
    }
}

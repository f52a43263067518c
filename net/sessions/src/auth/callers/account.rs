//! Admits and counts the requests of one token on one core.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::Instant;

use http::link::{Denial, Owner};
use http::server::{Listener, Server};
use http::{Connection, Link, Problem};
use metrics::counter;
use model::command::Principal;
use model::config::{USER_BYTES_PER_SECOND, USER_REQUESTS_PER_SECOND};
use model::error::{Code, Refusal};
use model::ids::{Micros, ShardId};
use model::intent::CallerName;
use model::limits::shares::{Bound, Holder};
use model::limits::{LISTS_ADMITTED, TAILS_ADMITTED};
use model::metric::Metric;
use runtime::rt;

use super::counts::{Counts, Reason};
use super::rates::Rate;
use super::{CoreCallers, Credential, lock};

pub struct Account {
    core: Rc<CoreCallers>,
    /// The principal and its tenant.
    names: [CallerName; 2],
    pub(in crate::auth) origin: Origin,
    holder: Holder,
    rate: Option<Rate>,
    /// A revision of the restrictions that does not name this caller.
    cleared_at: Cell<u64>,
    /// `Some` while the account is among the core's unreported ones.
    unreported: RefCell<Option<Counts>>,
}

/// Where a token comes from, which decides the orders that apply to it.
#[derive(Debug)]
pub(in crate::auth) enum Origin {
    Backend {
        credential: Credential,
        expires_at: Micros,
    },
    /// A service requested it. Orders against that service include it.
    RequestedBy(Credential),
    Other,
}

/// A bound that all cores of a node share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pool {
    Tails(ShardId),
    Lists,
}

/// A tail or a list that counts for its caller until this is dropped.
#[derive(Debug)]
pub struct Permit {
    account: Rc<Account>,
    pool: Pool,
}

impl Account {
    pub(in crate::auth) fn new(core: &Rc<CoreCallers>, principal: &Principal) -> Account {
        let rate = core.node.rates.of(principal);
        Account { rate, ..Account::without_rate(core, principal) }
    }

    pub(in crate::auth) fn without_rate(core: &Rc<CoreCallers>, principal: &Principal) -> Account {
        Account {
            core: Rc::clone(core),
            names: CallerName::of(principal),
            origin: Origin::Other,
            holder: Holder::of(principal),
            rate: None,
            cleared_at: Cell::new(0),
            unreported: RefCell::default(),
        }
    }

    /// Admits a request, and charges its connection to this caller.
    #[inline]
    pub(crate) fn admit(self: &Rc<Self>, connection: &Connection) -> Result<(), Problem> {
        self.count(|counts| counts.requests += 1);
        if let Some(denial) = self.denial() {
            if denial == Denial::Suspended || connection.level_in_reserve().is_some() {
                connection.dismiss();
            }
            self.refused(match denial {
                Denial::Suspended => Reason::Suspended,
                Denial::Revoked => Reason::Revoked,
            });
            return Err(denial.into());
        }
        if !connection.link.is_owned_by(&**self) {
            self.take_connection(connection)?;
        }
        let Some(rate) = &self.rate else { return Ok(()) };
        rate.take_request(rt::poll_began()).map_err(|reason| self.rate_refusal(reason).into())
    }

    #[inline]
    pub(in crate::auth) fn exceeds_bytes(&self) -> bool {
        self.rate.as_ref().is_some_and(|rate| rate.exceeds_bytes(rt::poll_began()))
    }

    pub(in crate::auth) fn hold(self: &Rc<Self>, pool: Pool) -> Result<Permit, Refusal> {
        let (common, reason) = match pool {
            Pool::Tails(_) => (TAILS_ADMITTED, Reason::Tails),
            Pool::Lists => (LISTS_ADMITTED, Reason::Lists),
        };
        let bound = Bound::above(common);
        if !lock(&self.core.node.pools).entry(pool).or_default().try_add(self.holder, bound) {
            self.refused(reason);
            let message = format!("The node has no room for more {} of this caller", reason.name());
            return Err(Refusal { message: message.into(), ..Code::EventStoreBackpressure.into() });
        }
        self.count_held(pool, 1);
        Ok(Permit { account: Rc::clone(self), pool })
    }

    #[cold]
    pub(in crate::auth) fn refused(self: &Rc<Self>, reason: Reason) {
        self.count(|counts| *counts.refusals.entry(reason).or_default() += 1);
    }

    /// Moves the counts to the node's table and metrics.
    pub(super) fn report(&self, now: Instant) {
        let counts = self.unreported.take().expect("an account is queued with its counts");
        for (reason, count) in &counts.refusals {
            let (name, tenant) = (Metric::CallerRefusals.name(), &*self.names[0].tenant_id);
            counter!(name, "tenant_id" => tenant.to_owned(), "reason" => reason.name())
                .increment(*count);
        }
        if let Origin::Backend { credential, expires_at } = &self.origin
            && 0 < counts.requests
        {
            self.core.node.note_backend(credential, *expires_at);
        }
        lock(&self.core.node.table).add(&self.names, &counts, now);
    }

    fn take_connection(self: &Rc<Self>, connection: &Connection) -> Result<(), Refusal> {
        let Connection { server, link, carrier, .. } = connection;
        if let Some(level) = connection.level_in_reserve() {
            let mut share = self.core.node.connections.share(self.holder);
            // Connections without a token are not in the ledger, and count as those of others.
            share.all = share.all.max(level);
            if server.connections.ceiling(share) < level {
                connection.dismiss();
                server.meters.refused.increment(1);
                self.refused(Reason::Connections);
                return Err(Server::full(Listener::Public));
            }
        }
        self.own(link);
        if let Some(carrier) = carrier.as_ref().filter(|carrier| !carrier.has_owner()) {
            self.own(carrier);
        }
        Ok(())
    }

    fn own(self: &Rc<Self>, link: &Link) {
        self.core.connections.count(self.holder, 1);
        self.count(|counts| counts.connections += 1);
        link.set_owner(Some(Rc::<Account>::clone(self)));
    }

    #[cold]
    fn rate_refusal(self: &Rc<Self>, reason: Reason) -> Refusal {
        self.refused(reason);
        let setting = match reason {
            Reason::UserRequests => USER_REQUESTS_PER_SECOND.name,
            Reason::UserBytes => USER_BYTES_PER_SECOND.name,
            _ => return Code::TenantRateLimited.into(),
        };
        Refusal::because(Code::UserRateLimited, setting)
    }

    fn count_held(self: &Rc<Self>, pool: Pool, change: i64) {
        self.count(|counts| match pool {
            Pool::Tails(_) => counts.tails += change,
            Pool::Lists => counts.lists += change,
        });
    }

    #[inline]
    fn count(self: &Rc<Self>, change: impl FnOnce(&mut Counts)) {
        change(self.unreported.borrow_mut().get_or_insert_with(|| {
            self.core.unreported.borrow_mut().push(Rc::clone(self));
            Counts::default()
        }));
    }
}

impl Owner for Account {
    fn release(self: Rc<Self>) {
        self.core.connections.count(self.holder, -1);
        self.count(|counts| counts.connections -= 1);
    }

    fn transferred(self: Rc<Self>, bytes: u64) {
        self.count(|counts| counts.bytes += bytes);
        if let Some(rate) = &self.rate {
            rate.take_bytes(bytes, rt::poll_began());
        }
    }

    #[inline]
    fn denial(&self) -> Option<Denial> {
        let node = &self.core.node;
        let revision = node.revision();
        if self.cleared_at.get() == revision {
            return None;
        }
        let of_origin = match &self.origin {
            Origin::Backend { credential, .. } | Origin::RequestedBy(credential) => {
                node.denial(credential)
            }
            Origin::Other => None,
        };
        let denial =
            of_origin.or_else(|| node.is_suspended(&self.names).then_some(Denial::Suspended));
        if denial.is_none() {
            self.cleared_at.set(revision);
        }
        denial
    }

    fn holder(&self) -> Holder {
        self.holder
    }

    fn refused_response(self: Rc<Self>) {
        self.refused(Reason::Responses);
    }
}

/// Omits the core, which refers back to its accounts.
impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Account({})", self.names[0])
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Permit { account, pool } = self;
        lock(&account.core.node.pools).entry(*pool).or_default().remove(account.holder, 1);
        account.count_held(*pool, -1);
    }
}

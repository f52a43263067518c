//! Keeps callers from harming each other, and shows them to operators.
//!
//! [`Callers`] belongs to the node, [`CoreCallers`] to a core, and an [`Account`] to a token on a
//! core. A request writes only to its account, unless a rate limit applies (`rates`). Twice a
//! second, each core adds its accounts' counts to the node's `table`. [`model::limits::shares`]
//! decides who is refused at a shared bound.

mod account;
mod connections;
mod counts;
mod credential;
mod expiring;
mod postdated;
mod rates;
mod table;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use http::link::Denial;
use http::server::Server;
use model::config::RateSettings;
use model::error::{Code, Refusal};
use model::ids::Micros;
use model::intent::{CallerAction, CallerName, Intent, Restrictions};
use model::limits::shares::Ledger;
use runtime::rt;
use serde_json::{Value, json};

use self::connections::{CoreLedger, Ledgers};
use self::expiring::Expiring;
use self::postdated::Postdated;
use self::rates::Rates;
use self::table::Table;
use crate::notices::Notices;
use crate::system;

pub(super) use account::Origin;
pub use account::{Account, Permit, Pool};
pub use counts::Reason;
pub use credential::Credential;

/// Between two reports of a core. The streams of a suspended caller last at most this long.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a request waits for a starting node to read the operators' commands.
const ORDERS_WAIT: Duration = Duration::from_secs(2);
const ORDERS_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Accounts that a core reports before other tasks run.
const ACCOUNTS_PER_TURN: usize = 128;

/// The callers of a node.
#[derive(Debug)]
pub struct Callers {
    rates: Rates,
    connections: Ledgers,
    pools: Mutex<BTreeMap<Pool, Ledger>>,
    restrictions: Mutex<Arc<Restrictions>>,
    /// The last of the operators' commands that `restrictions` includes.
    revision: AtomicU64,
    has_orders: AtomicBool,
    /// Whether the node runs on a copy, and has yet to merge the orders that its archive has.
    awaits_archive: AtomicBool,
    expiring: Mutex<Expiring>,
    expiry_notices: Notices,
    postdated: Mutex<Postdated>,
    postdated_notices: Notices,
    table: Mutex<Table>,
    notices: Notices,
}

/// The callers of a core.
#[derive(Debug)]
pub struct CoreCallers {
    pub node: Arc<Callers>,
    connections: Arc<CoreLedger>,
    /// The accounts whose counts the node's table lacks, each once.
    unreported: RefCell<Vec<Rc<Account>>>,
}

impl Callers {
    pub(super) fn new(rates: RateSettings) -> Callers {
        Callers {
            rates: Rates::new(rates),
            connections: Ledgers::default(),
            pools: Mutex::default(),
            restrictions: Mutex::default(),
            revision: AtomicU64::new(0),
            has_orders: AtomicBool::new(false),
            awaits_archive: AtomicBool::new(false),
            expiring: Mutex::default(),
            expiry_notices: Notices::default(),
            postdated: Mutex::default(),
            postdated_notices: Notices::default(),
            table: Mutex::default(),
            notices: Notices::default(),
        }
    }

    /// The warning that the node refuses clients.
    pub fn notices(&self) -> Notices {
        self.notices.clone()
    }

    /// The warning that backends need new tokens.
    pub fn expiry_notices(&self) -> Notices {
        self.expiry_notices.clone()
    }

    /// The warning that backends use tokens from the future.
    pub fn postdated_notices(&self) -> Notices {
        self.postdated_notices.clone()
    }

    /// Applies the operators' suspensions and revocations, unless newer ones are known.
    pub fn apply(&self, intent: &Intent) {
        let mut restrictions = lock(&self.restrictions);
        if self.revision.fetch_max(intent.seq().0, Ordering::AcqRel) < intent.seq().0 {
            *restrictions = Arc::clone(intent.restrictions());
        }
    }

    /// Notes that the node has applied all commands of its cache or of the cluster.
    pub fn confirm_orders(&self) {
        self.has_orders.store(true, Ordering::Release);
    }

    /// Whether the node has applied those commands.
    pub fn has_orders(&self) -> bool {
        self.has_orders.load(Ordering::Acquire)
    }

    /// Says whether the node's archive may have orders that its log lacks.
    pub fn set_awaits_archive(&self, awaits_archive: bool) {
        self.awaits_archive.store(awaits_archive, Ordering::Release);
    }

    pub(super) fn awaits_archive(&self) -> bool {
        self.awaits_archive.load(Ordering::Acquire)
    }

    /// Waits briefly until the node can tell which tokens are revoked.
    ///
    /// # Errors
    /// `IssuerUnavailable`: the cluster is the issuer of these tokens.
    pub async fn await_orders(&self) -> Result<(), Refusal> {
        let began = Instant::now();
        while !self.has_orders() || self.awaits_archive() {
            if ORDERS_WAIT <= began.elapsed() {
                let message = "The node has not read the cluster's revocations yet".into();
                return Err(Refusal { message, ..Code::IssuerUnavailable.into() });
            }
            rt::sleep(ORDERS_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Changes whenever the restrictions may have changed.
    #[inline]
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    pub fn restrictions(&self) -> Arc<Restrictions> {
        Arc::clone(&lock(&self.restrictions))
    }

    /// Whether any of the names is suspended.
    pub fn is_suspended(&self, names: &[CallerName]) -> bool {
        let restrictions = lock(&self.restrictions);
        names.iter().any(|name| restrictions.callers(CallerAction::Suspend).contains_key(name))
    }

    /// The order against a token, its principal or its tenant.
    pub fn denial(&self, Credential { name, issued_at }: &Credential) -> Option<Denial> {
        let before = self.revoked_before(name);
        if issued_at.zip(before).is_some_and(|(issued_at, before)| issued_at < before) {
            return Some(Denial::Revoked);
        }
        let tenant = CallerName { principal: None, ..name.clone() };
        self.is_suspended(&[name.clone(), tenant]).then_some(Denial::Suspended)
    }

    /// Whether this node remembers a request of the caller.
    pub fn has_seen(&self, name: &CallerName) -> bool {
        lock(&self.table).contains(name)
    }

    pub fn suspensions(&self) -> Value {
        self.restrictions().callers(CallerAction::Suspend).keys().map(CallerName::to_json).collect()
    }

    /// Notes a request with a backend token, which may have expired.
    pub(super) fn note_backend(&self, credential: &Credential, expires_at: Micros) {
        if self.denial(credential).is_none() {
            lock(&self.expiring).note(credential, expires_at, system::now());
        }
    }

    /// Checks the issue time of a backend token.
    ///
    /// # Errors
    /// That time, if it is too far in the future.
    pub(super) fn check_issue_time(&self, credential: &Credential) -> Result<(), Micros> {
        let name = &credential.name;
        let issued_at = credential.issued_at.unwrap_or_default();
        let now = system::now();
        if !Postdated::applies(issued_at, self.revoked_before(name), now) {
            return Ok(());
        }
        lock(&self.postdated).note(name, issued_at, now);
        Err(issued_at)
    }

    fn revoked_before(&self, name: &CallerName) -> Option<Micros> {
        lock(&self.restrictions).latest(CallerAction::Revoke, name)
    }

    /// The heaviest tenants and principals, at most `limit` of each, and all restrictions.
    pub fn report(&self, limit: usize) -> Value {
        let now = Instant::now();
        let heaviest = lock(&self.table).heaviest(limit, now);
        let [tenants, principals]: [Value; 2] = heaviest.map(|rows| {
            let rows = rows.into_iter().map(|(name, row)| {
                let mut json = row.to_json(&name, now);
                let tenant = CallerName { principal: None, ..name.clone() };
                json["suspended"] = self.is_suspended(&[name, tenant]).into();
                json
            });
            rows.collect()
        });
        json!({
            "tenants": tenants,
            "principals": principals,
            "suspended": self.suspensions(),
            "revoked": self.restrictions().to_json()["revoked"],
        })
    }
}

impl CoreCallers {
    pub(super) fn new(node: Arc<Callers>) -> Rc<CoreCallers> {
        Rc::new(CoreCallers {
            connections: node.connections.add_core(),
            node,
            unreported: RefCell::default(),
        })
    }

    /// Reports the core's counts and ends the streams of denied callers, until the server stops.
    pub async fn run(self: Rc<Self>, server: Rc<Server>) {
        let (mut revision, mut accounts) = (0, Vec::new());
        while !server.draining() {
            rt::sleep(REPORT_INTERVAL).await;
            if std::mem::replace(&mut revision, self.node.revision()) != revision {
                server.links.dismiss_denied();
            }
            let now = Instant::now();
            std::mem::swap(&mut accounts, &mut self.unreported.borrow_mut());
            for part in accounts.chunks(ACCOUNTS_PER_TURN) {
                part.iter().for_each(|account| account.report(now));
                rt::yield_now().await;
            }
            accounts.clear();
            let is_denied = |credential: &Credential| self.node.denial(credential).is_some();
            let expiry = lock(&self.node.expiring).notice(system::now(), is_denied);
            self.node.expiry_notices.set(expiry.into_iter().collect());
            let revoked_before = |name: &CallerName| self.node.revoked_before(name);
            let postdated = lock(&self.node.postdated).notice(system::now(), revoked_before);
            self.node.postdated_notices.set(postdated.into_iter().collect());
            let mut table = lock(&self.node.table);
            if server.has_refused.take() {
                table.note_full(now);
            }
            self.node.notices.set(table.notice(now).into_iter().collect());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;

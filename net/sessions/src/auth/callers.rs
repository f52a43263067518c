//! Keeps callers from harming each other, and shows them to operators.
//!
//! [`Callers`] belongs to the node, [`CoreCallers`] to a core, and an [`Account`] to a token on a
//! core. A request writes only to its account, unless a rate limit applies (`rates`). Twice a
//! second, each core adds its accounts' counts to the node's `table`. [`model::limits::shares`]
//! decides who is refused at a shared bound.

mod account;
mod connections;
mod counts;
mod rates;
mod table;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use http::server::Server;
use model::config::RateSettings;
use model::intent::{CallerName, Intent};
use model::limits::shares::Ledger;
use runtime::rt;
use serde_json::{Value, json};

use self::connections::{CoreLedger, Ledgers};
use self::rates::Rates;
use self::table::Table;
use crate::notices::Notices;

pub use account::{Account, Permit, Pool};
pub use counts::Reason;

/// Between two reports of a core. The streams of a suspended caller last at most this long.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Accounts that a core reports before other tasks run.
const ACCOUNTS_PER_TURN: usize = 128;

/// The callers of a node.
#[derive(Debug)]
pub struct Callers {
    rates: Rates,
    connections: Ledgers,
    pools: Mutex<BTreeMap<Pool, Ledger>>,
    suspended: Mutex<Arc<BTreeSet<CallerName>>>,
    /// The last of the operators' commands that `suspended` includes.
    revision: AtomicU64,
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
            suspended: Mutex::default(),
            revision: AtomicU64::new(0),
            table: Mutex::default(),
            notices: Notices::default(),
        }
    }

    /// The warning that the node refuses clients.
    pub fn notices(&self) -> Notices {
        self.notices.clone()
    }

    /// Applies the operators' suspensions, unless newer ones are known.
    pub fn apply(&self, intent: &Intent) {
        let mut suspended = lock(&self.suspended);
        if self.revision.fetch_max(intent.seq().0, Ordering::AcqRel) < intent.seq().0 {
            *suspended = Arc::clone(intent.suspended());
        }
    }

    /// Changes whenever the suspensions may have changed.
    #[inline]
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    /// Whether any of the names is suspended.
    pub fn is_suspended(&self, names: &[CallerName]) -> bool {
        let suspended = lock(&self.suspended);
        names.iter().any(|name| suspended.contains(name))
    }

    pub fn suspensions(&self) -> Value {
        let suspended = Arc::clone(&lock(&self.suspended));
        suspended.iter().map(CallerName::to_json).collect()
    }

    /// The heaviest tenants and principals, at most `limit` of each, and all suspensions.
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
        json!({"tenants": tenants, "principals": principals, "suspended": self.suspensions()})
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

    /// Reports the core's counts and ends the streams of suspended callers, until the server stops.
    pub async fn run(self: Rc<Self>, server: Rc<Server>) {
        let (mut revision, mut accounts) = (0, Vec::new());
        while !server.draining() {
            rt::sleep(REPORT_INTERVAL).await;
            if std::mem::replace(&mut revision, self.node.revision()) != revision {
                server.links.dismiss_suspended();
            }
            let now = Instant::now();
            std::mem::swap(&mut accounts, &mut self.unreported.borrow_mut());
            for part in accounts.chunks(ACCOUNTS_PER_TURN) {
                part.iter().for_each(|account| account.report(now));
                rt::yield_now().await;
            }
            accounts.clear();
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

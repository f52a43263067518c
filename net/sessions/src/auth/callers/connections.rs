//! The connections of each caller. A core writes only its own ledger. It reads those of other cores
//! only while the node uses its reserve.

use std::iter::successors;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use model::limits::shares::{COUNTERS, Holder, Share};

/// The ledgers of all cores, as a list that only grows, so that readers need no lock.
#[derive(Debug, Default)]
pub(super) struct Ledgers(OnceLock<Arc<CoreLedger>>);

/// The alignment keeps other cores off its cache lines.
#[derive(Debug)]
#[repr(align(128))]
pub(super) struct CoreLedger {
    principals: Box<[AtomicU64]>,
    tenants: Box<[AtomicU64]>,
    all: AtomicU64,
    next: Ledgers,
}

impl Ledgers {
    pub(super) fn add_core(&self) -> Arc<CoreLedger> {
        let counters = || (0..COUNTERS).map(|_| AtomicU64::new(0)).collect();
        let (all, next) = Default::default();
        let own = Arc::new(CoreLedger { principals: counters(), tenants: counters(), all, next });
        let mut rest = self;
        while rest.0.set(Arc::clone(&own)).is_err() {
            rest = &rest.0.get().expect("another core has set it").next;
        }
        own
    }

    /// The share of the node's connections that a caller would have with one more.
    pub(super) fn share(&self, holder: Holder) -> Share {
        let mut sums = [1; 3];
        for ledger in successors(self.0.get(), |ledger| ledger.next.0.get()) {
            for (sum, counter) in sums.iter_mut().zip(ledger.counters(holder)) {
                *sum += counter.load(Ordering::Relaxed);
            }
        }
        let [principal, tenant, all] = sums;
        Share { principal, tenant, all }
    }
}

impl CoreLedger {
    /// Only the ledger's own core may call this. A single writer needs no locked instruction.
    #[inline]
    pub(super) fn count(&self, holder: Holder, change: i64) {
        for counter in self.counters(holder) {
            let count = counter.load(Ordering::Relaxed).checked_add_signed(change);
            counter.store(count.expect("a connection is released once"), Ordering::Relaxed);
        }
    }

    #[inline]
    fn counters(&self, holder: Holder) -> [&AtomicU64; 3] {
        let (principal, tenant) = holder.indexes();
        [&self.principals[principal], &self.tenants[tenant], &self.all]
    }
}

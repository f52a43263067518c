//! Rate limits of tenants: how many requests a second a tenant may send to this node, over all of
//! its tokens and all cores.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use model::error::Code;
use model::limits::TENANTS_COUNTED;

use super::recent::Recent;

/// The burst that an idle tenant may send: as much as in this time.
const BURST: Duration = Duration::from_secs(1);

/// The tenants that sent requests recently. Each core looks a tenant up once per token.
#[derive(Debug)]
pub(super) struct Rates {
    began: Instant,
    /// How much of a tenant's time one request uses.
    each: Duration,
    tenants: Mutex<Recent<Box<str>, Arc<AtomicU64>>>,
}

/// The rate limit of one tenant.
#[derive(Debug, Clone)]
pub(super) struct Rate {
    rates: Arc<Rates>,
    /// Nanoseconds since `began` up to which the tenant's time is used.
    spent: Arc<AtomicU64>,
}

impl Rates {
    pub(super) fn new(per_second: u32) -> Arc<Rates> {
        Arc::new(Rates {
            began: Instant::now(),
            each: BURST / per_second,
            tenants: Mutex::new(Recent::new(TENANTS_COUNTED)),
        })
    }

    pub(super) fn of(self: &Arc<Rates>, tenant: &str) -> Rate {
        let mut tenants = self.tenants.lock().unwrap_or_else(PoisonError::into_inner);
        let spent = tenants.get(tenant).unwrap_or_else(|| {
            let spent = Arc::<AtomicU64>::default();
            tenants.put(tenant.into(), Arc::clone(&spent));
            spent
        });
        Rate { rates: Arc::clone(self), spent }
    }
}

impl Rate {
    /// Counts a request.
    ///
    /// # Errors
    /// `TenantRateLimited` if the limit is reached.
    pub(super) fn take(&self) -> Result<(), Code> {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let now = nanos(self.rates.began.elapsed());
        let (each, most) = (nanos(self.rates.each), now + nanos(BURST));
        let spend = |spent: u64| Some(spent.max(now) + each).filter(|spent| *spent <= most);
        let spent = self.spent.fetch_update(Ordering::Relaxed, Ordering::Relaxed, spend);
        spent.map(drop).map_err(|_| Code::TenantRateLimited)
    }
}

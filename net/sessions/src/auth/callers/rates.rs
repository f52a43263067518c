//! The rate limits of tenants and users on this node, over all tokens and cores.
//!
//! Each request or byte uses a part of a second. A caller may be one second ahead of the clock. For
//! a tenant, that second is the common part of a bound that its principals share.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use model::command::Principal;
use model::config::RateSettings;
use model::intent::CallerName;
use model::limits::CALLERS_COUNTED;
use model::limits::shares::{Bound, Share};

use super::counts::Reason;
use super::lock;
use crate::auth::recent::Recent;

/// All times are nanoseconds since the node's start.
const SECOND: u64 = 1_000_000_000;
/// The reserve allows a burst, and does not raise the rate. So it can be large.
const TENANT_BOUND: Bound = Bound { common: SECOND, reserve: 2 * SECOND };

/// The callers that sent requests recently. Each core looks a caller up once per token.
#[derive(Debug)]
pub(super) struct Rates {
    settings: RateSettings,
    began: Instant,
    callers: Mutex<Recent<CallerName, Arc<Spent>>>,
}

/// The limits of one principal.
#[derive(Debug)]
pub(super) struct Rate {
    settings: RateSettings,
    began: Instant,
    principal: Arc<Spent>,
    tenant: Arc<Spent>,
}

#[derive(Debug, Default)]
struct Spent {
    requests_until: AtomicU64,
    bytes_until: AtomicU64,
    /// Admitted requests, halved each second, and the second of the last halving.
    recent: AtomicU64,
    halved_at: AtomicU64,
}

impl Rates {
    pub(super) fn new(settings: RateSettings) -> Rates {
        Rates { settings, began: Instant::now(), callers: Mutex::new(Recent::new(CALLERS_COUNTED)) }
    }

    /// `None` if no limit applies to the principal.
    pub(super) fn of(&self, principal: &Principal) -> Option<Rate> {
        let mut settings = self.settings;
        if *principal.kind == *Principal::SERVICE {
            (settings.user_requests, settings.user_bytes) = (None, None);
        }
        if settings == RateSettings::default() {
            return None;
        }
        let mut callers = lock(&self.callers);
        let [principal, tenant] = CallerName::of(principal).map(|name| {
            callers.get(&name).unwrap_or_else(|| {
                let spent = Arc::<Spent>::default();
                callers.put(name, Arc::clone(&spent));
                spent
            })
        });
        Some(Rate { settings, began: self.began, principal, tenant })
    }
}

impl Rate {
    /// Counts a request. One that exceeds a user's limit costs the tenant nothing.
    pub(super) fn take_request(&self, now: Instant) -> Result<(), Reason> {
        if self.exceeds_bytes(now) {
            return Err(Reason::UserBytes);
        }
        let now = self.nanos(now);
        if self.settings.user_requests.is_some_and(|rate| !self.principal.take(rate, SECOND, now)) {
            return Err(Reason::UserRequests);
        }
        let Some(rate) = self.settings.tenant_requests else { return Ok(()) };
        let (principal, all) = (self.principal.recent(now) + 1, self.tenant.recent(now) + 1);
        let ceiling = TENANT_BOUND.ceiling(Share { principal, tenant: all, all });
        if !self.tenant.take(rate, ceiling, now) {
            return Err(Reason::TenantRate);
        }
        self.principal.recent.fetch_add(1, Relaxed);
        self.tenant.recent.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Counts bytes after their transfer, so that a body of any size can pass.
    pub(super) fn take_bytes(&self, bytes: u64, now: Instant) {
        if let Some(rate) = self.settings.user_bytes {
            self.principal.bytes_until.fetch_max(self.nanos(now), Relaxed);
            self.principal.bytes_until.fetch_add(bytes * SECOND / u64::from(rate), Relaxed);
        }
    }

    pub(super) fn exceeds_bytes(&self, now: Instant) -> bool {
        self.settings.user_bytes.is_some()
            && self.nanos(now) + SECOND < self.principal.bytes_until.load(Relaxed)
    }

    fn nanos(&self, now: Instant) -> u64 {
        u64::try_from(now.duration_since(self.began).as_nanos()).expect("five hundred years")
    }
}

impl Spent {
    /// Counts a request, unless the caller would then be further ahead than `ahead_max`.
    fn take(&self, per_second: u32, ahead_max: u64, now: u64) -> bool {
        let each = SECOND / u64::from(per_second);
        let spend = |until: u64| Some(until.max(now) + each).filter(|it| *it <= now + ahead_max);
        self.requests_until.try_update(Relaxed, Relaxed, spend).is_ok()
    }

    fn recent(&self, now: u64) -> u64 {
        let second = now / SECOND;
        if self.halved_at.load(Relaxed) < second {
            let halvings = second.saturating_sub(self.halved_at.fetch_max(second, Relaxed));
            self.recent.fetch_min(self.recent.load(Relaxed) >> halvings.min(63), Relaxed);
        }
        self.recent.load(Relaxed)
    }
}

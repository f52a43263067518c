//! The policy for every bound that callers share.
//!
//! A bound has a common part and a reserve above it. Any caller may fill the common part. A caller
//! may use the reserve in the proportion that *other* callers hold. So a lone caller stops at the
//! common part, and the caller that holds the most is always refused first.

use super::{RESPONSES_BYTES_MAX, RESPONSES_RESERVE_BYTES};
use crate::command::Principal;

/// The common part is this many times as large as the reserve.
const COMMON_PER_RESERVE: u64 = 9;
/// A smaller reserve would be rounded away.
const RESERVE_MIN: u64 = 4;
/// The counters of a [`Ledger`] for principals, and those for tenants.
pub const COUNTERS: u16 = 4_096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bound {
    pub common: u64,
    pub reserve: u64,
}

/// What a principal, its tenant and all callers hold. Each number includes the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Share {
    pub principal: u64,
    pub tenant: u64,
    pub all: u64,
}

/// A principal's counters in every [`Ledger`]. The default is [`Principal::service`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Holder {
    principal: u16,
    tenant: u16,
}

/// What each caller holds of one bound, in fixed memory. Names with the same hash share a counter.
/// That costs them a part of the reserve, and nothing of the common part.
#[derive(Debug)]
pub struct Ledger {
    principals: Vec<u64>,
    tenants: Vec<u64>,
    all: u64,
}

impl Bound {
    /// For the bytes of large responses.
    pub const RESPONSES: Bound = Bound {
        common: (RESPONSES_BYTES_MAX - RESPONSES_RESERVE_BYTES) as u64,
        reserve: RESPONSES_RESERVE_BYTES as u64,
    };

    /// For a count: a lone caller gets all of `common`.
    pub fn above(common: usize) -> Bound {
        let common = common as u64;
        Bound { common, reserve: (common / COMMON_PER_RESERVE).max(RESERVE_MIN) }
    }

    /// For a resource that cannot grow: a lone caller gets nine tenths.
    pub fn within(capacity: u64) -> Bound {
        let reserve = capacity / (COMMON_PER_RESERVE + 1);
        Bound { common: capacity - reserve, reserve }
    }

    pub fn capacity(self) -> u64 {
        self.common + self.reserve
    }

    /// The level up to which a caller may fill the bound. Principal and tenant each decide on half
    /// of the reserve, so a tenant with many principals leaves a half to other tenants.
    pub fn ceiling(self, Share { principal, tenant, all }: Share) -> u64 {
        let others = u128::from(all.saturating_sub(principal) + all.saturating_sub(tenant));
        let part = (u128::from(self.reserve) * others).checked_div(2 * u128::from(all));
        self.common + u64::try_from(part.unwrap_or(0)).expect("it is a part of the reserve")
    }
}

impl Share {
    /// Adds what any holder has to the share of `own`.
    pub fn add(&mut self, own: Holder, holder: Holder, amount: u64) {
        if holder.principal == own.principal {
            self.principal += amount;
        }
        if holder.tenant == own.tenant {
            self.tenant += amount;
        }
        self.all += amount;
    }
}

impl Holder {
    pub fn of(principal: &Principal) -> Holder {
        if principal.is_default() {
            return Holder::default();
        }
        let Principal { tenant_id, id, kind } = principal;
        Holder { principal: counter(&[tenant_id, kind, id]), tenant: counter(&[tenant_id]) }
    }

    /// The indexes of the principal's counter and of its tenant's, both below [`COUNTERS`].
    #[inline]
    pub fn indexes(self) -> (usize, usize) {
        (self.principal.into(), self.tenant.into())
    }
}

/// Hashes with FNV-1a. Counter 0 is left to the default principal.
fn counter(names: &[&str]) -> u16 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = names.iter().flat_map(|name| name.bytes().chain([0])).fold(0x811c_9dc5, step);
    1 + u16::try_from(hash % u32::from(COUNTERS - 1)).expect("it is a remainder")
}

impl Default for Ledger {
    fn default() -> Ledger {
        let counters = || vec![0; COUNTERS.into()];
        Ledger { principals: counters(), tenants: counters(), all: 0 }
    }
}

impl Ledger {
    /// The share that a caller would have with `more`.
    pub fn share(&self, holder: Holder, more: u64) -> Share {
        Share {
            principal: self.principals[usize::from(holder.principal)] + more,
            tenant: self.tenants[usize::from(holder.tenant)] + more,
            all: self.all + more,
        }
    }

    /// Whether the policy allows the holder one more unit.
    #[inline]
    pub fn has_room(&self, holder: Holder, bound: Bound) -> bool {
        self.all < bound.common || self.all < bound.ceiling(self.share(holder, 1))
    }

    /// Adds one unit if the policy allows it. Returns whether it does.
    pub fn try_add(&mut self, holder: Holder, bound: Bound) -> bool {
        let fits = self.has_room(holder, bound);
        self.add(holder, fits.into());
        fits
    }

    #[inline]
    pub fn add(&mut self, holder: Holder, amount: u64) {
        self.principals[usize::from(holder.principal)] += amount;
        self.tenants[usize::from(holder.tenant)] += amount;
        self.all += amount;
    }

    #[inline]
    pub fn remove(&mut self, holder: Holder, amount: u64) {
        self.principals[usize::from(holder.principal)] -= amount;
        self.tenants[usize::from(holder.tenant)] -= amount;
        self.all -= amount;
    }
}

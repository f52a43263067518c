//! The rate limits of callers.

use super::{
    Problem, Reader, TENANT_REQUESTS_PER_SECOND, USER_BYTES_PER_SECOND, USER_REQUESTS_PER_SECOND,
};

/// Rates are counted in nanoseconds.
const PER_SECOND_MAX: u32 = 1_000_000_000;

/// Each limit is per second and node; `None` for no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RateSettings {
    pub tenant_requests: Option<u32>,
    pub user_requests: Option<u32>,
    pub user_bytes: Option<u32>,
}

impl Reader<'_> {
    pub(super) fn rates(&self) -> Result<RateSettings, Problem> {
        let rate = |variable| self.bounded(variable, 1, PER_SECOND_MAX);
        Ok(RateSettings {
            tenant_requests: rate(&TENANT_REQUESTS_PER_SECOND)?,
            user_requests: rate(&USER_REQUESTS_PER_SECOND)?,
            user_bytes: rate(&USER_BYTES_PER_SECOND)?,
        })
    }
}

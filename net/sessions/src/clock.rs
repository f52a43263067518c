//! The wall clock, as sessions record it.

use std::time::{SystemTime, UNIX_EPOCH};

use model::ids::Micros;

/// The present time.
pub fn now() -> Micros {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

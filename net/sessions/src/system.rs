//! The wall clock and random bytes.

use std::time::{SystemTime, UNIX_EPOCH};

use http::Problem;
use model::error::Code;
use model::ids::Micros;

/// The present time.
pub fn now() -> Micros {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

/// Seconds since 1970.
pub fn seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// # Errors
/// `InternalError` if the system has no random bytes.
pub fn random<const N: usize>() -> Result<[u8; N], Problem> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        tracing::error!(%error, "the system gives no random bytes");
        Code::InternalError
    })?;
    Ok(bytes)
}

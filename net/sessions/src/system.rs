//! The wall clock and random bytes.

use std::time::{SystemTime, UNIX_EPOCH};

use http::Problem;
use model::error::{Code, Refusal};
use model::ids::Micros;
use node::Gateway;

/// The present time.
pub fn now() -> Micros {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Micros(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}

/// Must precede a request that stores or signs a time of this node.
///
/// # Errors
/// `RaftUnavailable` if this node's clock differs from those of most nodes.
pub fn require_clock(gateway: &Gateway) -> Result<(), Refusal> {
    const CAUSE: &str = "the clock of this node differs from those of most nodes; retry on another";
    let is_trusted = gateway.stopper().status().trusts_clock();
    is_trusted.then_some(()).ok_or_else(|| Refusal::because(Code::RaftUnavailable, CAUSE))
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

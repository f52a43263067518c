//! The API key that all clients of the older APIs share, if one is configured.

use http::{Problem, params};
use model::config::Secret;
use model::error::Code;

use super::head::Head;

/// Checks that a request has the key: as a bearer token or, for a WebSocket, in its query string,
/// since browsers cannot set headers for those. The comparison takes constant time.
///
/// # Errors
/// `Unauthorized`.
pub(crate) fn check(key: Option<&Secret>, head: Head<'_>) -> Result<(), Problem> {
    let Some(key) = key else { return Ok(()) };
    let is_key = |given: &[u8]| blake3::hash(given) == blake3::hash(key.expose());
    let header = head.first_authorization().and_then(|value| {
        let (scheme, token) = value.split_at_checked(b"Bearer ".len())?;
        scheme.eq_ignore_ascii_case(b"Bearer ").then(|| token.trim_ascii())
    });
    let is_there = match header {
        Some(token) => is_key(token),
        None if let Some(query) = head.query_of_upgrade() => {
            let query = params::decode(query)?;
            let given = query.get("api_key").and_then(|key| key.as_str());
            given.is_some_and(|given| is_key(given.as_bytes()))
        }
        None => false,
    };
    if is_there { Ok(()) } else { Err(Code::Unauthorized.into()) }
}

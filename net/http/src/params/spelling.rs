//! Warns of members and parameters that the server ignores although they look like known ones.
//!
//! Released programs may send unknown names, so the server cannot refuse them. But a client that
//! writes `expectedSeq` believes that its append has a condition.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time between two warnings about one known name, in the whole process.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// Longer names are not compared, and so never reach the log.
const NAME_BYTES_MAX: usize = 32;

macro_rules! names {
    ($($name:literal)*) => {
        const NAMES: &[&str] = &[$($name),*];

        /// Whether some request has a member or a parameter of exactly this name.
        #[inline]
        pub fn is_known(name: &str) -> bool {
            matches!(name, $($name)|*)
        }
    };
}

// A test compares these with the OpenAPI documents.
names! {
    "_method" "access_token" "acks" "activity" "actor" "after" "api_key" "archived" "batch_size"
    "before" "budget_tokens" "close" "config" "created_at" "creator_principal" "cursor" "damaged"
    "description" "done" "events" "expected_seq" "expected_version" "expires_at" "fork"
    "forked_from" "forks" "from" "from_seq" "full" "generation" "id" "idempotency_key"
    "if_version" "include" "include_messages" "inherited" "items" "join" "join_ignore" "last"
    "lastEventId" "lease_ttl_ms" "limit" "live" "max_bytes" "message" "metadata" "offset"
    "on_lost" "order" "owner" "owner_principal_ids" "owner_tenant" "parts" "pattern" "payload"
    "policy" "principal" "producer_epoch" "producer_id" "producer_seq" "reason" "refs"
    "remove_metadata" "replacement" "role" "run" "scopes" "seq" "session" "session_ids" "share"
    "signing" "since" "skip_kinds" "skip_types" "source" "start" "status" "strategy" "stream"
    "streams" "takeover" "tenant_id" "text" "through" "title" "to" "to_seq" "token" "token_budget"
    "token_count" "trigger_ratio" "ttl_seconds" "type" "types" "url" "view" "wait_ms" "wake_id"
    "wake_stream" "webhook" "worker"
}

/// A name that requests have, and when the server last warned of its misspelling.
struct KnownName {
    name: &'static str,
    warned_at: Mutex<Option<Instant>>,
}

static BY_LETTERS: LazyLock<HashMap<[u8; NAME_BYTES_MAX], KnownName>> = LazyLock::new(|| {
    let entry = |&name| Some((letters(name)?, KnownName { name, warned_at: Mutex::new(None) }));
    NAMES.iter().filter_map(entry).collect()
});

/// Warns if the name of a request's member or parameter differs from a known name only by case and
/// underscores.
#[inline]
pub fn check(name: &str) {
    if !is_known(name) {
        check_unknown(name);
    }
}

#[cold]
fn check_unknown(name: &str) {
    let Some(known) = letters(name).and_then(|letters| BY_LETTERS.get(&letters)) else { return };
    let now = Instant::now();
    let mut warned_at = known.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
    if warned_at.is_some_and(|at| now < at + WARNING_INTERVAL) {
        return;
    }
    *warned_at = Some(now);
    drop(warned_at);

    tracing::warn!(ignored = name, expected = known.name, "a request has a misspelled name");
}

/// A name in lower case and without underscores, padded with zeros.
fn letters(name: &str) -> Option<[u8; NAME_BYTES_MAX]> {
    if name.len() > NAME_BYTES_MAX || name.contains('\0') {
        return None;
    }
    let mut letters = [0; NAME_BYTES_MAX];
    for (letter, byte) in letters.iter_mut().zip(name.bytes().filter(|byte| *byte != b'_')) {
        *letter = byte.to_ascii_lowercase();
    }
    Some(letters)
}

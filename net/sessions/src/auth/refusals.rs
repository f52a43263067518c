//! Limits clients that repeat a refused request without a pause. They get `TooManyRefusals`, which
//! costs neither a signature check nor a request to a shard. One attempt a second is still checked,
//! since the cause may be gone by then.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use model::error::Code;
use model::limits::{REFUSALS_IN_A_ROW, REFUSALS_PER_CORE};

use super::recent::Recent;

/// How long a refusal counts.
const COUNTS: Duration = Duration::from_secs(1);
/// The most that may count at a time, as a duration.
const MOST: Duration = Duration::from_secs(COUNTS.as_secs() * REFUSALS_IN_A_ROW);

/// A hash of a token, or of a token and the request that was refused.
pub(super) type Digest = [u8; 32];

/// What a core refused recently, and until when each refusal counts.
#[derive(Debug)]
pub(super) struct Refusals {
    recent: RefCell<Recent<Digest, Instant>>,
    /// The latest of those times, while it may reach the limit. Mostly there is none, and a check
    /// needs neither the clock nor a lookup.
    latest: Cell<Option<Instant>>,
}

impl Refusals {
    pub(super) fn new() -> Refusals {
        let recent = RefCell::new(Recent::new(REFUSALS_PER_CORE));
        Refusals { recent, latest: Cell::new(None) }
    }

    /// Checks that a token was not refused the same request too often.
    ///
    /// # Errors
    /// `TooManyRefusals` if it was.
    pub(super) fn check(&self, token: &Digest, what: &[u8]) -> Result<(), Code> {
        let Some(latest) = self.latest.get() else { return Ok(()) };
        let limit = Instant::now() + MOST;
        if latest < limit {
            self.latest.set(None);
            return Ok(());
        }
        let until = self.recent.borrow_mut().get(&digest(token, what));
        if until.is_some_and(|until| limit <= until) { Err(Code::TooManyRefusals) } else { Ok(()) }
    }

    pub(super) fn note(&self, token: &Digest, what: &[u8]) {
        let (refused, now) = (digest(token, what), Instant::now());
        let mut recent = self.recent.borrow_mut();
        let until = recent.get(&refused).map_or(now, |until| until.max(now)) + COUNTS;
        recent.put(refused, until);
        self.latest.set(self.latest.get().max(Some(until)));
    }
}

fn digest(token: &Digest, what: &[u8]) -> Digest {
    let mut hash = blake3::Hasher::new();
    hash.update(token).update(what);
    *hash.finalize().as_bytes()
}

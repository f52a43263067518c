//! The keys that sign requests, and their renewal.
//!
//! Requests drive the renewal; an idle server checks its archive every ten seconds. While the keys
//! are valid, no request waits for their source. Keys are never discarded, only replaced: this
//! node's clock may be wrong, so the store decides whether they have expired.

mod file;
mod keys;
mod service;
mod source;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use keys::Keys;
use model::config::S3Credentials;
use objects::store::{ArchiveError, ArchiveResult};
use source::Source;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::error::SetupError;
use crate::retry::{self, User};

/// The shortest time between two renewals that the store causes. It may refuse every key.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);
/// The steps of the backoff that are too short for a service that many nodes share.
const BACKOFF_STEPS_SKIPPED: u32 = 3;

/// The current keys of one source. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Credentials(Arc<Inner>);

struct Inner {
    source: Source,
    state: Mutex<KeyState>,
    /// Held during a renewal, so that concurrent requests cause only one.
    renewing: Arc<AsyncMutex<()>>,
}

struct KeyState {
    keys: Option<Arc<Keys>>,
    /// When the next renewal is due; `None` for keys that cannot be renewed.
    due: Option<Instant>,
    /// Why the last renewal failed, and how many have failed in a row.
    failed: Option<(String, u32)>,
    /// When the store last caused a renewal.
    refused: Option<Instant>,
}

impl Credentials {
    /// Opens no connection.
    ///
    /// # Errors
    /// If a file of the source cannot be used, or its service needs TLS that is unavailable.
    pub(super) fn new(settings: &S3Credentials, user: User) -> Result<Credentials, SetupError> {
        let state = KeyState { keys: None, due: Some(Instant::now()), failed: None, refused: None };
        let (source, state) = (Source::new(settings, user)?, Mutex::new(state));
        Ok(Credentials(Arc::new(Inner { source, state, renewing: Arc::default() })))
    }

    /// The keys for a request.
    ///
    /// # Errors
    /// If the source has never returned any.
    pub(super) async fn keys(&self) -> ArchiveResult<Arc<Keys>> {
        let (is_due, is_usable) = {
            let state = self.state();
            (state.is_due(), state.keys.as_ref().is_some_and(|keys| !keys.has_expired()))
        };
        if is_due && is_usable {
            if let Ok(turn) = Arc::clone(&self.0.renewing).try_lock_owned() {
                tokio::spawn(self.clone().renew(turn));
            }
        } else if is_due {
            self.renew_if(|state| state.is_due()).await;
        }
        let keys = self.state().keys.clone();
        keys.ok_or_else(|| ArchiveError::Transient(self.failure().expect("a renewal has failed")))
    }

    /// Keys other than those that the store has refused, if the source has any.
    pub(super) async fn replace(&self, refused: &Keys) -> Option<Arc<Keys>> {
        let others = |state: &KeyState| state.keys.clone().filter(|keys| **keys != *refused);
        self.renew_if(|state| others(state).is_none() && state.allows_early_renewal()).await;
        others(&self.state())
    }

    /// The cause, if the last renewal failed.
    pub(crate) fn failure(&self) -> Option<String> {
        let state = self.state();
        let verb = if state.keys.is_some() { "renew" } else { "obtain" };
        state.failed.as_ref().map(|(cause, _)| format!("cannot {verb} the S3 credentials: {cause}"))
    }

    /// Waits for the renewal that is running, and then for a new one if that is still needed.
    async fn renew_if(&self, is_needed: impl FnOnce(&mut KeyState) -> bool) {
        let turn = Arc::clone(&self.0.renewing).lock_owned().await;
        let is_needed = is_needed(&mut self.state());
        if is_needed {
            // In a task of its own, it outlives a request that times out.
            tokio::spawn(self.clone().renew(turn)).await.expect("a renewal does not panic");
        }
    }

    async fn renew(self, _turn: OwnedMutexGuard<()>) {
        let fetched = self.0.source.fetch().await;
        let mut state = self.state();
        match fetched {
            // They may still work: this node's clock may be ahead.
            Ok(keys) if keys.has_expired() => {
                let cause = "the source returned keys that have expired by this node's clock";
                state.keys = Some(Arc::new(keys));
                state.fail(cause.to_owned());
            }
            Ok(keys) => {
                let wait = self.0.source.renewal_wait(&keys, SystemTime::now());
                state.succeed(keys, wait);
            }
            Err(cause) => state.fail(cause.to_string()),
        }
    }

    fn state(&self) -> MutexGuard<'_, KeyState> {
        self.0.state.lock().expect("a panic would have ended the process")
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl KeyState {
    fn is_due(&self) -> bool {
        // `Instant` stands still while a machine is suspended.
        let has_expired = self.keys.as_ref().is_some_and(|keys| keys.has_expired());
        self.due.is_some_and(|due| due <= Instant::now()) || has_expired && self.failed.is_none()
    }

    /// Whether a refusal by the store may cause a renewal now; records it if so.
    fn allows_early_renewal(&mut self) -> bool {
        if self.failed.is_some() || self.due.is_none() {
            return self.is_due();
        }
        let is_allowed = self.refused.is_none_or(|last| REFUSAL_PAUSE <= last.elapsed());
        if is_allowed {
            self.refused = Some(Instant::now());
        }
        is_allowed
    }

    fn succeed(&mut self, keys: Keys, wait: Option<Duration>) {
        if self.failed.take().is_some() {
            tracing::info!("the source of S3 credentials is available again");
        } else if self.keys.as_deref().is_some_and(|old| *old != keys) {
            tracing::info!("S3 credentials renewed");
        }
        self.keys = Some(Arc::new(keys));
        self.due = wait.map(|wait| Instant::now() + wait);
    }

    fn fail(&mut self, cause: String) {
        let before = self.failed.as_ref().map_or(0, |(_, failures)| *failures);
        if before == 0 {
            tracing::warn!(error = cause, "cannot renew the S3 credentials; retrying");
        }
        let failures = before.saturating_add(1);
        let wait = retry::wait(failures.saturating_add(BACKOFF_STEPS_SKIPPED));
        self.due = Some(Instant::now() + wait);
        self.failed = Some((cause, failures));
    }
}

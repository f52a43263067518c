//! The issuer's public keys. A thread of their own fetches them, so that no core waits for it;
//! tokens find them by key id. While the issuer is unavailable, the last keys stay in use, after a
//! restart from the data directory.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use model::config::JwtSettings;
use model::limits::JWKS_WAIT_SECONDS;
use runtime::rt;

use super::fetch::{agents, fetch};
use super::kept_keys::{Kept, KeptKeys};
use super::key::{Algorithm, Key, parse};
use crate::notices::Notices;
use crate::system::seconds;

/// The least time between two fetches, so that tokens with invented key ids cannot put load on the
/// issuer.
const PAUSE: Duration = Duration::from_secs(1);
/// The retry interval while the issuer is unavailable and no token needs its keys.
const RETRY: Duration = Duration::from_secs(5);
/// How often a core checks whether a fetch has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Age at which the stored copy is written again although the keys are the same: it holds the time
/// of the last fetch.
const KEPT_AGE_MAX: Duration = Duration::from_mins(10);
/// More than any age of keys in use. Keys that were fetched before the process began need a time
/// too.
const BEFORE_START: Duration = Duration::from_hours(48);

/// The error for a key set without a usable key.
const NONE_OF_USE: &str = "none of its keys can verify tokens here";

/// The issuer's current keys, shared by all cores.
#[derive(Debug)]
pub(super) struct KeySet {
    state: Mutex<State>,
    /// Counts changes of the keys, so that a core need not compare them for each request.
    revision: AtomicU64,
    /// When the keys were last fetched, in milliseconds since `BEFORE_START` before `began`; 0 for
    /// never.
    fetched_at: AtomicU64,
    began: Instant,
    refresh: Duration,
    hard_expiry: Duration,
    asks: SyncSender<()>,
    /// Whether there have ever been keys, even if they have expired.
    has_had_keys: Arc<AtomicBool>,
    notices: Notices,
}

#[derive(Debug, Default)]
struct State {
    keys: Vec<Arc<Key>>,
    /// How many fetches have ended, successfully or not.
    ended: u64,
    /// Whether a fetch is requested that has not begun.
    is_asked: bool,
    /// Whether a fetch is in progress.
    is_running: bool,
    /// Why the last fetch failed, if it did.
    failed: Option<Box<str>>,
}

/// The keys that match a token, mostly one, and the revision of the key set.
pub(super) type Found = (Vec<Arc<Key>>, u64);

/// Why there is no key for a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Lack {
    /// The issuer's key set has no such key for this algorithm.
    Unknown,
    /// The issuer's keys cannot be fetched, and why.
    Unavailable(Box<str>),
}

impl KeySet {
    /// Begins with the keys stored in the data directory, and refreshes them in the background.
    ///
    /// # Errors
    /// If no thread can be started.
    pub(super) fn start(settings: &JwtSettings, data_dir: &Path) -> io::Result<Arc<KeySet>> {
        let (asks, asked) = sync_channel(1);
        let set = Arc::new(KeySet {
            state: Mutex::default(),
            revision: AtomicU64::new(0),
            fetched_at: AtomicU64::new(0),
            began: Instant::now(),
            // Early enough that the keys do not expire if one fetch fails.
            refresh: Duration::from_millis(
                settings.refresh_ms.min(settings.hard_expiry_ms * 3 / 4).max(1),
            ),
            hard_expiry: Duration::from_millis(settings.hard_expiry_ms),
            asks,
            has_had_keys: Arc::default(),
            notices: Notices::default(),
        });
        let kept = KeptKeys::new(data_dir, &settings.jwks_url);
        if let Err(why) = set.remember(&kept) {
            tracing::warn!("cannot read the issuer's last keys from the data directory: {why}");
        }
        let (fetched, url) = (Arc::clone(&set), settings.jwks_url.clone());
        let thread = std::thread::Builder::new().name("jwks".to_owned());
        thread.spawn(move || fetched.work(&url, &kept, &asked))?;
        Ok(set)
    }

    /// Warnings for operators about the keys.
    pub(super) fn notices(&self) -> Notices {
        self.notices.clone()
    }

    /// Whether there have ever been keys, even if they have expired.
    pub(super) fn has_had_keys(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_had_keys)
    }

    /// Counts changes of the keys; `None` if the keys have expired.
    pub(super) fn revision(&self, now: Instant) -> Option<u64> {
        let age = self.age(now)?;
        if self.refresh <= age {
            self.ask();
        }
        (age < self.hard_expiry).then(|| self.revision.load(Ordering::Acquire))
    }

    /// The keys that match a token's header. If there are none, or they have expired, fetches the
    /// key set first.
    ///
    /// # Errors
    /// If there is no key after that either.
    pub(super) async fn find(&self, kid: &str, by: &Algorithm) -> Result<Found, Lack> {
        if let Some(found) = self.known(kid, by) {
            return Ok(found);
        }
        let (ended, failed) = {
            let state = self.state();
            // A fetch that is already in progress may have read the key set before this key was in
            // it.
            (state.ended + u64::from(state.is_running), state.failed.clone())
        };
        self.ask();
        if let Some(why) = failed {
            // No request waits for an issuer that was unavailable a moment ago.
            return Err(Lack::Unavailable(why));
        }
        let until = Instant::now() + Duration::from_secs(JWKS_WAIT_SECONDS);
        while Instant::now() < until {
            rt::sleep(POLL_INTERVAL).await;
            // Checked first: the keys may arrive between the two checks.
            let has_ended = ended < self.state().ended;
            if let Some(found) = self.known(kid, by) {
                return Ok(found);
            }
            if has_ended {
                break;
            }
        }
        let state = self.state();
        Err(match &state.failed {
            Some(why) => Lack::Unavailable(why.clone()),
            None if state.ended <= ended => Lack::Unavailable("it does not answer".into()),
            None => Lack::Unknown,
        })
    }

    fn known(&self, kid: &str, by: &Algorithm) -> Option<Found> {
        let revision = self.revision(Instant::now())?;
        let state = self.state();
        let meant = state.keys.iter().filter(|key| key.is_for(kid, by));
        let meant: Vec<Arc<Key>> = meant.cloned().collect();
        (!meant.is_empty()).then_some((meant, revision))
    }

    /// The age of the keys; `None` if there are none.
    fn age(&self, now: Instant) -> Option<Duration> {
        let at = self.fetched_at.load(Ordering::Acquire);
        (at != 0).then(|| self.clock(now).saturating_sub(Duration::from_millis(at)))
    }

    fn clock(&self, now: Instant) -> Duration {
        BEFORE_START + now.duration_since(self.began)
    }

    /// Requests a fetch, unless one is requested already.
    fn ask(&self) {
        let mut state = self.state();
        if !state.is_asked {
            state.is_asked = true;
            // The thread takes each request, and `is_asked` keeps a second one out, so the channel
            // has room.
            let _ = self.asks.try_send(());
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the keys. `age` is how old they were when they were read.
    fn take(&self, keys: Vec<Key>, age: Duration) {
        let mut state = self.state();
        if !keys.is_empty() {
            self.has_had_keys.store(true, Ordering::Release);
        }
        if !state.keys.iter().map(|key| &**key).eq(&keys) {
            state.keys = keys.into_iter().map(Arc::new).collect();
            self.revision.fetch_add(1, Ordering::Release);
        }
        let at = self.clock(Instant::now()).saturating_sub(age).as_millis();
        self.fetched_at.store(u64::try_from(at).unwrap_or(u64::MAX).max(1), Ordering::Release);
    }

    /// Loads the keys that an earlier process has stored.
    fn remember(&self, kept: &KeptKeys) -> Result<(), String> {
        let Some(Kept { document, fetched_at }) = kept.read()? else { return Ok(()) };
        let (keys, _) = parse(&document)?;
        let age = Duration::from_secs(seconds().saturating_sub(fetched_at));
        tracing::info!(age_seconds = age.as_secs(), "the issuer's last keys are known");
        self.take(keys, age);
        Ok(())
    }

    /// Fetches keys for as long as the process runs.
    fn work(&self, url: &str, kept: &KeptKeys, asked: &Receiver<()>) {
        let agents = agents(url, |name| std::env::var(name).ok());
        let (mut unused, mut kept_at) = (BTreeSet::new(), None::<Instant>);
        // The state that was last logged: whether the issuer is unavailable, and whether its tokens
        // can be verified all the same.
        let mut logged = (false, true);
        loop {
            {
                let mut state = self.state();
                (state.is_asked, state.is_running) = (false, true);
            }
            let revision = self.revision.load(Ordering::Acquire);
            let document = agents.clone().and_then(|agents| fetch(&agents, url));
            let fetched = document.and_then(|document| {
                let (keys, others) = parse(&document)?;
                for other in others.iter().filter(|other| !unused.contains(*other)) {
                    tracing::info!(url, "not used among the issuer's keys: {other}");
                }
                unused = others.into_iter().collect();
                // An issuer that publishes an empty key set has revoked all keys.
                let is_empty = keys.is_empty();
                self.take(keys, Duration::ZERO);
                Ok((document, is_empty))
            });
            let (document, failure) = match fetched {
                Ok((document, false)) => (Some(document), None),
                Ok((document, true)) => (Some(document), Some(NONE_OF_USE.to_owned())),
                Err(why) => (None, Some(why)),
            };
            self.end_fetch(failure.clone());
            let now = (failure.is_some(), self.is_usable());
            match &failure {
                _ if now == logged => {}
                None => tracing::info!(url, "the issuer's keys can be fetched again"),
                Some(why) if now.1 => {
                    tracing::warn!(
                        url,
                        "cannot fetch the issuer's keys, and uses its last ones: {why}"
                    );
                }
                Some(why) => {
                    tracing::warn!(
                        url,
                        "no keys of the issuer, so its tokens are answered 503: {why}"
                    );
                }
            }
            logged = now;
            let is_news = revision != self.revision.load(Ordering::Acquire);
            if let Some(document) = document
                && (is_news || kept_at.is_none_or(|at| KEPT_AGE_MAX <= at.elapsed()))
            {
                if let Err(error) = kept.write(&Kept { document, fetched_at: seconds() }) {
                    tracing::warn!(%error, "cannot keep the issuer's keys in the data directory");
                }
                kept_at = Some(Instant::now());
            }
            std::thread::sleep(PAUSE.min(self.refresh));
            let idle = if failure.is_some() { RETRY.min(self.refresh) } else { self.refresh };
            if asked.recv_timeout(idle.max(PAUSE)) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    }

    /// Wakes the requests that wait for a fetch, and updates the warnings for operators.
    fn end_fetch(&self, failure: Option<String>) {
        let notice = failure.as_ref().and_then(|why| {
            let age = self.age(Instant::now()).filter(|_| self.is_usable());
            match age {
                // A single failed fetch needs no warning.
                Some(age) if age < 2 * self.refresh => None,
                Some(age) => Some(format!(
                    "cannot fetch the token issuer's keys, and uses those of {} s ago: {why}",
                    age.as_secs()
                )),
                None => Some(format!(
                    "has no keys of the token issuer, whose tokens it answers 503: {why}"
                )),
            }
        });
        self.notices.set(notice.into_iter().collect());
        let mut state = self.state();
        state.failed = failure.map(String::into_boxed_str);
        state.ended += 1;
        state.is_running = false;
    }

    /// Whether there are keys that have not expired.
    fn is_usable(&self) -> bool {
        self.age(Instant::now()).is_some_and(|age| age < self.hard_expiry)
            && !self.state().keys.is_empty()
    }
}

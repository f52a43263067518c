//! Retries with exponential backoff and jitter.

use std::sync::{LazyLock, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use objects::archiver::clock::backoff;

/// Attempts of a request that cannot wait long, and the time in which they must begin.
const QUICK_TRIES: u32 = 3;
const QUICK_TIME: Duration = Duration::from_secs(2);
/// How long a command retries a request. Its failure may end hours of work.
const COMMAND_TIME: Duration = Duration::from_secs(60);

/// Who uses a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum User {
    /// It repeats whole operations, and must notice an outage soon.
    Server,
    Command,
}

/// Decides whether a failed request to a store is sent again.
#[derive(Debug)]
pub(crate) struct Retries {
    user: User,
    state: Mutex<StoreState>,
}

/// A command waits only for a store that is `Up`. Otherwise a wrong address would cost a minute,
/// and an outage a minute for each session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StoreState {
    Unreached,
    Up,
    /// A request has failed for good, and none has succeeded since.
    Down,
}

impl Retries {
    pub(crate) fn new(user: User) -> Retries {
        Retries { user, state: Mutex::new(StoreState::Unreached) }
    }

    /// Notes a response that proves the store's address, even if it is an error.
    pub(crate) fn note_reached(&self) {
        let mut state = self.state();
        if *state == StoreState::Unreached {
            *state = StoreState::Up;
        }
    }

    /// Repeats an idempotent request while its outcome is transient. Returns the last outcome.
    pub(crate) async fn run<T>(
        &self,
        request: impl AsyncFn() -> T,
        is_transient: impl Fn(&T) -> bool,
    ) -> T {
        let (began, mut attempts) = (Instant::now(), 0);
        loop {
            let outcome = request().await;
            attempts += 1;
            if !self.is_retried(is_transient(&outcome), attempts, began) {
                return outcome;
            }
            pause(attempts).await;
        }
    }

    /// Notes the outcome of a request's last attempt, and decides whether another one follows.
    pub(crate) fn is_retried(&self, is_transient: bool, attempts: u32, began: Instant) -> bool {
        let mut state = self.state();
        let has_time = if (self.user, *state) == (User::Command, StoreState::Up) {
            attempts < QUICK_TRIES || began.elapsed() < COMMAND_TIME
        } else {
            attempts < QUICK_TRIES && began.elapsed() < QUICK_TIME
        };
        if !is_transient {
            *state = StoreState::Up;
        } else if !has_time {
            *state = StoreState::Down;
        }
        is_transient && has_time
    }

    fn state(&self) -> MutexGuard<'_, StoreState> {
        self.state.lock().expect("a panic would have ended the process")
    }
}

/// How long to wait after `failed` attempts.
pub(crate) fn wait(failed: u32) -> Duration {
    backoff(failed, random())
}

/// Waits before the next attempt.
pub(crate) async fn pause(failed: u32) {
    tokio::time::sleep(wait(failed)).await;
}

/// The time since the first call.
pub(crate) fn clock() -> Duration {
    static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);
    BEGAN.elapsed()
}

pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the kernel has random numbers")
}

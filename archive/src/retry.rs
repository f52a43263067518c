//! Retries with exponential backoff and jitter.

use std::cell::Cell;
use std::sync::LazyLock;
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
    /// It repeats whole jobs, and must notice an outage soon.
    Server,
    Command,
}

/// Decides whether a failed request to a store is sent again.
#[derive(Debug)]
pub(crate) struct Retries {
    user: User,
    state: Cell<StoreState>,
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
        Retries { user, state: Cell::new(StoreState::Unreached) }
    }

    /// Notes a response that proves the store's address, even if it is an error.
    pub(crate) fn note_reached(&self) {
        if self.state.get() == StoreState::Unreached {
            self.state.set(StoreState::Up);
        }
    }

    /// Repeats an idempotent request while its outcome is transient. Returns the last outcome.
    pub(crate) async fn run<T>(
        &self,
        request: impl AsyncFn() -> T,
        is_transient: impl Fn(&T) -> bool,
    ) -> T {
        let (began, mut failed) = (Instant::now(), 0);
        loop {
            let outcome = request().await;
            if !is_transient(&outcome) {
                self.state.set(StoreState::Up);
                return outcome;
            }
            failed += 1;
            let is_retried = if (self.user, self.state.get()) == (User::Command, StoreState::Up) {
                failed < QUICK_TRIES || began.elapsed() < COMMAND_TIME
            } else {
                failed < QUICK_TRIES && began.elapsed() < QUICK_TIME
            };
            if !is_retried {
                self.state.set(StoreState::Down);
                return outcome;
            }
            pause(failed).await;
        }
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

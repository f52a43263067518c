//! Bounds the tests that run servers at the same time, at any number of test threads. Together they
//! must fit into the memory, the process's port claims, and 1,024 open files.

use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;

const TESTS_MAX: usize = 4;

static TAKEN: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

thread_local! {
    static SLOT: Slot = Slot::take();
}

struct Slot;

/// Waits for a slot, which the test keeps until its thread ends. Call it before taking any lock
/// that other tests take: they may hold all slots. The test's deadline begins with its slot.
pub(super) fn await_slot() {
    // A test's thread has the test's name. The threads that it starts share its slot.
    if thread::current().name().is_some_and(|name| name.contains("::")) {
        SLOT.with(|_| {});
        services::watch_test();
    }
}

impl Slot {
    fn take() -> Slot {
        let taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = RELEASED.wait_while(taken, |taken| *taken == TESTS_MAX);
        *taken.unwrap_or_else(PoisonError::into_inner) += 1;
        Slot
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        *TAKEN.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        RELEASED.notify_one();
    }
}

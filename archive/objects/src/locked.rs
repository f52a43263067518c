//! State that the archiver's threads share.

use std::sync::{Mutex, MutexGuard};

/// A mutex that is never held across an `await`. Another thread may run between any two calls, so
/// a check and the change that relies on it need one guard.
#[derive(Debug, Default)]
pub struct Locked<T>(Mutex<T>);

impl<T> Locked<T> {
    pub fn new(value: T) -> Locked<T> {
        Locked(Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("a panic would have ended the process")
    }

    pub fn set(&self, value: T) {
        *self.lock() = value;
    }
}

impl<T: Copy> Locked<T> {
    pub fn get(&self) -> T {
        *self.lock()
    }
}

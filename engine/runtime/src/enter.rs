//! System calls that submit to an io_uring, with retries. Some errors are temporary: the kernel was
//! short of memory (`EAGAIN`), or completions must be taken first (`EBUSY`). Nothing was submitted
//! then, so a retry is safe.

use std::io::{self, ErrorKind};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;

/// The pause before the first retry. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_micros(50);
/// After this many tries the error is returned. The pauses add up to 0.8 seconds, less than the
/// time after which other nodes take over the groups of a stalled log.
const TRIES_MAX: u32 = 15;

/// Makes the system call, and retries it if it was interrupted or failed with a temporary error.
///
/// # Errors
/// A temporary error that persists, and any other error at once.
pub(crate) fn enter(mut attempt: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    let mut tries = 1;
    loop {
        match attempt() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if passes(&error) && tries < TRIES_MAX => {
                thread::sleep(PAUSE_MIN * (1 << (tries - 1)));
                tries += 1;
            }
            outcome => return outcome,
        }
    }
}

fn passes(error: &io::Error) -> bool {
    let errno = error.raw_os_error();
    [Errno::AGAIN, Errno::BUSY].iter().any(|passing| errno == Some(passing.raw_os_error()))
}

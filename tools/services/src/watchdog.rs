//! The last deadline of a test. `cargo test` has none, and a wait for a program, a thread or a
//! future takes no timeout.

use std::io::{self, Write};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{env, fs, process, thread};

use rustix::process::{Pid, Signal, kill_process};

/// Far more than a quick test takes on a loaded machine.
const TEST_TIMEOUT: Duration = Duration::from_mins(10);

thread_local! {
    /// The end of the test's thread drops it, which ends the watchdog.
    static RUNNING: Sender<()> = start();
}

/// Ends the process and names the calling test, unless that ends within ten minutes of its first
/// call. Runs with ignored tests are exempt: nextest bounds them, and a drill may take hours.
pub fn watch_test() {
    // A test's thread has the test's name, unlike the threads that it starts.
    let is_test = thread::current().name().is_some_and(|name| name.contains("::"));
    if is_test && !env::args().any(|word| word == "--ignored" || word == "--include-ignored") {
        RUNNING.with(|_| {});
    }
}

fn start() -> Sender<()> {
    let (running, ended) = channel();
    let test = thread::current();
    thread::spawn(move || {
        if ended.recv_timeout(TEST_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            let name = test.name().unwrap_or_default();
            // The harness captures `eprintln!`, and would never show it.
            let _ = writeln!(io::stderr(), "test {name} hangs: it has run for {TEST_TIMEOUT:?}");
            kill_children();
            process::abort();
        }
    });
    running
}

/// An abort drops no handle, so the tests' servers would keep running.
fn kill_children() {
    for task in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let children = fs::read_to_string(task.path().join("children")).unwrap_or_default();
        for pid in children.split_whitespace().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

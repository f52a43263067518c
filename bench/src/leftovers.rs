//! Servers and directories that this program has created. They are registered here, so that an
//! interrupted run cleans up too.

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

static LEFTOVERS: Mutex<Leftovers> =
    Mutex::new(Leftovers { servers: vec![], folders: vec![], last_step: None });
/// The exit status that shells report for an interrupted program.
const STATUS_INTERRUPTED: i32 = 130;

struct Leftovers {
    servers: Vec<Pid>,
    folders: Vec<PathBuf>,
    last_step: Option<Box<dyn FnOnce() + Send>>,
}

fn leftovers() -> MutexGuard<'static, Leftovers> {
    // The lists are still correct if a thread panicked while it held the lock.
    LEFTOVERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers a server.
pub(crate) fn server_started(pid: Pid) {
    leftovers().servers.push(pid);
}

/// Removes a server before it is waited for: its id may be reused soon.
pub(crate) fn server_ends(pid: Pid) {
    leftovers().servers.retain(|known| *known != pid);
}

/// Registers a directory.
pub(crate) fn folder_made(path: PathBuf) {
    leftovers().folders.push(path);
}

/// Removes a deleted directory.
pub(crate) fn folder_gone(path: &PathBuf) {
    leftovers().folders.retain(|known| known != path);
}

/// Registers what an interrupted run does last.
pub(crate) fn before_exit(step: impl FnOnce() + Send + 'static) {
    leftovers().last_step = Some(Box::new(step));
}

/// On SIGINT and SIGTERM: kills the servers, deletes the directories, and exits.
///
/// # Errors
/// If signals cannot be handled.
pub(crate) fn remove_on_signals() -> Result<(), String> {
    let mut signals = Signals::new([SIGINT, SIGTERM]).map_err(|error| error.to_string())?;
    thread::spawn(move || {
        if signals.forever().next().is_some() {
            // While this lock is held, the scenario cannot continue with its next server.
            let mut leftovers = leftovers();
            remove(&mut leftovers);
            exit();
        }
    });
    Ok(())
}

/// Kills the servers and deletes the directories.
fn remove(leftovers: &mut Leftovers) {
    for pid in &leftovers.servers {
        // It may have ended by itself.
        let _gone = kill_process(*pid, Signal::KILL);
    }
    for path in &leftovers.folders {
        // If this fails, the directory stays.
        let _left = fs::remove_dir_all(path);
    }
    if let Some(step) = leftovers.last_step.take() {
        step();
    }
}

#[expect(clippy::exit, reason = "the current scenario would continue")]
fn exit() -> ! {
    std::process::exit(STATUS_INTERRUPTED)
}

//! A thread that watches the heartbeats of the cores. If a heartbeat stops, the core's thread is
//! interrupted, which wakes a core that sleeps beside runnable tasks. If the core stays silent, the
//! process is ended, so that a supervisor restarts it.
//!
//! A core inside a disk call is not dead: a restart would not help the disk. But its clients get no
//! answers meanwhile, so that is logged.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use model::error::Fatal;
use rustix::thread::{Pid, gettid};
use signal_hook::consts::SIGURG;

use crate::fatal::fatal;

/// The watchdog's limits.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Interval between checks; longer than any heartbeat interval of a healthy core.
    pub interval: Duration,
    /// Checks in a row without a heartbeat after which a core counts as dead.
    pub checks_max: u32,
}

/// Checks in a row that find a core waiting for its disk before that is logged.
const DISK_WAITS_MIN: u32 = 4;

/// Ten seconds: far longer than any turn. A core that is blocked for so long by anything but its
/// disk will not recover.
pub const LIMITS: Limits = Limits { interval: Duration::from_millis(250), checks_max: 40 };

#[derive(Debug, Default)]
pub struct Heartbeat {
    beats: AtomicU64,
    /// The core's thread, once it runs.
    thread: OnceLock<Pid>,
}

impl Heartbeat {
    /// Counts a heartbeat. To be called from the core's own thread only.
    pub fn beat(&self) {
        self.thread.get_or_init(gettid);
        self.beats.fetch_add(1, Ordering::Relaxed);
    }
}

/// Watches cores until all of them have dropped their heartbeats. Each check calls `on_disk_wait`
/// for each core that waits for its disk.
///
/// # Errors
/// If the system refuses a signal handler or a thread.
pub fn start(
    heartbeats: &[Arc<Heartbeat>],
    limits: Limits,
    on_disk_wait: impl Fn(usize) + Send + 'static,
) -> io::Result<()> {
    // The flag is not used, but without a handler the signal would not interrupt system calls.
    signal_hook::flag::register(SIGURG, Arc::new(AtomicBool::new(false)))?;
    let mut watched: Vec<Watched> = heartbeats.iter().enumerate().map(Watched::new).collect();
    let watch = move || {
        while !watched.is_empty() {
            let before = Instant::now();
            thread::sleep(limits.interval);
            // If the watchdog itself was late, the missing heartbeats prove nothing.
            let is_late = 2 * limits.interval < before.elapsed();
            watched.retain_mut(|core| core.check(is_late, limits, &on_disk_wait));
        }
    };
    thread::Builder::new().name("watchdog".to_owned()).spawn(watch).map(drop)
}

/// A core, and what the last check found.
struct Watched {
    core: usize,
    heartbeat: Weak<Heartbeat>,
    beats: u64,
    /// Checks in a row without a new heartbeat.
    missed: u32,
    /// How many of them found the core waiting for its disk.
    disk_waits: u32,
}

impl Watched {
    fn new((core, heartbeat): (usize, &Arc<Heartbeat>)) -> Watched {
        Watched { core, heartbeat: Arc::downgrade(heartbeat), beats: 0, missed: 0, disk_waits: 0 }
    }

    /// Checks the core. Returns whether it still exists.
    fn check(&mut self, is_late: bool, limits: Limits, on_disk_wait: &impl Fn(usize)) -> bool {
        let Some(heartbeat) = self.heartbeat.upgrade() else { return false };
        let Some(thread) = heartbeat.thread.get() else { return true };
        let beats = heartbeat.beats.load(Ordering::Relaxed);
        if std::mem::replace(&mut self.beats, beats) != beats {
            if 1 < self.missed {
                tracing::warn!(looks = self.missed, "core stalled and recovered");
            }
            if DISK_WAITS_MIN <= self.disk_waits {
                tracing::info!("disk answers again");
            }
            (self.missed, self.disk_waits) = (0, 0);
            return true;
        }
        let state = fs::read_to_string(format!("/proc/self/task/{thread}/stat"));
        let waits = state.is_ok_and(|stat| waits_for_disk(&stat));
        if waits {
            on_disk_wait(self.core);
            self.disk_waits = self.disk_waits.saturating_add(1);
            if self.disk_waits == DISK_WAITS_MIN {
                tracing::error!("disk does not answer: a core waits for it and serves no client");
            }
        } else if !is_late {
            self.missed += 1;
        }
        if limits.checks_max <= self.missed {
            let silent = limits.interval * limits.checks_max;
            fatal(Fatal::CoreDead, &format!("a core gave no sign of life for {silent:?}"));
        }
        interrupt(*thread);
        true
    }
}

/// Whether a thread is in a call that waits for a disk, or stopped by a debugger. `stat` is its
/// `/proc/.../stat`.
pub fn waits_for_disk(stat: &str) -> bool {
    // The name before the state is in parentheses and may contain any character.
    let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
    matches!(state, Some('D' | 't' | 'T'))
}

/// Interrupts the system call in which the thread waits.
#[expect(unsafe_code, reason = "no safe call sends a signal to one thread")]
fn interrupt(thread: Pid) {
    // SAFETY: the call touches no memory, and the signal has a handler. A thread that has ended
    // meanwhile gets no signal, since thread ids of this process refer to no other process.
    unsafe {
        libc::syscall(
            libc::SYS_tgkill,
            rustix::process::getpid().as_raw_nonzero().get(),
            thread.as_raw_nonzero().get(),
            SIGURG,
        );
    }
}

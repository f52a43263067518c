//! Decides once whether the process uses io_uring. Containers refuse it by default, so the runtime
//! also works with plain threads, epoll, `pwrite` and `fdatasync`. Both paths write the same bytes
//! and wait for the same sync. Where io_uring can serve the log but not the sockets, those use
//! epoll.
//!
//! The decision comes before glommio starts: glommio panics if the kernel refuses its first ring.

use std::sync::OnceLock;
use std::{fmt, io};

use io_uring::{IoUring, Probe, opcode};
use model::config::{IO, IoSetting};
use rustix::io::Errno;

use crate::enter::enter;
use crate::locked_memory::{self, Reservation};
use crate::reactor::socket_ring::SocketRing;
use crate::ring::Ring;
use crate::{direct, rt};

/// glommio refuses to start below this limit on locked memory, even as root.
const LOCKED_BYTES_MIN: u64 = 512 * 1024;

static CHOSEN: OnceLock<IoPath> = OnceLock::new();
/// Why sockets use epoll although the log uses io_uring.
static SOCKETS_OBSTACLE: OnceLock<String> = OnceLock::new();

/// How the process does IO.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IoPath {
    Uring,
    /// Plain system calls, because of an obstacle or else because the setting asks for them.
    Plain(Option<Obstacle>),
}

/// Why the process cannot use io_uring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The kernel, a seccomp filter or a security module refuses it, with this error.
    Refused(String),
    /// The limit on locked memory, which all processes of a user share, leaves too little.
    LockedMemory { limit_bytes: u64, needed_bytes: u64 },
}

/// Chooses the path of this process. Only the first choice counts, so it must precede all IO.
///
/// # Errors
/// If the setting requires io_uring, and the machine does not allow it.
pub fn choose(setting: IoSetting, cores: u32, shards: u32) -> Result<&'static IoPath, Obstacle> {
    let path = match setting {
        IoSetting::Auto => automatic(cores, shards),
        IoSetting::Uring => probe(cores, shards).map(|()| IoPath::Uring)?,
        IoSetting::Plain => IoPath::Plain(None),
    };
    Ok(CHOSEN.get_or_init(|| path))
}

/// The path of this process. A program that has not chosen gets the automatic choice for one core.
pub fn current() -> &'static IoPath {
    CHOSEN.get_or_init(|| automatic(1, 1))
}

/// How this process does IO and why, for people.
pub fn summary() -> String {
    let path = match (current(), sockets_obstacle()) {
        (path, None) => path.to_string(),
        (path, Some(why)) => format!("{path} for the log and epoll for sockets, because {why}"),
    };
    if direct::is_buffered() {
        format!("{path}; buffered writes, because the file system refuses direct IO")
    } else {
        format!("{path}; direct writes")
    }
}

/// Why sockets use epoll although the log uses io_uring, if they do.
pub fn sockets_obstacle() -> Option<&'static str> {
    SOCKETS_OBSTACLE.get().map(String::as_str)
}

/// Creates the ring for the sockets of the calling thread, if the machine allows it.
pub(crate) fn socket_ring() -> Option<SocketRing> {
    if sockets_obstacle().is_some() {
        return None;
    }

    let refused = |error: &io::Error| {
        tracing::warn!(%error, "a core cannot create its io_uring: its sockets use epoll");
        record_sockets_obstacle(error, &"another process has taken the locked memory");
    };
    locked_memory::release(SocketRing::locked_bytes());
    SocketRing::new().inspect_err(refused).ok()
}

/// `shortage` explains the error if it is a lack of locked memory.
fn record_sockets_obstacle(error: &io::Error, shortage: &dyn fmt::Display) {
    SOCKETS_OBSTACLE.get_or_init(|| match Errno::from_io_error(error) {
        Some(Errno::INVAL) => "a ring for sockets needs Linux 6.1".to_owned(),
        Some(Errno::NOMEM) => shortage.to_string(),
        _ => format!("the kernel refuses a ring for sockets: {error}"),
    });
}

impl IoPath {
    /// The value of the setting that selects this path.
    pub fn name(&self) -> &'static str {
        match self {
            IoPath::Uring => "uring",
            IoPath::Plain(_) => "plain",
        }
    }

    /// The reason for this path, as a word for programs.
    pub fn reason(&self) -> &'static str {
        match self {
            IoPath::Uring => "available",
            IoPath::Plain(None) => "setting",
            IoPath::Plain(Some(Obstacle::Refused(_))) => "refused",
            IoPath::Plain(Some(Obstacle::LockedMemory { .. })) => "locked_memory",
        }
    }
}

impl fmt::Display for IoPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IoPath::Uring => f.write_str("io_uring"),
            IoPath::Plain(None) => write!(f, "plain system calls, because {} is plain", IO.name),
            IoPath::Plain(Some(obstacle)) => write!(f, "plain system calls, because {obstacle}"),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Refused(error) => {
                write!(f, "the kernel or a seccomp filter refuses io_uring: {error}")
            }
            Obstacle::LockedMemory { limit_bytes, needed_bytes } => write!(
                f,
                "io_uring needs {} KiB of locked memory, and the user's processes share {} KiB",
                needed_bytes / 1024,
                limit_bytes / 1024
            ),
        }
    }
}

fn automatic(cores: u32, shards: u32) -> IoPath {
    probe(cores, shards).map_or_else(|obstacle| IoPath::Plain(Some(obstacle)), |()| IoPath::Uring)
}

/// Tries what the runtime needs of io_uring for a node of this size, and reserves the locked memory
/// of its rings.
fn probe(cores: u32, shards: u32) -> Result<(), Obstacle> {
    let (cores, shards) = (cores as usize, shards as usize);
    let required_bytes = cores * rt::locked_bytes() + shards * Ring::locked_bytes();
    let all_bytes = required_bytes + cores * SocketRing::locked_bytes();
    let limit_bytes = locked_memory::raise_limit();
    let needed_bytes = LOCKED_BYTES_MIN.max(all_bytes as u64);
    let short = Obstacle::LockedMemory { limit_bytes, needed_bytes };
    let obstacle = |error: io::Error| match Errno::from_io_error(&error) {
        Some(Errno::NOMEM) => short.clone(),
        _ => Obstacle::Refused(error.to_string()),
    };

    try_ring().map_err(obstacle)?;
    if limit_bytes < LOCKED_BYTES_MIN {
        return Err(short);
    }

    let reservation = match SocketRing::new().and_then(|_| Reservation::new(all_bytes)) {
        Ok(reservation) => reservation,
        Err(error) => {
            let reservation = Reservation::new(required_bytes).map_err(obstacle)?;
            record_sockets_obstacle(&error, &short);
            reservation
        }
    };
    reservation.keep();
    Ok(())
}

/// Makes all three system calls of io_uring, since a filter may refuse any of them.
fn try_ring() -> io::Result<()> {
    let ring = IoUring::new(1)?;
    let mut operations = Probe::new();
    ring.submitter().register_probe(&mut operations)?;
    // The newest operation that glommio requires.
    if !operations.is_supported(opcode::Recv::CODE) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    enter(|| ring.submit()).map(drop)
}

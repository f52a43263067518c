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
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::direct;
use crate::enter::enter;
use crate::reactor::socket_ring::{self, SocketRing};

/// glommio refuses to start below this limit on locked memory, even as root.
const LOCKED_BYTES_MIN: u64 = 512 * 1024;
/// glommio's three rings with 64 KiB of buffers each.
const LOCKED_BYTES_PER_CORE: u64 = 256 * 1024;
/// The ring of a log.
const LOCKED_BYTES_PER_SHARD: u64 = 16 * 1024;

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
    let refused = |error: &io::Error| {
        tracing::warn!(%error, "a core cannot create its io_uring: its sockets use epoll");
        note_sockets_obstacle(error);
    };
    sockets_obstacle().is_none().then(SocketRing::new)?.inspect_err(refused).ok()
}

fn note_sockets_obstacle(error: &io::Error) {
    SOCKETS_OBSTACLE.get_or_init(|| match Errno::from_io_error(error) {
        Some(Errno::INVAL) => "a ring for sockets needs Linux 6.1".to_owned(),
        Some(Errno::NOMEM) => "locked memory is short".to_owned(),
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

/// Tries what the runtime needs of io_uring for a node of this size.
fn probe(cores: u32, shards: u32) -> Result<(), Obstacle> {
    let limit_bytes = raise_locked_memory();
    let rings_bytes =
        u64::from(cores) * LOCKED_BYTES_PER_CORE + u64::from(shards) * LOCKED_BYTES_PER_SHARD;
    let short =
        Obstacle::LockedMemory { limit_bytes, needed_bytes: rings_bytes.max(LOCKED_BYTES_MIN) };
    match try_ring(rings_bytes) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOMEM) => Err(short),
        Err(error) => Err(Obstacle::Refused(error.to_string())),
        Ok(()) if limit_bytes < LOCKED_BYTES_MIN => Err(short),
        Ok(()) => {
            // The rings for sockets must not take the memory that later cores and logs need.
            let all_bytes = rings_bytes + u64::from(cores) * socket_ring::LOCKED_BYTES;
            if let Err(error) = try_ring(all_bytes).and_then(|()| SocketRing::new()) {
                note_sockets_obstacle(&error);
            }
            Ok(())
        }
    }
}

/// Raises the limit on locked memory as far as it goes, and returns it.
fn raise_locked_memory() -> u64 {
    let limit = getrlimit(Resource::Memlock);
    // If the kernel refuses, the lower limit stays and is reported.
    let _ = setrlimit(Resource::Memlock, Rlimit { current: limit.maximum, ..limit });
    getrlimit(Resource::Memlock).current.unwrap_or(u64::MAX)
}

/// Makes all three system calls of io_uring, since a filter may refuse any of them.
fn try_ring(locked_bytes: u64) -> io::Result<()> {
    let ring = IoUring::new(1)?;
    let mut operations = Probe::new();
    ring.submitter().register_probe(&mut operations)?;
    // The newest operation that glommio requires.
    if !operations.is_supported(opcode::Recv::CODE) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    enter(|| ring.submit())?;
    try_lock(&ring, locked_bytes)
}

/// Locks memory and unlocks it again. Only the kernel knows how much the user's other processes
/// have locked, and whether the limit applies to this one.
#[expect(unsafe_code, reason = "the kernel pins memory behind the compiler's back")]
fn try_lock(ring: &IoUring, bytes: u64) -> io::Result<()> {
    let mut memory = vec![0_u8; usize::try_from(bytes).map_err(io::Error::other)?];
    let buffer = libc::iovec { iov_base: memory.as_mut_ptr().cast(), iov_len: memory.len() };
    // SAFETY: the buffer is valid until it is unregistered, and the ring never gets an operation
    // that could use it.
    unsafe { ring.submitter().register_buffers(&[buffer]) }?;
    ring.submitter().unregister_buffers()
}

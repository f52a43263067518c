//! Divides a node's archiving among threads. They share one worker, whose locks order each
//! session's operations. So the division spreads the load, and any thread may handle any session.
//!
//! A node therefore has one claim of the archive, one pool of connections, and one list of recent
//! deletions and redactions. The simulator runs on one thread, so only tests of real servers cover
//! the races between these threads.

use std::hash::{DefaultHasher, Hash, Hasher};

use model::ids::SessionId;

/// One thread keeps up with about ten busy cores in the layout `v1`, which costs the most.
const CORES_PER_THREAD: usize = 8;

/// The number of the archiver's threads. Its bounds on requests and bytes are multiples of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Threads(usize);

impl Threads {
    pub const ONE: Threads = Threads(1);

    pub fn for_cores(cores: usize) -> Threads {
        Threads(cores.div_ceil(CORES_PER_THREAD).max(1))
    }

    pub fn count(self) -> usize {
        self.0
    }

    /// The thread that runs a core's tasks. Neighbours get different threads, because a node with
    /// few shards has them on its first cores. A thread has the number of its first core.
    pub fn of_core(self, core: usize) -> usize {
        core % self.0
    }

    /// The thread that reads a session, and caches its events.
    pub fn of_session(self, session: &SessionId) -> usize {
        place_of(&session.as_str(), self.0)
    }
}

/// An index below `count`, by hash.
pub(super) fn place_of(name: &impl Hash, count: usize) -> usize {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    usize::try_from(hasher.finish() % count as u64).expect("it is below a usize")
}

//! Keeps only the sessions in use in memory. The others are *records* in [tables](crate::tables).
//!
//! An id's record holds its session and its receipts. Both are *resident* together, and so are a
//! fork's bases. A record is *dirty* until a durable checkpoint has its changes, and
//! only a clean one can be unloaded. Code that looks an id up must [load](loading) it first, so
//! residency never changes what a command does.
//!
//! Reads, lists, appends, runs and the archiver's marks load a session with its bases. Other
//! commands load its *family*, the whole tree of forks. Requests for one id keep their order
//! meanwhile, and a committed entry stalls only its own group.

pub(crate) mod changes;
mod expired;
pub(crate) mod filing;
pub(crate) mod former_filings;
pub(crate) mod holds;
pub(crate) mod loading;
pub(crate) mod pinned;
pub(crate) mod stored_record;
mod superseding;
mod unloading;
pub(crate) mod walk;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::ids::{ArchiveId, Micros, SessionId};

use self::changes::Changes;
use self::expired::ExpiredOnDisk;
use self::holds::Holds;
use self::pinned::PinnedCursor;
use crate::state::ending::deletions::Key;
use crate::state::sessions::Slot;
use crate::tables::Tables;

#[derive(Debug, Default)]
pub(crate) struct Residency {
    pub(crate) tables: Tables,
    /// Whether the durable checkpoint lacks some of their superseded ranges.
    pub(crate) is_superseding: bool,
    /// The number of sessions according to the durable checkpoint.
    pub(crate) stored_sessions: u64,
    pub(crate) changes: Changes,
    pub(crate) holds: Holds,
    /// `None` once the [pinned] records are loaded.
    pub(crate) pinned_cursor: Option<PinnedCursor>,
    /// The ids that the node has yet to erase and that the start could not load.
    pub(crate) unread_unerased: BTreeSet<SessionId>,
    /// The number of sessions that are only in tables.
    pub(crate) unloaded: u64,
    /// For each archive, the number of records in tables with events that it alone holds.
    pub(crate) archives: BTreeMap<ArchiveId, u64>,
    /// The archive for which the tables name all sessions that it may lack.
    pub(crate) awaited: Option<ArchiveId>,
    /// Records that expire before this time stay in memory.
    pub(crate) horizon: Micros,
    pub(crate) expired: ExpiredOnDisk,
    /// Records that a walk has loaded. They leave first, so that they displace none in use.
    pub(crate) passing: VecDeque<SessionId>,
    /// While lists run, the sessions that have entered their index since the last turn.
    pub(crate) newly_indexed: Option<Vec<SessionId>>,
    /// The roots of the trees of forks that this turn has found to be needed whole.
    pub(crate) whole_trees: BTreeSet<Slot>,
    /// Where the search for sessions and for receipts to unload continues.
    hand: usize,
    receipt_hand: Option<Key>,
}

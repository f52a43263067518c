//! Keeps only the sessions in use in memory. The others are *records* in [tables](crate::tables).
//!
//! An id's record holds its session and its receipts. Both are *resident* together, and so are all
//! sessions that share events. A record is *dirty* until a durable checkpoint has its changes, and
//! only a clean one can be unloaded. Code that looks an id up must [load](loading) it first, so
//! residency never changes what a command does.

pub(crate) mod changes;
pub(crate) mod filing;
pub(crate) mod loading;
pub(crate) mod stored_record;
mod unloading;

use std::collections::{BTreeSet, VecDeque};

use model::ids::{ArchiveId, Micros};

use self::changes::Changes;
use crate::state::ending::deletions::Key;
use crate::state::sessions::Slot;
use crate::tables::Tables;

#[derive(Debug, Default)]
pub(crate) struct Residency {
    /// Whether changes are recorded for tables. If not, all sessions stay in memory.
    pub(crate) is_on: bool,
    /// Whether the durable checkpoint has tables in place of sessions. So have all later ones.
    pub(crate) is_converted: bool,
    pub(crate) tables: Tables,
    pub(crate) changes: Changes,
    /// The number of sessions that are only in tables.
    pub(crate) unloaded: u64,
    /// The archives that alone have held events of sessions in tables.
    pub(crate) archives: BTreeSet<ArchiveId>,
    /// The archive for which the tables name all sessions that it may lack.
    pub(crate) awaited: Option<ArchiveId>,
    /// Records that expire before this time stay in memory.
    pub(crate) horizon: Micros,
    /// Sessions that a walk has loaded. They leave first, so that they displace none in use.
    pub(crate) passing: VecDeque<Slot>,
    /// Where the search for sessions and for receipts to unload continues.
    hand: usize,
    receipt_hand: Option<Key>,
}

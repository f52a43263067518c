//! Runs the shipped archiver in a simulated process. [`Way`] is its bucket and its clock, and
//! `transport` reaches the shards. `checks` watches its operations.

mod checks;
mod host;
mod transport;
mod way;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use model::config::{ArchiveLayout, ReadCacheSettings};
use model::ids::{Micros, Placement};
use objects::Objects;
use objects::archiver::reconcile::{self, Peer, PeerArchive, Start};
use objects::archiver::tasks::{self, Pace, Schedule};
use objects::archiver::{StatusBoard, Threads, Worker, WorkerSettings, Writer};
use objects::ownership::{Holder, NodeDirectory};
use objects::store::{ArchiveError, Layout};
use shard::effect::{ArchiveCompare, ArchiveErase, ArchiveRead, Compared, Completion};

use crate::base::queue::MILLI;
use crate::machines::rival::{CLUSTER, Contest};
use crate::machines::tasks::{Tasks, Word};
use checks::Checks;
pub(crate) use host::Reconciled;
use transport::Core;
pub(crate) use way::Way;

/// Microseconds between two checks of the archive's identity and owner.
pub(crate) const RECHECK: u64 = 200 * MILLI;
/// Short-lived, so that most reads reach the store. It has room for windows of a few objects.
const READ_CACHE: ReadCacheSettings = ReadCacheSettings {
    bytes_max: 2 * 1024 * 1024,
    reclaim_permille: 250,
    compressed: false,
    ttl_ms: 100,
    cleanup_interval_ms: 500,
};

#[derive(Debug)]
pub(crate) struct Setup {
    pub(crate) holder: Holder,
    pub(crate) reconciled: Rc<Reconciled>,
    pub(crate) is_alone: bool,
    pub(crate) placement: Placement,
    /// The most doublings of the run.
    pub(crate) doublings: u8,
    /// Microseconds between two rounds or packs.
    pub(crate) interval: u64,
    /// Whether the archive gets the layout `packed` once the switch is due.
    pub(crate) is_packed: bool,
    /// Whether the process starts after that time.
    pub(crate) is_switch_due: bool,
    /// `None` unless the run has a second cluster.
    pub(crate) contest: Option<Rc<Contest>>,
}

#[derive(Debug)]
pub(crate) struct Archiver {
    way: Way,
    setup: Setup,
    worker: Worker<Objects<Way>, Way>,
    board: Arc<StatusBoard>,
    is_switch_due: Cell<bool>,
    checks: Checks,
}

/// The worker of a starting process.
fn worker(
    way: &Way,
    wants_packed: bool,
    cache_bytes: u64,
    holder: Holder,
    threads: Threads,
) -> (Worker<Objects<Way>, Way>, Arc<StatusBoard>) {
    let check_pause = Duration::from_micros(RECHECK);
    let read_cache = ReadCacheSettings { bytes_max: cache_bytes, ..READ_CACHE };
    let settings =
        WorkerSettings { wants_packed, check_pause, identity_age_max: check_pause, read_cache };
    let directory = NodeDirectory::in_memory(holder);
    let board = Arc::new(StatusBoard::new("simulated".to_owned(), CLUSTER, directory));
    let new_layout = if wants_packed { ArchiveLayout::Packed } else { ArchiveLayout::V1 };
    let store = Objects::new(way.clone(), 4).with_new_layout(new_layout);
    (Worker::new(store, way.clone(), settings, Arc::clone(&board), threads), board)
}

impl Archiver {
    /// Starts the archiver of a process. Each shard has a core of its own.
    pub(crate) fn start(tasks: &mut Tasks, way: Way, setup: Setup) -> Rc<Archiver> {
        let [idle, age, late] = [400, 1_500, 300].map(Duration::from_millis);
        let schedule = Schedule {
            pace: Pace { interval: Duration::from_micros(setup.interval), idle, age, late },
            linger: Duration::ZERO,
            erase_within: Duration::from_secs(6),
        };
        let wants_packed = setup.is_packed && setup.is_switch_due;
        // A node with three shards stands for a large one, which has several copiers.
        let threads = Threads::for_cores(4 * setup.placement.shards() as usize);
        let (worker, board) =
            worker(&way, wants_packed, READ_CACHE.bytes_max, setup.holder, threads);
        let is_switch_due = Cell::new(setup.is_switch_due);
        let checks = Checks::default();
        let archiver = Rc::new(Archiver { way, setup, worker, board, is_switch_due, checks });
        let this = Rc::clone(&archiver);
        tasks.begin(async move { this.worker.maintain().await });
        for shard in 0..archiver.setup.placement.shards() {
            let core = Core { archiver: Rc::clone(&archiver), shard };
            tasks.begin(async move { tasks::run(&core, schedule).await });
        }
        let start = Start {
            name: archiver.setup.holder.node.to_string(),
            memory: archiver.setup.reconciled.memory.get(),
            needed: Vec::new(),
            checkpointed: None,
            lost: Vec::new(),
            created_at: Micros(0),
            is_alone: archiver.setup.is_alone,
            pause: Duration::from_micros(RECHECK),
        };
        start.restrict(&archiver.board);
        let core = Core { archiver: Rc::clone(&archiver), shard: 0 };
        tasks.begin(async move { reconcile::run(&core, start).await });
        tasks.begin(Rc::clone(&archiver).read_earlier_lives());
        if archiver.setup.is_packed {
            tasks.begin(Rc::clone(&archiver).restore_promised());
            if !wants_packed {
                tasks.begin(Rc::clone(&archiver).switch_when_due());
            }
        }
        archiver
    }

    /// What the node reports to the others.
    pub(crate) fn as_peer(&self) -> Peer {
        let status = self.board.status();
        Peer {
            place: status.id.map_or(PeerArchive::Unknown, PeerArchive::Found),
            trusted: status.trusted(),
        }
    }

    /// Tells that the switch is due.
    pub(crate) fn allow_switch(&self) {
        self.is_switch_due.set(true);
    }

    /// Switches the layout under the running archiver, as a node does that was restarted with
    /// other settings.
    async fn switch_when_due(self: Rc<Archiver>) {
        let objects = Objects::new(self.way.clone(), 4);
        loop {
            self.way.desk.rest(RECHECK).await;
            let status = self.board.status();
            let is_due = self.is_switch_due.get() && status.layout == Some(Layout::V1);
            if is_due && status.is_owner() {
                // The next turn retries.
                let _switched = objects.switch_to_packed().await;
            }
        }
    }

    pub(crate) async fn read(self: Rc<Archiver>, shard: u32, ask: ArchiveRead) {
        let ArchiveRead { read, archive, life, stored, first, last, nearby } = ask;
        let result = self.worker.read(Some(archive), (&life, stored), first..=last, nearby).await;
        let result = result.map_err(|error| error.to_string());
        self.complete(shard, Completion::ArchiveRead { read, result });
    }

    pub(crate) async fn compare(self: Rc<Archiver>, shard: u32, ask: ArchiveCompare) {
        let ArchiveCompare { number, archive, life, stored, events } = ask;
        let compare = self.worker.compare(archive, &life, stored, events);
        let outcome = match self.as_owner(compare, Result::is_ok).await {
            Ok(()) => Compared::Same,
            Err(ArchiveError::Conflict(_)) => Compared::Different,
            Err(_) => Compared::Unavailable,
        };
        self.complete(shard, Completion::ArchiveCompared { number, outcome });
    }

    pub(crate) async fn erase(self: Rc<Archiver>, shard: u32, ask: ArchiveErase) {
        let ArchiveErase { number, life, what } = ask;
        let is_done = Writer::erase_step(&*self, &life, &what).await.is_ok();
        self.complete(shard, Completion::ArchiveErased { number, is_done });
    }

    fn complete(&self, shard: u32, completion: Completion) {
        self.way.desk.tell(shard, Word::Done(completion));
    }
}

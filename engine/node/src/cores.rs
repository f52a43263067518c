//! Starts one executor for each core and waits until all have ended. Its errors say what the
//! machine refuses.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread::JoinHandle;
use std::{fmt, io};

use model::config::{CORES, CORES_MAX, LOG_SYNC};
use model::error::Fatal;
use model::ids::ShardId;
use runtime::SyncStrategy;
use runtime::direct::device_writes_through;
use runtime::rt::ExecutorError;
use runtime::watchdog::{self, Heartbeat};
use rustix::thread::sched_getaffinity;
use shard::shard::Shard;

use crate::core::Plan;
use crate::core_threads::{CoreThread, CoreThreads, Executor};
use crate::driver::Clock;
use crate::routing::followed::FollowedLeaders;
use crate::routing::hub::Homes;
use crate::routing::lists::summaries::ListSummaries;
use crate::routing::mesh;
use crate::routing::moves::ClientCounts;
use crate::routing::peers::Heard;
use crate::settings::{ListenerTask, Settings};
use crate::status::node_status::NodeStatus;
use crate::status::stop::Stopper;
use crate::storage::data_dir::provenance;
use crate::storage::disk::probe;
use crate::storage::files;
use crate::storage::layout::ShardDir;

/// Why a node cannot start, or why it stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CoresError {
    /// The machine lacks or refuses something that the server needs.
    Machine(String),
    /// A setting cannot be used on this machine.
    Configuration(String),
    /// A listener could not be opened.
    Listeners(String),
}

impl CoresError {
    /// The exit status of the process.
    pub fn fatal(&self) -> Fatal {
        match self {
            CoresError::Machine(_) => Fatal::Machine,
            CoresError::Configuration(_) => Fatal::Configuration,
            CoresError::Listeners(_) => Fatal::Failed,
        }
    }
}

impl fmt::Display for CoresError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CoresError::Machine(why)
            | CoresError::Configuration(why)
            | CoresError::Listeners(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for CoresError {}

/// A running node.
#[derive(Debug)]
pub struct Cores {
    executors: Vec<Executor>,
    file_threads: Vec<JoinHandle<()>>,
    stopper: Stopper,
}

impl Cores {
    /// Starts an executor on each core and divides the shards among them. `shards` holds every
    /// shard of the placement, opened.
    ///
    /// # Errors
    /// What the machine refuses: cores, threads, or writes to the disk.
    ///
    /// # Panics
    /// If `shards` does not hold every shard of the placement exactly once.
    pub fn start(
        settings: &Settings,
        shards: Vec<(ShardId, Shard)>,
        listeners: ListenerTask,
    ) -> Result<Cores, CoresError> {
        Cores::start_on(Cores::threads(settings.cores)?, settings, shards, listeners)
    }

    /// Starts only the threads of so many cores, which can then open the shards.
    ///
    /// # Errors
    /// If the machine refuses cores or threads.
    pub fn threads(wanted: Option<usize>) -> Result<CoreThreads, CoresError> {
        let threads: Result<_, _> = (0..core_count(wanted)?).map(CoreThread::start).collect();
        threads.map(CoreThreads).map_err(refused)
    }

    /// Like [`Cores::start`], on threads that exist.
    pub fn start_on(
        CoreThreads(threads): CoreThreads,
        settings: &Settings,
        shards: Vec<(ShardId, Shard)>,
        listeners: ListenerTask,
    ) -> Result<Cores, CoresError> {
        let count = threads.len();
        let clock = Clock::start();
        let homes = Homes {
            placement: settings.placement,
            cores: count,
            cluster: settings.cluster.clone(),
            client_counts: ClientCounts::new(count),
            followed: FollowedLeaders::new(settings.placement),
            summaries: ListSummaries::new(settings.placement, clock.start),
        };
        let mut per_core = spread(shards, &homes);
        check_storage(settings)?;
        let status =
            NodeStatus::new(settings.placement, &settings.cluster, settings.intent.clone());
        let stopper = Stopper::new(count, status);
        if settings.cluster.is_copy {
            provenance::watch(&settings.data_dir, stopper.clone())
                .map_err(machine("watch over a copied directory"))?;
        }
        let heard = Heard::default();
        let mut cores =
            Cores { executors: Vec::new(), file_threads: Vec::new(), stopper: stopper.clone() };
        let mut starts = Vec::new();
        let heartbeats: Vec<Arc<Heartbeat>> = (0..count).map(|_| Arc::default()).collect();
        // A core that waits for a stalled disk counts as alive: a supervisor that restarted the
        // server would not help the disk.
        let alive = stopper.clone();
        let on_disk_wait = move |core| alive.note_heartbeat(core);
        watchdog::start(&heartbeats, watchdog::LIMITS, on_disk_wait)
            .map_err(machine("watch over cores"))?;
        for (((core, heartbeat), ends), thread) in
            heartbeats.into_iter().enumerate().zip(mesh::connect_cores(count)).zip(threads)
        {
            let (files, threads) = files::start(core, settings.segment_bytes)
                .map_err(machine("start file threads"))?;
            cores.file_threads.extend(threads);
            let (started, start) = sync_channel(1);
            starts.push(start);
            let plan = Plan {
                core,
                homes: homes.clone(),
                shards: std::mem::take(&mut per_core[core]),
                ends,
                files,
                listeners: Arc::clone(&listeners),
                settings: settings.clone(),
                stopper: stopper.clone(),
                heard: heard.clone(),
                clock,
                heartbeat,
                started,
            };
            cores.executors.push(thread.serve(plan));
        }
        cores.await_starts(&starts)
    }

    /// Waits until every core runs. If one fails to start, the others are asked to stop, and the
    /// caller is expected to end the process.
    fn await_starts(mut self, starts: &[Receiver<()>]) -> Result<Cores, CoresError> {
        let Some(failed) = starts.iter().position(|start| start.recv().is_err()) else {
            return Ok(self);
        };
        self.stopper.begin();
        Err(match self.executors.swap_remove(failed).join() {
            Err(error) => refused(error),
            Ok(Err(why)) => CoresError::Machine(why),
            Ok(Ok(())) => CoresError::Machine("a core ended at its start".to_owned()),
        })
    }

    /// The handle that stops the node.
    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Waits until all cores have ended.
    ///
    /// # Errors
    /// The first failure of a core; a requested stop is none.
    pub fn join(self) -> Result<(), CoresError> {
        let mut outcome = Ok(());
        for executor in self.executors {
            let ended = match executor.join() {
                Ok(done) => done.map_err(CoresError::Listeners),
                Err(error) => Err(refused(error)),
            };
            outcome = outcome.and(ended);
        }
        for thread in self.file_threads {
            thread.join().expect("a panic would have ended the process");
        }
        outcome
    }
}

/// The number of CPUs on which the process may run.
///
/// # Errors
/// If the machine does not tell.
pub fn cpu_count() -> Result<usize, CoresError> {
    let allowed = sched_getaffinity(None)
        .map_err(|error| CoresError::Machine(format!("cannot see the CPUs: {error}")))?;
    Ok(usize::try_from(allowed.count()).expect("no machine has that many"))
}

/// How many cores to use. Cores that are not pinned can share CPUs, so the CPUs set no bound here.
fn core_count(wanted: Option<usize>) -> Result<usize, CoresError> {
    let count = wanted.map_or_else(cpu_count, Ok)?;
    if !(1..=CORES_MAX as usize).contains(&count) {
        let why = format!("{count} cores cannot be used: {} may be 1 to {CORES_MAX}", CORES.name);
        return Err(CoresError::Configuration(why));
    }
    Ok(count)
}

/// Divides the shards among the cores.
fn spread(shards: Vec<(ShardId, Shard)>, homes: &Homes) -> Vec<Vec<(ShardId, Shard)>> {
    let mut ids: Vec<u32> = shards.iter().map(|(id, _)| id.0).collect();
    ids.sort_unstable();
    assert!(ids.into_iter().eq(0..homes.placement.shards()), "every shard once");
    let mut per_core: Vec<Vec<_>> = (0..homes.cores).map(|_| Vec::new()).collect();
    for (id, shard) in shards {
        per_core[homes.core_of(id)].push((id, shard));
    }
    per_core
}

/// Checks that the device under a directory suits a strategy.
///
/// # Errors
/// If the strategy needs a device that writes through, and this one is not known to.
pub fn check_sync(sync: SyncStrategy, dir: &Path) -> Result<(), CoresError> {
    if sync == SyncStrategy::Link {
        return Ok(());
    }
    let found = match device_writes_through(dir) {
        Ok(true) => return Ok(()),
        Ok(false) => "this one has a volatile cache and no forced unit access".to_owned(),
        Err(error) => format!("cannot tell whether the device writes through: {error}"),
    };
    let name = LOG_SYNC.name;
    Err(CoresError::Configuration(format!(
        "{name}=dsync needs a device that writes through, else use link; {found}"
    )))
}

/// Writes and reads back a block in each shard's directory, in the same way as the log.
fn check_storage(settings: &Settings) -> Result<(), CoresError> {
    check_sync(settings.sync, &settings.data_dir)?;
    (0..settings.placement.shards())
        .map(|shard| ShardDir::new(&settings.data_dir, ShardId(shard)))
        .try_for_each(|dir| probe(&dir, settings.sync))
        .map_err(CoresError::Machine)
}

fn machine(operation: &str) -> impl Fn(io::Error) -> CoresError + '_ {
    move |error| CoresError::Machine(format!("cannot {operation}: {error}"))
}

fn refused(error: ExecutorError) -> CoresError {
    CoresError::Machine(match error {
        ExecutorError::LockedMemory { limit, needed } => {
            format!("the limit on locked memory is {limit} bytes; at least {needed} are needed")
        }
        ExecutorError::NoSuchCpu(cpu) => format!("there is no CPU {cpu} to run on"),
        ExecutorError::Os(why) => format!("an executor cannot run: {why}"),
    })
}

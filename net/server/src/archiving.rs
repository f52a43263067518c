//! Connects the archiver's tasks, which run on the archive's threads, to the cores.

pub(crate) mod access;
pub(crate) mod directory;
pub(crate) mod reconciling;

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use archive::calls::{self, Call};
use archive::tasks::{self, Schedule};
use archive::{AnyStore, Archiver, Clock, Node, SystemClock, Worker, reconcile};
use model::api::{Reply, Unarchived, UnarchivedPage};
use model::archived::PackedMark;
use model::ending::LifeMark;
use model::ids::{ArchiveId, Micros};
use model::limits::{ARCHIVE_CALLS_PER_CORE, SEGMENT_BYTES};
use model::request::Request;
use net::{Auth, Operator};
use node::{Gateway, ShardStatus, Stopper};
use runtime::rt;
use shard::effect::EvictionOrder;
use tokio::sync::mpsc;

use crate::backlog::Backlog;
use crate::disk_budget::DiskBudget;
use reconciling::Reconciling;

/// The archiver of one core.
#[derive(Debug, Clone)]
pub(crate) struct Archiving {
    pub(crate) archiver: Archiver,
    pub(crate) backlog: Backlog,
    pub(crate) schedule: Schedule,
    /// The limit of the node's disk usage.
    pub(crate) budget: DiskBudget,
    pub(crate) reconciling: Reconciling,
}

/// A core, as its thread of the archiver sees it.
struct Core<'a> {
    number: usize,
    /// The shards of the whole node.
    shards: u32,
    calls: mpsc::Sender<Call<Gateway>>,
    stopper: Stopper,
    worker: &'a Worker,
    budget: DiskBudget,
    reconciling: Reconciling,
    operator: Operator,
    auth: Auth,
}

impl Archiving {
    /// Starts the tasks for the calling core, and serves their requests until the server stops.
    pub(crate) async fn run(self, gateway: Gateway, operator: Operator, auth: Auth) {
        let Archiving { archiver, backlog, schedule, budget, reconciling } = self;
        rt::spawn_local(backlog.clone().count(gateway.clone(), schedule.patience()));
        let (calls, mut received) = mpsc::channel::<Call<Gateway>>(ARCHIVE_CALLS_PER_CORE);
        let number = gateway.core();
        let shards = gateway.placement().shards();
        let stopper = gateway.stopper();
        if number == 0 {
            stopper.status().set_held_back(reconciling.start.memory.is_copy);
            rt::spawn_local(backlog.judge(gateway.clone(), schedule.patience()));
        }
        archiver.spawn_on(archiver.threads().of_core(number), async move |worker| {
            let core = Core {
                number,
                shards,
                calls,
                stopper,
                worker,
                budget,
                reconciling,
                operator,
                auth,
            };
            let reconcile = async {
                if number == 0 {
                    Box::pin(reconcile::run(&core, core.reconciling.start.clone())).await;
                }
            };
            tokio::join!(reconcile, tasks::run(&core, schedule));
        });
        let gateway = Rc::new(gateway);
        while let Some(call) = received.recv().await.filter(|_| !gateway.stopping()) {
            rt::spawn_local(call(Rc::clone(&gateway)));
        }
    }
}

impl Core<'_> {
    /// Runs work on the core. A stopping core drops the call, which halts the task: see [`Node`].
    async fn on_core<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Gateway) -> T + Send + 'static,
    ) -> T {
        let (call, result) = calls::new(work);
        drop(self.calls.send(call).await);
        let Ok(result) = result.await else { return pending().await };
        result
    }

    /// The shards report under the same locks, which a thread of low priority must not hold.
    async fn shard_statuses(&self) -> Vec<Option<ShardStatus>> {
        self.on_core(async |gateway| Vec::from_iter(gateway.stopper().status().shards())).await
    }

    /// Bytes to evict because the disk is full. Other programs can fill it before the data
    /// directory reaches its limit.
    async fn missing_bytes(&self) -> u64 {
        let shards = Vec::from_iter(self.shard_statuses().await.into_iter().flatten());
        let is_full = shards.iter().any(|shard| shard.gauges.no_space);
        if is_full { shards.len() as u64 * SEGMENT_BYTES } else { 0 }
    }
}

impl Clock for Core<'_> {
    fn now(&self) -> Duration {
        SystemClock.now()
    }

    fn wall(&self) -> Micros {
        SystemClock.wall()
    }

    async fn sleep(&self, time: Duration) {
        SystemClock.sleep(time).await;
        if self.stopper.stopping() {
            pending::<()>().await;
        }
    }

    fn random(&self) -> u64 {
        SystemClock.random()
    }
}

impl Node for Core<'_> {
    type Store = AnyStore;
    type Time = SystemClock;

    fn core(&self) -> usize {
        self.number
    }

    fn worker(&self) -> &Worker {
        self.worker
    }

    async fn call(&self, request: Request) -> Reply {
        self.on_core(async move |gateway| gateway.call(request).await).await
    }

    async fn unarchived(&self, request: Unarchived) -> UnarchivedPage {
        self.on_core(async move |gateway| gateway.unarchived(request).await).await
    }

    async fn unarchived_of_thread(&self, request: Unarchived) -> UnarchivedPage {
        let threads = self.worker.threads();
        let own = threads.of_core(self.number);
        let is_own = move |core| threads.of_core(core) == own;
        self.on_core(async move |gateway| gateway.unarchived_of_cores(is_own, request).await).await
    }

    async fn mark_archived(&self, archive: ArchiveId, watermarks: Vec<LifeMark>) -> bool {
        self.on_core(async move |gateway| gateway.mark_archived(archive, watermarks).await).await
    }

    async fn mark_packed(&self, archive: ArchiveId, watermarks: Vec<PackedMark>) -> bool {
        self.on_core(async move |gateway| gateway.mark_packed(archive, watermarks).await).await
    }

    async fn needs_room(&self) -> bool {
        0 < self.budget.measured().over.max(self.missing_bytes().await)
    }

    async fn next_excess(&self) -> u64 {
        self.budget.next().await.excess.max(self.missing_bytes().await)
    }

    async fn evict(&self, archive: ArchiveId, bytes: u64, has_tails: bool) {
        let order = EvictionOrder { archive, bytes, has_tails };
        self.on_core(async move |gateway| gateway.evict(order)).await;
    }

    fn trusts_clock(&self) -> bool {
        self.stopper.status().trusts_clock()
    }

    async fn set_archive_failing(&self, is_failing: bool) {
        self.on_core(async move |gateway| gateway.set_archive_failing(is_failing)).await;
    }
}

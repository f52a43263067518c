//! Keeps a node and its archive in agreement, although either may go back in time.
//!
//! ```text
//!  counting --the archive's counter is lower--> audit: erases and copies again, names losses
//!      |
//!      +--it is higher, or the node is a copy--> catch_up: holds back what the archive has more of
//! ```
//!
//! Each node raises a counter in the archive before its first write and after later ones, and keeps
//! the count in its [`Memory`].
//!
//! While the two agree, only a rare sample of sessions is compared. No watermark goes back
//! and nothing is replicated: each node repairs the archive from its own replicas (`plan`,
//! `repair`), and reports its own `findings`. If the archive has lost its `identity`, a node writes
//! that again. Another archive at the same place needs `trust`.
//!
//! A counter does not show single lost objects, a store that loses only the writes since the last
//! check, or the lost writes of a node that has left. A read, an eviction or the sample finds
//! those, but none of them compares titles or metadata. A node on a volume snapshot serves its old
//! state until it has compared, and its history diverges if it takes appends meanwhile.

mod audit;
mod catch_up;
mod counting;
mod error;
mod findings;
mod identity;
mod memory;
pub(crate) mod plan;
mod repair;
mod requests;
pub(crate) mod trust;

use std::cell::{RefCell, RefMut};
use std::time::Duration;

use futures_util::future::{join, join5};
use model::api::Reply;
use model::health::Cause;
use model::ids::{ArchiveId, Micros, ShardId};
use model::reconcile::{Hold, Order, Reconcile};
use tokio::sync::Mutex;

use super::status::Permit;
use super::{Node, StatusBoard};
use crate::error::ArchiveResult;
use findings::Findings;
pub use memory::Memory;
pub use trust::{Peer, PeerArchive};

/// The first pause before a retry, and the time between two reports.
const STEP: Duration = Duration::from_millis(200);

/// What reconciliation needs of a node beyond [`Node`].
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Host: Node {
    fn shards(&self) -> u32;

    /// Whether the node's replicas have applied what their groups had at its start.
    async fn has_caught_up(&self) -> bool;

    async fn ask_shard(&self, shard: ShardId, step: Reconcile) -> Reply;

    /// One entry for each other data node, whether it responds or not.
    async fn peers(&self) -> Vec<Peer>;

    /// Records the archive's revocations, suspensions and resumes that are newer than the node's.
    /// Returns the damage that has kept some of them from the node.
    async fn merge_restrictions(&self) -> ArchiveResult<Option<String>>;

    /// Stores the memory durably, and returns whether that succeeded.
    async fn save(&self, memory: Memory) -> bool;

    /// Takes the operator's order, if one waits.
    fn take_order(&self) -> Option<Order>;

    /// Shows the state to operators. The orders that were taken are in effect.
    fn publish(&self, report: Report);
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Each text follows the node's name.
    pub problems: Vec<(Cause, String)>,
    /// Whether the shards refuse all clients.
    pub is_held_back: bool,
}

/// What a node knows when it starts.
#[derive(Debug, Clone)]
pub struct Start {
    /// The name of its counter.
    pub name: String,
    /// If it says that the node is a copy, the shards must begin with [`Hold::All`].
    pub memory: Memory,
    /// The archives that hold evicted events, except those that the settings declare lost.
    pub needed: Vec<ArchiveId>,
    /// The archive that a single node had at its last checkpoint.
    pub checkpointed: Option<ArchiveId>,
    /// The archives that the settings declare lost.
    pub lost: Vec<ArchiveId>,
    /// When its data directory was created. Older sessions that it lacks are a former owner's.
    pub created_at: Micros,
    pub is_alone: bool,
    /// The time between two checks of the counter.
    pub pause: Duration,
}

impl Start {
    /// Keeps the node from writing until [`run`] permits it. Must precede the first write.
    pub fn restrict(&self, board: &StatusBoard) {
        board.set_permit(Permit { trusted: self.trusted(), writable: None });
    }

    /// 0.4.0 remembered only its last archive, which may be wrong if another has evicted events.
    fn trusted(&self) -> Option<ArchiveId> {
        let last = ArchiveId(self.memory.archive);
        if self.memory.trusted.is_some() || last.0 == 0 {
            return self.memory.trusted();
        }
        let has_all = self.needed.iter().all(|it| *it == last);
        (has_all || self.memory.loss_accepted_at != 0).then_some(last)
    }

    /// The archives that the node is known to have used. One may appear twice.
    pub fn archives(&self) -> impl Iterator<Item = ArchiveId> {
        let last = ArchiveId(self.memory.archive);
        self.needed.iter().copied().chain([last]).filter(|it| it.0 != 0)
    }
}

struct Reconciler<'a, H> {
    host: &'a H,
    start: Start,
    findings: RefCell<Findings>,
    saved: Mutex<Memory>,
}

/// Reconciles the whole node, and never returns.
pub async fn run(host: &impl Host, start: Start) {
    let mut memory = Memory { stopped_on: 0, ..start.memory };
    memory.trust(start.trusted());
    let (findings, saved) = (RefCell::new(Findings::new(memory)), Mutex::new(start.memory));
    let it = Reconciler { host, start, findings, saved };
    let identify = join(it.restore_identity(), it.decide_trust());
    join5(identify, it.count(), it.catch_up(), it.audit(), it.enforce()).await;
}

impl<H: Host> Reconciler<'_, H> {
    /// Passes the findings on to the shards, the disk and the operator.
    async fn enforce(&self) {
        // The findings may have changed before this task first runs, and the shards have not.
        let mut held = Some(if self.start.memory.is_copy { Hold::All } else { Hold::NONE });
        let mut logged = Vec::new();
        loop {
            let has_caught_up = self.host.has_caught_up().await;
            if self.findings.borrow().has_caught_up != has_caught_up {
                self.findings_mut().has_caught_up = has_caught_up;
            }
            if let Some(order) = self.host.take_order() {
                tracing::warn!(?order, "an operator has overruled the comparison with the archive");
                self.findings_mut().obey(order, self.host.status().id, self.host.wall());
                self.update_permit();
            }
            let (hold, problems) = {
                let findings = self.findings.borrow();
                (findings.hold(), findings.problems())
            };
            if held.as_ref() != Some(&hold) {
                // The result of a copy's comparison has the same cause as the wait for it.
                logged.retain(|_| held != Some(Hold::All));
                held = self.tell_shards(&hold).await.then_some(hold);
            }
            self.save().await;
            self.host.board().accept_losses(Micros(self.memory().loss_accepted_at));
            if let Some(held) = &held {
                let is_held_back = *held == Hold::All;
                self.host.publish(Report { problems: problems.clone(), is_held_back });
            }
            // An operator who has read the warning must find the problem in `status`.
            for (cause, text) in problems.iter().filter(|(cause, _)| !logged.contains(cause)) {
                tracing::warn!(cause = cause.name(), "this node {text}");
            }
            logged = problems.iter().map(|(cause, _)| *cause).collect();
            self.host.sleep(STEP).await;
        }
    }

    async fn tell_shards(&self, hold: &Hold) -> bool {
        let mut all_know = true;
        for shard in (0..self.host.shards()).map(ShardId) {
            let reply = self.host.ask_shard(shard, Reconcile::Hold(hold.clone())).await;
            all_know &= matches!(reply, Reply::Inventory(_));
        }
        all_know
    }

    /// A full disk must not stop the counter. An outdated memory costs a comparison after a start.
    async fn save(&self) {
        let mut saved = self.saved.lock().await;
        let memory = self.memory();
        if *saved != memory && self.host.save(memory).await {
            *saved = memory;
        }
    }

    fn memory(&self) -> Memory {
        self.findings.borrow().memory
    }

    /// The present archive, once its counter was read.
    fn archive(&self) -> Option<ArchiveId> {
        self.findings.borrow().counted_in.filter(|it| self.host.status().id == Some(*it))
    }

    /// The other loops see the change when the caller next waits.
    fn findings_mut(&self) -> RefMut<'_, Findings> {
        self.host.board().wake();
        self.findings.borrow_mut()
    }

    /// The pause before a comparison is repeated that has failed so often.
    fn retry_pause(&self, failures: u32) -> Duration {
        STEP.saturating_mul(2_u32.saturating_pow(failures)).min(60 * self.start.pause)
    }
}

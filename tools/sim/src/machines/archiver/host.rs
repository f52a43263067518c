//! Connects the comparison of node and archive to a simulated node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use model::api::Reply;
use model::health::Cause;
use model::ids::{ArchiveId, Seq, SessionId, ShardId};
use model::reconcile::{Order, Reconcile};
use model::request::Query;
use objects::archiver::reconcile::{Host, Memory, Peer, Report};
use objects::store::ArchiveResult;

use super::transport::Core;

/// What a data directory keeps of the comparison, and what the audits observe.
#[derive(Debug, Default)]
pub(crate) struct Reconciled {
    pub(crate) memory: Cell<Memory>,
    report: RefCell<Report>,
    /// The archive that the operator is about to confirm.
    pub(crate) confirmed: Cell<Option<ArchiveId>>,
    /// The sessions of which a shard has listed evicted events.
    pub(crate) evicted: RefCell<BTreeSet<SessionId>>,
}

impl Reconciled {
    pub(crate) fn problem(&self, cause: Cause) -> Option<String> {
        self.report.borrow().problems.iter().find(|it| it.0 == cause).map(|it| it.1.clone())
    }
}

impl Host for Core {
    fn shards(&self) -> u32 {
        self.archiver.setup.placement.shards()
    }

    /// Even a replica that lags must do no harm.
    async fn has_caught_up(&self) -> bool {
        true
    }

    async fn ask_shard(&self, shard: ShardId, step: Reconcile) -> Reply {
        let reply =
            self.archiver.way.desk.shard(shard.0, Query::Reconcile(Box::new(step)).into()).await;
        if let Reply::Inventory(page) = &reply {
            let evicted = page.sessions.iter().filter(|it| Seq(0) < it.local_after);
            let mut known = self.archiver.setup.reconciled.evicted.borrow_mut();
            known.extend(evicted.map(|it| it.life.session.clone()));
        }
        reply
    }

    async fn peers(&self) -> Vec<Peer> {
        self.archiver.way.desk.peers().await
    }

    /// Simulated clients have no tokens, so no order restricts them.
    async fn merge_restrictions(&self) -> ArchiveResult<Option<String>> {
        Ok(None)
    }

    async fn save(&self, memory: Memory) -> bool {
        self.archiver.setup.reconciled.memory.set(memory);
        true
    }

    fn take_order(&self) -> Option<Order> {
        let confirmed = self.archiver.setup.reconciled.confirmed.take()?;
        (self.archiver.board.status().id == Some(confirmed)).then_some(Order::AcceptLoss)
    }

    fn publish(&self, report: Report) {
        self.archiver.setup.reconciled.report.replace(report);
    }
}

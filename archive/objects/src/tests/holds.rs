//! What the reconciliation tells the shards of a node that starts on a copy.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use model::api::Reply;
use model::ids::{Micros, ShardId};
use model::reconcile::{Hold, Inventory, Order, Reconcile};

use super::memory::{Memory as Bucket, done};
use super::node::TestNode;
use crate::archiver::reconcile::{self, Host, Memory, Peer, Report, Start};
use crate::error::ArchiveResult;

/// What a node's only shard, its data directory and its operator were told.
#[derive(Debug, Default)]
pub(super) struct Told {
    hold: RefCell<Option<Hold>>,
    memory: Cell<Memory>,
    report: RefCell<Option<Report>>,
}

impl Host for TestNode {
    fn shards(&self) -> u32 {
        1
    }

    async fn has_caught_up(&self) -> bool {
        true
    }

    async fn ask_shard(&self, _: ShardId, step: Reconcile) -> Reply {
        if let Reconcile::Hold(hold) = step {
            self.told.hold.replace(Some(hold));
        }
        Reply::Inventory(Inventory::default().into())
    }

    async fn peers(&self) -> Vec<Peer> {
        Vec::new()
    }

    async fn merge_restrictions(&self) -> ArchiveResult<Option<String>> {
        Ok(None)
    }

    async fn save(&self, memory: Memory) -> bool {
        self.told.memory.set(memory);
        true
    }

    fn take_order(&self) -> Option<Order> {
        None
    }

    fn publish(&self, report: Report) {
        self.told.report.replace(Some(report));
    }
}

/// Runs a node whose archive is known, and responds to each request at once.
fn reconciled(bucket: &Bucket, memory: Memory) -> Told {
    let node = TestNode::on(bucket);
    done(node.worker.ownership(Duration::ZERO)).unwrap();
    let start = Start {
        name: "node".to_owned(),
        memory,
        needed: Vec::new(),
        checkpointed: None,
        lost: Vec::new(),
        created_at: Micros(0),
        is_alone: true,
        pause: Duration::from_secs(1),
    };
    {
        let mut running = pin!(reconcile::run(&node, start));
        for _ in 0..20 {
            assert!(running.as_mut().now_or_never().is_none());
        }
    }
    node.told
}

#[test]
fn a_copy_serves_again_however_soon_its_comparison_ends() {
    for has_stopped_cleanly in [true, false] {
        let bucket = Bucket::default();
        let original = reconciled(&bucket, Memory::default()).memory.get();
        let mut memory = if has_stopped_cleanly { original.stopped(1) } else { original };
        memory.is_copy = true;

        let told = reconciled(&bucket, memory);
        assert_eq!(told.report.into_inner(), Some(Report::default()));
        assert_eq!(told.hold.into_inner(), Some(Hold::NONE), "{has_stopped_cleanly}");
    }
}

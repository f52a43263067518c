//! The loops that write a packed archive, on a node without sessions.

use std::cell::Cell;
use std::time::Duration;

use futures_util::FutureExt;
use model::api::{Reply, Unarchived, UnarchivedPage};
use model::archived::PackedMark;
use model::ask::Ask;
use model::ending::LifeMark;
use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Micros};

use super::memory::{Memory, MemoryWorker};
use crate::Objects;
use crate::archiver::tasks::packing;
use crate::archiver::{Clock, Node};
use crate::ownership::{Holder, NodeDirectory};
use crate::packed::copier::Pace;
use crate::store::{Identity, Layout};

const INTERVAL: Duration = Duration::from_millis(100);

struct EmptyNode {
    clock: Memory,
    worker: MemoryWorker,
    /// Keeps the loop for objects in its work.
    is_busy: Cell<bool>,
    /// Whether the loop for packs has asked for news.
    was_asked: Cell<bool>,
}

#[test]
fn packs_resume_after_a_loss_that_only_their_loop_has_seen() {
    let clock = Memory::default();
    // The worker then finds no identity, and leaves the status to the test.
    clock.is_full.set(true);
    let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
    let worker = clock.worker(directory, INTERVAL, INTERVAL);
    let node = EmptyNode { clock, worker, is_busy: Cell::default(), was_asked: Cell::default() };
    let mut task = Box::pin(packing::run(&node, Pace::new(INTERVAL, 600 * INTERVAL)));
    let mut writes_packs = |archive, is_busy| {
        node.board().is(Identity {
            id: ArchiveId(archive),
            conditional: true,
            layout: Layout::Packed,
        });
        node.board().set_ownership(&super::ownership::claim_of_owner());
        node.is_busy.set(is_busy);
        (0..10).for_each(|_| assert!(task.as_mut().now_or_never().is_none()));
        node.was_asked.take()
    };
    assert!(writes_packs(1, true));
    assert!(!writes_packs(2, true));
    assert!(writes_packs(1, false));
}

impl Clock for EmptyNode {
    fn now(&self) -> Duration {
        self.clock.now()
    }

    fn wall(&self) -> Micros {
        self.clock.wall()
    }

    async fn sleep(&self, time: Duration) {
        self.clock.sleep(time).await;
    }

    fn random(&self) -> u64 {
        self.clock.random()
    }
}

impl Node for EmptyNode {
    type Store = Objects<Memory>;
    type Time = Memory;

    fn worker(&self) -> &MemoryWorker {
        &self.worker
    }

    async fn unarchived_of_node(&self, ask: Unarchived) -> UnarchivedPage {
        self.was_asked.set(true);
        self.unarchived(ask).await
    }

    async fn needs_room(&self) -> bool {
        while self.is_busy.get() {
            self.sleep(INTERVAL).await;
        }
        false
    }

    fn core(&self) -> usize {
        0
    }

    async fn call(&self, _: Ask) -> Reply {
        Refusal::from(Code::SessionNotFound).into()
    }

    async fn unarchived(&self, _: Unarchived) -> UnarchivedPage {
        UnarchivedPage::default()
    }

    async fn mark_archived(&self, _: ArchiveId, _: Vec<LifeMark>) -> bool {
        true
    }

    async fn mark_packed(&self, _: ArchiveId, _: Vec<PackedMark>) -> bool {
        true
    }

    async fn next_excess(&self) -> u64 {
        0
    }

    async fn evict(&self, _: ArchiveId, _: u64, _: bool) {}
}

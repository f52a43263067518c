//! The loops that write a packed archive, on a node without sessions.

use std::time::Duration;

use futures_util::FutureExt;
use model::ids::ArchiveId;

use super::memory::Memory;
use super::node::TestNode;
use crate::archiver::Node;
use crate::archiver::copier::Pace;
use crate::archiver::tasks::packing;
use crate::store::{Identity, Layout};

const INTERVAL: Duration = Duration::from_millis(100);

#[test]
fn packs_resume_after_a_loss_that_only_their_loop_has_seen() {
    let bucket = Memory::default();
    // The worker then finds no identity, and leaves the status to the test.
    bucket.is_full.set(true);
    let node = TestNode::on(&bucket);
    let mut task = Box::pin(packing::run(&node, Pace::new(INTERVAL, 600 * INTERVAL)));
    let mut writes_packs = |archive, is_busy| {
        node.board().is(Identity {
            id: ArchiveId(archive),
            capabilities: Layout::Packed.capabilities(true),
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

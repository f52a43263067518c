//! Runs the copier of a packed archive. A thread has only one, so that it writes one pack a flush
//! interval.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join;
use model::ids::ArchiveId;

use crate::archiver::copier::{Copier, Pace};
use crate::archiver::node::Node;
use crate::store::Capabilities;

/// The longest time between two checks for sessions that are due.
const OBJECTS_PAUSE_MAX: Duration = Duration::from_secs(5);

struct Packing<'a, N> {
    node: &'a N,
    archive: ArchiveId,
    /// Whether one of the two loops has ended. The other may have missed a short loss of the
    /// archive during its work, and must end too, since they only restart together.
    has_ended: Cell<bool>,
}

/// Copies to each packed archive that this cluster owns.
pub(crate) async fn run(node: &impl Node, pace: Pace) {
    loop {
        let archive = node.board().wait_for(|| packed_archive(node)).await;
        let packing = Packing { node, archive, has_ended: Cell::new(false) };
        let copier = Copier::new(archive, pace);
        let packs = packing.repeat(pace.interval, async || {
            copier.write_packs(node).await;
            false
        });
        let objects = packing.repeat(pace.interval.min(OBJECTS_PAUSE_MAX), async || {
            copier.write_objects(node, node.needs_room().await).await
        });
        join(packs, objects).await;
    }
}

fn packed_archive(node: &impl Node) -> Option<ArchiveId> {
    let status = node.status();
    status.id.filter(|_| status.can(Capabilities::takes_parts) && status.may_write())
}

impl<N: Node> Packing<'_, N> {
    /// Does some work once an interval while the archive stays the same, and again at once if the
    /// work returns true.
    async fn repeat(&self, interval: Duration, work: impl AsyncFn() -> bool) {
        let has_ended = || self.has_ended.get() || packed_archive(self.node) != Some(self.archive);
        while !has_ended() {
            let next = self.node.now() + interval;
            if !Box::pin(work()).await {
                self.node.pause(next.saturating_sub(self.node.now()), has_ended).await;
            }
        }
        self.has_ended.set(true);
        self.node.board().wake();
    }
}

//! Runs the copier of a packed archive. One core does that for the whole node, so that the node
//! writes one pack a flush interval.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join;
use model::api::{Event, EventsPage, Reply, Unarchived, UnarchivedPage, UnarchivedRow};
use model::archived::PackedMark;
use model::ask::Query;
use model::context::Kind;
use model::ids::{ArchiveId, Micros, SessionId};
use model::life::Life;
use model::limits::ARCHIVE_SESSIONS_PER_SCAN;

use super::{STOP_POLL, show_backlog};
use crate::archiver::counting::count_write;
use crate::archiver::job::{Job, JobOutcome};
use crate::archiver::node::Node;
use crate::packed::copier::{Copier, Pace, PackedEnds};
use crate::packed::jobs::{PackedJob, PackedOutcome};
use crate::store::Layout;

/// The longest time between two checks for sessions that are due.
const OBJECTS_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Long enough for the several turns of an append.
const SLICE_PAUSE: Duration = Duration::from_millis(1);

struct Packing<'a, N> {
    node: &'a N,
    archive: ArchiveId,
    /// Whether one of the two loops has ended. The other may have missed a short loss of the
    /// archive during its work, and must end too, since they only restart together.
    has_ended: Cell<bool>,
}

/// Copies to each packed archive that this cluster owns, until the server stops.
pub(crate) async fn run(node: &impl Node, pace: Pace) {
    while !node.is_stopping() {
        if let Some(archive) = packed_archive(node) {
            let ends = Packing { node, archive, has_ended: Cell::new(false) };
            let copier = Copier::new(pace);
            let packs = ends.repeat(pace.interval, async || {
                copier.write_packs(&ends).await;
                false
            });
            let pause = pace.interval.min(OBJECTS_PAUSE_MAX);
            let objects = ends
                .repeat(pause, async || copier.write_objects(&ends, node.needs_room().await).await);
            join(packs, objects).await;
        }
        node.sleep(STOP_POLL / 4).await;
    }
}

fn packed_archive(node: &impl Node) -> Option<ArchiveId> {
    let status = node.status();
    let is_packed = status.layout.is_some_and(|layout| layout != Layout::V1);
    status.id.filter(|_| is_packed && status.may_write())
}

impl<N: Node> Packing<'_, N> {
    /// Does some work once an interval while the archive stays the same, and again at once if the
    /// work returns true.
    async fn repeat(&self, interval: Duration, work: impl AsyncFn() -> bool) {
        let mut next = self.node.now();
        while !self.has_ended.get()
            && !self.node.is_stopping()
            && packed_archive(self.node) == Some(self.archive)
        {
            let now = self.node.now();
            if now < next {
                self.node.sleep(STOP_POLL.min(next - now)).await;
            } else if !work().await {
                next = now + interval;
            }
        }
        self.has_ended.set(true);
    }
}

impl<N: Node> PackedEnds for Packing<'_, N> {
    async fn unarchived(&self) -> UnarchivedPage {
        // Without the archive, reading many sessions from the disk would be useless.
        let limit = if self.node.status().refuses_writes { 1 } else { ARCHIVE_SESSIONS_PER_SCAN };
        let mut page =
            self.node.unarchived_of_node(Unarchived { archive: self.archive, limit }).await;
        show_backlog(self.node, &page);
        if limit == 1 {
            page.sessions = page.rows.len() as u64;
        }
        page
    }

    async fn session(&self, session: &SessionId) -> Option<UnarchivedRow> {
        if self.node.is_stopping() {
            return None;
        }
        match self.node.call(Query::Record(self.archive, session.clone()).into()).await {
            Reply::Unarchived(mut page) => page.rows.pop(),
            _ => None,
        }
    }

    async fn read(&self, life: &Life, kind: Option<Kind>, page: EventsPage) -> Option<Vec<Event>> {
        self.node.read_events(life, kind, page).await
    }

    async fn mark(&self, marks: Vec<PackedMark>) -> bool {
        self.node.mark_packed(self.archive, marks).await
    }

    async fn run(&self, job: PackedJob) -> Option<PackedOutcome> {
        if self.node.is_stopping() {
            return None;
        }
        match self.node.perform(Job::Packed { archive: self.archive, job }).await? {
            JobOutcome::Packed(outcome) => Some(outcome),
            _ => None,
        }
    }

    fn count(&self, tenant: &str, sizes: &[usize], is_done: bool, took: Duration) {
        count_write(tenant, sizes, is_done.then_some(sizes.len()), took);
    }

    async fn pause(&self) {
        self.node.sleep(SLICE_PAUSE).await;
    }

    fn now(&self) -> (Duration, Micros) {
        (self.node.now(), self.node.wall())
    }
}

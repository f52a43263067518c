//! Runs the copier of a packed archive. One core does that for the whole node, so that the node
//! writes one pack a flush interval.

use std::time::{Duration, Instant};

use archive::packed::copier::{Copier, Pace, PackedEnds};
use archive::packed::jobs::{PackedJob, PackedOutcome};
use archive::{Archiver, Job, JobOutcome, Layout};
use futures_lite::future::zip;
use model::api::{Event, EventsPage, Reply, Unarchived, UnarchivedPage, UnarchivedRow};
use model::archived::PackedMark;
use model::ask::Query;
use model::context::Kind;
use model::ids::{ArchiveId, Micros, SessionId};
use model::life::Life;
use model::limits::ARCHIVE_SESSIONS_PER_SCAN;
use node::Gateway;
use runtime::rt;

use super::calls::{ask, read_events, wall_clock};
use super::{STOP_POLL, show_backlog};
use crate::server::disk_budget::DiskBudget;

/// The longest time between two checks for sessions that are due.
const OBJECTS_PAUSE_MAX: Duration = Duration::from_secs(5);

struct Node {
    gateway: Gateway,
    archiver: Archiver,
    archive: ArchiveId,
    began: Instant,
}

/// Copies to each packed archive that this cluster owns, until the server stops.
pub(super) async fn run(gateway: Gateway, archiver: Archiver, budget: DiskBudget, pace: Pace) {
    while !gateway.stopping() {
        if let Some(archive) = packed_archive(&archiver) {
            let (gateway, archiver) = (gateway.clone(), archiver.clone());
            let node = Node { gateway, archiver, archive, began: Instant::now() };
            let copier = Copier::new(pace);
            let packs = node.repeat(pace.interval, async || {
                copier.write_packs(&node).await;
                false
            });
            let pause = pace.interval.min(OBJECTS_PAUSE_MAX);
            let objects = node.repeat(pause, async || {
                copier.write_objects(&node, 0 < budget.measured().over).await
            });
            zip(packs, objects).await;
        }
        rt::sleep(STOP_POLL / 4).await;
    }
}

fn packed_archive(archiver: &Archiver) -> Option<ArchiveId> {
    let status = archiver.status();
    let is_packed = status.layout.is_some_and(|layout| layout != Layout::V1);
    status.id.filter(|_| is_packed && status.cluster.is_some() && status.is_owner())
}

impl Node {
    /// Does some work once an interval while the archive stays the same, and again at once if the
    /// work returns true.
    async fn repeat(&self, interval: Duration, work: impl AsyncFn() -> bool) {
        let mut next = Instant::now();
        while !self.gateway.stopping() && packed_archive(&self.archiver) == Some(self.archive) {
            let now = Instant::now();
            if now < next {
                rt::sleep(STOP_POLL.min(next - now)).await;
            } else if !work().await {
                next = now + interval;
            }
        }
    }
}

impl PackedEnds for Node {
    async fn unarchived(&self) -> UnarchivedPage {
        // Without the archive, reading many sessions from the disk would be useless.
        let limit =
            if self.archiver.status().error.is_some() { 1 } else { ARCHIVE_SESSIONS_PER_SCAN };
        let mut page =
            self.gateway.unarchived_of_node(Unarchived { archive: self.archive, limit }).await;
        show_backlog(&self.gateway, &page);
        if limit == 1 {
            page.sessions = page.rows.len() as u64;
        }
        page
    }

    async fn session(&self, session: &SessionId) -> Option<UnarchivedRow> {
        if self.gateway.stopping() {
            return None;
        }
        match self.gateway.call(Query::Record(self.archive, session.clone())).await {
            Reply::Unarchived(mut page) => page.rows.pop(),
            _ => None,
        }
    }

    async fn read(&self, life: &Life, kind: Option<Kind>, page: EventsPage) -> Option<Vec<Event>> {
        read_events(&self.gateway, life, kind, page).await
    }

    async fn mark(&self, marks: Vec<PackedMark>) -> bool {
        self.gateway.mark_packed(self.archive, marks).await
    }

    async fn run(&self, job: PackedJob) -> Option<PackedOutcome> {
        if self.gateway.stopping() {
            return None;
        }
        match ask(&self.archiver, Job::Packed { archive: self.archive, job }).await? {
            JobOutcome::Packed(outcome) => Some(outcome),
            _ => None,
        }
    }

    fn count(&self, tenant: &str, sizes: &[usize], is_done: bool, took: Duration) {
        archive::count_write(tenant, sizes, is_done.then_some(sizes.len()), took);
    }

    fn now(&self) -> (Duration, Micros) {
        (self.began.elapsed(), wall_clock())
    }
}

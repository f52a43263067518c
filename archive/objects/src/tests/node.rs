//! A node with the real worker. It lists no session, and invents the events that are read.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use model::api::{Event, EventsPage, Reply, Unarchived, UnarchivedPage};
use model::archived::PackedMark;
use model::context::Kind;
use model::ending::{LifeMark, NumberedLife};
use model::error::{Code, Refusal};
use model::ids::{ArchiveId, Micros};
use model::life::Life;
use model::request::Request;

use super::holds::Told;
use super::memory::{Memory, MemoryWorker, lines};
use crate::Objects;
use crate::archiver::{Clock, Node};
use crate::ownership::{Holder, NodeDirectory};

const INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct TestNode {
    pub(super) clock: Memory,
    pub(super) worker: MemoryWorker,
    /// Keeps the loop for objects in its work.
    pub(super) is_busy: Cell<bool>,
    /// Whether the loop for packs has asked for news.
    pub(super) was_asked: Cell<bool>,
    /// The first and the last event of each read.
    pub(super) reads: RefCell<Vec<(u64, u64)>>,
    /// Later events are unavailable.
    pub(super) last_seq: u64,
    pub(super) told: Told,
}

impl TestNode {
    pub(super) fn on(bucket: &Memory) -> TestNode {
        let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
        TestNode {
            clock: bucket.clone(),
            worker: bucket.worker(directory, INTERVAL, INTERVAL),
            is_busy: Cell::default(),
            was_asked: Cell::default(),
            reads: RefCell::default(),
            last_seq: u64::MAX,
            told: Told::default(),
        }
    }
}

impl Clock for TestNode {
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

impl Node for TestNode {
    type Store = Objects<Memory>;
    type Time = Memory;

    fn worker(&self) -> &MemoryWorker {
        &self.worker
    }

    async fn unarchived_of_thread(&self, request: Unarchived) -> UnarchivedPage {
        self.was_asked.set(true);
        self.unarchived(request).await
    }

    async fn read_events(
        &self,
        incarnation: &Life,
        _: Option<Kind>,
        page: EventsPage,
    ) -> Option<Vec<Event>> {
        let first = page.cursor.0 + 1;
        let last = self.last_seq.min(page.cursor.0 + u64::from(page.limit));
        self.reads.borrow_mut().push((first, last));
        let incarnation = NumberedLife::new(incarnation.session.clone(), incarnation.created_at, 0);
        Some(
            lines(&incarnation, first, last, "")
                .into_iter()
                .map(|it| Event::new(it.seq, it.json))
                .collect(),
        )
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

    async fn call(&self, _: Request) -> Reply {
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

    async fn set_archive_failing(&self, _: bool) {}

    fn trusts_clock(&self) -> bool {
        true
    }
}

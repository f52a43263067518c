//! What the archiver's tasks need of their node.

use std::time::Duration;

use model::api::{Event, EventsPage, Reply, Unarchived, UnarchivedPage};
use model::archived::PackedMark;
use model::call::{self, IntoCall};
use model::context::Kind;
use model::ending::LifeMark;
use model::error::Refusal;
use model::ids::ArchiveId;
use model::life::Life;
use model::request::Request;

use super::{Backend, Clock, Status, StatusBoard, Worker, Writer};

/// The worker, and the transport to one core of a node.
///
/// Once the server stops, requests and sleeps no longer return. So each task halts between two
/// operations of the worker, and none is cancelled while its write may still reach the store.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Node: Clock {
    type Store: Backend;
    type Time: Clock;

    fn core(&self) -> usize;

    fn worker(&self) -> &Worker<Self::Store, Self::Time>;

    /// Sends a request to the group of its session.
    async fn call(&self, request: Request) -> Reply;

    /// The next sessions that the archive lacks, of the groups that this core leads.
    async fn unarchived(&self, request: Unarchived) -> UnarchivedPage;

    /// The same for all cores whose tasks run on this core's thread.
    async fn unarchived_of_thread(&self, request: Unarchived) -> UnarchivedPage;

    /// Has watermarks replicated, and returns whether all of them were.
    async fn mark_archived(&self, archive: ArchiveId, watermarks: Vec<LifeMark>) -> bool;

    /// The same for the layout `packed`. Those of sessions that have ended count as replicated.
    async fn mark_packed(&self, archive: ArchiveId, watermarks: Vec<PackedMark>) -> bool;

    /// Whether the data directory exceeds its limit.
    async fn needs_room(&self) -> bool;

    /// Waits for the next measurement of the data directory, and returns the bytes to free.
    async fn next_excess(&self) -> u64;

    /// Has this core's shards free their share of `bytes`. See
    /// [`has_tails`](crate::store::Capabilities::has_tails).
    async fn evict(&self, archive: ArchiveId, bytes: u64, has_tails: bool);

    /// Tells this core's shards whether the node's own access to the archive fails.
    async fn set_archive_failing(&self, is_failing: bool);

    /// Whether this node's wall clock may decide that something in the archive is old.
    fn trusts_clock(&self) -> bool;

    /// The simulator puts its checks around the worker here.
    fn writer(&self) -> &impl Writer {
        self.worker()
    }

    fn board(&self) -> &StatusBoard {
        self.worker().board()
    }

    fn status(&self) -> Status {
        self.board().status()
    }

    async fn request<C: IntoCall>(&self, call: C) -> Result<C::Reply, Refusal> {
        self.call(call.into()).await.into_result()
    }

    /// Sleeps for a time, or until the status needs the caller.
    async fn pause(&self, time: Duration, is_needed: impl Fn() -> bool) {
        self.timeout(time, self.board().wait_until(is_needed)).await;
    }

    /// `None` if the events are unavailable, or if another incarnation has the id.
    async fn read_events(
        &self,
        incarnation: &Life,
        kind: Option<Kind>,
        page: EventsPage,
    ) -> Option<Vec<Event>> {
        Some(self.request(incarnation.call(call::events(kind, page))).await.ok()?.events)
    }
}

//! Group commit: the sessions that need the same statement at the same time share it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use objects::archiver::Threads;
use objects::locked::Locked;
use objects::store::ArchiveResult;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_postgres::Row;

use super::sessions::Fence;

/// A larger part gains nothing from a shared statement, and would delay the others.
const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// How long a batch waits for the one before it, which may be waiting for a lock.
const TURN_WAIT: Duration = Duration::from_millis(20);

/// The part of one session in a statement.
pub(super) struct BatchEntry<T> {
    pub(super) fence: Fence,
    pub(super) value: T,
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl<T> BatchEntry<T> {
    /// A part of one row, whose value has so many bytes.
    pub(super) fn new(fence: &Fence, value: T, bytes: usize) -> BatchEntry<T> {
        let bytes = bytes + fence.exact.as_ref().map_or(0, String::len);
        BatchEntry { fence: fence.clone(), value, rows: 1, bytes }
    }
}

/// Collects the parts of one kind of statement while the previous statement runs. The caller that
/// opens a batch owns it and runs it, so no part outlives its callers.
pub(super) struct Batcher<T> {
    rows_max: usize,
    open: Locked<Weak<Locked<Batch<T>>>>,
    /// One statement runs for each of the archiver's threads.
    turn: Semaphore,
}

struct Batch<T> {
    /// Ordered by id, so that the statements of different nodes tend to lock rows in one order.
    members: BTreeMap<String, Member<T>>,
    rows: usize,
    bytes: usize,
}

type Member<T> = (Arc<BatchEntry<T>>, oneshot::Sender<ArchiveResult<Option<Row>>>);

impl<T> Batcher<T> {
    pub(super) fn new(rows_max: usize, threads: Threads) -> Batcher<T> {
        Batcher { rows_max, open: Locked::default(), turn: Semaphore::new(threads.count()) }
    }

    /// Runs a statement that begins after this call, for this part and perhaps others. `statement`
    /// gets at most one part of each id, and returns rows that begin with an id. The result is the
    /// row of this part.
    pub(super) async fn run(
        &self,
        part: BatchEntry<T>,
        statement: impl AsyncFn(&[&BatchEntry<T>]) -> ArchiveResult<Vec<Row>>,
    ) -> ArchiveResult<Option<Row>> {
        let part = Arc::new(part);
        if part.rows < self.rows_max && part.bytes < BATCH_BYTES_MAX {
            let (sender, outcome) = oneshot::channel();
            if let Some(batch) = self.join((Arc::clone(&part), sender)) {
                self.lead(batch, &statement).await;
            }
            if let Ok(outcome) = outcome.await {
                return outcome;
            }
        }
        // If a batch has failed, the cause may be another session. Or its leader was cancelled.
        Ok(statement(&[&part]).await?.pop())
    }

    /// Adds a member to the open batch, or else to a new one, which the caller must lead.
    fn join(&self, member: Member<T>) -> Option<Arc<Locked<Batch<T>>>> {
        let (id, rows, bytes) = (member.0.fence.id.clone(), member.0.rows, member.0.bytes);
        let mut newest = self.open.lock();
        if let Some(open) = newest.upgrade() {
            let mut open = open.lock();
            let fits = open.rows + rows <= self.rows_max && open.bytes + bytes <= BATCH_BYTES_MAX;
            if fits && !open.members.contains_key(&id) {
                open.members.insert(id, member);
                (open.rows, open.bytes) = (open.rows + rows, open.bytes + bytes);
                return None;
            }
        }
        let batch = Arc::new(Locked::new(Batch { members: [(id, member)].into(), rows, bytes }));
        *newest = Arc::downgrade(&batch);
        Some(batch)
    }

    async fn lead(
        &self,
        batch: Arc<Locked<Batch<T>>>,
        statement: impl AsyncFn(&[&BatchEntry<T>]) -> ArchiveResult<Vec<Row>>,
    ) {
        let _turn = timeout(TURN_WAIT, self.turn.acquire()).await;
        // The jobs that are ready to run join first.
        yield_now().await;
        let batch = {
            // A caller on another thread refers to the batch while it joins.
            let _no_joins = self.open.lock();
            Arc::into_inner(batch).expect("only the leader keeps a batch")
        };
        let mut members = std::mem::take(&mut batch.lock().members);
        // A cancelled caller no longer holds its session's turn.
        members.retain(|_, (_, sender)| !sender.is_closed());
        let parts: Vec<&BatchEntry<T>> = members.values().map(|(part, _)| &**part).collect();
        let mut rows: ArchiveResult<BTreeMap<String, Row>> = statement(&parts)
            .await
            .map(|rows| rows.into_iter().map(|row| (row.get(0), row)).collect());
        if rows.is_err() && 1 < members.len() {
            return;
        }
        for (id, (_, sender)) in members {
            let outcome = rows.as_mut().map(|rows| rows.remove(&id)).map_err(|it| it.clone());
            // The caller may have been cancelled meanwhile.
            let _ = sender.send(outcome);
        }
    }
}

impl<T> fmt::Debug for Batcher<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batcher").finish_non_exhaustive()
    }
}

/// One value of each part, for an array parameter.
pub(super) fn array<'a, T, V>(parts: &[&'a T], value: impl Fn(&'a T) -> V) -> Vec<V> {
    parts.iter().map(|part| value(part)).collect()
}

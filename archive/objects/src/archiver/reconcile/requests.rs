//! What reconciliation asks of the worker and of the groups.

use model::api::{Reply, UnarchivedRow};
use model::call::{self, IntoCall};
use model::ending::NumberedLife;
use model::ids::{ArchiveId, SessionId};
use model::request::Request;

use super::error::{ReconcileError, ReconcileResult};
use super::{Host, Reconciler};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::DeletionTombstone;
use crate::store::Store;

/// Attempts of one request. An election or a full queue must not cost a whole pass.
const TRIES: u32 = 4;

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn inspect<T>(
        &self,
        archive: ArchiveId,
        read: impl AsyncFn(&H::Store) -> ArchiveResult<T>,
    ) -> ReconcileResult<T> {
        self.with_retries(async || self.host.worker().inspect(archive, &read).await).await
    }

    /// Changes the archive; `None` after a conflict, which no retry resolves.
    pub(super) async fn change<T>(
        &self,
        write: impl AsyncFn() -> ArchiveResult<T>,
    ) -> ReconcileResult<Option<T>> {
        self.with_retries(async || match write().await {
            Err(ArchiveError::Conflict(_)) => Ok(None),
            written => written.map(Some),
        })
        .await
    }

    /// Sends a request to its session's group; `None` if the group has no such session.
    pub(super) async fn call<C: IntoCall>(&self, call: C) -> ReconcileResult<Option<C::Reply>> {
        let request: Request = call.into();
        self.with_retries(async || match self.host.call(request.clone()).await {
            Reply::NotLeader { .. } => Err(ReconcileError::NoLeader),
            reply => call::found(reply.into_result()).map_err(ReconcileError::Refused),
        })
        .await
    }

    /// The state of an id as its group has it, so that a lagging replica never counts as behind.
    pub(super) async fn session(
        &self,
        archive: ArchiveId,
        id: &SessionId,
    ) -> ReconcileResult<Option<UnarchivedRow>> {
        self.call(call::record(archive, id.clone())).await
    }

    /// Whether the cluster serves an incarnation in this generation.
    pub(super) async fn serves(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
    ) -> ReconcileResult<bool> {
        let found = self.session(archive, incarnation.session()).await?;
        Ok(found.is_some_and(|it| {
            it.row.life() == incarnation.life && it.generation == incarnation.generation
        }))
    }

    /// The deletion tombstones of an incarnation.
    pub(super) async fn tombstones(
        &self,
        archive: ArchiveId,
        incarnation: &NumberedLife,
    ) -> ReconcileResult<Vec<DeletionTombstone>> {
        let tombstones =
            self.inspect(archive, async |store| store.deletions(incarnation.session()).await);
        Ok(tombstones.await?.into_iter().filter(|tombstone| tombstone.is_of(incarnation)).collect())
    }

    pub(super) async fn with_retries<T, E: Into<ReconcileError>>(
        &self,
        work: impl AsyncFn() -> Result<T, E>,
    ) -> ReconcileResult<T> {
        let mut failures = 0;
        loop {
            match Box::pin(work()).await {
                Err(_) if failures + 1 < TRIES => self.host.sleep(self.retry_pause(failures)).await,
                result => return result.map_err(Into::into),
            }
            failures += 1;
        }
    }
}

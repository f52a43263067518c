//! What reconciliation asks of the worker and of the groups. An error is a text for the operator.

use model::api::{Reply, UnarchivedRow};
use model::call::{self, IntoCall};
use model::ending::NumberedLife;
use model::ids::{ArchiveId, SessionId};
use model::request::Request;

use super::{Host, Reconciler};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::DeletionMark;
use crate::store::Store;

/// Attempts of one request. An election or a full queue must not cost a whole pass.
const TRIES: u32 = 4;

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn inspect<T>(
        &self,
        archive: ArchiveId,
        read: impl AsyncFn(&H::Store) -> ArchiveResult<T>,
    ) -> Result<T, String> {
        self.with_retries(async || self.host.worker().inspect(archive, &read).await).await
    }

    /// Changes the archive; `None` after a conflict, which no retry resolves.
    pub(super) async fn change<T>(
        &self,
        write: impl AsyncFn() -> ArchiveResult<T>,
    ) -> Result<Option<T>, String> {
        self.with_retries(async || match write().await {
            Err(ArchiveError::Conflict(_)) => Ok(None),
            written => written.map(Some),
        })
        .await
    }

    /// Sends a request to its session's group; `None` if the group has no such session.
    pub(super) async fn call<C: IntoCall>(&self, call: C) -> Result<Option<C::Reply>, String> {
        let request: Request = call.into();
        self.with_retries(async || match self.host.call(request.clone()).await {
            Reply::NotLeader { .. } => Err("a group has no leader".to_owned()),
            reply => call::found(reply.into_result()).map_err(|it| it.message.to_string()),
        })
        .await
    }

    /// The state of an id as its group has it, so that a lagging replica never counts as behind.
    pub(super) async fn session(
        &self,
        archive: ArchiveId,
        id: &SessionId,
    ) -> Result<Option<UnarchivedRow>, String> {
        self.call(call::record(archive, id.clone())).await
    }

    /// Whether the cluster serves a life in this generation.
    pub(super) async fn serves(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
    ) -> Result<bool, String> {
        let found = self.session(archive, life.session()).await?;
        Ok(found.is_some_and(|it| it.row.life() == life.life && it.generation == life.generation))
    }

    /// The deletion marks of a life.
    pub(super) async fn marks(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
    ) -> Result<Vec<DeletionMark>, String> {
        let marks = self.inspect(archive, async |store| store.deletions(life.session()).await);
        Ok(marks.await?.into_iter().filter(|mark| mark.is_of(life)).collect())
    }

    pub(super) async fn with_retries<T, E: ToString>(
        &self,
        work: impl AsyncFn() -> Result<T, E>,
    ) -> Result<T, String> {
        let mut failures = 0;
        loop {
            match Box::pin(work()).await {
                Err(_) if failures + 1 < TRIES => self.host.sleep(self.retry_pause(failures)).await,
                result => return result.map_err(|error| error.to_string()),
            }
            failures += 1;
        }
    }
}

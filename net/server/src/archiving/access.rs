//! Passes the requests of shards and APIs to the archive's threads.

use archive::{ArchiveError, ArchiveResult, Archiver, Reader, RedactionTombstone, Writer};
use model::ending::OldVersions;
use model::ids::SessionId;
use model::reconcile::KnownSession;
use net::{ArchiveLookup, Lookup, MarkedLife, MarkedRange};
use node::storage::archive::{Archive, PendingCompletion};
use shard::effect::{ArchiveCompare, ArchiveErase, ArchiveRead, Compared, Completion};

#[derive(Debug)]
pub(crate) struct ArchiveAccess(pub(crate) Archiver);

impl ArchiveAccess {
    /// The APIs do not know the archive's errors, and only pass their texts on.
    fn look_up<T: Send + 'static>(
        &self,
        read: impl AsyncFnOnce(&Reader) -> ArchiveResult<T> + Send + 'static,
    ) -> Lookup<T> {
        let found = self.0.look_up(read);
        Box::pin(async { found.await.map_err(|error| error.to_string()) })
    }
}

impl Archive for ArchiveAccess {
    fn read(&self, request: ArchiveRead) -> PendingCompletion {
        let ArchiveRead { read, archive, life: incarnation, stored, first, last, nearby } = request;
        let session = incarnation.session().clone();
        let events = self.0.call(&session, 0, async move |worker| {
            worker.read(Some(archive), (&incarnation, stored), first..=last, nearby).await
        });
        Box::pin(async move {
            let result = events.await.map_err(|error| match error {
                ArchiveError::Conflict(_) => "the archive holds another life of the id".to_owned(),
                other => other.to_string(),
            });
            Completion::ArchiveRead { read, result }
        })
    }

    fn compare(&self, request: ArchiveCompare) -> PendingCompletion {
        let ArchiveCompare { number, archive, life: incarnation, stored, events } = request;
        let session = incarnation.session().clone();
        let bytes = events.iter().map(|event| size_of_val(event) + event.json.len()).sum();
        let compared = self.0.call(&session, bytes, async move |it| {
            it.compare(archive, &incarnation, stored, events).await
        });
        Box::pin(async move {
            let outcome = match compared.await {
                Ok(()) => Compared::Same,
                Err(ArchiveError::Conflict(_)) => Compared::Different,
                Err(_) => Compared::Unavailable,
            };
            Completion::ArchiveCompared { number, outcome }
        })
    }

    fn erase(&self, request: ArchiveErase) -> PendingCompletion {
        let ArchiveErase { number, life: incarnation, what } = request;
        let session = incarnation.session().clone();
        let step = self
            .0
            .call(&session, 0, async move |worker| worker.erase_step(&incarnation, &what).await);
        Box::pin(async move { Completion::ArchiveErased { number, is_done: step.await.is_ok() } })
    }
}

impl ArchiveLookup for ArchiveAccess {
    fn session(&self, id: SessionId) -> Lookup<Option<KnownSession>> {
        self.look_up(async move |reader| reader.known_session(&id).await)
    }

    fn has_sessions(&self) -> Lookup<bool> {
        self.look_up(async |reader| reader.has_sessions().await)
    }

    fn marked_lives(&self) -> Lookup<Vec<MarkedLife>> {
        self.look_up(async |reader| {
            let tombstones = reader.all_deletions().await?;
            Ok(Vec::from_iter(
                tombstones.iter().map(|tombstone| MarkedLife::of(&tombstone.incarnation)),
            ))
        })
    }

    fn marked_ranges(&self) -> Lookup<Vec<MarkedRange>> {
        self.look_up(async |reader| {
            let range = |RedactionTombstone { incarnation, redaction }| MarkedRange {
                life: MarkedLife::of(&incarnation),
                from: redaction.from.0,
                to: redaction.to.0,
                redacted_at: redaction.at.0,
            };
            Ok(Vec::from_iter(reader.all_redactions().await?.into_iter().map(range)))
        })
    }

    fn old_versions(&self) -> OldVersions {
        self.0.old_versions()
    }
}

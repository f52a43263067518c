//! The layout `v1`, which the predecessor reads too. A session's objects are named by its id alone,
//! and each has the events of a fixed range of seqs.
//!
//! `sessions` and `records` store a session's state. `writing` extends its last event object, which
//! `open_objects` remembers, and `reading` checks objects against their `checksums`. `replacing`
//! and `erasure` remove text. `browsing` reads by id, also from the predecessor's `tenant_layout`.

mod browsing;
mod checksums;
mod erasure;
mod holdings;
mod listing;
mod open_objects;
mod reading;
mod records;
mod replacing;
mod sessions;
mod tenant_layout;
mod writing;

use std::sync::Arc;

use futures_util::future::join;
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{Seq, SessionId};
use open_objects::OpenObjects;

use crate::bucket::paced::Paced;
use crate::bucket::{Bucket, deletion_objects};
use crate::error::{ArchiveError, ArchiveResult, Conflict};
use crate::formats::{Line, RecordDocument, Redactions, keys};
use crate::identity::KnownIdentity;
use crate::locked::Locked;
use crate::store::Stored;

/// The sessions that a bucket has in this layout. Methods that are named like those of
/// [`Store`](crate::store::Store) keep the same contract.
#[derive(Debug)]
pub(crate) struct V1Layout<B> {
    /// This layout overwrites objects, which some stores throttle.
    bucket: Paced<B>,
    identity: Arc<KnownIdentity>,
    /// Attempts of a write that conflicts with other writers.
    tries: u32,
    open: Locked<OpenObjects>,
    /// The folder of the last session that was read from the tenant layout.
    tenant_folder: Locked<Option<(SessionId, String)>>,
}

impl<B: Bucket> V1Layout<B> {
    pub(crate) fn new(bucket: Arc<B>, identity: Arc<KnownIdentity>, tries: u32) -> V1Layout<B> {
        let bucket = Paced::new(bucket);
        V1Layout {
            bucket,
            identity,
            tries,
            open: Locked::default(),
            tenant_folder: Locked::default(),
        }
    }

    pub(crate) async fn write(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<Stored> {
        let has_row = self.open.lock().take_row(incarnation);
        // A session's object is written before its events.
        if !has_row && self.open.lock().get(incarnation).is_none() {
            self.must_not_be_deleted(incarnation).await?;
            sessions::write(&self.bucket, (row, incarnation.generation), self.is_conditional())
                .await?;
        }
        self.write_events(incarnation, lines).await
    }

    pub(crate) async fn write_session(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()> {
        self.must_not_be_deleted(incarnation).await?;
        let session = (row, incarnation.generation);
        let is_conditional = self.is_conditional();
        match context {
            Some(it) => sessions::write_context(&self.bucket, session, it, is_conditional).await?,
            None => sessions::write(&self.bucket, session, is_conditional).await?,
        }
        self.open.lock().put_row(incarnation);
        Ok(())
    }

    pub(crate) async fn write_record(&self, record: &RecordDocument) -> ArchiveResult<()> {
        let open = self.open.lock().get(&record.incarnation).map(|open| open.checksum);
        records::write(&self.bucket, RecordDocument { open, ..record.clone() }).await
    }

    pub(crate) async fn read(
        &self,
        incarnation: &NumberedLife,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        reading::of_incarnation(&self.bucket, incarnation, first, last).await
    }

    pub(crate) async fn has_sessions(&self) -> ArchiveResult<bool> {
        Ok(!self.bucket.list(keys::SESSIONS, None).await?.keys.is_empty())
    }

    /// Whether any incarnation has this id.
    pub(crate) async fn has_session(&self, session: &SessionId) -> ArchiveResult<bool> {
        Ok(self.bucket.get(&keys::session(session)).await?.is_some())
    }

    pub(crate) async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        reading::verify(&self.bucket, session).await
    }

    pub(crate) async fn replace_redacted(
        &self,
        incarnation: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        replacing::replace(&self.bucket, incarnation, redactions).await
    }

    pub(crate) async fn erase(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        self.forget(incarnation);
        // All requests end before the caller learns of a failure, and retries.
        let (of_tenant, own) = join(
            tenant_layout::erase(&self.bucket, incarnation),
            erasure::erase(&self.bucket, incarnation),
        )
        .await;
        of_tenant.and(own)
    }

    /// Erases an incarnation that was converted. Its own objects go last, so that the next `repack`
    /// finds the session after a failure.
    pub(crate) async fn erase_converted(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        self.forget(incarnation);
        tenant_layout::erase(&self.bucket, incarnation).await?;
        erasure::erase(&self.bucket, incarnation).await
    }

    /// Drops what is cached of an incarnation.
    pub(crate) fn forget(&self, incarnation: &NumberedLife) {
        self.open.lock().forget(incarnation);
        self.open.lock().take_row(incarnation);
        self.tenant_folder.set(None);
    }

    /// Drops what writes have cached, because the archive is no longer the same.
    pub(crate) fn forget_all(&self) {
        self.open.lock().forget_all();
    }

    fn is_conditional(&self) -> bool {
        self.identity.has_conditional_writes()
    }

    /// Refuses an incarnation that has a tombstone, such as one that an old backup has brought
    /// back.
    async fn must_not_be_deleted(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        if deletion_objects::is_erasable(&self.bucket, incarnation).await? {
            return Err(ArchiveError::Conflict(Conflict::Incarnation));
        }
        Ok(())
    }
}

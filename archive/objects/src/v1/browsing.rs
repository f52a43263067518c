//! Reads the layout `v1` by id. The tenant layout has the sessions that `v1` lacks.

use model::ids::{Seq, SessionId};

use super::{V1Layout, listing, reading, records, sessions, tenant_layout};
use crate::bucket::Bucket;
use crate::error::ArchiveResult;
use crate::formats::{ContextDocument, Line, RecordDocument, SessionDocument, keys};
use crate::store::{Browse, Listed};

impl<B: Bucket> Browse for V1Layout<B> {
    async fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionDocument>> {
        for key in [keys::state(session), keys::session(session)] {
            if let Some(document) = sessions::document(&self.bucket, &key).await? {
                return Ok(Some(document));
            }
        }
        let Some(names) = tenant_layout::find(&self.bucket, session).await? else {
            return Ok(None);
        };
        sessions::document(&self.bucket, &names.session).await
    }

    async fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>> {
        sessions::context(&self.bucket, session).await
    }

    async fn record(&self, session: &SessionId) -> ArchiveResult<Option<RecordDocument>> {
        Ok(records::read(&self.bucket, session).await?.filter(|it| !it.record.is_empty()))
    }

    async fn events(&self, session: &SessionId, first: Seq, last: Seq) -> ArchiveResult<Vec<Line>> {
        let bucket = &self.bucket;
        let checked = async |start| Ok(reading::checked_object(bucket, session, start).await?.0);
        let lines = reading::of_objects(first, last, checked).await?;
        if !lines.is_empty() {
            return Ok(lines);
        }
        let Some(folder) = self.folder_of_tenant(session).await? else { return Ok(lines) };
        let object = async |start| reading::object(bucket, &folder, start).await;
        reading::of_objects(first, last, object).await
    }

    async fn sessions(&self, after: Option<&str>) -> ArchiveResult<Listed> {
        listing::sessions(&self.bucket, after).await
    }

    async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        let mut folder = keys::folder(session);
        let mut starts = listing::starts(&self.bucket, &folder).await?;
        if starts.is_empty() {
            let Some(other) = self.folder_of_tenant(session).await? else { return Ok(None) };
            folder = other;
            starts = listing::starts(&self.bucket, &folder).await?;
        }
        let (Some(first), Some(last)) = (starts.first(), starts.last()) else { return Ok(None) };
        let mut lines = reading::object(&self.bucket, &folder, *first).await?;
        let first_seq = lines.first().map(|line| line.seq);
        if last != first {
            lines = reading::object(&self.bucket, &folder, *last).await?;
        }
        Ok(first_seq.zip(lines.last().map(|line| line.seq)))
    }
}

impl<B: Bucket> V1Layout<B> {
    async fn folder_of_tenant(&self, session: &SessionId) -> ArchiveResult<Option<String>> {
        if let Some((known, folder)) = &*self.tenant_folder.lock()
            && known == session
        {
            return Ok(Some(folder.clone()));
        }
        let Some(names) = tenant_layout::find(&self.bucket, session).await? else {
            return Ok(None);
        };
        // A later session with the id must not show the events of this one.
        if let Some(present) = sessions::document(&self.bucket, &keys::session(session)).await?
            && !sessions::document(&self.bucket, &names.session)
                .await?
                .is_some_and(|old| old.is_same_session(&present))
        {
            return Ok(None);
        }
        self.tenant_folder.set(Some((session.clone(), names.folder.clone())));
        Ok(Some(names.folder))
    }
}

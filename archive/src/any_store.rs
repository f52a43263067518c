//! The available kinds of archives.

use std::time::Duration;

use model::api::SessionRow;
use model::archived::Point;
use model::config::Adapter;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use objects::Objects;
use objects::context::ContextDocument;
use objects::deletion::DeletionMark;
use objects::event::Line;
use objects::ownership::OwnerNote;
use objects::record::RecordDocument;
use objects::redaction::{RedactionMark, Redactions};
use objects::session::SessionDocument;
use objects::store::{Identity, Listed, Store, Stored, Trouble};

use crate::directory::Directory;
use crate::postgres::Postgres;
use crate::s3::{Credentials, S3Bucket};

/// One of the archives that can be configured.
#[derive(Debug)]
pub(crate) enum AnyStore {
    Local(Box<Objects<Directory>>),
    S3(Box<Objects<S3Bucket>>, Credentials),
    Postgres(Box<Postgres>),
}

impl AnyStore {
    /// # Errors
    /// If the settings are invalid.
    pub(crate) fn new(adapter: &Adapter) -> Result<AnyStore, String> {
        match adapter {
            Adapter::Local { dir } => {
                Ok(AnyStore::Local(Box::new(Objects::new(Directory::new(dir), 4))))
            }
            Adapter::None => Err("no archive is configured".to_owned()),
            Adapter::S3(settings) => {
                let bucket = S3Bucket::new(settings)?;
                let credentials = bucket.credentials().clone();
                let objects = Objects::new(bucket, settings.write_retries);
                Ok(AnyStore::S3(Box::new(objects), credentials))
            }
            Adapter::Postgres(settings) => {
                Ok(AnyStore::Postgres(Box::new(Postgres::new(settings)?)))
            }
        }
    }
}

/// Calls a method of the configured store.
macro_rules! dispatch {
    ($any:expr, $store:ident => $call:expr) => {
        match $any {
            AnyStore::Local($store) => $call,
            AnyStore::S3($store, _) => $call,
            AnyStore::Postgres($store) => $call,
        }
    };
}

/// Evaluates the first expression for a bucket or a directory, and the second for a database.
macro_rules! with_objects {
    ($any:expr, $objects:ident => $call:expr, else $database:expr) => {
        match $any {
            AnyStore::Local($objects) => $call,
            AnyStore::S3($objects, _) => $call,
            AnyStore::Postgres(_) => $database,
        }
    };
}
pub(crate) use with_objects;

impl AnyStore {
    /// Advice to the operator about a working archive.
    pub(crate) fn advice(&self) -> Option<String> {
        match self {
            AnyStore::Local(_) | AnyStore::S3(..) => None,
            AnyStore::Postgres(store) => store.advice(),
        }
    }

    /// The credentials of an S3 archive.
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        match self {
            AnyStore::Local(_) | AnyStore::Postgres(_) => None,
            AnyStore::S3(_, credentials) => Some(credentials.clone()),
        }
    }

    /// How long the archive's identity is trusted before it is checked again. A check costs a
    /// request where requests cost money.
    pub(crate) fn recheck(&self) -> Duration {
        match self {
            AnyStore::Local(_) | AnyStore::Postgres(_) => Duration::ZERO,
            AnyStore::S3(..) => Duration::from_secs(10),
        }
    }
}

impl Store for AnyStore {
    fn upgrade(&self) {
        dispatch!(self, store => store.upgrade());
    }

    async fn identify(&self, known: Option<Identity>) -> Result<Identity, Trouble> {
        dispatch!(self, store => store.identify(known).await)
    }

    async fn write(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> Result<Stored, Trouble> {
        dispatch!(self, store => store.write(life, row, lines).await)
    }

    async fn write_session(&self, life: &NumberedLife, row: &SessionRow) -> Result<(), Trouble> {
        dispatch!(self, store => store.write_session(life, row).await)
    }

    async fn write_context(
        &self,
        life: &NumberedLife,
        row: &SessionRow,
        state: &ContextState,
    ) -> Result<(), Trouble> {
        dispatch!(self, store => store.write_context(life, row, state).await)
    }

    async fn write_record(&self, record: &RecordDocument) -> Result<(), Trouble> {
        dispatch!(self, store => store.write_record(record).await)
    }

    async fn read(
        &self,
        life: &NumberedLife,
        stored: Option<Point>,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        dispatch!(self, store => store.read(life, stored, first, last).await)
    }

    async fn mark_deleted(&self, mark: &DeletionMark) -> Result<(), Trouble> {
        dispatch!(self, store => store.mark_deleted(mark).await)
    }

    async fn is_deleted(&self, life: &NumberedLife) -> Result<bool, Trouble> {
        dispatch!(self, store => store.is_deleted(life).await)
    }

    async fn is_undisputed(&self, life: &NumberedLife) -> Result<bool, Trouble> {
        dispatch!(self, store => store.is_undisputed(life).await)
    }

    async fn erase(&self, life: &NumberedLife) -> Result<(), Trouble> {
        dispatch!(self, store => store.erase(life).await)
    }

    async fn sweep(&self, now: Micros, after: Option<&str>) -> Result<Option<String>, Trouble> {
        dispatch!(self, store => store.sweep(now, after).await)
    }

    async fn mark_redacted(&self, mark: &RedactionMark) -> Result<(), Trouble> {
        dispatch!(self, store => store.mark_redacted(mark).await)
    }

    async fn replace_redacted(
        &self,
        life: &NumberedLife,
        redactions: &Redactions,
    ) -> Result<(), Trouble> {
        dispatch!(self, store => store.replace_redacted(life, redactions).await)
    }

    async fn replace_owner(
        &self,
        found: Option<OwnerNote>,
        note: OwnerNote,
    ) -> Result<(), Trouble> {
        dispatch!(self, store => store.replace_owner(found, note).await)
    }

    async fn owner(&self) -> Result<Option<OwnerNote>, Trouble> {
        dispatch!(self, store => store.owner().await)
    }

    async fn id(&self) -> Result<Option<ArchiveId>, Trouble> {
        dispatch!(self, store => store.id().await)
    }

    async fn deletions(&self, session: &SessionId) -> Result<Vec<DeletionMark>, Trouble> {
        dispatch!(self, store => store.deletions(session).await)
    }

    async fn all_deletions(
        &self,
        after: Option<&str>,
    ) -> Result<(Vec<DeletionMark>, Option<String>), Trouble> {
        dispatch!(self, store => store.all_deletions(after).await)
    }

    async fn redactions(&self, session: &SessionId) -> Result<Vec<RedactionMark>, Trouble> {
        dispatch!(self, store => store.redactions(session).await)
    }

    async fn all_redactions(
        &self,
        after: Option<&str>,
    ) -> Result<(Vec<RedactionMark>, Option<String>), Trouble> {
        dispatch!(self, store => store.all_redactions(after).await)
    }

    async fn session(&self, session: &SessionId) -> Result<Option<SessionDocument>, Trouble> {
        dispatch!(self, store => store.session(session).await)
    }

    async fn context(&self, session: &SessionId) -> Result<Option<ContextDocument>, Trouble> {
        dispatch!(self, store => store.context(session).await)
    }

    async fn record(&self, session: &SessionId) -> Result<Option<RecordDocument>, Trouble> {
        dispatch!(self, store => store.record(session).await)
    }

    async fn browse(
        &self,
        session: &SessionId,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        dispatch!(self, store => store.browse(session, first, last).await)
    }

    async fn sessions(&self, after: Option<&str>) -> Result<Listed, Trouble> {
        dispatch!(self, store => store.sessions(after).await)
    }

    async fn bounds(&self, session: &SessionId) -> Result<Option<(Seq, Seq)>, Trouble> {
        dispatch!(self, store => store.bounds(session).await)
    }
}

//! The available kinds of archives.

use std::time::Duration;

use model::api::SessionRow;
use model::config::Adapter;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Seq, SessionId};
use model::life::Life;
use objects::Objects;
use objects::context::ContextDocument;
use objects::event::Line;
use objects::session::SessionDocument;
use objects::store::{Identity, Sessions, Store, Stored, Trouble};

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
    async fn identify(&self, known: Option<Identity>) -> Result<Identity, Trouble> {
        dispatch!(self, store => store.identify(known).await)
    }

    async fn write(
        &self,
        row: &SessionRow,
        number: u64,
        lines: &[Line],
    ) -> Result<Stored, Trouble> {
        dispatch!(self, store => store.write(row, number, lines).await)
    }

    async fn write_session(&self, row: &SessionRow, number: u64) -> Result<(), Trouble> {
        dispatch!(self, store => store.write_session(row, number).await)
    }

    async fn write_context(
        &self,
        row: &SessionRow,
        number: u64,
        state: &ContextState,
    ) -> Result<(), Trouble> {
        dispatch!(self, store => store.write_context(row, number, state).await)
    }

    async fn context(&self, session: &SessionId) -> Result<Option<ContextDocument>, Trouble> {
        dispatch!(self, store => store.context(session).await)
    }

    async fn read(&self, life: &Life, first: Seq, last: Seq) -> Result<Vec<Line>, Trouble> {
        dispatch!(self, store => store.read(life, first, last).await)
    }

    async fn erase(&self, life: &NumberedLife) -> Result<(), Trouble> {
        dispatch!(self, store => store.erase(life).await)
    }

    async fn session(&self, session: &SessionId) -> Result<Option<SessionDocument>, Trouble> {
        dispatch!(self, store => store.session(session).await)
    }

    async fn browse(
        &self,
        session: &SessionId,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        dispatch!(self, store => store.browse(session, first, last).await)
    }

    async fn id(&self) -> Result<Option<ArchiveId>, Trouble> {
        dispatch!(self, store => store.id().await)
    }

    async fn sessions(&self, after: Option<&str>) -> Result<Sessions, Trouble> {
        dispatch!(self, store => store.sessions(after).await)
    }

    async fn bounds(&self, session: &SessionId) -> Result<Option<(Seq, Seq)>, Trouble> {
        dispatch!(self, store => store.bounds(session).await)
    }
}

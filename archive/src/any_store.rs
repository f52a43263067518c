//! The available kinds of archives.

use std::time::Duration;

use bytes::Bytes;
use model::api::SessionRow;
use model::archived::Point;
use model::config::{Adapter, ArchiveSettings};
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use objects::Objects;
use objects::archiver::{Backend, Threads};
use objects::bucket::{Bucket, ConditionForms, Listing, Object, Only, Put};
use objects::formats::{
    BucketLocation, ContextDocument, DeletionMark, Line, MarkPage, OwnerNote, RecordDocument,
    RedactionMark, Redactions, SessionDocument,
};
use objects::store::evidence::{Counted, Counter, Holding, Remains};
use objects::store::{ArchiveResult, Identity, Listed, Store, Stored};

use crate::directory::Directory;
use crate::postgres::Postgres;
use crate::retry::{self, User};
use crate::s3::{Credentials, S3Bucket, Versioning};

/// One of the archives that can be configured.
#[derive(Debug)]
pub enum AnyStore {
    Objects(Box<Objects<AnyBucket>>),
    Postgres(Box<Postgres>),
}

#[derive(Debug)]
pub enum AnyBucket {
    Local(Directory),
    S3(Box<S3Bucket>),
}

impl AnyStore {
    /// # Errors
    /// If the settings are invalid.
    pub(crate) fn new(
        settings: &ArchiveSettings,
        user: User,
        threads: Threads,
    ) -> Result<AnyStore, String> {
        let layout = settings.layout.unwrap_or_default();
        let objects = |bucket, tries| {
            AnyStore::Objects(Box::new(Objects::new(bucket, tries).with_new_layout(layout)))
        };
        Ok(match &settings.adapter {
            Adapter::None => return Err("no archive is configured".to_owned()),
            Adapter::Local { dir } => {
                let directory = match user {
                    User::Server => Directory::new(dir),
                    User::Command => Directory::for_command(dir),
                };
                objects(AnyBucket::Local(directory), 4)
            }
            Adapter::S3(s3) => {
                objects(AnyBucket::S3(Box::new(S3Bucket::new(s3, user)?)), s3.write_retries)
            }
            Adapter::Postgres(it) => {
                AnyStore::Postgres(Box::new(Postgres::new(it, user, threads)?))
            }
        })
    }

    /// The credentials of an S3 archive.
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        let AnyBucket::S3(bucket) = self.objects()?.bucket() else { return None };
        Some(bucket.credentials().clone())
    }

    /// The versioning of an S3 archive.
    pub(crate) fn versioning(&self) -> Option<Versioning> {
        let AnyBucket::S3(bucket) = self.objects()?.bucket() else { return None };
        Some(bucket.versioning().clone())
    }
}

/// Evaluates the first expression for a bucket or a directory, and the second for a database.
macro_rules! with_objects {
    ($any:expr, $objects:ident => $call:expr, else $database:expr) => {
        match objects::archiver::Backend::objects(&*$any) {
            Some($objects) => $call,
            None => $database,
        }
    };
}
pub(crate) use with_objects;

impl Backend for AnyStore {
    type Bucket = AnyBucket;

    fn objects(&self) -> Option<&Objects<AnyBucket>> {
        let AnyStore::Objects(objects) = self else { return None };
        Some(objects)
    }

    async fn probe_write(&self, prober: u64) -> ArchiveResult<()> {
        match self {
            AnyStore::Objects(objects) => objects.probe_write(prober).await,
            AnyStore::Postgres(database) => database.probe_write().await,
        }
    }

    fn advice(&self) -> Option<String> {
        let AnyStore::Postgres(store) = self else { return None };
        store.advice()
    }

    fn defect(&self) -> Option<String> {
        let AnyStore::Postgres(store) = self else { return None };
        store.defect()
    }
}

/// Implements methods by those of two variants.
macro_rules! delegate {
    ($one:ident | $other:ident: $($method:ident($($name:ident: $kind:ty),*) -> $value:ty;)*) => {$(
        async fn $method(&self, $($name: $kind),*) -> ArchiveResult<$value> {
            match self {
                Self::$one(it) => Box::pin(it.$method($($name),*)).await,
                Self::$other(it) => Box::pin(it.$method($($name),*)).await,
            }
        }
    )*};
}

impl Bucket for AnyBucket {
    delegate! { Local | S3:
        get(key: &str) -> Option<Object>;
        put(key: &str, body: Bytes, only: &Only) -> Put;
        delete(key: &str) -> ();
        list(prefix: &str, after: Option<&str>) -> Listing;
        remove_unfinished() -> ();
    }

    fn place(&self) -> Option<&BucketLocation> {
        let AnyBucket::S3(bucket) = self else { return None };
        bucket.place()
    }

    fn condition_forms(&self) -> ConditionForms {
        match self {
            AnyBucket::Local(directory) => directory.condition_forms(),
            AnyBucket::S3(bucket) => bucket.condition_forms(),
        }
    }

    fn set_condition_forms(&self, forms: ConditionForms) {
        match self {
            AnyBucket::Local(directory) => directory.set_condition_forms(forms),
            AnyBucket::S3(bucket) => bucket.set_condition_forms(forms),
        }
    }

    async fn pause(&self, failed: u32) {
        retry::pause(failed).await;
    }

    fn clock(&self) -> Duration {
        retry::clock()
    }

    fn random(&self) -> u64 {
        retry::random()
    }
}

impl Store for AnyStore {
    delegate! { Objects | Postgres:
        identify(known: Option<Identity>) -> Identity;
        remains() -> Remains;
        create_identity(proven: Option<ArchiveId>) -> ();
        write(life: &NumberedLife, row: &SessionRow, lines: &[Line]) -> Stored;
        write_session(life: &NumberedLife, row: &SessionRow, context: Option<&ContextState>) -> ();
        write_record(record: &RecordDocument) -> ();
        read(life: &NumberedLife, stored: Option<Point>, first: Seq, last: Seq) -> Vec<Line>;
        mark_deleted(mark: &DeletionMark) -> ();
        is_deleted(life: &NumberedLife) -> bool;
        is_undisputed(life: &NumberedLife) -> bool;
        erase(life: &NumberedLife) -> ();
        sweep(now: Micros, after: Option<&str>) -> Option<String>;
        mark_redacted(mark: &RedactionMark) -> ();
        replace_redacted(life: &NumberedLife, redactions: &Redactions) -> ();
        replace_owner(found: Option<OwnerNote>, note: OwnerNote) -> ();
        owner() -> Option<OwnerNote>;
        id() -> Option<ArchiveId>;
        deletions(session: &SessionId) -> Vec<DeletionMark>;
        all_deletions(after: Option<&str>) -> MarkPage<DeletionMark>;
        redactions(session: &SessionId) -> Vec<RedactionMark>;
        all_redactions(after: Option<&str>) -> MarkPage<RedactionMark>;
        session(session: &SessionId) -> Option<SessionDocument>;
        context(session: &SessionId) -> Option<ContextDocument>;
        record(session: &SessionId) -> Option<RecordDocument>;
        browse(session: &SessionId, first: Seq, last: Seq) -> Vec<Line>;
        sessions(after: Option<&str>) -> Listed;
        bounds(session: &SessionId) -> Option<(Seq, Seq)>;
        holding(life: &NumberedLife) -> Holding;
        counter(node: &str) -> Option<Counted>;
        replace_counter(node: &str, found: u64, new: &Counter) -> bool;
    }
}

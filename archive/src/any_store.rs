//! The available kinds of archives.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use model::api::SessionRow;
use model::archived::Point;
use model::config::{Adapter, ArchiveSettings};
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use model::limits::ARCHIVE_DATABASE_WRITES_AT_ONCE;
use objects::Objects;
use objects::archiver::{Backend, Threads};
use objects::bucket::{Bucket, ConditionForms, Listing, Object, Only, Put};
use objects::formats::{
    BucketLocation, ContextDocument, DeletionTombstone, Line, OwnerNote, RecordDocument,
    RedactionTombstone, Redactions, SessionDocument, TombstonePage,
};
use objects::packed::PackedLayout;
use objects::store::evidence::{Counted, Counter, Holding, Remains};
use objects::store::{
    Administer, ArchiveResult, Browse, Capabilities, Identity, Layout, Listed, Repacking, Store,
    Stored, WriteOutcome,
};

use crate::directory::Directory;
use crate::error::SetupError;
use crate::postgres::{DatabaseFault, Postgres};
use crate::retry::{self, User};
use crate::s3::{Credentials, S3Bucket, Versioning};

/// How long the identity of an S3 archive is trusted without a new check, which costs money.
const S3_IDENTITY_AGE_MAX: Duration = Duration::from_secs(10);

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
    ) -> Result<AnyStore, SetupError> {
        let layout = settings.layout.unwrap_or_default();
        let objects = |bucket, tries| {
            AnyStore::Objects(Box::new(Objects::new(bucket, tries).with_new_layout(layout)))
        };
        Ok(match &settings.adapter {
            Adapter::None => return Err(SetupError("no archive is configured".to_owned())),
            Adapter::Local { dir } => {
                let directory = match user {
                    User::Server => Directory::new(dir),
                    User::Command => Directory::for_command(dir),
                };
                objects(AnyBucket::Local(directory), 4)
            }
            Adapter::S3(s3) => {
                let bucket = S3Bucket::new(s3, user)?;
                if matches!(user, User::Server) {
                    let (source, reason) = (&s3.credentials, &s3.credentials_reason);
                    tracing::info!(%source, %reason, "source of S3 credentials chosen");
                }
                objects(AnyBucket::S3(Box::new(bucket)), s3.write_retries)
            }
            Adapter::Postgres(it) => {
                AnyStore::Postgres(Box::new(Postgres::new(it, user, threads)?))
            }
        })
    }

    /// What makes the archive's database unfit for it, if it has one.
    pub(crate) async fn database_fault(&self) -> ArchiveResult<Option<DatabaseFault>> {
        let AnyStore::Postgres(database) = self else { return Ok(None) };
        database.fault().await
    }

    pub(crate) fn s3_bucket(&self) -> Option<&S3Bucket> {
        let AnyStore::Objects(objects) = self else { return None };
        let AnyBucket::S3(bucket) = objects.bucket() else { return None };
        Some(bucket)
    }

    /// How long the archive's identity is trusted without a new check.
    pub(crate) fn identity_age_max(&self) -> Duration {
        self.s3_bucket().map_or(Duration::ZERO, |_| S3_IDENTITY_AGE_MAX)
    }

    /// The credentials of an S3 archive.
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        Some(self.s3_bucket()?.credentials().clone())
    }

    /// The versioning of an S3 archive.
    pub(crate) fn versioning(&self) -> Option<Versioning> {
        Some(self.s3_bucket()?.versioning().clone())
    }
}

impl Backend for AnyStore {
    type Bucket = AnyBucket;

    fn parts(&self) -> Option<&PackedLayout<AnyBucket>> {
        let AnyStore::Objects(objects) = self else { return None };
        objects.parts()
    }

    async fn switch_to_parts(&self) -> ArchiveResult<()> {
        match self {
            AnyStore::Objects(objects) => objects.switch_to_parts().await,
            AnyStore::Postgres(_) => Ok(()),
        }
    }

    fn writes_at_once(&self) -> usize {
        match self {
            AnyStore::Objects(objects) => objects.writes_at_once(),
            AnyStore::Postgres(_) => ARCHIVE_DATABASE_WRITES_AT_ONCE,
        }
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
        write(incarnation: &NumberedLife, row: &SessionRow, lines: &[Line]) -> Stored;
        write_session(incarnation: &NumberedLife, row: &SessionRow, context: Option<&ContextState>)
            -> ();
        write_record(record: &RecordDocument) -> ();
        read(incarnation: &NumberedLife, stored: Option<Point>, first: Seq, last: Seq) -> Vec<Line>;
        split_read(incarnation: &NumberedLife, stored: Option<Point>, seqs: RangeInclusive<Seq>)
            -> Vec<RangeInclusive<Seq>>;
        write_deletion(tombstone: &DeletionTombstone) -> ();
        is_deleted(incarnation: &NumberedLife) -> bool;
        is_undisputed(incarnation: &NumberedLife) -> bool;
        erase(incarnation: &NumberedLife) -> ();
        sweep(now: Micros, after: Option<&str>) -> Option<String>;
        write_redaction(tombstone: &RedactionTombstone) -> ();
        replace_redacted(incarnation: &NumberedLife, redactions: &Redactions) -> ();
        replace_owner(found: Option<OwnerNote>, note: OwnerNote) -> ();
        owner() -> Option<OwnerNote>;
        id() -> Option<ArchiveId>;
        deletions(session: &SessionId) -> Vec<DeletionTombstone>;
        all_deletions(after: Option<&str>) -> TombstonePage<DeletionTombstone>;
        redactions(session: &SessionId) -> Vec<RedactionTombstone>;
        all_redactions(after: Option<&str>) -> TombstonePage<RedactionTombstone>;
        holding(incarnation: &NumberedLife) -> Holding;
        counter(node: &str) -> Option<Counted>;
        replace_counter(node: &str, found: u64, new: &Counter) -> WriteOutcome;
    }
}

impl Browse for AnyStore {
    delegate! { Objects | Postgres:
        session(session: &SessionId) -> Option<SessionDocument>;
        context(session: &SessionId) -> Option<ContextDocument>;
        record(session: &SessionId) -> Option<RecordDocument>;
        events(session: &SessionId, first: Seq, last: Seq) -> Vec<Line>;
        sessions(after: Option<&str>) -> Listed;
        bounds(session: &SessionId) -> Option<(Seq, Seq)>;
    }
}

impl Administer for AnyStore {
    delegate! { Objects | Postgres:
        describe() -> (Layout, Capabilities);
        discover_conditions() -> ();
        verify(session: &SessionId) -> Vec<String>;
        repack(session: &SessionId) -> u64;
        finish_repacking() -> Repacking;
    }
}

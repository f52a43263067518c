//! Finds what keeps a server from using an archive, although commands can read it.

use std::time::Duration;

use bytes::Bytes;
use objects::bucket::{Bucket, Only};
use objects::formats::keys;
use objects::store::{ArchiveError, ArchiveResult};
use tokio::time::timeout;

use crate::any_store::AnyStore;
use crate::postgres::DatabaseFault;

/// How long a look at the tables may take. Its callers go on without it.
const TABLES_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a write or a deletion may take. A command would otherwise retry it for a minute.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn database_fault(store: &AnyStore) -> ArchiveResult<Option<DatabaseFault>> {
    within(TABLES_TIMEOUT, store.database_fault()).await
}

/// Writes and deletes an object in an S3 store. Returns a warning if either fails.
pub(super) async fn try_keys(store: &AnyStore) -> Option<String> {
    let bucket = store.s3_bucket()?;
    let key = keys::probe(bucket.random());

    let write = bucket.put(&key, Bytes::from_static(b"{}"), &Only::Always);
    if let Err(error) = within(WRITE_TIMEOUT, write).await {
        return Some(format!(
            "these keys cannot write, so a server with them would archive nothing: {error}"
        ));
    }

    let error = within(WRITE_TIMEOUT, bucket.delete(&key)).await.err()?;
    Some(format!(
        "these keys cannot delete the object {key}, so a server with them would erase nothing: \
         {error}"
    ))
}

async fn within<T>(
    limit: Duration,
    request: impl Future<Output = ArchiveResult<T>>,
) -> ArchiveResult<T> {
    timeout(limit, request).await.unwrap_or_else(|_| {
        Err(ArchiveError::Transient(format!("no success within {} s", limit.as_secs())))
    })
}

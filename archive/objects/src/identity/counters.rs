//! The nodes' counters in a bucket.
//!
//! Without conditional writes, a new count would hide a rollback that happens just before its
//! write. On such a store a node therefore writes each count to a second object first, the
//! *witness*. That rollback takes the witness back, and the lower of the two counts is valid.

use crate::bucket::{Bucket, Only, Put, put_if};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::keys;
use crate::store::WriteOutcome;
use crate::store::evidence::{Counted, Counter};

pub(crate) async fn read(
    bucket: &impl Bucket,
    node: &str,
    is_conditional: bool,
) -> ArchiveResult<Counted> {
    let mut count = count_at(bucket, &key(node)).await?;
    if !is_conditional {
        count = count.min(count_at(bucket, &witness_key(node)).await?);
    }
    Ok(Counted { count, store_run: 0 })
}

pub(crate) async fn replace(
    bucket: &impl Bucket,
    node: &str,
    found: u64,
    new: &Counter,
    is_conditional: bool,
) -> ArchiveResult<WriteOutcome> {
    if !is_conditional {
        return replace_with_witness(bucket, node, found, new).await;
    }
    let object = bucket.get(&key(node)).await?;
    if Counter::count_in(object.as_ref().map(|it| &it.body[..])) != found {
        return Ok(WriteOutcome::Refused);
    }
    let only = object.map_or(Only::IfAbsent, |object| Only::IfUnchanged(object.tag));
    write(bucket, &key(node), new, &only).await
}

async fn replace_with_witness(
    bucket: &impl Bucket,
    node: &str,
    found: u64,
    new: &Counter,
) -> ArchiveResult<WriteOutcome> {
    if write(bucket, &witness_key(node), new, &Only::Always).await? == WriteOutcome::Refused {
        return Ok(WriteOutcome::Refused);
    }
    // After a rollback, `found` is the witness's count, and the counter may be ahead of it.
    if !(found..new.count).contains(&count_at(bucket, &key(node)).await?) {
        return Ok(WriteOutcome::Refused);
    }
    write(bucket, &key(node), new, &Only::Always).await
}

async fn count_at(bucket: &impl Bucket, key: &str) -> ArchiveResult<u64> {
    Ok(Counter::count_in(bucket.get(key).await?.as_ref().map(|it| &it.body[..])))
}

async fn write(
    bucket: &impl Bucket,
    key: &str,
    counter: &Counter,
    only: &Only,
) -> ArchiveResult<WriteOutcome> {
    match put_if(bucket, key, counter.json().into(), only).await {
        // The next check writes a throttled counter. The store takes other objects meanwhile.
        Err(ArchiveError::Throttled(_)) | Ok(Put::Refused | Put::Unsupported) => {
            Ok(WriteOutcome::Refused)
        }
        Ok(Put::Done(_)) => Ok(WriteOutcome::Written),
        Err(error) => Err(error),
    }
}

/// The intact counter among these that was written last.
pub(super) async fn newest(
    bucket: &impl Bucket,
    keys: &[String],
) -> ArchiveResult<Option<Counter>> {
    let mut counters = Vec::new();
    for key in keys {
        counters.extend(bucket.get(key).await?.and_then(|object| Counter::parse(&object.body)));
    }
    Ok(counters.into_iter().max_by_key(|counter| counter.written_at))
}

fn key(node: &str) -> String {
    format!("{}{node}.json", keys::COUNTERS)
}

fn witness_key(node: &str) -> String {
    format!("{}{node}.witness.json", keys::COUNTERS)
}

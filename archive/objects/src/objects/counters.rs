//! The nodes' counters in a bucket.

use crate::bucket::{Bucket, Only, Put, put_if};
use crate::keys;
use crate::store::Trouble;
use crate::store::evidence::{Counted, Counter};

pub(super) async fn read(bucket: &impl Bucket, node: &str) -> Result<Counted, Trouble> {
    let object = bucket.get(&key(node)).await?;
    Ok(Counted { count: Counter::count_in(object.as_ref().map(|it| &it.body[..])), store_run: 0 })
}

pub(super) async fn replace(
    bucket: &impl Bucket,
    node: &str,
    found: u64,
    new: &Counter,
) -> Result<bool, Trouble> {
    let object = bucket.get(&key(node)).await?;
    if Counter::count_in(object.as_ref().map(|it| &it.body[..])) != found {
        return Ok(false);
    }
    let only = object.map_or(Only::IfAbsent, |object| Only::IfUnchanged(object.tag));
    match put_if(bucket, &key(node), new.json().into(), &only).await {
        // The next check writes it. The store takes other objects meanwhile.
        Err(Trouble::Throttled(_)) => Ok(false),
        put => Ok(matches!(put?, Put::Done(_))),
    }
}

/// The intact counter among these that was written last.
pub(super) async fn newest(
    bucket: &impl Bucket,
    keys: &[String],
) -> Result<Option<Counter>, Trouble> {
    let mut counters = Vec::new();
    for key in keys {
        counters.extend(bucket.get(key).await?.and_then(|object| Counter::parse(&object.body)));
    }
    Ok(counters.into_iter().max_by_key(|counter| counter.written_at))
}

fn key(node: &str) -> String {
    format!("{}{node}.json", keys::COUNTERS)
}

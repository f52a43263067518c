//! Checks whether a store supports conditional writes. The check runs once for each location, and
//! its result is stored in an object named after the location, so that it does not apply to a copy
//! of the bucket.

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::identity;
use crate::bucket::{Bucket, Only, Place, Put, Tag};
use crate::keys;
use crate::store::{ArchiveError, ArchiveResult};

/// Writers that compete to create one object.
const WRITERS: usize = 8;
/// Trials that a store must pass after it has failed one.
const PASSES_AGAIN: usize = 3;
/// The most trials after the first, with those that prove nothing.
const TRIALS_AGAIN: usize = 16;
/// Attempts of a write that is throttled. The last ones are seconds apart; stores allow one write a
/// second.
const TRIES: u32 = 8;

/// The result of the check.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    #[serde(flatten)]
    place: Place,
    conditional: bool,
}

/// Whether exactly one of several writers can create an object, and a write that expects other
/// content is refused.
pub(super) async fn are_kept(bucket: &impl Bucket) -> ArchiveResult<bool> {
    let Some(place) = bucket.place() else { return try_out(bucket).await };
    let key = keys::conditions(place);
    let noted = bucket.get(&key).await?;
    let noted: Option<Note> = noted.and_then(|noted| serde_json::from_slice(&noted.body).ok());
    if let Some(noted) = noted.filter(|noted| noted.place == *place) {
        return Ok(noted.conditional);
    }
    let conditional = try_out(bucket).await?;
    let note = json!(Note { place: place.clone(), conditional }).to_string();
    // If this write fails, the next start repeats the check.
    let _ = bucket.put(&key, note.into(), &Only::Always).await;
    Ok(conditional)
}

async fn try_out(bucket: &impl Bucket) -> ArchiveResult<bool> {
    if passes(bucket).await? {
        return Ok(true);
    }
    // If two archives are exchanged during a trial, each has a winner, though both support
    // conditions. Such a trial proves nothing. A store that ignores conditions is unlikely to pass
    // three times.
    let mut passed = 0;
    for _ in 0..TRIALS_AGAIN {
        let before = identity::read(bucket).await?;
        if passes(bucket).await? {
            passed += 1;
        } else if identity::read(bucket).await? == before {
            return Ok(false);
        }
        if passed == PASSES_AGAIN {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Lets several writers create one object, and then writes another one with conditions that do not
/// hold.
async fn passes(bucket: &impl Bucket) -> ArchiveResult<bool> {
    let key = new_key(bucket);
    let write = |writer: usize| {
        let (key, body) = (&key, Bytes::from(json!({ "writer": writer }).to_string()));
        async move { bucket.put(key, body, &Only::IfAbsent).await }
    };
    let (mut winners, mut losers) = (0, 0);
    for put in join_all((0..WRITERS).map(write)).await {
        match put {
            Ok(Put::Done(_)) => winners += 1,
            Ok(Put::Refused) => losers += 1,
            Ok(Put::Unsupported) => return Ok(false),
            // Throttling proves nothing about conditions.
            Err(ArchiveError::Throttled(_)) => {}
            Err(error) => return Err(error),
        }
    }
    // An object that remains is harmless.
    let _ = bucket.delete(&key).await;
    if winners == 0 {
        let text = format!("none of {WRITERS} writers could create object {key}");
        return Err(ArchiveError::Transient(text));
    }
    if 1 < winners {
        return Ok(false);
    }
    let other = Only::IfUnchanged(Tag("\"00000000000000000000000000000000\"".into()));
    let wrong = if losers == 0 { vec![other, Only::IfAbsent] } else { vec![other] };
    refuses(bucket, &wrong).await
}

/// Whether a write is refused for each of these conditions, which do not hold. It uses a new
/// object: some stores throttle one with competing writers for minutes.
async fn refuses(bucket: &impl Bucket, wrong: &[Only]) -> ArchiveResult<bool> {
    let key = new_key(bucket);
    put(bucket, &key, &Only::Always).await?;
    let mut refuses = true;
    for only in wrong {
        refuses = refuses && put(bucket, &key, only).await? == Put::Refused;
    }
    let _ = bucket.delete(&key).await;
    Ok(refuses)
}

/// Writes an object, and retries while the store throttles it.
async fn put(bucket: &impl Bucket, key: &str, only: &Only) -> ArchiveResult<Put> {
    let mut failed = 0;
    loop {
        let put = bucket.put(key, Bytes::from_static(b"{}"), only).await;
        failed += 1;
        match put {
            Err(ArchiveError::Throttled(_)) if failed < TRIES => bucket.pause(failed).await,
            // The archive cannot be used without this object.
            Err(ArchiveError::Throttled(why)) => return Err(ArchiveError::Transient(why)),
            put => return put,
        }
    }
}

fn new_key(bucket: &impl Bucket) -> String {
    format!("races/{:016x}.json", bucket.random())
}

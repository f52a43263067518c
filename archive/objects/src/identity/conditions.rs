//! Finds out which conditions of writes a store supports. A form of condition counts only if the
//! store passes a true one and refuses a false one. The probe runs once for each location, and its
//! result is stored in an object named after the location, so that it does not apply to a copy of
//! the bucket.

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::bucket::{Bucket, ConditionForms, Only, Put, Tag, TagForm};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{BucketLocation, keys};
use crate::identity;

/// Writers that compete to create one object.
const WRITERS: usize = 8;
/// Trials that a store must pass after it has failed one.
const PASSES_AGAIN: usize = 3;
/// The most trials after the first, with those that prove nothing.
const TRIALS_AGAIN: usize = 16;
/// Attempts of a write that is throttled. The last ones are seconds apart; stores allow one write a
/// second.
const TRIES: u32 = 8;
/// A tag that no object has.
const OTHER_TAG: &str = "\"00000000000000000000000000000000\"";
/// The content that only the write with a true condition stores.
const REPLACED: &[u8] = br#"{"replaced":true}"#;

/// The stored result of a probe.
#[derive(Debug, Serialize, Deserialize)]
struct Note {
    #[serde(flatten)]
    place: BucketLocation,
    /// The result with each tag in quotes, which is all that notes up to 0.5.0 have. It is still
    /// written, because 0.7.0 ignores a note without it.
    #[serde(default)]
    conditional: bool,
    /// `None` in the notes up to 0.5.0, which tried no true condition.
    support: Option<Support>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Support {
    #[serde(flatten)]
    forms: ConditionForms,
    /// Whether exactly one of several writers could create an object.
    atomic: bool,
}

/// The outcomes of writes that compete to create one object.
#[derive(Debug, Default)]
struct Race {
    winners: usize,
    losers: usize,
}

/// How a store treats one form of the condition that an object is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Honored,
    /// It passes a false condition.
    Ignored,
    /// It refuses a true one.
    Rejected,
}

impl Support {
    /// Whether writers can rely on conditions: exactly one of several creates an object, and only
    /// one that has read it replaces it.
    pub(crate) fn is_complete(self) -> bool {
        self.atomic && self.forms.if_absent && self.forms.if_unchanged.is_some()
    }
}

/// Tells a bucket which forms of conditions its store supports.
pub(crate) async fn discover(bucket: &impl Bucket) -> ArchiveResult<Support> {
    let support = match bucket.place() {
        Some(place) => noted_or_probed(bucket, place).await?,
        None => probe(bucket).await?,
    };
    bucket.set_condition_forms(support.forms);
    Ok(support)
}

async fn noted_or_probed(bucket: &impl Bucket, place: &BucketLocation) -> ArchiveResult<Support> {
    let key = keys::conditions(place);
    let object = bucket.get(&key).await?;
    let noted = object.and_then(|object| serde_json::from_slice::<Note>(&object.body).ok());
    let noted = noted.filter(|noted| noted.place == *place);
    if let Some(support) = noted.as_ref().and_then(|noted| noted.support) {
        return Ok(support);
    }

    let support = match (probe(bucket).await, noted) {
        // A store that refuses writes, for example above its quota, still serves evicted events.
        (Err(ArchiveError::Permanent(error)), Some(noted)) => {
            tracing::warn!(error, "cannot probe the store; its last result holds until a restart");
            return Ok(Support { forms: ConditionForms::STANDARD, atomic: noted.conditional });
        }
        (probed, _) => probed?,
    };

    let conditional = support.atomic && support.forms == ConditionForms::STANDARD;
    let note = json!(Note { place: place.clone(), conditional, support: Some(support) });
    // If this write fails, the next start repeats the probe.
    let _ = bucket.put(&key, note.to_string().into(), &Only::Always).await;
    Ok(support)
}

async fn probe(bucket: &impl Bucket) -> ArchiveResult<Support> {
    let mut failure = trial(bucket).await?;
    if failure.is_complete() {
        return Ok(failure);
    }

    // If two archives are exchanged during a trial, each has a winner, though both support
    // conditions. Such a trial proves nothing. A store that ignores conditions is unlikely to pass
    // three times.
    let mut passed = 0;
    for _ in 0..TRIALS_AGAIN {
        let before = identity::read(bucket).await?;
        let support = trial(bucket).await?;
        if support.is_complete() {
            passed += 1;
            if passed == PASSES_AGAIN {
                return Ok(support);
            }
        } else {
            failure = support;
            if identity::read(bucket).await? == before {
                break;
            }
        }
    }
    Ok(failure)
}

/// Tries each form of condition. No object gets more than four writes after the race: some stores
/// allow five in five minutes, and throttle an object with competing writers for that long.
async fn trial(bucket: &impl Bucket) -> ArchiveResult<Support> {
    let race = race(bucket).await?;

    let key = create(bucket).await?;
    // The losers have tried a false condition, unless the store has throttled them all.
    let if_absent = 0 < race.winners
        && (0 < race.losers
            || race.winners == 1
                && put(bucket, &key, b"{}", &Only::IfAbsent).await? == Put::Refused);

    let if_unchanged = match judge(bucket, &key, TagForm::Quoted).await? {
        Verdict::Honored => Some(TagForm::Quoted),
        Verdict::Ignored => None,
        Verdict::Rejected => {
            let verdict = judge(bucket, &create(bucket).await?, TagForm::Bare).await?;
            (verdict == Verdict::Honored).then_some(TagForm::Bare)
        }
    };
    Ok(Support { forms: ConditionForms { if_absent, if_unchanged }, atomic: race.winners == 1 })
}

/// Lets several writers create one object.
async fn race(bucket: &impl Bucket) -> ArchiveResult<Race> {
    let key = keys::probe(bucket.random());
    let write = |writer: usize| {
        let body = Bytes::from(json!({ "writer": writer }).to_string());
        bucket.put(&key, body, &Only::IfAbsent)
    };
    let mut race = Race::default();
    for put in join_all((0..WRITERS).map(write)).await {
        match put {
            Ok(Put::Done(_)) => race.winners += 1,
            Ok(Put::Refused) => race.losers += 1,
            Ok(Put::Unsupported) => return Ok(Race::default()),
            // Throttling proves nothing about conditions.
            Err(ArchiveError::Throttled(_)) => {}
            Err(error) => return Err(error),
        }
    }

    // If the winner's response was lost, its retry was refused.
    let proves_nothing =
        race.winners == 0 && (race.losers == 0 || bucket.get(&key).await?.is_some());
    // An object that remains is harmless.
    let _ = bucket.delete(&key).await;
    if proves_nothing {
        let text = format!("none of {WRITERS} writers could create object {key}");
        return Err(ArchiveError::Transient(text));
    }
    Ok(race)
}

/// Writes a new object, and returns its name.
async fn create(bucket: &impl Bucket) -> ArchiveResult<String> {
    let key = keys::probe(bucket.random());
    put(bucket, &key, b"{}", &Only::Always).await?;
    Ok(key)
}

/// Tries a form of tags on an object, and deletes the object.
async fn judge(bucket: &impl Bucket, key: &str, form: TagForm) -> ArchiveResult<Verdict> {
    let verdict = replace(bucket, key, form).await;
    let _ = bucket.delete(key).await;
    verdict
}

/// Replaces an object with a false condition, and then with a true one.
async fn replace(bucket: &impl Bucket, key: &str, form: TagForm) -> ArchiveResult<Verdict> {
    let is_passed = async |tag: &Tag, body: &'static [u8]| {
        match put(bucket, key, body, &Only::IfUnchanged(form.of(tag))).await {
            Ok(Put::Done(_)) => Ok(true),
            // The store has just taken this object without a condition, so the form is the cause.
            Ok(Put::Refused | Put::Unsupported) | Err(ArchiveError::Permanent(_)) => Ok(false),
            Err(error) => Err(error),
        }
    };
    if is_passed(&Tag(OTHER_TAG.into()), b"{}").await? {
        return Ok(Verdict::Ignored);
    }

    let Some(object) = bucket.get(key).await? else { return Ok(Verdict::Rejected) };
    // If the response to the write was lost, its retry was refused.
    let is_replaced = is_passed(&object.tag, REPLACED).await?
        || bucket.get(key).await?.is_some_and(|object| object.body == REPLACED);
    Ok(if is_replaced { Verdict::Honored } else { Verdict::Rejected })
}

/// Writes an object, and retries while the store throttles it.
async fn put(
    bucket: &impl Bucket,
    key: &str,
    body: &'static [u8],
    only: &Only,
) -> ArchiveResult<Put> {
    let mut failed = 0;
    loop {
        let put = bucket.put(key, Bytes::from_static(body), only).await;
        failed += 1;
        match put {
            Err(ArchiveError::Throttled(_)) if failed < TRIES => bucket.pause(failed).await,
            // The archive cannot be used without this object.
            Err(ArchiveError::Throttled(why)) => return Err(ArchiveError::Transient(why)),
            put => return put,
        }
    }
}

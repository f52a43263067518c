//! The interface to object storage: named objects, written as a whole, with optional conditions.

pub(crate) mod deletion_objects;
pub(crate) mod paced;
pub(crate) mod redaction_objects;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveResult;
use crate::formats::BucketLocation;

/// Requests that one operation has in flight together.
pub(crate) const REQUESTS_AT_ONCE: usize = 16;
/// The lowest upload rate that is expected of a working store.
pub const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 128 * 1024;

/// Object storage. It also supplies time and randomness, so that the code in this crate is
/// deterministic.
#[expect(async_fn_in_trait, reason = "a future stays on the thread that created it")]
pub trait Bucket {
    /// Returns an object, or `None` if there is none of that name.
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>>;

    /// Writes an object if the condition holds. The write is atomic for readers. The store gets the
    /// condition as it is: [`put_if`] sends it in the store's form.
    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put>;

    /// Deletes an object, if it exists.
    async fn delete(&self, key: &str) -> ArchiveResult<()>;

    /// Returns a page of names after `after` that begin with `prefix`, in byte order. The page is
    /// empty only if no name follows.
    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing>;

    /// Removes what killed writers have left of objects that never got their name.
    async fn remove_unfinished(&self) -> ArchiveResult<()> {
        Ok(())
    }

    /// The location of the bucket, if the result of the condition test may be stored in it for the
    /// next start.
    fn place(&self) -> Option<&BucketLocation> {
        None
    }

    /// The forms of conditions that the store supports.
    fn condition_forms(&self) -> ConditionForms {
        ConditionForms::STANDARD
    }

    /// Takes the result of a probe. A bucket that evaluates conditions itself needs none.
    fn set_condition_forms(&self, _forms: ConditionForms) {}

    /// Waits before the next attempt after `failed` failures, with exponential backoff and jitter.
    async fn pause(&self, failed: u32);

    /// The time since a fixed moment in the life of the process.
    fn clock(&self) -> Duration;

    fn random(&self) -> u64;
}

/// An object's content and version.
#[derive(Debug)]
pub struct Object {
    pub body: Bytes,
    /// The version of this content.
    pub tag: Tag,
}

/// The version of an object's content, such as an ETag. Different contents have different tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag(pub Box<str>);

/// The condition of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Only {
    /// Unconditional.
    Always,
    /// Only if no object of that name exists.
    IfAbsent,
    /// Only if the object still has this version.
    IfUnchanged(Tag),
}

/// The forms of conditions for which a store passes a true one and refuses a false one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionForms {
    pub if_absent: bool,
    pub if_unchanged: Option<TagForm>,
}

/// How a condition names a tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TagForm {
    /// As the store has sent it, which HTTP demands.
    Quoted,
    /// Without its quotes. Ceph sends them, but compares the condition with the bare tag.
    Bare,
}

impl ConditionForms {
    pub const STANDARD: ConditionForms =
        ConditionForms { if_absent: true, if_unchanged: Some(TagForm::Quoted) };

    /// A condition in the store's form, if it has one.
    fn of(self, only: &Only) -> Option<Only> {
        match only {
            Only::Always => Some(Only::Always),
            Only::IfAbsent => self.if_absent.then_some(Only::IfAbsent),
            Only::IfUnchanged(tag) => self.if_unchanged.map(|form| Only::IfUnchanged(form.of(tag))),
        }
    }
}

impl TagForm {
    pub(crate) fn of(self, Tag(text): &Tag) -> Tag {
        match self {
            TagForm::Quoted => Tag(text.clone()),
            TagForm::Bare => Tag(text.trim_matches('"').into()),
        }
    }
}

/// The result of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Put {
    /// The object was written and now has this tag.
    Done(Tag),
    /// The condition did not hold.
    Refused,
    /// The store does not support conditional writes. Nothing was written.
    Unsupported,
}

/// A page of names.
#[derive(Debug, Default)]
pub struct Listing {
    /// The names, in byte order.
    pub keys: Vec<String>,
    /// Whether more names follow.
    pub more: bool,
}

/// Writes an object conditionally. If the store does not support the condition, it is
/// checked first; another writer may then interfere between check and write.
pub async fn put_if(
    bucket: &impl Bucket,
    key: &str,
    body: Bytes,
    only: &Only,
) -> ArchiveResult<Put> {
    if let Some(only) = bucket.condition_forms().of(only) {
        let put = bucket.put(key, body.clone(), &only).await?;
        if put != Put::Unsupported {
            return Ok(put);
        }
    }

    let there = bucket.get(key).await?.map(|object| object.tag);
    let holds = match only {
        Only::Always => true,
        Only::IfAbsent => there.is_none(),
        Only::IfUnchanged(tag) => there.as_ref() == Some(tag),
    };
    if holds { bucket.put(key, body, &Only::Always).await } else { Ok(Put::Refused) }
}

/// All names that begin with a prefix, in byte order.
pub(crate) async fn list_all(bucket: &impl Bucket, prefix: &str) -> ArchiveResult<Vec<String>> {
    let mut keys: Vec<String> = Vec::new();
    loop {
        let listing = bucket.list(prefix, keys.last().map(String::as_str)).await?;
        keys.extend(listing.keys);
        if !listing.more {
            return Ok(keys);
        }
    }
}

pub(crate) async fn delete_all(bucket: &impl Bucket, keys: &[String]) -> ArchiveResult<()> {
    for some in keys.chunks(REQUESTS_AT_ONCE) {
        let deletions = join_all(some.iter().map(|key| bucket.delete(key)));
        deletions.await.into_iter().collect::<ArchiveResult<()>>()?;
    }
    Ok(())
}

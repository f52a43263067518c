//! Pacing of objects that the store throttles. Writes of such an object are refused locally for a
//! minute, while others continue. From then on it is written once a minute at most.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::bucket::{Bucket, ConditionForms, Listing, Object, Only, Put};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::BucketLocation;
use crate::locked::Locked;

/// The time between two writes of a throttled object.
const PAUSE: Duration = Duration::from_secs(60);
/// Throttled objects to remember, about 2 MB. If one is forgotten, it is written too early, which
/// costs a request.
const OBJECTS_MAX: usize = 16 * 1024;

/// A bucket that refuses writes which the store would throttle.
#[derive(Debug)]
pub(crate) struct Paced<B> {
    bucket: Arc<B>,
    /// When a throttled object may be written again, by the bucket's clock.
    due: Locked<HashMap<Box<str>, Duration>>,
}

impl<B: Bucket> Paced<B> {
    pub(crate) fn new(bucket: Arc<B>) -> Paced<B> {
        Paced { bucket, due: Locked::default() }
    }

    fn postpone(&self, key: &str) {
        let (mut due, now) = (self.due.lock(), self.bucket.clock());
        if OBJECTS_MAX <= due.len() {
            due.retain(|_, due| now < *due);
        }
        if due.len() < OBJECTS_MAX || due.contains_key(key) {
            due.insert(key.into(), now + PAUSE);
        }
    }
}

impl<B: Bucket> Bucket for Paced<B> {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        self.bucket.get(key).await
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        let due = self.due.lock().get(key).copied();
        let wait = due.map(|due| due.saturating_sub(self.bucket.clock()));
        if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
            let seconds = wait.as_secs() + 1;
            let text = format!("object {key} may be written again in {seconds} s");
            return Err(ArchiveError::Throttled(text));
        }
        let put = self.bucket.put(key, body, only).await;
        let is_throttled = matches!(put, Err(ArchiveError::Throttled(_)));
        if is_throttled || due.is_some() {
            self.postpone(key);
        }
        put
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.bucket.delete(key).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        self.bucket.list(prefix, after).await
    }

    fn place(&self) -> Option<&BucketLocation> {
        self.bucket.place()
    }

    fn condition_forms(&self) -> ConditionForms {
        self.bucket.condition_forms()
    }

    fn set_condition_forms(&self, forms: ConditionForms) {
        self.bucket.set_condition_forms(forms);
    }

    async fn pause(&self, failed: u32) {
        self.bucket.pause(failed).await;
    }

    fn clock(&self) -> Duration {
        self.bucket.clock()
    }

    fn random(&self) -> u64 {
        self.bucket.random()
    }
}

//! A store to which something happens between the requests of a node.

use std::time::Duration;

use bytes::Bytes;

use super::memory::Memory;
use crate::bucket::{Bucket, Listing, Object, Only, Put};
use crate::store::ArchiveResult;

pub(super) struct Disturbed<F> {
    pub(super) memory: Memory,
    pub(super) keeps_conditions: bool,
    /// Runs before each read, and before each write with its body.
    pub(super) before: F,
}

impl<F: Fn(&Memory, Option<&[u8]>)> Bucket for Disturbed<F> {
    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        (self.before)(&self.memory, Some(&body));
        self.memory.put(key, body, if self.keeps_conditions { only } else { &Only::Always }).await
    }

    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        (self.before)(&self.memory, None);
        self.memory.get(key).await
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.memory.delete(key).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        self.memory.list(prefix, after).await
    }

    async fn pause(&self, _: u32) {}

    fn clock(&self) -> Duration {
        self.memory.clock()
    }

    fn random(&self) -> u64 {
        self.memory.random()
    }
}

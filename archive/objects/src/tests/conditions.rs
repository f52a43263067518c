//! The trial of conditional writes, while something else happens to the store.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use model::ids::ArchiveId;

use super::memory::{Memory, done};
use crate::bucket::{Bucket, Listing, Object, Only, Put};
use crate::store::{Identity, Store, Trouble};
use crate::{Objects, keys};

/// A store whose content is replaced by an archive with the next id, just before the second of a
/// trial's competing writes.
struct Replaced {
    memory: Memory,
    replacements_left: Cell<u64>,
    keeps_conditions: bool,
}

impl Bucket for Replaced {
    async fn put(&self, key: &str, body: Bytes, only: &Only) -> Result<Put, Trouble> {
        if let id @ 1.. = self.replacements_left.get()
            && body == r#"{"writer":1}"#
        {
            self.replacements_left.set(id - 1);
            let label = format!(r#"{{"format":1,"id":"{}"}}"#, ArchiveId(id));
            self.memory.objects.replace([(keys::ARCHIVE.to_owned(), label.into())].into());
        }
        self.memory.put(key, body, if self.keeps_conditions { only } else { &Only::Always }).await
    }

    async fn get(&self, key: &str) -> Result<Option<Object>, Trouble> {
        self.memory.get(key).await
    }

    async fn delete(&self, key: &str) -> Result<(), Trouble> {
        self.memory.delete(key).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> Result<Listing, Trouble> {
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

fn check(replacements: u64, keeps_conditions: bool) {
    let (memory, replacements_left) = (Memory::default(), Cell::new(replacements));
    let objects = Objects::new(Replaced { memory, replacements_left, keeps_conditions }, 4);
    let Identity { id, conditional, .. } = done(objects.identify(None)).unwrap();
    assert_eq!((id, conditional), (ArchiveId(1), keeps_conditions));
}

#[test]
fn a_trial_during_an_exchange_of_archives_proves_nothing() {
    check(1, true);
    check(4, true);
}

#[test]
fn a_slow_node_keeps_the_id_that_another_has_written_to_a_store_without_conditions() {
    check(1, false);
}

//! A node's counter shows a rollback, whichever of its requests the rollback precedes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::memory::{Memory, done};
use crate::Objects;
use crate::bucket::{Bucket, Listing, Object, Only, Put};
use crate::store::evidence::Counter;
use crate::store::{Store, Trouble};

/// A store that returns to its past after so many further reads and writes.
struct RolledBack {
    memory: Memory,
    past: RefCell<Option<(u32, BTreeMap<String, Bytes>)>>,
    keeps_conditions: bool,
}

impl RolledBack {
    fn count_request(&self) {
        match self.past.take() {
            Some((0, objects)) => drop(self.memory.objects.replace(objects)),
            past => drop(self.past.replace(past.map(|(left, objects)| (left - 1, objects)))),
        }
    }
}

impl Bucket for RolledBack {
    async fn put(&self, key: &str, body: Bytes, only: &Only) -> Result<Put, Trouble> {
        self.count_request();
        self.memory.put(key, body, if self.keeps_conditions { only } else { &Only::Always }).await
    }

    async fn get(&self, key: &str) -> Result<Option<Object>, Trouble> {
        self.count_request();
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

#[test]
fn a_rollback_during_a_raise_is_noticed() {
    for (requests, keeps_conditions) in (0..5).flat_map(|n| [(n, false), (n, true)]) {
        let store = RolledBack { memory: Memory::default(), past: None.into(), keeps_conditions };
        let objects = Objects::new(store, 4);
        done(objects.identify(None)).unwrap();
        let read = || done(objects.counter("a")).unwrap().unwrap().count;
        let raise = |found, count| {
            let new = Counter { count, archive: 1, owner: None, written_at: count };
            done(objects.replace_counter("a", found, &new)).unwrap()
        };
        assert!(raise(0, 1));
        let past = objects.bucket().memory.objects.borrow().clone();
        assert!(raise(1, 2) && read() == 2);
        objects.bucket().past.replace(Some((requests, past)));
        raise(2, 3);
        let found = (0..5).map(|_| read()).min().unwrap();
        assert_eq!(found, 1, "after {requests} requests, with conditions: {keeps_conditions}");
        assert!(raise(found, 4) && read() == 4);
    }
}

//! The object store of the archive. Objects are written as a whole and conditionally. The store may
//! be unavailable or slow, or lose the answer to a request that it carried out. It may also be
//! replaced by an empty one, and restored later.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use objects::bucket::{Bucket, Listing, Object, Only, Put, Tag};
use objects::store::{ArchiveError, ArchiveResult};

use crate::base::count::{Counters, Fault};
use crate::base::dice::Dice;
use crate::machines::disk::has_text;

/// A request.
#[derive(Debug, Clone)]
pub(crate) enum Asked {
    Get(String),
    Put(String, Bytes, Only),
    Delete(String),
    List(String, Option<String>),
}

/// An answer; `Err` if none arrived.
pub(crate) type StoreReply = ArchiveResult<Given>;

/// The content of an answer.
#[derive(Debug, Clone)]
pub(crate) enum Given {
    Object(Option<(Bytes, Tag)>),
    Put(Put),
    Deleted,
    /// A page of names, and whether more follow.
    Names(Vec<String>, bool),
}

impl Given {
    /// The answer to a request for an object.
    pub(crate) fn object(self) -> Option<Object> {
        match self {
            Given::Object(found) => found.map(|(body, tag)| Object { body, tag }),
            other => unreachable!("an object was asked for, not {other:?}"),
        }
    }

    /// The answer to a request for a list.
    pub(crate) fn names(self) -> Listing {
        match self {
            Given::Names(keys, more) => Listing { keys, more },
            other => unreachable!("a list was asked for, not {other:?}"),
        }
    }
}

/// The objects of a store, with their versions.
pub(crate) type Snapshot = BTreeMap<String, (Bytes, u64)>;

/// The store, and those that replaced it for a while.
#[derive(Debug)]
pub(crate) struct ArchiveStore {
    /// The first one holds the nodes' events.
    stores: Vec<Snapshot>,
    open: usize,
    newest: u64,
    /// Whether it supports conditional writes. Otherwise it ignores the conditions.
    keeps_conditions: bool,
    pub(crate) is_unavailable: bool,
    /// The node whose keys it refuses.
    pub(crate) refused_node: Option<usize>,
    /// Whether all nodes trusted the first store when it was last replaced.
    pub(crate) was_trusted: bool,
    /// Chance per thousand that a request or its answer is lost.
    pub(crate) losses: u32,
    /// Maximum microseconds of a request.
    pub(crate) micros_max: u64,
    dice: Dice,
}

/// Maximum microseconds of a request to a store without faults.
const MICROS_MAX: u64 = 20_000;
/// A page has most of the remaining names, and at least these few: a list has several pages.
const PAGE_NAMES_MIN: usize = 2;

impl ArchiveStore {
    pub(crate) fn new(keeps_conditions: bool, dice: Dice) -> ArchiveStore {
        ArchiveStore {
            stores: vec![BTreeMap::new()],
            open: 0,
            newest: 0,
            keeps_conditions,
            is_unavailable: false,
            refused_node: None,
            was_trusted: false,
            losses: 0,
            micros_max: MICROS_MAX,
            dice,
        }
    }

    /// Microseconds that a request or an answer takes in one direction.
    pub(crate) fn way(&mut self) -> u64 {
        self.dice.spread(100, self.micros_max)
    }

    /// Random bits from the seed.
    pub(crate) fn bits(&mut self) -> u64 {
        self.dice.bits()
    }

    /// Replaces the store by an empty one.
    pub(crate) fn exchange(&mut self) {
        self.stores.push(BTreeMap::new());
        self.open = self.stores.len() - 1;
    }

    /// Restores the first store, without faults.
    pub(crate) fn restore(&mut self) {
        self.open = 0;
        self.clear_faults();
    }

    /// Ends the faults of the store.
    pub(crate) fn clear_faults(&mut self) {
        (self.is_unavailable, self.losses, self.micros_max) = (false, 0, MICROS_MAX);
    }

    /// Takes the objects of another cluster's store.
    pub(crate) fn copy_from(&mut self, other: &ArchiveStore) {
        (self.stores, self.newest) = (vec![other.stores[0].clone()], other.newest);
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        self.stores[0].clone()
    }

    /// Puts an earlier state of the first store back.
    pub(crate) fn roll_back(&mut self, snapshot: Snapshot) {
        self.stores[0] = snapshot;
    }

    /// Whether the first store is in place.
    pub(crate) fn is_first(&self) -> bool {
        self.open == 0
    }

    /// An object of the first store.
    pub(crate) fn first(&self, key: &str) -> Option<&Bytes> {
        self.stores[0].get(key).map(|(body, _)| body)
    }

    /// The objects of the first store that hold a text, packed or not.
    pub(crate) fn objects_with(&self, text: &str) -> Vec<&String> {
        let has = |key: &str, body: &Bytes| match key.ends_with(".zst") {
            true => has_text(&zstd::decode_all(&body[..]).expect("no object rots"), text),
            false => has_text(body, text),
        };
        self.stores[0].iter().filter(|(key, (body, _))| has(key, body)).map(|it| it.0).collect()
    }

    /// The names in a folder of the first store, for a report.
    pub(crate) fn names_in(&self, folder: &str) -> Vec<&str> {
        self.stores[0].keys().filter_map(|key| key.strip_prefix(folder)).collect()
    }

    /// The first store as it is at this moment, to read it without faults.
    pub(crate) fn frozen(&self) -> impl Bucket {
        Frozen(&self.stores[0])
    }

    /// Handles a request.
    pub(crate) fn take(&mut self, asked: Asked, counters: &mut Counters) -> StoreReply {
        let lost = self.dice.permille(self.losses);
        if self.is_unavailable || (lost && self.dice.permille(500)) {
            counters.count(Fault::ArchiveSilent);
            return Err(ArchiveError::Transient("the archive does not answer".to_owned()));
        }
        let given = self.carry_out(asked);
        if lost {
            counters.count(Fault::ArchiveAnswerLost);
            return Err(ArchiveError::Transient("the archive's answer broke off".to_owned()));
        }
        Ok(given)
    }

    fn carry_out(&mut self, asked: Asked) -> Given {
        let store = &mut self.stores[self.open];
        let tag = |number: u64| Tag(number.to_string().into());
        match asked {
            Asked::Get(key) => {
                Given::Object(store.get(&key).map(|(body, number)| (body.clone(), tag(*number))))
            }
            Asked::Put(key, body, only) => {
                let there = store.get(&key).map(|(_, number)| tag(*number));
                let holds = match only {
                    Only::Always => true,
                    Only::IfAbsent => there.is_none(),
                    Only::IfUnchanged(known) => there == Some(known),
                };
                if !holds && self.keeps_conditions {
                    return Given::Put(Put::Refused);
                }
                self.newest += 1;
                store.insert(key, (body, self.newest));
                Given::Put(Put::Done(tag(self.newest)))
            }
            Asked::Delete(key) => {
                store.remove(&key);
                Given::Deleted
            }
            Asked::List(prefix, after) => {
                let mut names = listed(store, &prefix, after.as_deref());
                let count = PAGE_NAMES_MIN.max(names.clone().count() * 3 / 4);
                let page = names.by_ref().take(count).cloned().collect();
                Given::Names(page, names.next().is_some())
            }
        }
    }
}

fn listed<'a>(
    store: &'a BTreeMap<String, (Bytes, u64)>,
    prefix: &'a str,
    after: Option<&'a str>,
) -> impl Iterator<Item = &'a String> + Clone {
    let keys = store.range(prefix.to_owned()..).map(|(key, _)| key);
    keys.take_while(move |key| key.starts_with(prefix))
        .filter(move |key| after < Some(key.as_str()))
}

struct Frozen<'a>(&'a BTreeMap<String, (Bytes, u64)>);

impl Bucket for Frozen<'_> {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        Ok(self.0.get(key).map(|(body, _)| Object { body: body.clone(), tag: Tag("".into()) }))
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        Ok(Listing { keys: listed(self.0, prefix, after).cloned().collect(), more: false })
    }

    async fn put(&self, key: &str, _: Bytes, _: &Only) -> ArchiveResult<Put> {
        unreachable!("a reader writes {key}")
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        unreachable!("a reader deletes {key}")
    }

    async fn pause(&self, _: u32) {}

    fn clock(&self) -> Duration {
        Duration::ZERO
    }

    fn random(&self) -> u64 {
        0
    }
}

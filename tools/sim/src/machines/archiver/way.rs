//! The bucket and the clock of a simulated process.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use model::ids::Micros;
use objects::archiver::Clock;
use objects::bucket::{Bucket, Listing, Object, Only, Put};
use objects::store::ArchiveResult;

use crate::base::dice::Dice;
use crate::base::queue::MILLI;
use crate::machines::archive_store::{Asked, Given};
use crate::machines::tasks::Desk;

/// The connection to the store.
#[derive(Debug, Clone)]
pub(crate) struct Way {
    pub(crate) desk: Desk,
    /// Seeded when the process starts.
    randoms: Rc<RefCell<Dice>>,
}

impl Way {
    pub(crate) fn new(desk: Desk, randoms: Dice) -> Way {
        Way { desk, randoms: Rc::new(RefCell::new(randoms)) }
    }
}

impl Bucket for Way {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        Ok(self.desk.store(Asked::Get(key.to_owned())).await?.object())
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        match self.desk.store(Asked::Put(key.to_owned(), body, only.clone())).await? {
            Given::Put(put) => Ok(put),
            other => unreachable!("an object was written, not {other:?}"),
        }
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.desk.store(Asked::Delete(key.to_owned())).await.map(|_| ())
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        let asked = Asked::List(prefix.to_owned(), after.map(str::to_owned));
        Ok(self.desk.store(asked).await?.names())
    }

    async fn pause(&self, failed: u32) {
        self.desk.rest(50 * MILLI * u64::from(failed)).await;
    }

    fn clock(&self) -> Duration {
        self.desk.now().0
    }

    fn random(&self) -> u64 {
        self.randoms.borrow_mut().bits()
    }
}

impl Clock for Way {
    fn now(&self) -> Duration {
        self.desk.now().0
    }

    fn wall(&self) -> Micros {
        self.desk.now().1
    }

    async fn sleep(&self, time: Duration) {
        self.desk.rest(u64::try_from(time.as_micros()).expect("a run is short")).await;
    }

    fn random(&self) -> u64 {
        Bucket::random(self)
    }
}

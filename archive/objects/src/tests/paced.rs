//! Objects that the store throttles.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;

use crate::bucket::paced::Paced;
use crate::bucket::{Bucket, Listing, Object, Only, Put, Tag};
use crate::store::{ArchiveError, ArchiveResult};

/// A store that throttles some writes, with a manual clock.
#[derive(Default)]
struct Refusing {
    refuses: Cell<bool>,
    now: Cell<u64>,
    asked: RefCell<Vec<String>>,
}

impl Bucket for Refusing {
    async fn get(&self, _: &str) -> ArchiveResult<Option<Object>> {
        Ok(None)
    }

    async fn put(&self, key: &str, _: Bytes, _: &Only) -> ArchiveResult<Put> {
        self.asked.borrow_mut().push(key.to_owned());
        if self.refuses.get() {
            return Err(ArchiveError::Throttled("429".to_owned()));
        }
        Ok(Put::Done(Tag("a".into())))
    }

    async fn delete(&self, _: &str) -> ArchiveResult<()> {
        Ok(())
    }

    async fn list(&self, _: &str, _: Option<&str>) -> ArchiveResult<Listing> {
        Ok(Listing::default())
    }

    async fn pause(&self, _: u32) {}

    fn clock(&self) -> Duration {
        Duration::from_secs(self.now.get())
    }

    fn random(&self) -> u64 {
        1
    }
}

#[test]
fn a_refused_object_is_written_once_a_minute_and_others_at_once() {
    let bucket = Arc::<Refusing>::default();
    let paced = Paced::new(Arc::clone(&bucket));
    // Whether a write succeeds, and whether it reached the store.
    let put = |key: &str, second: u64| {
        bucket.now.set(second);
        let write = pin!(paced.put(key, Bytes::new(), &Only::Always));
        let Poll::Ready(put) = write.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("nothing waits")
        };
        (put.is_ok(), !bucket.asked.take().is_empty())
    };
    assert_eq!([put("a", 0), put("a", 1)], [(true, true); 2]);
    bucket.refuses.set(true);
    assert_eq!(put("a", 2), (false, true));
    bucket.refuses.set(false);
    assert_eq!([put("a", 3), put("a", 61)], [(false, false); 2]);
    assert_eq!([put("b", 61), put("b", 61), put("a", 62)], [(true, true); 3]);
    assert_eq!([put("a", 121), put("a", 122)], [(false, false), (true, true)], "once a minute");
}

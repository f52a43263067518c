//! A bucket in memory with a manual clock, and sessions to put in it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use model::api::SessionRow;
use model::command::Principal;
use model::config::{ArchiveLayout, ReadCacheSettings};
use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};

use crate::Objects;
use crate::archiver::{Clock, StatusBoard, Threads, Worker, WorkerSettings};
use crate::bucket::{Bucket, Listing, Object, Only, Put, Tag, UPLOAD_BYTES_PER_SECOND_MIN};
use crate::formats::{Line, digest, keys};
use crate::ownership::NodeDirectory;
use crate::store::{ArchiveError, ArchiveResult, Store};

/// Few, so that lists have several pages.
const PAGE_NAMES: usize = 3;

pub(super) type MemoryWorker = Worker<Objects<Memory>, Memory>;

/// Clones share the objects.
#[derive(Debug, Clone, Default)]
pub(super) struct Memory {
    pub(super) objects: Rc<RefCell<BTreeMap<String, Bytes>>>,
    pub(super) now: Rc<Cell<Duration>>,
    /// Gets and lists, and puts.
    pub(super) requests: Rc<Cell<(u32, u32)>>,
    /// Whether it refuses all puts but those of the note about its owner.
    pub(super) is_full: Rc<Cell<bool>>,
    pub(super) lacks_conditions: bool,
    pub(super) delay: Rc<Cell<Delay>>,
}

/// Requests that wait until the test has advanced the clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Delay {
    #[default]
    None,
    /// Puts of sessions' own objects run at the lowest expected rate.
    SlowObjects,
    /// They time out.
    HangingObjects,
    HangingDeletions,
}

fn tag(body: &[u8]) -> Tag {
    Tag(digest::of_bytes(body).to_string().into())
}

impl Memory {
    fn v1(&self) -> Objects<Memory> {
        Objects::new(self.clone(), 4).with_new_layout(ArchiveLayout::V1)
    }

    /// The archive as a node uses it.
    pub(super) fn node(&self) -> Objects<Memory> {
        let objects = self.v1();
        done(objects.identify(None)).unwrap();
        objects
    }

    /// A worker without a cache.
    pub(super) fn worker(
        &self,
        directory: NodeDirectory,
        check_pause: Duration,
        identity_age_max: Duration,
    ) -> MemoryWorker {
        let board = Arc::new(StatusBoard::new(String::new(), 1, directory));
        let read_cache = ReadCacheSettings {
            bytes_max: 0,
            reclaim_permille: 250,
            compressed: false,
            ttl_ms: 100,
            cleanup_interval_ms: 100,
        };
        let settings =
            WorkerSettings { wants_packed: false, check_pause, identity_age_max, read_cache };
        Worker::new(self.v1(), self.clone(), settings, board, Threads::ONE)
    }

    pub(super) fn keys(&self, prefix: &str) -> Vec<String> {
        self.objects.borrow().keys().filter(|key| key.starts_with(prefix)).cloned().collect()
    }

    /// The keys of the objects that hold a text, packed or not.
    pub(super) fn with_text(&self, text: &str) -> Vec<String> {
        let objects = self.objects.borrow();
        let has = |body: &Bytes| {
            let body = zstd::decode_all(&body[..]).unwrap_or_else(|_| body.to_vec());
            String::from_utf8_lossy(&body).contains(text)
        };
        objects.iter().filter(|(_, body)| has(body)).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn flip(&self, key: &str, place: usize) {
        let mut body = self.objects.borrow()[key].to_vec();
        body[place] ^= 1;
        self.objects.borrow_mut().insert(key.to_owned(), body.into());
    }

    async fn wait(&self, seconds: u64) {
        let end = self.now.get() + Duration::from_secs(seconds);
        poll_fn(|_| if self.now.get() < end { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    async fn time_out<T>(&self) -> ArchiveResult<T> {
        self.wait(30).await;
        Err(ArchiveError::Transient("no answer within 30 s".to_owned()))
    }

    fn count(&self, gets: u32, puts: u32) {
        self.requests.update(|(known_gets, known_puts)| (known_gets + gets, known_puts + puts));
    }
}

impl Bucket for Memory {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        self.count(1, 0);
        Ok(self.objects.borrow().get(key).map(|body| Object { body: body.clone(), tag: tag(body) }))
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        self.count(0, 1);
        match (self.delay.get(), key.starts_with(keys::PACKED)) {
            (Delay::SlowObjects, true) => {
                self.wait(body.len() as u64 / UPLOAD_BYTES_PER_SECOND_MIN).await;
            }
            (Delay::HangingObjects, true) => return self.time_out().await,
            _ => {}
        }
        if self.is_full.get() && key != keys::OWNER {
            return Err(ArchiveError::Permanent("the bucket is full".to_owned()));
        }
        if self.lacks_conditions && *only != Only::Always {
            return Ok(Put::Unsupported);
        }
        let there = self.objects.borrow().get(key).map(|body| tag(body));
        let holds = match only {
            Only::Always => true,
            Only::IfAbsent => there.is_none(),
            Only::IfUnchanged(known) => there.as_ref() == Some(known),
        };
        if !holds {
            return Ok(Put::Refused);
        }
        self.objects.borrow_mut().insert(key.to_owned(), body.clone());
        Ok(Put::Done(tag(&body)))
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        if self.delay.get() == Delay::HangingDeletions {
            return self.time_out().await;
        }
        self.objects.borrow_mut().remove(key);
        Ok(())
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        self.count(1, 0);
        let mut keys = self.keys(prefix);
        keys.retain(|key| after < Some(key.as_str()));
        let more = PAGE_NAMES < keys.len();
        keys.truncate(PAGE_NAMES);
        Ok(Listing { keys, more })
    }

    async fn pause(&self, _: u32) {}

    fn clock(&self) -> Duration {
        self.now.get()
    }

    fn random(&self) -> u64 {
        7
    }
}

/// A sleep advances the time, and lets other work run once.
impl Clock for Memory {
    fn now(&self) -> Duration {
        self.now.get()
    }

    fn wall(&self) -> Micros {
        Micros(1)
    }

    async fn sleep(&self, time: Duration) {
        self.now.update(|now| now + time);
        let mut first = Some(Poll::Pending);
        poll_fn(|_| first.take().unwrap_or(Poll::Ready(()))).await;
    }

    fn random(&self) -> u64 {
        Bucket::random(self)
    }
}

/// The result of work that waits for nothing.
pub(super) fn done<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}

/// A session that was created at some second.
pub(super) fn session(id: &str, second: u64) -> (NumberedLife, SessionRow) {
    let id = SessionId::new(id).unwrap();
    let row = SessionRow::new(id, Principal::service(), Micros(second * 1_000_000));
    (NumberedLife::of(&row, 0), row)
}

/// Events with a text, timed right after the creation of an incarnation.
pub(super) fn lines(incarnation: &NumberedLife, first: u64, last: u64, text: &str) -> Vec<Line> {
    let line = |seq| {
        let at = Micros(incarnation.life.created_at.0 + seq);
        let json = format!(r#"{{"seq":{seq},"type":"t","payload":"{text}","inserted_at":"{at}"}}"#);
        Line { seq: Seq(seq), json: json.into() }
    };
    (first..=last).map(line).collect()
}

//! The requests and round trips of reads of evicted events.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FutureExt, join, join_all};
use model::archived::{EraseStep, Point};
use model::config::{ArchiveLayout, ReadCacheSettings};
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};

use super::memory::{Memory, done, lines, session};
use crate::Objects;
use crate::archiver::{Clock, StatusBoard, Threads, Worker, WorkerSettings, Writer};
use crate::bucket::{Bucket, Listing, Object, Only, Put};
use crate::formats::{Line, keys};
use crate::ownership::{Holder, NodeDirectory};
use crate::store::{ArchiveResult, Store};

const ROUND_TRIP: Duration = Duration::from_millis(50);

/// A bucket whose reads take a round trip each.
#[derive(Debug, Clone, Default)]
struct Distant {
    memory: Memory,
    /// The event objects that were requested.
    fetched: Rc<RefCell<Vec<String>>>,
    /// An object that never arrives.
    stalled: Option<String>,
    /// What a read of an object takes beyond a round trip.
    delay: Duration,
}

/// A chat of which only the archive has events.
struct Chat {
    bucket: Distant,
    worker: Worker<Objects<Distant>, Distant>,
    stored: Option<Point>,
    events: u64,
    text: String,
}

#[test]
fn a_chat_opens_in_three_round_trips() {
    for chat in [Chat::in_v1(20, "token"), Chat::packed(10, 501), Chat::packed(30, 70)] {
        let both = join(chat.read_backwards(), chat.read_backwards());
        assert_eq!(chat.round_trips(both), 3, "{}", chat.events);
        assert!(10 <= chat.objects_fetched());
        assert_eq!(chat.round_trips(chat.read_backwards()), 0);
    }
}

#[test]
fn the_newest_events_of_many_objects_arrive_in_three_round_trips() {
    let bucket = Distant::default();
    let text = "x".repeat(20_000);
    let stored = super::packed::archive_turns(&bucket.memory, 20, 5, &text);
    let chat = Chat::new(bucket, Some(stored), 100, &text);
    assert_eq!(chat.round_trips(chat.read(1, 100)), 3);
}

#[test]
fn windows_follow_a_reader_in_either_direction() {
    for is_forward in [false, true] {
        for (chat, objects) in [(Chat::in_v1(50, "token"), 50), (Chat::packed(8, 1_501), 8)] {
            let round_trips = match is_forward {
                true => chat.round_trips(chat.read(1, chat.events)),
                false => chat.round_trips(chat.read_backwards()),
            };
            assert!(round_trips <= 6, "{round_trips}");
            assert_eq!(chat.objects_fetched(), objects);
        }
    }
}

#[test]
fn a_short_read_gets_only_its_own_objects() {
    let chat = Chat::in_v1(8, "token");
    assert_eq!((chat.round_trips(chat.read(2_048, 2_048)), chat.objects_fetched()), (2, 1));
    assert_eq!((chat.round_trips(chat.read(250, 260)), chat.objects_fetched()), (3, 2));
}

#[test]
fn a_window_of_large_events_has_few_objects() {
    let chat = Chat::in_v1(4, &"x".repeat(8_500));
    chat.round_trips(chat.read(1, 256));
    assert_eq!(chat.objects_fetched(), 2);
}

#[test]
fn a_damaged_or_stalled_neighbour_fails_only_its_own_read() {
    let Chat { mut bucket, events, text, .. } = Chat::in_v1(4, "token");
    let key = |start| keys::events(incarnation().session(), Seq(start));
    bucket.memory.flip(&key(257), 33);
    bucket.stalled = Some(key(513));
    let chat = Chat::new(bucket, None, events, &text);
    chat.round_trips(chat.read(1, 256));
    assert_eq!(chat.round_trips(chat.read(769, 1_024)), 0);
    for (first, cause) in [(257, "damaged"), (513, "timeout")] {
        chat.round_trips(async {
            let error = chat.read_some(first, first).await.unwrap_err();
            assert!(error.contains(cause), "{error}");
        });
    }
}

#[test]
fn a_window_ends_if_the_neighbours_are_much_larger() {
    let chat = Chat::in_v1(1, "token");
    let (incarnation, row) = session("a", 10);
    let large = lines(&incarnation, 257, 1_280, &"x".repeat(11_000));
    done(chat.bucket.memory.node().write(&incarnation, &row, &large)).unwrap();
    let chat = Chat::new(chat.bucket, None, 1_280, "token");
    chat.round_trips(chat.read(1, 256));
    let is_cached = |seq: &u64| chat.round_trips(chat.read_some(*seq, *seq)) == 0;
    assert_eq!((257..1_280).step_by(256).filter(is_cached).count(), 3);
}

#[test]
fn a_slow_store_gets_no_window() {
    let bucket = Distant { delay: Duration::from_secs(1), ..Chat::in_v1(4, "token").bucket };
    let chat = Chat::new(bucket, None, 1_024, "token");
    chat.round_trips(chat.read(1, 256));
    assert_eq!(chat.objects_fetched(), 1);
}

#[test]
fn a_deletion_during_a_read_leaves_nothing_in_the_cache() {
    let chat = Chat::in_v1(2, "token");
    let deletion = async { chat.worker.erase_step(&incarnation(), &EraseStep::Writes).await };
    chat.round_trips(join(chat.read(1, 256), deletion));
    assert_eq!(chat.round_trips(chat.read(1, 1)), 2);
}

#[test]
fn eight_more_chats_are_read_at_once_for_every_eight_cores() {
    for (cores, at_once) in [(1, 8), (8, 8), (9, 16), (16, 16), (32, 32)] {
        let chat = Chat::on_cores(cores, Distant::default(), None, 0, "");
        let incarnations =
            Vec::from_iter((0..80).map(|number| session(&format!("s{number}"), 10).0));
        let reads =
            incarnations.iter().map(|it| chat.worker.read(None, (it, None), Seq(1)..=Seq(1), None));
        let mut reads = pin!(join_all(reads));

        // The clock stands still, so no request ends.
        assert!((0..100).all(|_| reads.as_mut().now_or_never().is_none()));
        // Chats whose hashes select the same lock take turns.
        let begun = chat.objects_fetched();
        assert!((at_once - 2..=at_once).contains(&begun), "{begun} reads on {cores} cores");
    }
}

#[test]
fn a_deletion_empties_the_cache_of_any_thread() {
    for cores in [16, 24, 32, 40] {
        let chat = Chat::on_cores(cores, Chat::in_v1(1, "token").bucket, None, 256, "token");
        chat.round_trips(chat.read(1, 256));
        assert_eq!(chat.round_trips(chat.read(1, 1)), 0);

        chat.round_trips(chat.worker.erase_step(&incarnation(), &EraseStep::Writes));
        assert_eq!(chat.round_trips(chat.read(1, 1)), 2);
    }
}

fn incarnation() -> NumberedLife {
    session("a", 10).0
}

impl Chat {
    fn in_v1(objects: u64, text: &str) -> Chat {
        let bucket = Distant::default();
        let (incarnation, row) = session("a", 10);
        done(bucket.memory.node().write(
            &incarnation,
            &row,
            &lines(&incarnation, 1, 256 * objects, text),
        ))
        .unwrap();
        Chat::new(bucket, None, 256 * objects, text)
    }

    fn packed(turns: u64, events: u64) -> Chat {
        let bucket = Distant::default();
        let stored = super::packed::archive_turns(&bucket.memory, turns, events, "token");
        Chat::new(bucket, Some(stored), turns * events, "token")
    }

    fn new(bucket: Distant, stored: Option<Point>, events: u64, text: &str) -> Chat {
        Chat::on_cores(1, bucket, stored, events, text)
    }

    fn on_cores(
        cores: usize,
        bucket: Distant,
        stored: Option<Point>,
        events: u64,
        text: &str,
    ) -> Chat {
        let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
        let board = Arc::new(StatusBoard::new(String::new(), 1, directory));
        let read_cache = ReadCacheSettings {
            bytes_max: 1 << 30,
            reclaim_permille: 250,
            compressed: false,
            ttl_ms: 60_000,
            cleanup_interval_ms: 60_000,
        };
        let pause = Duration::from_secs(10);
        let settings = WorkerSettings {
            wants_packed: false,
            check_pause: pause,
            identity_age_max: pause,
            read_cache,
        };
        let store = Objects::new(bucket.clone(), 4).with_new_layout(ArchiveLayout::V1);
        let threads = Threads::for_cores(cores);
        let worker = Worker::new(store, bucket.clone(), settings, board, threads);
        let chat = Chat { bucket, worker, stored, events, text: text.to_owned() };
        chat.round_trips(chat.worker.ownership(Duration::ZERO));
        chat
    }

    async fn read_some(&self, first: u64, last: u64) -> Result<Vec<Line>, String> {
        let source = (&incarnation(), self.stored);
        let nearby = Some(Seq(1)..=Seq(self.events));
        let events = self.worker.read(None, source, Seq(first)..=Seq(last), nearby).await;
        let events = events.map_err(|error| error.to_string())?;
        Ok(events.into_iter().map(|event| Line::of_event(event.seq, event.json)).collect())
    }

    /// Reads a page as a shard does, and checks its events.
    async fn read(&self, first: u64, last: u64) {
        let mut found = Vec::new();
        while first + (found.len() as u64) <= last {
            let next = first + found.len() as u64;
            let some = self.read_some(next, last).await.unwrap();
            assert!(!some.is_empty(), "event {next} is missing");
            found.extend(some);
        }
        assert!(found == lines(&incarnation(), first, last, &self.text), "{first} to {last}");
    }

    async fn read_backwards(&self) {
        for last in (1..=self.events).rev().step_by(1_000) {
            self.read(last.saturating_sub(1_000) + 1, last).await;
        }
    }

    fn round_trips(&self, work: impl Future) -> u32 {
        let mut work = pin!(work);
        let mut round_trips = 0;
        // One poll may advance only one of the concurrent requests.
        while (0..100).all(|_| work.as_mut().now_or_never().is_none()) {
            self.bucket.memory.now.update(|now| now + ROUND_TRIP);
            round_trips += 1;
        }
        round_trips
    }

    /// The number of objects since the last call. None may have been requested twice.
    fn objects_fetched(&self) -> usize {
        let fetched = self.bucket.fetched.take();
        assert_eq!(BTreeSet::from_iter(&fetched).len(), fetched.len(), "{fetched:?}");
        fetched.len()
    }
}

impl Bucket for Distant {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        if key.starts_with("events/") {
            self.fetched.borrow_mut().push(key.to_owned());
        }
        if self.stalled.as_deref() == Some(key) {
            return std::future::pending().await;
        }
        self.sleep(ROUND_TRIP + self.delay).await;
        self.memory.get(key).await
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        self.memory.put(key, body, only).await
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        self.memory.delete(key).await
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        self.sleep(ROUND_TRIP).await;
        let mut keys = self.memory.keys(prefix);
        keys.retain(|key| after < Some(key.as_str()));
        Ok(Listing { keys, more: false })
    }

    async fn pause(&self, _: u32) {}

    fn clock(&self) -> Duration {
        self.now()
    }

    fn random(&self) -> u64 {
        7
    }
}

impl Clock for Distant {
    fn now(&self) -> Duration {
        self.memory.now.get()
    }

    fn wall(&self) -> Micros {
        Micros(1)
    }

    async fn sleep(&self, time: Duration) {
        let end = self.now() + time;
        poll_fn(|context| {
            context.waker().wake_by_ref();
            if end <= self.now() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn random(&self) -> u64 {
        7
    }
}

//! Tasks of a node with several steps that wait in between, like the archiver's. The shipped code
//! is asynchronous, and here the world completes what it waits for.
//!
//! ```text
//! a task makes a request -> the world handles it, in its time -> the answer resumes the task
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use model::api::Reply;
use model::ids::{Micros, Now};
use model::request::Request;
use objects::archiver::reconcile::Peer;
use shard::effect::{Completion, EvictionOrder};

use crate::machines::archive_store::{Asked, StoreReply};

/// A request of a task to the world.
#[derive(Debug)]
pub(crate) enum TaskRequest {
    Sleep(u64),
    /// Send a request to a shard.
    Shard(u32, Request),
    /// Send a request to the archive's store.
    Store(Asked),
    /// Return the bytes by which the node's disks exceed their limit.
    Excess,
    /// Return what the other nodes report of their archives.
    Peers,
}

/// The answer to a request.
#[derive(Debug, Clone)]
pub(crate) enum TaskReply {
    Slept,
    Shard(Reply),
    Store(StoreReply),
    Excess(u64),
    Peers(Vec<Peer>),
}

/// A message from a task to a shard, without an answer.
#[derive(Debug)]
pub(crate) enum Word {
    /// The archive has answered.
    Done(Completion),
    /// The disk holds too much.
    Evict(EvictionOrder),
    /// Whether the node's own access to the archive fails.
    ArchiveFailing(bool),
}

pub(crate) type TaskRequests = Vec<(u64, TaskRequest)>;
/// Messages with their shards.
pub(crate) type Words = Vec<(u32, Word)>;

/// The requests of one process's tasks, and their answers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Desk(Rc<RefCell<Board>>);

#[derive(Debug, Default)]
struct Board {
    newest: u64,
    /// The time on the node's clocks, monotonic and wall.
    now: (Duration, Micros),
    doubts_clock: bool,
    requests: Vec<(u64, TaskRequest)>,
    answers: BTreeMap<u64, TaskReply>,
    wakers: BTreeMap<u64, Waker>,
    words: Vec<(u32, Word)>,
}

impl Desk {
    pub(crate) fn doubts_clock(&self) -> bool {
        self.0.borrow().doubts_clock
    }

    pub(crate) fn set_doubts_clock(&self, doubts: bool) {
        self.0.borrow_mut().doubts_clock = doubts;
    }

    async fn request(&self, request: TaskRequest) -> TaskReply {
        let number = {
            let mut board = self.0.borrow_mut();
            board.newest += 1;
            let number = board.newest;
            board.requests.push((number, request));
            number
        };
        poll_fn(|context| {
            let mut board = self.0.borrow_mut();
            if let Some(answer) = board.answers.remove(&number) {
                return Poll::Ready(answer);
            }
            board.wakers.insert(number, context.waker().clone());
            Poll::Pending
        })
        .await
    }

    pub(crate) fn now(&self) -> (Duration, Micros) {
        self.0.borrow().now
    }

    /// Sleeps.
    pub(crate) async fn rest(&self, micros: u64) {
        let _slept = self.request(TaskRequest::Sleep(micros)).await;
    }

    /// Sends a request to a shard of the same process.
    pub(crate) async fn shard(&self, shard: u32, request: Request) -> Reply {
        match self.request(TaskRequest::Shard(shard, request)).await {
            TaskReply::Shard(reply) => reply,
            other => unreachable!("a shard was asked, not {other:?}"),
        }
    }

    /// Sends a request to the archive's store.
    pub(crate) async fn store(&self, asked: Asked) -> StoreReply {
        match self.request(TaskRequest::Store(asked)).await {
            TaskReply::Store(reply) => reply,
            other => unreachable!("the archive was asked, not {other:?}"),
        }
    }

    /// The bytes by which the node's disks exceed their limit.
    pub(crate) async fn excess(&self) -> u64 {
        match self.request(TaskRequest::Excess).await {
            TaskReply::Excess(bytes) => bytes,
            other => unreachable!("the disks were looked at, not {other:?}"),
        }
    }

    pub(crate) async fn peers(&self) -> Vec<Peer> {
        match self.request(TaskRequest::Peers).await {
            TaskReply::Peers(peers) => peers,
            other => unreachable!("the peers were asked, not {other:?}"),
        }
    }

    /// Sends a message to a shard of the same process.
    pub(crate) fn tell(&self, shard: u32, word: Word) {
        self.0.borrow_mut().words.push((shard, word));
    }
}

#[derive(Default)]
pub(crate) struct Tasks {
    desk: Desk,
    running: Vec<Task>,
}

struct Task {
    future: Pin<Box<dyn Future<Output = ()>>>,
    woken: Arc<Woken>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Task {
    /// Polls the task if it was woken. Returns false once it has ended.
    fn resume(&mut self) -> bool {
        if !self.woken.0.swap(false, Ordering::Relaxed) {
            return true;
        }
        let waker = Waker::from(Arc::clone(&self.woken));
        self.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
    }
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tasks").field("running", &self.running.len()).finish_non_exhaustive()
    }
}

impl Tasks {
    pub(crate) fn desk(&self) -> &Desk {
        &self.desk
    }

    pub(crate) fn begin(&mut self, task: impl Future<Output = ()> + 'static) {
        self.running.push(Task { future: Box::pin(task), woken: Arc::new(Woken(true.into())) });
    }

    /// Stores the answer to a request.
    pub(crate) fn answer(&self, number: u64, answer: TaskReply) {
        let mut board = self.desk.0.borrow_mut();
        board.answers.insert(number, answer);
        if let Some(waker) = board.wakers.remove(&number) {
            waker.wake();
        }
    }

    /// Runs all tasks as far as they can go. Returns their new requests, and their messages to
    /// shards.
    pub(crate) fn go_on(&mut self, now: Now) -> (TaskRequests, Words) {
        self.desk.0.borrow_mut().now = (Duration::from_micros(now.monotonic.as_micros()), now.wall);
        // A task that releases a lock wakes another.
        while self.running.iter().any(|task| task.woken.0.load(Ordering::Relaxed)) {
            self.running.retain_mut(Task::resume);
        }
        let mut board = self.desk.0.borrow_mut();
        (std::mem::take(&mut board.requests), std::mem::take(&mut board.words))
    }
}

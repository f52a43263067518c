//! Records which topics of a socket were woken, so that a quiet topic costs nothing. A waker may be
//! used from any thread, hence the lock; only this core's tasks take it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

/// The topics that woke, in that order.
#[derive(Debug, Default)]
pub struct Ready(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    topics: VecDeque<u64>,
    /// The waker of the socket's task, while it waits.
    waker: Option<Waker>,
}

#[derive(Debug)]
pub struct TopicWaker {
    topic: u64,
    is_ready: AtomicBool,
    ready: Arc<Mutex<State>>,
}

impl Ready {
    /// A waker for a topic. The topic is polled once in any case.
    pub fn bell(&self, topic: u64) -> Arc<TopicWaker> {
        let (is_ready, ready) = (AtomicBool::new(false), Arc::clone(&self.0));
        let bell = Arc::new(TopicWaker { topic, is_ready, ready });
        bell.wake_by_ref();
        bell
    }

    /// The next topic to poll; if there is none, `waker` is woken once there is one.
    pub fn next(&self, waker: &Waker) -> Option<u64> {
        let mut state = lock(&self.0);
        let topic = state.topics.pop_front();
        if topic.is_none() {
            state.waker = Some(waker.clone());
        }
        topic
    }
}

impl TopicWaker {
    /// The topic is being polled: the next event wakes it again.
    pub fn reset(&self) {
        self.is_ready.store(false, Ordering::Release);
    }

    /// Removes a woken topic from the queue until its next poll. Returns whether it was woken.
    pub fn withdraw(&self) -> bool {
        if !self.is_ready.load(Ordering::Acquire) {
            return false;
        }
        let topics = &mut lock(&self.ready).topics;
        topics.iter().rposition(|it| *it == self.topic).and_then(|at| topics.remove(at)).is_some()
    }
}

impl Wake for TopicWaker {
    fn wake(self: Arc<TopicWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<TopicWaker>) {
        if self.is_ready.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut state = lock(&self.ready);
        state.topics.push_back(self.topic);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    // Code that holds the lock cannot panic half-way.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

//! Passes each change from the core that watches its group to the cores that want it.
//!
//! The cores open their watches together, in an *attempt*. It begins with the node's first
//! listener. It ends after the last one, or when any watch ends.
//!
//! # Invariants
//! - `one-source`: only the current attempt publishes, and only once all its watches are open. So
//!   a session's changes come from one watch, in its order and without repeats.
//! - `told-first`: a core that has missed a change learns that before it gets a later one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::task::Waker;

use model::api::{SessionChange, Watch};
use model::doubling::HashRange;
use model::error::Code;
use model::limits::WATCH_WINDOW_BYTES;

use super::audience::Interest;

const UNPOISONED: &str = "a panic would have ended the process";

/// The changes of one kind of watch, for all cores of a node.
#[derive(Debug)]
pub(crate) struct Fanout {
    /// What is watched of each group.
    pub(super) watch: fn(HashRange) -> Watch,
    /// A thread that needs both locks takes this one before a mailbox's.
    state: RwLock<State>,
    mailboxes: Vec<Mutex<Mailbox>>,
}

#[derive(Debug, Default)]
struct State {
    /// The cores that have listeners, by what a change must have.
    routes: BTreeMap<Interest, BTreeSet<usize>>,
    attempt: Option<Attempt>,
    attempts_begun: u64,
}

/// One watch of each group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) number: u64,
    /// Names the groups. Cores learn of a doubling at different times, and must agree on them.
    pub(super) doublings: u8,
    /// The cores whose watches are not all open yet.
    cores_opening: usize,
}

#[derive(Debug, Default)]
struct Mailbox {
    mail: Mail,
    /// The bytes of the changes in `mail`.
    bytes: u64,
    waker: Option<Waker>,
}

/// What a core has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Mail {
    pub(super) changes: Vec<Arc<SessionChange>>,
    /// The position of the first of them among all changes for this core.
    pub(super) position: u64,
    /// How many changes have come from other cores.
    pub(super) crossings: u64,
    /// Why the core's listeners must end.
    pub(super) loss: Option<Code>,
    /// Whether an attempt has begun, opened or ended.
    pub(super) has_news: bool,
}

/// Where a new listener begins.
#[derive(Debug)]
pub(super) struct Subscribed {
    /// Changes before this position were routed for other listeners, and may have gaps for this
    /// one.
    pub(super) position: u64,
    pub(super) is_open: bool,
}

impl Fanout {
    pub(super) fn new(watch: fn(HashRange) -> Watch, cores: usize) -> Fanout {
        let mailboxes = (0..cores).map(|_| Mutex::default()).collect();
        Fanout { watch, state: RwLock::default(), mailboxes }
    }

    pub(super) fn cores(&self) -> usize {
        self.mailboxes.len()
    }

    pub(super) fn attempt(&self) -> Option<Attempt> {
        self.read().attempt
    }

    /// Routes changes to a core from now on. Begins an attempt if there is none.
    pub(super) fn subscribe(
        &self,
        core: usize,
        interests: Vec<Interest>,
        doublings: u8,
    ) -> Subscribed {
        let mut state = self.write();
        for interest in interests {
            state.routes.entry(interest).or_default().insert(core);
        }
        let position = self.mailbox(core).next_position();
        let is_open = state.attempt.is_some_and(Attempt::is_open);

        if state.attempt.is_none() {
            state.begin(doublings, self.cores());
            self.announce(state);
        }
        Subscribed { position, is_open }
    }

    /// Removes interests that no listener of a core has any more.
    pub(super) fn unsubscribe(&self, core: usize, interests: &[Interest]) {
        if interests.is_empty() {
            return;
        }
        let mut state = self.write();
        for interest in interests {
            let cores = state.routes.get_mut(interest).expect("the core has subscribed");
            cores.remove(&core);
            if cores.is_empty() {
                state.routes.remove(interest);
            }
        }

        if state.routes.is_empty() && state.attempt.take().is_some() {
            self.announce(state);
        }
    }

    /// Reports that all watches of one core are open.
    pub(super) fn opened(&self, attempt: u64) {
        let mut state = self.write();
        let Some(current) = state.attempt.as_mut().filter(|it| it.number == attempt) else {
            return;
        };
        current.cores_opening -= 1;
        if current.is_open() {
            self.announce(state);
        }
    }

    /// Reports that a watch has ended or was refused. `doublings` is what its core knows now.
    pub(super) fn ended(&self, attempt: u64, code: Code, doublings: u8) {
        let mut state = self.write();
        let Some(ended) = state.attempt.take_if(|it| it.number == attempt) else { return };

        // Open watches go on when their groups split. The others need the new groups, and no
        // listener has begun yet.
        if !ended.is_open() && ended.doublings != doublings {
            state.begin(doublings, self.cores());
        } else {
            for core in 0..self.cores() {
                self.mailbox(core).lose(code);
            }
        }
        self.announce(state);
    }

    /// Passes a change from the watch of core `source` to the cores that want it. Returns whether
    /// `source` is one of them. It is not woken, and must take its mail.
    pub(super) fn publish(&self, attempt: u64, source: usize, change: SessionChange) -> bool {
        let interests = Interest::of(&change);
        let state = self.read();
        if !state.attempt.is_some_and(|it| it.number == attempt && it.is_open()) {
            return false;
        }
        let routes = interests.iter().filter_map(|interest| state.routes.get(interest));
        let cores: BTreeSet<usize> = routes.flatten().copied().collect();
        if cores.is_empty() {
            return false;
        }

        let change = Arc::new(change);
        let mut wakers = Vec::new();
        for &core in &cores {
            let mut mailbox = self.mailbox(core);
            mailbox.push(&change);
            if core != source {
                mailbox.mail.crossings += 1;
                wakers.extend(mailbox.waker.take());
            }
        }

        // A wake-up may take a system call, which no other core should wait for.
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
        cores.contains(&source)
    }

    /// Takes the mail of a core. `waker` is woken when there is more.
    pub(super) fn take(&self, core: usize, waker: &Waker) -> Mail {
        let mut mailbox = self.mailbox(core);
        mailbox.waker = Some(waker.clone());
        mailbox.bytes = 0;
        let next = Mail { position: mailbox.next_position(), ..Mail::default() };
        std::mem::replace(&mut mailbox.mail, next)
    }

    /// Releases the lock, and has every core look at the attempt.
    fn announce(&self, state: RwLockWriteGuard<'_, State>) {
        drop(state);
        for core in 0..self.cores() {
            let mut mailbox = self.mailbox(core);
            mailbox.mail.has_news = true;
            let waker = mailbox.waker.take();
            drop(mailbox);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect(UNPOISONED)
    }

    fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().expect(UNPOISONED)
    }

    fn mailbox(&self, core: usize) -> MutexGuard<'_, Mailbox> {
        self.mailboxes[core].lock().expect(UNPOISONED)
    }
}

impl State {
    fn begin(&mut self, doublings: u8, cores: usize) {
        self.attempts_begun += 1;
        let number = self.attempts_begun;
        self.attempt = Some(Attempt { number, doublings, cores_opening: cores });
    }
}

impl Attempt {
    pub(super) fn is_open(self) -> bool {
        self.cores_opening == 0
    }
}

impl Mailbox {
    fn next_position(&self) -> u64 {
        self.mail.position + self.mail.changes.len() as u64
    }

    /// Queues a change. A core that is too far behind loses its listeners, and delays no other.
    fn push(&mut self, change: &Arc<SessionChange>) {
        if self.mail.loss.is_some() {
            return;
        }
        let bytes = self.bytes + change.bytes() as u64;
        if 0 < self.bytes && WATCH_WINDOW_BYTES < bytes {
            return self.lose(Code::RaftUnavailable);
        }
        self.bytes = bytes;
        self.mail.changes.push(Arc::clone(change));
    }

    fn lose(&mut self, code: Code) {
        self.mail.position = self.next_position();
        self.mail.changes = Vec::new();
        self.mail.loss = Some(code);
        self.bytes = 0;
    }
}

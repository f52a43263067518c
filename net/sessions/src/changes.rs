//! Changes of sessions, for all topics `lifecycle` and all streams of changes of a core. One watch
//! per group serves them all. The watches are opened for the first listener and closed after the
//! last one, or when one of them may have missed a change. In that case all listeners end, and
//! their clients come back.

pub(crate) mod payloads;
pub mod ready;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use model::api::{SessionChange, TailMessage, Watch};
use model::command::Principal;
use model::doubling::HashRange;
use model::error::{Code, Refusal};
use model::fence::Creators;
use model::ids::SessionId;
use model::intent::is_private;
use model::limits::LIFECYCLE_QUEUE_BYTES;
use node::{Gateway, Tail};
use payloads::payloads;
use runtime::rt;

use crate::changes::ready::{Ready, TopicWaker};

/// Retry interval for watching a group. Each attempt itself waits for a leader.
const PAUSE: Duration = Duration::from_millis(100);

/// Changes of all sessions, for one core.
#[derive(Debug)]
pub struct Changes {
    state: Rc<RefCell<State>>,
    /// What is watched of each group.
    watch: fn(HashRange) -> Watch,
}

/// The sessions that a listener hears of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Audience {
    /// Those of one tenant; `None` for all.
    pub tenant: Option<Box<str>>,
    /// Of those, the ones that certain principals made; `None` for all.
    pub creators: Option<Creators>,
    /// Of those, only these; empty for all.
    pub only: Vec<SessionId>,
}

/// What a change must have so that some listeners may get it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Interest {
    Any,
    Tenant(Box<str>),
    /// A tenant, and the id of the session's creator.
    Creator(Box<str>, Box<str>),
}

impl Audience {
    /// What a change must have. Any change has at most one of these.
    fn interests(&self) -> Vec<Interest> {
        let Some(tenant) = &self.tenant else { return vec![Interest::Any] };
        let Some(creators) = &self.creators else { return vec![Interest::Tenant(tenant.clone())] };
        let ids = creators.others.iter().chain([&creators.id]);
        ids.map(|id| Interest::Creator(tenant.clone(), id.clone())).collect()
    }

    /// Whether it hears of a change that has one of these.
    fn includes(&self, change: &SessionChange) -> bool {
        self.creators.as_ref().is_none_or(|creators| creators.has(change.creator()))
            && (self.only.is_empty() || self.only.contains(change.session()))
    }
}

#[derive(Debug, Default)]
struct State {
    /// Listeners that have missed nothing.
    listeners: BTreeMap<u64, Queue>,
    /// The same listeners by what a change must have.
    interested: BTreeMap<Interest, BTreeSet<u64>>,
    next: u64,
    stage: Stage,
    /// Why the last watches could not be opened.
    refusal: Option<Code>,
    /// The waker of the task that reads the watches, while it waits.
    reader: Option<Waker>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// There are no watches.
    #[default]
    Idle,
    /// Some groups are not watched yet.
    Opening,
    /// All groups are watched.
    Open,
}

/// Changes that one listener has not taken yet.
#[derive(Debug)]
struct Queue {
    audience: Audience,
    /// Hears the changes at once, in place of the queue.
    tap: Option<Tap>,
    payloads: VecDeque<ChangeMessage>,
    bytes: usize,
    waker: Option<Waker>,
}

/// What a part of the server does with each change.
struct Tap(Box<dyn Fn(&SessionChange)>);

impl fmt::Debug for Tap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tap")
    }
}

/// Receives changes until it is dropped.
#[derive(Debug)]
pub struct Listener {
    state: Rc<RefCell<State>>,
    number: u64,
}

/// A change as clients receive it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeMessage {
    pub kind: &'static str,
    /// The payload of the topic's message: an object with the change as its member `event`.
    pub payload: Bytes,
}

/// What a listener receives.
#[derive(Debug, PartialEq, Eq)]
pub enum Heard {
    Change(ChangeMessage),
    /// It may have missed a change: nothing follows.
    Lost,
}

impl Changes {
    pub(crate) fn new(watch: fn(HashRange) -> Watch) -> Changes {
        Changes { state: Rc::default(), watch }
    }

    /// Subscribes to the changes of some sessions.
    pub fn listen(&self, gateway: &Gateway, audience: Audience) -> Listener {
        self.add(gateway, audience, None)
    }

    /// Has a part of the server hear each change, also of sessions that no client sees. It must not
    /// listen or stop listening meanwhile.
    pub fn tap(&self, gateway: &Gateway, hear: impl Fn(&SessionChange) + 'static) -> Listener {
        self.add(gateway, Audience::default(), Some(Tap(Box::new(hear))))
    }

    fn add(&self, gateway: &Gateway, audience: Audience, tap: Option<Tap>) -> Listener {
        let mut state = self.state.borrow_mut();
        let number = state.next;
        state.next += 1;
        for interest in audience.interests() {
            state.interested.entry(interest).or_default().insert(number);
        }
        let queue = Queue { audience, tap, payloads: VecDeque::new(), bytes: 0, waker: None };
        state.listeners.insert(number, queue);
        if state.stage == Stage::Idle {
            state.stage = Stage::Opening;
            state.refusal = None;
            rt::spawn_local(read(gateway.clone(), Rc::clone(&self.state), self.watch));
        }
        Listener { state: Rc::clone(&self.state), number }
    }
}

impl Listener {
    /// Whether all changes from now on are received. If not, wakes the task once that is so.
    pub fn is_open(&self, cx: &Context<'_>) -> bool {
        let mut state = self.state.borrow_mut();
        let is_open = state.stage == Stage::Open;
        let Some(queue) = state.listeners.get_mut(&self.number) else { return false };
        queue.waker = Some(cx.waker().clone());
        is_open
    }

    /// Why it cannot begin, or that it has missed a change.
    pub fn lost(&self) -> Option<Code> {
        let state = self.state.borrow();
        let is_lost = !state.listeners.contains_key(&self.number);
        is_lost.then(|| state.refusal.unwrap_or(Code::RaftUnavailable))
    }

    pub fn poll_next(&self, cx: &Context<'_>) -> Poll<Heard> {
        let mut state = self.state.borrow_mut();
        let Some(queue) = state.listeners.get_mut(&self.number) else {
            return Poll::Ready(Heard::Lost);
        };
        let Some(message) = queue.payloads.pop_front() else {
            queue.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        queue.bytes -= message.payload.len();
        Poll::Ready(Heard::Change(message))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut state = self.state.borrow_mut();
        state.remove(self.number);
        if state.listeners.is_empty()
            && let Some(reader) = state.reader.take()
        {
            reader.wake();
        }
    }
}

impl State {
    /// Adds a change to the queues of the listeners that may get it. A listener whose queue is full
    /// loses its subscription.
    fn publish(&mut self, change: &SessionChange) {
        let Principal { tenant_id, id, .. } = change.creator();
        let creator = Interest::Creator(tenant_id.clone(), id.clone());
        let interests = [Interest::Any, Interest::Tenant(tenant_id.clone()), creator];
        let found = interests.iter().filter_map(|interest| self.interested.get(interest));
        let found: Vec<u64> = found.flatten().copied().collect();
        let is_private = is_private(change.session().as_str());
        let mut payloads = None;
        for number in found {
            let queue = self.listeners.get_mut(&number).expect("who is interested listens");
            if let Some(Tap(hear)) = &queue.tap {
                hear(change);
                continue;
            }
            if is_private || !queue.audience.includes(change) {
                continue;
            }
            let payloads = payloads.get_or_insert_with(|| self::payloads(change));
            let bytes = payloads.iter().map(|message| message.payload.len()).sum::<usize>();
            let fits = queue.bytes == 0 || queue.bytes + bytes <= LIFECYCLE_QUEUE_BYTES;
            if fits {
                queue.bytes += bytes;
                queue.payloads.extend(payloads.iter().cloned());
            }
            queue.wake();
            if !fits {
                self.remove(number);
            }
        }
    }

    fn remove(&mut self, number: u64) {
        let Some(queue) = self.listeners.remove(&number) else { return };
        for interest in queue.audience.interests() {
            let Some(numbers) = self.interested.get_mut(&interest) else { continue };
            numbers.remove(&number);
            if numbers.is_empty() {
                self.interested.remove(&interest);
            }
        }
    }
}

impl Queue {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// Reads the watches of all groups until there is no listener left, or one of the watches ends.
async fn read(gateway: Gateway, state: Rc<RefCell<State>>, watch: fn(HashRange) -> Watch) {
    loop {
        let doublings = gateway.doublings().ordered;
        let mut reader = Reader::new(&gateway, watch);
        poll_fn(|cx| reader.poll(cx, &state)).await;
        // Open watches go on when their groups split. The others need the new groups, and no
        // listener has begun yet.
        let mut state = state.borrow_mut();
        if state.stage != Stage::Opening || doublings == gateway.doublings().ordered {
            break;
        }
        state.refusal = None;
    }
    let mut state = state.borrow_mut();
    state.stage = Stage::Idle;
    state.interested.clear();
    std::mem::take(&mut state.listeners).into_values().for_each(|mut queue| queue.wake());
}

/// Opens a watch on a group, as soon as a node can serve it. Gives up when the groups are doubled.
async fn open(gateway: &Gateway, watch: Watch) -> Result<Tail, Refusal> {
    let is_current = || watch.range().is_some_and(|it| it.doublings == gateway.doublings().ordered);
    loop {
        match gateway.follow(watch.clone()).await {
            Err(refusal)
                if [Code::RaftUnavailable, Code::RaftTimeout].contains(&refusal.code)
                    && is_current() =>
            {
                rt::sleep(PAUSE).await;
            }
            opened => return opened,
        }
    }
}

/// The watches of all groups.
struct Reader {
    groups: Vec<Group>,
    /// The watches that have changes to read.
    ready: Ready,
    /// How many are not open yet.
    opening: usize,
}

struct Group {
    bell: Arc<TopicWaker>,
    waker: Waker,
    watch: WatchState,
}

enum WatchState {
    Opening(Pin<Box<dyn Future<Output = Result<Tail, Refusal>>>>),
    Open(Tail),
}

impl Reader {
    fn new(gateway: &Gateway, watch: fn(HashRange) -> Watch) -> Reader {
        let ready = Ready::default();
        let group = |(group, number)| {
            let bell = ready.bell(number);
            let gateway = gateway.clone();
            let opening = async move { open(&gateway, watch(group)).await };
            let watch = WatchState::Opening(Box::pin(opening));
            Group { waker: Waker::from(Arc::clone(&bell)), bell, watch }
        };
        let groups: Vec<Group> = gateway.all_ranges().zip(0..).map(group).collect();
        Reader { opening: groups.len(), groups, ready }
    }

    /// Moves changes from the watches to the listeners. Ready when a watch has ended or no listener
    /// is left.
    fn poll(&mut self, cx: &Context<'_>, state: &RefCell<State>) -> Poll<()> {
        loop {
            if state.borrow().listeners.is_empty() {
                return Poll::Ready(());
            }
            let Some(number) = self.ready.next(cx.waker()) else {
                state.borrow_mut().reader = Some(cx.waker().clone());
                return Poll::Pending;
            };
            let number = usize::try_from(number).expect("groups are counted in 32 bits");
            let Group { bell, waker, watch } = &mut self.groups[number];
            bell.reset();
            let cx = &mut Context::from_waker(waker);
            match watch {
                WatchState::Opening(opening) => match opening.as_mut().poll(cx) {
                    Poll::Ready(Ok(tail)) => {
                        *watch = WatchState::Open(tail);
                        waker.wake_by_ref();
                        self.opening -= 1;
                        if self.opening == 0 {
                            let mut state = state.borrow_mut();
                            state.stage = Stage::Open;
                            state.listeners.values_mut().for_each(Queue::wake);
                        }
                    }
                    Poll::Ready(Err(refusal)) => {
                        let code = refusal.code.name();
                        tracing::debug!(
                            group = number,
                            code,
                            "a group's changes cannot be watched"
                        );
                        state.borrow_mut().refusal = Some(refusal.code);
                        return Poll::Ready(());
                    }
                    Poll::Pending => {}
                },
                WatchState::Open(tail) => {
                    let message = pin!(tail.next()).poll(cx);
                    match message {
                        Poll::Ready(Some(message)) => {
                            tail.written(message.window_bytes());
                            let TailMessage::Change(change) = message else {
                                return Poll::Ready(());
                            };
                            state.borrow_mut().publish(&change);
                            waker.wake_by_ref();
                        }
                        Poll::Ready(None) => return Poll::Ready(()),
                        Poll::Pending => {}
                    }
                }
            }
        }
    }
}

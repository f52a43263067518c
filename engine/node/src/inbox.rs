//! Inputs that wait for a shard's next turn. Each kind is bounded:
//!
//! * requests, by number and bytes, from admission to reply;
//! * tails, by number, and their credit, by one sum for each tail;
//! * completions, by the operations that the shard has started;
//! * other nodes' messages, by number and bytes;
//! * connection changes, by one for each node;
//! * operators' targets, eviction orders and the state of the archive, by the latest of each.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::task::{Context, Poll, Waker};

use foldhash::fast::FixedState;
use model::api::{Reply, TailMessage};
use model::cluster::MemberId;
use model::error::{Code, Refusal};
use model::limits::{
    INPUTS_PER_TURN, PEER_BYTES_PER_SHARD, PEER_MESSAGES_PER_SHARD, QUEUE_SLOTS_KEPT,
    REQUEST_BYTES_PER_SHARD, REQUESTS_PER_SHARD, TAILS_PER_SHARD,
};
use shard::NodeId;
use shard::effect::{Completion, EvictionOrder, FromShard, Input, TailId, Ticket, ToShard};
use shard::operator_targets::OperatorTargets;
use shard::peer::PeerMessage;

/// Why an input was not accepted. It was surely not carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejected {
    /// The inbox is full.
    Busy,
    /// The shard has ended or is about to end. Another node may lead its groups.
    Ended,
}

impl Rejected {
    /// The answer for the client whose request was rejected.
    pub(crate) fn answer(self, asked: &ToShard) -> FromShard {
        let refusal = || Refusal::from(Code::EventStoreBackpressure);
        match (asked, self) {
            (ToShard::Request { ticket, .. }, Rejected::Busy) => {
                FromShard::Reply { ticket: *ticket, reply: refusal().into() }
            }
            (ToShard::Request { ticket, .. }, Rejected::Ended) => {
                FromShard::Reply { ticket: *ticket, reply: Reply::NotLeader { leader: None } }
            }
            (ToShard::Open { tail, .. }, Rejected::Busy) => {
                let message = TailMessage::Refused(Box::new(refusal()));
                FromShard::Tail { tail: *tail, message }
            }
            (ToShard::Open { tail, .. }, Rejected::Ended) => {
                FromShard::Tail { tail: *tail, message: TailMessage::Elsewhere { leader: None } }
            }
            (ToShard::Credit { .. } | ToShard::Close { .. } | ToShard::Cancel { .. }, _) => {
                unreachable!("what belongs to admitted work is not refused")
            }
        }
    }
}

/// Which inputs an inbox accepts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// All inputs.
    #[default]
    Open,
    /// Only inputs that help to finish the admitted requests.
    Finishing,
    /// Only the disk's completions.
    Closed,
}

/// The inbox of one shard, on its core. Every input wakes the driver at once, except credit: it is
/// collected first.
#[derive(Debug, Default)]
pub(crate) struct Inbox(RefCell<State>);

#[derive(Debug, Default)]
struct State {
    completions: VecDeque<Completion>,
    /// Whether a node is connected, for those that have changed since the last turn.
    links: BTreeMap<MemberId, bool>,
    /// The operators' targets, if they have changed.
    targets: Option<OperatorTargets>,
    /// The latest eviction order.
    eviction: Option<EvictionOrder>,
    /// Whether the node's access to the archive fails, if that has changed.
    is_archive_failing: Option<bool>,
    /// Messages from other nodes, in order of arrival.
    peers: VecDeque<(MemberId, PeerMessage)>,
    peer_bytes: usize,
    /// Requests, and tails opened or closed, in order of arrival.
    arrivals: VecDeque<ToShard>,
    /// Number of tail openings in `arrivals`.
    opens: usize,
    /// Bytes written per tail; one entry for each tail named in `credit_order`.
    credit: BTreeMap<TailId, u64>,
    credit_order: VecDeque<TailId>,
    /// Bytes of each admitted request that has no reply yet.
    admitted: HashMap<Ticket, usize, FixedState>,
    admitted_bytes: usize,
    driver: Option<Waker>,
    /// The task that wakes the driver for credit.
    credit_bringer: Option<Waker>,
    stage: Stage,
}

impl Inbox {
    /// Accepts a message from a client's connection, or returns the answer that refuses it:
    /// `EventStoreBackpressure` if the inbox is full, or that another node may lead the session if
    /// the shard has stopped or is about to.
    pub(crate) fn take(&self, asked: ToShard) -> Result<(), FromShard> {
        match asked {
            ToShard::Credit { tail, bytes } => self.credit(tail, bytes),
            ToShard::Close { .. } | ToShard::Cancel { .. } => self.0.borrow_mut().end_work(asked),
            ToShard::Request { .. } | ToShard::Open { .. } => {
                let state = &mut *self.0.borrow_mut();
                if let Err(rejected) = state.admit(&asked) {
                    return Err(rejected.answer(&asked));
                }
                state.arrivals.push_back(asked);
                state.wake();
            }
        }
        Ok(())
    }

    /// Notes that a request has its reply, and frees its room.
    pub(crate) fn replied(&self, ticket: Ticket) {
        let state = &mut *self.0.borrow_mut();
        let bytes = state.admitted.remove(&ticket).expect("a shard answers each request once");
        state.admitted_bytes -= bytes;
    }

    /// Adds credit for bytes that a tail's connection has written.
    fn credit(&self, tail: TailId, bytes: u64) {
        let state = &mut *self.0.borrow_mut();
        if state.stage == Stage::Closed {
            return;
        }
        let sum = state.credit.entry(tail).or_insert_with(|| {
            state.credit_order.push_back(tail);
            0
        });
        *sum += bytes;
        if let Some(bringer) = state.credit_bringer.take() {
            bringer.wake();
        }
    }

    /// Ready when there is credit. Otherwise the next credit wakes the caller.
    pub(crate) fn poll_credit(&self, cx: &Context<'_>) -> Poll<()> {
        let state = &mut *self.0.borrow_mut();
        if state.credit.is_empty() {
            state.credit_bringer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Accepts another node's message. Returns `false` if there is no room; the message is then
    /// dropped.
    pub(crate) fn peer(&self, from: MemberId, message: PeerMessage) -> bool {
        let state = &mut *self.0.borrow_mut();
        let bytes = state.peer_bytes + message.bytes();
        if state.stage == Stage::Closed
            || PEER_MESSAGES_PER_SHARD <= state.peers.len()
            || PEER_BYTES_PER_SHARD < bytes
        {
            return false;
        }
        state.peer_bytes = bytes;
        state.peers.push_back((from, message));
        state.wake();
        true
    }

    /// Notes whether a connection from another node is up.
    pub(crate) fn link(&self, member: MemberId, is_connected: bool) {
        let state = &mut *self.0.borrow_mut();
        if state.stage != Stage::Closed {
            state.links.insert(member, is_connected);
            state.wake();
        }
    }

    pub(crate) fn targets(&self, targets: OperatorTargets) {
        let state = &mut *self.0.borrow_mut();
        if state.stage != Stage::Closed {
            state.targets = Some(targets);
            state.wake();
        }
    }

    /// Notes an order to free disk space, since the node's disk holds more than it may.
    pub(crate) fn evict(&self, order: EvictionOrder) {
        let state = &mut *self.0.borrow_mut();
        if state.stage == Stage::Open {
            state.eviction = Some(order);
            state.wake();
        }
    }

    pub(crate) fn set_archive_failing(&self, is_failing: bool) {
        let state = &mut *self.0.borrow_mut();
        if state.stage == Stage::Open {
            state.is_archive_failing = Some(is_failing);
            state.wake();
        }
    }

    /// Adds a completion of the disk.
    pub(crate) fn completion(&self, completion: Completion) {
        let state = &mut *self.0.borrow_mut();
        state.completions.push_back(completion);
        state.wake();
    }

    /// Wakes the driver without a new input, because a tick is due.
    pub(crate) fn nudge(&self) {
        self.0.borrow_mut().wake();
    }

    /// Ready when an input waits. Otherwise the next input wakes the driver.
    pub(crate) fn poll_waiting(&self, cx: &Context<'_>) -> Poll<()> {
        let state = &mut *self.0.borrow_mut();
        if state.is_empty() {
            state.driver = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Moves at most one turn's worth of inputs to `turn`. The order is:
    ///
    /// 1. completions, since they free what the other inputs need;
    /// 2. other nodes' messages, at most half a turn, since they finish work that was begun;
    /// 3. credit, at most half of the rest;
    /// 4. client requests, in order of arrival.
    pub(crate) fn take_turn(&self, turn: &mut Vec<Input>) {
        let state = &mut *self.0.borrow_mut();
        assert!(turn.is_empty(), "the turn before is done");
        while turn.len() < INPUTS_PER_TURN
            && let Some(completion) = state.completions.pop_front()
        {
            turn.push(Input::Disk(completion));
        }
        while turn.len() < INPUTS_PER_TURN
            && let Some((member, is_connected)) = state.links.pop_first()
        {
            turn.push(Input::Link { node: NodeId(member.0), is_connected });
        }
        if turn.len() < INPUTS_PER_TURN
            && let Some(targets) = state.targets.take()
        {
            turn.push(Input::Targets(targets));
        }
        if turn.len() < INPUTS_PER_TURN
            && let Some(order) = state.eviction.take()
        {
            turn.push(Input::Evict(order));
        }
        if turn.len() < INPUTS_PER_TURN
            && let Some(is_failing) = state.is_archive_failing.take()
        {
            turn.push(Input::ArchiveFailing(is_failing));
        }
        let peers_end = turn.len() + (INPUTS_PER_TURN - turn.len()) / 2;
        while turn.len() < peers_end
            && let Some((from, message)) = state.peers.pop_front()
        {
            state.peer_bytes -= message.bytes();
            turn.push(Input::Peer { from: NodeId(from.0), message });
        }
        if state.peers.is_empty() {
            state.peers.shrink_to(QUEUE_SLOTS_KEPT);
        }
        let credits_end = turn.len() + (INPUTS_PER_TURN - turn.len()) / 2;
        while turn.len() < credits_end
            && let Some(tail) = state.credit_order.pop_front()
        {
            let bytes = state.credit.remove(&tail).expect("each tail in the order has its sum");
            turn.push(Input::Client(ToShard::Credit { tail, bytes }));
        }
        while turn.len() < INPUTS_PER_TURN
            && let Some(asked) = state.arrivals.pop_front()
        {
            if matches!(asked, ToShard::Open { .. }) {
                state.opens -= 1;
            }
            turn.push(Input::Client(asked));
        }
        assert!(turn.len() <= INPUTS_PER_TURN);
    }

    /// The number of other nodes' messages for which memory is allocated.
    #[cfg(test)]
    pub(crate) fn peer_slots(&self) -> usize {
        self.0.borrow().peers.capacity()
    }

    /// Whether a completion waits whose turn should precede the core's other tasks. A read does not
    /// count: a cached one completes at once, so a long series of them would never yield the core.
    pub(crate) fn has_urgent_completion(&self) -> bool {
        self.0.borrow().completions.iter().any(|it| !matches!(it, Completion::FileRead { .. }))
    }

    pub(crate) fn waiting(&self) -> bool {
        !self.0.borrow().is_empty()
    }

    /// Number of requests that were admitted and not yet answered.
    pub(crate) fn outstanding(&self) -> usize {
        self.0.borrow().admitted.len()
    }

    /// Bytes of the requests that were admitted and not yet answered.
    pub(crate) fn outstanding_bytes(&self) -> usize {
        self.0.borrow().admitted_bytes
    }

    /// Refuses new requests from now on, also those that other nodes forward. Admitted requests go
    /// on.
    pub(crate) fn finish(&self) {
        let state = &mut *self.0.borrow_mut();
        state.stage = state.stage.max(Stage::Finishing);
    }

    /// Accepts nothing from now on but the disk's completions, and drops all other inputs: the
    /// driver takes no more turns.
    pub(crate) fn close(&self) {
        let state = &mut *self.0.borrow_mut();
        let completions = std::mem::take(&mut state.completions);
        let admitted = std::mem::take(&mut state.admitted);
        *state = State {
            stage: Stage::Closed,
            completions,
            admitted,
            admitted_bytes: state.admitted_bytes,
            driver: state.driver.take(),
            ..State::default()
        };
    }
}

impl State {
    /// Admits a request or a tail if there is room.
    fn admit(&mut self, asked: &ToShard) -> Result<(), Rejected> {
        if self.stage != Stage::Open {
            return Err(Rejected::Ended);
        }
        match asked {
            ToShard::Request { ticket, request } => {
                let bytes = request.bytes();
                if REQUESTS_PER_SHARD <= self.admitted.len()
                    || REQUEST_BYTES_PER_SHARD < self.admitted_bytes + bytes
                {
                    return Err(Rejected::Busy);
                }
                let twin = self.admitted.insert(*ticket, bytes);
                assert!(twin.is_none(), "tickets are unique among outstanding requests");
                self.admitted_bytes += bytes;
            }
            ToShard::Open { .. } => {
                if TAILS_PER_SHARD <= self.opens {
                    return Err(Rejected::Busy);
                }
                self.opens += 1;
            }
            ToShard::Credit { .. } | ToShard::Close { .. } | ToShard::Cancel { .. } => {}
        }
        Ok(())
    }

    /// Queues the end of a tail or a list whose client is gone. Called at most once for each.
    fn end_work(&mut self, asked: ToShard) {
        if self.stage != Stage::Closed {
            self.arrivals.push_back(asked);
            self.wake();
        }
    }

    fn is_empty(&self) -> bool {
        self.completions.is_empty()
            && self.links.is_empty()
            && self.targets.is_none()
            && self.eviction.is_none()
            && self.is_archive_failing.is_none()
            && self.peers.is_empty()
            && self.arrivals.is_empty()
            && self.credit_order.is_empty()
    }

    fn wake(&mut self) {
        if let Some(driver) = self.driver.take() {
            driver.wake();
        }
    }
}

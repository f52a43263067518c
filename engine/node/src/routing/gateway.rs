//! Connections send their requests here. The gateway routes each one to the shard that hosts its
//! session, on any core of any node, and returns the reply or a tail.

use std::any::Any;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::api::{Follow, ReadResult, Reply, TailMessage, Watch};
use model::call::IntoCall;
use model::cluster::{MemberId, NameTag};
use model::doubling::{Doublings, HashRange};
use model::error::{Code, Refusal};
use model::ids::{self, GroupId, Placement, Seq, ShardId};
use model::limits::{ANSWER_SECONDS, FORWARD_SECONDS, TAIL_CREDIT_BYTES};
use model::request::{Query, Request, RetrySafety, TailMemory, What};
use runtime::rt;
use shard::cluster::tag;
use shard::effect::{TailId, Ticket, ToShard};
use shard::peer::PeerMessage;
use shard::route::{Route, Step, StepOutcome};

use crate::routing::append_outcome::has_outcome;
use crate::routing::confirmation::{Confirmation, Process};
use crate::routing::forward::{ClientMessage, ClientQueues};
use crate::routing::hub::{self, Hub, ShardPlace, Stopped};
use crate::routing::mesh::Mail;
use crate::routing::peers::PeerQueues;
use crate::routing::pending::TailQueue;
use crate::status::node_status::Readiness;
use crate::status::stop::Stopper;

/// Timeout for another node's answer when a third node can be asked instead, or can say whether the
/// request was carried out.
const FORWARD: Duration = Duration::from_secs(FORWARD_SECONDS);
/// Timeout for another node's answer when there is no such alternative: as long as the client
/// waits.
const ANSWER: Duration = Duration::from_secs(ANSWER_SECONDS);

/// A core's access to every shard of the node, and to other nodes. Cheap to clone; never leaves its
/// core.
#[derive(Debug, Clone)]
pub struct Gateway(Rc<Hub>);

impl Gateway {
    pub(crate) fn new(hub: Rc<Hub>) -> Gateway {
        Gateway(hub)
    }

    /// The node that led a session's group when another node last carried out a command for it.
    #[cfg(test)]
    pub(crate) fn leader(&self, session: &str) -> Option<NameTag> {
        self.0.leaders.of(self.0.group_of(self.0.placement.hash_slot(session)))
    }

    pub(crate) fn hub(&self) -> &Rc<Hub> {
        &self.0
    }

    /// The index of this core in the node, from 0.
    pub fn core(&self) -> usize {
        self.0.core
    }

    /// The shard of this node for a session's group.
    pub fn shard_of(&self, session: &str) -> ShardId {
        self.0.placement.shard_of(session)
    }

    /// Whether this core runs the shard for a group, even if the node has no replica of it.
    pub fn hosts_shard_of(&self, group: GroupId) -> bool {
        matches!(self.0.route(self.0.placement.shard(group)), ShardPlace::Here(_))
    }

    /// The number of the node's cores.
    pub fn cores(&self) -> usize {
        self.0.outboxes().len()
    }

    /// Sends a request to a member of its session's group, a command to the leader, and waits for
    /// the answer. An overloaded shard or core refuses at once with `EventStoreBackpressure`.
    /// Dropping the future cancels a list, and no other request.
    pub async fn request<C: IntoCall>(&self, call: C) -> Result<C::Reply, Refusal> {
        self.start(call.into()).await.into_result()
    }

    /// The same for a layer that passes on requests of any kind.
    pub async fn call(&self, request: impl Into<Request>) -> Reply {
        self.start(request.into()).await
    }

    /// The same, but the request may be sent before the future is polled. The future is then small,
    /// and does not hold the request.
    #[inline]
    pub fn start(&self, request: Request) -> impl Future<Output = Reply> + Unpin {
        // A list waits for every group, also on a single node: its groups elect after a start.
        match request.session() {
            Some(session) if self.0.cluster.is_alone() && !self.0.stopper.status().is_divided() => {
                Started::Here(self.0.start(self.0.placement.shard_of(session.as_str()), request))
            }
            Some(_) | None => Started::Anywhere(self.boxed_call(request)),
        }
    }

    /// Whether the placement gives this node a replica of a session.
    pub fn has_replica(&self, session: &str) -> bool {
        let group = self.0.group_of(self.0.placement.hash_slot(session));
        self.0.cluster.is_alone() || self.0.replicas(group).contains(&tag(self.0.cluster.own))
    }

    /// Not inlined, because the future of a call between nodes would enlarge each caller's stack.
    #[inline(never)]
    fn boxed_call(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + '_>> {
        Box::pin(self.call_anywhere(request))
    }

    /// [`Gateway::call`] in a cluster of several nodes, or for a request to all shards.
    async fn call_anywhere(&self, request: Request) -> Reply {
        if self.0.stopper.status().is_divided() && !request.is_read() {
            return Refusal::from(Code::ClusterDivided).into();
        }
        if request.session().is_none() {
            return match request.what {
                What::See(Query::List(list)) => self.list(list).await,
                _ => self.call_here(request).await,
            };
        }
        let began = Instant::now();
        let request = self.0.appends.number(request);
        let reply = self.carry(&request, None).await;
        self.settle(&request, reply, began).await
    }

    /// Tries the nodes that may lead the request's session, one after the other.
    pub(crate) async fn carry(
        &self,
        request: &Request,
        confirmation: Option<&Confirmation>,
    ) -> Reply {
        let session = request.session().expect("what is about no session goes to every shard");
        let group = self.0.group_of(self.0.placement.hash_slot(session.as_str()));
        let safety = request.retry_safety();
        let (began, mut route) = self.route(group, safety);
        let leader = self.0.followed.of(group).filter(|_| !request.is_read());
        let mut step = match leader.or(confirmation.and_then(Confirmation::other_node)) {
            Some(node) => route.ask(node),
            None => route.first(),
        };
        let mut is_retry = false;
        // A node may refuse the known term, so each later step requests the present one.
        let mut is_first_step = true;
        loop {
            let node = self.node_of(group, step);
            let process = confirmation.and(node).map(|node| self.process(node));
            let is_confirmed = confirmation.is_some_and(|it| it.covers(process));
            let attempt = || Request { is_retry, is_confirmed, ..request.clone() };
            let tried = match step {
                Step::Here | Step::There(_) | Step::Anyone(_) => match node {
                    None => Err(StepOutcome::Unreached),
                    Some(node) if node == tag(self.0.cluster.own) => {
                        Ok(self.call_here(attempt()).await)
                    }
                    Some(node) if safety == RetrySafety::Unsafe => {
                        let term = self.known_term(group, node).filter(|_| is_first_step);
                        self.call_once(group, node, term, request).await
                    }
                    Some(node) => self.call_until_replaced(group, node, attempt()).await,
                },
                Step::Wait(pause) => {
                    rt::sleep(Duration::from_micros(pause.as_micros())).await;
                    Err(StepOutcome::Waited)
                }
                Step::End(code) => return Refusal::from(code).into(),
            };
            let outcome = match tried {
                // The node has lost its leadership and does not know whether the request was
                // carried out. The next leader does.
                Ok(Reply::Refused(refusal))
                    if refusal.code == Code::RaftTimeout && safety == RetrySafety::Idempotent =>
                {
                    StepOutcome::Unknown
                }
                Ok(Reply::NotLeader { leader }) => {
                    if let Step::There(node) = step {
                        self.0.leaders.forget(group, node);
                    }
                    StepOutcome::Elsewhere(leader)
                }
                Ok(reply) => {
                    // Any replica may answer a read, and any node may refuse. Only a leader carries
                    // out commands.
                    let is_led = !request.is_read() && !matches!(reply, Reply::Refused(_));
                    if let (Step::There(node), true) = (step, is_led) {
                        self.0.leaders.note(group, node);
                    }
                    if let Some(confirmation) = confirmation {
                        // A shard refuses some requests before their round.
                        confirmation.note(process.filter(|_| !matches!(reply, Reply::Refused(_))));
                    }
                    return route.answer(reply);
                }
                Err(outcome) => outcome,
            };
            is_retry |= matches!(outcome, StepOutcome::Unknown | StepOutcome::Replaced(_));
            is_first_step = false;
            route.note_quorum(self.0.reaches_quorum(group));
            step = route.next(outcome, ids::Instant::ZERO + time_since(began));
        }
    }

    /// The node that a step asks, if there is one.
    fn node_of(&self, group: GroupId, step: Step) -> Option<NameTag> {
        match step {
            Step::Here => Some(tag(self.0.cluster.own)),
            Step::There(node) => Some(node),
            Step::Anyone(nth) => self.nth_without_replica(group, nth),
            Step::Wait(_) | Step::End(_) => None,
        }
    }

    /// Sends a request to this node's own shards.
    pub async fn call_here(&self, request: Request) -> Reply {
        match request.what {
            What::See(Query::List(list)) => Box::pin(self.list_here(list)).await,
            What::See(Query::Groups(page)) => Box::pin(self.groups_here(page)).await,
            What::Do(_) | What::See(_) => {
                let session = request.session().expect("all others name a session");
                let shard = self.0.placement.shard_of(session.as_str());
                self.0.start(shard, request).await
            }
        }
    }

    /// Sends a request to another node's shards.
    pub(crate) async fn call_there(
        &self,
        node: NameTag,
        request: Request,
    ) -> Result<Reply, StepOutcome> {
        if node == tag(self.0.cluster.own) {
            return Ok(self.call_here(request).await);
        }
        let Some(member) = self.0.clients.member(node) else { return Err(StepOutcome::Unreached) };
        self.call_member(member, request).await
    }

    /// Whether a node is this one, or takes its requests.
    pub fn is_connected(&self, node: NameTag) -> bool {
        node == tag(self.0.cluster.own) || self.0.clients.member(node).is_some()
    }

    /// Sends one request to another node, and waits for the reply.
    pub(crate) async fn call_member(
        &self,
        member: MemberId,
        request: impl Into<Request>,
    ) -> Result<Reply, StepOutcome> {
        let request = request.into();
        let timeout = timeout_for(&request);
        let clients = &self.0.clients;
        let mut call = Away { clients, number: clients.begin_call(member), cancels: None };
        let ticket = Ticket(hub::label(self.0.core, call.number));
        if matches!(request.what, What::See(Query::List(_))) {
            call.cancels = Some((member, ticket));
        }
        let message = ClientMessage::ToShard(ToShard::Request { ticket, request });
        if !clients.push(member, message) {
            return Err(StepOutcome::Unreached);
        }
        let answer = rt::timeout(timeout, clients.answer(call.number)).await;
        call.cancels.take_if(|_| answer.is_some());
        answer.flatten().ok_or(StepOutcome::Unknown)
    }

    /// The `nth` node that is not a replica of a group. Those of its ancestors come first: it began
    /// there.
    fn nth_without_replica(&self, group: GroupId, nth: usize) -> Option<NameTag> {
        let mut nodes: Vec<NameTag> =
            self.0.clients.members().into_iter().map(MemberId::tag).collect();
        nodes.push(tag(self.0.cluster.own));
        let replicas = self.0.replicas(group);
        nodes.retain(|node| !replicas.contains(node));
        let parent = |group: &GroupId| self.0.placement.parent(*group);
        let ancestors = std::iter::successors(parent(&group), parent);
        let former: Vec<NameTag> = ancestors.flat_map(|it| self.0.replicas(it)).collect();
        nodes.sort_by_key(|node| former.iter().position(|it| it == node).unwrap_or(former.len()));
        nodes.get(nth % nodes.len().max(1)).copied()
    }

    fn route(&self, group: GroupId, safety: RetrySafety) -> (Instant, Route) {
        let cluster = &self.0.cluster;
        let leader = self.0.leaders.of(group);
        let replicas = self.0.replicas(group);
        let route = Route::new(tag(cluster.own), replicas, leader, safety, ids::Instant::ZERO);
        (Instant::now(), route)
    }

    /// Subscribes to a session, or to changes of sessions, at a node that can serve the tail.
    /// Returns once the tail is open.
    ///
    /// # Errors
    /// The reason why the tail was refused.
    pub async fn follow(&self, what: impl Into<Follow>) -> Result<Tail, Refusal> {
        self.open_tail(what.into(), None, &mut None).await
    }

    /// The same, and sets `result` for a delegated read.
    pub(crate) async fn open_tail(
        &self,
        what: Follow,
        confirmation: Option<&Confirmation>,
        result: &mut Option<Box<ReadResult>>,
    ) -> Result<Tail, Refusal> {
        let group = self.group_of(&what);
        let (began, mut route) = self.route(group, RetrySafety::ReadOnly);
        // A tail lasts, so this node's own replica is worth another round.
        let other = confirmation.filter(|it| !self.has_replica(it.session().as_str()));
        let mut step = match other.and_then(Confirmation::other_node) {
            Some(node) => route.ask(node),
            None => route.first(),
        };
        loop {
            let node = self.node_of(group, step);
            let process = node.map(|node| self.process(node));
            let note = |process| confirmation.into_iter().for_each(|it| it.note(process));
            let tail = match step {
                Step::Here | Step::There(_) | Step::Anyone(_) => {
                    let what = match confirmation.is_some_and(|it| it.covers(process)) {
                        true => what.clone().confirmed(),
                        false => what.clone(),
                    };
                    node.and_then(|node| self.tail_there(node, what))
                }
                Step::Wait(pause) => {
                    rt::sleep(Duration::from_micros(pause.as_micros())).await;
                    step = route.next(StepOutcome::Waited, ids::Instant::ZERO + time_since(began));
                    continue;
                }
                Step::End(code) => return Err(code.into()),
            };
            let outcome = match tail {
                None => StepOutcome::Unreached,
                Some(mut tail) => match self.first_message(group, &mut tail).await {
                    Ok(TailMessage::Opened) => {
                        tail.confirmed = process;
                        note(process);
                        return Ok(tail);
                    }
                    Ok(TailMessage::Result(sent)) if matches!(what, Follow::Delegated(_)) => {
                        (tail.confirmed, tail.cursor) =
                            (process, sent.tail_cursor.unwrap_or_default());
                        *result = Some(sent);
                        return Ok(tail);
                    }
                    Ok(TailMessage::Refused(refusal)) => {
                        // Other refusals may precede the round.
                        note(process.filter(|_| refusal.code == Code::SessionClosed));
                        return Err(*refusal);
                    }
                    Ok(TailMessage::Elsewhere { leader }) => StepOutcome::Elsewhere(leader),
                    Ok(
                        TailMessage::Events { .. }
                        | TailMessage::Gap(_)
                        | TailMessage::Change(_)
                        | TailMessage::Notice(_)
                        | TailMessage::Result(_)
                        | TailMessage::Closed(_),
                    ) => StepOutcome::Unknown,
                    Err(outcome) => outcome,
                },
            };
            route.note_quorum(self.0.reaches_quorum(group));
            step = route.next(outcome, ids::Instant::ZERO + time_since(began));
        }
    }

    /// Waits for a tail to open, but not at a silent node once another one leads.
    async fn first_message(
        &self,
        group: GroupId,
        tail: &mut Tail,
    ) -> Result<TailMessage, StepOutcome> {
        let home = tail.home;
        let message =
            async { rt::timeout(FORWARD, tail.next()).await.flatten().ok_or(StepOutcome::Unknown) };
        let replaced = async {
            let Home::Node(node) = home else { return std::future::pending().await };
            Err(StepOutcome::Replaced(Box::pin(self.leader_beside_silent(group, node.tag())).await))
        };
        or(message, replaced).await
    }

    fn group_of(&self, what: &Follow) -> GroupId {
        self.0.group_of(what.hash_slot(self.0.placement))
    }

    /// This node as a member of groups.
    pub fn member(&self) -> MemberId {
        MemberId(self.0.cluster.own.0)
    }

    /// How sessions map to groups.
    pub fn placement(&self) -> Placement {
        self.0.placement
    }

    /// How often the groups were doubled, as far as this core knows.
    pub fn doublings(&self) -> Doublings {
        self.0.doublings()
    }

    /// The sessions of each Raft group, once all groups have split.
    pub fn all_ranges(&self) -> impl Iterator<Item = HashRange> + use<> {
        let doublings = self.doublings().ordered;
        let groups = (0..self.0.placement.groups_after(doublings)).map(GroupId);
        groups.map(move |group| HashRange { group, doublings })
    }

    /// Opens a tail at this node only; see [`TailMessage`] for what it delivers.
    pub fn tail(&self, what: impl Into<Follow>) -> Tail {
        let what = what.into();
        let hub = Rc::clone(&self.0);
        let shard = hub.placement.shard(self.group_of(&what));
        let (id, queue) = hub.new_tail();
        let cursor = cursor_of(&what);
        let uncredited = what.watch().is_none().then_some(0);
        hub.ask(shard, ToShard::Open { tail: id, what });
        let home = Home::Shard(shard);
        Tail { hub, id, home, confirmed: None, cursor, uncredited, queue, permit: None }
    }

    /// Opens a tail at another node; `None` if there is no connection to it.
    fn tail_there(&self, node: NameTag, what: Follow) -> Option<Tail> {
        if node == tag(self.0.cluster.own) {
            return Some(self.tail(what));
        }
        let hub = Rc::clone(&self.0);
        let member = hub.clients.member(node)?;
        let (id, queue) = hub.new_tail();
        hub.note_remote_tail(id, member);
        let tail = Tail {
            hub,
            id,
            home: Home::Node(member),
            confirmed: None,
            cursor: cursor_of(&what),
            uncredited: None,
            queue,
            permit: None,
        };
        let asked = ToShard::Open { tail: id, what };
        if tail.hub.clients.push(member, ClientMessage::ToShard(asked)) {
            return Some(tail);
        }
        // The other node never received the open, so it must not receive a close: closes are
        // bounded by the number of opens.
        tail.queue.release();
        None
    }

    /// The queues of messages from this core's shards to other nodes.
    pub fn peers(&self) -> &PeerQueues {
        &self.0.peers
    }

    /// The queues of client requests and answers from this core to other nodes.
    pub fn clients(&self) -> &ClientQueues {
        &self.0.clients
    }

    /// Delivers another node's message to the shards that it is for. If a queue is full, the
    /// message is dropped and counted.
    ///
    /// # Errors
    /// If the message names a group that cannot exist.
    pub fn receive(&self, from: MemberId, message: PeerMessage) -> Result<(), &'static str> {
        match &message {
            PeerMessage::Raft { group, .. }
            | PeerMessage::Erased { group, .. }
            | PeerMessage::NoRoom { group }
            | PeerMessage::Leader { group, .. }
            | PeerMessage::Snapshot { group, .. } => {
                if !self.0.placement.can_have(*group) {
                    return Err("it speaks of a group that does not exist");
                }
                self.0.receive(self.0.placement.shard(*group), from, message);
            }
            PeerMessage::Pulse(pulse) => {
                let shards = pulse.receivers(self.0.placement).into_iter();
                shards.for_each(|shard| self.0.receive(shard, from, message.clone()));
            }
            PeerMessage::Clock(_) if !self.0.heard.takes_clock(from, Instant::now()) => {}
            PeerMessage::Clock(_) | PeerMessage::LinkReport { .. } => {
                let shards = 0..self.0.placement.shards();
                shards.for_each(|shard| self.0.receive(ShardId(shard), from, message.clone()));
            }
        }
        Ok(())
    }

    /// Delivers another node's message about a client: a request of its client, or an answer for
    /// one of ours.
    pub fn receive_client(&self, from: MemberId, message: ClientMessage) {
        match message {
            ClientMessage::ToShard(ToShard::Request { ticket, request }) => {
                self.serve(from, ticket, request)
            }
            ClientMessage::ToShard(ToShard::Open { tail, what }) => {
                // Nodes of one cluster were founded with the same groups.
                let is_possible = |range| self.0.placement.can_have_range(range);
                if what.watch().and_then(Watch::range).is_none_or(is_possible) {
                    self.serve_tail(from, tail.0, what);
                }
            }
            ClientMessage::ToShard(ToShard::Credit { tail, bytes }) => {
                self.0.credit_served(from, tail.0, bytes);
            }
            ClientMessage::ToShard(ToShard::Close { tail }) => self.0.close_served(from, tail.0),
            ClientMessage::ToShard(ToShard::Cancel { ticket }) => self.cancel_served(from, ticket),
            ClientMessage::FromShard(answer) => self.0.answer_from_node(answer),
        }
    }

    /// Reports whether the connection that carries another node's client requests is up.
    pub fn client_link(&self, member: MemberId, up: bool) {
        if !up {
            self.0.lost_node(member);
        }
    }

    /// Reports to all shards of the node whether a connection from another node is up.
    pub fn link(&self, member: MemberId, is_connected: bool) {
        self.0.heard.set(member, is_connected);
        self.0.post_to_other_cores(|| Mail::Link { member });
        self.0.link(member);
    }

    /// Whether the node takes requests, and if not, why.
    pub fn readiness(&self) -> Readiness {
        self.0.stopper.readiness()
    }

    /// Whether a stop was requested.
    pub fn stopping(&self) -> bool {
        self.0.stopper.stopping()
    }

    /// Resolves when a stop was requested. Safe to drop and to await again, any number of times.
    pub async fn stopped(&self) {
        Stopped { hub: &self.0, place: None }.await;
    }

    /// The handle that stops all cores, from any thread.
    pub fn stopper(&self) -> Stopper {
        self.0.stopper.clone()
    }
}

/// A request on its way.
enum Started<'a> {
    /// To a shard of a node that is alone.
    Here(hub::Call),
    Anywhere(Pin<Box<dyn Future<Output = Reply> + 'a>>),
}

impl Future for Started<'_> {
    type Output = Reply;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Reply> {
        match self.get_mut() {
            Started::Here(call) => Pin::new(call).poll(cx).map(|reply| match reply {
                // The shard has ended, and there is no other.
                Reply::NotLeader { .. } => Refusal::from(Code::RaftUnavailable).into(),
                reply => reply,
            }),
            Started::Anywhere(call) => call.as_mut().poll(cx),
        }
    }
}

/// A call that another node was asked to answer. Dropping it discards the answer.
struct Away<'a> {
    clients: &'a ClientQueues,
    number: u64,
    /// The list that the other node may still work on.
    cancels: Option<(MemberId, Ticket)>,
}

impl Drop for Away<'_> {
    fn drop(&mut self) {
        self.clients.end_call(self.number);
        if let Some((member, ticket)) = self.cancels {
            // If the queue is full, the list runs to its end.
            self.clients.push(member, ClientMessage::ToShard(ToShard::Cancel { ticket }));
        }
    }
}

/// The timeout for another node's answer.
pub(crate) fn timeout_for(request: &Request) -> Duration {
    let has_other_way = match request.retry_safety() {
        RetrySafety::ReadOnly => true,
        // `find_leader` checks meanwhile whether another node leads.
        RetrySafety::Idempotent => false,
        RetrySafety::Unsafe => has_outcome(request),
    };
    if has_other_way { FORWARD } else { ANSWER }
}

pub(crate) fn time_since(began: Instant) -> ids::Duration {
    let micros = u64::try_from(began.elapsed().as_micros());
    ids::Duration::from_micros(micros.expect("five hundred thousand years"))
}

fn cursor_of(what: &Follow) -> Seq {
    match what {
        Follow::Events(open) | Follow::Confirmed(open) => open.cursor,
        Follow::Delegated(_) | Follow::Changes(_) | Follow::ConfirmedChanges(_) => Seq(0),
    }
}

/// The shard or node that serves a tail.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Home {
    Shard(ShardId),
    Node(MemberId),
}

/// A subscription to a session, or to changes of sessions. Dropping it ends the tail.
#[derive(Debug)]
pub struct Tail {
    hub: Rc<Hub>,
    pub(crate) id: TailId,
    pub(crate) home: Home,
    /// The process that has opened it.
    pub(crate) confirmed: Option<Process>,
    /// The next events must begin after this seq.
    pub(crate) cursor: Seq,
    /// Bytes that were written and not yet credited. `None` if the serving side needs all credit at
    /// once: a watch does, and so may another node.
    uncredited: Option<u64>,
    pub(crate) queue: Rc<TailQueue>,
    /// Its place in its caller's share of tails, which is freed with it.
    pub permit: Option<Box<dyn Any>>,
}

impl Tail {
    /// The next message; `None` after the last one. Events have no gap that was not announced: if
    /// another node leaves some out, the tail is closed as lost.
    pub async fn next(&mut self) -> Option<TailMessage> {
        std::future::poll_fn(|cx| self.poll_next(cx)).await
    }

    /// See [`Tail::next`].
    pub fn poll_next(&mut self, cx: &Context<'_>) -> Poll<Option<TailMessage>> {
        loop {
            rt::give_way();
            let message = ready!(self.queue.poll_next(cx));
            let Some(TailMessage::Events { events, .. }) = &message else {
                if let Some(TailMessage::Gap(gap)) = &message {
                    self.cursor = gap.next;
                }
                return Poll::Ready(message);
            };
            if events.iter().zip(self.cursor.0 + 1..).all(|(event, seq)| event.seq.0 == seq) {
                self.cursor.0 += events.len() as u64;
                return Poll::Ready(message);
            }
            tracing::error!(home = ?self.home, "events are missing in a tail from another node: it is closed");
            self.queue.cut();
        }
    }

    /// Counts its messages until they are [written](Tail::written). If one does not fit, the tail
    /// ends before it as too slow, and its client resumes.
    pub fn charge_to(&self, memory: impl TailMemory + 'static) {
        self.queue.charge_to(Box::new(memory));
    }

    /// Reports that events or changes were written to the connection. This frees as many bytes of
    /// the tail's window. `bytes` is the sum of their [`TailMessage::window_bytes`].
    pub fn written(&mut self, mut bytes: u64) {
        self.queue.written(bytes);
        if let Some(uncredited) = &mut self.uncredited {
            *uncredited += bytes;
            bytes = if *uncredited < TAIL_CREDIT_BYTES { 0 } else { std::mem::take(uncredited) };
        }
        if bytes == 0 || self.queue.ended() {
            return;
        }
        match self.home {
            Home::Shard(shard) => self.hub.ask(shard, ToShard::Credit { tail: self.id, bytes }),
            Home::Node(member) => {
                let credit = ToShard::Credit { tail: self.id, bytes };
                if !self.hub.clients.push(member, ClientMessage::ToShard(credit)) {
                    self.queue.end();
                }
            }
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.hub.drop_tail(self.id);
        // The serving side has ended the tail, or was already informed of its end.
        if !self.queue.release() {
            return;
        }
        match self.home {
            Home::Shard(shard) => self.hub.ask(shard, ToShard::Close { tail: self.id }),
            Home::Node(member) => {
                // If this message is lost, so is the connection, and the tail with it.
                let close = ToShard::Close { tail: self.id };
                self.hub.clients.push(member, ClientMessage::ToShard(close));
            }
        }
    }
}

//! What the connections and drivers of one core share: where each shard runs, which caller waits
//! for which reply, and the queues to other cores and nodes.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::SystemTime;

use foldhash::fast::FixedState;
use model::api::{List, Reply};
use model::cluster::{DataNode, MemberId, NameTag, replicas};
use model::doubling::Doublings;
use model::ids::{GroupId, Placement, SessionId, ShardId};
use model::request::{Query, Request};
use shard::cluster::Cluster;
use shard::effect::{FromShard, TailId, Ticket, ToShard};
use shard::peer::PeerMessage;

use crate::inbox::Inbox;
use crate::routing::append_outcome::AppendNumbers;
use crate::routing::delegation::ReadServer;
use crate::routing::followed::FollowedLeaders;
use crate::routing::forward::ClientQueues;
use crate::routing::leaders::Leaders;
use crate::routing::lists::summaries::ListSummaries;
use crate::routing::mesh::{Mail, Outbox};
use crate::routing::moves::{Arrivals, ClientCounts};
use crate::routing::peers::{Heard, PeerQueues};
use crate::routing::pending::{Pending, TailQueue, Waiters};
use crate::routing::reply_quota::ReplyQuota;
use crate::routing::served::Served;
use crate::status::meters::QueueMeters;
use crate::status::stop::Stopper;

/// The bits of a ticket or tail id that number it within its core. The bits above are the core's
/// index.
const CORE_SHIFT: u32 = 48;

/// State that the connections and drivers of one core share.
#[derive(Debug)]
pub(crate) struct Hub {
    pub(crate) core: usize,
    pub(crate) placement: Placement,
    pub(crate) cluster: Cluster,
    /// Core of each shard.
    homes: Vec<usize>,
    /// Inbox of each shard this core hosts.
    inboxes: Vec<Option<Rc<Inbox>>>,
    /// Queue to each core; the own one stays empty.
    outboxes: Vec<Rc<Outbox>>,
    pending: Pending,
    /// Tails of this core's connections.
    tails: RefCell<HashMap<TailId, Rc<TailQueue>, FixedState>>,
    /// Tails of this core's connections that another node serves.
    remote_tails: RefCell<BTreeMap<TailId, MemberId>>,
    /// Tails that this core serves for other nodes, by the id that the other node gave them.
    pub(crate) served: RefCell<BTreeMap<(MemberId, u64), Served>>,
    /// Lists in progress for other nodes, each with its task. Removing one cancels it.
    pub(crate) served_lists: RefCell<BTreeMap<(MemberId, Ticket), Waker>>,
    pub(crate) read_server: OnceCell<ReadServer>,
    next_tail: Cell<u64>,
    /// The nodes that should hold data.
    write: RefCell<Vec<DataNode>>,
    doublings: Cell<Doublings>,
    pub(crate) leaders: Leaders,
    pub(crate) followed: FollowedLeaders,
    pub(crate) summaries: ListSummaries,
    pub(crate) stopper: Stopper,
    stop_waiters: Waiters,
    pub(crate) peers: PeerQueues,
    pub(crate) clients: ClientQueues,
    pub(crate) appends: AppendNumbers,
    /// Bounds the replies that this core still has to send to other nodes.
    pub(crate) reply_quota: ReplyQuota,
    pub(crate) heard: Heard,
    pub(crate) client_counts: ClientCounts,
    /// Client connections that other cores move here.
    pub(crate) arrivals: Arrivals,
    meters: QueueMeters,
}

/// How this core reaches a shard.
pub(crate) enum ShardPlace<'a> {
    Here(&'a Inbox),
    There(&'a Outbox),
}

/// How the cores of a node divide its shards and clients.
#[derive(Debug, Clone)]
pub(crate) struct Homes {
    pub(crate) placement: Placement,
    pub(crate) cores: usize,
    pub(crate) cluster: Cluster,
    pub(crate) client_counts: ClientCounts,
    pub(crate) followed: FollowedLeaders,
    pub(crate) summaries: ListSummaries,
}

impl Homes {
    pub(crate) fn core_of(&self, shard: ShardId) -> usize {
        shard.0 as usize % self.cores
    }
}

impl Hub {
    pub(crate) fn new(core: usize, homes: &Homes, stopper: Stopper, heard: Heard) -> Hub {
        let shards = 0..homes.placement.shards();
        let home_of: Vec<usize> = shards.map(|shard| homes.core_of(ShardId(shard))).collect();
        assert!(core < homes.cores, "the core is one of the node's");
        let inboxes = home_of.iter().map(|home| (*home == core).then(Rc::default)).collect();
        Hub {
            core,
            placement: homes.placement,
            cluster: homes.cluster.clone(),
            homes: home_of,
            inboxes,
            outboxes: (0..homes.cores).map(|_| Rc::default()).collect(),
            pending: Pending::default(),
            tails: RefCell::default(),
            remote_tails: RefCell::default(),
            served: RefCell::default(),
            served_lists: RefCell::default(),
            read_server: OnceCell::new(),
            next_tail: Cell::new(first_number()),
            write: RefCell::new(homes.cluster.write.clone()),
            doublings: Cell::default(),
            leaders: Leaders::default(),
            followed: homes.followed.clone(),
            summaries: homes.summaries.clone(),
            stopper,
            stop_waiters: Waiters::default(),
            peers: PeerQueues::new(core),
            clients: ClientQueues::new(first_number()),
            appends: AppendNumbers::new(random_number()),
            reply_quota: ReplyQuota::default(),
            heard,
            client_counts: homes.client_counts.clone(),
            arrivals: Arrivals::default(),
            meters: QueueMeters::new(core),
        }
    }

    /// The inbox of a shard this core hosts.
    pub(crate) fn inbox(&self, shard: ShardId) -> Rc<Inbox> {
        let inbox = self.inboxes[shard.0 as usize].as_ref();
        Rc::clone(inbox.expect("asked for a shard of this core"))
    }

    /// The shards this core hosts.
    pub(crate) fn own_shards(&self) -> impl Iterator<Item = ShardId> {
        (0..self.placement.shards()).map(ShardId).filter(|it| self.inboxes[it.0 as usize].is_some())
    }

    pub(crate) fn core_of(&self, session: &SessionId) -> usize {
        self.core_of_shard(self.placement.shard_of(session.as_str()))
    }

    pub(crate) fn core_of_shard(&self, shard: ShardId) -> usize {
        self.homes[shard.0 as usize]
    }

    pub(crate) fn outboxes(&self) -> &[Rc<Outbox>] {
        &self.outboxes
    }

    /// Delivers a shard's answer to the connection that waits for it, on any core. If the tail is
    /// gone, the answer is dropped.
    pub(crate) fn answer(&self, answer: FromShard) {
        match (self.mine(label_of(&answer)), answer) {
            (Ok(number), FromShard::Reply { reply, .. }) => {
                self.pending.answer(slot(number), reply);
            }
            (Ok(_), FromShard::Tail { tail, message }) => {
                let queue = self.tails.borrow().get(&tail).cloned();
                if let Some(queue) = queue {
                    queue.push(message);
                }
            }
            (Err(core), answer) => self.outboxes[core].post(Mail::FromShard(answer)),
        }
    }

    /// Delivers an answer from another node's shard. Its replies carry the numbers that this node
    /// gave its calls.
    pub(crate) fn answer_from_node(&self, answer: FromShard) {
        match (self.mine(label_of(&answer)), answer) {
            (Ok(number), FromShard::Reply { reply, .. }) => self.clients.answered(number, reply),
            (Ok(_), answer) => self.answer(answer),
            // The label names a core of this process. If the other node made it up, there is no
            // such core.
            (Err(core), answer) => {
                if let Some(outbox) = self.outboxes.get(core) {
                    outbox.post(Mail::FromNode(answer));
                }
            }
        }
    }

    /// Handles a message from another core.
    pub(crate) fn deliver(&self, mail: Mail) {
        match &mail {
            Mail::ToShard { .. } | Mail::FromShard(_) | Mail::FromNode(_) => {
                self.meters.client_crossings.increment(1);
            }
            Mail::Peer { message: PeerMessage::Raft { .. }, .. } => {
                self.meters.raft_crossings.increment(1);
            }
            Mail::Peer { .. } | Mail::Link { .. } | Mail::Connection(_) | Mail::Lost { .. } => {}
        }
        match mail {
            Mail::ToShard { shard, asked } => {
                if let Err(refusal) = self.inbox(shard).take(asked) {
                    self.meters.inbox.increment(1);
                    self.answer(refusal);
                }
            }
            Mail::FromShard(answer) => self.answer(answer),
            Mail::FromNode(answer) => self.answer_from_node(answer),
            Mail::Peer { shard, from, message } => self.receive(shard, from, message),
            Mail::Link { member } => self.link(member),
            Mail::Connection(connection) => self.arrivals.push(connection),
            Mail::Lost { member } => self.lost_here(member),
        }
    }

    /// Sends a connection's request to a shard of this node, on any core. A refusal is delivered
    /// like any other answer.
    pub(crate) fn ask(&self, shard: ShardId, asked: ToShard) {
        let refused = match self.route(shard) {
            ShardPlace::Here(inbox) => inbox.take(asked).map_err(|it| (it, &self.meters.inbox)),
            ShardPlace::There(outbox) if asked.is_refusable() => {
                outbox.ask(shard, asked).map_err(|it| (it, &self.meters.mesh))
            }
            ShardPlace::There(outbox) => {
                outbox.post(Mail::ToShard { shard, asked });
                Ok(())
            }
        };
        if let Err((refusal, meter)) = refused {
            meter.increment(1);
            self.answer(refusal);
        }
    }

    /// Delivers another node's message to a shard, on any core.
    pub(crate) fn receive(&self, shard: ShardId, from: MemberId, message: PeerMessage) {
        let (taken, dropped) = match self.route(shard) {
            ShardPlace::Here(inbox) => (inbox.peer(from, message), &self.meters.peer_inbox),
            ShardPlace::There(outbox) => {
                (outbox.forward(shard, from, message), &self.meters.peer_mesh)
            }
        };
        if !taken {
            dropped.increment(1);
        }
    }

    /// Tells the shards of this core whether a node is connected. Such reports may come late and in
    /// any order, so this sends the current state, not the state at the time of the report.
    pub(crate) fn link(&self, member: MemberId) {
        let is_connected = self.heard.contains(member);
        self.inboxes.iter().flatten().for_each(|inbox| inbox.link(member, is_connected));
    }

    /// How often the groups were doubled, as far as this core knows. Each shard finds a session's
    /// group by itself, so an outdated number only costs a detour.
    pub(crate) fn doublings(&self) -> Doublings {
        self.doublings.get()
    }

    /// The group of a hash slot, once all groups have split.
    pub(crate) fn group_of(&self, hash_slot: u32) -> GroupId {
        self.placement.group_of_slot(hash_slot, self.doublings().ordered)
    }

    /// The nodes that should hold a group, the preferred leader first. A new group stays on the
    /// nodes of its parent until all groups have split.
    pub(crate) fn replicas(&self, group: GroupId) -> Vec<NameTag> {
        let placed_as = self.placement.ancestor(group, self.doublings().complete);
        replicas(placed_as, &self.write.borrow(), self.cluster.factor)
    }

    /// Whether enough of a group's replicas are connected to elect its leader.
    pub(crate) fn reaches_quorum(&self, group: GroupId) -> bool {
        let replicas = self.replicas(group);
        let own = self.cluster.own.0;
        let is_reached = |name: &&NameTag| {
            **name == MemberId(own).tag() || self.clients.member(**name).is_some()
        };
        replicas.len() < 2 * replicas.iter().filter(is_reached).count()
    }

    /// Sends the operators' current targets to the shards of this core.
    pub(crate) fn send_targets(&self) {
        let targets = self.stopper.status().targets();
        self.write.borrow_mut().clone_from(&targets.write);
        self.doublings.set(targets.doublings);
        self.inboxes.iter().flatten().for_each(|inbox| inbox.targets(targets.clone()));
    }

    /// Wakes the tasks that wait for a stop. Called once a stop was requested.
    pub(crate) fn wake_stopped(&self) {
        assert!(self.stopper.stopping());
        self.stop_waiters.wake_all();
    }

    /// Sends a request to a shard.
    pub(crate) fn start(self: &Rc<Hub>, shard: ShardId, request: impl Into<Request>) -> Call {
        let slot = self.pending.reserve();
        let ticket = Ticket(label(self.core, u64::from(slot)));
        self.ask(shard, ToShard::Request { ticket, request: request.into() });
        Call { hub: Rc::clone(self), slot, done: false, cancels_at: None }
    }

    /// Sends a list to a shard. Dropping the call ends the list.
    pub(crate) fn start_list(self: &Rc<Hub>, shard: ShardId, list: List) -> Call {
        let mut call = self.start(shard, Query::List(list));
        call.cancels_at = Some(shard);
        call
    }

    pub(crate) fn route(&self, shard: ShardId) -> ShardPlace<'_> {
        match &self.inboxes[shard.0 as usize] {
            Some(inbox) => ShardPlace::Here(inbox),
            None => ShardPlace::There(&self.outboxes[self.homes[shard.0 as usize]]),
        }
    }

    /// Makes a tail id for this core, and the queue where the tail's messages arrive.
    pub(crate) fn new_tail(&self) -> (TailId, Rc<TailQueue>) {
        let number = self.next_tail.get();
        self.next_tail.set(number + 1);
        let id = TailId(label(self.core, number));
        let queue = Rc::new(TailQueue::default());
        self.tails.borrow_mut().insert(id, Rc::clone(&queue));
        (id, queue)
    }

    /// Forgets a tail of this core.
    pub(crate) fn drop_tail(&self, id: TailId) {
        let known = self.tails.borrow_mut().remove(&id);
        assert!(known.is_some(), "a tail is known until it is dropped");
        self.remote_tails.borrow_mut().remove(&id);
    }

    /// Notes that another node serves a tail of this core.
    pub(crate) fn note_remote_tail(&self, id: TailId, member: MemberId) {
        self.remote_tails.borrow_mut().insert(id, member);
    }

    /// Counts a refused request or tail of another node's client.
    pub(crate) fn refused_client(&self) {
        self.meters.clients.increment(1);
    }

    /// Handles the loss of a connection with a node. Its answers may have been for any core: on all
    /// of them, calls to that node fail, and its tails end, since they may have a gap.
    pub(crate) fn lost_node(&self, member: MemberId) {
        self.post_to_other_cores(|| Mail::Lost { member });
        self.lost_here(member);
    }

    pub(crate) fn post_to_other_cores(&self, mail: impl Fn() -> Mail) {
        let others = self.outboxes.iter().enumerate().filter(|(core, _)| *core != self.core);
        others.for_each(|(_, outbox)| outbox.post(mail()));
    }

    fn lost_here(&self, member: MemberId) {
        self.clients.lost(member);
        for (tail, _) in self.remote_tails.borrow().iter().filter(|(_, at)| **at == member) {
            self.tails.borrow()[tail].end();
        }
        let served = self.served.borrow();
        let over: Vec<u64> =
            served.keys().filter(|(from, _)| *from == member).map(|(_, tail)| *tail).collect();
        drop(served);
        over.into_iter().for_each(|tail| self.close_served(member, tail));
    }

    /// The number behind a label of this core, or else the index of the core that the label belongs
    /// to.
    fn mine(&self, label: u64) -> Result<u64, usize> {
        let core = usize::try_from(label >> CORE_SHIFT).expect("a core number of 16 bits");
        if core == self.core { Ok(label & ((1 << CORE_SHIFT) - 1)) } else { Err(core) }
    }
}

/// Combines a core's index with a number of that core, so that the label is unique in the process.
pub(crate) fn label(core: usize, number: u64) -> u64 {
    assert!(core < 1 << (u64::BITS - CORE_SHIFT), "a core number of 16 bits");
    assert!(number < 1 << CORE_SHIFT, "a number of 48 bits");
    (core as u64) << CORE_SHIFT | number
}

fn label_of(answer: &FromShard) -> u64 {
    match answer {
        FromShard::Reply { ticket, .. } => ticket.0,
        FromShard::Tail { tail, .. } => tail.0,
    }
}

/// The first number that a core gives its calls to other nodes. It is random, and so far from the
/// numbers of an earlier process of this node, whose answers may still arrive.
fn first_number() -> u64 {
    random_number() >> (u64::BITS - CORE_SHIFT + 1)
}

fn random_number() -> u64 {
    getrandom::u64().unwrap_or_else(|_| {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_nanos()).expect("five hundred years").reverse_bits()
    })
}

fn slot(number: u64) -> u32 {
    u32::try_from(number).expect("slots are counted in 32 bits")
}

/// A request in flight.
#[derive(Debug)]
pub(crate) struct Call {
    hub: Rc<Hub>,
    slot: u32,
    done: bool,
    cancels_at: Option<ShardId>,
}

impl Future for Call {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Reply> {
        assert!(!self.done, "a call is not polled after its reply");
        let reply = self.hub.pending.poll_reply(self.slot, cx);
        self.done = reply.is_ready();
        reply
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.done {
            // Messages to a shard keep their order, so this precedes the ticket's next request.
            if let Some(shard) = self.cancels_at {
                let ticket = Ticket(label(self.hub.core, u64::from(self.slot)));
                self.hub.ask(shard, ToShard::Cancel { ticket });
            }
            self.hub.pending.abandon(self.slot);
        }
    }
}

/// A future that resolves when a stop was requested.
pub(crate) struct Stopped<'a> {
    pub(crate) hub: &'a Hub,
    pub(crate) place: Option<usize>,
}

impl Future for Stopped<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.hub.stopper.stopping() {
            return Poll::Ready(());
        }
        self.place = Some(self.hub.stop_waiters.keep(self.place, cx.waker()));
        Poll::Pending
    }
}

impl Drop for Stopped<'_> {
    fn drop(&mut self) {
        if let Some(place) = self.place {
            self.hub.stop_waiters.forget(place);
        }
    }
}

//! The simulated world: nodes, network, disks, clocks and clients. It handles one event at a time.

mod archiving;
mod audits;
mod client_traffic;
mod deletions;
mod doubling;
mod drill;
pub(crate) mod event;
mod health;
mod infection;
mod links;
mod operations;
mod orders;
mod processes;
mod replacement;
pub(crate) mod run;
mod script_traffic;
pub(crate) mod stage;
mod table_damage;
mod triggers;
mod workers;

use std::collections::BTreeSet;
use std::sync::Arc;

use histories::verdict::{Findings, Kind};
use model::api::{Reply, TailMessage};
use model::cluster::{NameTag, replicas};
use model::ids::{GroupId, Now, Placement, ShardId};
use model::limits::INPUTS_PER_TURN;
use raft::{Body, Entry, Membership, NodeId};
use shard::effect::{
    Clients, Completion, Disk as DiskBorder, DiskOp, Effect, FromShard, Input, Peers, TailId,
    Ticket, perform,
};
use shard::peer::PeerMessage;
use shard::shard::Shard;
use shard::wal::LogIdentity;

use crate::base::count::{Counters, Fault, Reached};
use crate::base::dice::{Dice, Digest};
use crate::base::queue::{MILLI, Queue, Time};
use crate::checkers::invariants::RaftChecker;
use crate::checkers::lists::ListChecker;
use crate::checkers::observe::{self, Durable};
use crate::clients::client::Client;
use crate::clients::eraser::Eraser;
use crate::clients::forker::Forker;
use crate::clients::ground::Ground;
use crate::clients::scripts::Script;
use crate::clients::worker::Worker;
use crate::faults::disk_damage::DiskDamage;
use crate::faults::nemesis::{Nemesis, Overlaps};
use crate::faults::triggered_faults::TriggeredFault;
use crate::machines::archive_store::ArchiveStore;
use crate::machines::disk::{End, Finished, OpNumber};
use crate::machines::network::{Lane, Network};
use crate::machines::node::Node;
use crate::options::{Options, TICK};
use crate::world::doubling::Doubler;
use crate::world::event::Event;
use crate::world::links::Links;
use crate::world::stage::Stage;

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) options: Options,
    pub(crate) queue: Queue<Event>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) network: Network,
    pub(crate) clients: Vec<Client>,
    pub(crate) erasers: Vec<Eraser>,
    pub(crate) forker: Option<Forker>,
    pub(crate) workers: Vec<Worker>,
    pub(crate) scripts: Vec<Script>,
    pub(crate) doubler: Doubler,
    pub(crate) ground: Ground,
    pub(crate) checker: RaftChecker,
    /// One for the process of each node.
    list_checkers: Vec<ListChecker>,
    pub(crate) findings: Findings,
    pub(crate) counters: Counters,
    pub(crate) links: Links,
    pub(crate) damage: DiskDamage,
    pub(crate) nemesis: Nemesis,
    pub(crate) overlaps: Overlaps,
    /// Counts partitions, so that the end of one does not repair the links of the next.
    pub(crate) cuts: u64,
    /// What all samples of the current cut's audit have found.
    cut_findings: Vec<(Kind, GroupId, String)>,
    pub(crate) founders: Vec<NodeId>,
    pub(crate) turns: Dice,
    /// A digest of all events, to compare two runs.
    pub(crate) digest: Digest,
    pub(crate) events: u64,
    /// The nodes that should hold groups now, and how often that has changed.
    pub(crate) write: BTreeSet<usize>,
    pub(crate) config: u64,
    /// The nodes that operators want drained, and how often that has changed.
    pub(crate) draining: BTreeSet<usize>,
    pub(crate) intent: u64,
    /// Faults that wait for a certain message.
    pub(crate) triggered_faults: Vec<TriggeredFault>,
    /// Whether all faults have ended.
    pub(crate) healed: bool,
    /// Whether each event is printed.
    pub(crate) trace: bool,
    pub(crate) next_name: u64,
    /// The newest request of the simulator itself, and its answer.
    pub(crate) asked: u64,
    pub(crate) heard: Option<Reply>,
    /// The object store of the archive, if there is one.
    pub(crate) archive_store: ArchiveStore,
    pub(crate) drill: Option<drill::Drill>,
    pub(crate) stage: Option<Box<Stage>>,
    /// The bytes of entries that each node was sent.
    entry_bytes: Vec<u64>,
    /// The nodes by their names, ascending.
    places: Vec<(NameTag, usize)>,
    effects: Vec<Effect>,
    sinks: Sinks,
}

/// The client number of the simulator itself.
pub(crate) const HARNESS: usize = usize::MAX;

#[derive(Debug, Default)]
struct Sinks {
    ops: Vec<DiskOp>,
    replies: Vec<(Ticket, Reply)>,
    tails: Vec<(TailId, TailMessage)>,
    messages: Vec<(NodeId, PeerMessage)>,
}

struct Ops<'a>(&'a mut Vec<DiskOp>);
struct Answers<'a>(&'a mut Vec<(Ticket, Reply)>, &'a mut Vec<(TailId, TailMessage)>);
struct Wires<'a>(&'a mut Vec<(NodeId, PeerMessage)>);

impl DiskBorder for Ops<'_> {
    fn submit(&mut self, op: DiskOp) {
        self.0.push(op);
    }
}

impl Clients for Answers<'_> {
    fn answer(&mut self, answer: FromShard) {
        match answer {
            FromShard::Reply { ticket, reply } => self.0.push((ticket, reply)),
            FromShard::Tail { tail, message } => self.1.push((tail, message)),
        }
    }
}

impl Peers for Wires<'_> {
    fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.0.push((to, message));
    }
}

impl World {
    pub(crate) fn new(
        options: Options,
        nodes: Vec<Node>,
        founders: Vec<NodeId>,
        clients: Vec<Client>,
        ground: Ground,
    ) -> World {
        use crate::base::dice::Concern;
        let seed = options.seed;
        let count = options.nodes;
        let dice = |concern| Dice::new(seed, concern);
        let mut places: Vec<_> = nodes.iter().map(|node| node.tag).zip(0..).collect();
        places.sort_unstable();
        World {
            queue: Queue::new(),
            network: Network::new(count, options.weather, dice(Concern::Network)),
            nemesis: options.nemesis(dice(Concern::Nemesis)),
            overlaps: Overlaps::default(),
            links: Links::new(count),
            damage: DiskDamage::new(options.factor as usize),
            nodes,
            clients,
            erasers: (0..options.erasers)
                .map(|place| Eraser::new(place, seed, count, 0 < options.workers))
                .collect(),
            forker: options.forks.then(|| Forker::new(seed, count, options.groups)),
            workers: (0..options.workers).map(|place| Worker::new(place, seed, count)).collect(),
            scripts: Script::all(&options),
            doubler: Doubler::new(&options),
            ground,
            checker: RaftChecker::new(first_members(&options, &founders)),
            list_checkers: (0..count).map(|_| ListChecker::default()).collect(),
            findings: Findings::default(),
            counters: Counters::new(),
            cuts: 0,
            cut_findings: Vec::new(),
            founders,
            turns: dice(Concern::Turns),
            digest: Digest::new(),
            events: 0,
            write: (0..options.nodes - options.spare_nodes).collect(),
            config: 0,
            draining: BTreeSet::new(),
            intent: 0,
            triggered_faults: Vec::new(),
            healed: false,
            trace: false,
            next_name: 0,
            asked: 0,
            heard: None,
            archive_store: ArchiveStore::new(
                options.archive.as_ref().is_none_or(|archive| archive.keeps_conditions),
                dice(Concern::Archive),
            ),
            drill: None,
            stage: None,
            entry_bytes: vec![0; count],
            places,
            effects: Vec::new(),
            sinks: Sinks::default(),
            options,
        }
    }

    pub(crate) fn now(&self) -> Time {
        self.queue.now()
    }

    /// Runs all events up to a time.
    pub(crate) fn run_until(&mut self, until: Time) {
        while let Some(event) = self.queue.next(until) {
            self.happen(event);
        }
    }

    /// Runs the next event, if it is due by then.
    pub(crate) fn step(&mut self, until: Time) -> bool {
        let event = self.queue.next(until);
        let happened = event.is_some();
        if let Some(event) = event {
            self.happen(event);
        }
        happened
    }

    fn happen(&mut self, event: Event) {
        self.events += 1;
        self.digest.add(self.queue.now().0);
        self.digest.add(event.number());
        if self.trace {
            self.print(&event);
        }
        match event {
            Event::Turn { node, shard, life } => self.turn(node, shard, life),
            Event::Tick { node, shard, life } => self.tick(node, shard, life),
            Event::Deliver { from, life, sender, to, message } => {
                if self.nodes[from].life != life {
                    self.counters.count(Fault::StaleMessage);
                }
                self.deliver(sender, to, message);
            }
            Event::Dial => self.dial_again(),
            Event::Link { to, node, up } => self.link(to, node, up),
            Event::Disk { node, shard, life, op } => self.disk(node, shard, life, op),
            Event::Start { node } => self.start(node),
            Event::Crash { node, period } => self.crash(node, period),
            Event::Replace { node } => self.request_replacement(node),
            Event::LandLate { node } => {
                for disk in &mut self.nodes[node].disks {
                    disk.land_late(&mut self.counters);
                }
            }
            Event::Nemesis => self.strike(),
            Event::CutAudit { left } => self.audit_cut(left),
            Event::Double => self.double(),
            Event::Switch => self.spread_intent(),
            Event::Operation(operation) => self.operation(&operation),
            Event::FaultEnd(end) => self.end_fault(end),
            Event::Intent { node } => self.tell_intent(node),
            Event::Task { node: drill::RIVAL, number, answer, .. } => {
                self.resume_rival(Some((number, answer)));
            }
            Event::Task { node, life, number, answer } => {
                self.task((node, life), number, answer);
            }
            Event::Store { node, life, number, asked } => {
                self.visit_store((node, life), number, asked);
            }
            client => self.client_event(client),
        }
    }

    /// The placement of groups on the shards of a node.
    pub(crate) fn placement(&self, node: usize) -> Placement {
        Placement::new(self.options.groups, self.nodes[node].shards)
    }

    pub(crate) fn place_of(&self, name: NameTag) -> Option<usize> {
        let found = self.places.binary_search_by_key(&name, |(name, _)| *name).ok()?;
        Some(self.places[found].1)
    }

    /// The shards of a node; none if it is down.
    pub(crate) fn shards_of(&self, node: usize) -> impl Iterator<Item = &Shard> {
        let process = self.nodes[node].process.iter();
        process.flat_map(|process| &process.shards).map(|running| &running.shard)
    }

    /// The shard of a node that has a group, unless the node is down.
    pub(crate) fn shard_of(&self, node: usize, group: GroupId) -> Option<&Shard> {
        self.shards_of(node).nth(self.placement(node).shard(group).0 as usize)
    }

    /// Queues an input for a shard, and plans its next turn.
    pub(crate) fn input(&mut self, node: usize, shard: u32, input: Input) {
        let Some(running) = self.nodes[node].running(shard) else { return };
        running.inbox.push_back(input);
        self.plan_turn(node, shard, 0);
    }

    pub(crate) fn plan_turn(&mut self, node: usize, shard: u32, after: u64) {
        let now = self.now();
        let life = self.nodes[node].life;
        let stands = self.nodes[node].stands_until(shard);
        let Some(running) = self.nodes[node].running(shard) else { return };
        if !std::mem::replace(&mut running.turn_planned, true) {
            let at = (now + after).max(running.free_at).max(stands);
            self.queue.plan(at, Event::Turn { node, shard, life });
        }
    }

    fn deliver(&mut self, sender: NodeId, to: NodeId, message: PeerMessage) {
        let node = self.place_of(shard::cluster::tag(to));
        let Some(node) = node.filter(|node| self.nodes[*node].id() == to) else { return };
        let placement = self.placement(node);
        let input = |message| Input::Peer { from: sender, message };
        match &message {
            PeerMessage::Raft { group, .. }
            | PeerMessage::Snapshot { group, .. }
            | PeerMessage::NoRoom { group }
            | PeerMessage::Leader { group, .. }
            | PeerMessage::Erased { group, .. } => {
                self.input(node, placement.shard(*group).0, input(message));
            }
            PeerMessage::Pulse(pulse) => {
                for shard in pulse.receivers(placement) {
                    self.input(node, shard.0, input(message.clone()));
                }
            }
            PeerMessage::Clock(_) | PeerMessage::LinkReport { .. } => {
                for shard in 0..placement.shards() {
                    self.input(node, shard, input(message.clone()));
                }
            }
        }
    }

    fn link(&mut self, to: usize, node: NodeId, up: bool) {
        for shard in 0..self.nodes[to].shards {
            self.input(to, shard, Input::Link { node, is_connected: up });
        }
    }

    fn tick(&mut self, node: usize, shard: u32, life: u32) {
        if self.nodes[node].life != life || !self.nodes[node].is_up() {
            return;
        }
        let stands = self.nodes[node].stands_until(shard);
        if self.now() < stands {
            return self.queue.plan(stands, Event::Tick { node, shard, life });
        }
        self.input(node, shard, Input::Tick);
        let busy = self.nodes[node].running(shard).is_some_and(|running| running.shard.busy());
        let gap = if busy { self.options.busy_tick } else { TICK };
        let at = self.now() + self.nodes[node].clock.lasts(gap);
        self.queue.plan(at, Event::Tick { node, shard, life });
    }

    /// Runs one turn of a shard: its inputs, one `settle`, and the effects.
    fn turn(&mut self, node: usize, shard: u32, life: u32) {
        let at = self.now();
        let stands = self.nodes[node].stands_until(shard);
        if self.nodes[node].life != life || !self.nodes[node].is_up() {
            return;
        }
        if at < stands {
            return self.queue.plan(stands, Event::Turn { node, shard, life });
        }
        let now: Now = self.nodes[node].clock.now(at);
        let mut effects = std::mem::take(&mut self.effects);
        let running = self.nodes[node].running(shard).expect("it lives");
        running.turn_planned = false;
        for _ in 0..INPUTS_PER_TURN {
            let Some(input) = running.inbox.pop_front() else { break };
            if matches!(input, Input::Tick) {
                running.ticked_at = now.monotonic;
            }
            running.shard.step(input, now);
        }
        running.shard.settle(now, &mut effects);
        if running.shard.has_news() {
            running.shard.take_leader_changes(|_, _| {});
            running.summary = running.shard.list_summary();
        }
        running.turns += 1;
        running.free_at = at + 5 + self.turns.below(60);
        let goes_on = running.shard.has_work() || !running.inbox.is_empty();
        let mut sinks = std::mem::take(&mut self.sinks);
        let Sinks { ops, replies, tails, messages } = &mut sinks;
        perform(&mut effects, &mut Ops(ops), &mut Answers(replies, tails), &mut Wires(messages));
        self.effects = effects;
        self.check_budget(node, shard);
        self.note_splits(node, shard);
        self.note_dropped_groups(node, shard);
        self.check_erased_entries(node, shard);
        self.count_upkeep(node, shard);
        self.note_damaged_table(node, shard);
        for op in sinks.ops.drain(..) {
            self.submit(node, shard, op);
        }
        for (ticket, reply) in sinks.replies.drain(..) {
            self.reply(node, ticket, reply);
        }
        for (tail, message) in sinks.tails.drain(..) {
            self.tail(node, tail, message);
        }
        for (to, message) in sinks.messages.drain(..) {
            self.send(node, to, message);
        }
        self.sinks = sinks;
        if goes_on {
            self.plan_turn(node, shard, 1);
        }
    }

    fn submit(&mut self, node: usize, shard: u32, op: DiskOp) {
        let Some(op) = self.ask_archive(node, shard, op) else { return };
        let now = self.now();
        let life = self.nodes[node].life;
        if let DiskOp::LogWrite(write) = &op {
            self.digest.add(write.batch.0);
            self.digest.add(crc(write.buffer.as_slice()));
            let log_id = self.nodes[node].log_id;
            let identity = LogIdentity { log_id, shard: ShardId(shard) };
            observe::may_be_written(&mut self.checker, identity, write);
        }
        if let Some((op, micros)) = self.nodes[node].disks[shard as usize].submit(op) {
            self.queue.plan(now + micros, Event::Disk { node, shard, life, op });
        }
    }

    fn disk(&mut self, node: usize, shard: u32, life: u32, op: OpNumber) {
        if self.nodes[node].life != life || !self.nodes[node].is_up() {
            return;
        }
        let now = self.now();
        let (id, log_id) = (self.nodes[node].id(), self.nodes[node].log_id);
        let disk = &mut self.nodes[node].disks[shard as usize];
        if disk.health.stuck {
            return self.queue.plan(now + 5 * MILLI, Event::Disk { node, shard, life, op });
        }
        let identity = LogIdentity { log_id, shard: ShardId(shard) };
        let durable = disk.log_write(op).map(|write| Durable::read(identity, write));
        match disk.finish(op, &mut self.counters) {
            Finished::Forgotten => {}
            Finished::Fatal => self.end(node, End::Kill, Some(200 * MILLI)),
            Finished::Done(completion) => {
                if let (Some(durable), Completion::LogDurable { .. }) = (durable, &completion) {
                    durable.tell(&mut self.checker, id);
                }
                if let Completion::FilePublished { .. } = &completion {
                    self.counters.reach(Reached::Checkpoint);
                }
                self.input(node, shard, Input::Disk(completion));
            }
        }
    }

    fn send(&mut self, node: usize, to: NodeId, message: PeerMessage) {
        let now = self.now();
        let sender = self.nodes[node].id();
        let life = self.nodes[node].life;
        assert_ne!(sender, to, "a node does not write to itself");
        if let PeerMessage::Raft { group, message } = &message {
            observe::said(&mut self.checker, group.0, message, &mut self.counters);
            self.check_vote_against_summary(node, *group, message);
        }
        let lane = match &message {
            PeerMessage::Raft { .. }
            | PeerMessage::Pulse(_)
            | PeerMessage::Clock(_)
            | PeerMessage::LinkReport { .. }
            | PeerMessage::NoRoom { .. }
            | PeerMessage::Leader { .. }
            | PeerMessage::Erased { .. } => Lane::Log,
            PeerMessage::Snapshot { group, step } => {
                self.checker.hands_state(*group, (sender, life), step);
                observe::stepped(step, &mut self.counters);
                Lane::Bulk
            }
        };
        let Some(place) = self.place_of(shard::cluster::tag(to)) else { return };
        self.spring(node, place, &message);
        if let PeerMessage::Raft { message, .. } = &message
            && let Body::Append { entries, .. } = &message.body
        {
            self.entry_bytes[place] += entries.iter().map(Entry::bytes).sum::<usize>() as u64;
        }
        let departure = self.network.departure((node, place), lane, || message.bytes(), now);
        let Some(departure) = departure else { return };
        let times = self.network.send((node, place), lane, departure, &mut self.counters);
        if let Some(stage) = &mut self.stage {
            stage.meter.count(&message, self.nodes[place].is_up());
            // In a scene a pulse waits for the receiver's next turn, a tick at most, as if the
            // network had delayed it. Events and turns of their own would take most of the time of
            // a run.
            if let (PeerMessage::Pulse(pulse), [Some(at), _]) = (&message, times)
                && at <= now + TICK
            {
                for shard in pulse.receivers(self.placement(place)) {
                    let Some(running) = self.nodes[place].running(shard.0) else { break };
                    running.inbox.push_back(Input::Peer { from: sender, message: message.clone() });
                }
                return;
            }
        }
        let deliver = |message| Event::Deliver { from: node, life, sender, to, message };
        match times {
            [Some(at), Some(again)] => {
                self.queue.plan(at, deliver(message.clone()));
                self.queue.plan(again, deliver(message));
            }
            [Some(at), None] => self.queue.plan(at, deliver(message)),
            [None, _] => {}
        }
    }

    fn print(&self, event: &Event) {
        let text = format!("{event:?}");
        let text: String = text.chars().take(400).collect();
        crate::base::output::say(&format!("{} {text}", self.now()));
    }
}

fn crc(bytes: &[u8]) -> u64 {
    // The digest covers only the checksums in the batch's header, which cover the rest.
    bytes.first_chunk::<80>().map_or(0, |head| Digest::of(&head[64..80]))
}

fn first_members(options: &Options, founders: &[NodeId]) -> Vec<Arc<Membership>> {
    let tags: Vec<NameTag> = founders.iter().map(|id| shard::cluster::tag(*id)).collect();
    let id = |wanted: &NameTag| {
        let found = founders.iter().copied().find(|id| shard::cluster::tag(*id) == *wanted);
        found.expect("a founder")
    };
    let members = (0..options.groups).map(|group| {
        let chosen = replicas(GroupId(group), &tags, options.factor);
        Arc::new(Membership::new(chosen.iter().map(id).collect(), Vec::new()))
    });
    members.collect()
}

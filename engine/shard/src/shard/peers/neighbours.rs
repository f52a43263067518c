//! Other nodes: their messages, whether they are alive, and what that means for leaders.
//!
//! A group with nothing to do goes quiet: its nodes count no ticks and send no heartbeats. Instead
//! each shard sends a pulse, one message for all its groups. When the pulses of a shard stop, the
//! groups that it leads are woken to elect another leader. When they return, the groups led here
//! with a member there are woken to bring it up to date. Groups without a leader then hold an
//! election at once, without the backoff of earlier failed ones. `pulse_pace` says which nodes get
//! every pulse.

use std::collections::BTreeMap;

use model::cluster::{MemberId, NameTag};
use model::command::Decoder;
use model::ids::{Duration, GroupId, Instant, Micros, Now, Placement, ShardId};
use model::limits::NEIGHBOUR_RETENTION;
use raft::{Body, Content, Message, NodeId, Role};

use crate::cluster::admission::DeclineReason;
use crate::cluster::clocks::{CLOCK_INTERVAL, ClockSample};
use crate::cluster::connectivity::SETTLING_TIME;
pub use crate::cluster::peer::NeighbourStatus;
use crate::cluster::peer::{PeerMessage, Pulse};
use crate::cluster::pulse_pace::PulsePace;
use crate::cluster::vitals::{ReceivedVitals, Vitals};
use crate::shard::groups::moves::MoveReason;
use crate::shard::jobs::Notice;
use crate::shard::peers::full_members::FullMembers;
use crate::shard::peers::partitions::Partitions;
use crate::shard::{GroupSlot, Shard};

/// Records that may wait for the log's disk before append messages are dropped, in segments.
const LOG_BACKLOG_SEGMENTS: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    nodes: BTreeMap<NodeId, Neighbour>,
    /// The number of groups that the cluster was founded with.
    founding_groups: u32,
    /// When the next tick, the next pulse, and the next check of leaders and members are due.
    pub(crate) tick_at: Instant,
    pub(crate) pulse_at: Instant,
    pub(crate) order_at: Instant,
    /// How many checks of leaders and members there were.
    pub(crate) looks: u64,
    /// Whether this shard gets too little CPU.
    pub(crate) is_slow: bool,
    /// No shard of another node counts as silent until then.
    all_heard_until: Instant,
    /// What the last pulse of this shard said.
    said: Option<Pulse>,
    pub(crate) partitions: Partitions,
    pub(crate) full: FullMembers,
}

#[derive(Debug, Default)]
struct Neighbour {
    linked: bool,
    /// When it was last connected, or last sent a pulse.
    seen: Instant,
    /// The number of its shards; 0 before its first pulse.
    shards: usize,
    /// Those of its shards whose pulses [this shard gets](Pulse::receivers).
    watched: BTreeMap<usize, WatchedShard>,
    /// When the last of its shards came back.
    since: Instant,
    intent: u64,
    vitals: Option<ReceivedVitals>,
    /// The version of the operators' targets under which it gave up a group that they want it to
    /// lead.
    resigned_under: Option<u64>,
    clock: Option<ClockSample>,
    /// When it next gets this node's clock.
    clock_due_at: Instant,
    /// How often it gets this shard's pulse.
    pace: PulsePace,
}

#[derive(Debug, Default)]
struct WatchedShard {
    /// Until when it counts as heard without another pulse; `None` if its pulses have stopped.
    heard_until: Option<Instant>,
    ready: bool,
    draining: bool,
}

impl Neighbour {
    /// Whether it is connected and the pulses of all watched shards arrive.
    fn is_alive(&self) -> bool {
        self.linked && 0 < self.shards && self.watched.values().all(|it| it.heard_until.is_some())
    }

    /// Whether it is connected and the pulses of one watched shard arrive.
    fn is_heard(&self, shard: usize) -> bool {
        self.linked && self.watched.get(&shard).is_some_and(|it| it.heard_until.is_some())
    }

    /// Whether all watched shards report that they are ready.
    fn is_ready(&self) -> bool {
        self.watched.values().all(|shard| shard.ready)
    }

    /// Whether a watched shard reports that it accepts no leaderships.
    fn is_draining(&self) -> bool {
        self.watched.values().any(|shard| shard.draining)
    }
}

/// The shard that has a group on a node with so many shards.
fn shard_there(group: GroupId, founding_groups: u32, shards: usize) -> usize {
    (group.0 % founding_groups) as usize % shards
}

impl Neighbours {
    pub(crate) fn new(placement: Placement) -> Neighbours {
        Neighbours { founding_groups: placement.groups(), ..Neighbours::default() }
    }

    /// Whether a node is connected and the pulses of its shard for a group arrive.
    pub(crate) fn is_alive(&self, node: NodeId, group: GroupId) -> bool {
        self.nodes.get(&node).is_some_and(|neighbour| {
            let shards = neighbour.shards;
            0 < shards && neighbour.is_heard(shard_there(group, self.founding_groups, shards))
        })
    }

    /// When a node was last connected, or last sent a pulse.
    pub(crate) fn seen_at(&self, node: NodeId) -> Option<Instant> {
        self.nodes.get(&node).map(|neighbour| neighbour.seen)
    }

    pub(crate) fn is_ready(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(Neighbour::is_ready)
    }

    /// Whether a node of this name is connected and the pulses of its first shard arrive. All
    /// shards of all nodes get these, so they agree unless a link is broken.
    pub(crate) fn hears(&self, name: NameTag) -> bool {
        self.named(name).any(|it| it.is_heard(0))
    }

    /// Whether a live node of this name is ready, but accepts no leaderships.
    pub(crate) fn declines_leading(&self, name: NameTag) -> bool {
        self.named(name).any(|it| it.is_alive() && it.is_ready() && it.is_draining())
    }

    /// Whether a live node of this name accepts leaderships.
    pub(crate) fn accepts_leading(&self, name: NameTag) -> bool {
        self.named(name).any(|it| it.is_alive() && !it.is_draining())
    }

    fn named(&self, name: NameTag) -> impl Iterator<Item = &Neighbour> {
        let id = |incarnation| NodeId(MemberId::new(name, incarnation).0);
        self.nodes.range(id(0)..=id(u32::MAX)).map(|(_, neighbour)| neighbour)
    }

    /// The present wall-clock time of a node that is connected, by the time that it last sent.
    pub(crate) fn clock(&self, node: NodeId, monotonic: Instant) -> Option<Micros> {
        let neighbour = self.nodes.get(&node).filter(|neighbour| neighbour.linked)?;
        Some(neighbour.clock?.time_at(monotonic))
    }

    pub(super) fn clock_of_name(&self, name: NameTag) -> Option<ClockSample> {
        self.named(name).filter(|it| it.linked).find_map(|it| it.clock)
    }

    /// The nodes that get this node's clock now. One that has just connected gets it with each
    /// pulse: it should know before it can lead, and the first messages may be dropped.
    pub(super) fn take_clock_receivers(&mut self, now: Instant) -> impl Iterator<Item = NodeId> {
        let is_due = move |it: &Neighbour| {
            it.linked && (it.clock_due_at <= now || now.since(it.since) < CLOCK_INTERVAL)
        };
        self.nodes.iter_mut().filter(move |(_, it)| is_due(it)).map(move |(node, neighbour)| {
            neighbour.clock_due_at = now + CLOCK_INTERVAL;
            *node
        })
    }

    pub(crate) fn linked(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().filter(|(_, neighbour)| neighbour.linked).map(|(node, _)| *node)
    }

    /// The last vitals of the live nodes.
    pub(super) fn vitals(&self) -> impl Iterator<Item = (NodeId, ReceivedVitals)> {
        let living = self.nodes.iter().filter(|(_, neighbour)| neighbour.is_alive());
        living.filter_map(|(node, neighbour)| Some((*node, neighbour.vitals?)))
    }

    pub(crate) fn statuses(&self) -> Vec<NeighbourStatus> {
        let status = |(node, neighbour): (&NodeId, &Neighbour)| NeighbourStatus {
            node: *node,
            alive: neighbour.is_alive(),
            ready: neighbour.is_ready(),
            intent: neighbour.intent,
            draining: self.is_draining(neighbour),
        };
        self.nodes.iter().map(status).collect()
    }

    /// Whether a node is alive and accepts leaderships.
    pub(crate) fn can_lead(&self, node: NodeId, group: model::ids::GroupId) -> bool {
        let draining = self.nodes.get(&node).is_some_and(|neighbour| self.is_draining(neighbour));
        self.is_alive(node, group) && !draining
    }

    /// Whether a node can lead a group for which operators prefer it, in this version of their
    /// targets. Its pulse does not say why it accepts no leaderships. But a node that is only slow
    /// keeps such a group, so a node that has given one up has a graver reason.
    pub(crate) fn can_lead_on_order(&self, node: NodeId, group: GroupId, intent: u64) -> bool {
        let is_able = |it: &Neighbour| it.is_ready() && it.resigned_under != Some(intent);
        self.is_alive(node, group) && self.nodes.get(&node).is_some_and(is_able)
    }

    /// Notes that a node gives up a group for which this version of the targets prefers it.
    pub(crate) fn note_resignation(&mut self, node: NodeId, intent: u64) {
        if let Some(neighbour) = self.nodes.get_mut(&node) {
            // With older targets, the node may not know that it is preferred.
            neighbour.resigned_under = Some(intent.min(neighbour.intent));
        }
    }

    /// Whether at least half of the other live nodes report that they accept no leaderships. Then
    /// this node is slow because of the load, and the others are no better.
    pub(crate) fn are_slow(&self) -> bool {
        let living = || self.nodes.values().filter(|neighbour| neighbour.is_alive());
        let draining = living().filter(|neighbour| neighbour.is_draining()).count();
        0 < draining && living().count() <= 2 * draining
    }

    /// Whether a node accepts no leaderships. If all nodes are slow, one that is ready accepts as
    /// many as any other.
    fn is_draining(&self, neighbour: &Neighbour) -> bool {
        neighbour.is_draining() && !(self.is_slow && neighbour.is_ready() && self.are_slow())
    }

    /// The newest version of the operators' targets that a connected node has.
    pub(crate) fn intent_known(&self) -> u64 {
        let linked = self.nodes.values().filter(|neighbour| neighbour.linked);
        linked.map(|neighbour| neighbour.intent).max().unwrap_or(0)
    }

    /// In how many rounds a node that does not need every pulse gets one.
    pub(crate) fn slow_rounds(&self, spare_pulses: usize) -> u8 {
        u8::try_from(self.nodes.len().div_ceil(spare_pulses)).unwrap_or(u8::MAX)
    }

    /// Has the next tick check leaders and members.
    pub(crate) fn order_soon(&mut self) {
        self.order_at = Instant::ZERO;
    }

    /// Whether a node has been alive for long enough to be given leaderships.
    pub(crate) fn is_settled(&self, node: NodeId, now: Instant) -> bool {
        let neighbour = self.nodes.get(&node);
        neighbour.is_some_and(|n| n.linked && SETTLING_TIME <= now.since(n.since))
    }
}

impl Shard {
    /// Handles a message from another node.
    pub(crate) fn peer(&mut self, from: NodeId, message: PeerMessage, now: Now) {
        match message {
            PeerMessage::Raft { group, message } => {
                let Some(slot) = self.slot_of_named(group) else { return };
                self.neighbours.full.first_message_at.get_or_insert(now.monotonic);
                self.report_no_room(slot, &message);
                if message.from != from {
                    return;
                }
                if let Err(reason) = self.admit_message(slot, &message, now) {
                    self.health.declined = Some((reason, now.monotonic));
                    return self.commit_before_declined(slot, &message);
                }
                if !is_readable(&message) {
                    return;
                }
                if self.machine.splits.exists(group) {
                    if matches!(message.body, Body::VoteRequest { transferred: true, .. }) {
                        self.note_transfer(slot, from, now);
                        if self.groups[slot].node.status().term <= message.term {
                            self.health.record(from).note_offer(slot, now.monotonic);
                        }
                    } else if matches!(message.body, Body::TimeoutNow) {
                        self.note_transfer(slot, self.options.cluster.own, now);
                    }
                    self.raft_message(slot, message);
                } else {
                    self.message_before_split(slot, message);
                }
            }
            PeerMessage::Pulse(pulse) => self.pulse(from, pulse, now),
            PeerMessage::Clock(wall) => {
                let sample = ClockSample { wall, received_at: now.monotonic };
                self.nodes_entry(from, now).clock = Some(sample);
            }
            PeerMessage::LinkReport { unheard } => self.link_report(from, unheard, now),
            PeerMessage::Leader { group, leader } => self.note_leader(group, leader, now),
            PeerMessage::NoRoom { .. } => {
                self.neighbours.full.nodes.entry(from).or_default().reported_at = now.monotonic;
            }
            PeerMessage::Erased { group, index } => {
                self.machine.unerased.note_report(from, group, index);
            }
            PeerMessage::Snapshot { group, step } => {
                if let Some(slot) = self.slot_of_named(group) {
                    self.snapshot_step(from, slot, step, now);
                }
            }
        }
    }

    /// Checks that the disk and the log's queue have room for a message's entries.
    fn admit_message(
        &self,
        slot: GroupSlot,
        message: &Message,
        now: Now,
    ) -> Result<(), DeclineReason> {
        let Body::Append { entries, committed, .. } = &message.body else { return Ok(()) };
        let Some(last) = entries.last() else { return Ok(()) };
        self.check_disk_room(slot, last.index <= *committed, now)?;
        if self.wal.backlog_bytes() as u64 >= LOG_BACKLOG_SEGMENTS * self.options.segment_bytes {
            return Err(DeclineReason::LogBehind);
        }
        Ok(())
    }

    pub(crate) fn raft_message(&mut self, slot: GroupSlot, message: Message) {
        let leader_committed = match &message.body {
            Body::Append { committed, .. } => Some(*committed),
            _ => None,
        };
        let (from, term) = (message.from, message.term);
        let group = &mut self.groups[slot];
        if group.needs_snapshot_for(&message.body) {
            return self.request_snapshot(slot, from);
        }
        // As a leader, it would have to apply entries.
        let elects = matches!(
            message.body,
            Body::PreVoteReply { granted: true }
                | Body::VoteReply { granted: true }
                | Body::TimeoutNow
        );
        if elects && group.replica.has_early_changes() {
            return;
        }
        group.node.step(message);
        let status = group.node.status();
        if let Some(committed) = leader_committed
            && status.term == term
            && status.leader == Some(from)
        {
            group.caught_up = committed <= status.committed;
        }
        self.wake(slot);
    }

    fn pulse(&mut self, from: NodeId, pulse: Pulse, now: Now) {
        let shards = pulse.shards as usize;
        let (own, placement) = (self.options.shard, self.options.placement);
        if pulse.shards <= pulse.shard.0 || placement.groups() < pulse.shards {
            return;
        }
        let timeout =
            self.options.cluster.timing.election_timeout() * u64::from(pulse.rounds.max(1));
        let until = now.monotonic + timeout;
        self.neighbours.all_heard_until = self.neighbours.all_heard_until.min(until);
        let neighbour = self.nodes_entry(from, now);
        if std::mem::replace(&mut neighbour.shards, shards) != shards {
            let receivers = |shard| Pulse { shard: ShardId(shard), ..pulse }.receivers(placement);
            let watched = (0..pulse.shards).filter(|shard| receivers(*shard).contains(&own));
            neighbour.watched = watched.map(|it| (it as usize, WatchedShard::default())).collect();
        }
        let Some(sender) = neighbour.watched.get_mut(&(pulse.shard.0 as usize)) else { return };
        sender.ready = pulse.ready;
        sender.draining = pulse.draining;
        let was_silent = sender.heard_until.replace(until).is_none();
        neighbour.seen = now.monotonic;
        neighbour.intent = pulse.intent;
        neighbour.vitals = pulse.vitals.map(|vitals| ReceivedVitals { vitals, at: now.monotonic });
        let has_room = neighbour.is_ready();
        if was_silent {
            // It has probably missed the pulses of this shard too.
            neighbour.pace.hurry();
            neighbour.since = now.monotonic;
            neighbour.resigned_under = None;
            self.returned(from, pulse.shard, shards);
        }
        if pulse.draining {
            self.health.record(from).require_trial();
        }
        if has_room {
            self.neighbours.full.nodes.remove(&from);
        }
    }

    fn nodes_entry(&mut self, node: NodeId, now: Now) -> &mut Neighbour {
        let fresh =
            || Neighbour { seen: now.monotonic, since: now.monotonic, ..Neighbour::default() };
        self.neighbours.nodes.entry(node).or_insert_with(fresh)
    }

    /// Handles a new connection from a node, or the loss of the last one.
    pub(crate) fn link(&mut self, node: NodeId, is_connected: bool, now: Now) {
        if node == self.options.cluster.own {
            return;
        }
        let neighbour = self.nodes_entry(node, now);
        let was_alive = neighbour.is_alive();
        let silence =
            if neighbour.linked { now.monotonic.since(neighbour.seen) } else { Duration::ZERO };
        (neighbour.linked, neighbour.seen) = (is_connected, now.monotonic);
        // The connection to it may come later than the one from it, and pulses are dropped until
        // then.
        neighbour.pace.hurry();
        if !is_connected {
            self.turn.notices.push_back(Notice::LinkLost(node));
            self.neighbours.full.nodes.remove(&node);
            self.health.record(node).note_disconnect(was_alive, silence, now.monotonic);
            let neighbour = self.nodes_entry(node, now);
            neighbour.clock = None;
            let (shards, watched) = (neighbour.shards, neighbour.watched.iter_mut());
            let silenced: Vec<usize> =
                watched.filter_map(|(shard, it)| it.heard_until.take().map(|_| *shard)).collect();
            for shard in silenced {
                self.fell_silent(node, shard, shards);
            }
        }
    }

    /// Handles the return of another node's shard. Leaders send it the entries that it may have
    /// missed. A group that had no leader for lack of live voters may now elect one.
    fn returned(&mut self, node: NodeId, shard: ShardId, shards: usize) {
        for slot in self.active_groups.involved.to_vec() {
            let group = &self.groups[slot];
            let theirs =
                shard_there(group.id, self.options.placement.groups(), shards) == shard.0 as usize;
            if theirs && group.is_leader_silent {
                self.wake(slot);
                continue;
            }
            if !theirs || !group.node.membership().is_member(node) {
                continue;
            }
            let status = group.node.status();
            if status.role == Role::Leader {
                self.groups[slot].node.wake();
            } else if status.leader.is_none() && self.makes_enough(slot, node) {
                self.groups[slot].node.peer_is_back();
            } else {
                continue;
            }
            self.wake(slot);
        }
    }

    /// Whether a majority of a group's voters is alive only with this one. If there is a majority
    /// without it, only a pulse of its was late. That may happen again and again, so elections keep
    /// their backoff then.
    fn makes_enough(&self, slot: GroupSlot, node: NodeId) -> bool {
        let (members, own) = (self.groups[slot].node.membership(), self.options.cluster.own);
        [&members.voters, &members.outgoing].into_iter().any(|voters| {
            let is_alive = |id: &&NodeId| **id == own || self.is_alive(**id, slot);
            let others = voters.iter().filter(|id| **id != node).filter(is_alive).count();
            let needed = voters.len() / 2 + 1;
            voters.contains(&node) && others + 1 == needed
        })
    }

    /// Handles the silence of another node's shard: the groups that it leads need another leader.
    fn fell_silent(&mut self, node: NodeId, shard: usize, shards: usize) {
        for slot in self.active_groups.involved.to_vec() {
            let group = &mut self.groups[slot];
            if shard_there(group.id, self.options.placement.groups(), shards) != shard {
                continue;
            }
            let status = group.node.status();
            if status.leader == Some(node) {
                group.node.suspect_leader();
                self.health.moves.record(MoveReason::LeaderSilent, Some(node));
            } else if status.role == Role::Leader && group.node.membership().is_member(node) {
                group.node.wake();
            } else {
                continue;
            }
            self.wake(slot);
        }
    }

    /// Wakes groups that are quiet but should not be. Groups that are quiet when a neighbour falls
    /// silent or returns are woken at that moment. But the permission to go quiet may arrive after
    /// its sender has fallen silent. And a leader may go quiet without a follower that it lost
    /// sight of, though that follower's pulses never stopped.
    pub(crate) fn look_at_quiet(&mut self) {
        for slot in self.active_groups.involved.to_vec() {
            let group = &self.groups[slot];
            if !group.node.is_quiet() {
                continue;
            }
            let status = group.node.status();
            let is_alive = |node: NodeId| self.neighbours.is_alive(node, group.id);
            if status.role == Role::Leader {
                // Also if an active follower is gone: the leader may have lost its quorum.
                if group.node.progress().any(|peer| peer.active != is_alive(peer.id)) {
                    self.groups[slot].node.wake();
                    self.wake(slot);
                }
            } else if !status.leader.is_some_and(is_alive) {
                self.groups[slot].node.suspect_leader();
                self.wake(slot);
            }
        }
    }

    /// Removes nodes that have been gone for long and are members of no group here.
    pub(crate) fn forget_neighbours(&mut self, now: Now) {
        let groups = &self.groups;
        let belongs = |node| groups.iter().any(|group| group.node.membership().is_member(node));
        self.neighbours.nodes.retain(|node, neighbour| {
            let gone = now.monotonic.since(neighbour.seen);
            neighbour.linked || gone < NEIGHBOUR_RETENTION || belongs(*node)
        });
        self.health.records.retain(|node, _| self.neighbours.nodes.contains_key(node));
    }

    /// Sends every pulse for a while to the nodes that need it for these groups: a leader and its
    /// members need each other's, and so do all members of a group without a leader.
    pub(crate) fn hurry_pulses(&mut self, slots: Vec<GroupSlot>) {
        if self.neighbours.slow_rounds(self.options.cluster.timing.spare_pulses) <= 1 {
            return;
        }
        let own = self.options.cluster.own;
        let mut hurry = |node: NodeId| {
            if let Some(neighbour) = self.neighbours.nodes.get_mut(&node) {
                neighbour.pace.hurry();
            }
        };
        for slot in slots {
            let node = &self.groups[slot].node;
            match node.status().leader {
                Some(leader) if leader != own => hurry(leader),
                None if node.is_outside() => {}
                Some(_) | None => node.membership().members().for_each(&mut hurry),
            }
        }
    }

    pub(crate) fn send_pulses(&mut self, now: Now) {
        // A group ticks for several rounds after its leader or its members have changed. So the
        // pace is right before the group goes quiet and depends on it.
        self.hurry_pulses(self.active_groups.ticking.to_vec());
        self.send_clock(now);
        let pulse = Pulse {
            shard: self.options.shard,
            shards: self.options.placement.shards(),
            intent: self.targets.seq,
            ready: self.is_ready(),
            draining: self.is_draining() || self.stalls.is_slow(),
            rounds: 1,
            vitals: None,
        };
        let vitals = self.vitals(now);
        let is_news = self.neighbours.said.replace(pulse) != Some(pulse);
        let slow_rounds = self.neighbours.slow_rounds(self.options.cluster.timing.spare_pulses);
        for (node, neighbour) in self.neighbours.nodes.iter_mut().filter(|(_, it)| it.linked) {
            if let Some(rounds) = neighbour.pace.next_round(slow_rounds, is_news) {
                let echo = neighbour.vitals.map(|it| it.echo(now.monotonic));
                let vitals = Some(Vitals { echo, ..vitals });
                self.turn
                    .sends
                    .push((*node, PeerMessage::Pulse(Pulse { rounds, vitals, ..pulse })));
            }
        }
    }

    pub(crate) fn look_for_silence(&mut self, now: Now) {
        if now.monotonic <= self.neighbours.all_heard_until {
            return;
        }
        let (mut silenced, mut earliest) = (Vec::new(), Instant::NEVER);
        for (node, neighbour) in &mut self.neighbours.nodes {
            for (shard, WatchedShard { heard_until, .. }) in &mut neighbour.watched {
                if heard_until.take_if(|until| *until < now.monotonic).is_some() {
                    silenced.push((*node, *shard, neighbour.shards));
                }
                earliest = earliest.min(heard_until.unwrap_or(Instant::NEVER));
            }
        }
        self.neighbours.all_heard_until = earliest;
        for (node, shard, shards) in silenced {
            // To a shard that stalls, all other nodes seem to fall silent.
            if !self.stalls.is_slow() {
                self.health.record(node).note_silence(now.monotonic);
            }
            self.fell_silent(node, shard, shards);
        }
    }

    /// Whether a node is connected and the pulses of its shard for a group arrive.
    pub(crate) fn is_alive(&self, node: NodeId, slot: GroupSlot) -> bool {
        self.neighbours.is_alive(node, self.groups[slot].id)
    }
}

/// Whether this version can decode every command in a message: another version may have encoded
/// them.
fn is_readable(message: &Message) -> bool {
    let Body::Append { entries, .. } = &message.body else { return true };
    entries.iter().all(|entry| match &entry.content {
        Content::Command(payload) => Decoder::check(payload).is_ok(),
        Content::NoOp | Content::Membership(_) => true,
        Content::Stored { .. } => false,
    })
}

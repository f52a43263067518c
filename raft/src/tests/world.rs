//! A group with random events. Which ones, how often, and on which nodes is drawn from a seed.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cluster::Cluster;
use super::dice::{Dice, Reached};
use super::{ELECTION_TICKS, HEARTBEAT_TICKS, config, ids, print, voters};
use crate::membership::Membership;
use crate::message::{Body, Content, Index, NodeId};
use crate::node::{Config, Node, Restored};
use crate::status::{Role, Status};

/// The most entries that wait for a quorum.
const WAITING_MAX: u64 = 64;
/// Messages beyond this number are lost.
const MESSAGES_MAX: usize = 300;
const STREAMS_MAX: usize = 6;
/// How often an operation is redrawn if no node is eligible, before the step is skipped.
const DRAWS_MAX: usize = 8;

/// What can happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Act {
    Deliver,
    Tick,
    TakeReady,
    ReachDisk,
    Report,
    Propose,
    Read,
    Checkpoint,
    Compact,
    Stream,
    Campaign,
    Suspect,
    StepDown,
    Transfer,
    Change,
    Wake,
    Offer,
    CutOrHeal,
    Crash,
    Restart,
    RestartInDoubt,
    LoseForEver,
}

/// What happens to messages on a link.
#[derive(Debug, Clone, Copy)]
enum Link {
    Open,
    Cut,
    Held,
}

impl Act {
    /// Whether it prevents progress.
    fn is_fault(self) -> bool {
        matches!(
            self,
            Act::Campaign
                | Act::Suspect
                | Act::StepDown
                | Act::CutOrHeal
                | Act::Crash
                | Act::RestartInDoubt
                | Act::LoseForEver
        )
    }
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) dice: Dice,
    pub(super) cluster: Cluster,
    pub(super) ids: Vec<NodeId>,
    /// The relative frequency of each operation in this run.
    weights: Vec<(Act, usize)>,
    /// The percentage of messages that are lost, and of those that are duplicated.
    loss: usize,
    doubling: usize,
    /// The node whose disk takes twenty times as long.
    slow: Option<NodeId>,
    /// Links that lose everything, in one direction each.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Links that delay everything for a while.
    held: BTreeSet<(NodeId, NodeId)>,
    /// Steps until the faults change.
    weather_steps: usize,
    changes: bool,
    loses: bool,
    doubts: bool,
    /// Operations that occur more often than usual.
    often: &'static [(Act, usize)],
    /// Nodes that never return.
    pub(super) gone: BTreeSet<NodeId>,
    /// The rejoining node. No other fault occurs until its requests have been answered.
    tail_uncertain: Option<NodeId>,
    /// The node that lost acknowledged entries, until it has them again.
    pub(super) lacking: Option<NodeId>,
    /// The fewest voters that a change leaves.
    voters_min: usize,
    /// Whether all clocks tick together.
    clocks_agree: bool,
    pub(super) quiet_ticks: u32,
    proposed: u32,
    reached: Reached,
    /// Whether all events are printed.
    pub(super) traced: bool,
}

impl World {
    pub(super) fn new(seed: u64) -> World {
        World::with(seed, &[], |_| {})
    }

    /// With another configuration for every node.
    pub(super) fn with(
        seed: u64,
        often: &'static [(Act, usize)],
        adjust: impl Fn(&mut Config),
    ) -> World {
        let mut dice = Dice::new(seed);
        let count = dice.one_of(&[1, 2, 3, 3, 3, 4, 5, 5]);
        let changes = dice.percent(50);
        let loses = changes && 3 <= count && dice.percent(40);
        let doubts = dice.percent(30);
        let clocks_agree = dice.percent(20);
        let quiet_ticks = dice.one_of(&[0, 0, 5, 20]);
        let (append_bytes_max, inflight_max) =
            (dice.one_of(&[1, 200, 1 << 20]), dice.one_of(&[1, 2, 16]));
        let election_ticks = dice.one_of(&[6, 6, ELECTION_TICKS]);
        let heartbeat_ticks = dice.one_of(&[1, HEARTBEAT_TICKS]);
        let spare = if changes { 3 } else { 0 };
        let ids = ids(1..=count + spare);
        let mut world = World {
            cluster: Cluster::default(),
            weights: Vec::new(),
            loss: 0,
            doubling: 0,
            slow: None,
            cut: BTreeSet::new(),
            held: BTreeSet::new(),
            weather_steps: 0,
            changes,
            loses,
            doubts,
            often,
            gone: BTreeSet::new(),
            tail_uncertain: None,
            lacking: None,
            voters_min: if loses { 3 } else { 1 },
            clocks_agree,
            quiet_ticks,
            proposed: 0,
            reached: Reached::default(),
            traced: false,
            dice,
            ids,
        };
        for id in world.ids.clone() {
            let mut config = Config {
                election_ticks,
                heartbeat_ticks,
                quiet_ticks,
                seed,
                inflight_max,
                append_bytes_max,
                ..config(id.0)
            };
            adjust(&mut config);
            let members =
                if id.0 <= count { voters(count) } else { Arc::new(Membership::default()) };
            world.cluster.add(config, Restored::fresh(members));
        }
        world
    }

    pub(super) fn reached(&self) -> Reached {
        let mut reached = self.reached.clone();
        let oracle = &self.cluster.oracle;
        reached.count("entries committed", usize::try_from(oracle.committed().0).expect("few"));
        reached.count("terms led", oracle.terms_led());
        reached.count("reads answered", oracle.reached.reads);
        reached.count("failed reads", oracle.reached.failed_reads);
        reached.count("memberships committed", oracle.reached.memberships);
        reached
    }

    /// Draws new frequencies now and then.
    fn change_weather(&mut self) {
        if let Some(left) = self.weather_steps.checked_sub(1) {
            self.weather_steps = left;
            return;
        }
        self.weather_steps = 50 + self.dice.below(300);
        let dice = &mut self.dice;
        self.weights = draw_weights(dice, self.clocks_agree);
        let (changes, loses, doubts) = (self.changes, self.loses, self.doubts);
        self.weights.retain(|(act, _)| match act {
            Act::Change => changes,
            Act::LoseForEver => loses,
            Act::RestartInDoubt => doubts,
            _ => true,
        });
        self.loss = dice.one_of(&[0, 0, 5, 30]);
        self.doubling = dice.one_of(&[0, 10, 50]);
        let slow = dice.one_of(&self.ids);
        self.slow = dice.percent(30).then_some(slow);
        let is_fair = dice.percent(50);
        if is_fair {
            self.loss = 0;
            self.weights.retain(|(act, _)| !act.is_fault());
        }
        self.weights.extend(self.often);
        if is_fair || dice.percent(30) {
            self.held.clear();
            self.cut.clear();
        }
    }

    /// Applies one random operation.
    pub(super) fn act(&mut self) {
        self.change_weather();
        let possible = (0..DRAWS_MAX).find_map(|_| {
            let act = self.draw();
            self.someone(act).map(|id| (act, id))
        });
        let Some((act, id)) = possible else { return };
        match act {
            Act::Deliver => self.deliver(),
            Act::Tick => self.tick(id),
            Act::TakeReady => self.take_ready(id),
            Act::ReachDisk if self.slow == Some(id) && self.dice.percent(95) => {}
            Act::ReachDisk => drop(self.cluster.reach_disk(id)),
            Act::Report => self.report(id),
            Act::Propose => self.propose(id),
            Act::Read => self.read_somewhere(id),
            Act::Checkpoint => {
                let new = self.cluster.checkpoint(id, Index(u64::MAX));
                self.reached.count("checkpoints", usize::from(new));
            }
            Act::Compact => self.compact(id),
            Act::Stream => self.stream(),
            Act::Campaign => self.cluster.with(id, |node| node.campaign()),
            Act::Suspect => self.cluster.with(id, |node| node.suspect_leader()),
            Act::StepDown => self.cluster.with(id, |node| node.step_down()),
            Act::Transfer => self.transfer(id),
            Act::Change => self.change(id),
            Act::Wake => self.cluster.with(id, Node::wake),
            Act::Offer => self.offer(id),
            Act::CutOrHeal => self.cut_or_heal(id),
            Act::Crash => self.crash(id),
            Act::Restart if self.lacking == Some(id) => self.send_rejoin_requests(id),
            Act::Restart => self.cluster.restart(id, self.dice.percent(10)),
            Act::RestartInDoubt => self.restart_rejoining(id),
            Act::LoseForEver => self.lose_for_ever(id),
        }
        if self.traced && !matches!(act, Act::Deliver | Act::Tick) {
            println!("{act:?} {id}");
            self.summary().iter().for_each(|line| println!("    {line}"));
        }
        self.end_rejoin();
    }

    /// A node that is eligible for an operation.
    fn someone(&mut self, act: Act) -> Option<NodeId> {
        let start = self.dice.below(self.ids.len());
        let turned = self.ids[start..].iter().chain(&self.ids[..start]);
        let can = |id: &&NodeId| {
            let member = &self.cluster.members[*id];
            match (act, &member.node) {
                (Act::Deliver, _) => !self.cluster.network.is_empty(),
                (Act::Stream, _) => !self.cluster.streams.is_empty(),
                (Act::Restart | Act::RestartInDoubt, node) => {
                    node.is_none() && !self.gone.contains(*id)
                }
                (_, None) => false,
                (Act::TakeReady, Some(node)) => node.has_ready(),
                (Act::ReachDisk, Some(_)) => !member.writes.is_empty(),
                (Act::Report, Some(_)) => !member.unreported.is_empty(),
                (Act::Propose, Some(node)) => has_room(&node.status()),
                (Act::Change | Act::Transfer | Act::StepDown, Some(node)) => {
                    node.status().role.leads()
                }
                (_, Some(_)) => true,
            }
        };
        turned.copied().find(|id| can(&id))
    }

    fn draw(&mut self) -> Act {
        let all = self.weights.iter().map(|(_, weight)| weight).sum();
        let mut drawn = self.dice.below(all);
        for (act, weight) in &self.weights {
            match drawn.checked_sub(*weight) {
                Some(rest) => drawn = rest,
                None => return *act,
            }
        }
        unreachable!("drawn below the sum of all weights")
    }

    fn deliver(&mut self) {
        let under_way = self.cluster.network.len();
        // Mostly in order, sometimes not.
        let slot = if self.dice.percent(80) { 0 } else { self.dice.below(under_way) };
        let message = &self.cluster.network[slot];
        let link = (message.from, message.to);
        if self.held.contains(&link) && self.tail_uncertain.is_none() {
            let message = self.cluster.network.remove(slot);
            self.cluster.network.push(message);
            return;
        }
        let is_cut = self.cut.contains(&link);
        let lost = is_cut || self.dice.percent(self.loss) || MESSAGES_MAX < under_way;
        if lost && self.tail_uncertain.is_none() {
            self.cluster.network.remove(slot);
            return;
        }
        if self.dice.percent(self.doubling) {
            let copy = message.clone();
            self.cluster.network.push(copy);
        }
        if self.traced {
            println!("deliver {}", print::message(&self.cluster.network[slot]));
        }
        let message = self.cluster.deliver(slot);
        match message.body {
            Body::Quiesce { .. } => self.reached.count("rests", 1),
            Body::TimeoutNow => self.reached.count("transfers", 1),
            Body::RejoinReply { .. } => self.reached.count("answers rejoining", 1),
            _ => {}
        }
    }

    fn tick(&mut self, id: NodeId) {
        let together = if self.clocks_agree { self.ids.clone() } else { vec![id] };
        for id in together {
            let waits =
                self.lacking == Some(id) && (self.tail_uncertain.is_some() || !self.all_up_but(id));
            if self.cluster.is_up(id) && !waits {
                self.cluster.with(id, Node::tick);
            }
        }
    }

    pub(super) fn take_ready(&mut self, id: NodeId) {
        let submitted = self.cluster.node(id).log.submitted();
        let disk_last = self.cluster.disk_last(id).index;
        let ready = self.cluster.take_ready(id);
        if let Some(first) = ready.entries.first() {
            let replaced = first.index <= disk_last && submitted <= disk_last;
            self.reached.count("entries replaced", usize::from(replaced));
        }
        if let Some(applied) = ready.committed.last() {
            let durable = self.cluster.node(id).log.durable();
            let early = durable < applied.index;
            self.reached.count("applied before durable", usize::from(early));
        }
        self.reached.count("logs restarted", usize::from(ready.snapshot.is_some()));
    }

    fn report(&mut self, id: NodeId) {
        let term = self.cluster.node(id).term();
        if let Some(receipt) = self.cluster.report(id) {
            self.reached.count("stale receipts", usize::from(receipt.term < term));
        }
    }

    pub(super) fn propose(&mut self, id: NodeId) {
        self.proposed += 1;
        let payload = self.proposed.to_string().into_bytes().into();
        // A refusal is a valid outcome too.
        let _ = self.cluster.with(id, |node| node.propose(payload));
    }

    /// Applied entries leave memory, with or without a checkpoint on disk.
    fn compact(&mut self, id: NodeId) {
        let applied = self.cluster.node(id).log.applied().0;
        let index = Index(applied.saturating_sub(self.dice.below(4) as u64));
        self.cluster.with(id, |node| node.compact(index));
    }

    /// Starts a read, preferably on a deposed leader that does not know it.
    fn read_somewhere(&mut self, id: NodeId) {
        let newest = self.cluster.leader();
        let leading = self.cluster.running().filter(|node| node.status().role.leads());
        let deposed = leading.map(|node| node.id).find(|id| Some(*id) != newest);
        self.cluster.read(deposed.filter(|_| self.dice.percent(70)).unwrap_or(id));
    }

    /// A snapshot arrives, possibly again later, or is lost.
    fn stream(&mut self) {
        let under_way = self.cluster.streams.len();
        let slot = self.dice.below(under_way);
        if self.dice.percent(30) && under_way < STREAMS_MAX {
            let copy = self.cluster.streams[slot].clone();
            self.cluster.streams.push(copy);
        }
        let arrives = self.dice.percent(70);
        let (_, taken) = self.cluster.end_stream(slot, arrives);
        self.reached.count("snapshots taken over", usize::from(taken));
        self.reached.count("snapshots of no use", usize::from(arrives && !taken));
    }

    /// A node sends its state to another, requested or not.
    fn offer(&mut self, id: NodeId) {
        let node = self.cluster.node(id);
        let (applied, term) = (node.log.applied(), node.log.term_at(node.log.applied()));
        // Preferably to a node with a different entry at that index.
        let differs = |other: &&Node| other.log.term_at(applied).is_some_and(|at| Some(at) != term);
        let wrong = self.cluster.running().find(differs).map(|node| node.id);
        let any = self.dice.one_of(&self.ids);
        let to = wrong.filter(|_| self.dice.percent(50)).unwrap_or(any);
        if to != id && self.cluster.streams.len() < STREAMS_MAX {
            self.cluster.offer(id, to);
        }
    }

    fn transfer(&mut self, id: NodeId) {
        let to = self.dice.one_of(&self.ids);
        let begun = self.cluster.with(id, |node| node.transfer(to)).is_ok();
        self.reached.count("transfers", usize::from(begun));
        // A leader that hears nothing from then on may go on for a while.
        if begun && self.dice.percent(30) {
            self.cut.extend(self.ids.iter().map(|other| (*other, id)));
        }
    }

    fn change(&mut self, id: NodeId) {
        let alive: Vec<NodeId> =
            self.ids.iter().copied().filter(|id| !self.gone.contains(id)).collect();
        let mut voters = self.cluster.node(id).membership().voters.clone();
        let mut learners = Vec::new();
        if self.dice.percent(60) {
            // Adds or removes one node.
            let one = self.dice.one_of(&alive);
            match voters.iter().position(|voter| *voter == one) {
                Some(slot) => drop(voters.remove(slot)),
                None => voters.push(one),
            }
        } else {
            voters.clear();
            for member in alive {
                match self.dice.below(5) {
                    0..3 => voters.push(member),
                    3 => learners.push(member),
                    _ => {}
                }
            }
        }
        voters.retain(|voter| !self.gone.contains(voter));
        if voters.len() < self.voters_min {
            return;
        }
        let begun = self.cluster.with(id, |node| node.change(voters, learners)).is_ok();
        self.reached.count("changes begun", usize::from(begun));
    }

    /// Cuts or delays links: one of them, or all of a node.
    fn cut_or_heal(&mut self, id: NodeId) {
        if self.dice.percent(30) {
            self.cut.clear();
            self.held.clear();
            return;
        }
        let others = if self.dice.percent(50) {
            vec![self.dice.one_of(&self.ids)]
        } else {
            self.ids.clone()
        };
        let (outward, inward) = self.dice.one_of(&[
            (Link::Cut, Link::Cut),
            (Link::Cut, Link::Held),
            (Link::Cut, Link::Open),
            (Link::Open, Link::Cut),
            (Link::Open, Link::Held),
            (Link::Held, Link::Held),
        ]);
        for other in others {
            for (link, fate) in [((id, other), outward), ((other, id), inward)] {
                match fate {
                    Link::Open => false,
                    Link::Cut => self.cut.insert(link),
                    Link::Held => self.held.insert(link),
                };
            }
        }
    }

    fn crash(&mut self, id: NodeId) {
        if self.tail_uncertain.is_none() {
            let kept = self.dice.below(3);
            let torn = self.dice.one_of(&[None, Some(0), Some(1)]);
            let lost = self.cluster.crash(id, kept, torn);
            self.reached.count("writes lost", lost);
        }
    }

    /// The disk of a node has lost its last acknowledged write. The node can recover if all others
    /// answer and no other fault occurs in the meantime.
    fn restart_rejoining(&mut self, id: NodeId) {
        // Entries that were on one node alone cannot be recovered.
        let decides = |members: &Membership| members.voters == [id] || members.outgoing == [id];
        let alone = self.memberships().any(decides);
        if self.all_up_but(id) && !alone && self.lacking.is_none() && self.cluster.lose_newest(id) {
            self.lacking = Some(id);
            self.send_rejoin_requests(id);
            self.reached.count("acknowledged writes lost", 1);
        }
    }

    fn all_up_but(&self, id: NodeId) -> bool {
        self.ids.iter().all(|other| *other == id || self.cluster.is_up(*other))
    }

    fn send_rejoin_requests(&mut self, id: NodeId) {
        if self.all_up_but(id) {
            self.cluster.restart(id, true);
            self.tail_uncertain = Some(id);
        }
    }

    /// When all others have answered the node, other faults may occur again. But no other disk
    /// loses anything before this one is complete.
    fn end_rejoin(&mut self) {
        let Some(id) = self.lacking else { return };
        let Some(node) = &self.cluster.members[&id].node else { return };
        let asks = node.rejoin.as_ref().is_some_and(|rejoin| !rejoin.is_settled());
        self.tail_uncertain = asks.then_some(id);
        if !node.is_rejoining() {
            self.lacking = None;
        }
    }

    /// Removes a node for good, if the group can continue without it.
    fn lose_for_ever(&mut self, id: NodeId) {
        let is_needed =
            self.memberships().any(|members| self.gone.iter().any(|id| members.is_voter(*id)));
        if self.lacking.is_none() && !is_needed {
            self.cluster.crash(id, 0, None);
            self.gone.insert(id);
            self.reached.count("nodes gone for ever", 1);
        }
    }

    /// All memberships known to any node or disk.
    fn memberships(&self) -> impl Iterator<Item = &Membership> {
        self.cluster.members.values().flat_map(|member| {
            let named = member.disk.entries.iter().filter_map(|entry| match &entry.content {
                Content::Membership(membership) => Some(membership),
                Content::NoOp | Content::Command(_) | Content::Stored { .. } => None,
            });
            let running = member.node.iter().map(Node::membership);
            named.chain(running).chain([&member.disk.snapshot.membership]).map(|known| &**known)
        })
    }
}

fn draw_weights(dice: &mut Dice, clocks_agree: bool) -> Vec<(Act, usize)> {
    let mut one_of = |choices: [usize; 3]| dice.one_of(&choices);
    vec![
        (Act::Deliver, one_of([100, 200, 400])),
        (Act::Tick, if clocks_agree { one_of([5, 15, 40]) } else { one_of([20, 60, 120]) }),
        (Act::TakeReady, 200),
        (Act::ReachDisk, one_of([20, 100, 200])),
        (Act::Report, 100),
        (Act::Propose, one_of([2, 40, 80])),
        (Act::Read, if clocks_agree { one_of([10, 30, 60]) } else { one_of([0, 5, 20]) }),
        (Act::Checkpoint, one_of([0, 2, 10])),
        (Act::Compact, one_of([0, 2, 10])),
        (Act::Stream, one_of([1, 5, 30])),
        (Act::Campaign, one_of([0, 2, 10])),
        (Act::Suspect, one_of([0, 2, 10])),
        (Act::StepDown, one_of([0, 0, 2])),
        (Act::Transfer, one_of([0, 2, 10])),
        (Act::Change, one_of([1, 5, 20])),
        (Act::Wake, one_of([0, 2, 5])),
        (Act::Offer, one_of([0, 1, 5])),
        (Act::CutOrHeal, one_of([0, 2, 8])),
        (Act::Crash, one_of([0, 2, 10])),
        (Act::Restart, 20),
        (Act::RestartInDoubt, one_of([0, 1, 5])),
        (Act::LoseForEver, 1),
    ]
}

/// Whether a leader accepts another proposal: drivers bound how many wait.
fn has_room(status: &Status) -> bool {
    status.role == Role::Leader && status.last.0 < status.committed.0 + WAITING_MAX
}

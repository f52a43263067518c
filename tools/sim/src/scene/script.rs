//! What happens to the cluster in each scene, and what must hold after each step.

use histories::verdict::Kind;
use model::ids::GroupId;
use shard::shard::Shard;

use crate::base::count::Fault;
use crate::base::queue::{MILLI, SECOND};
use crate::machines::disk::End;
use crate::options::scenes::Scene;
use crate::scene::Failed;
use crate::world::World;
use crate::world::event::Event;

/// Microseconds within which members and leaders must be where they belong.
const SETTLE: u64 = 120 * SECOND;
/// The same for a node to become ready or drained, and for the load to be answered.
const READY: u64 = 20 * SECOND;
/// Sessions that are being created at a time.
const FILL_WINDOW: usize = 8_192;
/// One of so many nodes is drained before it restarts. That takes seconds, so the others are
/// killed.
const DRAINED_EACH: usize = 20;

/// How nodes are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    /// Their processes die, and their machines close the connections.
    Killed,
    /// Their machines lose power. Only the missing pulses tell.
    Silent,
}

impl World {
    pub(super) fn play(&mut self, scene: Scene) -> Result<(), Failed> {
        self.begin()?;
        match scene {
            Scene::Outage => self.outage()?,
            Scene::Resize => self.resize()?,
            Scene::Restarts => self.restarts()?,
            Scene::Sick => self.sicknesses()?,
            Scene::All => {
                self.outage()?;
                self.resize()?;
                self.restarts()?;
            }
        }
        self.stage().load.is_steady = false;
        self.await_load()
    }

    /// Founds the cluster, fills it, and starts the load.
    fn begin(&mut self) -> Result<(), Failed> {
        self.write.clone().into_iter().for_each(|node| self.start(node));
        self.queue.plan(self.now() + MILLI, Event::Dial);
        self.begin_load();
        self.settle()?;
        // Group by group, so that the sessions of a group share writes and messages.
        let sessions = self.staged().sessions.concat();
        for some in sessions.chunks(FILL_WINDOW) {
            some.iter().for_each(|session| self.fill(*session));
            self.await_load()?;
        }
        self.rest("at rest")?;
        self.note_leaders();
        for client in 0..self.clients.len() {
            self.queue.plan(self.now(), Event::Wake { client });
        }
        self.stage().load.is_steady = true;
        self.pass(500 * MILLI);
        let span = self.begin_span();
        self.pass(SECOND);
        self.end_span(span, "under load", None)
    }

    fn outage(&mut self) -> Result<(), Failed> {
        let (nodes, zones) = (self.write.len(), self.options.zones);
        let dice = &mut self.stage().load.dice;
        let (node, zone) = (dice.index(nodes), dice.index(zones));
        self.lose("a node", &[node])?;
        self.lose("a zone", &(zone..nodes).step_by(zones).collect::<Vec<_>>())
    }

    fn lose(&mut self, what: &str, nodes: &[usize]) -> Result<(), Failed> {
        let dice = &mut self.stage().load.dice;
        let (loss, down) = (dice.pick(&[Loss::Killed, Loss::Silent]), dice.between(1, 3) * SECOND);
        let (span, held) = (self.begin_span(), self.held_bytes(nodes));
        self.stop_nodes(nodes, loss);
        self.pass(down);
        // Every group still has a quorum.
        self.await_load()?;
        let how = if loss == Loss::Killed { "is killed" } else { "loses power" };
        self.end_span(span, &format!("{what} {how}"), None)?;
        let (span, missed) = (self.begin_span(), self.held_bytes(nodes) - held);
        self.network.shape(|_, _| false);
        self.stage().load.silent.fill(false);
        nodes.iter().for_each(|node| self.start(*node));
        self.settle()?;
        self.end_span(span, "it comes back", Some(missed))
    }

    /// Ends processes, and at that moment appends to a session of each group that they led.
    pub(super) fn stop_nodes(&mut self, nodes: &[usize], loss: Loss) {
        let led = self.led_by(nodes);
        if loss == Loss::Silent {
            self.network.shape(|from, to| nodes.contains(&from) || nodes.contains(&to));
        }
        for node in nodes {
            let (end, fault) = match loss {
                Loss::Killed => (End::Kill, Fault::Kill),
                Loss::Silent => (End::PowerCut, Fault::PowerCut),
            };
            self.counters.count(fault);
            self.stage().load.silent[*node] = loss == Loss::Silent;
            self.end(*node, end, None);
        }
        for group in led {
            if let Some(session) = self.staged().sessions[group].last() {
                self.probe(*session);
            }
        }
    }

    fn resize(&mut self) -> Result<(), Failed> {
        let (all, count) = (self.nodes.len(), self.options.spare_nodes);
        let added: Vec<usize> = (all - count..all).collect();
        added.iter().for_each(|node| self.start(*node));
        self.write.extend(&added);
        self.move_groups(&added, "added")?;
        let mut removed = Vec::new();
        while removed.len() < count {
            let node = self.stage().load.dice.index(all);
            removed.extend(self.write.take(&node));
        }
        self.move_groups(&removed, "removed")?;
        // No group may need them any more. They start again at the end, as nodes without data.
        let span = self.begin_span();
        self.stop_nodes(&removed, Loss::Killed);
        self.pass(500 * MILLI);
        self.end_span(span, "they are stopped", None)
    }

    /// Tells all nodes that some were added to those with data, or removed, and waits until the
    /// groups have moved. The least that can move is what those nodes hold, afterwards or before.
    fn move_groups(&mut self, nodes: &[usize], how: &str) -> Result<(), Failed> {
        let (span, before) = (self.begin_span(), self.staged().wanted.clone());
        let bytes_before = self.held_bytes(nodes);
        self.counters.count(Fault::MembershipChange);
        self.spread_intent();
        self.place_groups();
        let least_bytes = bytes_before + self.held_bytes(nodes);
        self.settle()?;
        let (mut moved, mut least) = (0, 0);
        for (old, new) in before.iter().zip(&self.staged().wanted) {
            moved += new.iter().filter(|node| !old.contains(node)).count();
            least += old.iter().chain(new).filter(|node| nodes.contains(node)).count();
        }
        let what = format!("{} nodes are {how}, {moved} replicas move ({least} must)", nodes.len());
        self.end_span(span, &what, Some(least_bytes))?;
        self.note_leaders();
        Ok(())
    }

    fn restarts(&mut self) -> Result<(), Failed> {
        let mut nodes: Vec<usize> = self.write.iter().copied().collect();
        let first = self.stage().load.dice.index(nodes.len());
        nodes.rotate_left(first);
        let (span, mut missed) = (self.begin_span(), 0);
        for (turn, node) in nodes.into_iter().enumerate() {
            if turn % DRAINED_EACH == 0 {
                self.counters.count(Fault::Drain);
                self.draining.insert(node);
                self.spread_intent();
                self.wait("a drain", Kind::NotDrained, READY, |world| {
                    world.shards_of(node).all(|shard| shard.gauges().groups_led == 0)
                })?;
            }
            let held = self.held_bytes(&[node]);
            self.stop_nodes(&[node], Loss::Killed);
            let down = self.stage().load.dice.between(20, 400) * MILLI;
            self.pass(down);
            missed += self.held_bytes(&[node]) - held;
            self.start(node);
            self.wait("a restart", Kind::NotReady, READY, |world| {
                world.nodes[node].is_up() && world.shards_of(node).all(Shard::is_ready)
            })?;
            self.end_drain(node, false);
        }
        self.settle()?;
        self.end_span(span, "all restart", Some(missed))?;
        self.note_leaders();
        Ok(())
    }

    /// Waits until shards send nothing but pulses, and measures those.
    pub(super) fn rest(&mut self, what: &str) -> Result<(), Failed> {
        self.await_load()?;
        let bound = self.now() + READY;
        loop {
            let (span, before) = (self.begin_span(), self.staged().meter.sent.others);
            let until = self.now() + self.slow_pulse_micros();
            while self.now() < until && self.staged().meter.sent.others == before {
                self.pass(50 * MILLI);
            }
            let others = self.staged().meter.sent.others - before;
            if others == 0 {
                return self.end_span(span, what, None);
            }
            if bound <= self.now() {
                let text = format!("{what}: {others} messages beside pulses within 50 ms");
                self.findings.add(Kind::BudgetExceeded, text);
                return Err(Failed);
            }
        }
    }

    /// Microseconds in which a shard sends its pulse to every node.
    fn slow_pulse_micros(&self) -> u64 {
        let up = self.nodes.iter().filter(|node| node.is_up()).count();
        (up - 1).div_ceil(self.options.spare_pulses) as u64 * 100 * MILLI
    }

    /// Waits until every group has the wanted voters and leader, and every node is ready.
    pub(super) fn settle(&mut self) -> Result<(), Failed> {
        let is_settled = |world: &World| {
            (0..world.nodes.len()).all(|node| world.shards_of(node).all(Shard::is_ready))
                && (0..world.options.groups).all(|group| world.is_in_place(group))
        };
        self.wait("members and leaders", Kind::NotSettled, SETTLE, is_settled).inspect_err(|_| {
            if let Some(group) = (0..self.options.groups).find(|group| !self.is_in_place(*group)) {
                let (members, wanted) =
                    (self.checker.members(group), &self.staged().wanted[group as usize]);
                let text = format!("group {group} at {wanted:?}: {members:?}");
                self.findings.add(Kind::NotSettled, text + &self.describe_group(group));
            }
        })
    }

    fn is_in_place(&self, group: u32) -> bool {
        let wanted = &self.staged().wanted[group as usize];
        let members = self.checker.members(group);
        self.leads(wanted[0], group)
            && members.members().count() == wanted.len()
            && !members.is_joint()
            && wanted.iter().all(|node| members.voters.contains(&self.nodes[*node].id()))
    }

    pub(super) fn leads(&self, node: usize, group: u32) -> bool {
        let shard = self.shard_of(node, GroupId(group));
        shard.is_some_and(|shard| shard.status(GroupId(group)).role.leads())
    }

    fn led_by(&self, nodes: &[usize]) -> Vec<usize> {
        let is_led = |(group, wanted): &(u32, &Vec<usize>)| {
            wanted.iter().any(|node| nodes.contains(node) && self.leads(*node, *group))
        };
        (0..).zip(&self.staged().wanted).filter(is_led).map(|(group, _)| group as usize).collect()
    }

    /// Bytes of the logs of all replicas that these nodes should hold.
    fn held_bytes(&self, nodes: &[usize]) -> u64 {
        let stage = self.staged();
        let held = stage.wanted.iter().enumerate().map(|(group, wanted)| {
            let replicas = wanted.iter().filter(|node| nodes.contains(node)).count();
            replicas as u64 * stage.meter.log_bytes(group)
        });
        held.sum()
    }

    /// Waits for the requests that have begun. The first append of a new session counts as a part
    /// of its creation.
    pub(super) fn await_load(&mut self) -> Result<(), Failed> {
        let now = self.now();
        self.wait("the load", Kind::Unanswered, READY, |world| world.staged().load.has_served(now))
    }

    pub(super) fn wait(
        &mut self,
        what: &str,
        kind: Kind,
        micros_max: u64,
        is_so: impl Fn(&World) -> bool,
    ) -> Result<(), Failed> {
        let bound = self.now() + micros_max;
        while !is_so(self) {
            if bound <= self.now() {
                self.findings.add(kind, format!("waited for {what} until {bound}"));
                return Err(Failed);
            }
            self.pass(25 * MILLI);
        }
        Ok(())
    }

    pub(super) fn pass(&mut self, micros: u64) {
        self.run_until(self.now() + micros);
    }
}

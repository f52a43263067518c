//! One node falls sick in each way, and recovers. The other nodes must stay ready, find leaders
//! soon, and then serve at their usual speed. The sick node's tails must deliver or end.

use histories::verdict::Kind;
use model::api::TailOpen;
use model::ids::{GroupId, Seq};
use model::limits::{STALE_TAIL_TIMEOUT, TRANSFERS_PER_SECOND};
use shard::shard::Shard;

use crate::base::queue::{MILLI, SECOND, Time};
use crate::faults::ailment::Ailment;
use crate::faults::nemesis::Operation;
use crate::machines::node::Caller;
use crate::scene::Failed;
use crate::scene::script::Loss;
use crate::world::World;
use crate::world::event::Event;
use crate::world::stage::AUDITOR;

/// How long a group may lack a leader, and an append may wait, while the cluster adapts.
const OUTAGE_MAX: u64 = 1_500 * MILLI;
/// The time in which the cluster must adapt.
const ADAPTATION: u64 = 5 * SECOND;
/// How long an append may wait afterwards. It may still ask a node without CPU for the leader.
const USUAL_WAIT_MAX: u64 = 150 * MILLI;
/// How long the adapted cluster is watched. A stale tail ends in this time.
const ADAPTED: u64 = STALE_TAIL_TIMEOUT.as_micros() + 2 * SECOND;
const SAMPLE_GAP: u64 = 100 * MILLI;
/// The number of groups with a tail at the sick node.
const TAILS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sickness {
    SlowNetwork,
    SlowDisk,
    HungDisk,
    /// The node runs for a tenth of the time.
    SlowCpu,
    PowerLoss,
}

impl World {
    pub(super) fn sicknesses(&mut self) -> Result<(), Failed> {
        use Sickness::{HungDisk, PowerLoss, SlowCpu, SlowDisk, SlowNetwork};
        for sickness in [SlowNetwork, SlowDisk, HungDisk, SlowCpu, PowerLoss] {
            let groups = self.options.groups as usize;
            let group = self.stage().load.dice.index(groups);
            let node = self.staged().wanted[group][0];
            self.endure(node, sickness)?;
            self.cure(node)?;
        }
        self.drain_others(0, SlowNetwork)?;
        self.drain_others(1, SlowDisk)
    }

    /// Drains all nodes but a slow one, which must then take their groups.
    fn drain_others(&mut self, slow: usize, sickness: Sickness) -> Result<(), Failed> {
        self.sicken(slow, sickness);
        self.pass(ADAPTATION + self.handover_time(slow, sickness));

        let others: Vec<usize> = (0..self.nodes.len()).filter(|node| *node != slow).collect();
        self.draining.extend(&others);
        self.spread_intent();
        let timeout = ADAPTATION + u64::from(self.options.groups) * SECOND;
        self.wait("a drain beside a slow node", Kind::NotDrained, timeout, |world| {
            let mut shards = others.iter().flat_map(|node| world.shards_of(*node));
            shards.all(|shard| shard.gauges().groups_led == 0)
        })?;

        self.end_orders();
        self.cure(slow)
    }

    fn endure(&mut self, node: usize, sickness: Sickness) -> Result<(), Failed> {
        let tails = self.open_tails(node);
        self.pass(SAMPLE_GAP);
        let before = self.transfers_beside(node);
        self.sicken(node, sickness);
        self.watch_others(node, sickness, false)?;
        self.stage().delivered.clear();
        tails.iter().for_each(|(_, session)| self.probe(*session));
        self.watch_others(node, sickness, true)?;
        // A group that the third node has won may go on to its second choice.
        let transfers = self.transfers_beside(node) - before;
        let share = self.staged().wanted.iter().filter(|wanted| wanted[0] == node).count();
        if (share as u64) < transfers {
            return self.miss_aim(
                Kind::BudgetExceeded,
                sickness,
                &format!("{transfers} transfers"),
            );
        }
        for (caller, session) in tails {
            let process = self.nodes[node].process.as_ref();
            let is_open = process.is_some_and(|it| it.followers.contains_key(&caller));
            if is_open && !self.staged().delivered.contains(&caller.number) {
                return self.miss_aim(Kind::TailSilent, sickness, &format!("session {session}"));
            }
            self.queue.plan(self.now(), Event::HangUp(caller));
        }
        Ok(())
    }

    /// Follows one session in each of some groups.
    fn open_tails(&mut self, node: usize) -> Vec<(Caller, usize)> {
        let stage = self.staged();
        let held = stage.wanted.iter().zip(&stage.sessions).filter(|(it, _)| it.contains(&node));
        let sessions = held.filter_map(|(_, sessions)| sessions.last().copied()).take(TAILS);
        let callers = (0..).map(|number| Caller { client: AUDITOR, number });
        let tails: Vec<(Caller, usize)> = callers.zip(sessions).collect();
        for &(caller, session) in &tails {
            let session = self.ground.names[session].clone();
            let open = TailOpen { session, cursor: Seq(0), wants_payloads: false };
            self.queue.plan(self.now(), Event::Follow { caller, node, open });
        }
        tails
    }

    fn sicken(&mut self, node: usize, sickness: Sickness) {
        match sickness {
            Sickness::SlowNetwork => self.infect(node, Ailment::SlowNetwork),
            Sickness::SlowDisk => self.infect(node, Ailment::SlowDisk),
            Sickness::HungDisk => self.infect(node, Ailment::StuckDisk),
            // It is paused before each sample.
            Sickness::SlowCpu => {}
            Sickness::PowerLoss => self.stop_nodes(&[node], Loss::Silent),
        }
    }

    /// Waits without load until the node leads its groups again.
    fn cure(&mut self, node: usize) -> Result<(), Failed> {
        let good = self.options.health();
        self.health(node, |disk| *disk = good);
        self.network.clear_faults();
        self.stage().load.silent.fill(false);
        if !self.nodes[node].is_up() {
            self.start(node);
        }
        self.stage().load.is_steady = false;
        self.await_load()?;
        self.settle()?;
        self.stage().load.is_steady = true;
        Ok(())
    }

    fn watch_others(
        &mut self,
        sick: usize,
        sickness: Sickness,
        has_adapted: bool,
    ) -> Result<(), Failed> {
        let (lasts, outage_max, wait_max, when) = match has_adapted {
            false => (
                ADAPTATION + self.handover_time(sick, sickness),
                OUTAGE_MAX,
                OUTAGE_MAX,
                "at first",
            ),
            true => (ADAPTED, 0, USUAL_WAIT_MAX, "later"),
        };
        let span = self.begin_span();
        let mut outages = vec![0; self.options.groups as usize];
        for _ in 0..lasts / SAMPLE_GAP {
            if sickness == Sickness::SlowCpu {
                let lasts = SAMPLE_GAP / 10 * 9;
                self.operation(&Operation::Pause { node: sick, core: None, lasts });
            }
            self.pass(SAMPLE_GAP);
            let is_unready =
                |node: &usize| *node != sick && !self.shards_of(*node).all(Shard::is_ready);
            if let Some(node) = (0..self.nodes.len()).find(is_unready) {
                return self.miss_aim(Kind::NotReady, sickness, &format!("node {node}"));
            }
            for (group, outage) in (0..).zip(&mut outages) {
                let is_served = self.is_led_for_others(sick, group)
                    && !(has_adapted && self.leads(sick, group));
                *outage = if is_served { 0 } else { *outage + SAMPLE_GAP };
                if outage_max < *outage {
                    let text =
                        format!("{when}, node {sick}, group {group}{}", self.describe_group(group));
                    return self.miss_aim(Kind::NoLeader, sickness, &text);
                }
            }
        }
        let load = &self.staged().load;
        let longest = load.waits.iter().chain(&load.probe_waits).copied().max().unwrap_or(0);
        let is_stuck = !load.has_served(Time(self.now().0 - wait_max));
        self.end_span(span, &format!("{sickness:?}, {when}"), None)?;
        if wait_max < longest || is_stuck {
            let text = format!("{when}, an append waited for {} ms", longest.max(wait_max) / MILLI);
            return self.miss_aim(Kind::Unanswered, sickness, &text);
        }
        Ok(())
    }

    /// A node with a slow disk or CPU still serves, so it transfers its groups gradually.
    fn handover_time(&self, sick: usize, sickness: Sickness) -> u64 {
        let is_gradual = matches!(sickness, Sickness::SlowDisk | Sickness::SlowCpu);
        let share = self.staged().wanted.iter().filter(|wanted| wanted[0] == sick).count();
        if is_gradual { (share / TRANSFERS_PER_SECOND) as u64 * SECOND } else { 0 }
    }

    /// Whether all healthy members know a node that does lead. A list needs that of every group.
    fn is_led_for_others(&self, sick: usize, group: u32) -> bool {
        let members = &self.staged().wanted[group as usize];
        let known =
            |node: usize| self.shard_of(node, GroupId(group))?.status(GroupId(group)).leader;
        members.iter().filter(|node| self.leads(**node, group)).any(|leader| {
            members
                .iter()
                .all(|node| *node == sick || known(*node) == Some(self.nodes[*leader].id()))
        })
    }

    fn transfers_beside(&self, sick: usize) -> u64 {
        let others = (0..self.nodes.len()).filter(|node| *node != sick);
        others.flat_map(|node| self.shards_of(node)).map(|it| it.facts().leaderships_given).sum()
    }

    fn miss_aim(&mut self, kind: Kind, sickness: Sickness, text: &str) -> Result<(), Failed> {
        self.findings.add(kind, format!("{sickness:?}: {text}"));
        Err(Failed)
    }
}

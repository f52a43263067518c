//! Keeps leaderships away from sick nodes. A shard [diagnoses](crate::cluster::sickness) its own
//! network and disk, and [records](crate::cluster::node_health) how other nodes cope with
//! transfers. The records also cover nodes that do not notice their sickness.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::{NameTag, PROTOCOL_7};
use model::ids::Now;
use raft::NodeId;

use crate::cluster::node_health::{Motive, NodeHealth};
use crate::cluster::sickness::{Diagnosis, Sickness, is_slow_trip};
use crate::cluster::tag;
use crate::cluster::vitals::{ReceivedVitals, SyncTimes, Vitals};
use crate::shard::Shard;

/// Election timeouts after which a transfer has failed if its group still has no leader.
const UNDECIDED_TIMEOUTS_MAX: u64 = 10;

/// Times are monotonic microseconds.
#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) syncs: SyncTimes,
    pub(super) is_disk_stalled: bool,
    /// See [`Vitals::round_trip`].
    pub(crate) round_trip: u64,
    diagnosis: Diagnosis,
    /// The diagnosis, unless this node must lead in spite of it.
    pub(crate) sickness: Option<Sickness>,
    pub(super) records: BTreeMap<NodeId, NodeHealth>,
    /// The slot of the group whose transfer failed last.
    pub(crate) failed_slot: Option<usize>,
    checked_at: u64,
}

impl Health {
    pub(crate) fn record(&mut self, node: NodeId) -> &mut NodeHealth {
        self.records.entry(node).or_default()
    }

    pub(crate) fn accepts(&self, node: NodeId, slot: usize, motive: Motive, now: Now) -> bool {
        self.records.get(&node).is_none_or(|it| it.accepts(slot, motive, now.monotonic))
    }

    pub(crate) fn is_failing(&self, node: NodeId, now: Now) -> bool {
        self.records.get(&node).is_some_and(|it| it.is_failing(now.monotonic))
    }

    pub(crate) fn has_resigned(&self, node: NodeId) -> bool {
        self.records.get(&node).is_some_and(|it| it.has_resigned(self.checked_at))
    }
}

impl Shard {
    /// Why this shard leaves leading to other nodes, if its network or its disk is the cause.
    pub fn sickness(&self) -> Option<Sickness> {
        let is_stalled = self.health.is_disk_stalled
            && self.files.space.refused_batch.is_none()
            && !self.options.cluster.is_alone();
        is_stalled.then_some(Sickness::StalledDisk).or(self.health.sickness)
    }

    /// The nodes that have repeatedly failed to take over groups or to keep them.
    pub fn avoided_nodes(&self) -> Vec<NameTag> {
        let records = self.health.records.iter();
        let failing = records.filter(|(_, it)| it.keeps_failing(self.health.checked_at));
        failing.map(|(node, _)| tag(*node)).collect()
    }

    /// The time for a round trip to a node and a write to its log, by its last vitals.
    pub(crate) fn response_micros(&self, node: NodeId) -> u64 {
        let received = self.neighbours.vitals().find(|(other, _)| *other == node);
        received.map_or(0, |(_, it)| it.round_trip().unwrap_or(0).saturating_add(it.vitals.sync))
    }

    /// Called before each round of pulses.
    pub(crate) fn check_health(&mut self, now: Now) {
        self.health.checked_at = now.monotonic;
        self.decide_transfers(now);
        self.diagnose(now);
    }

    /// The vitals for this round of pulses, without each receiver's echo.
    pub(super) fn vitals(&self, now: Now) -> Option<Vitals> {
        self.all_nodes_speak(PROTOCOL_7).then(|| Vitals {
            sent_at: now.monotonic,
            echo: None,
            round_trip: self.health.round_trip,
            sync: self.health.syncs.longest(),
        })
    }

    fn diagnose(&mut self, now: Now) {
        let timing = self.options.cluster.timing;
        let data: BTreeSet<NameTag> = self.targets.write.iter().map(|node| node.name).collect();
        let received = self.neighbours.vitals().filter(|(node, _)| data.contains(&tag(*node)));
        let received: Vec<ReceivedVitals> = received.map(|(_, vitals)| vitals).collect();
        let others: Vec<Vitals> = received.iter().map(|it| it.vitals).collect();
        let mut trips: Vec<u64> = received.iter().filter_map(ReceivedVitals::round_trip).collect();
        trips.sort_unstable();
        let health = &mut self.health;
        health.round_trip = trips.get(trips.len().saturating_sub(1) / 2).copied().unwrap_or(0);
        for (node, vitals) in self.neighbours.vitals() {
            let is_slow = is_slow_trip(vitals.round_trip().unwrap_or(0), health.round_trip, timing);
            health.record(node).has_slow_link = is_slow;
        }
        // A shard that is short of CPU sees the end of each write late.
        let sync = if self.stalls.is_slow() { 0 } else { health.syncs.shortest(now.monotonic) };
        let own = tag(self.options.cluster.own);
        let symptom = Sickness::of(health.round_trip, sync, &others, timing);
        health.diagnosis.observe(symptom.filter(|_| data.contains(&own)), timing, now.monotonic);
        let connectivity = &self.neighbours.partitions.connectivity;
        let sickness = health.diagnosis.sickness().filter(|_| !connectivity.is_bridge(own));
        if std::mem::replace(&mut health.sickness, sickness).is_none() && sickness.is_some() {
            self.neighbours.order_soon();
        }
    }

    /// A transfer has succeeded once its target has committed an entry as the leader.
    fn decide_transfers(&mut self, now: Now) {
        let timeout = self.options.cluster.timing.election_micros();
        for (node, record) in &mut self.health.records {
            for (slot, began) in record.offers() {
                let group = &self.groups[slot];
                let status = group.node.status();
                let leads = status.leader == Some(*node);
                let other_leads =
                    !leads && status.leader.is_some() && status.transferring.is_none();
                let is_overdue = began + UNDECIDED_TIMEOUTS_MAX * timeout <= now.monotonic;
                if !group.is_hosted(self.options.cluster.own) {
                    record.forget_offer(slot);
                } else if leads && (is_overdue || group.applied().term == status.term) {
                    record.note_success(slot, now.monotonic);
                } else if is_overdue || (other_leads && began + 2 * timeout <= now.monotonic) {
                    // A wait from the beginning of an overdue transfer would be over already.
                    record.note_failure(slot, if is_overdue { now.monotonic } else { began });
                    self.health.failed_slot = Some(slot);
                }
            }
        }
    }
}

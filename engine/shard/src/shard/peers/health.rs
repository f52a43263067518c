//! Keeps leaderships away from sick nodes. A shard [diagnoses](crate::cluster::sickness) its own
//! network, disk and archive, and [records](crate::cluster::node_health) how other nodes cope with
//! transfers. The records also cover nodes that do not notice their sickness.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::NameTag;
use model::ids::{Duration, Instant, Now};
use raft::NodeId;

use crate::cluster::clocks::ClockCheck;
use crate::cluster::node_health::{Motive, NodeHealth};
use crate::cluster::sickness::{Diagnosis, Sickness, is_slow_trip};
use crate::cluster::tag;
use crate::cluster::vitals::{ReceivedVitals, SyncTimes, Vitals};
use crate::shard::{GroupSlot, Shard};

/// Election timeouts after which a transfer has failed if its group still has no leader.
const UNDECIDED_TIMEOUTS_MAX: u64 = 10;

#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) syncs: SyncTimes,
    pub(super) is_disk_stalled: bool,
    /// See [`Vitals::round_trip`].
    pub(crate) round_trip: Duration,
    diagnosis: Diagnosis,
    /// Whether this node's own writes to the archive keep failing or hanging.
    pub(crate) is_archive_failing: bool,
    pub(super) clock: ClockCheck,
    /// The diagnosis, unless this node must lead in spite of it.
    pub(crate) sickness: Option<Sickness>,
    pub(super) records: BTreeMap<NodeId, NodeHealth>,
    /// The group whose transfer failed last.
    pub(crate) failed_slot: Option<GroupSlot>,
    checked_at: Instant,
}

impl Health {
    pub(crate) fn record(&mut self, node: NodeId) -> &mut NodeHealth {
        self.records.entry(node).or_default()
    }

    pub(crate) fn accepts(&self, node: NodeId, slot: GroupSlot, motive: Motive, now: Now) -> bool {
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
    /// Why this shard leaves leading to other nodes, if its network, disk or archive is the cause.
    pub fn sickness(&self) -> Option<Sickness> {
        let is_stalled = self.health.is_disk_stalled
            && !self.files.space.lacks_batch_room()
            && !self.options.cluster.is_alone();
        is_stalled.then_some(Sickness::StalledDisk).or(self.health.sickness)
    }

    /// The nodes that have repeatedly failed to take over groups or to keep them.
    pub fn avoided_nodes(&self) -> Vec<NameTag> {
        let records = self.health.records.iter();
        let failing = records.filter(|(_, it)| it.keeps_failing(self.health.checked_at));
        failing.map(|(node, _)| tag(*node)).collect()
    }

    /// The nodes that get no leaderships yet, because they keep exiting soon after their start.
    pub fn restarting_nodes(&self) -> Vec<NameTag> {
        let records = self.health.records.iter();
        let looping = records.filter(|(_, it)| it.restarts.is_on_probation(self.health.checked_at));
        looping.map(|(node, _)| tag(*node)).collect()
    }

    /// The time for a round trip to a node and a write to its log, by its last vitals.
    pub(crate) fn response_time(&self, node: NodeId) -> Duration {
        let received = self.neighbours.vitals().find(|(other, _)| *other == node);
        received.map_or(Duration::ZERO, |(_, it)| {
            it.round_trip().unwrap_or_default().saturating_add(it.vitals.sync)
        })
    }

    /// Called before each round of pulses.
    pub(crate) fn check_health(&mut self, now: Now) {
        self.health.checked_at = now.monotonic;
        self.decide_transfers(now);
        self.diagnose(now);
        self.check_clock(now);
    }

    /// The vitals for this round of pulses, without each receiver's echo.
    pub(super) fn vitals(&self, now: Now) -> Vitals {
        Vitals {
            sent_at: now.monotonic,
            echo: None,
            round_trip: self.health.round_trip,
            sync: self.health.syncs.longest(),
        }
    }

    fn diagnose(&mut self, now: Now) {
        let timing = self.options.cluster.timing;
        let data: BTreeSet<NameTag> = self.targets.write.iter().map(|node| node.name).collect();
        let received = self.neighbours.vitals().filter(|(node, _)| data.contains(&tag(*node)));
        let received: Vec<ReceivedVitals> = received.map(|(_, vitals)| vitals).collect();
        let others: Vec<Vitals> = received.iter().map(|it| it.vitals).collect();
        let mut trips: Vec<_> = received.iter().filter_map(ReceivedVitals::round_trip).collect();
        trips.sort_unstable();
        let archive = self.may_resign_for_archive(&data).then_some(Sickness::FailingArchive);
        let health = &mut self.health;
        health.round_trip =
            trips.get(trips.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        for (node, vitals) in self.neighbours.vitals() {
            let is_slow =
                is_slow_trip(vitals.round_trip().unwrap_or_default(), health.round_trip, timing);
            health.record(node).has_slow_link = is_slow;
        }
        // A shard that is short of CPU sees the end of each write late.
        let shortest = health.syncs.shortest(now.monotonic);
        let sync = if self.stalls.is_slow() { Duration::ZERO } else { shortest };
        let own = tag(self.options.cluster.own);
        let symptom = Sickness::of(health.round_trip, sync, &others, timing);
        health.diagnosis.observe(symptom.filter(|_| data.contains(&own)), timing, now.monotonic);
        let connectivity = &self.neighbours.partitions.connectivity;
        let sickness =
            health.diagnosis.sickness().or(archive).filter(|_| !connectivity.is_bridge(own));
        if std::mem::replace(&mut health.sickness, sickness).is_none() && sickness.is_some() {
            self.neighbours.order_soon();
        }
    }

    /// Whether this node's archive fails, and only a minority would then decline to lead. A pulse
    /// does not say why a node declines. So in an outage of the whole archive, the first names
    /// give up their groups, and the others lead as usual.
    fn may_resign_for_archive(&self, data: &BTreeSet<NameTag>) -> bool {
        let own = tag(self.options.cluster.own);
        let declines = |name: &&NameTag| {
            self.neighbours.declines_leading(**name) && !self.targets.drains(**name)
        };
        self.health.is_archive_failing
            && data.contains(&own)
            && 2 * (1 + data.range(..own).filter(declines).count()) < data.len()
    }

    /// A transfer has succeeded once its target has committed an entry as the leader.
    fn decide_transfers(&mut self, now: Now) {
        let timeout = self.options.cluster.timing.election_timeout();
        for (node, record) in &mut self.health.records {
            for (slot, began) in record.offers() {
                let group = &self.groups[slot];
                let status = group.node.status();
                let leads = status.leader == Some(*node);
                let other_leads =
                    !leads && status.leader.is_some() && status.transferring.is_none();
                let is_overdue = began + timeout * UNDECIDED_TIMEOUTS_MAX <= now.monotonic;
                if !group.is_hosted(self.options.cluster.own) {
                    record.forget_offer(slot);
                } else if leads && (is_overdue || group.applied().term == status.term) {
                    record.note_success(slot, now.monotonic);
                } else if is_overdue || (other_leads && began + timeout * 2 <= now.monotonic) {
                    // A wait from the beginning of an overdue transfer would be over already.
                    record.note_failure(slot, if is_overdue { now.monotonic } else { began });
                    self.health.failed_slot = Some(slot);
                }
            }
        }
    }
}

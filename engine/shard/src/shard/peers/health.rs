//! Keeps leaderships away from sick nodes. A shard [diagnoses](crate::cluster::sickness) its own
//! network, disk, archive and [crashes](crate::cluster::crashes), and
//! [records](crate::cluster::node_health) how other nodes cope with transfers. The records also
//! cover nodes that do not notice their sickness.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::NameTag;
use model::ids::{Duration, Instant, Micros, Now};
use model::limits::CLOCK_ERROR_MAX;
use raft::NodeId;

use crate::cluster::admission::DeclineReason;
use crate::cluster::clocks::ClockCheck;
use crate::cluster::crashes::Crashes;
use crate::cluster::node_health::{Motive, NodeHealth};
use crate::cluster::sickness::{Diagnosis, Sickness, is_slow_sync, is_slow_trip};
use crate::cluster::tag;
use crate::cluster::vitals::{ReceivedVitals, SyncTimes, Vitals};
use crate::shard::groups::moves::Moves;
use crate::shard::peers::stalled_disk::WatchedRead;
use crate::shard::{GroupSlot, Shard};

/// Election timeouts after which a transfer has failed if its group still has no leader.
const UNDECIDED_TIMEOUTS_MAX: u64 = 10;

#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) syncs: SyncTimes,
    pub(super) is_disk_stalled: bool,
    pub(super) watched_read: Option<WatchedRead>,
    /// See [`Vitals::round_trip`].
    pub(crate) round_trip: Duration,
    diagnosis: Diagnosis,
    /// Whether this node's own writes to the archive keep failing or hanging.
    pub(crate) is_archive_failing: bool,
    pub(super) clock: ClockCheck,
    /// The diagnosis, unless this node must lead in spite of it.
    pub(crate) sickness: Option<Sickness>,
    /// Whether this node keeps crashing, and another one can lead in its place.
    pub(crate) resigns_for_crashes: bool,
    /// Why and when this shard last declined a leader's entries.
    pub(crate) declined: Option<(DeclineReason, Instant)>,
    pub(crate) moves: Moves,
    pub(super) records: BTreeMap<NodeId, NodeHealth>,
    /// The group whose transfer failed last.
    pub(crate) failed_slot: Option<GroupSlot>,
    first_checked_at: Option<Instant>,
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

    pub(crate) fn has_doubtful_clock(&self, node: NodeId) -> bool {
        self.records.get(&node).is_some_and(|it| it.has_doubtful_clock)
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

    /// This node's crashes, while it is on probation for them.
    pub fn repeated_crashes(&self) -> Option<Crashes> {
        let Health { first_checked_at, checked_at, .. } = self.health;
        let uptime = first_checked_at.map_or(Duration::ZERO, |at| checked_at.since(at));
        Some(self.options.crashes).filter(|crashes| uptime < crashes.probation())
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
        self.health.first_checked_at.get_or_insert(now.monotonic);
        self.health.checked_at = now.monotonic;
        self.decide_transfers(now);
        self.check_clock(now);
        self.diagnose(now);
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
        self.health.round_trip =
            trips.get(trips.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        self.observe_others(now);

        let archive = self.may_resign_for_archive(&data).then_some(Sickness::FailingArchive);
        let may_resign_for_crashes = self.may_resign_for_crashes(&data);
        let health = &mut self.health;
        // A shard that is short of CPU sees the end of each write late.
        let shortest = health.syncs.shortest(now.monotonic);
        let sync = if self.stalls.is_slow() { Duration::ZERO } else { shortest };
        let own = tag(self.options.cluster.own);
        let symptom = Sickness::of(health.round_trip, sync, &others, timing);
        health.diagnosis.observe(symptom.filter(|_| data.contains(&own)), timing, now.monotonic);
        let may_resign = !self.neighbours.partitions.connectivity.is_bridge(own);
        health.resigns_for_crashes = may_resign && may_resign_for_crashes;
        let sickness = health.diagnosis.sickness().or(archive).filter(|_| may_resign);
        if std::mem::replace(&mut health.sickness, sickness).is_none() && sickness.is_some() {
            self.neighbours.order_soon();
        }
    }

    /// Records the symptoms of other nodes, since a pulse does not say why its node declines to
    /// lead.
    fn observe_others(&mut self, now: Now) {
        let (timing, health) = (self.options.cluster.timing, &mut self.health);
        let (own_trip, own_sync) = (health.round_trip, health.syncs.longest());
        let (range, is_own_clock_wrong) =
            (health.clock.range, health.clock.error_seconds.is_some());
        // A clock stays wrong until it is within half of the limit.
        let is_doubtful = |wall: Micros| {
            if is_own_clock_wrong {
                !range.contains(Now { wall, ..now })
            } else {
                wall.0.abs_diff(now.wall.0) > CLOCK_ERROR_MAX.as_micros() / 2
            }
        };
        for (node, received) in self.neighbours.vitals() {
            let (record, trip) = (health.record(node), received.round_trip().unwrap_or_default());
            record.has_slow_link = is_slow_trip(trip, own_trip, timing);
            record.has_slow_disk = is_slow_sync(received.vitals.sync, own_sync, timing);
            record.has_doubtful_clock =
                self.neighbours.clock(node, now.monotonic).is_some_and(is_doubtful);
        }
    }

    /// Whether this node's archive fails, and only a minority would then decline to lead for that
    /// reason. In an outage of the whole archive, the first names give up their groups, and the
    /// others lead as usual.
    fn may_resign_for_archive(&self, data: &BTreeSet<NameTag>) -> bool {
        let own = tag(self.options.cluster.own);
        let declines = |name: &&NameTag| self.declines_without_symptom(**name);
        self.health.is_archive_failing
            && data.contains(&own)
            && 2 * (1 + data.range(..own).filter(declines).count()) < data.len()
    }

    /// Whether this node keeps crashing, and another one is left to lead. If all keep crashing,
    /// that is the last name. A router is ready only beside a node that accepts leaderships.
    fn may_resign_for_crashes(&self, data: &BTreeSet<NameTag>) -> bool {
        let own = tag(self.options.cluster.own);
        let is_left = |name: &NameTag| {
            self.neighbours.accepts_leading(*name)
                || (own < *name && self.declines_without_symptom(*name))
        };
        self.repeated_crashes().is_some() && data.iter().any(is_left)
    }

    /// Whether a node accepts no leaderships for a reason that this node may share.
    fn declines_without_symptom(&self, name: NameTag) -> bool {
        let mut records = self.health.records.iter();
        self.neighbours.declines_leading(name)
            && !self.targets.drains(name)
            && !records.any(|(node, record)| tag(*node) == name && record.has_symptom())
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

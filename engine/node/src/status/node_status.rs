//! The state of this node and of the others, collected from the shards and from operators'
//! commands. It decides readiness, and is what status requests show. Cores check it on their
//! heartbeat, so nothing here wakes a task.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use metrics::gauge;
use model::cluster::{DataNode, NameTag};
use model::ids::{self, GroupId, Placement, Seq, ShardId};
use model::intent::Intent;
use model::metric::Metric;
use shard::cluster::clocks::ClockRange;
use shard::cluster::lost_groups::LostGroups;
use shard::cluster::replacement::{Consent, Requests, Responder};
use shard::cluster::{Cluster, tag};
use shard::effect::{ChunkBytes, Gauges, Lack};
use shard::neighbours::NeighbourStatus;
use shard::operator_targets::OperatorTargets;
use shard::{Condition, NodeId};

use crate::driver::Clock;
use crate::status::majority::{Affiliation, Affiliations, HEARING, Majority};
use crate::storage::data_dir::provenance::Provenance;

/// How long a node may be silent before it counts as lost.
const LOST: Duration = Duration::from_secs(120);

/// Whether the server takes requests. If several reasons apply, the first one in the order below is
/// reported; [`Readiness::Ready`] means that none does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    /// The server takes requests.
    Ready,
    /// A stop was requested, or operators want the node drained.
    Draining,
    /// The node's cluster has no majority of the nodes that should hold data, and others of them
    /// belong to another cluster, or may do so.
    Divided,
    /// Some groups that this node should hold do not count it as a voter yet, cannot commit, or are
    /// behind on this node. Or the leader of another group is out of its reach.
    Starting {
        /// Number of such groups.
        groups_not_ready: u64,
    },
    /// This node holds no data, and reaches no ready node that does, or not every leader.
    Unconnected,
    /// The operators' commands are not all known yet.
    Unaware,
    /// The node must verify clients' tokens, and has never received the issuer's keys.
    Keyless,
    /// The wall clocks of most data nodes agree with each other, but not with this node's.
    WrongClock,
}

/// The facts that determine readiness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Grounds {
    /// A stop was requested, or operators want the node drained.
    pub(crate) draining: bool,
    /// The node's cluster has no majority.
    pub(crate) divided: bool,
    /// The node holds no data.
    pub(crate) router: bool,
    /// Groups that this node should hold, and that do not count it as a voter yet, cannot commit,
    /// or are behind on this node. A shard without a report counts as one group.
    pub(crate) groups_not_ready: u64,
    /// Whether another node that holds data is ready, and no leader is out of reach.
    pub(crate) hears_ready: bool,
    /// Whether the operators' commands are known.
    pub(crate) aware: bool,
    /// Whether there have been keys to verify clients' tokens, if tokens must be verified.
    pub(crate) keyed: bool,
    pub(crate) has_wrong_clock: bool,
}

impl Readiness {
    /// The order of the checks is part of the public API.
    pub(crate) fn of(grounds: Grounds) -> Readiness {
        let Grounds {
            draining, divided, router, groups_not_ready, hears_ready, aware, keyed, ..
        } = grounds;
        match () {
            () if draining => Readiness::Draining,
            () if divided => Readiness::Divided,
            () if router && !hears_ready => Readiness::Unconnected,
            () if !router && 0 < groups_not_ready => Readiness::Starting { groups_not_ready },
            () if !aware => Readiness::Unaware,
            () if !keyed => Readiness::Keyless,
            () if grounds.has_wrong_clock => Readiness::WrongClock,
            () => Readiness::Ready,
        }
    }
}

/// A shard's report, updated every half second at least.
#[derive(Debug, Clone, Default)]
pub struct ShardStatus {
    pub gauges: Gauges,
    pub conditions: Vec<Condition>,
    /// The pending deletions and redactions of each group that has some.
    pub deletions_by_group: BTreeMap<GroupId, usize>,
    /// A group that the node cannot serve as it should, and the reason.
    pub failing: Option<(GroupId, Lack)>,
    /// A group without a replica here, whose leader is out of this node's reach.
    pub unreachable_group: Option<GroupId>,
    pub lost_groups: LostGroups,
    /// The groups in which this node has a part, each with the leader as far as this node knows,
    /// and whether this node has a replica.
    pub groups: Vec<(GroupId, Option<NodeId>, bool)>,
    /// Whether it knows of damage that it has yet to repair.
    pub is_damaged: bool,
    /// The last verification of its files that it has passed.
    pub verified: u64,
    /// Why events stay in chunks, as of the last order to evict.
    pub chunk_bytes: ChunkBytes,
}

/// How this node sees another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeLiveness {
    /// Its pulses arrive.
    Alive {
        /// Whether the node reports itself as ready: it votes in all groups that it should hold,
        /// they can commit and it is caught up, and it is not about to stop.
        ready: bool,
        /// The last operators' command that it knows.
        intent: Seq,
    },
    /// It has been silent for less than two minutes.
    Suspect,
    /// It has been silent for two minutes or longer.
    Lost,
}

/// The state of a node, shared by all its cores.
#[derive(Debug)]
pub struct NodeStatus {
    own: NameTag,
    alone: bool,
    factor: u32,
    placement: Placement,
    began: Instant,
    reporter: OnceLock<Box<dyn Reporter>>,
    shards: Vec<Mutex<Option<ShardStatus>>>,
    neighbours: Mutex<Neighbours>,
    /// The times that this node may store, and the clock that they refer to.
    clock: Mutex<Option<(Clock, ClockRange)>>,
    wanted: Mutex<Wanted>,
    /// The last operators' command that was accepted by this node.
    said: AtomicU64,
    leaving: AtomicBool,
    /// Grows whenever the shards need new targets.
    revision: AtomicU64,
    /// The clusters that the nodes belong to.
    affiliations: Mutex<Affiliations>,
    /// Whether this node's cluster had no majority at the last check.
    divided: AtomicBool,
    /// Whether there have ever been keys to verify clients' tokens; not set if tokens are not
    /// verified.
    keyed: OnceLock<Arc<AtomicBool>>,
    /// What the data directory was when the node started, as long as the node lacks something that
    /// others have.
    provenance: Mutex<Provenance>,
    held_back: AtomicBool,
    doubts_archive: AtomicBool,
    /// The nodes that want to replace their damaged files.
    replacements: Mutex<Requests>,
}

/// The part of a server that knows the nodes' names and this node's settings.
pub trait Reporter: fmt::Debug + Send + Sync {
    /// The status report for other nodes: a JSON object.
    fn report(&self, status: &NodeStatus, readiness: Readiness) -> Bytes;

    fn name_of(&self, status: &NodeStatus, node: NameTag) -> String;
}

#[derive(Debug, Default)]
struct Neighbours {
    statuses: Vec<NeighbourStatus>,
    /// When each node was last alive.
    alive_at: BTreeMap<NameTag, Instant>,
}

/// The operators' commands, as far as this node knows them.
#[derive(Debug)]
struct Wanted {
    intent: Intent,
    /// Whether `intent` was ever known to be complete.
    complete: bool,
    /// The nodes that should hold data.
    write: Vec<DataNode>,
}

impl Wanted {
    /// The nodes to drain, each with the number of the command that asked for it.
    fn draining(&self) -> impl Iterator<Item = (NameTag, Seq)> {
        let draining = self.intent.draining().iter().map(|(node, since)| (node.tag(), *since));
        draining.filter(|(node, _)| self.holds_data(*node))
    }

    /// Whether a node should hold data.
    fn holds_data(&self, name: NameTag) -> bool {
        self.write.iter().any(|node| node.name == name)
    }
}

impl NodeStatus {
    /// The state before the shards have reported. `cluster` and `intent` are as the node knew them
    /// when it last ran.
    pub(crate) fn new(placement: Placement, cluster: &Cluster, intent: Intent) -> NodeStatus {
        let own = tag(cluster.own);
        let wanted = Wanted { intent, complete: false, write: cluster.write.clone() };
        let members = cluster.founders.iter().map(|founder| tag(*founder)).chain([own]);
        let status = NodeStatus {
            own,
            alone: cluster.is_alone(),
            factor: cluster.factor,
            placement,
            began: Instant::now(),
            reporter: OnceLock::new(),
            shards: (0..placement.shards()).map(|_| Mutex::default()).collect(),
            neighbours: Mutex::default(),
            clock: Mutex::default(),
            wanted: Mutex::new(wanted),
            said: AtomicU64::new(0),
            leaving: AtomicBool::new(false),
            revision: AtomicU64::new(0),
            affiliations: Mutex::new(Affiliations::new(members)),
            divided: AtomicBool::new(false),
            keyed: OnceLock::new(),
            provenance: Mutex::new(Provenance::Original),
            held_back: AtomicBool::new(false),
            doubts_archive: AtomicBool::new(false),
            replacements: Mutex::default(),
        };
        status.look_at_majority();
        status
    }

    /// Notes the cluster that another node reports to belong to. Returns whether that has changed.
    pub fn note_affiliation(&self, name: NameTag, affiliation: Affiliation) -> bool {
        let is_news = lock(&self.affiliations).note(name, affiliation);
        if is_news {
            self.look_at_majority();
        }
        is_news
    }

    /// Nodes that report to belong to another cluster.
    pub fn elsewhere(&self) -> Vec<NameTag> {
        lock(&self.affiliations).elsewhere().collect()
    }

    /// Whether the node refuses writes, because its cluster has no majority of the nodes that
    /// should hold data and others of them belong to another cluster.
    pub fn is_divided(&self) -> bool {
        self.divided.load(Ordering::Relaxed)
    }

    fn look_at_majority(&self) {
        let write = lock(&self.wanted).write.clone();
        let affiliations = lock(&self.affiliations);
        let divided = match affiliations.majority(&write) {
            Majority::Ours => false,
            Majority::Unknown => self.began.elapsed() < HEARING,
            Majority::Missing => true,
        };
        self.divided.store(divided && !self.alone, Ordering::Relaxed);
        // There are `NODES_MAX` nodes at most.
        gauge!(Metric::NodesElsewhere.name()).set(affiliations.elsewhere().count() as f64);
    }

    /// Whether the server takes requests, and if not, why.
    pub fn readiness(&self) -> Readiness {
        Readiness::of(self.grounds())
    }

    /// Whether only a full disk keeps this node from being ready, and no other node is ready. It
    /// still serves reads and deletions.
    pub fn is_last_resort(&self) -> bool {
        let grounds = self.grounds();
        let lack = |shard: Option<ShardStatus>| shard.map(|it| it.failing.map(|(_, lack)| lack));
        let is_full = self.shards().any(|shard| shard.is_some_and(|it| it.gauges.no_space));
        is_full
            && !grounds.hears_ready
            && !self.is_cut_off()
            && !self.held_back.load(Ordering::Acquire)
            && self.shards().all(|shard| matches!(lack(shard), Some(None | Some(Lack::Room))))
            && Readiness::of(Grounds { groups_not_ready: 0, ..grounds }) == Readiness::Ready
    }

    /// The response to a process of a node that wants to replace its damaged files.
    pub fn consent(&self, requester: NameTag, process: u64) -> Consent {
        let write = lock(&self.wanted).write.clone();
        let neighbours = lock(&self.neighbours).statuses.clone();
        let is_ready =
            |it: ShardStatus| it.failing.is_none() && self.revision() <= it.gauges.targets;
        let doublings = lock(&self.wanted).intent.doublings().ordered;
        // Read first: a report with a later verification may also have the damage that it found.
        let verified = self.shards().map(|it| it.map_or(0, |it| it.verified)).min().unwrap_or(0);
        let responder = Responder {
            own: self.own,
            write: &write,
            factor: self.factor,
            groups: self.placement.groups_after(doublings),
            neighbours: &neighbours,
            is_ready: self.is_up_to_date() && self.shards().all(|it| it.is_some_and(is_ready)),
            is_damaged: self.doubts_archive.load(Ordering::Acquire)
                || self.shards().flatten().any(|it| it.is_damaged),
            verified,
        };
        lock(&self.replacements).respond(&responder, (requester, process), self.monotonic_now())
    }

    /// The verification of this node's files for which another node waits.
    pub(crate) fn verification(&self) -> Option<u64> {
        lock(&self.replacements).verification(self.monotonic_now())
    }

    fn monotonic_now(&self) -> ids::Instant {
        let micros = u64::try_from(self.uptime().as_micros());
        ids::Instant::from_micros(micros.expect("five hundred thousand years"))
    }

    /// Whether groups without a replica here keep this node from being ready.
    fn is_cut_off(&self) -> bool {
        let shards = self.shards().flatten();
        let (unreachable, lost): (Vec<_>, Vec<_>) =
            shards.map(|shard| (shard.unreachable_group, shard.lost_groups)).unzip();
        unreachable.iter().any(Option::is_some) || LostGroups::excess(lost.into_iter()).is_some()
    }

    fn grounds(&self) -> Grounds {
        let write = lock(&self.wanted).write.clone();
        let others = write.iter().map(|node| &node.name).filter(|name| **name != self.own);
        let is_ready = |name: &NameTag| {
            matches!(self.liveness(*name), NodeLiveness::Alive { ready: true, .. })
                && !self.is_draining(*name)
        };
        let is_cut_off = self.is_cut_off();
        Grounds {
            draining: self.leaving() || self.is_draining(self.own),
            divided: self.is_divided(),
            router: self.is_router(),
            groups_not_ready: self.groups_not_ready().max(u64::from(is_cut_off)),
            hears_ready: !is_cut_off && others.into_iter().any(is_ready),
            aware: self.alone || lock(&self.wanted).complete,
            keyed: self.keyed.get().is_none_or(|keyed| keyed.load(Ordering::Acquire)),
            has_wrong_clock: self.clock_error_seconds().is_some(),
        }
    }

    /// Sets the flag that says whether there have been keys to verify clients' tokens. Only the
    /// first call counts.
    pub fn set_keyed(&self, keyed: Arc<AtomicBool>) {
        self.keyed.get_or_init(|| keyed);
    }

    /// Says whether the shards refuse clients until they are compared with the archive.
    pub fn set_held_back(&self, is_held_back: bool) {
        self.held_back.store(is_held_back, Ordering::Release);
    }

    /// Says whether the archive may lack events that this node has evicted. Another node may then
    /// have their last copy, so this one consents to no replacement.
    pub fn set_doubts_archive(&self, doubts: bool) {
        self.doubts_archive.store(doubts, Ordering::Release);
    }

    /// Says what the data directory was when the node started.
    pub fn set_provenance(&self, provenance: Provenance) {
        *lock(&self.provenance) = provenance;
    }

    /// What the data directory was when the node started; the original once all its groups have
    /// been ready.
    pub fn provenance(&self) -> Provenance {
        *lock(&self.provenance)
    }

    /// Whether the node should hold no data.
    pub fn is_router(&self) -> bool {
        !self.holds_data(self.own)
    }

    /// Whether a node of the cluster should hold data.
    pub fn holds_data(&self, name: NameTag) -> bool {
        lock(&self.wanted).holds_data(name)
    }

    fn groups_not_ready(&self) -> u64 {
        let failing: u64 =
            self.shards().map(|shard| shard.map_or(1, |s| s.gauges.groups_not_ready)).sum();
        failing.max(u64::from(self.held_back.load(Ordering::Acquire)))
    }

    /// The last report of each shard; `None` for a shard without one.
    pub fn shards(&self) -> impl Iterator<Item = Option<ShardStatus>> {
        self.shards.iter().map(|shard| lock(shard).clone())
    }

    /// Stores a shard's report.
    pub(crate) fn report(&self, shard: ShardId, status: ShardStatus) {
        *lock(&self.shards[shard.0 as usize]) = Some(status);
        let ready = |shard: Option<ShardStatus>| shard.is_some_and(|s| s.failing.is_none());
        let is_copy = self.provenance() != Provenance::Original;
        if is_copy && self.shards().all(ready) {
            self.set_provenance(Provenance::Original);
        }
    }

    /// Number of groups that this node leads and another node could lead. A shard that has not
    /// reported since the last change of targets counts as one group at least.
    pub fn groups_to_give(&self) -> u64 {
        let revision = self.revision();
        let to_give =
            |gauges: Gauges| gauges.groups_to_give.max(u64::from(gauges.targets < revision));
        self.shards().map(|shard| shard.map_or(1, |shard| to_give(shard.gauges))).sum()
    }

    /// Stores what a shard knows of other nodes.
    pub(crate) fn report_neighbours(&self, statuses: Vec<NeighbourStatus>) {
        let mut neighbours = lock(&self.neighbours);
        let now = Instant::now();
        for status in statuses.iter().filter(|status| status.alive) {
            neighbours.alive_at.insert(tag(status.node), now);
        }
        // A node that was last alive before that counts as lost, whether it is listed or not.
        neighbours.alive_at.retain(|_, at| now.duration_since(*at) < LOST);
        let alive: Vec<NameTag> =
            statuses.iter().filter(|status| status.alive).map(|status| tag(status.node)).collect();
        neighbours.statuses = statuses;
        drop(neighbours);
        let mut affiliations = lock(&self.affiliations);
        for name in alive {
            affiliations.note(name, Affiliation::Here);
        }
        drop(affiliations);
        self.look_at_majority();
    }

    pub(crate) fn report_clock(&self, clock: Clock, range: ClockRange) {
        *lock(&self.clock) = Some((clock, range));
    }

    /// Whether this node may store its present time. A step of its clock shows at once.
    pub fn trusts_clock(&self) -> bool {
        lock(&self.clock).is_none_or(|(clock, range)| range.contains(clock.now(Instant::now())))
    }

    /// By how much this node's clock is ahead, or behind if negative, if it is wrong.
    pub fn clock_error_seconds(&self) -> Option<i64> {
        lock(&self.shards[0]).as_ref()?.conditions.iter().find_map(|condition| match condition {
            Condition::WrongClock { seconds } => Some(*seconds),
            _ => None,
        })
    }

    /// How this node sees another one.
    pub fn liveness(&self, name: NameTag) -> NodeLiveness {
        let neighbours = lock(&self.neighbours);
        let alive = |status: &&NeighbourStatus| tag(status.node) == name && status.alive;
        if let Some(status) = neighbours.statuses.iter().find(alive) {
            let ready = status.ready && !status.draining;
            return NodeLiveness::Alive { ready, intent: Seq(status.intent) };
        }
        let since = neighbours.alive_at.get(&name).copied().unwrap_or(self.began);
        if since.elapsed() < LOST { NodeLiveness::Suspect } else { NodeLiveness::Lost }
    }

    /// The operators' commands, as far as this node knows them.
    pub fn intent(&self) -> Intent {
        lock(&self.wanted).intent.clone()
    }

    /// Sets the operators' commands, the nodes that should hold data as a result, and whether these
    /// were all commands until a moment ago.
    pub fn set_intent(&self, intent: &Intent, write: Vec<DataNode>, complete: bool) {
        let mut known = lock(&self.wanted);
        let is_news = known.intent != *intent || known.write != write;
        if is_news || (complete && !known.complete) {
            *known = Wanted { intent: intent.clone(), complete: known.complete || complete, write };
            // Increased before the new targets can be read: by this number one can tell which
            // shards do not know them yet.
            self.revision.fetch_add(1, Ordering::Release);
        }
    }

    /// Whether the known commands were complete once, and no node has reported newer ones.
    pub fn is_up_to_date(&self) -> bool {
        lock(&self.wanted).complete && !self.is_behind()
    }

    /// Notes that this node has accepted an operators' command.
    pub fn note_said(&self, seq: Seq) {
        self.said.fetch_max(seq.0, Ordering::Relaxed);
    }

    /// Whether this node or another one knows of operators' commands that are missing here.
    pub fn is_behind(&self) -> bool {
        let known = lock(&self.wanted).intent.seq().0;
        let statuses = &lock(&self.neighbours).statuses;
        let heard = statuses.iter().filter(|status| status.alive).map(|status| status.intent);
        known < heard.max().unwrap_or(0).max(self.said.load(Ordering::Relaxed))
    }

    /// Whether operators want a node drained. It has no meaning for a node that should hold no
    /// data.
    pub fn is_draining(&self, name: NameTag) -> bool {
        lock(&self.wanted).draining().any(|(node, _)| node == name)
    }

    /// Whether this node is drained: operators asked for it, the node leads no group that another
    /// one could lead, and every live node knows the command.
    pub fn is_drained(&self) -> bool {
        let own = lock(&self.wanted).draining().find(|(node, _)| *node == self.own);
        let Some((_, since)) = own else { return false };
        let statuses = lock(&self.neighbours).statuses.clone();
        let everybody = statuses.iter().filter(|s| s.alive).all(|s| since.0 <= s.intent);
        everybody && self.groups_to_give() == 0
    }

    /// Starts to hand leadership over to other nodes, because this node is about to stop.
    pub(crate) fn leave(&self) {
        self.leaving.store(true, Ordering::Release);
        self.revision.fetch_add(1, Ordering::Release);
    }

    /// Whether the node is about to stop.
    pub(crate) fn leaving(&self) -> bool {
        self.leaving.load(Ordering::Acquire)
    }

    /// How long the node has been running.
    pub fn uptime(&self) -> Duration {
        self.began.elapsed()
    }

    /// The status report for other nodes, as of now: a JSON object.
    pub(crate) fn own_report(&self, readiness: Readiness) -> Bytes {
        let reporter = self.reporter.get();
        reporter.map_or(Bytes::from_static(b"{}"), |reporter| reporter.report(self, readiness))
    }

    /// A node's name, for the log.
    pub(crate) fn name_of(&self, node: NameTag) -> String {
        let name = self.reporter.get().map(|reporter| reporter.name_of(self, node));
        name.unwrap_or_else(|| format!("{:08x}", node.0))
    }

    /// Only the first call counts.
    pub fn set_reporter(&self, reporter: impl Reporter + 'static) {
        self.reporter.get_or_init(|| Box::new(reporter));
    }

    pub fn own(&self) -> NameTag {
        self.own
    }

    /// Whether the cluster has no other node.
    pub fn is_alone(&self) -> bool {
        self.alone
    }

    /// Changes whenever the operators' targets change.
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    pub(crate) fn targets(&self) -> OperatorTargets {
        // Read first. If the targets change in between, they are sent with the old number, and then
        // once more.
        let number = self.revision();
        let wanted = lock(&self.wanted);
        let intent = &wanted.intent;
        let mut draining: Vec<NameTag> = wanted.draining().map(|(node, _)| node).collect();
        if self.leaving() && !draining.contains(&self.own) {
            draining.push(self.own);
        }
        OperatorTargets {
            number,
            seq: intent.seq().0,
            complete: wanted.complete,
            write: wanted.write.clone(),
            draining,
            preferred: intent
                .preferred()
                .iter()
                .map(|(group, node)| (*group, node.tag()))
                .collect(),
            doublings: intent.doublings(),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! The operators' interface of a node. `routes` has its table, `health` and `startup_listener`
//! respond to health checks, and `pages` has the web pages. `commands` carries out commands, and
//! `follow` replicates them to each node. `members` shows which nodes hold which groups, `archive`
//! the state of the archive. `import` imports sessions, `tenants` moves them to other tenants,
//! `zone` records the node's zone, and `doubling` doubles the groups. `problems` finds what is
//! wrong, for `overview` and for the alerts' `gauges`. `callers` shows and restricts callers, and
//! `restriction_copy` archives those restrictions. `replication` tells a backup whether the node is
//! behind. `stalled_changes` notices moves, doublings and drains that make no progress.
//! `opening` keeps clients away from a new cluster until it has restored its archive.

mod archive;
mod callers;
mod commands;
pub(crate) mod doubling;
mod erasures;
mod follow;
mod gauges;
pub(crate) mod health;
mod import;
mod members;
mod opening;
mod overview;
pub(crate) mod pages;
mod problems;
mod reconciliation;
mod replication;
mod restriction_copy;
pub(crate) mod routes;
mod session_store;
pub(crate) mod stalled_changes;
mod start;
pub(crate) mod startup_listener;
mod tenants;
mod zone;

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gauges::OtherArchive;
use http::Connection;
use model::api::GroupRow;
use model::cluster::{MemberId, NameTag, NodeName, replicas};
use model::config::{ClusterConfig, Secret};
use model::error::Code;
use model::health::Cause;
use model::ids::GroupId;
use node::{Gateway, NodeLiveness, NodeStatus, Readiness, SettingsFile};
use opening::Opening;
use overview::cores::CoreThreads;
use peer::Links;
use runtime::rt;
use serde_json::{Map, Value, json};
use sessions::Notices;
use sessions::auth::Auth;
use stalled_changes::StalledChanges;

pub use archive::{ArchiveBacklog, ArchiveOwnership, ArchiveReport, ArchiveState, ArchiveWatch};
pub(crate) use follow::follow;
pub(crate) use gauges::{follow_other_archive, measure};
pub use import::{
    ArchiveLookup, FoundSession, IMPORT_BATCH_SESSIONS_MAX, Lookup, MarkedLife, MarkedRange,
    Position, PositionQuery,
};
#[cfg(test)]
pub(crate) use members::shares;
pub(crate) use opening::open_if_empty;
pub use overview::BackupBytes;
pub use overview::node_report::{CoreLoad, NodeReport, ReceivedReport, StartReport};
pub use overview::response::{ArchiveRow, NodeRow, Overview};
#[cfg(test)]
pub(crate) use overview::{absence, groups, hindrance};
pub(crate) use overview::{overview, reason, report, says_ready};
#[cfg(test)]
pub(crate) use problems::judge;
pub use reconciliation::Reconciliation;
pub(crate) use restriction_copy::copy_restrictions;
pub(crate) use start::{start, starting_overview};
pub(crate) use zone::record_zone;

/// How long a request for the ready nodes waits for nodes that have not reported yet whether they
/// are ready.
const READY_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval while it waits.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long after this node's start another running node may not be connected yet.
const CONNECTED: Duration = Duration::from_secs(10);

/// How the process began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Startup {
    /// The process founded its cluster.
    Founding,
    /// It joined an existing cluster, with an empty data directory.
    Joining,
    /// It was a node of its cluster before.
    Restart,
}

impl Startup {
    /// Its name in readiness checks and in the log.
    pub fn name(self) -> &'static str {
        match self {
            Startup::Founding => "founding",
            Startup::Joining => "joining",
            Startup::Restart => "restart",
        }
    }
}

/// Settings of the operators' interface. One for a process.
#[derive(Debug)]
pub struct OperatorConfig {
    pub cluster: ClusterConfig,
    /// The number of groups that the cluster was founded with.
    pub groups: u32,
    pub data_dir: PathBuf,
    /// The operators' token, which their requests must carry.
    pub token: Secret,
    /// How the process began.
    pub startup: Startup,
    /// The connections with other nodes, including nodes that are not configured; `None` for a
    /// single node.
    pub links: Option<Links>,
    /// Stores the settings that follow from operators' commands; `None` to keep them in memory
    /// only.
    pub keeper: Option<SettingsFile>,
}

/// The bounds that decide when operators are warned.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Bytes that sessions may hold in memory, on the whole node.
    pub session_store_bytes: u64,
    /// Whether eviction lets the data directory fill the disk up to the level of the warning.
    pub fills_disk: bool,
}

/// The operators' interface of a node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Operator {
    config: Arc<OperatorConfig>,
    /// `None` for a node without an archive.
    archive: Option<ArchiveWatch>,
    pub(crate) archive_lookup: Option<Arc<dyn ArchiveLookup>>,
    notices: Vec<(Cause, Notices)>,
    /// The fingerprint of the key of the cluster's tokens.
    signing_key: Option<String>,
    bounds: Bounds,
    backup_bytes: Arc<BackupBytes>,
    other_archive: OtherArchive,
    stalled_changes: StalledChanges,
    pub(crate) core_threads: CoreThreads,
    reconciliation: Reconciliation,
    opening: Opening,
}

/// What the handler of an operator's request works with.
#[derive(Clone, Copy)]
pub(crate) struct OpsClient<'a> {
    connection: &'a Connection,
    shared: &'a Rc<sessions::Shared>,
    operator: &'a Operator,
}

impl Operator {
    /// Without an archive, bounds and further warnings.
    pub fn new(config: OperatorConfig) -> Operator {
        Operator {
            config: Arc::new(config),
            archive: None,
            archive_lookup: None,
            notices: Vec::new(),
            signing_key: None,
            bounds: Bounds { session_store_bytes: u64::MAX, fills_disk: false },
            backup_bytes: Arc::default(),
            other_archive: OtherArchive::default(),
            stalled_changes: StalledChanges::default(),
            core_threads: CoreThreads::default(),
            reconciliation: Reconciliation::default(),
            opening: Opening::default(),
        }
    }

    /// Sets the node's archive, if it has one.
    #[must_use]
    pub fn with_archive(self, archive: Option<ArchiveWatch>) -> Operator {
        Operator { archive, ..self }
    }

    /// Lets imports read the node's archive, if it has one.
    #[must_use]
    pub fn with_archive_lookup(self, archive_lookup: Option<Arc<dyn ArchiveLookup>>) -> Operator {
        Operator { archive_lookup, ..self }
    }

    #[must_use]
    pub fn with_bounds(self, bounds: Bounds) -> Operator {
        Operator { bounds, ..self }
    }

    /// Sets the measurement of the space that backups hold.
    #[must_use]
    pub fn with_backup_bytes(self, backup_bytes: Arc<BackupBytes>) -> Operator {
        Operator { backup_bytes, ..self }
    }

    /// Adds further warnings for operators, which all have one cause.
    #[must_use]
    pub fn with_notices(mut self, cause: Cause, notices: Notices) -> Operator {
        self.notices.push((cause, notices));
        self
    }

    /// Adds what operators must know about the cluster's tokens.
    pub(crate) fn with_auth(self, auth: &Auth) -> Operator {
        let operator = Operator { signing_key: auth.signing_key(), ..self };
        operator
            .with_notices(Cause::BackendTokenExpires, auth.callers.expiry_notices())
            .with_notices(Cause::BackendTokenFuture, auth.callers.postdated_notices())
    }

    /// A member's name, as the nodes of the cluster know it.
    pub(crate) fn member_name(&self, gateway: &Gateway, member: MemberId) -> String {
        name_of(&self.known(gateway.stopper().status()), member.tag())
    }

    /// The state of the archive; `None` for a node without one.
    fn archive(&self) -> Option<ArchiveReport> {
        self.archive.as_ref().map(|watch| watch.look().report())
    }

    /// Compares a token with the operators' token in constant time.
    pub(crate) fn admits(&self, token: &[u8]) -> bool {
        blake3::hash(token) == blake3::hash(self.config.token.expose())
    }

    pub(crate) fn startup(&self) -> Startup {
        self.config.startup
    }

    /// The nodes that are to hold data, ordered by name.
    fn write(&self, status: &NodeStatus) -> Vec<NodeName> {
        status.intent().write(&self.config.cluster.write)
    }

    /// Finds a node among those that are to hold data, by its name with or without host. Without a
    /// name, returns this node.
    ///
    /// # Errors
    /// `InvalidWriteNode`.
    fn write_node(&self, status: &NodeStatus, name: Option<&str>) -> Result<NodeName, Code> {
        let name = name.unwrap_or(self.config.cluster.own.as_str());
        let short = name.split_once('@').map_or(name, |(short, _)| short);
        let write = self.write(status);
        let called = |wanted: &str| write.iter().find(|node| node.as_str() == wanted).cloned();
        called(name).or_else(|| called(short)).ok_or(Code::InvalidWriteNode)
    }

    /// The number of groups. A doubling counts once all groups have split.
    fn groups(&self, status: &NodeStatus) -> u32 {
        self.config.groups << status.intent().doublings().complete
    }

    /// The group with this number.
    ///
    /// # Errors
    /// `InvalidGroupId`.
    pub(crate) fn group(&self, status: &NodeStatus, number: &str) -> Result<GroupId, Code> {
        let digits = number.bytes().all(|byte| byte.is_ascii_digit());
        let group = number.parse().ok().filter(|group| digits && *group < self.groups(status));
        group.map(GroupId).ok_or(Code::InvalidGroupId)
    }

    /// The nodes that can take any request: alive, ready, and not draining.
    pub(crate) fn ready_nodes(&self, status: &NodeStatus, own: Readiness) -> Vec<String> {
        let is_ready = |node: &NodeName| {
            self.is_caught_up(status, own, node) && !status.is_draining(node.tag())
        };
        let write = self.write(status);
        write.iter().filter(|node| is_ready(node)).map(NodeName::to_string).collect()
    }

    /// Whether some node may be ready but has not reported it yet: it has not connected since this
    /// process began, or was not ready in its last heartbeat.
    fn awaits_word(&self, status: &NodeStatus) -> bool {
        let others = self.write(status);
        let mut others = others.iter().filter(|node| **node != self.config.cluster.own);
        others.any(|node| match status.liveness(node.tag()) {
            NodeLiveness::Alive { ready, .. } => !ready && !status.is_draining(node.tag()),
            NodeLiveness::Suspect => status.uptime() < CONNECTED,
            NodeLiveness::Lost => false,
        })
    }

    /// Whether all groups of a node can commit and have caught up there, as far as this node knows.
    fn is_caught_up(&self, status: &NodeStatus, own: Readiness, node: &NodeName) -> bool {
        if *node == self.config.cluster.own {
            return own == Readiness::Ready;
        }
        matches!(status.liveness(node.tag()), NodeLiveness::Alive { ready: true, .. })
    }

    /// All known nodes, ordered by name: this one, configured ones, those that operators have
    /// added, and those found by DNS.
    fn known(&self, status: &NodeStatus) -> Vec<NodeName> {
        let OperatorConfig { cluster, links, .. } = &*self.config;
        let intent = status.intent();
        let mut known = vec![cluster.own.clone()];
        known.extend(cluster.nodes.iter().map(|node| node.name.clone()));
        known.extend(intent.places().map(|node| node.name.clone()));
        known.extend(links.iter().flat_map(Links::names));
        known.sort_unstable();
        known.dedup();
        known
    }

    /// Whether operators have removed a node that has stopped since. Configurations may still name
    /// it for a long time.
    fn is_gone(&self, status: &NodeStatus, node: &NodeName) -> bool {
        status.intent().is_removed(node) && !self.is_alive(status, node)
    }

    /// Whether heartbeats from a node arrive.
    fn is_alive(&self, status: &NodeStatus, node: &NodeName) -> bool {
        *node == self.config.cluster.own
            || matches!(status.liveness(node.tag()), NodeLiveness::Alive { .. })
    }

    /// A node's state, as the public API names it.
    fn word(&self, status: &NodeStatus, node: &NodeName) -> &'static str {
        match status.liveness(node.tag()) {
            _ if status.is_draining(node.tag()) => "draining",
            _ if self.is_alive(status, node) => "ready",
            NodeLiveness::Lost => "lost",
            NodeLiveness::Suspect | NodeLiveness::Alive { .. } => "suspect",
        }
    }

    /// The state of the node and its cluster, in the format of the public API.
    pub(crate) fn status(&self, status: &NodeStatus, own: Readiness) -> Value {
        let OperatorConfig { cluster, data_dir, .. } = &*self.config;
        let shards: Vec<_> = status.shards().flatten().collect();
        let all = shards.iter().flat_map(|shard| &shard.groups);
        let mut local: Vec<u32> = all.filter(|group| group.2).map(|group| group.0.0).collect();
        local.sort_unstable();
        json!({
            "node": cluster.own.as_str(),
            "local_write_node": !status.is_router(),
            "local_mode": mode(status.is_router()),
            "local_ready": own == Readiness::Ready,
            "local_drained": status.is_drained(),
            "write_nodes": names(&self.write(status)),
            "write_replication_factor": cluster.factor,
            "num_groups": self.groups(status),
            "groups_doubling": status.intent().doublings().is_running(),
            "local_groups": local,
            "groups_short_of_copies": shards.iter().map(|s| s.gauges.groups_short).sum::<u64>(),
            "groups_lost_with_a_zone": shards.iter().map(|s| s.gauges.groups_of_one_zone).sum::<u64>(),
            "nodes_of_other_clusters": self.elsewhere(status),
            "nodes_of_other_auth_mode": names(&self.other_modes()),
            "raft_storage": {
                "starcite_data_dir": data_dir.display().to_string(),
                "ra_data_dir": data_dir.display().to_string(),
                "ra_wal_data_dir": data_dir.display().to_string(),
            },
            "observer": self.observer(status, own),
            "archive": self.archive(),
        })
    }

    /// Why a node is not ready whose cluster has no majority: other nodes belong to another
    /// cluster, or have not reported yet to which one.
    pub(crate) fn division(&self, status: &NodeStatus) -> Value {
        let elsewhere = self.elsewhere(status);
        json!({
            "startup_mode": self.config.startup.name(),
            "probe_result": if elsewhere.is_empty() { "startup_sync" } else { "membership" },
            "nodes_of_other_clusters": elsewhere,
        })
    }

    /// Configured nodes that belong to another cluster.
    fn elsewhere(&self, status: &NodeStatus) -> Vec<String> {
        let known = self.known(status);
        let elsewhere = status.elsewhere().into_iter();
        let mut names: Vec<String> = elsewhere.map(|tag| name_of(&known, tag)).collect();
        names.sort_unstable();
        names
    }

    /// Nodes with which no client requests are exchanged.
    fn other_modes(&self) -> Vec<NodeName> {
        self.config.links.iter().flat_map(Links::other_modes).collect()
    }

    fn observer(&self, status: &NodeStatus, own: Readiness) -> Value {
        let (mut known, write) = (self.known(status), self.write(status));
        known.retain(|node| !self.is_gone(status, node));
        let statuses: Map<String, Value> = known
            .iter()
            .map(|node| (node.as_str().to_owned(), json!(self.word(status, node))))
            .collect();
        let those = |wanted: &dyn Fn(&NodeName) -> bool| -> Vec<&str> {
            known.iter().filter(|node| wanted(node)).map(|node| node.as_str()).collect()
        };
        let caught_up =
            |node: &NodeName| write.contains(node) && self.is_caught_up(status, own, node);
        json!({
            "status": if own == Readiness::Unaware { "down" } else { "ok" },
            "visible_nodes": those(&|node| self.is_alive(status, node)),
            "ready_nodes": self.ready_nodes(status, own),
            "node_statuses": statuses,
            "raft_ready_nodes": those(&caught_up),
        })
    }

    /// The nodes that should hold a group, and the one that leads it, as its leader reports them.
    pub(crate) async fn holders(&self, gateway: &Gateway, group: GroupId) -> Value {
        let row = gateway.group(group).await;
        let stopper = gateway.stopper();
        let status = stopper.status();
        let (known, intent) = (self.known(status), status.intent());
        let name = |tag: NameTag| name_of(&known, tag);
        let data = intent.data_nodes(&self.config.cluster.write);
        let holders = replicas(group, &data, self.config.cluster.factor);
        let those = |members: fn(&GroupRow) -> &Vec<model::cluster::MemberId>| -> Vec<String> {
            row.iter().flat_map(members).map(|member| name(member.tag())).collect()
        };
        json!({
            "group": group.0,
            "replicas": holders.into_iter().map(name).collect::<Vec<String>>(),
            "leader": row.as_ref().map(|row| name(row.leader.tag())),
            "preferred": intent.preferred().get(&group).map(NodeName::as_str),
            "voters": those(|row| &row.voters),
            "learners": those(|row| &row.learners),
        })
    }
}

/// The nodes that can take any request, after each has had time to report its state. A node that
/// has just become ready itself may not have received heartbeats from the others yet. One that is
/// short of CPU reports in its heartbeats that it is not ready. So these nodes are asked directly.
pub(crate) async fn heard_ready_nodes(operator: &Operator, gateway: &Gateway) -> Vec<String> {
    let (began, stopper) = (Instant::now(), gateway.stopper());
    let status = stopper.status();
    loop {
        let mut ready = operator.ready_nodes(status, stopper.readiness());
        if !operator.awaits_word(status) {
            return ready;
        }
        let reports = gateway.reports().await;
        let say_so: Vec<NameTag> = reports
            .iter()
            .filter(|(_, report)| says_ready(report))
            .map(|(node, _)| *node)
            .collect();
        let mut wanted = operator.write(status);
        wanted.retain(|node| !status.is_draining(node.tag()));
        let is_ready = |node: &&NodeName| {
            say_so.contains(&node.tag()) || ready.iter().any(|name| name == node.as_str())
        };
        ready = wanted.iter().filter(is_ready).map(NodeName::to_string).collect();
        if ready.len() == wanted.len() || READY_TIMEOUT <= began.elapsed() {
            return ready;
        }
        rt::sleep(READY_POLL_INTERVAL).await;
    }
}

/// The node name for a tag, or the tag's number if no known node has it.
fn name_of(known: &[NodeName], tag: NameTag) -> String {
    let found = known.iter().find(|node| node.tag() == tag);
    found.map_or_else(|| format!("{:08x}", tag.0), NodeName::to_string)
}

fn names(nodes: &[NodeName]) -> Vec<&str> {
    nodes.iter().map(NodeName::as_str).collect()
}

/// The type of a node, as the public API names it.
pub(crate) fn mode(is_router: bool) -> &'static str {
    if is_router { "router_node" } else { "write_node" }
}

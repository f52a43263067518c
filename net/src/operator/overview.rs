//! The overview of the cluster: each node with its state and problems, and a summary for operators.

mod conditions;
pub(super) mod cores;
pub(crate) mod groups;
pub(super) mod node_report;
mod overdue_erasure;
pub(super) mod response;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::meters::last_hour::History;
use model::api::GroupRow;
use model::cluster::{DataNode, MemberId, NameTag, NodeName};
use model::health::Cause;
use model::json::JsonBuf;
use node::storage::data_dir::provenance::Provenance;
use node::{
    Gateway, NodeLiveness, NodeStatus, Readiness, Reporter, Resources, ShardStatus, StartStep,
};

use super::archive::archives;
use super::members::{Share, address, shares};
use super::problems::{Problem, find, judge};
use super::session_store::SessionStore;
use super::{Operator, name_of};
use groups::{GroupCounts, NodesByTag, deletions_pending};
use node_report::{NodeReport, ReceivedReport, StartReport};
use response::{CauseRow, NodeRow, Overview};

/// For this long after a start, another node's report may arrive before its first pulse.
const FIRST_PULSES: Duration = Duration::from_secs(1);
const RAFT_SYNC: &str = "raft_sync";
const WRONG_CLOCK: &str = "wrong_clock";

/// The latest measurement of the disk space that backups hold.
#[derive(Debug, Default)]
pub struct BackupBytes {
    /// Files of the node that backups have linked.
    pub shared: AtomicU64,
    /// What only the backups in the data directory keep.
    pub exclusive: AtomicU64,
}

/// Why a node accepts no requests, as readiness checks name it; `None` if it does.
pub(crate) fn reason(readiness: Readiness) -> Option<&'static str> {
    match readiness {
        Readiness::Ready => None,
        Readiness::Draining => Some("draining"),
        Readiness::Divided | Readiness::Starting { .. } => Some(RAFT_SYNC),
        Readiness::Unconnected => Some("router_sync"),
        Readiness::Unaware => Some("observer_sync"),
        Readiness::Keyless => Some("issuer_keys"),
        Readiness::WrongClock => Some(WRONG_CLOCK),
    }
}

/// Makes the node answer requests for its state.
pub(crate) fn report(gateway: &Gateway, operator: Operator, history: History) {
    let (stopper, cores) = (gateway.stopper(), gateway.cores());
    // A doubling keeps both halves of a group on its shard, so it cannot employ further cores.
    let placement = gateway.placement();
    let cores_for_groups = cores.min(placement.shards().min(placement.groups()) as usize);
    stopper.status().set_reporter(OwnReporter { operator, history, cores, cores_for_groups });
}

#[derive(Debug)]
struct OwnReporter {
    operator: Operator,
    history: History,
    cores: usize,
    cores_for_groups: usize,
}

impl Reporter for OwnReporter {
    fn report(&self, status: &NodeStatus, readiness: Readiness) -> Bytes {
        let report = NodeReport {
            minutes: Some(JsonBuf::of(&self.history.minutes())),
            ten_seconds: Some(JsonBuf::of(&self.history.steps())),
            core_loads: self.operator.core_threads.loads(status, self.cores),
            cores_for_groups: Some(self.cores_for_groups),
            ..own_report(&self.operator, status, readiness)
        };
        Bytes::from(serde_json::to_vec(&report).expect("a report has only text as keys"))
    }

    fn name_of(&self, status: &NodeStatus, node: NameTag) -> String {
        name_of(&self.operator.known(status), node)
    }
}

/// A node's report, without its history and the loads of its cores.
pub(super) fn own_report(operator: &Operator, status: &NodeStatus, own: Readiness) -> NodeReport {
    let resources = Resources::look(&operator.config.data_dir);
    let shards: Vec<_> = status.shards().flatten().collect();
    let sum = |gauge: fn(&ShardStatus) -> u64| shards.iter().map(gauge).sum::<u64>();
    let session_store = SessionStore::of(status, operator.bounds.session_store_bytes);
    let mut notices: Vec<(Cause, String)> = session_store.notice().into_iter().collect();
    for (cause, texts) in &operator.notices {
        notices.extend(texts.get().into_iter().map(|text| (*cause, text)));
    }
    let deletions = shards.iter().flat_map(|shard| &shard.deletions_by_group);

    NodeReport {
        version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        uptime_seconds: Some(status.uptime().as_secs()),
        uptime_ms: status.uptime().as_millis(),
        reason: Some(reason(own).map(str::to_owned)),
        divided: status.is_divided() && !status.elsewhere().is_empty(),
        start: StartStep::of_shards(&shards)
            .map(|step| StartReport { percent: step.percent, step: step.name.to_owned() }),
        started_on: started_on(status.provenance()).map(str::to_owned),
        groups_hosted: sum(|shard| shard.gauges.groups_hosted).try_into().unwrap_or(u32::MAX),
        groups_not_ready: sum(|shard| shard.gauges.groups_not_ready),
        deletions_pending: sum(|shard| shard.gauges.deletions_pending),
        deletions_by_group: deletions.map(|(group, count)| (group.0, *count)).collect(),
        stalled_changes: operator.stalled_changes.lock().clone(),
        chunks_to_repack: sum(|shard| shard.gauges.chunks_to_repack),
        chunks_repacked: sum(|shard| shard.gauges.chunks_repacked),
        sessions: sum(|shard| shard.gauges.sessions),
        tails: sum(|shard| shard.gauges.tails),
        disk_free_bytes: resources.disk_free_bytes,
        disk_used_bytes: resources.disk_used_bytes,
        disk_is_filled_by_design: operator.bounds.fills_disk,
        session_store_percent: session_store.percent,
        disk_bytes: resources.disk_bytes,
        disk_free_inodes: resources.disk_free_inodes,
        backup_shared_bytes: operator.backup_bytes.shared.load(Ordering::Relaxed),
        backup_exclusive_bytes: operator.backup_bytes.exclusive.load(Ordering::Relaxed),
        memory_bytes: resources.memory_bytes,
        archive: Some(operator.archive()),
        signing_key: operator.signing_key.clone(),
        io: Some(runtime::io_path::summary()),
        cores: Some(runtime::pinning::current().to_string()),
        notice_causes: notices.iter().map(|(cause, _)| cause.name().to_owned()).collect(),
        notices: notices.into_iter().map(|(_, text)| text).collect(),
        ..conditions::report(operator, status)
    }
}

/// Which copy of its data directory a node started on and has yet to bring up to date; `None` for
/// the original.
fn started_on(provenance: Provenance) -> Option<&'static str> {
    match provenance {
        Provenance::Original => None,
        Provenance::Backup => Some("backup"),
        Provenance::Moved => Some("copy"),
    }
}

/// Whether a node reports that it accepts requests.
pub(crate) fn says_ready(report: &[u8]) -> bool {
    ReceivedReport::parse(report).fields.reason == Some(None)
}

/// The overview in JSON.
pub(crate) async fn overview(operator: &Operator, gateway: &Gateway) -> Bytes {
    let rows = gateway.groups(gateway.doublings().complete).await;
    let reports: BTreeMap<NameTag, Bytes> = gateway.reports().await.into_iter().collect();
    let stopper = gateway.stopper();
    let status = stopper.status();
    let (cluster, intent) = (&operator.config.cluster, status.intent());
    let (known, write) = (operator.known(status), operator.write(status));
    let data = intent.data_nodes(&cluster.write);
    let (shares, moving) = shares(&rows, &data, cluster.factor);
    let lags = lags(&rows);
    let (other_modes, elsewhere) = (operator.other_modes(), status.elsewhere());
    let node = |name: &NodeName| {
        let tag = name.tag();
        let Share { votes, leads, .. } = shares.get(&tag).copied().unwrap_or_default();
        let report = reports.get(&tag).map(|json| ReceivedReport::parse(json));
        // Pulses are small, so they pass a link that drops the packets of a report.
        let says_unready = matches!(status.liveness(tag), NodeLiveness::Alive { ready: false, .. });
        let is_cut_off = !gateway.is_connected(tag) && !other_modes.contains(name);
        let state = match state(status, &elsewhere, tag, report.as_ref()) {
            // The shards report a lost connection up to half a second later.
            "ready" if report.is_none() && is_cut_off => "suspect",
            "ready" if report.is_none() && says_unready => "starting",
            state => state,
        };
        // Only a leader reports a group's voters. Without one, the node's own count must do.
        let hosted = report.as_ref().map_or(0, |report| report.fields.groups_hosted);
        let groups = if rows.contains(&None) { votes.max(hosted) } else { votes };
        NodeRow {
            node: name.to_string(),
            address: address(cluster, &intent, name),
            zone: intent.zone(name).map(str::to_owned),
            state: state.to_owned(),
            data: write.contains(name),
            groups,
            leads,
            lag_entries: lags.get(&tag).copied().unwrap_or(0),
            other_auth_mode: other_modes.contains(name),
            report,
        }
    };
    let listed = known.iter().filter(|name| operator.is_listed(status, name, &shares));
    let nodes: Vec<NodeRow> = listed.clone().map(node).collect();
    let by_tag: NodesByTag<'_> = listed.map(NodeName::tag).zip(&nodes).collect();

    let groups = GroupCounts::of(&rows, &by_tag);
    let (verdict, problems) = judge(&nodes, groups);
    let cause = |Problem { cause, verdict, text }| CauseRow {
        cause: cause.name().to_owned(),
        problem: text,
        verdict: verdict.name().to_owned(),
    };
    let leader = |row: &Option<GroupRow>| row.as_ref().map(|row| name_of(&known, row.leader.tag()));
    let overview = Overview {
        node: cluster.own.to_string(),
        verdict: verdict.name().to_owned(),
        problems,
        causes: find(&nodes, groups).into_iter().map(cause).collect(),
        archives: archives(&nodes),
        deletions_pending: deletions_pending(&rows, &by_tag),
        leaders: rows.iter().map(leader).collect(),
        groups_moving: moving,
        groups_doubling: intent.doublings().is_running(),
        groups_without_leader: groups.leaderless,
        groups_lost_with_a_zone: lost_with_a_zone(&rows, &data),
        nodes,
    };
    Bytes::from(serde_json::to_vec(&overview).expect("an overview has only text as keys"))
}

/// A node's state as this node sees it. `elsewhere` has the nodes of other clusters.
pub(super) fn state(
    status: &NodeStatus,
    elsewhere: &[NameTag],
    node: NameTag,
    report: Option<&ReceivedReport>,
) -> &'static str {
    let liveness = match status.liveness(node) {
        _ if node == status.own() => None,
        _ if elsewhere.contains(&node) => Some("elsewhere"),
        liveness => absence(liveness, report.is_some(), status.uptime()),
    };
    let draining = status.is_draining(node).then_some("draining");
    liveness.or(draining).or(report.and_then(|report| hindrance(&report.fields))).unwrap_or("ready")
}

/// The state of a live node that cannot serve as it should.
pub(crate) fn hindrance(report: &NodeReport) -> Option<&'static str> {
    // A full node falls behind, and its readiness cannot tell that from a start.
    let lags_at_most = report.reason().is_none_or(|reason| reason == RAFT_SYNC);
    if report.disk_is_full && lags_at_most && report.start.is_none() && !report.divided {
        return Some("full");
    }
    report.reason().map(|reason| if reason == WRONG_CLOCK { WRONG_CLOCK } else { "starting" })
}

/// The state of a node that sends no pulses. `uptime` is that of the observer.
pub(crate) fn absence(
    liveness: NodeLiveness,
    has_reported: bool,
    uptime: Duration,
) -> Option<&'static str> {
    match liveness {
        NodeLiveness::Alive { .. } => None,
        NodeLiveness::Suspect if has_reported && uptime < FIRST_PULSES => None,
        NodeLiveness::Suspect => Some("suspect"),
        NodeLiveness::Lost => Some("lost"),
    }
}

/// How many groups would have no majority if one zone failed.
fn lost_with_a_zone(rows: &[Option<GroupRow>], data: &[DataNode]) -> usize {
    let zone = |voter: &MemberId| data.iter().find(|node| node.name == voter.tag())?.zone;
    let needs_one = |row: &&GroupRow| {
        let zones = || row.voters.iter().filter_map(zone);
        zones().any(|zone| row.voters.len() <= 2 * zones().filter(|other| *other == zone).count())
    };
    rows.iter().flatten().filter(needs_one).count()
}

/// For each node, how many entries of its groups' logs it has not acknowledged yet.
fn lags(rows: &[Option<GroupRow>]) -> BTreeMap<NameTag, u64> {
    let mut lags = BTreeMap::new();
    for row in rows.iter().flatten() {
        for (member, matched) in &row.matched {
            *lags.entry(member.tag()).or_insert(0) += row.last.saturating_sub(*matched);
        }
    }
    lags
}

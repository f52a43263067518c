//! The overview of the cluster: each node with its state and problems, and a summary for operators.

pub(super) mod cores;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::meters::last_hour::History;
use model::api::GroupRow;
use model::cluster::{DataNode, MemberId, NameTag, NodeName};
use model::health::Cause;
use node::storage::data_dir::provenance::Provenance;
use node::{Gateway, NodeLiveness, NodeStatus, Readiness, Resources, StartStep};
use serde_json::{Value, json};

use super::archive::archives;
use super::members::{Share, address, shares};
use super::problems::{find, judge};
use super::session_store::SessionStore;
use super::start::start;
use super::{Operator, name_of};

/// For this long after a start, another node's report may arrive before its first pulse.
const FIRST_PULSES: Duration = Duration::from_secs(1);

/// Why a node accepts no requests, as readiness checks name it; `None` if it does.
pub(crate) fn reason(readiness: Readiness) -> Option<&'static str> {
    match readiness {
        Readiness::Ready => None,
        Readiness::Draining => Some("draining"),
        Readiness::Divided | Readiness::Starting { .. } => Some("raft_sync"),
        Readiness::Unconnected => Some("router_sync"),
        Readiness::Unaware => Some("observer_sync"),
        Readiness::Keyless => Some("issuer_keys"),
    }
}

/// Makes the node answer requests for its state.
pub(crate) fn report(gateway: &Gateway, operator: Operator, history: History) {
    let (stopper, cores) = (gateway.stopper(), gateway.cores());
    // A doubling keeps both halves of a group on its shard, so it cannot employ further cores.
    let placement = gateway.placement();
    let cores_for_groups = cores.min(placement.shards().min(placement.groups()) as usize);
    stopper.status().set_reporter(move |status, readiness| {
        let mut report = own_report(&operator, status, readiness);
        report["minutes"] = history.minutes();
        report["ten_seconds"] = history.steps();
        report["core_loads"] = operator.core_threads.loads(status, cores);
        report["cores_for_groups"] = json!(cores_for_groups);
        report["uptime_ms"] = json!(status.uptime().as_millis());
        Bytes::from(report.to_string())
    });
}

/// A node's report. Nodes of other versions read it, so fields are only ever added.
pub(super) fn own_report(operator: &Operator, status: &NodeStatus, readiness: Readiness) -> Value {
    let resources = Resources::look(&operator.config.data_dir);
    let shards: Vec<_> = status.shards().flatten().collect();
    let session_store = SessionStore::of(status, operator.bounds.session_store_bytes);
    let mut notices: Vec<(Cause, String)> = session_store.notice().into_iter().collect();
    for (cause, texts) in &operator.notices {
        notices.extend(texts.get().into_iter().map(|text| (*cause, text)));
    }
    let known = operator.known(status);
    let broken_links = shards.first().into_iter().flat_map(|shard| &shard.broken_links);
    let avoided: BTreeSet<_> = shards.iter().flat_map(|shard| &shard.avoided_nodes).collect();
    let avoided: Vec<String> = avoided.into_iter().map(|node| name_of(&known, *node)).collect();
    let sickness = shards.iter().find_map(|shard| shard.sickness).map(|it| it.to_string());
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "uptime_seconds": status.uptime().as_secs(),
        "reason": reason(readiness),
        "divided": status.is_divided() && !status.elsewhere().is_empty(),
        "start": start(StartStep::of_shards(&shards)),
        "started_on": started_on(status.provenance()),
        "groups_not_ready": shards.iter().map(|shard| shard.gauges.groups_not_ready).sum::<u64>(),
        "broken_links": broken_links.map(|node| name_of(&known, *node)).collect::<Vec<String>>(),
        "no_space": shards.iter().any(|shard| shard.gauges.no_space),
        "slow": shards.iter().any(|shard| shard.gauges.slow),
        "sickness": sickness,
        "avoided_nodes": avoided,
        "deletions_pending": shards.iter().map(|shard| shard.gauges.deletions_pending).sum::<u64>(),
        "erasure_obstacle": shards.iter().find_map(|shard| shard.erasure_obstacle.as_deref()),
        "snapshot_failure": shards.iter().find_map(|shard| shard.snapshot_failure.as_deref()),
        "damaged_table": shards.iter().find_map(|shard| Some(shard.damaged_table?.to_string())),
        "unhealable_group": shards.iter().find_map(|shard| Some(shard.unhealable_group?.0)),
        "damaged_chunk": shards.iter().find_map(|shard| shard.damaged_chunk.as_deref()),
        "unrepaired_session":
            shards.iter().find_map(|it| Some(it.unrepaired_session.as_ref()?.as_str())),
        "chunks_to_repack": shards.iter().map(|shard| shard.gauges.chunks_to_repack).sum::<u64>(),
        "chunks_repacked": shards.iter().map(|shard| shard.gauges.chunks_repacked).sum::<u64>(),
        "repacking_awaits_upgrade": false,
        "sessions": shards.iter().map(|shard| shard.gauges.sessions).sum::<u64>(),
        "tails": shards.iter().map(|shard| shard.gauges.tails).sum::<u64>(),
        "disk_free_bytes": resources.disk_free_bytes,
        "disk_used_bytes": resources.disk_used_bytes,
        "disk_is_filled_by_design": operator.bounds.fills_disk,
        "session_store_percent": session_store.percent,
        "disk_bytes": resources.disk_bytes,
        "backup_shared_bytes": operator.backup_shared_bytes.load(Ordering::Relaxed),
        "memory_bytes": resources.memory_bytes,
        "archive": operator.archive(),
        "signing_key": operator.signing_key,
        "io": runtime::io_path::summary(),
        "cores": runtime::pinning::current().to_string(),
        "notices": notices.iter().map(|(_, text)| text.as_str()).collect::<Vec<&str>>(),
        "notice_causes": notices.iter().map(|(cause, _)| cause.name()).collect::<Vec<&str>>(),
        "advice": operator.notices.iter().filter_map(|(_, it)| it.advice).collect::<Vec<&str>>(),
    })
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

/// Whether a node reports that it accepts requests. Nodes of older versions do not report this.
pub(crate) fn says_ready(report: &[u8]) -> bool {
    let report: Value = serde_json::from_slice(report).unwrap_or_default();
    report.get("reason") == Some(&Value::Null)
}

pub(crate) async fn overview(operator: &Operator, gateway: &Gateway) -> Value {
    let rows = gateway.groups(gateway.doublings().complete).await;
    let reports: BTreeMap<NameTag, Value> = gateway
        .reports()
        .await
        .into_iter()
        .map(|(node, text)| (node, serde_json::from_slice(&text).unwrap_or_default()))
        .collect();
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
        let report = reports.get(&tag).cloned().unwrap_or_default();
        // Pulses are small, so they pass a link that drops the packets of a report.
        let says_unready = matches!(status.liveness(tag), NodeLiveness::Alive { ready: false, .. });
        let state = match state(status, &elsewhere, tag, &report) {
            "ready" if report.is_null() && says_unready => "starting",
            state => state,
        };
        json!({
            "node": name.as_str(),
            "address": address(cluster, &intent, name),
            "zone": intent.zone(name),
            "state": state,
            "data": write.contains(name),
            "groups": votes,
            "leads": leads,
            "lag_entries": lags.get(&tag).copied().unwrap_or(0),
            "other_auth_mode": other_modes.contains(name),
            "report": report,
        })
    };
    let listed = known.iter().filter(|name| operator.is_listed(status, name, &shares));
    let nodes: Vec<Value> = listed.map(node).collect();
    let leaderless = rows.iter().filter(|row| row.is_none()).count();
    let (verdict, problems) = judge(&nodes, (leaderless, rows.len()));
    let causes = find(&nodes, (leaderless, rows.len())).into_iter().map(|(cause, text)| {
        json!({"problem": text, "cause": cause.name(), "verdict": cause.verdict().name()})
    });
    let leader = |row: &Option<GroupRow>| row.as_ref().map(|row| name_of(&known, row.leader.tag()));
    json!({
        "node": cluster.own.as_str(),
        "verdict": verdict.name(),
        "problems": problems,
        "causes": causes.collect::<Value>(),
        "nodes": nodes,
        "archives": archives(&nodes),
        "deletions_pending": deletions_pending(&nodes, cluster.factor),
        "leaders": rows.iter().map(leader).collect::<Vec<Option<String>>>(),
        "groups_moving": moving,
        "groups_doubling": intent.doublings().is_running(),
        "groups_without_leader": leaderless,
        "groups_lost_with_a_zone": lost_with_a_zone(&rows, &data),
    })
}

/// A node's state as this node sees it. `elsewhere` has the nodes of other clusters.
pub(super) fn state(
    status: &NodeStatus,
    elsewhere: &[NameTag],
    node: NameTag,
    report: &Value,
) -> &'static str {
    let liveness = match status.liveness(node) {
        _ if node == status.own() => None,
        _ if elsewhere.contains(&node) => Some("elsewhere"),
        liveness => absence(liveness, report, status.uptime()),
    };
    let draining = status.is_draining(node).then_some("draining");
    let starting = report["reason"].as_str().map(|_| "starting");
    liveness.or(draining).or(starting).unwrap_or("ready")
}

/// The state of a node that sends no pulses. `uptime` is that of the observer.
pub(crate) fn absence(
    liveness: NodeLiveness,
    report: &Value,
    uptime: Duration,
) -> Option<&'static str> {
    match liveness {
        NodeLiveness::Alive { .. } => None,
        NodeLiveness::Suspect if !report.is_null() && uptime < FIRST_PULSES => None,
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

/// How many deleted sessions some node or archive may still have something of. Each is counted by
/// all members of its group.
fn deletions_pending(nodes: &[Value], factor: u32) -> u64 {
    let counts = nodes.iter().filter_map(|node| node["report"]["deletions_pending"].as_u64());
    let holders = u64::from(factor).min(nodes.len() as u64).max(1);
    counts.sum::<u64>().div_ceil(holders)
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

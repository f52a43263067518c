//! The overview of the cluster: each node with its state and problems, and a summary for operators.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::api::GroupRow;
use model::cluster::{DataNode, MemberId, NameTag, NodeName};
use node::storage::data_dir::provenance::Provenance;
use node::{Gateway, NodeLiveness, NodeStatus, Readiness, Resources, StartStep};
use serde_json::{Value, json};

use crate::history::History;

use super::archive::{archives, disagreement, troubles};
use super::members::{Share, place, shares};
use super::start::start;
use super::{Notices, Operator, name_of};

/// Free disk space below this percentage gives a warning.
const DISK_FREE_PERCENT_MIN: u64 = 10;

/// The health of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// Nothing needs an operator.
    Healthy,
    /// All sessions accept appends, but something needs an operator.
    Degraded,
    /// Some sessions accept no appends.
    Unavailable,
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Verdict::Healthy => "healthy",
            Verdict::Degraded => "degraded",
            Verdict::Unavailable => "unavailable",
        }
    }
}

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
    let stopper = gateway.stopper();
    stopper.status().set_reporter(move |status, readiness| {
        let mut report = own_report(&operator, status, readiness);
        report["minutes"] = history.shown();
        Bytes::from(report.to_string())
    });
}

fn own_report(operator: &Operator, status: &NodeStatus, readiness: Readiness) -> Value {
    let resources = Resources::look(&operator.config.data_dir);
    let shards: Vec<_> = status.shards().flatten().collect();
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "uptime_seconds": status.uptime().as_secs(),
        "reason": reason(readiness),
        "divided": status.is_divided() && !status.elsewhere().is_empty(),
        "start": start(StartStep::of_shards(&shards)),
        "started_on": started_on(status.provenance()),
        "groups_not_ready": shards.iter().map(|shard| shard.gauges.groups_not_ready).sum::<u64>(),
        "no_space": shards.iter().any(|shard| shard.gauges.no_space),
        "slow": shards.iter().any(|shard| shard.gauges.slow),
        "deletions_pending": shards.iter().map(|shard| shard.gauges.deletions_pending).sum::<u64>(),
        "erasure_obstacle": shards.iter().find_map(|shard| shard.erasure_obstacle.as_deref()),
        "sessions": shards.iter().map(|shard| shard.gauges.sessions).sum::<u64>(),
        "tails": shards.iter().map(|shard| shard.gauges.tails).sum::<u64>(),
        "disk_free_bytes": resources.disk_free_bytes,
        "disk_bytes": resources.disk_bytes,
        "memory_bytes": resources.memory_bytes,
        "archive": operator.archive(),
        "io": runtime::io_path::summary(),
        "notices": operator.notices.iter().flat_map(Notices::get).collect::<Vec<String>>(),
        "advice": operator.notices.iter().filter_map(|it| it.advice).collect::<Vec<&str>>(),
    })
}

/// Which copy of its data directory a node started on and has yet to bring up to date; `None` for the original.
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

/// The overview, as JSON.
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
        let liveness = match status.liveness(tag) {
            _ if *name == cluster.own => None,
            _ if elsewhere.contains(&tag) => Some("elsewhere"),
            NodeLiveness::Alive { .. } => None,
            NodeLiveness::Suspect => Some("suspect"),
            NodeLiveness::Lost => Some("lost"),
        };
        let draining = status.is_draining(tag).then_some("draining");
        let starting = report["reason"].as_str().map(|_| "starting");
        json!({
            "node": name.as_str(),
            "address": place(cluster, &intent, name).map(|at| format!("{}:{}", at.host, at.port)),
            "zone": intent.zone(name),
            "state": liveness.or(draining).or(starting).unwrap_or("ready"),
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
    let leader = |row: &Option<GroupRow>| row.as_ref().map(|row| name_of(&known, row.leader.tag()));
    json!({
        "node": cluster.own.as_str(),
        "verdict": verdict.name(),
        "problems": problems,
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

/// How many groups would have no majority if one zone failed.
fn lost_with_a_zone(rows: &[Option<GroupRow>], data: &[DataNode]) -> usize {
    let zone = |voter: &MemberId| data.iter().find(|node| node.name == voter.tag())?.zone;
    let needs_one = |row: &&GroupRow| {
        let zones = || row.voters.iter().filter_map(zone);
        zones().any(|zone| row.voters.len() <= 2 * zones().filter(|other| *other == zone).count())
    };
    rows.iter().flatten().filter(needs_one).count()
}

/// How many deleted sessions some node or archive may still have something of. Each is counted by all members of its group.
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

/// The health of the cluster and the warnings, worst first. `groups` is the number of groups
/// without a leader, and of all groups.
pub(crate) fn judge(nodes: &[Value], groups: (usize, usize)) -> (Verdict, Vec<String>) {
    let mut problems = Vec::new();
    let (leaderless, all) = groups;
    if 0 < leaderless {
        let text =
            format!("{leaderless} of {all} groups have no leader: their sessions take no appends");
        problems.push((Verdict::Unavailable, text));
    }
    for node in nodes {
        let report = &node["report"];
        let name = node["node"].as_str().unwrap_or_default();
        let is_divided = report["divided"] == Value::Bool(true);
        if is_divided {
            let text = format!(
                "{name} takes no writes: most of the nodes that should hold data belong to other clusters; \
                 docs/operating/cluster.md says how to make one of them"
            );
            problems.push((Verdict::Unavailable, text));
        }
        let mut add = |text: String| problems.push((Verdict::Degraded, format!("{name} {text}")));
        match node["state"].as_str().unwrap_or_default() {
            "lost" => add("has given no sign of life for two minutes".to_owned()),
            "suspect" => add("gives no sign of life".to_owned()),
            "elsewhere" => add("belongs to another cluster".to_owned()),
            "starting" if !is_divided => {
                let reason = report["reason"].as_str().unwrap_or_default();
                let behind = report["groups_not_ready"].as_u64().filter(|groups| 0 < *groups);
                let behind =
                    behind.map(|groups| format!(", {groups} groups are not caught up there"));
                let percent = report["start"]["percent"].as_u64();
                let start =
                    percent.map(|percent| format!("; {percent} % of its log is applied again"));
                add(format!(
                    "is not ready: {reason}{}{}",
                    behind.unwrap_or_default(),
                    start.unwrap_or_default()
                ));
            }
            _ => {}
        }
        match report["started_on"].as_str() {
            Some("backup") => add("started on a backup: it does not vote until the other nodes have brought it up to date, \
                 and most nodes must be there without it"
                .to_owned()),
            Some(_) => add("started on a copy of its data directory: it does not vote until all other nodes have \
                 answered or a leader has brought it up to date"
                .to_owned()),
            None => {}
        }
        let bytes = |key: &str| report[key].as_u64().unwrap_or(0);
        let (free, disk) = (bytes("disk_free_bytes"), bytes("disk_bytes"));
        if report["no_space"] == Value::Bool(true) {
            add("finds no room on its disk and refuses what needs some".to_owned());
        } else if free < disk / 100 * DISK_FREE_PERCENT_MIN {
            add(format!("has {} % of its disk left", free * 100 / disk));
        }
        if node["other_auth_mode"] == Value::Bool(true) {
            add("has another STARCITE_AUTH_MODE: no requests go to it or come from it".to_owned());
        }
        if report["slow"] == Value::Bool(true) {
            add("is short of CPU and leaves leading to others".to_owned());
        }
        if let Some(obstacle) = report["erasure_obstacle"].as_str() {
            add(format!("cannot erase deleted sessions: {obstacle}"));
        }
        troubles(&report["archive"]).into_iter().for_each(&mut add);
        let notices = report["notices"].as_array().into_iter().flatten().filter_map(Value::as_str);
        notices.for_each(|notice| add(notice.to_owned()));
    }
    problems.extend(disagreement(nodes).map(|text| (Verdict::Degraded, text)));
    problems.extend(advice(nodes).map(|text| (Verdict::Healthy, text)));
    problems.sort_by_key(|(verdict, _)| std::cmp::Reverse(*verdict));
    let verdict = problems.first().map_or(Verdict::Healthy, |(verdict, _)| *verdict);
    (verdict, problems.into_iter().map(|(_, text)| text).collect())
}

/// The warnings about settings, each once, with the nodes that have it.
fn advice(nodes: &[Value]) -> impl Iterator<Item = String> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let texts = node["report"]["advice"].as_array().into_iter().flatten();
        for text in texts.filter_map(Value::as_str) {
            names.entry(text).or_default().push(node["node"].as_str().unwrap_or_default());
        }
    }
    names.into_iter().map(|(text, names)| format!("warning on {}: {text}", names.join(", ")))
}

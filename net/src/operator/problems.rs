//! Finds the problems of a cluster in the states and reports of its nodes. Each problem has a
//! [`Cause`], which decides its verdict and has an alert rule.

use std::collections::{BTreeMap, BTreeSet};

use model::config::AUTH_MODE;
use model::health::{Cause, Verdict};
use model::limits::USE_WARNING_PERCENT;
use serde_json::Value;

use super::archive::{disagreement, ownership_problem, troubles};
use super::session_store::remedy;

/// With less free space than this percentage, a disk makes the cluster degraded.
const DISK_FREE_PERCENT_MIN: u64 = 10;

/// The health of the cluster and the texts for operators, worst first. `groups` is the number of
/// groups without a leader, and of all groups.
pub(crate) fn judge(nodes: &[Value], groups: (usize, usize)) -> (Verdict, Vec<String>) {
    let found = find(nodes, groups).into_iter().map(|(cause, text)| (cause.verdict(), text));
    let mut problems: Vec<(Verdict, String)> = found.collect();
    for node in nodes {
        // Only nodes of other versions send notices without a cause that this version knows.
        let foreign = notices(&node["report"]).filter(|(cause, _)| cause.is_none());
        problems
            .extend(foreign.map(|(_, text)| (Verdict::Degraded, format!("{} {text}", name(node)))));
    }
    problems.extend(advice(nodes).map(|text| (Verdict::Healthy, text)));
    problems.sort_by_key(|(verdict, _)| std::cmp::Reverse(*verdict));
    let verdict = problems.first().map_or(Verdict::Healthy, |(verdict, _)| *verdict);
    (verdict, problems.into_iter().map(|(_, text)| text).collect())
}

/// The problems with their causes.
pub(super) fn find(nodes: &[Value], (leaderless, all): (usize, usize)) -> Vec<(Cause, String)> {
    let mut problems = Vec::new();
    if 0 < leaderless {
        let text =
            format!("{leaderless} of {all} groups have no leader: their sessions take no appends");
        problems.push((Cause::NoLeader, text));
    }
    problems.extend(broken_links(nodes).map(|text| (Cause::NodeDown, text)));
    problems.extend(avoided_nodes(nodes).map(|text| (Cause::NodeSlow, text)));
    for node in nodes {
        let named = |(cause, text): (Cause, String)| match cause.verdict() {
            Verdict::Healthy => (cause, format!("warning on {}: it {text}", name(node))),
            Verdict::Degraded | Verdict::Unavailable => (cause, format!("{} {text}", name(node))),
        };
        problems.extend(of_node(node).into_iter().map(named));
    }
    problems.extend(disagreement(nodes).map(|text| (Cause::ArchivesDiffer, text)));
    problems.extend(different_keys(nodes).map(|text| (Cause::SigningKeysDiffer, text)));
    problems
}

/// Groups the nodes by their signing keys, if there are several. Nodes of 0.4.0 report none.
fn different_keys(nodes: &[Value]) -> Option<String> {
    let mut by_key: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        if let Some(key) = node["report"]["signing_key"].as_str() {
            by_key.entry(key).or_default().push(name(node));
        }
    }
    let mut groups: Vec<String> = by_key.values().map(|names| names.join(", ")).collect();
    groups.sort_unstable();
    (1 < groups.len()).then(|| {
        format!(
            "nodes sign tokens with different keys (one on {}): give all nodes the newest \
             STARCITE_AUTH_PRINCIPAL_TOKEN_SALT",
            groups.join("; another on ")
        )
    })
}

/// Each broken link once, whether one of its ends reports it or both.
fn broken_links(nodes: &[Value]) -> impl Iterator<Item = String> {
    let mut links = BTreeSet::new();
    for node in nodes {
        let others = node["report"]["broken_links"].as_array().into_iter().flatten();
        let ends = |other| (name(node).min(other), name(node).max(other));
        links.extend(others.filter_map(Value::as_str).map(ends));
    }
    links.into_iter().map(|(one, other)| {
        format!("the link between {one} and {other} is broken: check the network and the peer port")
    })
}

/// The nodes from which others withhold leaderships, unless they report the cause themselves.
fn avoided_nodes(nodes: &[Value]) -> impl Iterator<Item = String> {
    let lists = nodes.iter().filter_map(|node| node["report"]["avoided_nodes"].as_array());
    let mut avoided: BTreeSet<&str> = lists.flatten().filter_map(Value::as_str).collect();
    for node in nodes {
        if node["report"]["sickness"].is_string() || node["report"]["slow"] == true {
            avoided.remove(name(node));
        }
    }
    avoided.into_iter().map(|node| {
        format!("{node} gets no leaderships after repeated failures: check its network and disk")
    })
}

/// The problems of one node. Each text follows the node's name.
fn of_node(node: &Value) -> Vec<(Cause, String)> {
    let report = &node["report"];
    let mut problems: Vec<(Cause, String)> = Vec::new();
    let mut add = |cause, text: &str| problems.push((cause, text.to_owned()));
    let is_divided = report["divided"] == true;
    if is_divided {
        add(
            Cause::Divided,
            "takes no writes: most of the nodes that should hold data belong to other clusters; \
             docs/operating/cluster.md says how to make one of them",
        );
    }
    match node["state"].as_str().unwrap_or_default() {
        "lost" => add(Cause::NodeDown, "has given no sign of life for two minutes"),
        "suspect" => add(Cause::NodeDown, "gives no sign of life"),
        "elsewhere" => add(Cause::NodeElsewhere, "belongs to another cluster"),
        "starting" if !is_divided => add(Cause::NotReady, &not_ready(report)),
        _ => {}
    }
    match report["started_on"].as_str() {
        Some("backup") => add(
            Cause::StartedOnCopy,
            "started on a backup: it does not vote until the other nodes have brought it up to \
             date, and most nodes must be there without it",
        ),
        Some(_) => add(
            Cause::StartedOnCopy,
            "started on a copy of its data directory: it does not vote until all other nodes have \
             answered or a leader has brought it up to date",
        ),
        None => {}
    }
    if node["other_auth_mode"] == true {
        let text = format!("has another {}: no requests go to it or come from it", AUTH_MODE.name);
        add(Cause::OtherAuthMode, &text);
    }
    if report["slow"] == true {
        add(Cause::ShortOfCpu, "is short of CPU and leaves leading to others");
    }
    if let Some(sickness) = report["sickness"].as_str() {
        add(Cause::NodeSlow, &format!("{sickness} and leaves leading to others"));
    }
    if let Some(failure) = report["snapshot_failure"].as_str() {
        add(Cause::NotReady, &format!("cannot install a snapshot of {failure}"));
    }
    if let Some(obstacle) = report["erasure_obstacle"].as_str() {
        add(Cause::ErasureBlocked, &format!("cannot erase deleted sessions: {obstacle}"));
    }
    problems.extend(damage(report).map(|text| (Cause::DamagedTable, text)));
    problems.extend(ownership_problem(&report["archive"]));
    problems.extend(disk(report));
    problems.extend(troubles(&report["archive"]));
    problems.extend(notices(report).filter_map(|(cause, text)| Some((cause?, text.to_owned()))));
    let is_full = problems.iter().any(|(cause, _)| *cause == Cause::SessionStoreFull);
    if let Some(percent @ USE_WARNING_PERCENT..) = report["session_store_percent"].as_u64()
        && !is_full
    {
        let text = format!("uses {percent} % of its memory for sessions; {}", remedy());
        problems.push((Cause::SessionStoreFilling, text));
    }
    problems
}

/// The damage in a node's files, each with its way out.
fn damage(report: &Value) -> impl Iterator<Item = String> {
    let table = report["damaged_table"].as_str().map(|damage| {
        let outlook = match report["unhealable_group"].as_u64() {
            Some(group) => format!(
                "no running node has group {group} intact: start the missing nodes, or else keep \
                 the files of all nodes and combine their exports"
            ),
            None => "a cluster heals that from an intact replica, and a single node may need a \
                     backup"
                .to_owned(),
        };
        format!("has a damaged table, which can make sessions unreadable: {damage}; {outlook}")
    });
    let chunk = report["damaged_chunk"].as_str().map(|path| {
        format!(
            "may not start again until it has rewritten the damaged {path}: keep it running; it \
             needs free space, and a copy of each damaged block"
        )
    });
    let block = report["unrepaired_session"].as_str().map(|session| {
        format!(
            "has damaged events of the session {session:?}, and finds no intact copy: bring back \
             a node, archive or backup that has them, or delete the session"
        )
    });
    [table, chunk, block].into_iter().flatten().map(|text| {
        format!("{text} (see \"Damaged or missing files\" in docs/operating/troubleshooting.md)")
    })
}

fn not_ready(report: &Value) -> String {
    if report.is_null() {
        return "is not ready, and sends no report: check its load, the network and the MTU"
            .to_owned();
    }
    let reason = report["reason"].as_str().unwrap_or_default();
    let behind = report["groups_not_ready"].as_u64().filter(|groups| 0 < *groups);
    let behind = behind.map(|groups| format!(", {groups} groups are not caught up there"));
    let percent = report["start"]["percent"].as_u64();
    let start = percent.map(|percent| format!("; {percent} % of its log is applied again"));
    format!("is not ready: {reason}{}{}", behind.unwrap_or_default(), start.unwrap_or_default())
}

fn disk(report: &Value) -> Option<(Cause, String)> {
    let bytes = |key: &str| report[key].as_u64().unwrap_or(0);
    let (free, used, all) =
        (bytes("disk_free_bytes"), bytes("disk_used_bytes"), bytes("disk_bytes"));
    if report["no_space"] == true {
        let text = "finds no room on its disk and refuses what needs some";
        return Some((Cause::DiskFull, text.to_owned()));
    }
    if free < all / 100 * DISK_FREE_PERCENT_MIN {
        return Some((Cause::DiskLow, format!("has {} % of its disk left", free * 100 / all)));
    }
    if free < bytes("backup_shared_bytes") {
        let text = "shares more data with backups than its disk has free, and can fill the disk \
                    by replacing those files; move the backups elsewhere or enlarge the disk";
        return Some((Cause::DiskFilling, text.to_owned()));
    }
    // As `df` computes it: blocks that are reserved for others count neither as used nor as free.
    let percent = (used * 100).checked_div(used + free)?;
    let is_expected =
        report["disk_is_filled_by_design"] == true && report["archive"]["error"].is_null();
    (USE_WARNING_PERCENT <= percent && !is_expected).then(|| {
        let left = 100 - percent;
        (Cause::DiskFilling, format!("has {left} % of its disk left; free space or enlarge it"))
    })
}

/// The notices of a report, each with its cause if this version knows it.
fn notices(report: &Value) -> impl Iterator<Item = (Option<Cause>, &str)> {
    let texts = report["notices"].as_array().into_iter().flatten().enumerate();
    texts.filter_map(|(place, text)| {
        let name = &report["notice_causes"][place];
        Some((Cause::ALL.iter().copied().find(|cause| name == cause.name()), text.as_str()?))
    })
}

/// The warnings about settings, each once, with the nodes that have it.
fn advice(nodes: &[Value]) -> impl Iterator<Item = String> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let texts = node["report"]["advice"].as_array().into_iter().flatten();
        for text in texts.filter_map(Value::as_str) {
            names.entry(text).or_default().push(name(node));
        }
    }
    names.into_iter().map(|(text, names)| format!("warning on {}: {text}", names.join(", ")))
}

fn name(node: &Value) -> &str {
    node["node"].as_str().unwrap_or_default()
}

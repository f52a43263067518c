//! Finds the problems of a cluster in the states and reports of its nodes. Each problem has a
//! [`Cause`], which has an alert rule and decides its best verdict.

use std::collections::{BTreeMap, BTreeSet};

use model::config::AUTH_MODE;
use model::health::{Cause, Verdict};
use model::limits::{CLOCK_ERROR_MAX, USE_WARNING_PERCENT};

use super::archive::{disagreement, ownership_problem, troubles};
use super::overview::groups::GroupCounts;
use super::overview::node_report::NodeReport;
use super::overview::response::NodeRow;
use super::session_store::remedy;

/// With less free space than this percentage, a disk makes the cluster degraded.
const DISK_FREE_PERCENT_MIN: u64 = 10;
/// With fewer free inodes, they may be what a full disk lacks. A failed write frees its own.
const INODES_MIN: u64 = 16;
const MEBIBYTE: u64 = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Problem {
    pub(super) cause: Cause,
    pub(super) verdict: Verdict,
    pub(super) text: String,
}

/// The health of the cluster and the texts for operators, worst first.
pub(crate) fn judge(nodes: &[NodeRow], groups: GroupCounts) -> (Verdict, Vec<String>) {
    let found = find(nodes, groups).into_iter().map(|problem| (problem.verdict, problem.text));
    let mut problems: Vec<(Verdict, String)> = found.collect();
    for node in nodes {
        let named = |text| (Verdict::Degraded, format!("{} {text}", node.node));
        problems.extend(of_other_version(node).map(named));
    }
    problems.extend(advice(nodes).map(|text| (Verdict::Healthy, text)));
    problems.extend(crashing_alone(nodes).map(|text| (Verdict::Healthy, text)));
    problems.extend(differing_clocks(nodes).map(|text| (Verdict::Healthy, text)));
    problems.sort_by_key(|(verdict, _)| std::cmp::Reverse(*verdict));
    let verdict = problems.first().map_or(Verdict::Healthy, |(verdict, _)| *verdict);
    (verdict, problems.into_iter().map(|(_, text)| text).collect())
}

/// The problems with their causes.
pub(super) fn find(nodes: &[NodeRow], groups: GroupCounts) -> Vec<Problem> {
    let GroupCounts { all, leaderless, full, undated } = groups;
    let mut problems = Vec::new();
    if leaderless > 0 {
        let text =
            format!("{leaderless} of {all} groups have no leader: their sessions take no appends");
        problems.push((Cause::NoLeader, text));
    }
    problems.extend(broken_links(nodes).map(|text| (Cause::NodeDown, text)));
    problems.extend(avoided_nodes(nodes).map(|text| (Cause::NodeSlow, text)));
    if nodes.len() > 1 {
        let named = |node: &NodeRow| Some(format!("{} {}", node.node, crashes(node.report())?));
        problems.extend(nodes.iter().filter_map(named).map(|text| (Cause::NodeSlow, text)));
    }
    problems.extend(no_ready_node(nodes).map(|text| (Cause::NotReady, text)));
    for node in nodes {
        let named = |(cause, text): (Cause, String)| match cause.verdict() {
            Verdict::Healthy => (cause, format!("warning on {}: it {text}", node.node)),
            Verdict::Degraded | Verdict::Unavailable => (cause, format!("{} {text}", node.node)),
        };
        problems.extend(of_node(node).into_iter().map(named));
    }
    problems.extend(disagreement(nodes).map(|text| (Cause::ArchivesDiffer, text)));
    problems.extend(different_keys(nodes).map(|text| (Cause::SigningKeysDiffer, text)));

    let unwritable = [
        (full, Cause::DiskFull, "no majority with disk space"),
        (undated, Cause::ClockWrong, "a leader with a wrong clock"),
    ];
    let unwritable = unwritable.into_iter().filter(|(count, ..)| *count > 0);
    let unwritable = unwritable.map(|(count, cause, what)| Problem {
        cause,
        verdict: Verdict::Unavailable,
        text: format!("{count} of {all} groups have {what}: their sessions take no appends"),
    });
    let rated = |(cause, text): (Cause, String)| Problem { cause, verdict: cause.verdict(), text };
    unwritable.chain(problems.into_iter().map(rated)).collect()
}

/// Groups the nodes by their signing keys, if there are several.
fn different_keys(nodes: &[NodeRow]) -> Option<String> {
    let mut by_key: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        if let Some(key) = &node.report().signing_key {
            by_key.entry(key).or_default().push(&node.node);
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
fn broken_links(nodes: &[NodeRow]) -> impl Iterator<Item = String> {
    let mut links = BTreeSet::new();
    for node in nodes {
        let ends = |other| ((&node.node).min(other), (&node.node).max(other));
        links.extend(node.report().broken_links.iter().map(ends));
    }
    links.into_iter().map(|(one, other)| {
        format!("the link between {one} and {other} is broken: check the network and the peer port")
    })
}

/// The nodes from which others withhold leaderships, unless they report the cause themselves. A
/// node that was paused or cut off accuses the others, but these go on leading.
fn avoided_nodes(nodes: &[NodeRow]) -> impl Iterator<Item = String> {
    let mut avoided: BTreeSet<&String> =
        nodes.iter().flat_map(|node| &node.report().avoided_nodes).collect();
    for node in nodes {
        let NodeReport { sickness, slow, crashes, .. } = node.report();
        if sickness.is_some() || *slow || *crashes > 0 || node.leads > 0 {
            avoided.remove(&node.node);
        }
    }
    avoided.into_iter().map(|node| {
        format!("{node} gets no leaderships after repeated failures: check its network and disk")
    })
}

/// The text follows the node's name.
fn crashes(report: &NodeReport) -> Option<String> {
    let count = Some(report.crashes).filter(|count| *count > 0)?;
    Some(format!("keeps crashing ({count} times in a row): check its log, exit status and memory"))
}

/// A single node leads in spite of its crashes, so they are only a warning.
fn crashing_alone(nodes: &[NodeRow]) -> Option<String> {
    let [node] = nodes else { return None };
    Some(format!("warning on {}: it {}", node.node, crashes(node.report())?))
}

/// A drain is no problem while a load balancer has another node. Any other state is one already.
fn no_ready_node(nodes: &[NodeRow]) -> Option<String> {
    let drained = nodes.iter().filter(|node| node.state == "draining");
    let drained: Vec<&str> = drained.map(|node| node.node.as_str()).collect();
    (!drained.is_empty() && nodes.iter().all(|node| node.state != "ready")).then(|| {
        format!(
            "no node is ready: end the drain of {} with `starcite ops undrain`",
            drained.join(" or ")
        )
    })
}

/// A warning about clocks that differ, unless one of them is known to be wrong.
fn differing_clocks(nodes: &[NodeRow]) -> Option<String> {
    let wrong = nodes.iter().filter(|node| node.report().clock_error_seconds.is_some());
    let wrong: BTreeSet<&String> = wrong.map(|node| &node.node).collect();
    let mut names: BTreeSet<&str> = BTreeSet::new();
    for node in nodes.iter().filter(|node| !wrong.contains(&node.node)) {
        for other in node.report().differing_clocks.iter().filter(|it| !wrong.contains(it)) {
            names.extend([node.node.as_str(), other]);
        }
    }
    let seconds = CLOCK_ERROR_MAX.as_millis() / 1_000;
    (!names.is_empty()).then(|| {
        let names = Vec::from_iter(names).join(", ");
        format!("warning on {names}: their clocks differ by over {seconds} s; synchronize them")
    })
}

/// The problems of one node. Each text follows the node's name.
fn of_node(node: &NodeRow) -> Vec<(Cause, String)> {
    let report = node.report();
    // A new field does not compile until someone has decided whether it shows a problem.
    #[rustfmt::skip]
    let NodeReport {
        clock_error_seconds, divided, erasure_obstacle, session_store_percent, sickness, slow,
        snapshot_failure, started_on,
        // Other functions of this file read these.
        advice: _, archive: _, avoided_nodes: _, backup_exclusive_bytes: _, backup_shared_bytes: _,
        broken_links: _, damaged_chunk: _, damaged_table: _, disk_bytes: _, disk_free_bytes: _,
        disk_free_inodes: _, disk_is_filled_by_design: _, disk_is_full: _, disk_used_bytes: _,
        groups_not_ready: _, no_space: _, notice_causes: _, notices: _, reason: _, signing_key: _,
        stalled_changes: _, start: _, unhealable_group: _, unrepaired_session: _,
        crashes: _, differing_clocks: _,
        // These show no problem.
        chunks_repacked: _, chunks_to_repack: _, core_loads: _, cores: _, cores_for_groups: _,
        deletions_by_group: _, deletions_pending: _, groups_hosted: _, io: _, memory_bytes: _,
        minutes: _, sessions: _, tails: _, ten_seconds: _, uptime_ms: _, uptime_seconds: _,
        restarting_nodes: _, version: _,
    } = report;

    let mut problems: Vec<(Cause, String)> = Vec::new();
    let mut add = |cause, text: &str| problems.push((cause, text.to_owned()));
    if *divided {
        add(
            Cause::Divided,
            "takes no writes: most of the nodes that should hold data belong to other clusters; \
             docs/operating/cluster.md says how to make one of them",
        );
    }
    match node.state.as_str() {
        "lost" => add(Cause::NodeDown, "has given no sign of life for two minutes"),
        "suspect" => add(Cause::NodeDown, "gives no sign of life"),
        "elsewhere" => add(Cause::NodeElsewhere, "belongs to another cluster"),
        "starting" if !divided => add(Cause::NotReady, &not_ready(node)),
        _ => {}
    }
    match started_on.as_deref() {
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
    if node.other_auth_mode {
        let text = format!("has another {}: no requests go to it or come from it", AUTH_MODE.name);
        add(Cause::OtherAuthMode, &text);
    }
    if *slow {
        add(Cause::ShortOfCpu, "is short of CPU and leaves leading to others");
    }
    if let Some(sickness) = sickness {
        add(Cause::NodeSlow, &format!("{sickness} and leaves leading to others"));
    }
    if let Some(error) = clock_error_seconds {
        let side = if 0 < *error { "ahead of" } else { "behind" };
        let text = format!(
            "has a clock that is {} s {side} those of most nodes: it is not ready, and stores \
             no time until you correct it",
            error.unsigned_abs()
        );
        add(Cause::ClockWrong, &text);
    }
    if let Some(failure) = snapshot_failure {
        add(Cause::NotReady, &format!("cannot install a snapshot of {failure}"));
    }
    if let Some(obstacle) = erasure_obstacle {
        add(Cause::ErasureBlocked, &format!("cannot erase deleted sessions: {obstacle}"));
    }
    problems.extend(damage(report).map(|text| (Cause::DamagedTable, text)));
    problems.extend(report.archive().and_then(ownership_problem));
    problems.extend(disk(report));
    problems.extend(report.archive().into_iter().flat_map(troubles));
    problems.extend(notices(report).filter_map(|(cause, text)| Some((cause?, text.to_owned()))));
    let is_full = problems.iter().any(|(cause, _)| *cause == Cause::SessionStoreFull);
    if *session_store_percent >= USE_WARNING_PERCENT && !is_full {
        let text =
            format!("uses {session_store_percent} % of its memory for sessions; {}", remedy());
        problems.push((Cause::SessionStoreFilling, text));
    }
    problems
}

/// The damage in a node's files, each with its way out.
fn damage(report: &NodeReport) -> impl Iterator<Item = String> {
    let table = report.damaged_table.as_ref().map(|damage| {
        let outlook = match report.unhealable_group {
            Some(group) => format!(
                "no running node has group {group} intact: start the missing nodes, or else keep \
                 the files of all nodes and restore from them"
            ),
            None => "a cluster heals that from an intact replica, and a single node may need a \
                     backup"
                .to_owned(),
        };
        format!("has a damaged table, which can make sessions unreadable: {damage}; {outlook}")
    });
    let chunk = report.damaged_chunk.as_ref().map(|path| {
        format!(
            "may not start again until it has rewritten the damaged {path}: keep it running; it \
             needs free space, and a copy of each damaged block"
        )
    });
    let block = report.unrepaired_session.as_ref().map(|session| {
        format!(
            "has damaged events of the session {session:?}, and finds no intact copy: bring back \
             a node, archive or backup that has them, or delete the session"
        )
    });
    [table, chunk, block].into_iter().flatten().map(|text| {
        format!("{text} (see \"Damaged or missing files\" in docs/operating/troubleshooting.md)")
    })
}

fn not_ready(node: &NodeRow) -> String {
    if node.report.is_none() {
        return "is not ready, and sends no report: check its load, the network and the MTU"
            .to_owned();
    }
    let report = node.report();
    let reason = report.reason().unwrap_or_default();
    let behind = Some(report.groups_not_ready).filter(|groups| *groups > 0);
    let behind = behind.map(|groups| format!(", {groups} groups are not caught up there"));
    let percent = report.start.as_ref().map(|start| start.percent);
    let start = percent.map(|percent| format!("; {percent} % of its log is applied again"));
    format!("is not ready: {reason}{}{}", behind.unwrap_or_default(), start.unwrap_or_default())
}

fn disk(report: &NodeReport) -> Option<(Cause, String)> {
    let NodeReport { disk_free_bytes: free, disk_used_bytes: used, disk_bytes: all, .. } = *report;
    let backups = backups(report);
    if report.no_space {
        let inodes = report.disk_free_inodes.filter(|inodes| *inodes < INODES_MIN);
        let inodes = inodes.map(|count| format!(" and {count} inodes")).unwrap_or_default();
        let state = if report.disk_is_full { "is full" } else { "lacks the space to copy a group" };
        let text = format!("{state}: its disk has {} MiB{inodes} free{backups}", free / MEBIBYTE);
        return Some((Cause::DiskFull, text));
    }
    if free < all / 100 * DISK_FREE_PERCENT_MIN {
        let left = free * 100 / all;
        return Some((Cause::DiskLow, format!("has {left} % of its disk left{backups}")));
    }
    if free < report.backup_shared_bytes {
        let text = "shares more data with backups than its disk has free, and can fill the disk \
                    by replacing those files; move the backups elsewhere or enlarge the disk";
        return Some((Cause::DiskFilling, text.to_owned()));
    }
    // As `df` computes it: blocks that are reserved for others count neither as used nor as free.
    let percent = (used * 100).checked_div(used + free)?;
    let is_expected = report.disk_is_filled_by_design
        && report.archive().is_none_or(|archive| archive.error.is_none());
    (USE_WARNING_PERCENT <= percent && !is_expected).then(|| {
        let left = 100 - percent;
        let text = format!("has {left} % of its disk left; free space or enlarge it{backups}");
        (Cause::DiskFilling, text)
    })
}

/// What backups take of a disk, as the end of a problem's text. The node can measure only those in
/// its data directory.
fn backups(report: &NodeReport) -> String {
    match report.backup_exclusive_bytes / MEBIBYTE {
        0 if report.backup_shared_bytes > 0 => {
            "; backups on that disk keep the files that the node has replaced".to_owned()
        }
        0 => String::new(),
        mebibytes => format!("; moving its `backups` to another disk would free {mebibytes} MiB"),
    }
}

/// The notices of a report, each with its cause if this version knows it.
fn notices(report: &NodeReport) -> impl Iterator<Item = (Option<Cause>, &str)> {
    report.notices.iter().enumerate().map(|(index, text)| {
        let name = report.notice_causes.get(index).map(String::as_str);
        (Cause::ALL.iter().copied().find(|cause| name == Some(cause.name())), text.as_str())
    })
}

/// What a node of another version reports, and this one cannot judge.
fn of_other_version(node: &NodeRow) -> impl Iterator<Item = String> {
    let unreadable = node.report.iter().flat_map(|report| &report.unreadable);
    let foreign = notices(node.report()).filter(|(cause, _)| cause.is_none());
    unreadable
        .map(|key| format!("sends a report in which this version cannot read {key}"))
        .chain(foreign.map(|(_, text)| text.to_owned()))
}

/// The warnings without a cause, each once, with the nodes that have it.
fn advice(nodes: &[NodeRow]) -> impl Iterator<Item = String> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        for text in node.report().advice.iter().chain(&node.report().stalled_changes) {
            names.entry(text).or_default().push(&node.node);
        }
    }
    names.into_iter().map(|(text, names)| format!("warning on {}: {text}", names.join(", ")))
}

//! `status`: an aligned table of the cluster's nodes, a verdict, and an exit status for scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use clap::Args;
use model::error::Fatal;
use model::health::Verdict;
use model::limits::{GROUPS_MAX, GROUPS_PER_CORE};
use net::{ArchiveRow, NodeReport, NodeRow, Overview};
use server::terminal::size;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::operate::ops::LocalServer;

/// The refresh interval of `--watch`.
const POLL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    server: LocalServer,
    /// Refresh every second, until interrupted.
    #[arg(long)]
    watch: bool,
    /// Print the full status as JSON; with `--watch` one object a line.
    #[arg(long)]
    json: bool,
}

impl Status {
    /// Prints the state of the cluster. Fails if it is not healthy.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let console = self.server.console()?;
        loop {
            let overview = console.overview_with_json().map_err(Failure::from);
            if self.watch && !self.json {
                output::clear()?;
            }
            match &overview {
                Ok((_, json)) if self.json => output::line(json)?,
                Ok((overview, _)) => output::line(&text(overview))?,
                // A restarting server will answer again soon.
                Err(failure) if self.watch => output::escaped_line(&failure.to_string())?,
                Err(_) => {}
            }
            if !self.watch {
                let healthy = overview?.0.verdict == Verdict::Healthy.name();
                return if healthy { Ok(()) } else { Err(Failure::reported(Fatal::Failed)) };
            }
            thread::sleep(POLL);
        }
    }
}

/// The table, followed by the verdict and its reasons.
pub(crate) fn text(overview: &Overview) -> String {
    let heads =
        ["NODE", "STATE", "GROUPS", "LEADS", "LAG", "DISK FREE", "MEMORY", "VERSION", "UPTIME"];
    let mut rows: Vec<Vec<String>> = vec![heads.map(str::to_owned).to_vec()];
    let Overview { nodes, verdict, .. } = overview;
    rows.extend(nodes.iter().map(row));
    let mut lines = vec![output::table(rows, usize::MAX)];
    let groups = overview.leaders.len();
    let moving = overview.groups_moving.saturating_sub(overview.groups_without_leader);
    let on_the_move = if 0 < moving { format!(", {moving} on the move") } else { String::new() };
    let count = nodes.len();
    let many = if count == 1 { "" } else { "s" };
    lines.push(format!("\n{verdict}: {count} node{many}, {groups} groups{on_the_move}"));
    lines.extend(overview.problems.iter().map(|problem| format!("- {}", escaped(problem))));
    let causes: BTreeSet<&str> = overview.causes.iter().map(|row| row.cause.as_str()).collect();
    if !causes.is_empty() {
        let causes = Vec::from_iter(causes).join(", ");
        lines.push(format!("look up in docs/operating/troubleshooting.md: {}", escaped(&causes)));
    }
    lines.extend(described(nodes, "io", |report| report.io.as_deref()));
    lines.extend(described(nodes, "cores", |report| report.cores.as_deref()));
    lines.extend(overview.archives.iter().map(archive));
    lines.extend(nodes.iter().filter_map(repacking));
    lines.extend(nodes.iter().filter_map(shared_with_backups));
    if overview.groups_doubling {
        lines.push("the groups are being doubled".to_owned());
    } else if verdict == Verdict::Healthy.name() && moving == 0 {
        lines.extend(doubling_advice(nodes, groups));
    }
    if let left @ 1.. = overview.deletions_pending {
        lines.push(format!("deleted sessions that are not erased everywhere yet: {left}"));
    }
    if let groups @ 1.. = overview.groups_lost_with_a_zone {
        lines.push(format!("groups that would have no majority if one zone failed: {groups}"));
    }
    lines.join("\n")
}

/// A field of the nodes' reports: one line if they agree, else one for each text, with its nodes.
fn described(nodes: &[NodeRow], field: &str, read: fn(&NodeReport) -> Option<&str>) -> Vec<String> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        if let Some(text) = read(node.report()) {
            names.entry(text).or_default().push(&node.node);
        }
    }
    let line = |(text, names): (&str, Vec<&str>)| {
        let place = if names.len() == nodes.len() {
            String::new()
        } else {
            format!(" on {}", names.join(", "))
        };
        escaped(&format!("{field}{place}: {text}")).into_owned()
    };
    names.into_iter().map(line).collect()
}

/// Advises a doubling if cores lead no group because the cluster has too few.
fn doubling_advice(nodes: &[NodeRow], groups: usize) -> Option<String> {
    let (mut cores, mut idle) = (0, 0);
    for node in nodes.iter().filter(|node| node.data && node.state == "ready") {
        let usable = node.report().cores_for_groups?;
        cores += usable;
        idle += node.report().core_loads.iter().take(usable).filter(|load| load.leads == 0).count();
    }
    // With enough groups, a core is idle for another reason, such as its node's restart.
    let are_few = groups < cores * GROUPS_PER_CORE as usize;
    (0 < idle && are_few && 2 * groups <= GROUPS_MAX as usize).then(|| {
        let command = format!("starcite ops groups double --from {groups}");
        format!("cores that lead no group: {idle} of {cores}; to use them, run `{command}`")
    })
}

/// How far a node has rewritten the chunks of earlier releases; `None` if it has none left.
fn repacking(node: &NodeRow) -> Option<String> {
    let NodeReport { chunks_to_repack: left, chunks_repacked: done, .. } = *node.report();
    let name = escaped(&node.node);
    (left > 0)
        .then(|| format!("old chunks on {name}: {left} left, {done} repacked since its start"))
}

/// How much of a node's data its backups have linked; `None` if nothing.
fn shared_with_backups(node: &NodeRow) -> Option<String> {
    let bytes = Some(node.report().backup_shared_bytes).filter(|bytes| *bytes > 0)?;
    let name = escaped(&node.node);
    Some(format!("shared with backups on {name}: {}; keep as much free", size(bytes)))
}

/// The archive, how many events are not archived yet, and whether another cluster owns it.
fn archive(archive: &ArchiveRow) -> String {
    let lag = match (archive.pending_events, archive.pending_sessions) {
        (Some(0), _) => "all events are archived".to_owned(),
        (Some(events), Some(sessions)) => {
            format!("{events} events of {sessions} sessions are not archived yet")
        }
        _ => "the number of unarchived events is unknown".to_owned(),
    };
    let advice = archive.advice.as_ref().map(|advice| format!("\n  {}", escaped(advice)));
    let layout = archive.layout.as_ref().map(|name| format!("; layout {name}"));
    let owner = archive.other_owner.as_ref().map(|owner| {
        let claim = if archive.is_claiming { "is waiting" } else { "was rejected" };
        if archive.is_own_cluster {
            return format!("\n  another server has run as one of these nodes; the claim {claim}");
        }
        format!("\n  cluster {owner} owns the archive; this cluster's claim {claim}")
    });
    let [layout, owner, advice] = [layout, owner, advice].map(Option::unwrap_or_default);
    format!("archive: {}; {lag}{layout}{owner}{advice}", archive.place)
}

fn row(node: &NodeRow) -> Vec<String> {
    let report = node.report();
    let word = |text: &str| escaped(text).into_owned();
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let state = match report.reason() {
        Some(reason) if node.state == "starting" => format!("starting ({reason})"),
        _ => word(&node.state),
    };
    let free_percent = report.disk_free_bytes.saturating_mul(100).checked_div(report.disk_bytes);
    vec![
        word(&node.node),
        state,
        if node.data { node.groups.to_string() } else { "router".to_owned() },
        node.leads.to_string(),
        node.lag_entries.to_string(),
        or_dash(free_percent.map(|free| format!("{} ({free} %)", size(report.disk_free_bytes)))),
        or_dash((report.memory_bytes > 0).then(|| size(report.memory_bytes))),
        or_dash(report.version.as_deref().map(word)),
        or_dash(report.uptime_seconds.map(time)),
    ]
}

/// Seconds in the two largest units.
pub(crate) fn time(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match () {
        () if 0 < days => format!("{days}d {}h", hours % 24),
        () if 0 < hours => format!("{hours}h {}m", minutes % 60),
        () if 0 < minutes => format!("{minutes}m {}s", seconds % 60),
        () => format!("{seconds}s"),
    }
}

//! `status`: an aligned table of the cluster's nodes, a verdict, and an exit status for scripts.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use clap::Args;
use model::error::Fatal;
use model::limits::{GROUPS_MAX, GROUPS_PER_CORE};
use serde_json::Value;
use server::terminal::size;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::operate::ops::{LocalServer, items};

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
            let overview = console.overview().map_err(Failure::from);
            if self.watch && !self.json {
                output::clear()?;
            }
            match &overview {
                Ok(overview) if self.json => output::line(&overview.to_string())?,
                Ok(overview) => output::line(&text(overview))?,
                // A restarting server will answer again soon.
                Err(failure) if self.watch => output::escaped_line(&failure.to_string())?,
                Err(_) => {}
            }
            if !self.watch {
                let healthy = overview?["verdict"].as_str() == Some("healthy");
                return if healthy { Ok(()) } else { Err(Failure::reported(Fatal::Failed)) };
            }
            thread::sleep(POLL);
        }
    }
}

/// The table, followed by the verdict and its reasons.
pub(crate) fn text(overview: &Value) -> String {
    let heads =
        ["NODE", "STATE", "GROUPS", "LEADS", "LAG", "DISK FREE", "MEMORY", "VERSION", "UPTIME"];
    let mut rows: Vec<Vec<String>> = vec![heads.map(str::to_owned).to_vec()];
    let nodes = items(&overview["nodes"]);
    rows.extend(nodes.iter().map(row));
    let mut lines = vec![output::table(rows, usize::MAX)];
    let groups = overview["leaders"].as_array().map_or(0, Vec::len);
    // The server counts a group as moving while no leader reports its members.
    let count_of = |field: &str| overview[field].as_u64().unwrap_or(0);
    let moving = count_of("groups_moving").saturating_sub(count_of("groups_without_leader"));
    let verdict = overview["verdict"].as_str().unwrap_or("unknown");
    let on_the_move = if 0 < moving { format!(", {moving} on the move") } else { String::new() };
    let count = nodes.len();
    let many = if count == 1 { "" } else { "s" };
    lines.push(format!("\n{verdict}: {count} node{many}, {groups} groups{on_the_move}"));
    let problems = items(&overview["problems"]).iter().filter_map(Value::as_str);
    lines.extend(problems.map(|problem| format!("- {}", escaped(problem))));
    lines.extend(described(nodes, "io"));
    lines.extend(described(nodes, "cores"));
    lines.extend(items(&overview["archives"]).iter().map(archive));
    lines.extend(nodes.iter().filter_map(repacking));
    lines.extend(nodes.iter().filter_map(shared_with_backups));
    if overview["groups_doubling"] == true {
        lines.push("the groups are being doubled".to_owned());
    } else if verdict == "healthy" && moving == 0 {
        lines.extend(doubling_advice(nodes, groups));
    }
    if let Some(left) = overview["deletions_pending"].as_u64().filter(|left| 0 < *left) {
        lines.push(format!("deleted sessions that are not erased everywhere yet: {left}"));
    }
    if let Some(groups) = overview["groups_lost_with_a_zone"].as_u64().filter(|groups| 0 < *groups)
    {
        lines.push(format!("groups that would have no majority if one zone failed: {groups}"));
    }
    lines.join("\n")
}

/// A field of the nodes' reports: one line if they agree, else one for each text, with its nodes.
fn described(nodes: &[Value], field: &str) -> Vec<String> {
    let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        if let (Some(text), Some(name)) = (node["report"][field].as_str(), node["node"].as_str()) {
            names.entry(text).or_default().push(name);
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
fn doubling_advice(nodes: &[Value], groups: usize) -> Option<String> {
    let (mut cores, mut idle) = (0, 0);
    for node in nodes.iter().filter(|node| node["data"] == true && node["state"] == "ready") {
        let report = &node["report"];
        let usable = usize::try_from(report["cores_for_groups"].as_u64()?).ok()?;
        let loads = report["core_loads"].as_array()?.iter().take(usable);
        cores += usable;
        idle += loads.filter(|load| load["leads"] == 0).count();
    }
    // With enough groups, a core is idle for another reason, such as its node's restart.
    let are_few = groups < cores * GROUPS_PER_CORE as usize;
    (0 < idle && are_few && 2 * groups <= GROUPS_MAX as usize).then(|| {
        let command = format!("starcite ops groups double --from {groups}");
        format!("cores that lead no group: {idle} of {cores}; to use them, run `{command}`")
    })
}

/// How far a node has rewritten the chunks of earlier releases; `None` if it has none left.
fn repacking(node: &Value) -> Option<String> {
    let (name, report) = (escaped(node["node"].as_str()?), &node["report"]);
    let left = report["chunks_to_repack"].as_u64().filter(|left| 0 < *left)?;
    let progress = if report["repacking_awaits_upgrade"] == true {
        "repacking waits until all nodes are upgraded".to_owned()
    } else {
        format!("{} repacked since its start", report["chunks_repacked"].as_u64().unwrap_or(0))
    };
    Some(format!("old chunks on {name}: {left} left, {progress}"))
}

/// How much of a node's data its backups have linked; `None` if nothing.
fn shared_with_backups(node: &Value) -> Option<String> {
    let name = escaped(node["node"].as_str()?);
    let bytes = node["report"]["backup_shared_bytes"].as_u64().filter(|bytes| 0 < *bytes)?;
    Some(format!("shared with backups on {name}: {}; keep as much free", size(bytes)))
}

/// The archive, how many events are not archived yet, and whether another cluster owns it.
fn archive(archive: &Value) -> String {
    let place = archive["place"].as_str().unwrap_or_default();
    let lag = match (archive["pending_events"].as_u64(), archive["pending_sessions"].as_u64()) {
        (Some(0), _) => "all events are archived".to_owned(),
        (Some(events), Some(sessions)) => {
            format!("{events} events of {sessions} sessions are not archived yet")
        }
        _ => "the number of unarchived events is unknown".to_owned(),
    };
    let advice = archive["advice"].as_str().map(|advice| format!("\n  {}", escaped(advice)));
    let layout = archive["layout"].as_str().map(|name| format!("; layout {name}"));
    let owner = archive["other_owner"].as_str().map(|owner| {
        let claim = if archive["is_claiming"] == true { "is waiting" } else { "was rejected" };
        if archive["is_own_cluster"] == true {
            return format!("\n  another server has run as one of these nodes; the claim {claim}");
        }
        format!("\n  cluster {owner} owns the archive; this cluster's claim {claim}")
    });
    let [layout, owner, advice] = [layout, owner, advice].map(Option::unwrap_or_default);
    format!("archive: {place}; {lag}{layout}{owner}{advice}")
}

fn row(node: &Value) -> Vec<String> {
    let report = &node["report"];
    let word = |value: &Value| escaped(value.as_str().unwrap_or("-")).into_owned();
    let known = |key: &str| report[key].as_u64().filter(|number| 0 < *number);
    let state = match report["reason"].as_str() {
        Some(reason) if node["state"] == "starting" => format!("starting ({reason})"),
        _ => word(&node["state"]),
    };
    let disk = known("disk_bytes").map(|disk| {
        let free = report["disk_free_bytes"].as_u64().unwrap_or(0);
        format!("{} ({} %)", size(free), free.saturating_mul(100) / disk)
    });
    vec![
        word(&node["node"]),
        state,
        if node["data"] == true { node["groups"].to_string() } else { "router".to_owned() },
        node["leads"].to_string(),
        node["lag_entries"].to_string(),
        disk.unwrap_or_else(|| "-".to_owned()),
        known("memory_bytes").map_or_else(|| "-".to_owned(), size),
        word(&report["version"]),
        report["uptime_seconds"].as_u64().map_or_else(|| "-".to_owned(), time),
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

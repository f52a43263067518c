//! The alert rules: one for each cause of a problem that `status` reports, and some that need the
//! history of a series. Each rule keeps the labels of its target, by which alerts are routed, so
//! none aggregates with `by`.

use std::fmt::Write as _;

use model::audit::AuditClass;
use model::health::Cause;
use model::metric::Metric;

/// Needs an operator now.
const CRITICAL: &str = "critical";
/// Needs an operator soon.
const WARNING: &str = "warning";

/// An alert's name, severity, how long its condition must hold, and what to do.
type Alert = (&'static str, &'static str, &'static str, &'static str);

/// The file for Prometheus.
pub(crate) fn rules() -> String {
    let mut text = String::from(
        "# Written by `cargo xtask docs`. docs/operating/troubleshooting.md has the remedies.\n\
         groups:\n  - name: starcite\n    rules:\n",
    );
    let of_causes = Cause::ALL.iter().map(|cause| (alert(*cause), condition(*cause)));
    for ((name, severity, time, summary), condition) in of_causes.chain(others()) {
        write!(
            text,
            "      - alert: {name}\n        expr: {condition:?}\n        for: {time}\n        \
             labels:\n          severity: {severity}\n        \
             annotations:\n          summary: {summary:?}\n"
        )
        .expect("a string takes every write");
    }
    text
}

fn condition(cause: Cause) -> String {
    format!("{}{{cause='{}'}} > 0", Metric::Problem.name(), cause.name())
}

#[rustfmt::skip]
fn alert(cause: Cause) -> Alert {
    match cause {
        Cause::NoLeader => ("StarciteNoLeader", CRITICAL, "1m",
            "Groups have no leader, so their sessions take no appends; start the missing nodes."),
        Cause::Divided => ("StarciteClusterDivided", CRITICAL, "1m",
            "The node takes no writes: most of its configured nodes belong to other clusters."),
        Cause::NotOpened => ("StarciteClusterNotOpen", CRITICAL, "1m",
            "The cluster is new and refuses clients; check its volumes and its archive's prefix."),
        Cause::NodeDown => ("StarciteNodeDown", CRITICAL, "2m",
            "This node cannot reach another node; `starcite status` names it."),
        Cause::NodeElsewhere => ("StarciteNodeElsewhere", WARNING, "5m",
            "A configured node belongs to another cluster; `starcite status` names it."),
        Cause::NotReady => ("StarciteNotReady", WARNING, "5m",
            "The node is not ready; `starcite status` shows why, and which nodes are down."),
        Cause::StartedOnCopy => ("StarciteStartedOnCopy", WARNING, "10m",
            "The node started on a copy of its data and does not vote yet; start all other nodes."),
        Cause::OtherAuthMode => ("StarciteAuthModesDiffer", WARNING, "10m",
            "Another node has another authentication mode; give all nodes the same."),
        Cause::ShortOfCpu => ("StarciteShortOfCpu", WARNING, "10m",
            "A core gets too little CPU time, so the node transfers leaderships to other nodes."),
        Cause::NodeSlow => ("StarciteNodeSlow", WARNING, "10m",
            "A slow or unfit node gets no leaderships; `starcite status` names it and the cause."),
        Cause::ClockWrong => ("StarciteClockWrong", WARNING, "1m",
            "The node's clock differs from those of most nodes, so it is not ready; correct it."),
        Cause::DiskFull => ("StarciteDiskFull", CRITICAL, "1m",
            "The disk lacks space for appends or for a copy of a group; free some space."),
        Cause::DiskLow => ("StarciteDiskLow", CRITICAL, "5m",
            "Less than 10 % of the disk is free; free space or enlarge the disk."),
        Cause::DiskFilling => ("StarciteDiskFilling", WARNING, "15m",
            "The disk is 80 % full, or backups can fill it; free space or enlarge the disk."),
        Cause::DiskOverBound => ("StarciteDiskOverBound", WARNING, "30m",
            "The data directory stays above its bound; `starcite status` shows what fills it."),
        Cause::SessionStoreFull => ("StarciteSessionStoreFull", CRITICAL, "1m",
            "New sessions are refused; delete sessions, give them more memory or add nodes."),
        Cause::SessionStoreFilling => ("StarciteSessionStoreFilling", WARNING, "15m",
            "Sessions use 80 % of their memory; delete some, give them more or add nodes."),
        Cause::ErasureBlocked => ("StarciteErasureBlocked", WARNING, "15m",
            "Deleted sessions cannot be erased; `starcite status` names the obstacle."),
        Cause::DamagedTable => ("StarciteDamagedTable", CRITICAL, "1m",
            "Sessions on disk are damaged or can't be read; `starcite status` names the remedy."),
        Cause::DataReplaced => ("StarciteDataReplaced", WARNING, "1m",
            "The node found damaged files at its start and replaced its data; check its disk."),
        Cause::ArchiveDown => ("StarciteArchiveDown", CRITICAL, "5m",
            "The node cannot use its archive; `starcite status` shows the store's error."),
        Cause::ArchiveStalled => ("StarciteArchiveStalled", CRITICAL, "5m",
            "Events wait far too long for the archive; `starcite status` shows the last cause."),
        Cause::ArchiveUnsuitable => ("StarciteArchiveUnsuitable", WARNING, "5m",
            "The archive cannot store every event; `starcite status` names the remedy."),
        Cause::ArchiveConflict => ("StarciteArchiveConflict", WARNING, "5m",
            "The archive holds other events of some sessions; `starcite status` names them."),
        Cause::ArchiveNotOwned => ("StarciteArchiveNotOwned", CRITICAL, "5m",
            "Another server owns the archive, so this node archives nothing; see `starcite status`."),
        Cause::ArchiveNotRestored => ("StarciteArchiveNotRestored", WARNING, "15m",
            "The archive holds sessions that this cluster lacks; restore or discard them."),
        Cause::ArchiveChanged => ("StarciteArchiveChanged", CRITICAL, "5m",
            "The node evicts nothing to a changed archive; correct or confirm the change."),
        Cause::ArchiveIncomplete => ("StarciteArchiveIncomplete", WARNING, "5m",
            "The archive went back in time; keep the node running while it copies again."),
        Cause::ArchiveEventsLost => ("StarciteArchiveEventsLost", CRITICAL, "1m",
            "The archive lacks evicted events; put them back, or accept the loss."),
        Cause::BehindArchive => ("StarciteBehindArchive", CRITICAL, "5m",
            "The archive is newer than the node; `starcite status` names the remedy."),
        Cause::ArchivesDiffer => ("StarciteArchivesDiffer", WARNING, "15m",
            "Nodes use different archives; give all nodes the same archive settings."),
        Cause::CertificateExpires => ("StarciteCertificateExpires", WARNING, "1h",
            "A certificate expires within two weeks; check its renewal."),
        Cause::BackendTokenExpires => ("StarciteBackendTokenExpires", WARNING, "5m",
            "A backend's token expires soon or has expired; `starcite status` names the backend."),
        Cause::BackendTokenFuture => ("StarciteBackendTokenFromFuture", WARNING, "5m",
            "A backend's token was issued in the future; `starcite status` names the backend."),
        Cause::SigningKeysDiffer => ("StarciteSigningKeysDiffer", CRITICAL, "10m",
            "Nodes reject each other's tokens; give all nodes the same token salt."),
        Cause::IssuerKeys => ("StarciteIssuerKeysMissing", CRITICAL, "5m",
            "The node cannot fetch the token issuer's keys; `starcite status` shows the error."),
        Cause::Subscriptions => ("StarciteSubscriptionsFail", WARNING, "15m",
            "A subscription's worker cannot be notified; `starcite status` names it."),
        Cause::FeedStuck => ("StarciteFeedStuck", WARNING, "5m",
            "A feed's worker keeps failing at one change; `starcite status` names the session."),
        Cause::FeedLagging => ("StarciteFeedLagging", WARNING, "15m",
            "A feed is five minutes behind; `starcite status` names it. Check its worker."),
        Cause::ClientsRefused => ("StarciteClientsRefused", WARNING, "15m",
            "A caller is at a limit; `starcite ops callers` names it."),
    }
}

/// The alerts that have no cause in `status`, with their conditions.
#[rustfmt::skip]
fn others() -> Vec<(Alert, String)> {
    let grows = |metric: Metric| format!("{} > 0", node_rate(metric, ""));
    let build = Metric::BuildInfo.name();
    let anonymous = AuditClass::Unauthenticated.name();
    vec![
        // The second series selects the targets that are nodes, whatever their job is called.
        (("StarciteUnreachable", CRITICAL, "2m",
            "Prometheus cannot scrape the node; check whether its process runs."),
            format!("up == 0 and on (job, instance) max_over_time({build}[7d])")),
        // Pods can return as other targets, or as none.
        (("StarciteClusterDown", CRITICAL, "5m",
            "No node of the cluster responds to Prometheus; check its pods or processes."),
            format!("max without (version) (max_over_time({build}[1d])) unless on (job, namespace) {build}")),
        // Other programs export the first series too.
        (("StarciteNodeRestarting", CRITICAL, "0m",
            "The node has restarted four times in half an hour; check its exit status and memory."),
            format!("changes({}[30m]) > 3 and on (job, instance) max_over_time({build}[30m])",
                Metric::ProcessStartTime.name())),
        (("StarciteRequestsFail", CRITICAL, "5m",
            "Over 5 % of the requests get a status of 5xx; check `starcite status` and the log."),
            requests_fail()),
        (("StarciteAppendsSlow", WARNING, "10m",
            "Over 1 % of the appends take more than half a second; check disk, CPU and network."),
            format!("{} > 500", node_quantile(0.99, Metric::RequestDuration))),
        // The kubelet exports this series for the chart's container.
        (("StarciteBackupFails", WARNING, "30m",
            "A pod's scheduled backup fails; read the log of its container starcite-backup."),
            "rate(prober_probe_total{container='starcite-backup',result='failed'}[5m]) > 0".to_owned()),
        (("StarciteArchiveRenewalFails", WARNING, "5m",
            "The node cannot renew its S3 credentials; `starcite status` shows the error."),
            format!("{} > 0", Metric::ArchiveRenewalFailing.name())),
        (("StarciteBackpressure", WARNING, "10m",
            "Requests are refused (backpressure): memory, log or disk is full."),
            grows(Metric::EventStoreBackpressure)),
        (("StarciteSlowDisk", WARNING, "10m",
            "The median log sync takes more than 5 ms; `starcite doctor` measures the drive."),
            format!("{} > 0.005", node_quantile(0.5, Metric::LogSync))),
        (("StarciteDamagedBlocks", CRITICAL, "0m",
            "Stored blocks are damaged or can't be read; replace the drive."),
            grows(Metric::ChunkReadFailures)),
        (("StarciteErasureFails", WARNING, "0m",
            "Events of deleted sessions cannot be overwritten; the server's log names the file."),
            grows(Metric::ErasuresFailed)),
        (("StarciteConnectionsRefused", WARNING, "5m",
            "Too many connections are open; raise the limit on open files."),
            grows(Metric::ConnectionsRefused)),
        // Any scanner could set off an alert on the lines of unauthenticated requests.
        (("StarciteAuditLinesDropped", WARNING, "0m",
            "Audit lines were dropped; check the log's reader, and look for a flood of refusals."),
            format!("{} > 0", node_rate(Metric::AuditLinesDropped, &format!("{{class!='{anonymous}'}}")))),
    ]
}

/// Failed health checks count as reads. So reads are judged only on a node that passes them: one
/// that leads groups, unlike a drained one, and is ready.
fn requests_fail() -> String {
    let failed_share = |methods: &str| {
        let failed = node_rate(Metric::EdgeHttp, &format!("{{{methods},status_class='5xx'}}"));
        let all = node_rate(Metric::EdgeHttp, &format!("{{{methods}}}"));
        format!("{failed} / {all} > 0.05")
    };
    let writes = failed_share("method!~'GET|HEAD|OPTIONS'");
    let reads = failed_share("method=~'GET|HEAD'");
    let [led, not_ready] = [Metric::GroupsLed, Metric::GroupsNotReady]
        .map(|metric| format!("sum without (shard) ({})", metric.name()));

    format!("{writes} or ({reads} and {led} > 0 and {not_ready} == 0)")
}

/// The rate of a counter for a whole node. `suffix` follows the metric's name.
fn node_rate(metric: Metric, suffix: &str) -> String {
    format!("sum without ({}) (rate({}{suffix}[5m]))", metric.labels().join(", "), metric.name())
}

fn node_quantile(quantile: f64, histogram: Metric) -> String {
    format!("histogram_quantile({quantile}, {})", node_rate(histogram, "_bucket"))
}

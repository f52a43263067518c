//! The metrics that alert rules read. A node finds its problems by the same code as `status`, but
//! from what it knows itself, so a scrape sends nothing to other nodes. Each node reports its own
//! problems, and those that another node cannot report: that it is down or unreachable.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_lite::future::or;
use metrics::gauge;
use model::cluster::{NameTag, NodeName};
use model::health::Cause;
use model::metric::Metric;
use node::{Gateway, NodeLiveness};
use runtime::rt;

use super::Operator;
use super::archive::ArchiveReport;
use super::overview::groups::GroupCounts;
use super::overview::node_report::{NodeReport, ReceivedReport};
use super::overview::response::NodeRow;
use super::overview::{own_report, state};
use super::problems::find;

/// The pause between two requests for another node's archive.
const COMPARISON_PAUSE: Duration = Duration::from_secs(5);

/// The archive and the signing key of one other node, as the only fields of its report.
#[derive(Debug, Clone, Default)]
pub(super) struct OtherArchive(Arc<Mutex<Option<(NameTag, NodeReport)>>>);

impl OtherArchive {
    fn lock(&self) -> MutexGuard<'_, Option<(NameTag, NodeReport)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Updates the gauges for a scrape.
pub(crate) fn measure(operator: &Operator, gateway: &Gateway) {
    node::update_process_metrics();

    let stopper = gateway.stopper();
    let status = stopper.status();
    let own = own_report(operator, status, stopper.readiness());
    gauge!(Metric::SessionStorePercent.name()).set(own.session_store_percent as f64);
    gauge!(Metric::DiskUsedBytes.name()).set(own.disk_used_bytes as f64);
    gauge!(Metric::DiskFreeBytes.name()).set(own.disk_free_bytes as f64);

    let other = operator.other_archive.lock().clone();
    let (write, other_modes) = (operator.write(status), operator.other_modes());
    let elsewhere = status.elsewhere();
    let node = |name: &NodeName| {
        let report = match &other {
            _ if name.tag() == status.own() => Some(own.clone().into()),
            Some((tag, report)) if *tag == name.tag() => Some(report.clone().into()),
            Some(_) | None => None,
        };
        NodeRow {
            state: state(status, &elsewhere, name.tag(), report.as_ref()).to_owned(),
            data: write.contains(name),
            other_auth_mode: other_modes.contains(name),
            report,
            ..NodeRow::default()
        }
    };
    let known = operator.known(status);
    let nodes: Vec<NodeRow> =
        known.iter().filter(|name| !operator.is_gone(status, name)).map(node).collect();
    let groups: Vec<_> = status.shards().flatten().flat_map(|shard| shard.groups).collect();
    let leaderless = groups.iter().filter(|(_, leader, is_held)| *is_held && leader.is_none());
    // A follower that has no room for a snapshot ignores its leader's messages, and then forgets
    // that leader. Nodes with room report the groups that really have none.
    let is_ready = |name: &NodeName| {
        matches!(status.liveness(name.tag()), NodeLiveness::Alive { ready: true, .. })
    };
    let defers = own.no_space && write.iter().any(is_ready);
    let leaderless = if defers { 0 } else { leaderless.count() };

    let counts = GroupCounts { all: groups.len(), leaderless, ..GroupCounts::default() };
    let problems = find(&nodes, counts);
    for cause in Cause::ALL {
        let is_there = problems.iter().any(|problem| problem.cause == *cause);
        gauge!(Metric::Problem.name(), "cause" => cause.name()).set(u8::from(is_there));
    }
}

/// Keeps the archive of the first other live node that holds data, until the server stops. If any
/// two nodes have different archives, one of them differs from the first node.
pub(crate) async fn follow_other_archive(gateway: Gateway, operator: Operator) {
    let stopper = gateway.stopper();
    let status = stopper.status();
    let follow = async {
        while operator.config.links.is_some() {
            rt::sleep(COMPARISON_PAUSE).await;
            let is_other =
                |name: &NodeName| name.tag() != status.own() && operator.is_alive(status, name);
            let other = match operator.write(status).into_iter().find(is_other) {
                Some(name) => archive_of(&gateway, name.tag()).await.map(|it| (name.tag(), it)),
                None => None,
            };
            *operator.other_archive.lock() = other;
        }
    };
    or(follow, gateway.stopped()).await;
}

/// A node's report with nothing but the identities of its archive and its signing key.
async fn archive_of(gateway: &Gateway, node: NameTag) -> Option<NodeReport> {
    let report = ReceivedReport::parse(&gateway.report_of(node).await?).fields;
    let identity =
        |ArchiveReport { place, id, .. }| ArchiveReport { place, id, ..Default::default() };
    let archive = Some(report.archive?.map(identity));
    Some(NodeReport { archive, signing_key: report.signing_key, ..NodeReport::default() })
}

//! The shipped alert rules, on the series of real nodes with real faults.

use std::fs;

use model::health::Cause;
use serde_json::{Value, json};

use super::promtool::{self, MINUTES, Scrapes, firing, samples};
use super::{overview, problems};
use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::disk::SmallDisk;
use crate::harness::http::Request;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::wait::until;

/// Alerts and series that depend on the machine that runs the tests.
const OF_MACHINE: &str = "StarciteShortOfCpu|StarciteNodeSlow|StarciteDisk(Low|Filling)";
const CAUSES_OF_MACHINE: [Cause; 4] =
    [Cause::ShortOfCpu, Cause::NodeSlow, Cause::DiskLow, Cause::DiskFilling];
const MEBIBYTE: u64 = 1024 * 1024;

fn has(page: &str, cause: Cause) -> bool {
    let series = format!("starcite_problem{{cause=\"{}\"}}", cause.name());
    let value = samples(page).find(|(name, _)| *name == series);
    value.expect("each cause has a series").1 != "0"
}

/// The first scrape of a node for which a condition holds.
pub(super) fn scrape(server: &Server, what: &str, holds: impl Fn(&str) -> bool) -> String {
    let mut page = String::new();
    until(what, || {
        page = server.ops_api().get("/metrics").text();
        holds(&page)
    });
    page
}

fn scrape_with(server: &Server, cause: Cause) -> String {
    scrape(server, cause.name(), |page| has(page, cause))
}

pub(super) fn scrape_healthy(server: &Server) -> String {
    scrape(server, "the node has no problem", |page| {
        let mut not_ready =
            samples(page).filter(|it| it.0.starts_with("starcite_groups_not_ready"));
        Cause::ALL.iter().all(|cause| CAUSES_OF_MACHINE.contains(cause) || !has(page, *cause))
            && not_ready.all(|(_, value)| value == "0")
    })
}

/// No alert fires before the fault, and these do during it.
fn fault(nodes: &[Scrapes<'_>], alerts: &[&str]) -> Value {
    let before = firing(MINUTES - 1, &format!("!~'{OF_MACHINE}'"), &[]);
    let during = firing(2 * MINUTES - 1, &format!("=~'{}'", alerts.join("|")), alerts);
    promtool::case(nodes, &[before, during])
}

#[test]
#[ignore = "needs promtool"]
fn each_cause_of_a_problem_fires_an_alert() {
    let case = |cause: &Cause| {
        let page = |value: u8| format!("starcite_problem{{cause=\"{}\"}} {value}", cause.name());
        let one = json!({
            "expr": "count by (job, namespace, team, instance) (ALERTS{alertstate='firing'})",
            "eval_time": format!("{}m", 2 * MINUTES - 1),
            "exp_samples": [{"labels": format!("{{{}}}", promtool::target(0)), "value": 1}],
        });
        promtool::case(&[(&page(0), Some(&page(1)))], &[firing(MINUTES - 1, "!=''", &[]), one])
    };
    promtool::check(&Cause::ALL.iter().map(case).collect::<Vec<Value>>());
}

#[test]
#[ignore = "needs promtool"]
fn dead_nodes_fire_alerts() {
    let mut cluster = Cluster::start();
    let [a, c] = [0, 2].map(|node| scrape_healthy(&cluster.nodes[node]));
    cluster.kill(2);
    let one_down = scrape_with(&cluster.nodes[0], Cause::NodeDown);
    cluster.kill(1);
    let two_down = scrape_with(&cluster.nodes[0], Cause::NoLeader);
    promtool::check(&[
        fault(&[(&a, Some(&one_down))], &["StarciteNodeDown"]),
        fault(&[(&c, None)], &["StarciteUnreachable"]),
        fault(&[(&a, Some(&two_down))], &["StarciteNoLeader"]),
    ]);
}

#[test]
#[ignore = "needs promtool"]
fn a_failed_archive_fires_an_alert() {
    let directory = Directory::new();
    let archive = directory.path().join("archive");
    let server = Server::start_opened(&[
        ("STARCITE_ARCHIVE_ADAPTER", "local"),
        ("STARCITE_ARCHIVE_DIR", archive.to_str().expect("a path in UTF-8")),
        ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"),
    ]);
    scrape(&server, "the archive is open", |page| page.contains("\nstarcite_archive_up 1"));
    let before = scrape_healthy(&server);
    fs::rename(&archive, directory.path().join("moved")).expect("it can be moved");
    fs::write(&archive, "no directory").expect("a file can be written");
    server.api().append_numbered(&server.api().session("waits"), "p", 1, 3);
    let during = scrape_with(&server, Cause::ArchiveDown);
    promtool::check(&[fault(&[(&before, Some(&during))], &["StarciteArchiveDown"])]);
}

#[test]
#[ignore = "slow"]
fn nodes_notice_that_their_archives_differ() {
    let (directory, mut cluster) = (Directory::new(), Cluster::stopped(3));
    cluster.nodes[2].add_environment(&[
        ("STARCITE_ARCHIVE_ADAPTER", "local"),
        ("STARCITE_ARCHIVE_DIR", directory.path().to_str().expect("a path in UTF-8")),
    ]);
    let cluster = cluster.started();
    scrape_with(&cluster.nodes[2], Cause::ArchivesDiffer);
}

/// Creates sessions until the server refuses one, or a condition holds; returns their ids. A run
/// keeps each in memory.
fn fill(server: &Server, is_enough: impl Fn() -> bool) -> Vec<String> {
    let (api, mut ids) = (server.api(), Vec::new());
    while !is_enough() {
        let created = api.post("/v1/sessions", &json!({"metadata": {"user": "u".repeat(30_000)}}));
        if created.status != 201 {
            created.refused(429, "session_store_backpressure");
            break;
        }
        let id = created.expect(201)["id"].as_str().expect("an id").to_owned();
        let run = json!({"worker": "agent", "ttl_seconds": 3600});
        api.post(&format!("/v1/sessions/{id}/runs"), &run).expect(201);
        ids.push(id);
    }
    ids
}

fn small_store() -> Server {
    Server::start_with(&[("STARCITE_SESSION_STORE_MAX_SIZE", "1MB"), ("STARCITE_SHARDS", "1")])
}

#[test]
#[ignore = "slow"]
fn a_node_that_refuses_sessions_is_degraded_until_it_has_room() {
    let server = small_store();
    let ids = fill(&server, || false);
    scrape_with(&server, Cause::SessionStoreFull);
    let (status, text) = run(&server, &["status"]);
    assert!(status == 1 && text.contains("degraded: 1 node"), "{text}");
    assert!(text.contains("delete sessions, raise STARCITE_SESSION_STORE_MAX_SIZE"), "{text}");
    let notices = overview(&server)["nodes"][0]["report"]["notices"].to_string();
    assert!(notices.contains("no memory for new sessions"), "{notices}");
    until("the log warns", || server.log().contains("new ones are refused"));
    for id in &ids[..ids.len() / 2] {
        server.api().call(&Request::new("DELETE", &format!("/v1/sessions/{id}"))).expect(200);
    }
    until("it has room", || problems(&overview(&server)).iter().all(|it| !it.contains("sessions")));
}

#[test]
#[ignore = "needs promtool"]
fn a_store_that_fills_with_sessions_fires_alerts() {
    let server = small_store();
    let before = scrape_healthy(&server);
    // Some 85 % of the store.
    let count = std::cell::Cell::new(0);
    fill(&server, || count.replace(count.get() + 1) == 27);
    let filling = scrape_with(&server, Cause::SessionStoreFilling);
    let text = run(&server, &["status"]).1;
    assert!(text.contains("warning on starcite: it uses 8"), "{text}");
    fill(&server, || false);
    let full = scrape_with(&server, Cause::SessionStoreFull);
    promtool::check(&[
        fault(&[(&before, Some(&filling))], &["StarciteSessionStoreFilling"]),
        fault(&[(&before, Some(&full))], &["StarciteSessionStoreFull"]),
    ]);
}

#[test]
#[ignore = "needs root and promtool"]
fn a_disk_that_fills_fires_alerts() {
    let directory = Directory::new();
    let disk = SmallDisk::new(directory.path(), "mount", 256 * MEBIBYTE);
    let mut server = Server::unstarted();
    server.set_environment(&[("STARCITE_SHARDS", "1")]);
    server.set_data(disk.mount().join("data"));
    server.run();
    let before = scrape_healthy(&server);
    assert!(!has(&before, Cause::DiskFilling));
    let mut pages = Vec::new();
    for (left, cause) in [(36, Cause::DiskFilling), (12, Cause::DiskLow)] {
        // The server may be preparing a segment of its log, so the ballast is adjusted each time.
        pages.push(scrape(&server, cause.name(), |page| {
            has(page, cause) || {
                disk.fill(left * MEBIBYTE);
                false
            }
        }));
    }
    promtool::check(&[
        fault(&[(&before, Some(&pages[0]))], &["StarciteDiskFilling"]),
        fault(&[(&before, Some(&pages[1]))], &["StarciteDiskLow"]),
    ]);
}

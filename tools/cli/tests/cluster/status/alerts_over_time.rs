//! The shipped alert rules that need the history of a series, on the scrapes of real nodes.

use std::collections::BTreeMap;

use serde_json::Value;

use super::alerts::{scrape, scrape_healthy};
use super::promtool::{self, Scrape, firing, history, samples};
use crate::harness::cluster::Cluster;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::numbered;
use crate::harness::wait::until;

/// Longer than any of these rules waits.
const MINUTES: usize = 40;

/// Expects that an alert fires for the first target at the end of its scrapes, or that it does not.
fn expect(alert: &str, fires: bool, targets: &[Vec<Scrape>]) -> Value {
    let names = if fires { &[alert][..] } else { &[] };
    history(targets, &[firing(targets[0].len() - 1, &format!("='{alert}'"), names)])
}

fn repeated(page: &str, minutes: usize) -> Vec<Scrape> {
    vec![Scrape::Page(page.to_owned()); minutes]
}

/// Scrapes in which each series of a page grows by the same amount every minute.
fn growing(page: &str, growth: impl Fn(&str, f64) -> f64) -> Vec<Scrape> {
    let at = |minute: u32| {
        let line = |(series, value): (&str, &str)| {
            let value: f64 = value.parse().expect("a sample is a number");
            format!("{series} {}", value + f64::from(minute) * growth(series, value))
        };
        Scrape::Page(samples(page).map(line).collect::<Vec<_>>().join("\n"))
    };
    (0..).take(MINUTES).map(at).collect()
}

/// Scrapes in which the responses between two pages recur every minute.
fn recurring(before: &str, after: &str) -> Vec<Scrape> {
    let before: BTreeMap<&str, &str> = samples(before).collect();
    growing(after, |series, value| {
        let earlier = before.get(series).map_or(0.0, |text| text.parse().expect("a number"));
        if series.starts_with("starcite_edge_http_total") { value - earlier } else { 0.0 }
    })
}

/// The sum of the series that contain all these parts.
fn sum(page: &str, parts: &[&str]) -> f64 {
    let matching =
        samples(page).filter(|(series, _)| parts.iter().all(|part| series.contains(part)));
    matching.map(|(_, value)| value.parse::<f64>().expect("a sample is a number")).sum()
}

#[test]
#[ignore = "needs promtool"]
fn a_crash_loop_fires_an_alert() {
    const ALERT: &str = "StarciteNodeRestarting";
    let mut server = Server::start();
    let mut pages = vec![scrape_healthy(&server)];
    for _ in 0..4 {
        server.kill();
        server.run();
        pages.push(scrape_healthy(&server));
    }

    // Kubernetes waits up to five minutes between restarts.
    let crashes = |pages: &[String]| -> Vec<Scrape> {
        pages
            .iter()
            .flat_map(|page| [repeated(page, 1), vec![Scrape::Failed; 5]].concat())
            .collect()
    };
    let of_other_program = |page: &String| {
        page.lines().filter(|line| line.starts_with("process_")).collect::<Vec<_>>().join("\n")
    };
    promtool::check(&[
        expect(ALERT, true, &[crashes(&pages)]),
        expect(ALERT, false, &[crashes(&pages[1..])]),
        expect(ALERT, false, &[crashes(&pages.iter().map(of_other_program).collect::<Vec<_>>())]),
    ]);
}

#[test]
#[ignore = "needs promtool"]
fn pods_that_never_return_fire_an_alert() {
    const ALERT: &str = "StarciteClusterDown";
    let page = scrape_healthy(&Server::start());
    let old = [repeated(&page, 10), vec![Scrape::Unlisted; 10]].concat();
    let new = |scrape| [vec![Scrape::Unlisted; 11], vec![scrape; 9]].concat();

    promtool::check(&[
        expect(ALERT, true, &[old.clone(), new(Scrape::Unlisted)]),
        expect(ALERT, true, &[old.clone(), new(Scrape::Failed)]),
        expect(ALERT, false, &[old, new(Scrape::Page(page))]),
    ]);
}

#[test]
#[ignore = "needs promtool"]
fn failed_requests_fire_an_alert_but_failed_health_checks_do_not() {
    const ALERT: &str = "StarciteRequestsFail";
    let mut cluster = Cluster::start();
    let session = cluster.sessions(1).remove(0);
    let failures = |page: &str, method| sum(page, &["starcite_edge_http_total", method, "5xx"]);
    let with_health_checks = |node: &Server, holds: &dyn Fn(&str) -> bool| {
        let before = scrape(node, "the node is out of service", holds);
        let after = scrape(node, "its health checks fail", |page| {
            node.ops_api().get("/health/ready");
            holds(page) && failures(page, "GET") > failures(&before, "GET")
        });
        recurring(&before, &after)
    };

    until("a gets a group", || run(&cluster.nodes[0], &["ops", "transfer", "3", "a"]).0 == 0);
    let serving = scrape(&cluster.nodes[0], "the node leads groups", |page| {
        sum(page, &["starcite_groups_led"]) > 0.0
            && sum(page, &["starcite_groups_not_ready"]) == 0.0
    });
    let reads_with = |failed: f64| {
        growing(&serving, |series, _| match series.strip_prefix("starcite_edge_http_total") {
            Some(r#"{method="GET",status_class="5xx"}"#) => failed,
            Some(r#"{method="GET",status_class="2xx"}"#) => 100.0 - failed,
            _ => 0.0,
        })
    };

    until("the node is drained", || run(&cluster.nodes[2], &["ops", "drain"]).0 == 0);
    let drained =
        with_health_checks(&cluster.nodes[2], &|page| sum(page, &["starcite_groups_led"]) == 0.0);

    cluster.kill(2);
    cluster.kill(1);
    let node = &cluster.nodes[0];
    let not_ready =
        with_health_checks(node, &|page| sum(page, &["starcite_groups_not_ready"]) > 0.0);
    let before = scrape(node, "the node responds", |_| true);
    assert_eq!(node.api().append(&session, &numbered("p", 1)).status, 503);
    let after = scrape(node, "the append is counted", |page| {
        failures(page, "POST") > failures(&before, "POST")
    });

    promtool::check(&[
        expect(ALERT, true, &[recurring(&before, &after)]),
        expect(ALERT, true, &[reads_with(6.0)]),
        expect(ALERT, false, &[reads_with(4.0)]),
        expect(ALERT, false, &[drained]),
        expect(ALERT, false, &[not_ready]),
    ]);
}

#[test]
#[ignore = "needs promtool"]
fn slow_appends_and_growing_counters_fire_alerts() {
    let server = Server::start();
    server.api().append_numbered(&server.api().session("chat"), "p", 1, 1);
    let page = scrape(&server, "the append is counted", |page| {
        sum(page, &["starcite_request_duration_ms_count"]) > 0.0
    });
    // Of 100 observations a minute, `slow` exceed the bound.
    let histogram = |name: &str, bound: f64, slow: f64| {
        growing(&page, |series, _| {
            let upper = series.strip_prefix(name).and_then(|rest| rest.split_once("le=\""));
            let Some((_, upper)) = upper else { return 0.0 };
            let upper: f64 = upper.trim_end_matches(['"', '}']).parse().expect("a bound");
            if upper > bound { 100.0 } else { 100.0 - slow }
        })
    };
    let counter = |part: &str| growing(&page, |series, _| f64::from(series.contains(part)));

    promtool::check(&[
        expect("StarciteAppendsSlow", true, &[histogram("starcite_request_duration", 500.0, 2.0)]),
        expect(
            "StarciteAppendsSlow",
            false,
            &[histogram("starcite_request_duration", 300.0, 50.0)],
        ),
        expect("StarciteSlowDisk", true, &[histogram("starcite_log_sync", 0.01, 60.0)]),
        expect("StarciteSlowDisk", false, &[histogram("starcite_log_sync", 0.01, 40.0)]),
        expect("StarciteBackpressure", true, &[counter("event_store_backpressure")]),
        expect("StarciteDamagedBlocks", true, &[counter("chunk_read_failures")]),
        expect("StarciteErasureFails", true, &[counter("erasures_failed")]),
        expect("StarciteConnectionsRefused", true, &[counter("connections_refused")]),
        expect("StarciteAuditLinesDropped", true, &[counter(r#"class="change""#)]),
        expect("StarciteAuditLinesDropped", false, &[counter(r#"class="unauthenticated""#)]),
    ]);
}

#[test]
#[ignore = "needs promtool"]
fn a_failing_probe_of_the_backup_fires_an_alert() {
    // A kubelet's series, without the label `namespace`, which the test's target adds.
    let probes = |container: &str, result: &str| {
        let labels = format!(r#"container="{container}",probe_type="Liveness",result="{result}""#);
        growing(&format!(r#"prober_probe_total{{{labels},pod="starcite-1"}} 1"#), |_, _| 2.0)
    };
    promtool::check(&[
        expect("StarciteBackupFails", true, &[probes("starcite-backup", "failed")]),
        expect("StarciteBackupFails", false, &[probes("starcite-backup", "successful")]),
        expect("StarciteBackupFails", false, &[probes("starcite", "failed")]),
    ]);
}

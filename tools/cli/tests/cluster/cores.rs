//! How often an event passes from one core to another, on nodes with several cores.

use serde_json::json;

use crate::harness::authority::Authority;
use crate::harness::cluster::{Cluster, NAMES};
use crate::harness::http::{Connection, Request};
use crate::harness::sse::Stream;

const SESSIONS: usize = 24;
const EVENTS: u64 = 10;

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from).min(4)
}

/// The messages of a kind that have crossed cores, on all nodes.
fn crossings(cluster: &Cluster, kind: &str) -> u64 {
    let pages: Vec<_> =
        cluster.nodes.iter().map(|node| node.api().get("/metrics").text()).collect();
    let label = format!("kind=\"{kind}\"");
    let lines = pages.iter().flat_map(|page| page.lines());
    let series: Vec<_> = lines
        .filter(|line| line.starts_with("starcite_core_messages_total{") && line.contains(&label))
        .collect();
    assert_eq!(series.len(), 3 * cores(), "each core has a series");
    series.iter().map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// Writes at one node and reads at another. Returns the crossings of clients' messages in each
/// session, ascending. They include a few requests of the nodes themselves.
fn deliver(cluster: &Cluster, is_first_request: bool) -> Vec<u64> {
    let mut crossed = Vec::new();
    for (place, session) in cluster.sessions(SESSIONS).iter().enumerate() {
        let tail = format!("/v1/sessions/{session}/tail?cursor=0");
        let mut reader = Stream::open(&cluster.nodes[(place + 1) % 3], &tail, &[]);
        let mut writer = Connection::open(cluster.nodes[place % 3].address()).unwrap();
        if !is_first_request {
            writer.call(&Request::get("/health/live")).unwrap().expect(200);
        }
        let append = Request::post(&format!("/v1/sessions/{session}/append"))
            .json(&json!({"type": "token", "payload": {"text": "a"}}));
        let before = crossings(cluster, "client");
        for seq in 1..=EVENTS {
            writer.call(&append).unwrap().expect(201);
            assert_eq!(reader.event().0, seq);
        }
        crossed.push(crossings(cluster, "client") - before);
        // A core with too many connections would take no more.
        let delete = Request::new("DELETE", &format!("/v1/sessions/{session}"));
        assert!(writer.call(&delete).unwrap().status < 300);
        reader.rest();
    }
    crossed.sort_unstable();
    println!("crossings for {EVENTS} events: {crossed:?}");
    crossed
}

fn check_crossings(mut cluster: Cluster) {
    for node in &mut cluster.nodes {
        node.add_environment(&[("STARCITE_CORES", &cores().to_string()), ("STARCITE_SHARDS", "4")]);
    }
    let cluster = cluster.started();
    let staying = deliver(&cluster, false);
    assert!(staying[SESSIONS - 1] >= EVENTS, "crossings are counted, which needs two CPUs");
    assert!(staying[SESSIONS * 3 / 4] <= 4 * EVENTS);
    assert!(deliver(&cluster, true)[SESSIONS / 2] < EVENTS);
    assert_eq!(crossings(&cluster, "raft"), 0);
}

#[test]
#[ignore = "slow"]
fn an_event_crosses_cores_at_most_four_times() {
    check_crossings(Cluster::stopped(3));
}

#[test]
#[ignore = "slow"]
fn a_connection_with_tls_reaches_the_core_of_its_shards_too() {
    let (authority, mut cluster) = (Authority::new("ours"), Cluster::stopped(3));
    cluster.nodes.iter_mut().zip(NAMES).for_each(|(node, name)| authority.equip(node, name));
    check_crossings(cluster);
}

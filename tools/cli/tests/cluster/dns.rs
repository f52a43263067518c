//! Clusters that are configured with one DNS name for the addresses of all nodes. The nodes resolve
//! it with a private hosts file.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use serde_json::json;

use crate::harness::cluster::SECRET;
use crate::harness::directory::Directory;
use crate::harness::disk::flip;
use crate::harness::http::Request;
use crate::harness::operator::ask;
use crate::harness::server::{Server, free_port};
use crate::harness::session::numbered;
use crate::harness::wait::until;

/// The command that gives a program its own hosts file.
fn with_hosts(hosts: &Path) -> Command {
    let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
    let mut command = Command::new("unshare");
    command.args(["--mount", "--map-root-user", "sh", "-c", script]).arg(hosts);
    command
}

/// Lists these nodes under the name.
fn list(hosts: &Path, nodes: &[u8]) {
    let lines = nodes.iter().map(|node| format!("{} nodes.test\n", address(*node)));
    // Written in place: the mount refers to the file, not to its name.
    fs::write(hosts, lines.collect::<String>()).expect("a file can be written");
}

fn address(node: u8) -> IpAddr {
    IpAddr::from([127, 0, 9, node + 1])
}

/// Stopped nodes that differ only in their addresses.
fn nodes(directory: &Arc<Directory>) -> [Server; 4] {
    let (port, peer_port) = (free_port(), free_port());
    [0, 1, 2, 3].map(|node| {
        let (ip, data) = (address(node), directory.path().join(node.to_string()));
        let mut server = Server::at(SocketAddr::new(ip, port), Arc::clone(directory), data);
        server.set_environment(&[
            ("DNS_CLUSTER_QUERY", "nodes.test"),
            ("DNS_POLL_INTERVAL_MS", "100"),
            ("SECRET_KEY_BASE", SECRET),
            ("STARCITE_BIND", &ip.to_string()),
            ("STARCITE_PEER_PORT", &peer_port.to_string()),
            ("STARCITE_NUM_GROUPS", "8"),
            ("STARCITE_CORES", "1"),
        ]);
        server
    })
}

#[test]
#[ignore = "needs root"]
fn a_name_alone_founds_one_cluster_and_never_decides_who_votes() {
    let directory = Arc::new(Directory::for_server());
    let hosts = directory.path().join("hosts");
    list(&hosts, &[0, 1]);
    let start = |node: &mut Server| node.spawn_within(with_hosts(&hosts));
    let mut nodes = nodes(&directory);
    nodes[..3].iter_mut().for_each(start);
    for node in &nodes[..3] {
        until("the node says that it waits", || node.log().contains("waiting for a cluster"));
        let ready = node.api().try_call(&Request::get("/health/ready"));
        assert!(!ready.is_ok_and(|it| it.status == 200), "two nodes cannot hold three copies");
    }
    until("it says why", || nodes[0].log().contains("DNS lists 2 nodes, fewer than the 3 copies"));
    list(&hosts, &[0, 1, 2]);
    nodes[..3].iter().for_each(Server::await_ready);
    let api = nodes[0].api();
    api.post("/v1/sessions", &json!({"id": "found"})).expect(201);
    api.append("found", &numbered("p", 1)).expect(201);
    let write = json!(["starcite@127.0.9.1", "starcite@127.0.9.2", "starcite@127.0.9.3"]);
    // A changed answer changes the known nodes, not the voters: neither at once nor after a
    // restart.
    list(&hosts, &[1, 2, 3]);
    start(&mut nodes[3]);
    nodes[1].kill();
    start(&mut nodes[1]);
    nodes.iter().for_each(Server::await_ready);
    for (number, node) in nodes.iter().enumerate() {
        let status = ask(node, "/ops/status");
        assert_eq!(status["write_nodes"], write, "{number}");
        assert_eq!(status["local_write_node"], json!(number != 3), "{number}");
        assert_eq!(node.api().events("found").len(), 1, "{number} belongs to the same cluster");
    }
}

#[test]
#[ignore = "needs root"]
fn a_damaged_node_finds_its_peers_by_the_name_and_replaces_its_data() {
    let directory = Arc::new(Directory::for_server());
    let hosts = directory.path().join("hosts");
    list(&hosts, &[0, 1, 2]);
    let start = |node: &mut Server| node.spawn_within(with_hosts(&hosts));
    let nodes = &mut nodes(&directory)[..3];
    nodes.iter_mut().for_each(start);
    nodes.iter().for_each(Server::await_ready);
    let node = &mut nodes[0];
    let id = node.api().session("kept");
    node.api().append_numbered(&id, "p", 1, 5);
    node.kill();
    flip(&node.data().join("shard-0000/log/0000000000000001.log"), 12);
    start(node);
    node.await_ready();
    until("the node says so", || node.log().contains("the damaged data is discarded"));
    until("the node serves the events", || {
        let page = node.api().get(&format!("/v1/sessions/{id}/events"));
        page.status == 200 && page.expect(200)["events"].as_array().is_some_and(|it| it.len() == 5)
    });
}

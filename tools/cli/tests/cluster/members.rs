//! Operators change the data nodes and leaders while clients append.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::load::{Ends, await_events, load};
use crate::harness::operator::{ask, insists, ready, refuses, run, says};
use crate::harness::server::{Server, free_port, raise_priority};
use crate::harness::session::Api;
use crate::harness::wait::{quarantine_max, until, until_after};

fn leader(server: &Server, group: u32) -> Value {
    ask(server, &format!("/ops/groups/{group}"))["leader"].clone()
}

#[test]
#[ignore = "slow"]
fn a_node_joins_and_another_leaves_under_load() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    let (stop, n) = (AtomicBool::new(false), AtomicU64::new(0));
    // Clients use the nodes that stay.
    let addresses: Vec<SocketAddr> = cluster.nodes[1..].iter().map(Server::address).collect();
    let (fourth, name, entry) = cluster.new_node();
    cluster.spawn(fourth);
    thread::scope(|scope| {
        let ends = Ends(&stop);
        let writer = scope.spawn(|| load(&addresses, &sessions, &stop, &n));
        let stranger = "unknown node; add it with `starcite ops members add`";
        until("it is a stranger", || cluster.nodes[fourth].log().contains(stranger));
        until("it says what it waits for", || {
            let (status, text) = run(&cluster.nodes[fourth], &["status"]);
            status == 1 && text.contains("d is starting and waits for") && text.contains(stranger)
        });
        join(&cluster, fourth, name, &entry);
        await_events(&n, 3);
        leave(&cluster);
        await_events(&n, 3);
        cluster.stop(0);
        until("nothing is said of a node that was removed and stopped", || {
            let text = run(&cluster.nodes[1], &["status"]).1;
            text.contains(": 3 nodes, ") && !text.contains("\n- a ")
        });
        await_events(&n, 3);
        drop(ends);
        writer.join().expect("every append is taken");
    });
    let events = n.into_inner();
    cluster.check(&sessions, events);
    // Their configurations still name a, b and c, but the stored change has priority.
    (1..4).for_each(|node| cluster.kill(node));
    (1..4).for_each(|node| cluster.spawn(node));
    cluster.await_ready();
    cluster.append(&sessions, events + 1);
    cluster.check(&sessions, events + 1);
    until("nothing is moved back", || ask(&cluster.nodes[1], "/ops/members")["settled"] == true);
    let status = ask(&cluster.nodes[1], "/ops/status");
    assert_eq!(status["write_nodes"], json!(["b", "c", "d"]));
}

/// Adds a node that the others do not know.
fn join(cluster: &Cluster, new_node: usize, name: &str, entry: &str) {
    let server = &cluster.nodes[1];
    refuses(server, &["ops", "members", "add", "a@"], "invalid_member");
    let elsewhere = format!("a@{}", server.address());
    refuses(server, &["ops", "members", "add", &elsewhere], "member_exists");
    refuses(server, &["ops", "members", "add", name], "invalid_member");
    for _ in 0..2 {
        let added = format!("node {name} added to the data nodes");
        insists(server, &["ops", "members", "add", entry], &added);
    }
    cluster.await_ready();
    says(server, &["ops", "members", "wait", "60000"], "settled=true");
    let new_node = &cluster.nodes[new_node];
    let serving = json!({"status": "ok", "mode": "write_node"});
    until("it serves", || ready(new_node) == serving);
    // During a change of leaders the number is not available.
    until("there are three copies of each group, some of them at the new_node", || {
        let members = ask(new_node, "/ops/members");
        let row = &members["members"][3];
        let groups = |node: usize| members["members"][node]["groups"].as_u64();
        let sum: u64 = (0..4).filter_map(groups).sum();
        row["node"] == name && row["status"] == "ready" && row["groups"] != 0 && sum == 3 * 16
    });
}

/// Removes the first node by a command at another one.
fn leave(cluster: &Cluster) {
    let server = &cluster.nodes[2];
    refuses(server, &["ops", "members", "remove", "stranger"], "invalid_write_node");
    for _ in 0..2 {
        insists(server, &["ops", "members", "remove", "a"], "node a removed from the data nodes");
    }
    says(server, &["ops", "members", "wait", "60000"], "settled=true");
    until("it holds nothing", || cluster.sum(0, "starcite_groups_hosted") == 0);
    let router = json!({"status": "ok", "mode": "router_node"});
    until("it serves what others hold", || ready(&cluster.nodes[0]) == router);
    refuses(server, &["ops", "members", "remove", "b"], "too_few_members");
    let list = run(server, &["ops", "members"]).1;
    let gone =
        |line: &str| line.starts_with("node=a ") && line.contains(" data=false groups=0 leads=0 ");
    assert!(list.lines().any(gone), "{list}");
}

#[test]
#[ignore = "slow"]
fn a_group_is_led_where_operators_want_it() {
    // Nodes that are short of CPU do not return a group to its default leader. These are idle.
    raise_priority();
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(2);
    let (first, group) = (&cluster.nodes[0], "3");
    refuses(first, &["ops", "transfer", "16", "a"], "invalid_group_id");
    refuses(first, &["ops", "transfer", "3", "stranger"], "invalid_write_node");
    for (server, name) in cluster.nodes.iter().zip(["b", "c", "a"]) {
        insists(server, &["ops", "transfer", group, name], &format!("group 3 led by {name}"));
    }
    insists(first, &["ops", "transfer", group, "c"], "group 3 led by c");
    until("c is drained", || run(first, &["ops", "drain", "c"]).0 == 0);
    until("another leads it meanwhile", || {
        let leader = leader(first, 3);
        leader != "c" && !leader.is_null()
    });
    until("it is known to drain", || {
        ask(first, "/ops/status")["observer"]["node_statuses"]["c"] == "draining"
    });
    until("it is not handed anything", || {
        let (status, text) = run(first, &["ops", "transfer", group, "c"]);
        assert_eq!(status, 1, "{text}");
        text.contains("node_draining")
    });
    cluster.stop(2);
    cluster.append(&sessions, 1);
    cluster.spawn(2);
    until("it can be text", || run(&cluster.nodes[2], &["ops", "undrain"]).0 == 0);
    cluster.await_ready();
    until("it is remembered", || leader(&cluster.nodes[0], 3) == "c");
    let preferred = json!([{"group": 3, "node": "c", "leader": "c"}]);
    until("it is listed", || ask(&cluster.nodes[1], "/ops/members")["preferred"] == preferred);
    let released = "group 3 may be led by any node that holds it";
    insists(&cluster.nodes[1], &["ops", "transfer", group, "--release"], released);
    let placed = ask(&cluster.nodes[1], "/ops/groups/3")["replicas"][0].clone();
    until_after(quarantine_max(), "its default leader leads", || {
        leader(&cluster.nodes[0], 3) == placed
    });
    until("it is listed no more", || {
        ask(&cluster.nodes[0], "/ops/members")["preferred"] == json!([])
    });
    cluster.check(&sessions, 1);
}

/// Two nodes on loopback addresses: one holds all data, the other one is found by DNS.
#[test]
#[ignore = "slow"]
fn routers_that_were_found_have_names() {
    let (port, mut nodes) = (free_port().to_string(), Vec::new());
    for address in ["127.0.0.2", "127.0.0.1"] {
        let directory = Arc::new(Directory::for_server());
        let data = directory.path().join("data");
        let mut server = Server::stopped(directory, data);
        server.set_environment(&[
            ("NODE_NAME", &format!("starcite@{address}")),
            ("DNS_CLUSTER_QUERY", "localhost"),
            ("STARCITE_WRITE_NODE_IDS", "starcite@127.0.0.2"),
            ("STARCITE_PEER_PORT", &port),
            ("SECRET_KEY_BASE", "what only these nodes know"),
            ("STARCITE_NUM_GROUPS", "4"),
        ]);
        server.spawn();
        nodes.push(server);
    }
    for node in &nodes {
        until("a node is ready", || {
            let answer = Api::new(node.address()).try_call(&Request::get("/health/ready"));
            answer.is_ok_and(|answer| answer.status == 200)
        });
    }
    for node in &nodes {
        until("each knows the other", || {
            let observer = ask(node, "/ops/status")["observer"].clone();
            ["starcite@127.0.0.1", "starcite@127.0.0.2"].iter().all(|name| {
                let visible = observer["visible_nodes"].as_array();
                observer["node_statuses"][name] == "ready"
                    && visible.is_some_and(|all| all.contains(&json!(name)))
            })
        });
    }
    until("it is listed", || {
        let members = ask(&nodes[0], "/ops/members")["members"].clone();
        let router = |row: &Value| row["node"] == "starcite@127.0.0.1" && row["data"] == false;
        members.as_array().is_some_and(|all| all.iter().any(router))
    });
}

#[test]
#[ignore = "slow"]
fn a_single_node_cannot_move_groups() {
    let server = Server::start();
    refuses(&server, &["ops", "members", "add", "d@127.0.0.1"], "cluster_alone");
    refuses(&server, &["ops", "members", "remove", "starcite"], "too_few_members");
    insists(&server, &["ops", "transfer", "3", "starcite"], "group 3 led by starcite");
    insists(&server, &["ops", "members", "wait", "60000"], "settled=true");
    let list = run(&server, &["ops", "members"]).1;
    let lines: Vec<&str> = list.lines().collect();
    let [node, preference, settled] = lines[..] else { panic!("three lines: {list}") };
    let begins = "node=starcite address=- status=ready data=true groups=256 leads=256 ";
    assert!(node.starts_with(begins), "{list}");
    assert_eq!(preference, "group=3 preferred=starcite leader=starcite");
    assert_eq!(settled, "settled=true groups_moving=0 groups_without_leader=0");
    let (status, text) = run(&server, &["ops", "transfer", "3"]);
    assert!(status != 0 && text.contains("NODE"), "{text}");
}

#[test]
#[ignore = "slow"]
fn a_dead_machine_is_replaced_at_another_address() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    cluster.append(&sessions, 1);
    cluster.kill(2);
    cluster.nodes[2] = cluster.namesake(2);
    let list = cluster.nodes[2].replace_environment("CLUSTER_NODES", "");
    cluster.nodes[2].replace_environment("CLUSTER_NODES", &list);
    cluster.spawn(2);
    let add = ["ops", "members", "add", list.rsplit(',').next().unwrap()];
    until("the address is recorded", || run(&cluster.nodes[0], &add).0 == 0);
    cluster.await_ready();
    says(&cluster.nodes[0], &["ops", "members", "wait", "60000"], "settled=true");
    // The new machine must now form the quorum with a node whose settings have the old address.
    (0..2).for_each(|node| cluster.kill(node));
    cluster.restart(0);
    cluster.append(&sessions, 2);
    cluster.check(&sessions, 2);
}

#[test]
#[ignore = "slow"]
fn a_removed_node_is_not_dialed_until_it_connects_again() {
    let mut cluster = Cluster::stopped(4).started();
    cluster.kill(3);
    for verb in ["add", "remove"] {
        until(verb, || run(&cluster.nodes[0], &["ops", "members", verb, "d"]).0 == 0);
    }
    let stranger = TcpListener::bind(("127.0.0.1", cluster.ports[3])).unwrap();
    stranger.set_nonblocking(true).unwrap();
    let mut dialed_at = Instant::now();
    until("no node dials its address", || {
        while stranger.accept().is_ok() {
            dialed_at = Instant::now();
        }
        Duration::from_millis(model::limits::PEER_BACKOFF_MS_MAX) < dialed_at.elapsed()
    });
    services::stop_listening(stranger);
    cluster.restart(3);
    until("it serves", || ready(&cluster.nodes[3])["status"] == "ok");
}

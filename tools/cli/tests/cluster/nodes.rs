//! Nodes that form a cluster, die, return, and are replaced.

use model::ids::GroupId;
use serde_json::json;

use crate::harness::cluster::{Cluster, NAMES, SECRET};
use crate::harness::http::Request;
use crate::harness::operator::pin_leader;
use crate::harness::server::{Server, free_port};
use crate::harness::session::Api;
use crate::harness::wait::until;
use crate::harness::ws::Tail;

#[test]
fn what_was_acknowledged_survives_any_node() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(8);
    let mut n = 1;
    let mut victim = cluster.append(&sessions, n);
    for _ in 0..4 {
        cluster.kill(victim);
        n += 1;
        let next = cluster.append(&sessions, n);
        cluster.restart(victim);
        victim = next;
        n += 1;
        cluster.append(&sessions, n);
    }
    cluster.check(&sessions, n);
}

#[test]
fn all_nodes_at_once_may_lose_power() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    for n in 1..=10 {
        cluster.append(&sessions, n);
    }
    (0..3).for_each(|node| cluster.kill(node));
    cluster.nodes.iter_mut().for_each(Server::spawn);
    cluster.up = vec![true; 3];
    cluster.await_ready();
    cluster.check(&sessions, 10);
    cluster.append(&sessions, 11);
    cluster.check(&sessions, 11);
}

#[test]
fn a_node_is_replaced_with_an_empty_disk() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    for n in 1..=5 {
        cluster.append(&sessions, n);
    }
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.nodes[2].data()).expect("its data can be removed");
    for n in 6..=8 {
        cluster.append(&sessions, n);
    }
    cluster.restart(2);
    cluster.check(&sessions, 8);
    until("the new member holds every group", || cluster.sum(2, "starcite_groups_hosted") == 16);
    pin_leader(&cluster, GroupId(3), 2);
    cluster.append(&sessions, 9);
    cluster.check(&sessions, 9);
}

/// A node is ready only when it votes in every group that it should hold.
#[test]
fn once_a_replaced_node_is_ready_another_may_go() {
    let mut cluster = Cluster::start();
    // Some in every group.
    let sessions = cluster.sessions(48);
    cluster.append(&sessions, 1);
    cluster.kill(2);
    std::fs::remove_dir_all(cluster.nodes[2].data()).expect("its data can be removed");
    cluster.restart(2);
    cluster.kill(0);
    cluster.append(&sessions, 2);
    cluster.check(&sessions, 2);
}

#[test]
fn a_tail_at_an_isolated_node_ends_with_the_code_to_reconnect() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    cluster.append(&sessions, 1);
    let left = Api::new(cluster.nodes[0].address());
    let mut tails: Vec<_> = sessions.iter().map(|session| left.tail(session, "cursor=0")).collect();
    for tail in &mut tails {
        assert_eq!(tail.seqs(1), [1]);
    }
    cluster.kill(1);
    cluster.kill(2);
    for tail in &mut tails {
        assert_eq!(tail.closed().0, 1012);
    }
    let target = format!("/v1/sessions/{}/tail?cursor=1", sessions[0]);
    left.call(&Request::get(&target).upgrade()).refused(503, "raft_unavailable");
    cluster.spawn(2);
    cluster.append(&sessions, 2);
    for session in &sessions {
        until("it resumes", || {
            let resumed = Tail::open(left.address(), session, "cursor=1");
            resumed.is_ok_and(|mut tail| tail.seqs(1) == [2])
        });
    }
}

#[test]
fn a_cluster_is_founded_when_all_nodes_are_there() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes[0].spawn();
    cluster.nodes[2].spawn();
    until("it reports the missing nodes", || {
        cluster.nodes[0].log().contains("missing: b (")
            && cluster.nodes[2].log().contains("a is to found the cluster")
    });
    assert!(!cluster.nodes[0].log().contains("joined the cluster\""));
    cluster.nodes[1].spawn();
    cluster.up = vec![true; 3];
    cluster.await_ready();
    let sessions = cluster.sessions(1);
    cluster.append(&sessions, 1);
    cluster.check(&sessions, 1);
}

#[test]
fn a_node_with_another_secret_is_refused_on_both_sides() {
    let mut cluster = Cluster::start();
    cluster.kill(1);
    let entry = |(name, port): (&&str, &u16)| format!("{name}@127.0.0.1:{port}");
    let list: Vec<String> = NAMES.iter().zip(&cluster.ports).map(entry).collect();
    cluster.nodes[1].set_environment(&[
        ("NODE_NAME", "b"),
        ("CLUSTER_NODES", &list.join(",")),
        ("SECRET_KEY_BASE", "what other nodes know"),
        ("STARCITE_NUM_GROUPS", "16"),
    ]);
    cluster.nodes[1].spawn();
    let refused = "does not know this cluster's secret";
    until("both sides say so", || {
        [0, 1].iter().all(|node| cluster.nodes[*node].log().contains(refused))
    });
    let sessions = cluster.sessions(2);
    cluster.append(&sessions, 1);
    let canary = [SECRET, "what other nodes know"];
    for node in &cluster.nodes {
        assert!(canary.iter().all(|secret| !node.log().contains(secret)), "a secret is logged");
    }
}

#[test]
fn a_router_serves_what_others_hold() {
    let mut cluster = Cluster::stopped(4).started();
    let router = Api::new(cluster.nodes[3].address());
    let ready = router.get("/health/ready").expect(200);
    assert_eq!(ready, json!({"status": "ok", "mode": "router_node"}));
    let sessions: Vec<String> = (0..4).map(|_| router.session("routed")).collect();
    for session in &sessions {
        router.append_numbered(session, "writer", 1, 5);
    }
    cluster.check(&sessions, 5);
    assert_eq!(
        (cluster.sum(3, "starcite_groups_hosted"), cluster.sum(3, "starcite_groups_led")),
        (0, 0)
    );
    // Its clients left no state on the other nodes.
    let followers =
        |cluster: &Cluster| -> u64 { (0..4).map(|node| cluster.sum(node, "starcite_tails")).sum() };
    let tails: Vec<_> = (0..20).map(|tail| router.tail(&sessions[tail % 4], "cursor=5")).collect();
    until("the tails are seen", || 20 <= followers(&cluster));
    drop(tails);
    until("the tails are gone", || followers(&cluster) == 0);
    // Its loss affects no other node.
    cluster.kill(3);
    cluster.append(&sessions, 6);
    cluster.restart(3);
    cluster.check(&sessions, 6);
    for node in 0..3 {
        cluster.kill(node);
    }
    let alone = json!({"status": "starting", "mode": "router_node", "reason": "router_sync"});
    until("a router alone says so", || {
        let answer = Api::new(cluster.nodes[3].address()).get("/health/ready");
        answer.status == 503 && answer.expect(503) == alone
    });
}

#[test]
fn cores_share_their_connections_in_a_large_cluster() {
    let mut cluster = Cluster::stopped(4);
    // Routers that never start make the cluster large.
    let absent: String = (0..6).map(|n| format!(",r{n}@127.0.0.1:{}", free_port())).collect();
    for node in &mut cluster.nodes {
        let present = node.replace_environment("CLUSTER_NODES", "");
        node.replace_environment("CLUSTER_NODES", &(present + &absent));
    }
    let mut cluster = cluster.started();
    let sessions = cluster.sessions(8);
    let router = cluster.nodes[3].api();
    let mut tails: Vec<_> = sessions.iter().map(|it| router.tail(it, "cursor=0")).collect();
    cluster.append(&sessions, 1);
    tails.iter_mut().for_each(|tail| assert_eq!(tail.seqs(1), [1]));
    for (victim, n) in [(0, 2), (1, 3)] {
        cluster.kill(victim);
        cluster.append(&sessions, n);
        cluster.restart(victim);
    }
    cluster.check(&sessions, 3);
    for node in 0..4 {
        until("there is one connection for each other node, lane and direction", || {
            cluster.sum(node, "starcite_peer_connections") == 3 * 3 * 2
        });
    }
}

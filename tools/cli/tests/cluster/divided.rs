//! Nodes that were started separately and are configured as one cluster later.

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::{Api, numbered};
use crate::harness::wait::until;

/// Starts some nodes separately, each with an event in the same session, and stops them.
fn start_alone(cluster: &mut Cluster, nodes: &[usize]) {
    for node in nodes {
        let server = &mut cluster.nodes[*node];
        let listed = server.replace_environment("CLUSTER_NODES", "");
        let write = server.replace_environment("STARCITE_WRITE_NODE_IDS", "");
        server.run();
        until("the log warns", || server.log().contains("CLUSTER_NODES names no other node"));
        let api = Api::new(server.address());
        api.post("/v1/sessions", &json!({"id": "same"})).expect(201);
        api.post("/v1/sessions/same/append", &numbered(&format!("writer-{node}"), 1)).expect(201);
        assert_eq!(server.terminate().code(), Some(0));
        server.replace_environment("CLUSTER_NODES", &listed);
        server.replace_environment("STARCITE_WRITE_NODE_IDS", &write);
    }
}

fn ready(server: &Server) -> Option<(u16, Value)> {
    let answer = Api::new(server.address()).try_call(&Request::get("/health/ready")).ok()?;
    Some((answer.status, serde_json::from_str(&answer.text()).ok()?))
}

#[test]
fn three_clusters_that_should_be_one_take_no_writes() {
    let mut cluster = Cluster::stopped(3);
    start_alone(&mut cluster, &[0, 1, 2]);
    cluster.nodes.iter_mut().for_each(Server::spawn);
    for node in &cluster.nodes {
        until("it says which nodes belong to other clusters", || {
            let Some((status, answer)) = ready(node) else { return false };
            assert_eq!(status, 503, "{answer}");
            let others = answer["detail"]["nodes_of_other_clusters"].as_array().map(Vec::len);
            others == Some(2) && answer["detail"]["probe_result"] == "membership"
        });
        let api = Api::new(node.address());
        let append = Request::post("/v1/sessions/same/append").json(&numbered("late", 1));
        api.call(&append).refused(503, "cluster_divided");
        api.call(&Request::post("/v1/sessions").json(&json!({"id": "late"})))
            .refused(503, "cluster_divided");
        let events = api.get("/v1/sessions/same/events?cursor=0").expect(200);
        assert_eq!(events["events"].as_array().map(Vec::len), Some(1), "it can be read");
        let (status, text) = run(node, &["status"]);
        assert!(status == 1 && text.contains("unavailable: 3 nodes"), "{text}");
        assert!(text.contains("takes no writes") && !text.contains("no sign of life"), "{text}");
    }
    // Two of them start with empty directories and join the third.
    for node in [1, 2] {
        cluster.nodes[node].kill();
        std::fs::remove_dir_all(cluster.nodes[node].data()).expect("its data can be removed");
        cluster.nodes[node].spawn();
    }
    for node in &cluster.nodes {
        until("it is ready", || ready(node).is_some_and(|(status, _)| status == 200));
        let events = Api::new(node.address()).get("/v1/sessions/same/events?cursor=0").expect(200);
        assert_eq!(events["events"][0]["producer_id"], "writer-0");
    }
}

#[test]
fn a_majority_continues_and_reports_the_foreign_node() {
    let mut cluster = Cluster::stopped(3);
    start_alone(&mut cluster, &[0, 2]);
    cluster.nodes[0].spawn();
    cluster.nodes[1].spawn();
    for node in &cluster.nodes[..2] {
        until("two of three are ready", || ready(node).is_some_and(|(status, _)| status == 200));
    }
    cluster.nodes[2].spawn();
    until("the stranger takes no writes", || {
        let answer = ready(&cluster.nodes[2]).map(|(_, answer)| answer);
        answer
            .is_some_and(|answer| answer["detail"]["nodes_of_other_clusters"] == json!(["a", "b"]))
    });
    for (number, node) in cluster.nodes[..2].iter().enumerate() {
        let api = Api::new(node.address());
        let event = numbered(&format!("later-{number}"), 1);
        api.post("/v1/sessions/same/append", &event).expect(201);
        // A node learns of the stranger only when the stranger connects to it.
        until("it is counted", || {
            api.get("/metrics").text().contains("starcite_nodes_of_other_clusters 1\n")
        });
        let text = run(node, &["ops", "status"]).1;
        assert!(text.contains("nodes_of_other_clusters"), "{text}");
        // A pause makes the other member seem dead for a moment.
        until("`status` names the stranger, and no dead node", || {
            let text = run(node, &["status"]).1;
            text.contains("- c belongs to another cluster") && !text.contains("no sign of life")
        });
    }
    // The sessions have two replicas instead of three.
    until("missing copies are counted", || {
        0 < (0..2).map(|node| cluster.sum(node, "starcite_groups_short_of_copies")).sum::<u64>()
    });
}

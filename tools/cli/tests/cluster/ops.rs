//! Operating three real processes: draining a node, restarting it, and returning it to service.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::load::{Ends, load};
use crate::harness::operator::{ask, json_of, ready, run, says};
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::wait::until;

fn rpc(server: &Server, call: &str) -> (i32, String) {
    run(server, &["rpc", &format!("Starcite.ControlPlane.Ops.{call}")])
}

/// The runbook's steps for one node; the first command runs at another one.
fn roll(cluster: &mut Cluster, node: usize, name: &str) {
    let other = (node + 1) % 3;
    let drained = format!("node {name} marked draining");
    // On a busy machine, a node that is briefly not ready causes a warning after the result.
    let succeeds = |server: &Server, words: &[&str], result: &str| {
        let (status, text) = run(server, words);
        assert_eq!((status, text.lines().next()), (0, Some(result)), "{text}");
    };
    succeeds(&cluster.nodes[other], &["ops", "drain", name], &drained);
    let server = &cluster.nodes[node];
    succeeds(server, &["ops", "wait-drained", "30000"], "local_drained=true");
    // If the other nodes lack CPU time, it may become leader again for a moment.
    until("it leads nothing", || cluster.sum(node, "starcite_groups_led") == 0);
    assert_eq!(ready(server)["reason"], "draining");
    until("others do not count on it", || {
        let line = run(&cluster.nodes[other], &["ops", "ready-nodes"]).1;
        let names = line.strip_prefix("ready_nodes=").expect("the line of the contract");
        !names.split(',').any(|ready| ready == name)
    });
    cluster.stop(node);
    cluster.spawn(node);
    let server = &cluster.nodes[node];
    if name == "c" {
        // Runbooks run this directly after the restart.
        assert_eq!(rpc(server, "undrain_node()"), (0, ":ok".to_owned()));
        says(server, &["ops", "wait-ready", "60000"], "local_ready=true");
        until("all are there", || run(server, &["ops", "ready-nodes"]).1 == "ready_nodes=a,b,c");
        return;
    }
    until("it knows that it is draining", || {
        let answer = Api::new(server.address()).try_call(&Request::get("/health/ready"));
        answer.is_ok_and(|answer| answer.status == 503 && json_of(&answer)["reason"] == "draining")
    });
    let timeout = "starcite: timeout waiting for local_ready after 300ms".to_owned();
    assert_eq!(run(server, &["ops", "wait-ready", "300"]), (1, timeout));
    assert_eq!(rpc(server, "wait_local_ready(300)"), (1, "{:error, :timeout}".to_owned()));
    assert_eq!(rpc(server, "undrain_node()"), (0, ":ok".to_owned()));
    says(server, &["ops", "wait-ready", "60000"], "local_ready=true");
    // The runbook continues only when all nodes are ready.
    until("all are there", || run(server, &["ops", "ready-nodes"]).1 == "ready_nodes=a,b,c");
    until("it serves", || ready(server) == json!({"status": "ok", "mode": "write_node"}));
}

#[test]
#[ignore = "slow"]
fn a_drain_warns_if_a_restart_would_cost_the_quorum() {
    let mut cluster = Cluster::start();
    let (drain, wait) = (["ops", "drain"], ["ops", "wait-drained"]);
    let drained = "node a marked draining";
    until("no warning", || run(&cluster.nodes[0], &drain) == (0, drained.to_owned()));
    cluster.kill(2);
    let server = &cluster.nodes[0];
    for (words, result) in [(drain, drained), (wait, "local_drained=true")] {
        let warning =
            format!("{result}\nstarcite: warning: restarting a now would cost the quorum");
        until("the command warns and succeeds", || {
            let (status, text) = run(server, &words);
            status == 0 && text.starts_with(&warning) && text.contains("not ready: c)")
        });
    }
    // A drained node still votes, so the stopped node can restart.
    until("no warning", || run(server, &["ops", "drain", "c"]).1 == "node c marked draining");
}

#[test]
#[ignore = "slow"]
fn nodes_are_restarted_one_by_one_under_load() {
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(4);
    let (stop, n) = (AtomicBool::new(false), AtomicU64::new(0));
    let addresses: Vec<_> = cluster.nodes.iter().map(Server::address).collect();
    thread::scope(|scope| {
        // Also if a step fails.
        let ends = Ends(&stop);
        let writer = scope.spawn(|| load(&addresses, &sessions, &stop, &n));
        for (node, name) in ["a", "b", "c"].into_iter().enumerate() {
            roll(&mut cluster, node, name);
        }
        drop(ends);
        writer.join().expect("every append is taken");
    });
    until("all are ready at each", || {
        let all = |server: &Server| rpc(server, "ready_nodes()").1 == r#"["a", "b", "c"]"#;
        cluster.nodes.iter().all(all)
    });
    cluster.check(&sessions, n.into_inner());
}

#[test]
#[ignore = "slow"]
fn only_operators_get_the_status() {
    let cluster = Cluster::start();
    let server = &cluster.nodes[1];
    let api = server.api();
    for target in ["/ops/status", "/ops/ready-nodes", "/ops/drained", "/ops/groups/0"] {
        api.get(target).refused(401, "unauthorized");
        let wrong = Request::get(target).header("x-starcite-ops-token", "0123");
        api.call(&wrong).refused(401, "unauthorized");
    }
    for target in ["/ops/drain", "/ops/undrain?node=a"] {
        api.call(&Request::post(target)).refused(401, "unauthorized");
    }
    let (status, refused) = run(server, &["ops", "drain", "stranger"]);
    assert!(status == 1 && refused.contains("invalid_write_node"), "{refused}");
    let invalid = (1, "{:error, :invalid_write_node}".to_owned());
    assert_eq!(rpc(server, r#"drain_node("stranger")"#), invalid);
    assert_eq!(rpc(server, r#"parse_known_node("stranger@b")"#), invalid);
    assert_eq!(rpc(server, r#"parse_known_node("a@host")"#), (0, r#"{:ok, "a"}"#.to_owned()));
    assert_eq!(rpc(server, r#"parse_group_id("15")"#), (0, "{:ok, 15}".to_owned()));
    let invalid = (1, "{:error, :invalid_group_id}".to_owned());
    assert_eq!(rpc(server, r#"parse_group_id("16")"#), invalid);
    assert_eq!(rpc(server, "local_mode()"), (0, ":write_node".to_owned()));
    assert_eq!(rpc(server, "local_drained()"), (0, "false".to_owned()));
    let (status, why) = run(server, &["rpc", "System.halt()"]);
    assert!(status == 64 && why.contains("cannot evaluate"), "{why}");
    let (status, replicas) = run(server, &["ops", "group-replicas", "3"]);
    let mut names: Vec<&str> = replicas.trim_start_matches("group_replicas=").split(',').collect();
    names.sort_unstable();
    assert_eq!((status, names), (0, vec!["a", "b", "c"]));
    let status: Value = serde_json::from_str(&run(server, &["ops", "status"]).1).expect("JSON");
    assert_eq!(status["node"], "b");
    assert_eq!(status["local_groups"].as_array().map(Vec::len), Some(16));
    until("it has heard of c", || {
        ask(server, "/ops/status")["observer"]["node_statuses"]["c"] == "ready"
    });
    // A repeated command succeeds, and the node that runs it does not matter.
    for _ in 0..2 {
        assert_eq!(rpc(server, r#"drain_node("c")"#), (0, ":ok".to_owned()));
    }
    let sessions = api.get("/v1/sessions?archived=all").expect(200);
    assert_eq!(sessions["sessions"], json!([]));
    api.post("/v1/sessions", &json!({"id": "\0starcite.intent"}))
        .refused(400, "invalid_session_id");
    api.get("/v1/sessions/%00starcite.intent").refused(400, "invalid_session_id");
    let token = std::fs::read_to_string(server.data().join("ops-token")).expect("there is one");
    assert!(!server.log().contains(token.trim()), "the token is in the log");
}

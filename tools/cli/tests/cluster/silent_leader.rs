//! A node falls silent with its connections open, while a data node and a router forward to it.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, GROUPS};
use crate::harness::http::Request;
use crate::harness::operator::give_leadership;
use crate::harness::server::alone;
use crate::harness::session::{Api, loose};
use crate::harness::wait::until;

const SILENT: usize = 2;
const ROUTER: usize = 3;

/// Sends each kind of request once. No append has a producer. Returns the texts of the new events.
fn converse(api: &Api, session: &str, turn: usize) -> [String; 2] {
    let [question, token] = ["question", "token"].map(|kind| format!("{kind} {turn}"));
    api.append(session, &loose(&question)).expect(201);
    let pipe = Request::post(&format!("/v1/sessions/{session}/append?type=token"))
        .header("content-type", "application/x-ndjson")
        .body(format!("{}\n", json!({"text": token})));
    api.call(&pipe).expect(200);
    api.post("/v1/sessions", &json!({"id": format!("{session}-{turn}")})).expect(201);
    api.get("/v1/sessions?order=recent&limit=5").expect(200);
    assert_eq!(api.row(session)["last_seq"], 2 * (turn + 1));
    [question, token]
}

#[test]
#[ignore = "slow"]
fn no_request_fails_and_no_event_is_doubled_when_a_leader_falls_silent() {
    let _alone = alone();
    let cluster = Cluster::stopped(4).started();
    let api = cluster.nodes[0].api();
    let sessions: Vec<String> = (0..2 * GROUPS).map(|_| api.session("chat")).collect();
    let turns = &AtomicUsize::new(0);
    let is_silent = &AtomicBool::new(false);
    give_leadership(&cluster, SILENT);
    let written: Vec<Vec<String>> = thread::scope(|scope| {
        let mut clients = Vec::new();
        for (session, node) in sessions.iter().zip([0, ROUTER].into_iter().cycle()) {
            let api = Api::new(cluster.nodes[node].address());
            clients.push(scope.spawn(move || {
                let mut texts = Vec::new();
                loop {
                    let is_last = is_silent.load(Ordering::Relaxed);
                    texts.extend(converse(&api, session, texts.len() / 2));
                    turns.fetch_add(1, Ordering::Relaxed);
                    if is_last {
                        return texts;
                    }
                }
            }));
        }
        until("the load runs", || 3 * sessions.len() < turns.load(Ordering::Relaxed));
        cluster.nodes[SILENT].signal(Signal::STOP);
        is_silent.store(true, Ordering::Relaxed);
        clients.into_iter().map(|client| client.join().expect("no request fails")).collect()
    });
    // The node now reads the first attempts from its sockets.
    cluster.nodes[SILENT].signal(Signal::CONT);
    cluster.await_ready();
    let api = cluster.nodes[SILENT].api();
    for (session, mut texts) in sessions.iter().zip(written) {
        texts.extend(converse(&api, session, texts.len() / 2));
        let events = api.events(session);
        let stored = events.iter().map(|event| event["payload"]["text"].as_str().unwrap());
        assert_eq!(stored.collect::<Vec<_>>(), texts, "{session}");
    }
}

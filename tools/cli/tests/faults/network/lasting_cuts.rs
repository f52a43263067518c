//! Cuts that last until the cluster has adapted: each tail delivers or ends, and each node serves
//! or turns unready. The load keeps at most half of the groups busy, and the others are idle.

use std::time::Instant;

use histories::dice::noise;
use histories::time::MILLI;

use crate::client::{CallResult, Client};
use crate::fleet::{NAMES, client_address, get};
use crate::harness::TIMEOUT;
use crate::harness::cluster::GROUPS;
use crate::harness::session::numbered;
use crate::harness::wait::until;
use crate::harness::ws::{Frame, Tail};
use crate::stage::Stage;
use crate::switch::{Link, NODES};

/// The node that reaches both others.
const BRIDGE: usize = 2;

#[test]
#[ignore = "needs root"]
fn under_a_lasting_cut_tails_deliver_or_end_and_nodes_serve_or_turn_unready() {
    let mut stage = Stage::steady("lasting cuts", None);
    stage.phase_and_ready("a and b are parted".to_owned(), |stage| {
        let sessions = check_cut(stage, &[(0, 1), (1, 0)]);
        stage.await_leaders("the bridge leads all", |fleet| fleet.led(BRIDGE) == u64::from(GROUPS));
        for node in 0..NODES {
            until("every node serves", || is_ready(node) && serves(node, &sessions));
            until("status names the link", || {
                stage.fleet.run(node, &["status"]).1.contains("the link between a and b is broken")
            });
        }
    });
    stage.fleet.drain(BRIDGE);
    stage.phase("a cannot send to b, and c is drained", |stage| {
        check_cut(stage, &[(0, 1)]);
    });
    stage.fleet.undrain(BRIDGE);
    stage.finish();
}

#[test]
#[ignore = "needs root"]
fn behind_a_wrong_mtu_tails_end_and_status_is_not_healthy() {
    let mut stage = Stage::steady("a wrong MTU", None);
    stage.phase_and_ready("a's links drop large packets".to_owned(), |stage| {
        let session = &stage.fleet.sessions(1)[0];
        let tail = open_tail(0, session);
        for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0)] {
            stage.fleet.switch.set(from, to, Link { mtu: Some(1_000), ..Link::default() });
        }
        let target = format!("/v1/sessions/{session}/append");
        let mut event = numbered("writer", 1);
        event["payload"]["text"] = noise(1, 8_000).into();
        until("the other nodes commit a large event", || {
            let result = Client::new().post(client_address(BRIDGE), &target, &event.to_string());
            matches!(result, CallResult::Answer(reply) if matches!(reply.status, 200 | 201))
        });
        check_tail(0, tail);
        until("the node turns unready", || !is_ready(0));
        until("status says so", || {
            stage.fleet.run(BRIDGE, &["status"]).1.contains("a is not ready")
        });
    });
    stage.finish();
}

fn open_tail(node: usize, session: &str) -> Tail {
    let mut tail = None;
    until("a tail opens", || {
        tail = Tail::open(client_address(node), session, "cursor=0").ok();
        tail.is_some()
    });
    tail.expect("it has opened")
}

fn check_tail(node: usize, mut tail: Tail) {
    let began = Instant::now();
    let mut frame = tail.next();
    while frame == Frame::Ping && began.elapsed() < TIMEOUT {
        frame = tail.next();
    }
    let is_silent = matches!(frame, Frame::Ping | Frame::Silence);
    assert!(!is_silent, "a tail at {} neither delivers nor ends", NAMES[node]);
}

/// Cuts directed links, and waits until tails and nodes have adapted. Returns the tails' sessions.
fn check_cut(stage: &Stage, cuts: &[(usize, usize)]) -> Vec<String> {
    let sessions = stage.fleet.sessions(2 * GROUPS as usize);
    let places = (0..NODES).flat_map(|node| sessions.iter().map(move |session| (node, session)));
    let tails: Vec<_> = places.map(|(node, session)| (node, open_tail(node, session))).collect();
    until("some groups are idle", || 0 < stage.fleet.sum(BRIDGE, "starcite_groups_quiet"));
    let at = stage.record.now();
    for (from, to) in cuts {
        stage.fleet.switch.set(*from, *to, Link { cut: true, ..Link::default() });
    }
    // An earlier append would wake the idle groups before they have reacted to the cut.
    until("the nodes notice the cut", || {
        stage.fleet.run(BRIDGE, &["status"]).1.contains("is broken")
    });
    until("the node that all reach serves", || serves(BRIDGE, &sessions));
    tails.into_iter().for_each(|(node, tail)| check_tail(node, tail));
    for node in 0..NODES {
        until("a node serves or turns unready", || !is_ready(node) || serves(node, &sessions));
    }
    println!("all tails and nodes adapted within {} ms", (stage.record.now() - at) / MILLI);
    sessions
}

fn is_ready(node: usize) -> bool {
    get(node, "/health/ready").is_some()
}

/// Whether a node lists sessions, and acknowledges the first event of each.
fn serves(node: usize, sessions: &[String]) -> bool {
    let (mut client, body) = (Client::new(), numbered("writer", 1).to_string());
    let appends = |session: &String| {
        let target = format!("/v1/sessions/{session}/append");
        let result = client.post(client_address(node), &target, &body);
        matches!(result, CallResult::Answer(reply) if matches!(reply.status, 200 | 201))
    };
    sessions.iter().all(appends) && get(node, "/v1/sessions").is_some()
}

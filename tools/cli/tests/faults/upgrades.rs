//! A rolling upgrade under load, from the last release to the current one.

use std::path::Path;

use serde_json::json;

use crate::chats::{Caller, Chats};
use crate::doubling::double;
use crate::fleet::{Fleet, NAMES, group_of};
use crate::formats::{check_archive, check_readable, write_chunk};
use crate::ground::rest;
use crate::harness::cluster::{GROUPS, default_leader};
use crate::harness::http::Request;
use crate::harness::wait::until;
use crate::stage::Stage;
use crate::switch::NODES;

/// How long nodes of both versions run together after each replacement, in milliseconds.
const TOGETHER_MS: u64 = 2_000;
/// The node with so little memory that it writes chunks.
const CRAMPED: usize = 1;
/// The session of [`check_redaction`].
const REDACTED: &str = "redacted";

/// The steps of `docs/operating/cluster.md` for one node, which runs another binary afterwards.
/// `inspect` sees the node while it is stopped.
fn replace(
    stage: &mut Stage,
    node: usize,
    binary: Option<&Path>,
    inspect: impl FnOnce(&Fleet, usize),
) {
    stage.fleet.drain(node);
    until("it leads nothing", || stage.fleet.led(node) == 0);
    stage.fleet.stop(node);
    inspect(&stage.fleet, node);
    stage.fleet.install(node, binary);
    stage.fleet.spawn(node);
    stage.fleet.return_to_service(node);
    rest(TOGETHER_MS);
}

/// Upgrades a node. Then the next one crashes, whichever version it has and whatever it leads.
/// `inspect` sees that node while it is down.
fn upgrade(stage: &mut Stage, node: usize, inspect: impl FnOnce(&Fleet, usize)) {
    let phase = format!("{} is upgraded", NAMES[node]);
    stage.phase_and_ready(phase, |stage| replace(stage, node, None, |_, _| {}));
    let other = (node + 1) % NODES;
    stage.phase_and_ready(format!("{} dies beside it", NAMES[other]), |stage| {
        let at = stage.record.now();
        stage.kill("a node died during the upgrade", &[other]);
        stage.record.await_progress(at);
        inspect(&stage.fleet, other);
        stage.fleet.spawn(other);
    });
}

/// The cluster has an archive in the layout `v1`, which no setting names.
#[test]
#[ignore = "needs the last release"]
fn an_older_cluster_is_upgraded_node_by_node() {
    let old = services::released_binary();
    let mut stage = Stage::prepared("upgrade", |fleet| {
        for node in 0..NODES {
            fleet.install(node, Some(&old));
            fleet.add_archive(node);
        }
    });
    let chats = Chats::start();
    let is_readable = |fleet: &Fleet, node: usize| check_readable(fleet, node, &old);
    stage.phase("all are old", |stage| {
        rest(TOGETHER_MS);
        write_chunk(&stage.fleet, CRAMPED);
    });
    upgrade(&mut stage, 0, |_, _| {});
    upgrade(&mut stage, CRAMPED, |_, _| {});
    // The new nodes are a quorum now. They must still write only what the release reads.
    check_redaction(&stage.fleet);
    double(&mut stage, GROUPS);
    write_chunk(&stage.fleet, CRAMPED);
    let name = NAMES[CRAMPED];
    stage.phase_and_ready(format!("{name} goes back"), |stage| {
        replace(stage, CRAMPED, Some(&old), is_readable);
    });
    upgrade(&mut stage, 2, is_readable);
    upgrade(&mut stage, CRAMPED, |_, _| {});
    double(&mut stage, 2 * GROUPS);
    stage.phase_and_ready("all die".to_owned(), |stage| {
        stage.kill("all died after the doubling", &[0, 1, 2]);
        (0..NODES).for_each(|node| stage.fleet.spawn(node));
    });
    // Both releases have the same peer protocol, so a node can return after the last upgrade too.
    stage.phase_and_ready(format!("{name} goes back from an upgraded cluster"), |stage| {
        replace(stage, CRAMPED, Some(&old), is_readable);
    });
    chats.finish();
    stage.finish_with(|stage, logs| check_archive(stage, logs, "v1", &old));
}

/// A grown cluster of 0.7.0 records its protocol only once all its routers are connected. Until
/// then its nodes send the forms of protocol 6.
#[test]
#[ignore = "needs the last release"]
fn a_cluster_that_has_recorded_no_protocol_is_upgraded() {
    let old = services::released_binary();
    let mut stage = Stage::prepared("upgrade without a record", |fleet| {
        (0..NODES).for_each(|node| fleet.install(node, Some(&old)));
        fleet.found_alone_and_add_router();
    });
    stage.fleet.says(0, &["ops", "members", "wait"]);
    let chats = Chats::start();

    upgrade(&mut stage, 0, |_, _| {});
    stage.fleet.pin_leader(group_of(REDACTED));
    check_redaction(&stage.fleet);
    check_lists(&stage.fleet);
    stage.phase_and_ready("b is upgraded".to_owned(), |stage| replace(stage, 1, None, |_, _| {}));
    stage.phase_and_ready("a goes back".to_owned(), |stage| {
        replace(stage, 0, Some(&old), |fleet, node| check_readable(fleet, node, &old));
    });

    for node in &stage.fleet.nodes {
        let intent = node::kept_intent(node.data()).expect("it has stored the drains");
        assert_eq!(intent.protocol(), 0, "the router is down");
    }
    chats.finish();
    stage.finish();
}

/// Each node lists the sessions of the groups that the others lead.
fn check_lists(fleet: &Fleet) {
    let (mut caller, metadata) = (Caller::new(), json!({"drill": "listed"}));
    let ids = Vec::from_iter((0..2 * GROUPS).map(|number| format!("listed-{number}")));
    for id in &ids {
        caller.post("/v1/sessions", &json!({"id": id, "metadata": metadata}), &[201, 409]);
    }
    for node in 0..NODES {
        let own = ids.iter().map(|id| group_of(id)).find(|group| default_leader(*group) == node);
        fleet.pin_leader(own.expect("each node is the default leader of some"));
    }

    let list = Request::get("/v1/sessions?metadata.drill=listed");
    for node in &fleet.nodes {
        until("the node lists all sessions", || {
            let Ok(page) = node.api().try_call(&list) else { return false };
            page.text().matches("\"listed-").count() == ids.len()
        });
    }
}

/// A redaction reaches the nodes of both versions.
fn check_redaction(fleet: &Fleet) {
    let (mut caller, path) = (Caller::new(), format!("/v1/sessions/{REDACTED}"));
    caller.post("/v1/sessions", &json!({"id": REDACTED}), &[201, 409]);
    let event = json!({"type": "t", "payload": {"text": "a secret"}, "idempotency_key": "a"});
    caller.post(&format!("{path}/append"), &event, &[201]);
    let read = Request::get(&format!("{path}/events?cursor=0"));
    let all_serve = |has_secret: bool| {
        fleet.nodes.iter().all(|node| {
            let page = node.api().try_call(&read);
            page.is_ok_and(|it| it.status == 200 && it.text().contains("a secret") == has_secret)
        })
    };
    until("all nodes serve the text", || all_serve(true));
    caller.post(&format!("{path}/redact"), &json!({"from": 1, "to": 1}), &[200, 202]);
    until("no node serves the text", || all_serve(false));
}

//! A rolling upgrade under load, from the last release to the current one.

use std::path::Path;

use serde_json::json;

use crate::chats::{Caller, Chats};
use crate::doubling::double;
use crate::fleet::{Fleet, NAMES};
use crate::ground::rest;
use crate::harness::cluster::GROUPS;
use crate::harness::http::Request;
use crate::harness::session::Api;
use crate::harness::wait::until;
use crate::repacking::{PACKED, check_plain, chunks, is_readable_by_release, write_chunk};
use crate::stage::Stage;
use crate::switch::NODES;

/// How long nodes of both versions run together after each replacement, in milliseconds.
const TOGETHER_MS: u64 = 2_000;
/// The node with so little memory that it writes chunks.
const CRAMPED: usize = 1;

/// The steps of `docs/operating/upgrades.md` for one node, which runs another binary afterwards.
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
    stage.fleet.undrain(node);
    stage.fleet.says(node, &["ops", "wait-ready", "60000"]);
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

#[test]
fn an_older_cluster_is_upgraded_node_by_node() {
    let Some(old) = services::released_binary() else { return };
    let Some(mut stage) = Stage::of_binary("upgrade", &old) else { return };
    let chats = Chats::start();
    let is_plain = |fleet: &Fleet, node: usize| check_plain(fleet, node, &old);
    stage.phase("all are old", |stage| {
        rest(TOGETHER_MS);
        write_chunk(&stage.fleet, CRAMPED);
    });
    upgrade(&mut stage, 0, |_, _| {});
    upgrade(&mut stage, CRAMPED, |_, _| {});
    // The new nodes are a quorum now. They must still write only what the release reads.
    check_redaction_waits(&stage.fleet.nodes[0].api());
    double(&mut stage, GROUPS);
    write_chunk(&stage.fleet, CRAMPED);
    let name = NAMES[CRAMPED];
    until("status says why old chunks stay", || {
        let status = stage.fleet.run(0, &["status"]).1;
        let line = status.lines().find(|line| line.starts_with(&format!("old chunks on {name}:")));
        line.is_some_and(|line| line.ends_with("waits until all nodes are upgraded"))
    });
    stage.phase_and_ready(format!("{name} goes back"), |stage| {
        replace(stage, CRAMPED, Some(&old), is_plain);
    });
    upgrade(&mut stage, 2, is_plain);
    upgrade(&mut stage, CRAMPED, |_, _| {});
    double(&mut stage, 2 * GROUPS);
    stage.phase_and_ready("all die".to_owned(), |stage| {
        stage.kill("all died after the doubling", &[0, 1, 2]);
        assert!(!is_readable_by_release(&stage.fleet, 0, &old), "it writes new formats now");
        (0..NODES).for_each(|node| stage.fleet.spawn(node));
    });
    until("all chunks are repacked", || {
        (0..NODES).all(|node| chunks(&stage.fleet, node).values().all(|format| *format == PACKED))
    });
    assert!(!chunks(&stage.fleet, CRAMPED).is_empty(), "the events are still in chunks");
    let name = NAMES[0];
    stage.phase_and_ready(format!("{name} cannot go back"), |stage| {
        stage.fleet.kill(0);
        std::fs::remove_dir_all(stage.fleet.nodes[0].data()).expect("its data can be removed");
        stage.fleet.install(0, Some(&old));
        stage.fleet.spawn(0);
        until("it is refused", || stage.fleet.nodes[1].log().contains("its version is not next"));
        stage.fleet.kill(0);
        stage.fleet.install(0, None);
        stage.fleet.spawn(0);
    });
    chats.finish();
    stage.finish();
}

/// Nothing can be redacted beside a node of the release, and a deleted item is only hidden.
fn check_redaction_waits(api: &Api) {
    let (id, item) = ("with-items", json!({"id": "a", "text": "hidden"}));
    let items = format!("/openai/v1/conversations/{id}/items");
    let is_done = |request: Request, statuses: &[u16]| {
        api.try_call(&request).is_ok_and(|response| statuses.contains(&response.status))
    };
    let create = || Request::post("/v1/sessions").json(&json!({"id": id}));
    until("it is created", || is_done(create(), &[201, 409]));
    let event = json!({"type": "item", "payload": item, "idempotency_key": "a"});
    let append = || Request::post(&format!("/v1/sessions/{id}/append")).json(&event);
    until("it has an item", || is_done(append(), &[201]));
    until("a redaction is refused", || {
        let response = api.post(&format!("/v1/sessions/{id}/redact"), &json!({"from": 1, "to": 1}));
        assert_eq!(response.status, 503);
        response.text().contains("cluster_upgrading")
    });
    until("it is hidden", || is_done(Request::new("DELETE", &format!("{items}/a")), &[200, 404]));
    let page = Caller::new().get(&format!("/v1/sessions/{id}/events?cursor=0"));
    assert_eq!(page["events"][0]["payload"], item);
}

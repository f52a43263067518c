//! Feeds: what they deliver, to whom, at what cost, and what they survive.

use std::sync::Arc;
use std::{fs, thread};

use serde_json::{Value, json};

use super::worker::Worker;
use super::{Webhook, allowed, claim, is_refused, path, put, report};
use crate::harness::archive::{borrowed, local};
use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::http::{Connection, Request};
use crate::harness::issuer::Issuer;
use crate::harness::operator::{export, metric, run};
use crate::harness::server::{Server, starcite};
use crate::harness::session::Api;
use crate::harness::tokens::{self, with};
use crate::harness::wait::until;

/// Creates a chat with an event of each of these types.
pub(super) fn chat(api: &Api, id: &str, types: &[&str]) {
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    say(api, id, types);
}

pub(super) fn say(api: &Api, id: &str, types: &[&str]) {
    let events: Vec<Value> = types.iter().map(|it| json!({"type": it, "payload": {}})).collect();
    for events in events.chunks(1000) {
        api.append(id, &json!({"events": events})).expect(201);
    }
}

fn retitle(api: &Api, id: &str, title: &str) {
    api.patch(&format!("/v1/sessions/{id}"), &json!({"title": title})).expect(200);
}

pub(super) fn await_batch(api: &Api, feed: &str) {
    until("a batch waits", || api.get(&path(feed, "")).expect(200)["has_pending"] == true);
}

#[test]
#[ignore = "slow"]
fn a_feed_delivers_the_past_and_then_the_news() {
    let server = Server::start();
    let api = server.api();
    chat(&api, "a", &["message", "token"]);
    let run = api.post("/v1/sessions/a/runs", &json!({})).expect(201)["run"].clone();
    api.post(&format!("/v1/sessions/a/runs/{run}/end"), &json!({"status": "done"})).expect(200);
    api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "a"}})).expect(201);
    say(&api, "fork", &["message"]);
    let types = json!(["mess*", "run.ended"]);
    let mut own = Worker::create(server.api(), "own", json!({"types": types}));
    let settings = json!({"types": types, "inherited": true, "pattern": "fork"});
    let mut whole = Worker::create(server.api(), "whole", settings);
    assert_eq!(
        own.changes_through(&["event a 4", "event fork 5"]),
        ["session a null", "event a 1", "event a 4", "session fork null", "event fork 5"]
    );
    assert_eq!(
        whole.changes_through(&["event fork 5"]),
        ["session fork null", "event fork 1", "event fork 4", "event fork 5"]
    );

    retitle(&api, "a", "Sky");
    say(&api, "a", &["token", "message"]);
    api.delete("fork");
    assert_eq!(
        own.changes_through(&["event a 6", "deleted fork"]),
        ["session a \"Sky\"", "event a 6", "deleted fork"]
    );
    api.patch("/v1/sessions/a", &json!({"ttl_seconds": 1})).expect(200);
    own.changes_through(&["deleted a"]);
}

#[test]
#[ignore = "slow"]
fn a_feed_that_starts_now_reports_what_happens_to_old_chats() {
    let server = Server::start_with(&[]);
    let api = server.api();
    ["a", "b", "idle"].iter().for_each(|id| chat(&api, id, &["message"]));
    let mut worker = Worker::create(server.api(), "f", json!({"start": "now"}));
    worker.settle();
    api.delete("b");
    say(&api, "a", &["message"]);
    chat(&api, "c", &["message"]);
    assert_eq!(
        worker.changes_through(&["event a 2", "deleted b", "event c 1"]),
        ["event a 2", "deleted b", "session c null", "event c 1"]
    );
}

#[test]
#[ignore = "slow"]
fn redactions_arrive_whatever_the_types_are() {
    let mut server = Server::start_with(&[]);
    let api = server.api();
    let redact = |id: &str, seq: u64| {
        let target = format!("/v1/sessions/{id}/redact");
        until("it is redacted", || {
            api.post(&target, &json!({"from": seq, "to": seq})).status == 200
        });
    };
    ["closed", "open"].iter().for_each(|id| chat(&api, id, &["message"; 3]));
    api.post("/v1/sessions/closed/close", &json!({})).expect(200);
    let mut worker = Worker::create(server.api(), "f", json!({"types": ["message"]}));
    worker.changes_through(&["event closed 3", "event open 3"]);
    worker.settle();
    ["closed", "open"].iter().for_each(|id| redact(id, 1));
    let both = ["redacted closed 1-1", "redacted open 1-1"];
    assert_eq!(worker.changes_through(&both), both);

    // While a batch waits, only a notification knows of the next redaction. The restart loses it.
    say(&api, "open", &["message"]);
    await_batch(&api, "f");
    redact("closed", 3);
    server.kill();
    server.run();
    worker.api = server.api();
    let both = ["redacted closed 1-1 3-3", "event open 5"];
    assert_eq!(worker.changes_through(&both), both);
}

#[test]
#[ignore = "slow"]
fn imported_chats_arrive_in_spite_of_their_old_times() {
    let mut source = Server::start_with(&[]);
    chat(&source.api(), "old", &["message", "message"]);
    source.terminate();
    let file = source.directory().join("export.jsonl");
    fs::write(&file, export(source.data()).join("\n")).expect("it can be written");
    let server = Server::start_with(&[]);
    let mut worker = Worker::create(server.api(), "f", json!({"start": "now"}));
    worker.settle();
    assert_eq!(run(&server, &["import", file.to_str().unwrap()]).0, 0);
    let changes = worker.changes_through(&["event old 2"]);
    assert_eq!(changes, ["session old null", "event old 1", "event old 2"]);
}

#[test]
#[ignore = "slow"]
fn a_worker_that_was_down_learns_all_that_happened() {
    let mut server = Server::start_with(&[]);
    let api = server.api();
    ["deleted", "idle", "reused", "titled"].iter().for_each(|id| chat(&api, id, &["message"]));
    let mut worker = Worker::create(server.api(), "f", json!({}));
    worker.catch_up();
    worker.changes.clear();

    // A batch waits with an event that is deleted before the worker returns.
    say(&api, "reused", &["message"]);
    await_batch(&api, "f");
    let written = || metric(&api, "starcite_feed_position_bytes_total{direction=\"written\"}");
    for id in ["brief", "new"] {
        let before = written();
        chat(&api, id, &["message"]);
        until("the feed stores the chat's position", || before < written());
    }
    ["brief", "deleted", "reused"].iter().for_each(|id| drop(api.delete(id)));
    chat(&api, "reused", &["message"]);
    retitle(&api, "titled", "One");
    server.kill();
    server.run();
    retitle(&server.api(), "titled", "Two");

    worker.api = server.api();
    worker.catch_up();
    let expected = [
        "deleted brief",
        "deleted deleted",
        "session new null",
        "event new 1",
        "deleted reused",
        "session reused null",
        "event reused 1",
        "session titled \"Two\"",
    ];
    assert_eq!(worker.changes_through(&["deleted brief"]), expected);
}

#[test]
#[ignore = "slow"]
fn the_next_worker_continues_after_the_last_acknowledged_change() {
    let server = Server::start();
    let api = server.api();
    chat(&api, "a", &["message"; 3]);
    Worker::create(server.api(), "f", json!({"lease_ttl_ms": 7000}));
    let wait = |worker: &str| json!({"worker": worker, "wait_ms": 10_000});
    await_batch(&api, "f");
    let first = claim(&api, "f", "first").expect(200);
    let ack = |batch: &Value, body: Value| api.call(&report("f", "/ack", batch, &body));
    is_refused(&ack(&first, json!({"through": "9.9"})), 409, "INVALID_OFFSET");
    is_refused(&ack(&first, json!({"through": 1})), 400, "INVALID_REQUEST");
    ack(&first, json!({"through": first["changes"][1]["cursor"]})).expect(200);

    let second = api.post(&path("f", "/claim"), &wait("second")).expect(200);
    assert_eq!(second["changes"], json!(first["changes"].as_array().unwrap()[2..]));
    is_refused(&ack(&first, json!({"done": true})), 409, "FENCED");
    ack(&second, json!({"done": true})).expect(200);
    assert_eq!(claim(&api, "f", "first").status, 204);
    let too_long = json!({"worker": "first", "wait_ms": 10_001});
    is_refused(&api.post(&path("f", "/claim"), &too_long), 400, "INVALID_REQUEST");
    is_refused(
        &api.post(&path("f", "/streams"), &json!({"streams": ["a"]})),
        400,
        "INVALID_REQUEST",
    );
}

#[test]
#[ignore = "slow"]
fn a_worker_that_dies_while_it_waits_holds_no_batch() {
    let server = Server::start();
    let api = server.api();
    let mut worker = Worker::create(server.api(), "f", json!({"lease_ttl_ms": 600_000}));
    let wait = Request::post(&path("f", "/claim")).json(&json!({"worker": "x", "wait_ms": 6000}));
    let mut dead = Connection::open(server.address()).expect("the server listens");
    dead.send(&wait.bytes()).and_then(|()| dead.finish()).expect("it can be sent");
    // The server has taken the claim by the time that another one has timed out.
    worker.claim(3000);
    chat(&api, "a", &["message"]);
    assert_eq!(dead.receive("POST").expect("a response").status, 204);
    worker.catch_up();
    let held = worker.claim(0).expect("a response");
    assert_eq!(held.status, 204);
    say(&api, "a", &["message"]);
    await_batch(&api, "f");
    claim(&api, "f", "one").expect(200);
    is_refused(&claim(&api, "f", "other"), 409, "ALREADY_CLAIMED");
}

#[test]
#[ignore = "slow"]
fn long_and_large_chats_arrive_in_bounded_batches() {
    let server = Server::start();
    let api = server.api();
    chat(&api, "long", &["message"; 2500]);
    let large = json!({"type": "message", "payload": {"text": "x".repeat(200_000)}});
    let long_id = "i".repeat(20_000);
    for id in ["large", &long_id] {
        chat(&api, id, &[]);
        (0..3).for_each(|_| drop(api.append(id, &large).expect(201)));
    }
    let mut worker = Worker::create(server.api(), "f", json!({}));
    await_batch(&api, "f");
    let first = worker.claim(0).expect("a response");
    let count = first.expect(200)["changes"].as_array().unwrap().len();
    assert!(count <= 1003 && first.body.len() < 1 << 20, "{count}, {}", first.body.len());
    worker.catch_up();
}

#[test]
#[ignore = "slow"]
fn a_webhook_gets_the_changes_until_it_is_done() {
    let server = Server::start_with(&allowed());
    let api = server.api();
    chat(&api, "a", &["message"]);
    let webhook = Webhook::start(&[(500, json!({})), (200, json!({"done": true}))]);
    let mut worker = Worker::create(server.api(), "f", json!({"webhook": {"url": webhook.url}}));
    let [failed, retried] = [webhook.next().1, webhook.next().1];
    assert_eq!(failed["changes"], retried["changes"]);
    worker.take(&retried);
    api.delete("a");
    worker.take(&webhook.next().1);
    assert_eq!(worker.changes, ["session a null", "event a 1", "deleted a"]);
    is_refused(&claim(&api, "f", "x"), 400, "INVALID_REQUEST");
}

#[test]
#[ignore = "slow"]
fn a_feed_belongs_to_the_services_of_a_tenant() {
    let issuer = Issuer::start();
    let server = tokens::start(&issuer, &[]);
    let api = server.api();
    let [acme, other] = ["acme", "other"].map(|tenant| issuer.token(tenant, &json!({})));
    let user = issuer.token("acme", &json!({"sub": "user:ada"}));
    let create = |token: &str, id: &str| {
        api.call(&with(token, Request::post("/v1/sessions").json(&json!({"id": id})))).expect(201);
    };
    create(&other, "old");
    let feed = put(&path("f", ""), &json!({"type": "feed"}));
    is_refused(&api.call(&feed), 401, "UNAUTHORIZED");
    is_refused(&api.call(&with(&user, feed.clone())), 401, "FORBIDDEN");
    api.call(&with(&acme, feed)).expect(201);
    let mut worker = Worker::new(server.api(), "f");
    for (token, status, code) in
        [(&user, 401, "FORBIDDEN"), (&other, 404, "SUBSCRIPTION_NOT_FOUND")]
    {
        worker.token = Some(token.clone());
        is_refused(&worker.claim(0).expect("a response"), status, code);
    }
    worker.token = Some(acme);
    create(&other, "new");
    create(&user, "own");
    assert_eq!(worker.changes_through(&["session own null"]), ["session own null"]);
    worker.settle();
    assert_eq!(run(&server, &["ops", "move-sessions", "--session", "old", "--to", "acme"]).0, 0);
    assert_eq!(worker.changes_through(&["session old null"]), ["session old null"]);
}

/// Each node dies in turn, and so does the one that drives the feed.
#[test]
#[ignore = "slow"]
fn a_feed_outlives_the_node_that_drives_it() {
    let mut cluster = Cluster::start();
    let mut worker = Worker::create(cluster.nodes[0].api(), "f", json!({}));
    let mut sessions = cluster.sessions(8);
    for (node, round) in (0..3).zip(1..) {
        cluster.append(&sessions, 2 * round - 1);
        worker.catch_up();
        cluster.append(&sessions, 2 * round);
        cluster.nodes[node].api().delete(&sessions.pop().expect("some are left"));
        // The worker has a batch when the node dies.
        until("there is a batch", || worker.claim(200).is_some_and(|it| it.status == 200));
        cluster.kill(node);
        worker.api = cluster.nodes[(node + 1) % 3].api();
        cluster.sessions(2);
        worker.catch_up();
        cluster.restart(node);
    }
}

#[test]
#[ignore = "slow"]
fn a_new_cluster_has_feeds_before_all_its_nodes_have_started() {
    let mut cluster = Cluster::stopped(4);
    (0..3).for_each(|node| cluster.spawn(node));
    cluster.await_ready();
    let (api, feed) = (cluster.nodes[0].api(), put(&path("f", ""), &json!({"type": "feed"})));
    until("the feed is created", || api.call(&feed).status < 300);
}

/// Calls a function for each of many chats, on several connections.
fn for_idle_chats(server: &Server, count: usize, each: impl Fn(&Api, &str) + Sync) {
    let (address, each) = (server.address(), &each);
    thread::scope(|scope| {
        for first in 0..8 {
            scope.spawn(move || {
                let api = Api::new(address);
                (first..count).step_by(8).for_each(|n| each(&api, &format!("idle-{n:05}")));
            });
        }
    });
}

#[test]
#[ignore = "slow"]
fn the_cost_of_a_change_does_not_grow_with_idle_chats() {
    const IDLE: usize = 600;
    let mut server = Server::start_with(&[("STARCITE_NUM_GROUPS", "8")]);
    let api = server.api();
    let stored = || metric(&api, "starcite_sessions{");
    let counts = |api: &Api| {
        let names = [
            "sessions_read_total{cause=\"news\"}",
            "sessions_read_total{cause=\"comparison\"}",
            "position_bytes_total",
        ];
        names.map(|name| metric(api, &format!("starcite_feed_{name}")))
    };
    let busy = "idle-00300-busy";
    chat(&api, busy, &[]);
    for_idle_chats(&server, IDLE, |api, id| chat(api, id, &[]));
    let mut worker = Worker::create(server.api(), "f", json!({}));
    worker.work_until("all chats have arrived", |worker| worker.chats.len() == IDLE + 1);
    worker.settle();

    let before = counts(&api);
    for seq in 1..=3 {
        say(&api, busy, &["message"]);
        worker.changes_through(&[&format!("event {busy} {seq}")]);
    }
    let [news, compared, bytes] = [0, 1, 2].map(|n| counts(&api)[n] - before[n]);
    assert!(news <= 6.0 && compared == 0.0 && bytes < 3.0 * 25_000.0, "{news} {compared} {bytes}");
    let hidden = api.get("/v1/sessions?archived=true&limit=5").expect(200);
    assert_eq!(hidden, json!({"sessions": [], "next_cursor": null}), "positions fill no page");

    // After a restart, the comparison reads no idle chat by itself.
    server.kill();
    server.run();
    worker.api = server.api();
    worker.settle();
    let [news, ..] = counts(&worker.api);
    assert!(news <= 2.0 && worker.changes.is_empty(), "{news} {:?}", worker.changes);

    // Positions go with their chats, and the rest goes with the feed.
    for_idle_chats(&server, IDLE, |api, id| drop(api.delete(id)));
    worker.catch_up();
    // The last chat, and the key that signs the tokens of leases.
    let others = 2.0;
    until("the feed, two leaves and an entry of the index are left", || stored() == others + 4.0);
    assert_eq!(api.call(&Request::new("DELETE", &path("f", ""))).status, 204);
    until("nothing is left of the feed", || stored() == others);
}

/// Long ids need many leaves.
fn long(id: &str) -> String {
    format!("{id:x<150}")
}

#[test]
#[ignore = "slow"]
fn the_cost_of_a_restart_does_not_grow_with_idle_chats() {
    // The sessions and bytes of positions that are read until a missed and a new event arrive.
    let costs = |count: usize| {
        let mut server = Server::start_with(&[("STARCITE_NUM_GROUPS", "8")]);
        for_idle_chats(&server, count, |api, id| chat(api, &long(id), &[]));
        let [waiting, deleted, new, missed] =
            [0, 1, count / 2, count - 1].map(|n| long(&format!("idle-{n:05}")));
        let mut worker = Worker::create(server.api(), "f", json!({"start": "now"}));
        worker.settle();

        // The driver takes no step while a batch waits.
        say(&server.api(), &waiting, &["message"]);
        await_batch(&server.api(), "f");
        say(&server.api(), &missed, &["message"]);
        server.api().delete(&deleted);
        server.kill();
        server.run();
        worker.api = server.api();
        say(&worker.api, &new, &["message"]);
        worker.changes_through(&[&format!("event {waiting} 1")]);
        await_batch(&worker.api, "f");
        let costs = ["sessions_read_total", "position_bytes_total{direction=\"read\"}"]
            .map(|name| metric(&worker.api, &format!("starcite_feed_{name}")));

        let events = [format!("event {new} 1"), format!("event {missed} 1")];
        assert_eq!(worker.changes_through(&[&events[1]]), events);
        worker.changes_through(&[&format!("deleted {deleted}")]);
        costs
    };

    let small = costs(150);
    let large = costs(1_500);
    assert!((0..2).all(|n| large[n] < 3.0 * small[n]), "{small:?} {large:?}");
}

#[test]
#[ignore = "slow"]
fn a_feed_misses_no_deletion_after_a_restore_of_unlinked_positions() {
    const CHATS: usize = 100;
    let directory = Directory::for_server();
    let settings = local(&directory);
    let mut settings = borrowed(&settings);
    settings.push(("STARCITE_ARCHIVE_LAYOUT", "packed"));
    settings.push(("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"));
    let archive = |words: &[&str]| {
        starcite().arg("archive").args(words).envs(settings.iter().copied()).output().unwrap()
    };
    let mut lost = Server::start_with(&settings);
    let mut worker = Worker::create(lost.api(), "all", json!({}));
    chat(&lost.api(), "first", &[]);
    worker.catch_up();
    let copy = lost.directory().join("copy");
    assert_eq!(run(&lost, &["backup", copy.to_str().unwrap()]).0, 0);
    for_idle_chats(&lost, CHATS, |api, id| chat(api, &long(id), &[]));
    worker.catch_up();
    until("the archive has all chats and an index", || {
        let listed = String::from_utf8(archive(&["ls"]).stdout).unwrap();
        listed.matches(r#"{"id":"idle-"#).count() == CHATS && listed.contains("/index/")
    });
    lost.kill();

    // The restore keeps the newer first leaf, which names none of the restored leaves.
    let mut server = Server::stopped(Arc::new(Directory::new()), copy);
    server.run();
    worker.api = server.api();
    chat(&worker.api, "later", &[]);
    worker.changes_through(&["session later null"]);
    let data = server.data().to_str().unwrap();
    assert!(archive(&["restore", "--all", "--data-dir", data]).status.success());
    worker.catch_up();

    say(&worker.api, "first", &["message"]);
    await_batch(&worker.api, "all");
    worker.api.delete("later");
    for_idle_chats(&server, CHATS, |api, id| drop(api.delete(&long(id))));
    server.kill();
    server.run();
    worker.api = server.api();
    worker.catch_up();
    worker.settle();
    assert!(server.log().contains("positions of a feed are unlinked"), "{}", server.log());
}

#[test]
#[ignore = "slow"]
fn a_restored_feed_continues_and_repeats_a_session_with_other_events() {
    let (directory, earlier) = (Directory::for_server(), Directory::for_server());
    let settings = local(&directory);
    let mut settings = borrowed(&settings);
    settings.push(("STARCITE_ARCHIVE_LAYOUT", "packed"));
    settings.push(("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"));
    let mut lost = Server::start_with(&settings);
    let mut worker = Worker::create(lost.api(), "all", json!({}));
    (0..20).for_each(|number| chat(&lost.api(), &format!("idle-{number}"), &["message"]));
    chat(&lost.api(), "short", &["message"; 3]);
    let older = earlier.path().join("export");
    let copy = earlier.path().join("copy");
    assert_eq!(run(&lost, &["backup", copy.to_str().unwrap()]).0, 0);
    let exported = starcite().arg("export").arg(&copy).args(["--session", "short"]).output();
    fs::write(&older, exported.unwrap().stdout).unwrap();
    say(&lost.api(), "short", &["message"; 3]);
    worker.catch_up();
    worker.settle();
    let archive = |words: &[&str]| {
        starcite().arg("archive").args(words).envs(settings.iter().copied()).output().unwrap()
    };
    chat(&lost.api(), "last", &["message"]);
    until("the archive has the last chat", || !archive(&["cat", "last"]).stdout.is_empty());
    await_batch(&lost.api(), "all");
    lost.kill();

    let new = Server::start_with(&[]);
    let data = new.data().to_str().unwrap();
    assert!(archive(&["restore", "--all", "--data-dir", data]).status.success());
    worker.api = new.api();
    // No worker takes this batch, so the feed never sees the session while it is shorter.
    await_batch(&new.api(), "all");
    new.api().delete("short");
    let (status, output) = run(&new, &["import", "--deleted", older.to_str().unwrap()]);
    assert_eq!(status, 0, "{output}");
    say(&new.api(), "short", &["message"; 4]);
    worker.chats.get_mut("short").unwrap().seqs.truncate(3);
    worker.changes.clear();
    let changes = worker.changes_through(&["event last 1", "event short 7"]);
    let wanted = (4..=7).map(|seq| format!("event short {seq}"));
    let first = ["session last null", "event last 1"].map(str::to_owned);
    assert_eq!(changes, first.into_iter().chain(wanted).collect::<Vec<_>>());
}

#[test]
#[ignore = "slow"]
fn a_restore_brings_a_feed_back_after_its_chats() {
    const CHATS: usize = 900;
    let directory = Directory::for_server();
    let settings = local(&directory);
    let mut settings = borrowed(&settings);
    settings.push(("STARCITE_ARCHIVE_LAYOUT", "packed"));
    let archive = |words: &[&str]| {
        starcite().arg("archive").args(words).envs(settings.iter().copied()).output().unwrap()
    };
    let mut lost = Server::start_with(&settings);
    Worker::create(lost.api(), "all", json!({}));
    for_idle_chats(&lost, CHATS, |api, id| chat(api, id, &[]));
    until("the archive has the feed and all chats", || {
        let listed = String::from_utf8(archive(&["ls"]).stdout).unwrap();
        listed.matches(r#"{"id":"idle-"#).count() == CHATS && listed.contains("__ds/subscriptions")
    });
    lost.kill();

    let new = Server::start_with(&[]);
    let (api, data) = (new.api(), new.data().to_str().unwrap());
    thread::scope(|scope| {
        let restore = scope.spawn(|| archive(&["restore", "--all", "--data-dir", data]));
        // An earlier feed would report the missing chats as deleted.
        until("the feed is back", || api.get(&path("all", "")).status == 200);
        let page = api.get("/v1/sessions?limit=1000").expect(200);
        assert_eq!(page["sessions"].as_array().unwrap().len(), CHATS);
        assert!(restore.join().unwrap().status.success());
    });
}

#[test]
#[ignore = "slow"]
fn a_wildcard_within_a_segment_is_refused() {
    let settings = json!({"type": "feed", "pattern": "ses_*"});
    let response = Server::shared().api().call(&put(&path("partial", ""), &settings));
    assert!(response.expect(400).to_string().contains("a whole segment"));
}

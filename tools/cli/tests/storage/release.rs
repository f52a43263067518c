//! A data directory of each release, with that version's responses (written by
//! `release/write`). The current server must give the same responses, recognize retries, and accept
//! new events. The modules do the same for the other things that releases have stored.

mod archives;
mod backups;
mod census;
mod recovery;
mod subscriptions;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::cluster::{Cluster, NAMES};
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::operator::{metric, run, says};
use crate::harness::server::{Server, free_port};
use crate::harness::session::Api;
use crate::harness::wait::until;

const SESSIONS: usize = 6;
const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/storage/release");
/// The settings of `write-chats`.
const ONE_SHARD: [(&str, &str); 2] = [("STARCITE_SHARDS", "1"), ("STARCITE_CORES", "1")];

fn unpack(version: &str) -> Arc<Directory> {
    let directory = Arc::new(Directory::for_server());
    let archive = format!("{FOLDER}/{version}.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf", &archive, "-C"]).arg(directory.path());
    assert!(tar.status().expect("there is a tar").success(), "{archive} can be unpacked");
    directory
}

/// Unpacks the directory of a version; returns a stopped server on it.
fn unpacked(version: &str) -> Server {
    let directory = unpack(version);
    let data = directory.path().join("data");
    let mut server = Server::stopped(directory, data);
    server.set_environment(&[("STARCITE_NUM_GROUPS", "8")]);
    server
}

/// A response of the older server.
fn answer(directory: &Path, name: &str) -> Value {
    let text = fs::read(directory.join("answers").join(name)).expect("the answer was packed");
    serde_json::from_slice(&text).expect("an answer is JSON")
}

/// The sessions of a list that every release has written.
fn numbered(list: &Value) -> Vec<Value> {
    let sessions = list["sessions"].as_array().expect("a list").iter();
    let is_numbered =
        |session: &&Value| session["id"].as_str().is_some_and(|id| id.starts_with("old-"));
    sessions.filter(is_numbered).cloned().collect()
}

/// Parses JSON, and renames the member that a `Value` would take for serde's own.
fn parse(text: &str) -> Value {
    let text = text.replace("serde_json::private", "reserved");
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error} in {text}"))
}

/// A read and the older server's response.
struct Answer {
    target: String,
    status: u16,
    body: String,
}

impl Answer {
    fn all_in(directory: &Path) -> Vec<Answer> {
        let answer = |line: &str| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [body, status, target] = cells[..] else { panic!("three cells: {line}") };
            let status = status.parse().expect("a status is a number");
            Answer { target: target.to_owned(), status, body: body.to_owned() }
        };
        let lines = fs::read_to_string(directory.join("answers/features")).unwrap_or_default();
        lines.lines().map(answer).collect()
    }

    /// Repeats the read, and returns the body.
    fn repeat(&self, server: &Server) -> String {
        let response = server.api().call_retrying(&Request::get(&self.target));
        assert_eq!(response.status, self.status, "{}: {response:?}", self.target);
        response.text()
    }

    fn check(&self, server: &Server) {
        let mut before = parse(&self.body);
        // The first releases do not show the time of a session's last event.
        if before.get("creator_principal").is_some()
            && before.get("last_event_at").is_none()
            && let Some(last) = server.api().events(before["id"].as_str().expect("an id")).pop()
        {
            before["last_event_at"] = last["inserted_at"].clone();
        }
        // Nor do their pages name the page before. Every recorded page is the first.
        if self.target.ends_with("/events")
            && self.status == 200
            && before.get("previous_cursor").is_none()
        {
            before["previous_cursor"] = Value::Null;
        }
        assert_eq!(parse(&self.repeat(server)), before, "{}", self.target);
    }
}

/// Repeats the reads of contexts, runs, forks, deleted sessions and streams; returns their number.
fn check_features(server: &Server) -> usize {
    let answers = Answer::all_in(server.directory());
    answers.iter().for_each(|answer| answer.check(server));
    answers.len()
}

/// Repeats the appends of `write-chats` that have a key or a producer.
fn repeat_chats(server: &Server) {
    let api = server.api();
    for id in ["early", "late"] {
        let events = api.events(id);
        assert_eq!(events.len(), 2, "{id}");
        events.iter().for_each(|event| repeat(&api, id, event));
    }
}

/// Compares everything with the responses of the older server, followed by the events `more`.
fn check(server: &Server, more: &[Value]) {
    let api = server.api();
    for (list, query) in [("all", "archived=all&limit=1000"), ("shown", "limit=1000")] {
        let sessions = numbered(&api.get(&format!("/v1/sessions?{query}")).expect(200));
        let mut before = numbered(&answer(server.directory(), list));
        assert_eq!(sessions.len(), before.len(), "{list}");
        for (session, before) in sessions.iter().zip(&mut before) {
            assert_eq!(session["last_seq"], 65 + more.len(), "{session}");
            assert!(session["last_event_at"].is_string(), "{session}");
            before["last_seq"] = session["last_seq"].clone();
            // The first releases lack this time, and a new event changes it.
            if !more.is_empty() || before.get("last_event_at").is_none() {
                before["last_event_at"] = session["last_event_at"].clone();
            }
        }
        assert_eq!(sessions, before, "{list}");
    }
    for session in 1..=SESSIONS {
        let id = format!("old-{session}");
        let events = api.events(&id);
        let (old, new) = events.split_at(65);
        let before = answer(server.directory(), &id);
        assert_eq!(old, before["events"].as_array().expect("events"), "{id}");
        let payloads: Vec<&Value> = new.iter().map(|event| &event["payload"]).collect();
        assert_eq!(payloads, more.iter().collect::<Vec<_>>(), "{id}");
    }
}

/// Repeats an append unchanged; it must be recognized.
fn repeat(api: &Api, id: &str, event: &Value) {
    let mut body = json!({"type": event["type"], "payload": event["payload"]});
    for name in ["producer_id", "producer_seq", "idempotency_key"] {
        if let Some(value) = event.get(name) {
            body[name] = value.clone();
        }
    }
    let append = |body: &Value| {
        api.call_retrying(&Request::post(&format!("/v1/sessions/{id}/append")).json(body))
    };
    let reply = append(&body).expect(201);
    assert_eq!((&reply["seq"], &reply["deduped"]), (&event["seq"], &json!(true)), "{id}");
    body["payload"] = json!({"other": true});
    assert_eq!(append(&body).status, 409, "the same number for another event");
}

/// Opens the directory of a version that has recorded so many reads of later features.
fn is_complete_and_usable(version: &str, feature_reads: usize) {
    let mut server = unpacked(version);
    server.run();
    assert_eq!(check_features(&server), feature_reads);
    check(&server, &[]);
    let api = server.api();
    for session in 1..=SESSIONS {
        let id = format!("old-{session}");
        let events = api.events(&id);
        repeat(&api, &id, &events[64]);
        if session == 3 {
            // Keys are kept longer than a producer's newest event, in the checkpoint too.
            repeat(&api, &id, &events[0]);
        }
        let next = json!({"type": "content", "payload": {"n": 66},
            "producer_id": format!("writer-{session}"), "producer_seq": 66});
        assert_eq!(api.append(&id, &next).expect(201)["seq"], 66, "{id}");
    }
    drop(api);
    let more = [json!({"n": 66})];
    check(&server, &more);
    server.kill();
    server.run();
    check(&server, &more);
    says(&server, &["ops", "groups", "double"], "groups=16");
    server.kill();
    server.run();
    check(&server, &more);
    assert_eq!(check_features(&server), feature_reads);
}

#[test]
fn a_data_directory_of_the_first_release_is_complete_and_usable() {
    is_complete_and_usable("0.1.0", 0);
}

#[test]
fn a_data_directory_of_the_second_release_is_complete_and_usable() {
    is_complete_and_usable("0.1.0-second", 6);
}

#[test]
fn a_data_directory_of_the_third_release_is_complete_and_usable() {
    is_complete_and_usable("0.2.0", 32);
}

#[test]
fn a_data_directory_of_the_fourth_release_is_complete_and_usable() {
    is_complete_and_usable("0.3.0", 36);
}

#[test]
fn a_data_directory_of_the_fifth_release_is_complete_and_usable() {
    is_complete_and_usable("0.4.0", 36);
}

#[test]
fn a_data_directory_of_the_sixth_release_is_complete_and_usable() {
    is_complete_and_usable("0.5.0", 36);
}

#[test]
fn a_data_directory_of_the_seventh_release_is_complete_and_usable() {
    is_complete_and_usable("0.6.0", 36);
}

#[test]
fn a_data_directory_of_the_eighth_release_is_complete_and_usable() {
    is_complete_and_usable("0.7.0", 36);
}

/// Opens a directory of `write-chats`, before and after today's first checkpoint.
fn chats_are_complete_and_usable(name: &str, reads: usize) -> Server {
    let mut server = unpacked(name);
    server.add_environment(&ONE_SHARD);
    server.add_environment(&[AT_ONCE]);
    server.run();
    assert_eq!(check_features(&server), reads);
    server.api().flush();
    server.kill();
    server.run();
    assert_eq!(check_features(&server), reads);
    repeat_chats(&server);
    server
}

#[test]
fn a_doubled_node_of_the_third_release_is_complete_and_usable() {
    let server = chats_are_complete_and_usable("0.2.0-doubled", 37);
    says(&server, &["ops", "groups", "double"], "groups=64");
    check_features(&server);
}

#[test]
fn a_node_that_had_no_room_for_tables_is_complete_and_usable() {
    chats_are_complete_and_usable("0.7.0-small-disk", 47);
}

#[test]
#[ignore = "needs the last release"]
fn a_single_node_returns_to_the_last_release() {
    let mut server = unpacked("0.7.0");
    server.add_environment(&[AT_ONCE]);
    let current = server.binary.clone();
    let mut appended = Vec::new();
    for binary in [current.clone(), services::released_binary(), current] {
        server.binary = binary;
        server.run();
        check(&server, &appended);
        assert_eq!(check_features(&server), 36);

        // The next binary finds one event in a chunk, and one only in the log.
        let api = server.api();
        for is_flushed in [true, false] {
            let payload = json!({"n": appended.len()});
            let event = json!({"type": "content", "payload": payload});
            for session in 1..=SESSIONS {
                api.append(&format!("old-{session}"), &event).expect(201);
            }
            appended.push(payload);
            if is_flushed {
                api.flush();
            }
        }
        server.kill();
    }
}

fn unpacked_cluster(version: &str) -> Cluster {
    cluster_in(&unpack(&format!("{version}-cluster")), 3)
}

/// So many stopped nodes, each on the directory with its name.
fn cluster_in(directory: &Arc<Directory>, count: usize) -> Cluster {
    let node = |name: &str| {
        let server = Server::stopped(Arc::clone(directory), directory.path().join(name));
        (name.to_owned(), ([127, 0, 0, 1], free_port()).into(), server)
    };
    Cluster::of(NAMES.into_iter().take(count).map(node).collect())
}

/// Whether the newest protocol that a node has seen recorded is this one.
fn has_recorded(server: &Server, protocol: u16) -> bool {
    node::kept_intent(server.data()).is_ok_and(|it| it.protocol() == protocol)
}

fn cluster_is_complete_and_usable(version: &str) {
    let cluster = unpacked_cluster(version).started();
    for node in &cluster.nodes {
        assert_eq!(check_features(node), 16);
        repeat(&node.api(), "old-1", &node.api().events("old-1")[0]);
        until("it has repacked", || metric(&node.api(), "starcite_chunks_to_repack") == 0.0);
    }
    let api = cluster.nodes[0].api();
    let redaction = Request::post("/v1/sessions/old-1/redact?forks=true");
    api.call_retrying(&redaction.json(&json!({"from": 1, "to": 1}))).expect(200);
    assert_eq!(api.events("old-1")[0]["payload"].get("fill"), None);
}

#[test]
fn a_stopped_cluster_that_never_recorded_a_protocol_is_complete_and_usable() {
    cluster_is_complete_and_usable("0.2.0");
}

#[test]
fn a_stopped_cluster_of_the_fifth_release_is_complete_and_usable() {
    cluster_is_complete_and_usable("0.4.0");
}

#[test]
fn a_stopped_cluster_of_the_sixth_release_is_complete_and_usable() {
    cluster_is_complete_and_usable("0.5.0");
}

#[test]
fn a_stopped_cluster_of_the_seventh_release_is_complete_and_usable() {
    cluster_is_complete_and_usable("0.6.0");
}

#[test]
fn a_stopped_cluster_of_the_eighth_release_is_complete_and_usable() {
    cluster_is_complete_and_usable("0.7.0");
}

#[test]
fn a_stopped_cluster_whose_router_prevented_the_record_is_complete_and_usable() {
    let mut cluster = cluster_in(&unpack("0.7.0-unrecorded-cluster"), 4);
    for node in &mut cluster.nodes {
        assert!(!has_recorded(node, 7));
        node.add_environment(&[("STARCITE_WRITE_NODE_IDS", "a,b,c")]);
    }
    (0..3).for_each(|node| cluster.spawn(node));
    cluster.await_ready();
    let sessions = cluster.sessions(4);
    cluster.append(&sessions, 1);
    cluster.restart(3);
    cluster.check(&sessions, 1);
    for node in &cluster.nodes {
        assert_eq!(check_features(node), 16);
    }
}

#[test]
#[ignore = "needs the last release"]
fn a_node_serves_with_the_last_release_before_its_upgrade_is_recorded() {
    let mut cluster = unpacked_cluster("0.2.0");
    let current = cluster.nodes[0].binary.clone();
    cluster.nodes[1..].iter_mut().for_each(|node| node.binary = services::released_binary());
    // The third node's absence prevents the record. Each write needs both other nodes.
    cluster.spawn(1);
    cluster.restart(0);
    let sessions = cluster.sessions(8);
    for (n, next_binary) in [(1, services::released_binary()), (2, current)] {
        cluster.append(&sessions, n);
        cluster.check(&sessions, n);
        for node in &cluster.nodes[..2] {
            until("it has repacked", || metric(&node.api(), "starcite_chunks_to_repack") == 0.0);
            assert_eq!(check_features(node), 16);
            assert!(!has_recorded(node, 7));
        }
        cluster.kill(0);
        cluster.nodes[0].binary = next_binary;
        cluster.restart(0);
    }
    cluster.restart(2);
    until("all have the record", || cluster.nodes.iter().all(|it| has_recorded(it, 7)));
    cluster.append(&sessions, 3);
    cluster.check(&sessions, 3);
}

/// The names and sizes of the first shard's files that begin with a word.
fn files(server: &Server, kind: &str) -> BTreeMap<String, u64> {
    let files = fs::read_dir(server.data().join("shard-0000")).expect("the shard has a directory");
    // The server may remove a file meanwhile.
    let sized = |file: fs::DirEntry| {
        Some((file.file_name().into_string().ok()?, file.metadata().ok()?.len()))
    };
    files.flatten().filter_map(sized).filter(|(name, _)| name.starts_with(kind)).collect()
}

#[test]
#[ignore = "slow"]
fn the_chunks_of_a_release_are_repacked_through_crashes() {
    let mut server = unpacked("0.2.0");
    let old = files(&server, "chunk-");
    let (status, inspected) = run(&server, &["inspect", "session", "old-1"]);
    assert_eq!(status, 0, "{inspected}");
    let is_repacked =
        |server: &Server| files(server, "chunk-").keys().all(|name| !old.contains_key(name));
    // The node dies when it begins the new chunk, and when it begins the checkpoint that names it.
    for kind in ["chunk-", "checkpoint-"] {
        let (known, began) = (files(&server, kind), Instant::now());
        server.spawn();
        while files(&server, kind).keys().all(|name| known.contains_key(name))
            && !is_repacked(&server)
        {
            assert!(began.elapsed() < TIMEOUT, "no {kind} file is written:\n{}", server.log());
            thread::sleep(Duration::from_micros(200));
        }
        server.kill();
    }
    server.run();
    check(&server, &[]);
    until("the old chunks are removed", || is_repacked(&server));
    until("none is left", || metric(&server.api(), "starcite_chunks_to_repack") == 0.0);
    until("status names none", || !run(&server, &["status"]).1.contains("old chunks"));
    let [before, after] = [old, files(&server, "chunk-")].map(|it| it.values().sum::<u64>());
    assert!(after < before / 10, "{before} bytes of chunks have become {after}");
    for _ in 0..2 {
        check(&server, &[]);
        assert_eq!(check_features(&server), 32);
        server.kill();
        server.run();
    }
}

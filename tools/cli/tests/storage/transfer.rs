//! Moving sessions from one server to another: exports and imports.

use std::path::Path;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::http::Request;
use crate::harness::operator::export;
use crate::harness::server::{Server, starcite};
use crate::harness::session::{loose, numbered};

/// Runs a command with this standard input until it ends.
fn run(words: &[&str], directory: &Path, input: Vec<u8>) -> Output {
    let mut command = starcite();
    command.args(words).arg(directory);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary can be started");
    let mut stdin = child.stdin.take().expect("it is piped");
    let writer = thread::spawn(move || {
        // A command that fails early does not read all of it.
        let _ = std::io::Write::write_all(&mut stdin, &input);
    });
    let output = child.wait_with_output().expect("a child can be waited for");
    writer.join().expect("the writer ends");
    output
}

/// Imports an export into a running server; returns the status and the output.
fn import(server: &Server, lines: &[String]) -> (Option<i32>, String) {
    let output = run(&["import", "--data-dir"], server.data(), lines.join("\n").into_bytes());
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

/// Sessions of every kind, with all possible data.
fn fill(server: &Server) {
    let api = server.api();
    let made = json!({"id": "a b/\u{e4}", "title": "T", "metadata": {"n": 1.0, "deep": [{}]}});
    api.post("/v1/sessions", &made).expect(201);
    for id in ["plain", "empty", "hidden"] {
        api.post("/v1/sessions", &json!({"id": id})).expect(201);
    }
    api.append_numbered("plain", "p", 1, 1_500);
    let batch: Vec<Value> = (1..=3).map(|n| numbered("q", n)).collect();
    api.append("plain", &json!({"events": batch})).expect(201);
    let keyed = json!({"type": "t", "payload": {}, "actor": "a:b", "idempotency_key": "k"});
    api.append("plain", &keyed).expect(201);
    api.append("hidden", &loose("small")).expect(201);
    api.post("/v1/sessions/hidden/archive", &json!({})).expect(200);
    let spread = "{\"type\":\"t\",\"payload\":{\n  \"n\": 1.50\r\n}}";
    api.call(&Request::post("/v1/sessions/hidden/append").json_text(spread.to_owned())).expect(201);
    let settings =
        json!({"token_budget": 100, "policy": {"strategy": "last_n", "config": {"limit": 2}}});
    let put = |target: &str, body: &Value| {
        api.call(&Request::new("PUT", target).json(body)).expect(200);
    };
    put("/v1/contexts/c", &settings);
    put("/v1/conversations/d", &json!({"metadata": {"a": "b"}}));
    for kind in ["text", "tool_call", "text", "image"] {
        let part = json!({"type": kind, "text": "x"});
        let message = json!({"role": "user", "parts": [part], "token_count": 30});
        for target in ["/v1/contexts/c/messages", "/v1/conversations/d/messages"] {
            api.post(target, &json!({"message": message})).expect(201);
        }
    }
    api.post("/v1/sessions", &json!({"id": "expiring", "ttl_seconds": 86_400})).expect(201);
    let fork = json!({"session": "plain", "seq": 1_200});
    api.post("/v1/sessions", &json!({"id": "fork", "fork": fork})).expect(201);
    api.append("fork", &json!({"events": [loose("last")], "close": true})).expect(201);
    // Last, since it fills the memory: a checkpoint moves the events of its shard to a chunk.
    api.append("hidden", &loose(&"large ".repeat(300_000))).expect(201);
    let began = Instant::now();
    while !has_checkpoint(server.data()) {
        assert!(began.elapsed() < TIMEOUT, "no events leave the log");
        thread::sleep(Duration::from_millis(20));
    }
}

fn has_checkpoint(data: &Path) -> bool {
    let shards = (0..2).map(|shard| data.join(format!("shard-{shard:04}")));
    let files = shards.flat_map(|shard| fs::read_dir(shard).expect("a shard has a directory"));
    let mut names = files.map(|file| file.expect("it can be read").file_name());
    names.any(|name| {
        let name = name.to_string_lossy();
        name.starts_with("checkpoint-") && !name.ends_with(".tmp")
    })
}

#[test]
#[ignore = "slow"]
fn all_of_a_stopped_node_goes_to_another_server() {
    // Little memory, so that some events are in chunks only.
    let mut from = Server::start_with(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2MB")]);
    fill(&from);
    let refused = run(&["export"], from.data(), Vec::new());
    assert_eq!(refused.status.code(), Some(75), "a server runs on it");
    from.kill();
    let all = export(from.data());
    assert_eq!(all.len(), 2 + 8, "eight sessions between first and last line");

    let mut to = Server::start_with(&[("STARCITE_SHARDS", "1"), ("STARCITE_NUM_GROUPS", "7")]);
    let (status, said) = import(&to, &all);
    assert_eq!(status, Some(0), "{said}");
    assert!(said.contains("imported=8 already_there=0 differing=0"), "{said}");
    // As rewritten by programs that sort members.
    let again = all.iter().flat_map(|lines| lines.lines()).map(|line| {
        let line: Value = serde_json::from_str(line).expect("each line is JSON");
        line.to_string()
    });
    let (status, said) = import(&to, &again.collect::<Vec<String>>());
    assert_eq!(status, Some(0), "{said}");
    assert!(said.contains("imported=0 already_there=8 differing=0"), "{said}");

    let api = to.api();
    let again = api.append("plain", &numbered("p", 1_500)).expect(201);
    assert_eq!((&again["seq"], &again["deduped"]), (&json!(1_500), &json!(true)));
    let batch: Vec<Value> = (1..=3).map(|n| numbered("q", n)).collect();
    let again = api.append("plain", &json!({"events": batch})).expect(201);
    assert_eq!(again["events"][0]["deduped"], true, "{again}");
    api.append("fork", &loose("more")).refused(409, "session_closed");
    assert_eq!(api.row("fork")["forked_from"], json!({"session": "plain", "seq": 1_200}));
    assert!(api.row("expiring")["expires_at"].is_string());
    let window = api.get("/v1/contexts/c/context").expect(200);
    assert_eq!(window["messages"].as_array().map(Vec::len), Some(2), "{window}");

    to.kill();
    assert_eq!(export(to.data()), all, "the copy is the same to the last byte");
    to.run();
    // Later events are not a conflict.
    to.api().append("plain", &numbered("p", 1_501)).expect(201);
    let (status, said) = import(&to, &all);
    assert_eq!(status, Some(0), "{said}");
}

/// The state of a session can be larger than one request: it is sent in parts.
#[test]
#[ignore = "slow"]
fn large_tables_and_windows_are_imported_completely() {
    let mut from = Server::start();
    let api = from.api();
    api.post("/v1/sessions", &json!({"id": "many"})).expect(201);
    let name = |n: u64| format!("{n}-{}", "p".repeat(600));
    for first in [1, 1_001, 2_001] {
        let events: Vec<Value> = (first..first + 1_000).map(|n| numbered(&name(n), 1)).collect();
        api.append("many", &json!({"events": events})).expect(201);
    }
    let put = Request::new("PUT", "/v1/contexts/wide").json(&json!({"token_budget": 100}));
    api.call(&put).expect(200);
    let message = |letter: &str| {
        let part = json!({"type": "text", "text": letter.repeat(700_000)});
        json!({"role": "user", "parts": [part], "token_count": 3})
    };
    let replacement = json!({"replacement": [message("a"), message("b"), message("c")]});
    api.post("/v1/contexts/wide/compact", &replacement).expect(200);
    from.kill();
    let all = export(from.data());
    let mut to = Server::start();
    let (status, said) = import(&to, &all);
    assert_eq!(status, Some(0), "{said}");
    let again = to.api().append("many", &numbered(&name(7), 1)).expect(201);
    assert_eq!((&again["seq"], &again["deduped"]), (&json!(7), &json!(true)));
    to.kill();
    assert!(export(to.data()) == all, "the copy is the same to the last byte");
}

#[test]
#[ignore = "slow"]
fn a_session_with_another_history_is_reported_and_stays() {
    let mut from = Server::start();
    for id in ["one", "two"] {
        from.api().post("/v1/sessions", &json!({"id": id})).expect(201);
        from.api().append_numbered(id, "p", 1, 3);
    }
    from.kill();
    let all = export(from.data());
    let to = Server::start();
    to.api().post("/v1/sessions", &json!({"id": "one"})).expect(201);
    to.api().append_numbered("one", "other", 1, 2);
    let (status, said) = import(&to, &all);
    assert_eq!(status, Some(1), "{said}");
    assert!(said.contains("imported=1 already_there=0 differing=1"), "{said}");
    assert!(said.contains("session one was not imported"), "{said}");
    let events = to.api().events("one");
    assert_eq!(events.len(), 2);
    assert!(events.iter().all(|event| event["producer_id"] == "other"));
    // The same session with another event is a conflict too.
    let other: Vec<String> = all.iter().map(|line| line.replace("\"n\":3", "\"n\":4")).collect();
    let (status, said) = import(&to, &other);
    assert_eq!(status, Some(1), "{said}");
    assert!(said.contains("changed after the export"), "{said}");
    // Exports of older versions have no digests.
    let other: Vec<String> = other.iter().map(|lines| without_digests(lines)).collect();
    let (status, said) = import(&to, &other);
    assert_eq!(status, Some(1), "{said}");
    assert!(said.contains("event 3 is another one"), "{said}");
}

fn without_digests(lines: &str) -> String {
    let (before, rest) = lines.split_once(",\"digests\":[").unwrap_or((lines, ""));
    format!("{before}{}", rest.split_once(']').map_or("", |(_, after)| after))
}

#[test]
#[ignore = "slow"]
fn an_interrupted_import_resumes() {
    let mut from = Server::start();
    from.api().post("/v1/sessions", &json!({"id": "long"})).expect(201);
    from.api().append_numbered("long", "p", 1, 2_500);
    from.kill();
    let all = export(from.data());
    let to = Server::start();
    let text = all.join("\n");
    let lines: Vec<String> = text.lines().take(2_002).map(str::to_owned).collect();
    let (status, said) = import(&to, &lines);
    assert_eq!(status, Some(1), "{said}");
    assert!(said.contains("truncated"), "{said}");
    let row = to.api().row("long");
    assert!(row["last_seq"].as_u64().is_some_and(|last| (1..2_500).contains(&last)), "{row}");
    to.api().append("long", &numbered("p", 2_501)).refused(409, "session_importing");
    let (status, said) = import(&to, &all);
    assert_eq!(status, Some(0), "{said}");
    assert_eq!(to.api().events("long").len(), 2_500);
    to.api().append("long", &numbered("p", 2_501)).expect(201);
}

#[test]
#[ignore = "slow"]
fn what_was_deleted_stays_so_when_an_older_export_is_imported() {
    let mut server = Server::start();
    for id in ["gone", "kept"] {
        server.api().post("/v1/sessions", &json!({"id": id})).expect(201);
        server.api().append_numbered(id, "p", 1, 3);
    }
    server.kill();
    let all = export(server.data());
    server.run();
    server.api().call(&Request::new("DELETE", "/v1/sessions/gone")).expect(200);
    let (status, said) = import(&server, &all);
    assert_eq!(status, Some(0), "{said}");
    let counts = "imported=0 already_there=1 differing=0 deleted_or_expired=1";
    assert!(said.contains(counts), "{said}");
    server.api().get("/v1/sessions/gone").refused(404, "session_not_found");
    server.kill();
    let deletions = run(&["deletions"], server.data(), Vec::new());
    assert_eq!(deletions.status.code(), Some(0));
    server.run();
    let input = all.join("\n").into_bytes();
    let output = run(&["import", "--deleted", "--data-dir"], server.data(), input);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(server.api().events("gone").len(), 3, "it was wanted back");

    // A new list spares the session, and the earlier one deletes it again.
    server.kill();
    let later = run(&["deletions"], server.data(), Vec::new());
    assert_eq!((later.status.code(), later.stdout.len()), (Some(0), 0));
    server.run();
    let url = format!("http://{}", server.address());
    let list = server.directory().join("deletions");
    fs::write(&list, &deletions.stdout).expect("it can be written");
    let output = starcite().args(["delete", "--url", &url, "--from"]).arg(list).output();
    assert_eq!(output.expect("it runs").status.code(), Some(0));
    server.api().get("/v1/sessions/gone").refused(404, "session_not_found");
    assert_eq!(server.api().events("kept").len(), 3);
}

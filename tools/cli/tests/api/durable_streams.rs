//! Streams for clients of the Durable Streams protocol.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use services::{node_packages, python_package};

use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::http::{Connection, Request};
use crate::harness::on_three_nodes;
use crate::harness::server::{Server, alone, raise_priority};
use crate::harness::session::unique;

#[test]
fn a_stream_keeps_a_type_and_a_path_that_are_not_ascii() {
    let server = Server::shared();
    let (path, kind) =
        (format!("/v1/stream/{}", unique("caf\u{e9}")), "text/plain; name=\"\u{e9}\"");
    let put = Request::new("PUT", &path).header("content-type", kind).body("a");
    let created = server.api().call(&put);
    assert_eq!((created.status, created.header("content-type")), (201, Some(kind)));
    assert!(created.header("location").is_some_and(|url| url.ends_with(&path)));
    for method in ["HEAD", "GET"] {
        let response = server.api().call(&Request::new(method, &path));
        assert_eq!((response.status, response.header("content-type")), (200, Some(kind)));
    }
}

/// Runs the public tests for servers of this protocol. On three nodes, one of them is killed every
/// ten seconds. The tests repeat no request, so they are connected to a fourth node, which holds no
/// data.
#[test]
#[ignore = "needs Node.js"]
fn the_public_tests_pass() {
    // Its tests of TTLs leave half a second for a request.
    raise_priority();
    // Tests of subscriptions have webhooks there.
    let environment = [("STARCITE_WEBHOOK_ALLOW", "127.0.0.1")];
    if !on_three_nodes::is_wanted() {
        return pass_public_tests(Server::start_with(&environment).address());
    }
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&environment));
    let mut cluster = cluster.started();
    let address = cluster.nodes[3].address();
    let tests = thread::spawn(move || pass_public_tests(address));
    let mut next = Instant::now();
    for node in (0..3).cycle().take_while(|_| !tests.is_finished()) {
        next += Duration::from_secs(10);
        thread::sleep(next.saturating_duration_since(Instant::now()));
        println!("killing node {node}");
        cluster.kill(node);
        thread::sleep(Duration::from_secs(1));
        cluster.restart(node);
    }
    tests.join().expect("all tests pass");
}

fn pass_public_tests(address: SocketAddr) {
    let packages = node_packages(&["@durable-streams/server-conformance-tests@0.3.6"]);
    let directory = Directory::for_server();
    let folder = directory.path();
    // Node looks for packages beside the source.
    std::os::unix::fs::symlink(&packages, folder.join("node_modules")).expect("there is none yet");
    let suite = include_str!("durable_streams/suite.test.mjs");
    std::fs::write(folder.join("suite.test.mjs"), suite).unwrap();
    let output = Command::new("node")
        .arg(packages.join("vitest/vitest.mjs"))
        .args(["run", "suite.test.mjs", "--testTimeout=30000"])
        .args(["--reporter=json", "--outputFile=report.json"])
        .env("DS_URL", format!("http://{address}"))
        .current_dir(folder)
        .output()
        .expect("there is Node");
    let report = std::fs::read(folder.join("report.json")).unwrap_or_default();
    let report: Value = serde_json::from_slice(&report).unwrap_or_else(|_| panic!("{output:?}"));
    let tests = report["testResults"][0]["assertionResults"].as_array().expect("a list");
    let failed: Vec<String> = tests
        .iter()
        .filter(|test| test["status"] == "failed")
        .map(|test| format!("{}: {}", test["fullName"], test["failureMessages"][0]))
        .collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert_eq!(report["numPassedTests"], 338);
}

/// The messages that each client writes to each of its streams, unless `IT_MESSAGES` says
/// otherwise.
const MESSAGES: &str = "250";

/// The clients are connected to a node that stays. Leaders of their streams die.
#[test]
#[ignore = "needs Node.js and Python"]
fn official_clients_do_not_notice_that_leaders_die() {
    let _alone = alone();
    let modules = node_packages(&["@durable-streams/client@0.2.7"]);
    let packages = python_package("durable-streams", "0.1.0");
    let folder = Directory::new();
    std::os::unix::fs::symlink(modules, folder.path().join("node_modules")).unwrap();
    let scripts = [
        ("client.mjs", include_str!("durable_streams/client.mjs")),
        ("client.py", include_str!("durable_streams/client.py")),
    ];
    let mut cluster = Cluster::start();
    let run = |(program, (name, script)): (&str, (&str, &str))| {
        std::fs::write(folder.path().join(name), script).unwrap();
        Command::new(program)
            .args([name, &format!("http://{}/v1/stream/{name}", cluster.nodes[0].address())])
            .arg(std::env::var("IT_MESSAGES").as_deref().unwrap_or(MESSAGES))
            .env("PYTHONPATH", &packages)
            .current_dir(folder.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("there are Node and Python")
    };
    let mut clients: Vec<_> = ["node", "python3"].into_iter().zip(scripts).map(run).collect();
    let are_running = |_: &usize| clients.iter_mut().any(|it| it.try_wait().unwrap().is_none());
    for node in [1, 2].into_iter().cycle().take_while(are_running) {
        thread::sleep(Duration::from_millis(1500));
        cluster.kill(node);
        thread::sleep(Duration::from_millis(500));
        cluster.restart(node);
    }
    for client in clients {
        let output = client.wait_with_output().expect("it ends");
        assert!(output.status.success() && output.stdout == b"done\n", "{output:?}");
    }
}

#[test]
fn both_views_show_the_same_messages() {
    let server = Server::shared();
    let api = server.api();
    let (stream, session) = ("/v1/stream/chats/ada", "/v1/sessions/chats%2Fada");
    let made = api.call(&Request::new("PUT", stream).header("content-type", "application/json"));
    assert_eq!(made.status, 201);
    let body = json!([{"type": "token", "text": "Hi"}, 42, {"type": "run.ended"}]);
    assert_eq!(api.call(&Request::post(stream).json(&body)).status, 204);
    let event = json!({"type": "note", "payload": {"a": 1}, "producer_id": "p", "producer_seq": 1});
    api.call(&Request::post(&format!("{session}/append")).json(&event)).expect(201);

    let page = api.get(&format!("{session}/events")).expect(200);
    let event = |place: usize| &page["events"][place];
    assert_eq!((&event(0)["type"], &event(0)["payload"]), (&json!("token"), &body[0]));
    assert_eq!(event(1)["payload"], json!({"value": 42}));
    assert_eq!(event(1)["encoding"], "value");
    assert_eq!(event(2)["payload"], body[2]);
    let all = json!([body[0], 42, body[2], {"a": 1}]);
    for path in [stream, "/streams/chats%2Fada"] {
        let read: Value = serde_json::from_str(&api.get(path).text()).expect("a list");
        assert_eq!(read, all);
    }
    assert_eq!(api.get(session).expect(200)["content_type"], "application/json");
}

#[test]
fn text_is_read_as_it_was_written() {
    let server = Server::shared();
    let api = server.api();
    let stream = "/v1/stream/text-with-blanks";
    let text = |body: &str| Request::post(stream).header("content-type", "text/plain").body(body);
    let made = Request::new("PUT", stream).header("content-type", "text/plain");
    assert_eq!(api.call(&made.body("if so:\n")).status, 201);
    assert_eq!(api.call(&text("  go\r\nevent: control")).status, 204);
    assert_eq!(api.call(&Request::post(stream).header("stream-closed", "true")).status, 204);
    assert_eq!(api.get(stream).text(), "if so:\n  go\r\nevent: control");
    // Clients leave out one blank after the colon.
    let events = api.get(&format!("{stream}?offset=-1&live=sse")).text();
    let data = "event: data\ndata:if so:\ndata:   go\ndata:event: control\n\nevent: control\n";
    assert!(events.starts_with(data), "{events}");
    assert!(events.contains("\"streamClosed\":true"), "{events}");
}

#[test]
fn a_live_reader_is_up_to_date_only_after_the_last_slice_of_a_batch() {
    let server = Server::shared();
    let api = server.api();
    let stream = "/v1/stream/large-batch";
    assert_eq!(api.call(&Request::new("PUT", stream).json(&json!([]))).status, 201);
    let mut connection = Connection::open(server.address()).unwrap();
    connection.send(&Request::get(&format!("{stream}?offset=-1&live=sse")).bytes()).unwrap();
    let lines = BufReader::new(connection.into_stream()).lines().map(Result::unwrap);
    let mut data = lines.filter_map(|it| serde_json::from_str(it.strip_prefix("data:")?).ok());
    let is_behind = |data: &Value| data["upToDate"] != true;
    assert!(!is_behind(&data.next().unwrap()));
    let messages: Vec<Value> = (0..240).map(Value::from).collect();
    assert_eq!(api.call(&Request::post(stream).json(&json!(messages))).status, 204);
    let slices: Vec<_> =
        data.take_while(is_behind).filter_map(|it| it.as_array().cloned()).collect();
    assert!(1 < slices.len());
    assert_eq!(slices.concat(), messages);
}

#[test]
fn reads_follow_the_rules_of_conditional_requests() {
    let server = Server::shared();
    let api = server.api();
    let stream = "/v1/stream/conditional";
    assert_eq!(api.call(&Request::new("PUT", stream).json(&json!([1]))).status, 201);
    let page = api.get(stream);
    let tag = page.header("etag").unwrap();
    let (weak, list) = (format!("W/{tag}"), format!("\"a,b\" ,, W/{tag}"));

    let (none_match, if_match) = ("if-none-match", "if-match");
    let cases: [(&[(&str, &str)], u16); 14] = [
        (&[(none_match, tag)], 304),
        (&[(none_match, &weak)], 304),
        (&[(none_match, &list)], 304),
        (&[(none_match, "\"other\""), (none_match, tag)], 304),
        (&[(none_match, "*")], 304),
        (&[(none_match, "\"a,*,b\"")], 200),
        (&[(none_match, tag.trim_matches('"'))], 200),
        (&[(if_match, tag)], 200),
        (&[(if_match, "*")], 200),
        (&[(if_match, &weak)], 412),
        (&[(if_match, "\"other\""), (none_match, tag)], 412),
        (&[(if_match, tag), (none_match, tag)], 304),
        (&[("if-modified-since", "Fri, 01 Jan 2100 00:00:00 GMT")], 200),
        (&[("if-unmodified-since", "Thu, 01 Jan 1970 00:00:00 GMT")], 200),
    ];
    for query in ["offset=-1", "offset=-1&live=long-poll"] {
        for (headers, status) in cases {
            let request = Request::get(&format!("{stream}?{query}"));
            let request = headers.iter().fold(request, |it, (name, value)| it.header(name, value));
            let response = api.call(&request);
            assert_eq!(response.status, status, "{request:?}");
            assert_eq!(response.body.is_empty(), status != 200);
            for name in ["etag", "cache-control", "stream-next-offset"] {
                assert_eq!(response.header(name) == page.header(name), status != 412, "{name}");
            }
        }
    }

    let status =
        |request: Request, value: &str| api.call(&request.header(none_match, value)).status;
    assert_eq!(status(Request::new("HEAD", stream), "*"), 304);
    assert_eq!(status(Request::get("/v1/stream/conditional-missing"), "*"), 404);
    assert_eq!(api.call(&Request::post(stream).json(&json!(2))).status, 204);
    assert_eq!(status(Request::get(stream), &weak), 200);
}

//! The operator's view while nodes crash: the table, its exit status, and the page in a browser.

mod alerts;
mod alerts_over_time;
mod dashboard;
mod full_disk;
mod process;
mod promtool;

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, KeyPair};
use serde_json::{Value, json};

use crate::harness::browser::Browser;
use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::disk::SmallDisk;
use crate::harness::http::Request;
use crate::harness::operator::{is_from_load, left, run};
use crate::harness::server::{Server, free_port, serve, starcite};
use crate::harness::wait::until;

fn overview(server: &Server) -> Value {
    let (_, text) = run(server, &["status", "--json"]);
    serde_json::from_str(&text).expect("it prints JSON")
}

/// The reported problems, except for the disk usage and the load of this machine.
fn problems(overview: &Value) -> Vec<&str> {
    let all = overview["problems"].as_array().map(Vec::as_slice).unwrap_or_default();
    let is_of_machine = |text: &str| text.contains("of its disk left") || is_from_load(text);
    all.iter().filter_map(Value::as_str).filter(|text| !is_of_machine(text)).collect()
}

#[test]
#[ignore = "slow"]
fn the_table_is_right_while_nodes_die() {
    let mut cluster = Cluster::start();
    until("all is well", || {
        let seen = overview(&cluster.nodes[0]);
        seen["leaders"].as_array().map(Vec::len) == Some(16) && problems(&seen).is_empty()
    });
    let (_, text) = run(&cluster.nodes[0], &["status"]);
    assert!(text.contains(": 3 nodes, 16 groups"), "{text}");
    until("each node has sent its own figures to this one", || {
        let seen = overview(&cluster.nodes[0]);
        seen["nodes"].as_array().expect("a list").iter().all(|node| {
            ["memory_bytes", "disk_bytes"]
                .iter()
                .all(|name| node["report"][name].as_u64() > Some(0))
        })
    });
    let sessions = cluster.sessions(12);
    cluster.kill(2);
    until("a death is seen and got over", || {
        let seen = overview(&cluster.nodes[0]);
        seen["verdict"] == "degraded" && problems(&seen) == ["c gives no sign of life"]
    });
    let (status, text) = run(&cluster.nodes[0], &["status"]);
    assert!(status == 1 && text.contains("c gives no sign of life"), "{text}");
    // The dead node still has these sessions.
    for session in &sessions {
        let request = Request::new("DELETE", &format!("/v1/sessions/{session}"));
        until("it is deleted", || {
            [200, 404].contains(&cluster.nodes[0].api().call(&request).status)
        });
    }
    until("each is counted", || overview(&cluster.nodes[0])["deletions_pending"] == sessions.len());
    cluster.kill(1);
    until("a lost quorum is seen", || overview(&cluster.nodes[0])["verdict"] == "unavailable");
    assert!(run(&cluster.nodes[0], &["status"]).1.contains("have no leader"));
    assert_eq!(overview(&cluster.nodes[0])["nodes"][0]["groups"], 16);
}

/// Enters a token in the page.
fn log_in(token: &str) -> String {
    format!(
        "document.getElementById('token').value = '{token}'; document.querySelector('#login button').click()"
    )
}

/// Whether an element of the page contains a text.
fn says(element: &str, words: &str) -> String {
    format!("document.getElementById('{element}').textContent.includes('{words}')")
}

#[test]
#[ignore = "needs root and Chromium"]
fn page_and_table_are_right_while_a_disk_fills_and_nodes_die() {
    let mut cluster = Cluster::stopped(3);
    let directory = Directory::new();
    let disk = SmallDisk::new(directory.path(), "mount", 512 * 1024 * 1024);
    cluster.nodes[2].set_data(disk.mount().join("data"));
    let mut cluster = cluster.started();
    let mut browser = Browser::open(&format!("{}/", left(&cluster.nodes[0], "ops-address")));
    browser.await_true("!document.getElementById('login').hidden");
    browser.value(&log_in(&left(&cluster.nodes[0], "ops-token")));
    let state = |row: usize, state: &str| {
        let cell = format!("document.querySelector('#nodes tr:nth-child({row}) td:nth-child(2)')");
        format!("{cell} !== null && {cell}.textContent === '{state}'")
    };
    (1..=3).for_each(|row| browser.await_true(&state(row, "ready")));
    browser.await_true(&says("view", "16 / 16"));
    browser.picture("1-well");

    disk.fill(4 * 1024 * 1024);
    // With a full disk it reports that as soon as it needs space.
    let full = format!("{} || {}", says("problems", "c has "), says("problems", "c is full"));
    browser.await_true(&full);
    browser.await_true(&says("verdict", "degraded"));
    browser.picture("2-disk-full");
    let (status, text) = run(&cluster.nodes[0], &["status"]);
    let is_named = ["c has ", "c is full"].iter().any(|w| text.contains(w));
    assert!(status == 1 && is_named, "{text}");
    disk.relieve();
    browser.await_true(&format!("!({full})"));

    cluster.kill(2);
    browser.await_true(&state(3, "suspect"));
    browser.await_true(&says("problems", "c gives no sign of life"));
    browser.await_true(&says("problems", "What to do: Start it"));
    // Other nodes take over its groups soon.
    browser.await_true(&says("view", "16 / 16"));
    browser.await_true(&says("verdict", "degraded"));
    browser.picture("3-node-dead");

    cluster.kill(1);
    browser.await_true(&says("verdict", "unavailable"));
    browser.await_true(&says("problems", "have no leader: their sessions take no appends"));
    browser.await_true(&says("view", "Groups without a leader"));
    browser.await_true(&state(1, "starting (raft_sync)"));
    browser.picture("4-quorum-lost");
    assert!(run(&cluster.nodes[0], &["status"]).1.contains("unavailable: 3 nodes, 16 groups"));

    cluster.restart(1);
    browser.await_true(&says("verdict", "degraded"));
    cluster.kill(0);
    browser.await_true(&says("offline", "Node a does not respond"));
    browser.await_true(&says("verdict", "unknown"));
    browser.picture("5-no-answer");
}

#[test]
#[ignore = "needs Chromium"]
fn operators_see_the_archive_with_its_backlog_and_conflicts() {
    let directory = Directory::new();
    let archive = directory.path().join("archive");
    let settings = [
        ("STARCITE_ARCHIVE_ADAPTER", "local"),
        // A packed archive keeps both sessions of an id.
        ("STARCITE_ARCHIVE_LAYOUT", "v1"),
        ("STARCITE_ARCHIVE_DIR", archive.to_str().expect("a path in UTF-8")),
        ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"),
    ];
    let said = |server: &Server, text: &str| {
        let event = json!({"type": "note", "payload": {"text": text}});
        server.api().append("twice", &event).expect(201);
    };
    let pending = |server: &Server| overview(server)["archives"][0]["pending_events"].clone();
    {
        let first = Server::start_with(&settings);
        first.api().post("/v1/sessions", &json!({"id": "twice"})).expect(201);
        said(&first, "one");
        until("it is archived", || archive.join("events").exists() && pending(&first) == 0);
        let (_, text) = run(&first, &["status"]);
        assert!(
            text.contains("archive: local, ") && text.contains("all events are archived"),
            "{text}"
        );
    }
    // Another server, with other events under the same name.
    let server = Server::start_opened(&settings);
    server.api().post("/v1/sessions", &json!({"id": "twice"})).expect(201);
    said(&server, "another");
    let refused = "starcite does not archive a session of which the archive holds other \
         events: twice; `starcite archive verify` names the objects";
    let is_only_refused = || {
        let seen = overview(&server);
        let mut found = problems(&seen);
        found.sort_unstable();
        matches!(found[..], [first, second] if first == refused && second.contains("not restored"))
    };
    until("the session is refused, and the other server's is named", is_only_refused);
    let status: Value =
        serde_json::from_str(&run(&server, &["ops", "status"]).1).expect("it prints JSON");
    assert_eq!(status["archive"]["refused"], json!(["twice"]), "{status}");

    let mut browser = Browser::open(&format!("{}/", left(&server, "ops-address")));
    browser.await_true("!document.getElementById('login').hidden");
    browser.value(&log_in(&left(&server, "ops-token")));
    let moved = directory.path().join("moved");
    fs::rename(&archive, &moved).expect("it can be moved");
    fs::write(&archive, "no directory").expect("a file can be written");
    let session = server.api().session("waits");
    server.api().append_numbered(&session, "p", 1, 3);
    browser.await_true(&says("problems", "cannot use its archive, 4 events wait: "));
    browser.await_true(&says("view", "4 events to copy"));
    browser.picture("6-archive-unavailable");
    let (status, text) = run(&server, &["status"]);
    assert!(status == 1 && text.contains("cannot use its archive"), "{text}");

    fs::remove_file(&archive).expect("it was there");
    fs::rename(&moved, &archive).expect("it can be moved");
    until("all but the refused event is copied", || pending(&server) == 1 && is_only_refused());
}

#[test]
#[ignore = "slow"]
fn a_certificate_that_expires_soon_is_reported() {
    let directory = Directory::new();
    let [certificate, key] = ["own.pem", "own.key"].map(|name| directory.path().join(name));
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("it is a name");
    params.not_after = (SystemTime::now() + Duration::from_hours(5 * 24 + 1)).into();
    let own = KeyPair::generate().expect("there are random numbers");
    let signed = params.self_signed(&own).expect("the key is its own");
    fs::write(&certificate, signed.pem()).expect("it can be written");
    fs::write(&key, own.serialize_pem()).expect("it can be written");
    let data = directory.path().join("data");
    let mut server = Server::stopped(Arc::new(directory), data);
    let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
    let (shown, key) = (text(&certificate), text(&key));
    let files = [("STARCITE_TLS_CERT", shown.as_str()), ("STARCITE_TLS_KEY", &key)];
    server.set_environment(&files);
    server.spawn();
    let words = format!("shows clients a certificate that expires in 5 days: {shown}");
    until("an operator is notified", || {
        run(&server, &["ops", "wait-ready"]).0 == 0
            && problems(&overview(&server)) == [format!("starcite {words}")]
    });
    until("the log warns", || server.log().contains(&words));
    let mut check = serve(server.data(), 4321);
    let output = check.arg("--check").envs(files).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains(&format!("warning: the server {words}")), "{text}");
}

#[test]
#[ignore = "needs Chromium"]
fn a_server_to_try_things_out_says_where_it_is_and_is_found() {
    let directory = Directory::new();
    let port = free_port().to_string();
    let here = || {
        let mut command = starcite();
        command.current_dir(directory.path()).env("PORT", &port);
        command
    };
    let mut dev = here()
        .arg("dev")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it can be started");
    let mut lines = BufReader::new(dev.stdout.take().expect("it is piped")).lines();
    let page = lines.find_map(|line| {
        let line = line.expect("the pipe can be read");
        line.trim().strip_prefix(&format!("http://127.0.0.1:{port}/#")).map(str::to_owned)
    });
    let output = here().arg("status").output().expect("it can be started");
    let token = page.expect("the page of the server");
    let mut browser = Browser::open(&format!("http://127.0.0.1:{port}/#{token}"));
    browser.await_true("document.getElementById('verdict').textContent !== ''");
    assert_eq!(browser.value("location.hash"), "#/", "the token leaves the address");
    dev.kill().and_then(|()| dev.wait()).expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains(": 1 node, 256 groups"), "{text}");
}

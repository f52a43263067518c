//! The official client for Phoenix channels, in Node.js and in a browser.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Map, Value};
use services::node_packages;

use crate::harness::browser::Browser;
use crate::harness::cluster::Cluster;
use crate::harness::server::Server;

const FOLLOW: &str = include_str!("official_client.js");

/// Ends when each session has had its events and a new session was reported, or after 5 minutes;
/// prints what it received.
const IN_NODE: &str = "
const { Socket } = require('phoenix');
const [url, count, ...sessions] = process.argv.slice(1);
const seen = follow(Socket, { transport: WebSocket }, url, sessions);
const end = () => process.stdout.write(JSON.stringify(seen), () => process.exit());
const isWhole = () =>
  seen.created.length && sessions.every((id) => Number(count) <= seen.events[id].length);
setInterval(() => isWhole() && end(), 20);
setTimeout(end, 300000);
";

fn socket(server: &Server) -> String {
    format!("ws://{}/v1/socket", server.address())
}

/// Starts the client in Node.js, until each session has had `count` events.
fn node(modules: &Path, url: &str, count: u64, sessions: &[String]) -> Child {
    Command::new("node")
        .args(["-e", &format!("{FOLLOW}{IN_NODE}"), "--", url, &count.to_string()])
        .args(sessions)
        .env("NODE_PATH", modules)
        .stdout(Stdio::piped())
        .spawn()
        .expect("there is Node")
}

/// Opens a page with the client, from another origin than the server's.
fn page(modules: &Path, url: &str, sessions: &[String]) -> Browser {
    let client = fs::read_to_string(modules.join("phoenix/priv/static/phoenix.js"));
    let client = client.expect("the package has a file for browsers");
    let sessions = Value::from(sessions.to_vec());
    let page = format!(
        "<!doctype html><meta charset=utf-8><script>{client}</script>\
         <script>{FOLLOW}\nconst seen = follow(Phoenix.Socket, {{}}, '{url}', {sessions});</script>"
    );
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let address = listener.local_addr().expect("it listens");
    // Serves the page for every request until the test ends.
    thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            let _ = stream.read(&mut [0; 4096]);
            let head = "HTTP/1.1 200 OK\r\ncontent-type: text/html\r\nconnection: close";
            let length = page.len();
            let _ = write!(stream, "{head}\r\ncontent-length: {length}\r\n\r\n{page}");
        }
    });
    Browser::open(&format!("http://{address}/"))
}

#[test]
#[ignore = "needs Chromium and Node.js"]
fn the_official_client_sees_each_event_once_whatever_happens_to_its_node() {
    const EVENTS: u64 = 40;
    let modules = node_packages(&["phoenix@1.8.20"]);
    let mut cluster = Cluster::start();
    let sessions = cluster.sessions(8);
    let url = socket(&cluster.nodes[0]);
    let mut browser = page(&modules, &url, &sessions);
    let mut node = node(&modules, &url, EVENTS, &sessions);
    let mut appended = 0;
    let mut append = |cluster: &Cluster| {
        for _ in 0..EVENTS / 5 {
            appended += 1;
            cluster.append(&sessions, appended);
        }
    };
    append(&cluster);
    // A node that leads some of the sessions crashes.
    cluster.kill(1);
    append(&cluster);
    cluster.restart(1);
    // The clients' node is stopped.
    cluster.stop(0);
    append(&cluster);
    cluster.restart(0);
    // It crashes.
    cluster.kill(0);
    append(&cluster);
    cluster.restart(0);
    append(&cluster);

    // Clients are notified of each new session once, whichever node created it.
    let mut made = Vec::new();
    let heard = |browser: &mut Browser| browser.value("0 < seen.created.length") == true;
    while node.try_wait().expect("a child can be asked").is_none() || !heard(&mut browser) {
        assert!(made.len() < 600, "no client is notified of new sessions");
        made.extend(cluster.sessions(1));
        thread::sleep(Duration::from_millis(100));
    }
    browser.await_true(&format!(
        "Object.values(seen.events).every((seqs) => {EVENTS} <= seqs.length)"
    ));
    let output = node.wait_with_output().expect("it ends");
    let in_node = serde_json::from_slice(&output.stdout).expect("it prints JSON");
    let whole: Vec<u64> = (1..=EVENTS).collect();
    let whole: Map<String, Value> =
        sessions.iter().map(|id| (id.clone(), whole.clone().into())).collect();
    for seen in [in_node, browser.value("seen")] {
        assert_eq!(seen["events"], Value::Object(whole.clone()));
        // Those of different groups arrive in any order.
        let created = seen["created"].as_array().expect("a list");
        let times = |id: &String| created.iter().filter(|heard| *heard == id).count();
        assert_eq!(made.iter().map(times).sum::<usize>(), created.len(), "{seen}");
        assert!(made.iter().all(|id| times(id) <= 1), "{seen}");
    }
}

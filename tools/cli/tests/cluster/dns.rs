//! Clusters that are configured with one DNS name for the addresses of all nodes. The nodes resolve
//! it with a private hosts file.

use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};

use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::server::{free_port, starcite};
use crate::harness::session::{Api, numbered};
use crate::harness::wait::until;

/// Gives a program its own hosts file.
const WITH_HOSTS: &str = r#"mount --bind "$0" /etc/hosts && exec "$@""#;

struct Nodes {
    directory: Directory,
    port: u16,
    running: Vec<(u8, Child)>,
}

impl Nodes {
    /// No nodes yet; `None` if the machine does not allow a private hosts file.
    fn new() -> Option<Nodes> {
        let directory = Directory::new();
        let nodes = Nodes { directory, port: free_port(), running: Vec::new() };
        nodes.list(&[]);
        let output = nodes.within("true").output().expect("there is unshare");
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr).into_owned();
            let _ = writeln!(std::io::stderr(), "skipped: a file of hosts of its own: {why}");
            return None;
        }
        Some(nodes)
    }

    fn hosts(&self) -> PathBuf {
        self.directory.path().join("hosts")
    }

    /// Lists these nodes under the name.
    fn list(&self, nodes: &[u8]) {
        let lines = nodes.iter().map(|node| format!("{} nodes.test\n", address(*node)));
        // Written in place: the mount refers to the file, not to its name.
        fs::write(self.hosts(), lines.collect::<String>()).expect("a file can be written");
    }

    fn within(&self, program: &str) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--map-root-user", "sh", "-c", WITH_HOSTS]).arg(self.hosts());
        command.arg(program);
        command
    }

    fn start(&mut self, node: u8) {
        let binary = starcite().get_program().to_owned();
        let mut command = self.within(binary.to_str().expect("a path in UTF-8"));
        let place = self.directory.path().join(node.to_string());
        let log = fs::File::options().create(true).append(true).open(place.with_extension("log"));
        command.arg("serve").env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("DNS_CLUSTER_QUERY", "nodes.test").env("DNS_POLL_INTERVAL_MS", "100");
        command.env("SECRET_KEY_BASE", "what only these nodes know");
        command.env("STARCITE_AUTH_MODE", "none").env("STARCITE_BIND", address(node).to_string());
        command.env("PORT", self.port.to_string()).env("STARCITE_DATA_DIR", place);
        command.env("STARCITE_PEER_PORT", (self.port + 10_000).to_string());
        command.env("STARCITE_NUM_GROUPS", "8").env("STARCITE_CORES", "1");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.expect("a log"));
        self.running.push((node, command.spawn().expect("the binary can be started")));
    }

    fn kill(&mut self, node: u8) {
        let place = self.running.iter().position(|(running, _)| *running == node);
        let (_, mut child) = self.running.remove(place.expect("it runs"));
        let _ = child.kill();
        let _ = child.wait();
    }

    fn api(&self, node: u8) -> Api {
        Api::new(SocketAddr::new(address(node), self.port))
    }

    fn is_ready(&self, node: u8) -> bool {
        let answer = self.api(node).try_call(&Request::get("/health/ready"));
        answer.is_ok_and(|answer| answer.status == 200)
    }

    fn await_ready(&self) {
        for (node, _) in &self.running {
            until("a node is ready", || self.is_ready(*node));
        }
    }

    /// The status that a node reports to its operator.
    fn status(&self, node: u8) -> Value {
        let place = self.directory.path().join(node.to_string());
        let output = starcite().args(["ops", "status", "--data-dir"]).arg(place).output();
        serde_json::from_slice(&output.expect("the binary runs").stdout).expect("JSON")
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for (node, child) in &mut self.running {
            let _ = child.kill();
            let _ = child.wait();
            if thread::panicking() {
                let log = self.directory.path().join(format!("{node}.log"));
                println!("{node}: {}", fs::read_to_string(log).unwrap_or_default());
            }
        }
    }
}

fn address(node: u8) -> IpAddr {
    IpAddr::from([127, 0, 9, node])
}

#[test]
fn a_name_alone_founds_one_cluster_and_never_decides_who_votes() {
    let Some(mut nodes) = Nodes::new() else { return };
    nodes.list(&[1, 2]);
    (1..=3).for_each(|node| nodes.start(node));
    thread::sleep(Duration::from_secs(2));
    assert!((1..=3).all(|node| !nodes.is_ready(node)), "two nodes cannot hold three copies");
    nodes.list(&[1, 2, 3]);
    nodes.await_ready();
    let api = nodes.api(1);
    api.post("/v1/sessions", &json!({"id": "found"})).expect(201);
    api.append("found", &numbered("p", 1)).expect(201);
    let write = json!(["starcite@127.0.9.1", "starcite@127.0.9.2", "starcite@127.0.9.3"]);
    // A changed answer changes the known nodes, not the voters: neither at once nor after a
    // restart.
    nodes.list(&[2, 3, 4]);
    nodes.start(4);
    nodes.kill(2);
    nodes.start(2);
    nodes.await_ready();
    for node in 1..=4 {
        let status = nodes.status(node);
        assert_eq!(status["write_nodes"], write, "{node}");
        assert_eq!(status["local_write_node"], json!(node != 4), "{node}");
        let events = nodes.api(node).events("found");
        assert_eq!(events.len(), 1, "{node} belongs to the same cluster");
    }
}

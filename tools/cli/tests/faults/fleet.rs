//! The cluster under test: its nodes run in network namespaces, which the switch connects.

use std::fs;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::ids::{GroupId, Placement};
use serde_json::Value;

use crate::client::{CallResult, Client};
use crate::ground::size;
use crate::harness::TIMEOUT;
use crate::harness::cluster::{Cluster, GROUPS, default_leader};
use crate::harness::confined::BINARY;
use crate::harness::directory::Directory;
use crate::harness::server::Server;
use crate::harness::wait::{holds_within, until};
use crate::switch::{NODES, Switch, address};

/// The nodes' port for clients.
const PORT: u16 = 4000;
/// The nodes' port for peers.
const PEER_PORT: u16 = 4100;
/// The names of the nodes.
pub(crate) const NAMES: [&str; NODES] = ["a", "b", "c"];
/// The number of shards of each node.
pub(crate) const SHARDS: u32 = 2;
/// Small stores make a node write chunks and checkpoints all the time.
const STORES: [&str; NODES] = ["64MB", "1MB", "2GB"];

/// A cluster on three hosts. Nodes from the fourth on share the hosts of the first three, at the
/// next ports. The test's thread is in the clients' network.
#[derive(Debug)]
pub(crate) struct Fleet {
    cluster: Cluster,
    pub(crate) switch: Switch,
}

/// Drills only read the cluster. They start its nodes through the fleet, which knows their hosts.
impl Deref for Fleet {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Fleet {
    /// Creates the nodes without starting them. With `per_zone`, each host is a zone of that many
    /// nodes.
    pub(crate) fn new(switch: Switch, per_zone: Option<usize>) -> Fleet {
        // Nodes with separate disks affect each other differently from those that share one.
        let directory = Arc::new(match size("DRILL_MEMORY", 0) {
            0 => Directory::new(),
            _ => Directory::below(Path::new("/dev/shm")),
        });
        let places = 0..NODES * per_zone.unwrap_or(1);
        let names: Vec<String> = places.clone().map(name).collect();
        let member = |place: usize| {
            let folder = directory.path().join(&names[place]);
            fs::create_dir(&folder).expect("a directory can be made");
            let data = folder.join("data");
            let mut node = Server::at(client_address(place), Arc::clone(&directory), data);
            node.binary = binary_or_current(None);
            node.unset("STARCITE_BIND");
            node.add_environment(&[
                ("STARCITE_CORES", "1"),
                ("STARCITE_SHARDS", &SHARDS.to_string()),
                ("STARCITE_EVENT_STORE_MAX_SIZE", STORES[place % NODES]),
            ]);
            if per_zone.is_some() {
                node.add_environment(&[
                    ("STARCITE_ZONE", NAMES[place % NODES]),
                    ("STARCITE_WRITE_NODE_IDS", &names.join(",")),
                ]);
            }
            (name(place), listener(place, PEER_PORT), node)
        };
        Fleet { cluster: Cluster::of(places.map(member).collect()), switch }
    }

    /// Sets a node's binary for its next start; `None` for the current one.
    pub(crate) fn install(&mut self, node: usize, binary: Option<&Path>) {
        self.cluster.nodes[node].binary = binary_or_current(binary);
    }

    /// Adds variables to a node's next start.
    pub(crate) fn configure(&mut self, node: usize, variables: &[(&str, &str)]) {
        self.cluster.nodes[node].add_environment(variables);
    }

    /// Lets the first node found the cluster alone, so that the others join it at their start. All
    /// of them also know a router that never starts.
    pub(crate) fn found_alone_and_add_router(&mut self) {
        let entry = |place| format!("{}@{}", name(place), listener(place, PEER_PORT));
        self.configure(0, &[("CLUSTER_NODES", &entry(0))]);
        self.spawn(0);
        self.await_ready();
        self.stop(0);

        let entries: Vec<String> = (0..=NODES).map(entry).collect();
        let (nodes, data_nodes) = (entries.join(","), NAMES.join(","));
        for node in 0..NODES {
            self.configure(
                node,
                &[("CLUSTER_NODES", &nodes), ("STARCITE_WRITE_NODE_IDS", &data_nodes)],
            );
        }
    }

    /// The directory of an archive for all nodes. It is deleted with theirs.
    pub(crate) fn archive(&self) -> PathBuf {
        self.nodes[0].directory().join("archive")
    }

    /// Gives a node that archive at its next start, without naming a layout.
    pub(crate) fn add_archive(&mut self, node: usize) {
        let archive = self.archive().display().to_string();
        let settings = [
            ("STARCITE_ARCHIVE_ADAPTER", "local"),
            ("STARCITE_ARCHIVE_DIR", &archive),
            ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "200"),
        ];
        self.configure(node, &settings);
    }

    /// Starts all nodes and waits until all are ready.
    pub(crate) fn start(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.spawn(node));
        self.await_ready();
    }

    /// Starts a node without waiting.
    pub(crate) fn spawn(&mut self, node: usize) {
        let host = self.switch.host(node % NODES);
        host.inside(|| self.cluster.spawn(node)).expect("a network can be entered");
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.cluster.kill(node);
    }

    /// Stops a node, which must end with status 0.
    pub(crate) fn stop(&mut self, node: usize) {
        self.cluster.stop(node);
    }

    /// The number of groups that a node leads.
    pub(crate) fn led(&self, node: usize) -> u64 {
        self.sum(node, "starcite_groups_led")
    }

    /// Whether each node leads as many groups as it does by default.
    pub(crate) fn is_balanced(&self) -> bool {
        let count = |node: usize| {
            (0..GROUPS).filter(|group| default_leader(GroupId(*group)) == node).count()
        };
        (0..NODES).all(|node| self.led(node) == count(node) as u64)
    }

    /// Gives a group to its default leader. Unlike the balance, an operator's order holds even if a
    /// node is short of CPU.
    pub(crate) fn pin_leader(&self, group: GroupId) {
        let (node, number) = (default_leader(group), group.0.to_string());
        let mut said = (false, String::new());
        holds_within(TIMEOUT, || {
            said = self.run(node, &["ops", "transfer", &number, NAMES[node]]);
            said.0
        });
        assert!(said.0, "{}\n{}", said.1, self.describe_leaders());
    }

    /// The leader of each group, its default leader, and the first node's `status`.
    pub(crate) fn describe_leaders(&self) -> String {
        let (_, overview) = self.run(0, &["status", "--json"]);
        let overview: Value = serde_json::from_str(&overview).unwrap_or_default();
        let defaults: Value =
            (0..GROUPS).map(|group| NAMES[default_leader(GroupId(group))]).collect();
        let (_, status) = self.run(0, &["status"]);
        format!("leaders:  {}\ndefaults: {defaults}\n{status}", overview["leaders"])
    }

    /// Runs a command on a node's host and data directory; returns whether it succeeded, and its
    /// output.
    pub(crate) fn run(&self, node: usize, words: &[&str]) -> (bool, String) {
        let (mut command, host) = (self.nodes[node].command(), self.switch.host(node % NODES));
        let output = host.inside(|| command.args(words).output()).expect("a network is entered");
        let output = output.expect("the binary can be started");
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&text).trim_end().to_owned())
    }

    /// Drains a node, as the runbook does.
    pub(crate) fn drain(&self, node: usize) {
        until("it takes the order to drain", || self.run(node, &["ops", "drain"]).0);
        self.says(node, &["ops", "wait-drained", &TIMEOUT.as_millis().to_string()]);
    }

    /// Returns a node to service that has just been started, and waits until it is ready.
    pub(crate) fn return_to_service(&self, node: usize) {
        self.undrain(node);
        self.says(node, &["ops", "wait-ready", &TIMEOUT.as_millis().to_string()]);
    }

    /// Ends the drain of a node, which may still be starting.
    pub(crate) fn undrain(&self, node: usize) {
        until("it takes the order to serve", || self.run(node, &["ops", "undrain"]).0);
    }

    /// Runs a command that must succeed.
    pub(crate) fn says(&self, node: usize, words: &[&str]) -> String {
        let (succeeded, text) = self.run(node, words);
        assert!(succeeded, "{words:?} at {}: {text}", name(node));
        text
    }
}

/// A node's address for clients.
pub(crate) fn client_address(node: usize) -> SocketAddr {
    listener(node, PORT)
}

/// The group of a session before any doubling.
pub(crate) fn group_of(session: &str) -> GroupId {
    Placement::new(GROUPS, SHARDS).founding_group(session)
}

/// The body of a successful GET request.
pub(crate) fn get(node: usize, target: &str) -> Option<Vec<u8>> {
    match Client::new().get(client_address(node), target) {
        CallResult::Answer(answer) if answer.status == 200 => Some(answer.body),
        CallResult::Answer(_) | CallResult::NotSent | CallResult::Lost => None,
    }
}

/// The current binary is that of this build, unless `DRILL_BINARY` names another, such as that of a
/// package.
pub(crate) fn binary_or_current(binary: Option<&Path>) -> PathBuf {
    let current = || std::env::var_os("DRILL_BINARY").unwrap_or(BINARY.into()).into();
    binary.map_or_else(current, Path::to_owned)
}

fn name(place: usize) -> String {
    NAMES[place % NODES].repeat(1 + place / NODES)
}

fn listener(place: usize, first_port: u16) -> SocketAddr {
    let port = first_port + u16::try_from(place / NODES).expect("nodes are few");
    SocketAddr::from((address(place % NODES), port))
}

//! The cluster under test: three nodes connected by the switch.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, thread};

use model::cluster::{NameTag, name_tag, replicas};
use model::ids::GroupId;

use crate::client::{CallResult, Client};
use crate::ground::{size, until};
use crate::node::{GROUPS, NAMES, Node};
use crate::switch::{NODES, Switch};

/// Three nodes, some of which may be down. Its thread is in the clients' network.
#[derive(Debug)]
pub(crate) struct Fleet {
    pub(crate) nodes: Vec<Node>,
    pub(crate) switch: Switch,
    directory: PathBuf,
}

impl Fleet {
    /// Creates the nodes without starting them.
    pub(crate) fn new(switch: Switch, per_zone: Option<usize>) -> Fleet {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("faults-{}-{count}", std::process::id());
        // Nodes with separate disks affect each other differently from those that share one.
        let is_in_memory = 0 < size("DRILL_MEMORY", 0);
        let place = if is_in_memory { "/dev/shm" } else { env!("CARGO_TARGET_TMPDIR") };
        let directory = Path::new(place).join(name);
        let nodes = (0..NODES * per_zone.unwrap_or(1))
            .map(|place| Node::new(place, per_zone, &directory))
            .collect();
        Fleet { nodes, switch, directory }
    }

    /// Starts all nodes and waits until all are ready.
    pub(crate) fn start(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.spawn(node));
        self.await_ready();
    }

    /// Starts a node without waiting.
    pub(crate) fn spawn(&mut self, node: usize) {
        self.nodes[node].spawn(self.switch.host(node % NODES));
    }

    /// Waits until every running node is ready.
    pub(crate) fn await_ready(&mut self) {
        for node in 0..self.nodes.len() {
            until("a node is ready", || {
                !self.nodes[node].is_up() || get(node, "/health/ready").is_some()
            });
        }
    }

    /// The number of groups that a node leads.
    pub(crate) fn led(&self, node: usize) -> u64 {
        let mut metrics = None;
        until("a node tells its metrics", || {
            metrics = get(node, "/metrics");
            metrics.is_some()
        });
        let text = String::from_utf8(metrics.expect("it has answered")).expect("metrics are text");
        let series = text.lines().filter(|line| line.starts_with("starcite_groups_led{"));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
    }

    /// Waits until every group is led by its default leader.
    pub(crate) fn await_order(&self) {
        let count =
            |node: usize| (0..GROUPS).filter(|group| leader(GroupId(*group)) == node).count();
        let is_orderly = |node: usize| self.led(node) == count(node) as u64;
        until("each leads what it should", || (0..NODES).all(is_orderly));
    }

    /// Runs a command in a node's data directory; returns whether it succeeded, and its output.
    pub(crate) fn run(&self, node: usize, words: &[&str]) -> (bool, String) {
        self.nodes[node].run(self.switch.host(node % NODES), words)
    }

    /// Drains a node, as the runbook does.
    pub(crate) fn drain(&self, node: usize) {
        until("it takes the order to drain", || self.run(node, &["ops", "drain"]).0);
        self.says(node, &["ops", "wait-drained", "60000"]);
    }

    /// Returns a node to service that has just been started.
    pub(crate) fn undrain(&self, node: usize) {
        until("it takes the order to serve", || self.run(node, &["ops", "undrain"]).0);
    }

    /// Runs a command that must succeed.
    pub(crate) fn says(&self, node: usize, words: &[&str]) -> String {
        let (succeeded, text) = self.run(node, words);
        assert!(succeeded, "{words:?} at {}: {text}", self.nodes[node].name());
        text
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        let panicking = thread::panicking();
        for node in &mut self.nodes {
            node.kill();
            let log = node.log();
            if panicking {
                let tail: Vec<&str> = log.lines().rev().take(30).collect();
                tail.iter().rev().for_each(|line| println!("{}: {line}", node.name()));
            } else {
                assert!(!log.contains("panicked at"), "a node panicked:\n{log}");
            }
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// The default leader of a group.
pub(crate) fn leader(group: GroupId) -> usize {
    let names: Vec<NameTag> = NAMES.iter().map(|name| name_tag(name)).collect();
    let first = replicas(group, &names, 1);
    names.iter().position(|name| first == [*name]).expect("it is one of them")
}

/// The body of a successful GET request.
pub(crate) fn get(node: usize, target: &str) -> Option<Vec<u8>> {
    match Client::new().get(Node::address(node), target) {
        CallResult::Answer(answer) if answer.status == 200 => Some(answer.body),
        CallResult::Answer(_) | CallResult::NotSent | CallResult::Lost => None,
    }
}

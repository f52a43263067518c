//! One node: the shipped binary in a network namespace.

use std::fs::{self, File, OpenOptions};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use services::Namespace;

use crate::ground::{TIMEOUT, rest};
use crate::switch::{NODES, address};

/// The nodes' port for clients.
const PORT: u16 = 4000;
/// The nodes' port for peers.
const PEER_PORT: u16 = 4100;
/// The names of the nodes.
pub(crate) const NAMES: [&str; NODES] = ["a", "b", "c"];
/// The number of Raft groups, and of the shards of each node.
pub(crate) const GROUPS: u32 = 16;
pub(crate) const SHARDS: u32 = 2;
const SECRET: &str = "what only these nodes know";
/// Small stores make a node write chunks and checkpoints all the time.
const STORES: [&str; NODES] = ["64MB", "1MB", "2GB"];

/// A node, which may be down.
#[derive(Debug)]
pub(crate) struct Node {
    /// Nodes from the fourth on share the hosts of the first three, at the next ports.
    place: usize,
    /// The nodes of each host, if each host is a zone.
    per_zone: Option<usize>,
    /// The binary for the next start.
    binary: PathBuf,
    directory: PathBuf,
    child: Option<Child>,
}

impl Node {
    /// Creates a node without starting it.
    pub(crate) fn new(place: usize, per_zone: Option<usize>, directory: &Path) -> Node {
        let directory = directory.join(name(place));
        fs::create_dir_all(&directory).expect("a directory can be made");
        Node { place, per_zone, binary: current_binary(), directory, child: None }
    }

    /// Sets the binary for the next start; by default the current one.
    pub(crate) fn install(&mut self, binary: Option<&Path>) {
        self.binary = binary.map_or_else(current_binary, Path::to_owned);
    }

    /// The node's address for clients.
    pub(crate) fn address(place: usize) -> SocketAddr {
        listener(place, PORT)
    }

    pub(crate) fn name(&self) -> String {
        name(self.place)
    }

    /// The node's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// The output of all its processes so far.
    pub(crate) fn log(&self) -> String {
        let bytes = fs::read(self.directory.join("log")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The process id.
    pub(crate) fn pid(&self) -> u32 {
        self.child.as_ref().expect("it runs").id()
    }

    /// A command with this node's environment.
    fn command(&self) -> Command {
        let entry = |place| format!("{}@{}", name(place), listener(place, PEER_PORT));
        let places = 0..NODES * self.per_zone.unwrap_or(1);
        let list: Vec<String> = places.clone().map(entry).collect();
        let mut command = Command::new(&self.binary);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("RUST_BACKTRACE", "1").env("STARCITE_DATA_DIR", self.data());
        command
            .env("STARCITE_AUTH_MODE", "none")
            .env("PORT", Node::address(self.place).port().to_string());
        command.env("STARCITE_CORES", "1").env("STARCITE_SHARDS", SHARDS.to_string());
        command.env("STARCITE_NUM_GROUPS", GROUPS.to_string()).env("NODE_NAME", self.name());
        command.env("CLUSTER_NODES", list.join(",")).env("SECRET_KEY_BASE", SECRET);
        command.env("STARCITE_EVENT_STORE_MAX_SIZE", STORES[self.place % NODES]);
        if self.per_zone.is_some() {
            command.env("STARCITE_ZONE", NAMES[self.place % NODES]);
            command.env("STARCITE_WRITE_NODE_IDS", places.map(name).collect::<Vec<_>>().join(","));
        }
        command.stdin(Stdio::null());
        command
    }

    /// Starts the node without waiting.
    pub(crate) fn spawn(&mut self, host: &Namespace) {
        assert!(self.child.is_none(), "it runs already");
        let mut options = OpenOptions::new();
        let log = options.create(true).append(true).open(self.directory.join("log"));
        let log = log.expect("a log can be written");
        let mut command = self.command();
        command.arg("serve").stdout(copy(&log)).stderr(copy(&log));
        let child = host.inside(|| command.spawn()).expect("a network can be entered");
        self.child = Some(child.expect("the binary can be started"));
    }

    /// Kills the node with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Stops the node and waits until it has ended.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("it runs");
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).expect("a pid");
        kill_process(pid, Signal::TERM).expect("a child can be signalled");
        let start = Instant::now();
        loop {
            if let Some(status) = child.try_wait().expect("a child can be asked") {
                return status;
            }
            assert!(start.elapsed() < TIMEOUT, "it does not stop:\n{}", self.log());
            rest(10);
        }
    }

    /// Runs a command in its data directory; returns whether it succeeded, and its output.
    pub(crate) fn run(&self, host: &Namespace, words: &[&str]) -> (bool, String) {
        let mut command = self.command();
        let output = host.inside(|| command.args(words).output()).expect("a network is entered");
        let output = output.expect("the binary can be started");
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&text).trim_end().to_owned())
    }

    /// Whether the node is running. Panics if it has ended unexpectedly.
    pub(crate) fn is_up(&mut self) -> bool {
        let Some(child) = &mut self.child else { return false };
        if let Some(status) = child.try_wait().expect("a child can be asked") {
            panic!("node {} ended with {status}:\n{}", self.name(), self.log());
        }
        true
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The binary of this build, unless `DRILL_BINARY` names another, such as that of a package.
fn current_binary() -> PathBuf {
    std::env::var_os("DRILL_BINARY").unwrap_or(env!("CARGO_BIN_EXE_starcite").into()).into()
}

fn name(place: usize) -> String {
    NAMES[place % NODES].repeat(1 + place / NODES)
}

fn listener(place: usize, first_port: u16) -> SocketAddr {
    let port = first_port + u16::try_from(place / NODES).expect("nodes are few");
    SocketAddr::new(IpAddr::V4(address(place % NODES)), port)
}

fn copy(file: &File) -> Stdio {
    Stdio::from(file.try_clone().expect("a file can be shared"))
}

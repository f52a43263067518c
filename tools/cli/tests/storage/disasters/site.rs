//! Three nodes with TLS, tokens and an archive, and what an operator keeps beside them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use rustix::process::Signal;
use serde_json::Value;

use super::access::{TenantsApi, Tokens, tunnel};
use super::chats::{Chats, Client};
use crate::harness::archive::{CRAMPED, borrowed};
use crate::harness::authority::Authority;
use crate::harness::cluster::{Cluster, NAMES};
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::metric;
use crate::harness::server::Server;
use crate::harness::wait::until;

pub(super) const NODES: usize = 3;
/// The node that the page singles out. It is not the one that creates a cluster.
pub(super) const AFFECTED: usize = 1;

const DISK_MAX_SIZE: &str = "STARCITE_DISK_MAX_SIZE";
const ARCHIVE_DIR: &str = "STARCITE_ARCHIVE_DIR";

pub(super) struct Site {
    cluster: Cluster,
    authority: Authority,
    tokens: Tokens,
    /// The page's `/mnt`.
    mounts: Directory,
    /// The binary that a downgrade installs.
    pub(super) release: Option<PathBuf>,
}

impl Site {
    /// A site whose archive is a directory.
    pub(super) fn new() -> Site {
        Site::with_store(None)
    }

    /// Starts nodes that evict all they can. `store` has the settings of another kind of archive.
    pub(super) fn with_store(store: Option<&[(&str, &str)]>) -> Site {
        let (mut cluster, mounts) = (Cluster::stopped(NODES), Directory::for_server());
        let archive = mounts.path().join("archive");
        fs::create_dir(mounts.path().join("volume")).expect("a directory can be created");
        symlink("volume", &archive).expect("a link can be created");
        let (authority, issuer) = (Authority::new("ours"), Issuer::start());
        let [certificate, key, trusted] = authority.issue("127.0.0.1");
        for (node, name) in cluster.nodes.iter_mut().zip(NAMES) {
            authority.equip(node, name);
            node.set_ops_port(tunnel(node.address(), &trusted));
            node.add_environment(&borrowed(&issuer.environment()));
            node.add_environment(&CRAMPED);
            node.add_environment(&[
                ("STARCITE_TLS_CERT", certificate.to_str().expect("the path is text")),
                ("STARCITE_TLS_KEY", key.to_str().expect("the path is text")),
                ("STARCITE_CORES", "1"),
                ("STARCITE_SHARDS", "1"),
            ]);
            node.add_environment(store.unwrap_or(&[
                ("STARCITE_ARCHIVE_ADAPTER", "local"),
                ("STARCITE_ARCHIVE_LAYOUT", "packed"),
                (ARCHIVE_DIR, archive.to_str().expect("the path is text")),
            ]));
        }
        let mut cluster = cluster.started();
        // The log alone exceeds the small bound, so such a node is never healthy.
        for node in &mut cluster.nodes {
            node.replace_environment(DISK_MAX_SIZE, "10GB");
        }
        Site { cluster, authority, tokens: Tokens::new(&issuer), mounts, release: None }
    }

    pub(super) fn node(&self, node: usize) -> &Server {
        &self.cluster.nodes[node]
    }

    pub(super) fn mounts(&self) -> &Path {
        self.mounts.path()
    }

    pub(super) fn client(&self) -> Client {
        self.client_of(AFFECTED)
    }

    pub(super) fn client_of(&self, node: usize) -> Client {
        Client(TenantsApi(self.node(node).ops_api(), self.tokens.clone()))
    }

    /// Starts a node, and returns when `systemctl` would: as soon as health checks get a response.
    pub(super) fn start(&mut self, node: usize) {
        self.cluster.spawn(node);
        let server = self.node(node);
        until("the node responds", || {
            assert!(!server.has_ended(), "the node has ended");
            server.ops_api().try_call(&Request::get("/health/live")).is_ok()
        });
    }

    /// Stops a node, if it runs.
    pub(super) fn stop(&mut self, node: usize) {
        if self.cluster.up[node] {
            self.cluster.stop(node);
        }
    }

    pub(super) fn kill(&mut self, node: usize) {
        self.cluster.kill(node);
    }

    /// Destroys nodes with their disks.
    pub(super) fn lose(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.node(*node).signal(Signal::KILL));
        for node in nodes {
            self.kill(*node);
            fs::remove_dir_all(self.node(*node).data()).expect("its data can be removed");
            fs::create_dir(self.node(*node).data()).expect("the package creates the directory");
        }
    }

    pub(super) fn change_archive(&mut self, node: usize, name: &str) {
        let archive = self.mounts().join(name).display().to_string();
        self.cluster.nodes[node].replace_environment(ARCHIVE_DIR, &archive);
    }

    pub(super) fn downgrade(&mut self, node: usize) {
        self.cluster.nodes[node].binary = self.release.clone().expect("the test has the release");
    }

    /// Makes each request to the first archive fail, or succeed again.
    pub(super) fn set_archive_reachable(&self, is_reachable: bool) {
        let next = self.mounts().join("next");
        fs::write(self.mounts().join("file"), "").expect("a file can be written");
        symlink(if is_reachable { "volume" } else { "file" }, &next).expect("a link");
        fs::rename(next, self.mounts().join("archive")).expect("a link can be replaced");
    }

    /// Copies the archive as of one moment, as a snapshot of its volume does.
    pub(super) fn copy_archive(&self) {
        self.cluster.nodes.iter().for_each(|node| node.signal(Signal::STOP));
        // A thread may complete its current system call after the signal.
        until("the archive is copied", || {
            let _ = fs::remove_dir_all(self.mounts().join("archive-copy"));
            let mut copy = Command::new("cp");
            copy.args(["-a", "volume", "archive-copy"]).current_dir(self.mounts());
            copy.status().expect("there is cp").success()
        });
        self.cluster.nodes.iter().for_each(|node| node.signal(Signal::CONT));
    }

    pub(super) fn back_up(&self) {
        let backup = self.mounts().join("backups/monday");
        self.says(&["backup", backup.to_str().expect("the path is text")]);
    }

    /// Runs a client's command, and keeps its output beside the backups.
    pub(super) fn save_list(&self, words: &[&str], file: &str) {
        let url = format!("https://{}", self.node(AFFECTED).address());
        let lines = self.says(&[words, &["--url", &url]].concat());
        fs::write(self.mounts().join("backups").join(file), lines).expect("it can be written");
    }

    /// Waits until every node has evicted this many bytes of events since its start, and among them
    /// a session's first events.
    pub(super) fn await_evicted(&self, id: &str, bytes: usize) {
        for node in &self.cluster.nodes {
            until("events leave the disk", || {
                bytes as f64 <= metric(&node.ops_api(), "starcite_archive_evicted_bytes_total")
            });
            node.await_durable_eviction(id);
        }
    }

    /// Waits until the configured archive has these sessions with their titles and events.
    pub(super) fn await_archived(&self, chats: &Chats) {
        for (id, chat) in chats {
            until(&format!("the archive has the events of {id}"), || {
                self.json_lines(&["archive", "cat", id]) == chat.events
            });
        }
        until("the archive has all titles", || {
            let rows = self.json_lines(&["archive", "ls"]);
            chats.iter().all(|(id, chat)| {
                rows.iter().any(|row| row["id"] == **id && row["title"] == chat.row["title"])
            })
        });
    }

    /// Waits until the configured archive has lost a deleted session.
    pub(super) fn await_unarchived(&self, id: &str) {
        until(&format!("the archive learns that {id} is deleted"), || {
            let listed = self.json_lines(&["archive", "ls"]);
            !listed.is_empty() && listed.iter().all(|row| row["id"] != id)
        });
    }

    pub(super) fn await_healthy(&self) {
        let mut before = String::new();
        until("the cluster is healthy", || {
            let status = self.run(&["status"]);
            let text = String::from_utf8_lossy(&status.stdout);
            let verdict = text.split("\n\n").last().unwrap_or_default();
            if verdict != before {
                println!("{verdict}");
                verdict.clone_into(&mut before);
            }
            status.status.success()
        });
    }

    fn json_lines(&self, words: &[&str]) -> Vec<Value> {
        let output = self.run(words).stdout;
        let lines = serde_json::Deserializer::from_slice(&output).into_iter();
        lines.map(|line| line.expect("the command prints JSON")).collect()
    }

    /// Repeats a command until it succeeds: a group may be without a leader for a moment.
    fn says(&self, words: &[&str]) -> Vec<u8> {
        let mut printed = None;
        until(&format!("{words:?}"), || {
            let output = self.run(words);
            print!("{}", String::from_utf8_lossy(&output.stderr));
            printed = output.status.success().then_some(output.stdout);
            printed.is_some()
        });
        printed.expect("it has succeeded")
    }

    fn run(&self, words: &[&str]) -> Output {
        let mut command = self.node(AFFECTED).command();
        command.env("SSL_CERT_FILE", self.authority.file("ca.pem"));
        command.env("STARCITE_TOKEN", self.tokens.of(&words.concat()));
        command.args(words).output().expect("the binary can be started")
    }
}

//! What `status` and `doctor` say while disks are full.

use std::fs::File;
use std::sync::LazyLock;

use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use serde_json::{Value, json};

use super::{overview, problems};
use crate::harness::cluster::Cluster;
use crate::harness::directory::Directory;
use crate::harness::disk::SmallDisk;
use crate::harness::http::Request;
use crate::harness::operator::{left, metric, ready, run};
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::wait::until;

const MEBIBYTE: u64 = 1024 * 1024;
const ROUND_APPENDS: u32 = 8;
/// These rounds fill the two segments that a log has allocated.
const FILLING_ROUNDS: u32 = 36;
const NO_MAJORITY: &str = "groups have no majority with disk space";

/// Puts a stopped server on a disk of its own. The directory holds the disk's image.
fn give_disk(server: &mut Server) -> (SmallDisk, Directory) {
    let directory = Directory::new();
    let disk = SmallDisk::new(directory.path(), "mount", 256 * MEBIBYTE);
    server.set_data(disk.mount().join("data"));
    server.add_environment(&[("STARCITE_SHARDS", "1")]);
    (disk, directory)
}

/// Appends an event that no flush can compress. Returns the status.
fn append(server: &Server, session: &str) -> u16 {
    static EVENT: LazyLock<Value> =
        LazyLock::new(|| json!({"type": "t", "payload": {"fill": noise(1, 500_000)}}));
    server.api().append(session, &EVENT).status
}

/// Appends until the overview fulfils a condition, since a node notices a full disk when it writes.
fn append_until(server: &Server, session: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let mut seen = Value::Null;
    let mut round = || {
        for _ in 0..ROUND_APPENDS {
            append(server, session);
        }
        seen = overview(server);
        holds(&seen)
    };
    // The first rounds have no time limit.
    if !(0..FILLING_ROUNDS).any(|_| round()) {
        until("the disk is reported", round);
    }
    seen
}

fn says(overview: &Value, words: &str) -> bool {
    problems(overview).iter().any(|problem| problem.contains(words))
}

#[test]
#[ignore = "needs root"]
fn a_full_single_node_is_unavailable_and_names_its_backups() {
    let mut server = Server::unstarted();
    let (disk, _image) = give_disk(&mut server);
    server.run();
    let session = server.api().session("chat");
    until("the backup has its own log", || (0..8).all(|_| append(&server, &session) == 201));
    let backups = server.data().join("backups");
    let back_up = || run(&server, &["backup", "--keep", "2", backups.to_str().unwrap()]);
    assert_eq!(back_up().0, 0);
    disk.fill_completely();

    let seen = append_until(&server, &session, |seen| {
        says(seen, "moving its `backups`") && says(seen, NO_MAJORITY)
    });
    assert_eq!(seen["verdict"], "unavailable");
    assert_eq!(seen["nodes"][0]["state"], "full");
    assert!(says(&seen, "starcite is full: its disk has "), "{seen}");
    assert_eq!(seen["causes"][0]["cause"], "disk_full");
    let (status, text) = back_up();
    assert!(status == 1 && !text.contains("at least 0 B"), "{text}");
    let (status, text) = run(&server, &["doctor"]);
    assert!(status == 1 && text.contains(" is full"), "{text}");
    assert!(!text.contains("writable directory") && !text.contains("allows direct IO"), "{text}");

    disk.relieve();
    until("it takes appends", || append(&server, &session) == 201);
    until("it is available", || !says(&overview(&server), NO_MAJORITY));
}

#[test]
#[ignore = "needs root"]
fn a_node_without_inodes_says_so() {
    let mut server = Server::unstarted();
    let (disk, _image) = give_disk(&mut server);
    // A small budget makes the node create files early.
    server.add_environment(&[("STARCITE_EVENT_STORE_MAX_SIZE", "4MB")]);
    server.run();
    let session = server.api().session("chat");
    let mut names = (0..).map(|number| disk.mount().join(format!("empty-{number}")));
    while File::create(names.next().unwrap()).is_ok() {}

    append_until(&server, &session, |seen| says(seen, "inodes free"));
    // The node may have removed a file meanwhile.
    until("`doctor` names them", || {
        while File::create(names.next().unwrap()).is_ok() {}
        run(&server, &["doctor"]).1.contains("is full: it has no free inodes")
    });
}

#[test]
#[ignore = "needs root"]
fn one_full_node_of_three_is_degraded_and_two_are_unavailable() {
    let mut cluster = Cluster::stopped(3);
    let disks = [1, 2].map(|node| give_disk(&mut cluster.nodes[node]));
    let cluster = cluster.started();
    let sessions = cluster.sessions(16);
    let (healthy, session) = (&cluster.nodes[0], &sessions[0]);

    disks[1].0.fill_completely();
    let seen = append_until(healthy, session, |seen| {
        seen["nodes"][2]["state"] == "full" && seen["verdict"] == "degraded"
    });
    assert!(says(&seen, "c is full") && !says(&seen, "c is not ready"), "{seen}");
    until("the others take appends", || append(healthy, session) == 201);

    disks[0].0.fill_completely();
    let seen = append_until(healthy, session, |seen| says(seen, NO_MAJORITY));
    assert_eq!(seen["verdict"], "unavailable");
}

#[test]
#[ignore = "needs root"]
fn a_full_follower_that_forgets_its_leaders_reports_no_leaderless_group() {
    let mut cluster = Cluster::stopped(3);
    let (disk, _image) = give_disk(&mut cluster.nodes[2]);
    for node in &mut cluster.nodes {
        node.add_environment(&[("STARCITE_NUM_GROUPS", "1"), ("STARCITE_SHARDS", "1")]);
    }
    let cluster = cluster.started();
    let sessions = cluster.sessions(2);
    let (session, empty) = (&sessions[0], &sessions[1]);
    let (healthy, full) = (&cluster.nodes[0], &cluster.nodes[2]);
    disk.fill_completely();
    // A busy follower also lags while its log has room, so the log is filled first.
    for _ in 0..FILLING_ROUNDS * ROUND_APPENDS {
        until("it is appended", || append(healthy, session) == 201);
    }
    append_until(healthy, session, |seen| seen["nodes"][2]["lag_entries"].as_u64() > Some(8));

    // The full node deletes ahead of its log, and then has no room for the snapshot that it needs.
    let request = Request::new("DELETE", &format!("/v1/sessions/{empty}"));
    until("it is deleted", || [200, 404].contains(&healthy.api().call(&request).status));
    let forgets = || ready(full)["detail"]["probe_result"] == "leader_unknown";
    let no_leader = || metric(&full.ops_api(), "starcite_problem{cause=\"no_leader\"}");
    until("only the node's readiness shows it", || forgets() && no_leader() == 0.0 && forgets());
}

#[test]
#[ignore = "needs root"]
fn a_token_that_a_full_disk_keeps_stays_valid() {
    let mut server = Server::unstarted();
    let (disk, _image) = give_disk(&mut server);
    server.run();
    let token = left(&server, "ops-token");
    server.kill();

    // As on a full btrfs, the file can be neither replaced nor overwritten.
    let file = File::open(server.data().join("ops-token")).unwrap();
    ioctl_setflags(&file, ioctl_getflags(&file).unwrap() | IFlags::IMMUTABLE).unwrap();
    std::fs::remove_file(server.data().join("starts")).unwrap();
    disk.fill_completely();
    server.run();

    assert!(server.log().contains("cannot store the count of crashes"), "{}", server.log());
    assert_eq!(left(&server, "ops-token"), token);
    assert_eq!(run(&server, &["ops", "status"]).0, 0);
}

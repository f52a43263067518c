//! One of three nodes hangs, as a whole or at its disk.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use tungstenite::Message;

use crate::harness::cluster::{Cluster, GROUPS};
use crate::harness::directory::Directory;
use crate::harness::disk::SmallDisk;
use crate::harness::operator::give_leadership;
use crate::harness::server::{alone, raise_priority};
use crate::harness::session::loose;
use crate::harness::wait::{throughout, until};

const SICK: usize = 2;

/// Blocks all writes to a disk. A shell thaws the disk when its input ends, even if the test is
/// killed.
struct Freeze(Child);

impl Freeze {
    fn begin(disk: &SmallDisk) -> Freeze {
        let script = r#"fsfreeze -f "$0" || exit; echo; read -r line; fsfreeze -u "$0""#;
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(disk.mount()).process_group(0);
        let mut freeze =
            Freeze(shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        freeze.0.stdout.as_mut().unwrap().read_exact(&mut [0]).expect("the disk is frozen");
        freeze
    }
}

impl Drop for Freeze {
    fn drop(&mut self) {
        // This closes the shell's input first.
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs root"]
fn a_hung_disk_fails_no_append_and_silences_no_tail() {
    let _alone = alone();
    let directory = Directory::new();
    let disk = SmallDisk::new(directory.path(), "mount", 2 << 30);
    let mut cluster = Cluster::stopped(3);
    cluster.nodes[SICK].set_data(disk.mount().join("data"));
    let cluster = cluster.started();
    let [healthy, sick] = [0, SICK].map(|node| cluster.nodes[node].api());
    let sessions: Vec<_> = (0..2 * GROUPS).map(|_| healthy.session("hung")).collect();
    give_leadership(&cluster, SICK);
    let tails: Vec<_> = sessions.iter().map(|id| sick.tail(id, "cursor=0")).collect();
    let append_to_all = || {
        for session in &sessions {
            healthy.append(session, &loose("token")).expect(201);
        }
    };
    let freeze = Freeze::begin(&disk);
    append_to_all();
    until("the node leads nothing", || cluster.sum(SICK, "starcite_groups_led") == 0);
    append_to_all();
    for mut tail in tails {
        let mut events = 0;
        while events < 2 {
            match tail.message().expect("a tail delivers or ends") {
                Message::Close(_) => break,
                message => events += usize::from(message.is_text()),
            }
        }
    }
    until("the status names the cause", || {
        let status = cluster.nodes[0].command().arg("status").output().unwrap();
        String::from_utf8_lossy(&status.stdout).contains("has a disk that does not respond")
    });
    drop(freeze);
    cluster.await_ready();
    assert!(sessions.iter().all(|session| sick.events(session).len() == 2));
}

#[test]
#[ignore = "slow"]
fn the_others_stay_ready_when_a_node_falls_silent() {
    let _alone = alone();
    // The two other nodes must hold their elections in time. They need little CPU.
    raise_priority();
    let cluster = Cluster::start();
    give_leadership(&cluster, SICK);
    cluster.nodes[SICK].signal(Signal::STOP);
    thread::scope(|scope| {
        for number in 0..32 {
            let api = cluster.nodes[number % SICK].api();
            scope.spawn(move || api.post("/v1/sessions", &json!({})));
        }
        let apis = [0, 1].map(|node| cluster.nodes[node].api());
        // The connections to the silent node close after four seconds.
        throughout(Duration::from_secs(6), "the others are ready", || {
            apis.iter().all(|api| api.get("/health/ready").status == 200)
        });
    });
    cluster.nodes[SICK].signal(Signal::CONT);
}

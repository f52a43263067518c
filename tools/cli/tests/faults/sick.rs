//! One node is degraded, but not down: the effect on sessions of other leaders, and on those it
//! leads itself.

use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::figures::{Phase, print_ratio};
use crate::fleet::group_of;
use crate::ground::size;
use crate::harness::cluster::{GROUPS, default_leader};
use crate::harness::session::loose;
use crate::harness::wait::{throughout, until};
use crate::record::SESSIONS;
use crate::stage::Stage;
use crate::switch::{Link, NODES};
use crate::throttle::Throttle;

/// The degraded node.
const NODE: usize = 0;
/// The writes a second of a slow disk: each takes 10 ms, a hundred times as long as on a good one.
const DISK_WRITES: u32 = 100;
/// The CPU share of a starved process, in percent of one CPU.
const CPU_PERCENT: u32 = 10;
/// The packet loss of a bad network in each direction, in thousandths.
const LOSS_PERMILLE: u32 = 300;
/// The time in milliseconds until a better leader should have taken over: two election timeouts,
/// and a check.
const REPLACED_MS: u64 = 1_600;

#[derive(Debug, Clone, Copy)]
enum Sickness {
    Disk,
    Cpu,
    Network,
}

impl Sickness {
    fn name(self) -> &'static str {
        match self {
            Sickness::Disk => "a slow disk",
            Sickness::Cpu => "a tenth of a CPU",
            Sickness::Network => "30 % loss",
        }
    }

    /// Degrades the node until the returned handle is dropped, or the network is healed.
    fn begin(self, stage: &Stage) -> std::io::Result<Option<Throttle>> {
        let node = &stage.fleet.nodes[NODE];
        match self {
            Sickness::Disk => Throttle::disk(node.pid(), node.data(), DISK_WRITES).map(Some),
            Sickness::Cpu => Throttle::cpu(node.pid(), CPU_PERCENT).map(Some),
            Sickness::Network => {
                set_links(stage, Link { loss_permille: LOSS_PERMILLE, ..Link::default() });
                Ok(None)
            }
        }
    }
}

/// The sessions that the degraded node leads by default, and all others.
fn sessions(stage: &Stage) -> (Vec<usize>, Vec<usize>) {
    (0..SESSIONS).partition(|session| default_leader(group_of(&stage.record.ids[*session])) == NODE)
}

/// Sends requests without retries to the healthy nodes for some time. Each must succeed.
fn use_healthy_nodes(stage: &Stage, milliseconds: u64) {
    thread::scope(|scope| {
        for node in healthy_nodes() {
            let api = stage.fleet.nodes[node].api();
            scope.spawn(move || {
                throughout(Duration::from_millis(milliseconds), "a healthy node is ready", || {
                    let session = api.post("/v1/sessions", &json!({})).expect(201);
                    api.append(session["id"].as_str().unwrap(), &loose("token")).expect(201);
                    api.get("/v1/sessions?limit=1").expect(200);
                    api.get("/health/ready").status == 200
                });
            });
        }
    });
}

fn healthy_nodes() -> impl Iterator<Item = usize> {
    (0..NODES).filter(|node| *node != NODE)
}

/// The number of transfers that the healthy nodes have begun.
fn transfers(stage: &Stage) -> u64 {
    healthy_nodes().map(|node| stage.fleet.sum(node, "starcite_leaderships_given_total")).sum()
}

fn check_few_transfers(stage: &Stage, before: u64) {
    let count = transfers(stage) - before;
    assert!(count <= u64::from(GROUPS), "the healthy nodes began {count} transfers");
}

fn set_links(stage: &Stage, link: Link) {
    for other in healthy_nodes() {
        stage.fleet.switch.set(NODE, other, link);
        stage.fleet.switch.set(other, NODE, link);
    }
}

/// Runs the load for some time and returns when that was.
fn watch(stage: &Stage, name: String, milliseconds: u64) -> Phase {
    let from = stage.record.now();
    use_healthy_nodes(stage, milliseconds);
    Phase { name, from, to: stage.record.now() }
}

/// Compares a time without faults with one in which the node is degraded.
fn fall_ill(stage: &Stage, sickness: Sickness, leads: bool) {
    let milliseconds = 1_000 * size("DRILL_SECONDS", 1);
    let (own, others) = sessions(stage);
    let well = watch(stage, "well".to_owned(), milliseconds / 2);
    let what = sickness.name();
    let before = transfers(stage);
    let throttle = sickness.begin(stage).expect("the machine has cgroups v1");
    if leads {
        let first = watch(stage, format!("{what}, leads: at first"), REPLACED_MS);
        let later = watch(stage, format!("{what}, leads: later"), milliseconds);
        let led = stage.fleet.led(NODE);
        for ill in [first, later] {
            print_ratio(&stage.record, &own, &well, &ill);
            let name = format!("{}, others", ill.name);
            print_ratio(&stage.record, &others, &well, &Phase { name, ..ill });
        }
        println!("{what}: it leads {led} groups at the end");
    } else {
        let ill = watch(stage, format!("{what}, follows"), milliseconds);
        let all: Vec<usize> = (0..SESSIONS).collect();
        print_ratio(&stage.record, &all, &well, &ill);
    }
    check_few_transfers(stage, before);
    drop(throttle);
}

#[test]
#[ignore = "needs root and cgroups v1"]
fn a_sick_node_loses_and_repeats_nothing() {
    let mut stage = Stage::steady("a sick node", Some(NODE));
    stage.await_balance();
    for sickness in [Sickness::Disk, Sickness::Cpu, Sickness::Network] {
        stage.fleet.drain(NODE);
        until("it leads nothing", || stage.fleet.led(NODE) == 0);
        // A drained node is not ready.
        let name = format!("{}, follows", sickness.name());
        stage.phase(name, |stage| fall_ill(stage, sickness, false));
        stage.fleet.undrain(NODE);
        stage.await_balance();
        let name = format!("{}, leads", sickness.name());
        stage.phase_and_ready(name, |stage| fall_ill(stage, sickness, true));
        stage.await_balance();
    }
    stage.finish();
}

#[test]
#[ignore = "needs root"]
fn a_slow_link_fails_no_request_at_the_other_nodes() {
    let mut stage = Stage::steady("a slow link", Some(NODE));
    stage.await_leaders("it leads a group", |fleet| fleet.led(NODE) > 0);
    stage.phase("a round trip of 0.4 s", |stage| {
        set_links(stage, Link { delay: Duration::from_millis(200), ..Link::default() });
        until("it leads nothing", || {
            use_healthy_nodes(stage, 500);
            stage.fleet.led(NODE) == 0
        });
        let before = transfers(stage);
        use_healthy_nodes(stage, 6_000 * size("DRILL_SECONDS", 1));
        check_few_transfers(stage, before);
        assert_eq!(stage.fleet.led(NODE), 0);
        let status = || stage.fleet.run(1, &["status"]).1;
        until("the status names the cause", || status().contains("a has a slow network"));
    });
    stage.finish();
}

//! Planned restarts with the runbook's steps, and the interruption in each step.

use crate::fleet::{NAMES, get};
use crate::ground::{rest, size};
use crate::harness::wait::until;
use crate::stage::Stage;
use crate::switch::NODES;

/// The time without faults before each restart, in milliseconds.
const CALM_MS: u64 = 1_500;
/// How long a step is observed after its end, in milliseconds.
const AFTER_MS: u64 = 300;

/// One step of a restart. The report combines the same step of all restarts.
fn part(stage: &mut Stage, name: &str, work: impl FnOnce(&mut Stage)) {
    stage.phase(name, |stage| {
        work(stage);
        rest(AFTER_MS);
    });
}

/// The runbook's steps for one node.
fn restart(stage: &mut Stage, node: usize) {
    assert!(0 < stage.fleet.led(node), "there is something to hand over");
    part(stage, "as it should be", |_| rest(CALM_MS));
    part(stage, "handed over", |stage| {
        stage.fleet.drain(node);
        until("it leads nothing", || stage.fleet.led(node) == 0);
    });
    part(stage, "stopped", |stage| {
        stage.fleet.stop(node);
    });
    part(stage, "started", |stage| {
        stage.fleet.spawn(node);
        until("it answers", || get(node, "/metrics").is_some());
    });
    part(stage, "handed back", |stage| {
        stage.fleet.return_to_service(node);
        stage.await_balance();
    });
}

#[test]
#[ignore = "needs root"]
fn planned_restarts_lose_and_repeat_nothing() {
    let cycles = size("DRILL_CYCLES", 1);
    let mut stage = Stage::steady("planned restarts", None);
    stage.await_balance();
    for node in (0..NODES).cycle().take(usize::try_from(cycles).expect("small")) {
        restart(&mut stage, node);
        stage.fleet.await_ready();
        println!("{} was restarted", NAMES[node]);
    }
    stage.finish();
}

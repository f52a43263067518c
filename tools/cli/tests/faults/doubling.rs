//! The groups are doubled under load, and nodes are killed while they divide.

use histories::dice::{Dice, Salt};

use crate::ground::{rest, size, until};
use crate::node::GROUPS;
use crate::stage::Stage;
use crate::switch::NODES;

/// Orders a doubling of so many groups, and returns while they divide.
fn order(stage: &Stage, groups: u32) {
    let words = ["ops", "groups", "double", "--from", &groups.to_string(), "0"];
    until("the doubling is recorded", || {
        let (is_complete, text) = stage.fleet.run(0, &words);
        is_complete || text.contains("the doubling goes on")
    });
}

fn await_groups(stage: &Stage, node: usize, groups: u32) {
    let expected = format!("groups={groups}");
    until("all groups divide", || stage.fleet.run(node, &["ops", "groups"]).1.trim() == expected);
}

/// Doubles so many groups without a fault.
pub(crate) fn double(stage: &mut Stage, groups: u32) {
    stage.phase_and_ready(format!("{groups} groups are doubled"), |stage| {
        order(stage, groups);
        await_groups(stage, 0, 2 * groups);
    });
}

fn doublings(mut stage: Stage) {
    let mut dice = Dice::new(size("DRILL_SEED", 1), Salt(17));
    stage.phase("before", |_| rest(size("DRILL_SECONDS", 1) * 1_000));
    let mut counts = (0..).map(|doublings| GROUPS << doublings);
    for groups in counts.by_ref().take(usize::try_from(size("DRILL_CALM", 1)).expect("few")) {
        double(&mut stage, groups);
    }
    for (_, groups) in (0..size("DRILL_KILLS", 2)).zip(counts.by_ref()) {
        let node = dice.index(NODES);
        stage.phase("a node dies in a doubling", |stage| {
            order(stage, groups);
            rest(dice.between(0, 10));
            stage.kill("a node died in a doubling", &[node]);
            stage.record.await_progress(stage.record.now());
            await_groups(stage, (node + 1) % NODES, 2 * groups);
        });
        stage.phase_and_ready("it comes back".to_owned(), |stage| stage.fleet.spawn(node));
    }
    for (_, groups) in (0..size("DRILL_ALL", 1)).zip(counts) {
        stage.phase_and_ready("all die in a doubling".to_owned(), |stage| {
            order(stage, groups);
            stage.kill("all died in a doubling", &[0, 1, 2]);
            (0..NODES).for_each(|node| stage.fleet.spawn(node));
            await_groups(stage, 0, 2 * groups);
        });
    }
    stage.finish();
}

#[test]
fn doublings_with_kills_lose_and_repeat_nothing() {
    let is_steady = 0 < size("DRILL_STEADY", 0);
    let stage = if is_steady { Stage::steady("doubling", None) } else { Stage::up("doubling") };
    if let Some(stage) = stage {
        doublings(stage);
    }
}

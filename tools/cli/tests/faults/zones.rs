//! Three zones with delays between them. All nodes of one zone die at once.

use std::time::Duration;

use crate::ground::{rest, size};
use crate::harness::wait::until;
use crate::stage::Stage;
use crate::switch::{Link, NODES};

fn round_trip(milliseconds: u64) -> Link {
    Link { delay: Duration::from_millis(milliseconds) / 2, ..Link::default() }
}

#[test]
#[ignore = "needs root"]
fn the_loss_of_a_zone_loses_no_event() {
    let per_zone = usize::try_from(size("DRILL_PER_ZONE", 1)).expect("small");
    let mut stage = Stage::in_zones("zones", per_zone);
    let count = stage.fleet.nodes.len();
    until("the copies of each group stand in three zones", || {
        let (_, members) = stage.fleet.run(0, &["ops", "members"]);
        members.matches(" zone=").count() == count && members.contains("settled=true")
    });
    for milliseconds in [0, 2, 10] {
        stage.phase(format!("{milliseconds} ms for a round trip"), |stage| {
            stage.fleet.switch.set_nodes(round_trip(milliseconds));
            rest(size("DRILL_SECONDS", 1) * 1_000);
        });
    }
    for (_, zone) in (0..size("DRILL_ROUNDS", 1)).zip((0..NODES).cycle()) {
        let nodes: Vec<usize> = (zone..count).step_by(NODES).collect();
        stage.phase("a zone dies", |stage| {
            stage.fleet.switch.set_nodes(round_trip(2));
            stage.kill("a zone died", &nodes);
            stage.record.await_progress(stage.record.now());
        });
        stage.phase_and_ready("it comes back".to_owned(), |stage| {
            nodes.iter().for_each(|node| stage.fleet.spawn(*node));
            stage.await_leaders("the zone leads again", |fleet| {
                nodes.iter().any(|node| fleet.led(*node) > 0)
            });
        });
    }
    stage.finish();
}

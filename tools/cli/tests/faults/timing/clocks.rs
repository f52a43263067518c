//! The wall clocks of nodes jump forwards and backwards. Each node has a clock of its own.

use std::time::{SystemTime, UNIX_EPOCH};

use histories::dice::{Dice, Salt};
use model::ids::Micros;
use serde_json::json;
use services::FakeClock;

use crate::chats::Caller;
use crate::fleet::{Fleet, NAMES};
use crate::ground::{rest, seed, size};
use crate::harness::cluster::GROUPS;
use crate::harness::wait::until;
use crate::stage::Stage;
use crate::switch::NODES;

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// A large jump: beyond the TTL of the drill's sessions, and the 30 days that deletions are kept.
const FAR_SECONDS: i64 = 40 * DAY_SECONDS;
/// The offsets of all clocks while they keep jumping: together far less than that TTL.
const NEAR_SECONDS: [i64; 7] = [-600, -20, -1, 0, 1, 20, 600];
/// The jumps of that phase, and the longest time between two in milliseconds.
const JUMPS: (u32, u64) = (60, 60);
/// How long a clock stays far off, in milliseconds: the nodes check expiries several times.
const FAR_MS: u64 = 2_000;

/// The machine's time plus an offset, as responses show times. Such texts sort by time.
fn time(offset_seconds: i64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_secs();
    Micros(now.saturating_add_signed(offset_seconds) * 1_000_000).to_string()
}

/// Moves a clock far away. Its node must give up its groups, and date no session until then.
fn jump_far(fleet: &Fleet, node: usize, clock: &FakeClock, offset_seconds: i64) {
    clock.set_offset(offset_seconds);
    let right = time(-DAY_SECONDS)..time(DAY_SECONDS);
    let mut caller = Caller::new();
    until("the node leads nothing", || {
        let row = caller.post("/v1/sessions", &json!({}), &[201]).1;
        assert!(right.contains(&row["created_at"].as_str().expect("a time").to_owned()), "{row}");
        fleet.led(node) == 0
    });
    rest(FAR_MS);
}

/// Creates sessions that expire in a day: enough for each node to lead some.
fn create_expiring(caller: &mut Caller) -> Vec<String> {
    let create = |number| {
        let id = format!("expiring-{number}");
        caller.post("/v1/sessions", &json!({"id": id, "ttl_seconds": DAY_SECONDS}), &[201, 409]);
        id
    };
    (0..GROUPS).map(create).collect()
}

fn remove_shared_memory(fleet: &Fleet) {
    fleet.nodes.iter().for_each(|node| FakeClock::remove_shared_memory(node.pid()));
}

#[test]
#[ignore = "needs root"]
fn clocks_that_jump_lose_nothing_and_expire_nothing() {
    let clocks = [(); NODES].map(|()| FakeClock::find());
    let prepare = |fleet: &mut Fleet| {
        for (node, clock) in clocks.iter().enumerate() {
            clock
                .variables()
                .iter()
                .for_each(|(name, value)| fleet.configure(node, &[(name, value)]));
        }
    };
    let mut stage = Stage::prepared("clocks", prepare);
    remove_shared_memory(&stage.fleet);
    let (mut dice, mut caller) = (Dice::new(seed(), Salt(19)), Caller::new());
    let expiring = create_expiring(&mut caller);
    let mut check_expiring = || {
        for id in &expiring {
            caller.get(&format!("/v1/sessions/{id}"));
        }
    };
    for _ in 0..size("DRILL_ROUNDS", 1) {
        stage.phase("all clocks keep jumping", |_| {
            for _ in 0..JUMPS.0 {
                clocks[dice.index(NODES)].set_offset(dice.pick(&NEAR_SECONDS));
                rest(dice.between(0, JUMPS.1));
            }
            clocks.iter().for_each(|clock| clock.set_offset(0));
        });
        // The next wrong clock is detected only if the nodes know that the others agree again.
        rest(FAR_MS);
        until("the clocks agree", || !stage.fleet.run(0, &["status"]).1.contains("clocks differ"));
        let node = dice.index(NODES);
        let (name, clock) = (NAMES[node], &clocks[node]);
        stage.phase(format!("{name} is 40 days ahead"), |stage| {
            jump_far(&stage.fleet, node, clock, FAR_SECONDS);
        });
        check_expiring();
        stage.phase(format!("{name} is 40 days behind"), |stage| {
            jump_far(&stage.fleet, node, clock, -FAR_SECONDS);
        });
        check_expiring();
        // The new process seems older than the one that it replaces.
        stage.phase_and_ready(format!("{name} restarts in the past"), |stage| {
            stage.kill("a node died whose clock was behind", &[node]);
            stage.fleet.spawn(node);
            until("its clock is reported", || {
                stage.fleet.run(node, &["status"]).1.contains("behind those of most nodes")
            });
            clock.set_offset(0);
        });
        remove_shared_memory(&stage.fleet);
        check_expiring();
    }
    stage.finish();
}

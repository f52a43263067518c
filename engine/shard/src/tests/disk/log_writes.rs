//! What a shard does first once a batch is durable.

use model::command::Command;

use crate::effect::Input;
use crate::shard::Options;
use crate::tests::world::{World, append, options};

const URGENT_BYTES: usize = 2_000;

/// Lets one append become durable while another waits. Returns whether the first is acknowledged
/// after each of the next two turns. The first of them begins the next write.
fn acknowledgements(waiting_text: &str) -> [bool; 2] {
    let mut world =
        World::of(Options { urgent_backlog_bytes: URGENT_BYTES, ..options(2, 1 << 30) });
    world.create("s");
    world.disk.hold_log = true;
    let first = world.ask(Command::Append(append("s", None, "first")));
    world.run();
    world.ask(Command::Append(append("s", None, waiting_text)));
    world.run();

    let writes = world.disk.log_writes;
    world.release_log();
    world.disk.hold_log = true;
    for completion in world.disk.take_done() {
        world.shard.step(Input::Disk(completion), world.now);
    }
    [(); 2].map(|()| {
        world.run_some(1);
        assert_eq!(world.disk.log_writes, writes + 1);
        world.clients.replies.contains_key(&first)
    })
}

#[test]
fn a_large_backlog_reaches_the_disk_before_the_previous_batch_is_applied() {
    assert_eq!(acknowledgements(&"x".repeat(URGENT_BYTES)), [false, true]);
}

#[test]
fn a_small_backlog_delays_no_acknowledgement() {
    assert_eq!(acknowledgements("second"), [true, true]);
}

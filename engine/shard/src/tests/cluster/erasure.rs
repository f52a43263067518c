//! The order of checkpoints and erasure on a node of a cluster.

use histories::stored_text;

use crate::effect::FileName;
use crate::tests::cluster::{Net, founders};
use crate::tests::state::ending::delete;
use crate::tests::world::create;

const PAUSE_MS: u64 = 3_000;

/// Creates a session whose event is in a chunk of its own.
fn add_stored(net: &mut Net, name: &str, text: &str) {
    net.call(&create(name));
    net.append(name, text);
    net.nodes.values_mut().for_each(|node| node.shard.as_mut().unwrap().flush_now());
    net.pass(100);
}

#[test]
fn a_life_that_ends_during_a_pass_keeps_its_blocks_until_a_checkpoint() {
    let mut net = Net::new(1, 1 << 20);
    for own in founders() {
        net.kill(own);
        net.nodes.get_mut(&own).unwrap().options.erase_pause_micros = PAUSE_MS * 1_000;
        net.restart(own);
    }
    net.pass(2_000);
    // The pass for this deletion delays the next one, until the id has its second life.
    add_stored(&mut net, "earlier", "text");
    net.call(&delete("earlier"));
    net.pass(500);
    add_stored(&mut net, "s", "<first life>");
    net.call(&delete("s"));
    add_stored(&mut net, "s", "<second life>");
    let leader = net.leaders()[&0];
    net.nodes.get_mut(&leader).unwrap().disk.hold_erasures = true;
    net.pass(PAUSE_MS);
    let on_disk = |net: &Net| {
        let files = &net.nodes[&leader].disk.files;
        let checkpoint = files.keys().find(|it| matches!(it, FileName::Checkpoint(_))).copied();
        let mut chunks = files.iter().filter(|(name, _)| matches!(name, FileName::Chunk(_)));
        (checkpoint, chunks.any(|(_, bytes)| stored_text::find(bytes, "<second life>").is_some()))
    };
    let (before, has_text) = on_disk(&net);
    assert!(has_text);
    net.call(&delete("s"));
    for _ in 0..100 {
        net.nodes.get_mut(&leader).unwrap().disk.release();
        net.pass(100);
        let (checkpoint, has_text) = on_disk(&net);
        assert!(has_text || before < checkpoint, "the checkpoint still needs the block");
    }
    assert!(!on_disk(&net).1);
}

//! The scrub finds and repairs damaged blocks that nobody reads.

use histories::dice::noise;
use histories::stored_text;
use model::api::TailOpen;
use model::ids::{Duration, Seq};
use model::request::Query;
use raft::NodeId;

use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::{Facts, FileName, Input, TailId, ToShard};
use crate::files::chunk::TRAILER_BYTES;
use crate::state::session::Extent;
use crate::tests::cluster::{Net, founders};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, create, id};

const INTERVAL_MS: u64 = 2_000;
const SESSIONS: [&str; 3] = ["a", "b", "c"];

/// A cluster whose nodes have several blocks of each session.
fn filled() -> Net {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    for name in SESSIONS {
        net.call(&create(name));
    }
    for number in 0..150 {
        for name in SESSIONS {
            net.append(name, &format!("<text of {name}>{}", noise(number, 500)));
        }
    }
    net.pass(500);
    net
}

impl Net {
    fn restart_with_scrub(&mut self, own: NodeId) {
        self.kill(own);
        let options = &mut self.nodes.get_mut(&own).unwrap().options;
        options.scrub_interval = Some(Duration::from_millis(INTERVAL_MS));
        self.restart(own);
    }

    /// Whether a node passes a verification, and could consent to a replacement.
    pub(super) fn verifies(&mut self, own: NodeId, number: u64) -> bool {
        self.give(own, Input::Verify(number));
        self.pass(1_000);
        self.shard(own).verified() == number && !self.shard(own).is_damaged()
    }

    fn facts_of(&self, own: NodeId) -> Facts {
        self.nodes[&own].shard.as_ref().unwrap().facts()
    }

    fn extents(&mut self, own: NodeId) -> Vec<Extent> {
        // A start leaves the sessions in the tables.
        for name in SESSIONS {
            self.ask(own, Query::Session(id(name)));
        }
        let sessions = &self.nodes[&own].shard.as_ref().unwrap().machine.sessions;
        sessions.after(None).flat_map(|(_, slot)| sessions.get(slot).extents.clone()).collect()
    }

    fn damage(&mut self, own: NodeId, extent: Extent) {
        let files = &mut self.nodes.get_mut(&own).unwrap().disk.files;
        let last = usize::try_from(extent.offset + u64::from(extent.bytes)).unwrap() - 1;
        files.get_mut(&FileName::Chunk(extent.chunk)).unwrap()[last] ^= 1;
    }
}

#[test]
fn the_scrub_reads_each_block_once_in_an_interval() {
    let mut net = filled();
    let own = founders()[1];
    net.restart_with_scrub(own);
    net.pass(INTERVAL_MS + INTERVAL_MS / 6);
    let (before, blocks) = (net.facts_of(own).blocks_scrubbed, net.extents(own).len() as u64);
    assert!(2 * SESSIONS.len() as u64 <= blocks, "{blocks} blocks");
    net.pass(3 * INTERVAL_MS);
    let facts = net.facts_of(own);
    assert_eq!((facts.blocks_scrubbed - before, facts.chunk_read_failures), (3 * blocks, 0));
    assert_eq!(net.facts_of(founders()[0]).blocks_scrubbed, 0, "its scrub takes a week");
}

#[test]
fn the_scrub_repairs_every_block_before_the_other_copies_rot() {
    let mut net = filled();
    let [first, rotten, third] = founders()[..] else { unreachable!("three nodes") };
    let whole = SESSIONS.map(|name| net.events(first, name));
    let damaged = net.extents(rotten);
    net.restart_with_scrub(rotten);
    // Intact copies in the page cache must not hide the damage.
    let disk = &mut net.nodes.get_mut(&rotten).unwrap().disk;
    disk.page_cache = disk.files.clone();
    damaged.iter().for_each(|extent| net.damage(rotten, *extent));
    net.pass(2 * INTERVAL_MS);
    assert_eq!(net.facts_of(rotten).chunk_blocks_repaired, damaged.len() as u64);
    for other in [first, third] {
        net.extents(other).into_iter().for_each(|extent| net.damage(other, extent));
    }
    assert!(SESSIONS.map(|name| net.events(rotten, name)) == whole);
    assert!(SESSIONS.map(|name| net.events(third, name)) == whole, "it can repair the others");
}

#[test]
fn the_scrub_names_a_block_that_no_replica_has_and_goes_on() {
    let mut net = filled();
    let own = founders()[1];
    for node in founders() {
        let first = net.extents(node)[0];
        assert_eq!(first.first, Seq(1));
        net.damage(node, first);
    }
    net.restart_with_scrub(own);
    net.pass(3 * INTERVAL_MS);
    let (facts, lost) = (net.facts_of(own), net.extents(own)[0]);
    assert!(2 * net.extents(own).len() as u64 <= facts.blocks_scrubbed);
    assert_eq!(facts.chunk_blocks_repaired, 0);
    let block = net.nodes[&own].shard.as_ref().unwrap().damaged_block().unwrap();
    let place = (block.file, block.offset, &block.session);
    assert_eq!(place, (FileName::Chunk(lost.chunk), lost.offset, &id("a")));
}

/// Two nodes have failed to repair the first block of "a", whose last copy is on a stopped node.
fn with_last_copy_down() -> (Net, NodeId, [NodeId; 2]) {
    let mut net = filled();
    let [one, other, intact] = founders()[..] else { unreachable!("three nodes") };
    net.kill(intact);
    net.pass(2_000);
    for own in [one, other] {
        let first = net.extents(own)[0];
        net.damage(own, first);
    }
    let open = TailOpen { session: id("a"), cursor: Seq(0), wants_payloads: false };
    net.give(one, Input::Client(ToShard::Open { tail: TailId(1 << 40), what: open.into() }));
    for _ in 0..400 {
        net.pass(100);
        assert!(net.shard(one).is_damaged() && net.shard(other).is_damaged());
    }
    (net, intact, [one, other])
}

#[test]
fn a_failed_repair_counts_as_damage_until_a_retry_succeeds() {
    let (mut net, intact, damaged) = with_last_copy_down();
    net.restart(intact);
    net.pass(20_000);
    for own in damaged {
        assert_eq!(net.facts_of(own).chunk_blocks_repaired, 1);
        assert!(!net.shard(own).is_damaged());
        assert!(net.events(own, "a") == net.events(intact, "a"));
    }
}

#[test]
fn a_failed_repair_ends_with_its_session() {
    let (mut net, _, damaged) = with_last_copy_down();
    net.call(&delete("a"));
    net.call(&create("a"));
    net.append("a", "<the next life>");
    net.pass(20_000);
    for own in damaged {
        assert!(!net.shard(own).is_damaged());
        assert_eq!((net.facts_of(own).chunk_blocks_repaired, net.events(own, "a").len()), (0, 1));
    }
}

#[test]
fn a_repair_that_ends_after_a_deletion_stores_no_text() {
    let mut net = filled();
    let own = founders()[1];
    net.extents(own).into_iter().for_each(|extent| net.damage(own, extent));
    // The first response of another replica is late.
    net.holds = |message| match message {
        PeerMessage::Snapshot { step, .. } => !matches!(step, SnapshotStep::PullEvents { .. }),
        _ => false,
    };
    for (number, name) in [(1 << 40, "a"), (1 << 41, "b")] {
        let open = TailOpen { session: id(name), cursor: Seq(0), wants_payloads: false };
        net.give(own, Input::Client(ToShard::Open { tail: TailId(number), what: open.into() }));
        net.settle();
    }
    net.call(&delete("a"));
    net.pass(100);
    let before = net.extents(own).iter().map(|extent| extent.chunk).max().unwrap();
    net.holds = |_| false;
    let [(from, _, message)] = std::mem::take(&mut net.held).try_into().unwrap();
    net.give(own, Input::Peer { from, message });
    net.pass(100);
    let repaired = net.extents(own)[0];
    assert!(before < repaired.chunk, "the first block of the living session is repaired");
    let bytes = &net.nodes[&own].disk.files[&FileName::Chunk(repaired.chunk)];
    assert!(stored_text::find(bytes, "<text of b>").is_some());
    assert!(stored_text::find(bytes, "<text of a>").is_none());
}

#[test]
fn a_chunk_whose_damage_stops_an_erasure_is_replaced() {
    let mut net = filled();
    let own = founders()[1];
    let whole = ["a", "c"].map(|name| net.events(own, name));
    let extents = net.extents(own);
    let file = FileName::Chunk(extents[0].chunk);
    extents.iter().filter(|it| it.chunk == file.number()).for_each(|it| net.damage(own, *it));
    let bytes = net.disk(own).files.get_mut(&file).unwrap();
    bytes.rchunks_mut(TRAILER_BYTES).next().unwrap().fill(0xa5);
    net.nodes.get_mut(&own).unwrap().shard.as_mut().unwrap().options.erase_pause =
        Duration::from_secs(1);
    net.call(&delete("b"));
    net.pass(15_000);
    assert!(0 < net.facts_of(own).erasures_failed);
    assert_eq!(net.shard(own).erasure_obstacle(), None);
    assert!(!net.disk(own).files.contains_key(&file) && !net.disk(own).has_text("<text of b>"));
    assert!(["a", "c"].map(|name| net.events(own, name)) == whole);
}

#[test]
fn the_scrub_replaces_a_chunk_that_is_damaged_outside_its_blocks() {
    for part in ["header", "directory", "trailer", "length"] {
        let mut net = filled();
        let own = founders()[1];
        let whole = SESSIONS.map(|name| net.events(own, name));
        let chunk = net.extents(own)[0].chunk;
        net.restart_with_scrub(own);
        let directory = net.shard(own).files.chunks.get(chunk).unwrap().directory.offset;
        let bytes = net.disk(own).files.get_mut(&FileName::Chunk(chunk)).unwrap();
        let trailer = bytes.len() - TRAILER_BYTES;
        match part {
            "header" => bytes[12] ^= 1,
            "directory" => bytes[usize::try_from(directory).unwrap() + 12] ^= 1,
            "trailer" => bytes[trailer + 12] ^= 1,
            _ => bytes.truncate(trailer),
        }
        // The old checkpoint still names the chunk.
        net.disk(own).full_for_checkpoints = true;
        net.pass(2 * INTERVAL_MS);
        assert_eq!(net.shard(own).damaged_chunk(), Some(chunk), "{part}");
        net.disk(own).full_for_checkpoints = false;
        net.pass(20_000);
        assert!(!net.shard(own).is_damaged(), "{part}");
        assert!(!net.disk(own).files.contains_key(&FileName::Chunk(chunk)), "{part}");
        net.restart_with_scrub(own);
        net.pass(1_500);
        assert!(SESSIONS.map(|name| net.events(own, name)) == whole, "{part}");
    }
}

#[test]
fn a_repair_for_a_reader_leaves_no_damaged_header() {
    let mut net = filled();
    let own = founders()[1];
    let whole = SESSIONS.map(|name| net.events(founders()[0], name));
    let file = FileName::Chunk(net.extents(own)[0].chunk);
    net.disk(own).files.get_mut(&file).unwrap()[..512].fill(0);
    for _ in 0..2 {
        assert!(SESSIONS.map(|name| net.events(own, name)) == whole);
        net.pass(1_000);
        assert!(!net.disk(own).files.contains_key(&file));
        net.kill(own);
        net.restart(own);
        net.pass(1_500);
    }
}

#[test]
fn a_verification_fails_while_only_a_stopped_node_has_a_block() {
    let mut net = filled();
    let [one, other, intact] = founders()[..] else { unreachable!("three nodes") };
    net.kill(intact);
    net.pass(2_000);
    assert!(net.verifies(one, 1));
    for own in [one, other] {
        let first = net.extents(own)[0];
        net.damage(own, first);
    }
    assert!(!net.verifies(one, 2));
    assert_eq!(net.shard(one).unrepaired_session(), Some(&id("a")));
    net.restart(intact);
    net.pass(20_000);
    assert!(net.verifies(one, 2));
    assert_eq!(net.shard(one).unrepaired_session(), None);
}

#[test]
fn a_single_node_reports_an_unreadable_block_until_its_disk_recovers() {
    let mut world = World::new(1, 64 * 1024);
    world.create("a");
    world.append(append("a", None, "text")).unwrap();
    let mut world = world.restart_from_checkpoint();
    world.disk.unreadable = true;
    world.tail("a", 0);
    for _ in 0..40 {
        world.pass(1_000_000);
        assert_eq!(world.shard.unrepaired_session(), Some(&id("a")));
    }
    world.disk.unreadable = false;
    (0..40).for_each(|_| world.pass(1_000_000));
    assert!(!world.shard.is_damaged());
    let tail = world.tail("a", 0);
    assert_eq!(world.drain(tail).len(), 1);
}

//! The files of one node are damaged while the node is down. The node then either serves the right
//! events, or replaces its files from the other nodes.

mod files;

use histories::dice::{Dice, Salt};
use model::ids::Placement;
use node::storage::layout::ShardDir;

use crate::fleet::{NAMES, SHARDS};
use crate::formats::{BALLAST, write_chunk};
use crate::ground::{seed, size};
use crate::harness::cluster::GROUPS;
use crate::harness::wait::until;
use crate::judge;
use crate::record::SESSIONS;
use crate::stage::Stage;
use crate::switch::NODES;
use files::{Damage, Kind, StoredFile, newest_sealed};

/// The node with so little memory that it writes chunks and checkpoints.
const NODE: usize = 1;

/// Each round begins and ends with one of these: a node usually starts despite them.
const HIDDEN: [(Damage, Kind); 2] =
    [(Damage::FlippedBits, Kind::Chunk), (Damage::OldEnd, Kind::Log)];
/// Each round adds one of these rows, which has each damage and each kind of file.
const OTHERS: [[(Damage, Kind); 3]; 3] = [
    [
        (Damage::FlippedBits, Kind::Log),
        (Damage::Truncation, Kind::Chunk),
        (Damage::OldPiece, Kind::Checkpoint),
    ],
    [
        (Damage::FlippedBits, Kind::Checkpoint),
        (Damage::Truncation, Kind::Log),
        (Damage::OldPiece, Kind::Chunk),
    ],
    [
        (Damage::FlippedBits, Kind::Chunk),
        (Damage::Truncation, Kind::Checkpoint),
        (Damage::OldPiece, Kind::Log),
    ],
];

/// Kills the node, and damages its newest file of a kind. Returns the file's name.
fn damage(stage: &mut Stage, (damage, kind): (Damage, Kind), dice: &mut Dice) -> String {
    // The old content must be of the same shard: a node exits if it finds the log of another.
    let shard = Placement::new(GROUPS, SHARDS).shard_of(BALLAST);
    let shard = ShardDir::new(stage.fleet.nodes[NODE].data(), shard);
    until("the shard has a chunk", || {
        write_chunk(&stage.fleet, NODE);
        newest_sealed(&shard, Kind::Chunk).is_some()
    });
    let old = StoredFile::newest(&shard, kind);
    stage.record.await_progress(stage.record.now());
    until("the file has changed", || {
        write_chunk(&stage.fleet, NODE);
        StoredFile::newest(&shard, kind) != old
    });
    stage.kill("a node died and was damaged", &[NODE]);
    let file = StoredFile::newest(&shard, kind);
    file.damage(damage, &old, dice);
    stage.record.await_progress(stage.record.now());
    file.name()
}

/// Starts the damaged node. Returns whether this start has replaced its files.
fn restart(stage: &mut Stage, file: &str) -> bool {
    let earlier = stage.fleet.nodes[NODE].log().len();
    stage.fleet.spawn(NODE);
    stage.fleet.await_ready();
    let mut log = String::new();
    until("the start is logged", || {
        log = stage.fleet.nodes[NODE].log().split_off(earlier);
        log.contains("server started")
    });
    let cause = log.lines().find(|line| line.contains("a file is damaged"));
    assert!(cause.is_none_or(|it| it.contains(file)), "{file}: {cause:?}");
    assert_eq!(log.contains("the damaged data is discarded"), cause.is_some());
    cause.is_some()
}

/// Reads all events from the damaged node, and then makes it a part of the only quorum.
fn rely_on_damaged(stage: &mut Stage, dice: &mut Dice) {
    let witness = (NODE + 1 + dice.index(NODES - 1)) % NODES;
    for session in 0..SESSIONS {
        let served = judge::log(&stage.record, session, NODE);
        let right = judge::log(&stage.record, session, witness);
        assert!(right.starts_with(&served), "the damaged node has other events of {session}");
    }
    stage.kill("a node died after another was damaged", &[witness]);
    stage.record.await_progress(stage.record.now());
    stage.fleet.spawn(witness);
}

#[test]
#[ignore = "needs root"]
fn damaged_files_of_one_node_lose_and_change_nothing() {
    let mut stage = Stage::up("damage");
    let mut dice = Dice::new(seed(), Salt(23));
    let rounds = usize::try_from(size("DRILL_ROUNDS", 1)).expect("small");
    let rows = OTHERS.into_iter().cycle().skip(dice.index(OTHERS.len())).take(rounds);
    let mut was_replaced = false;
    for what in rows.flat_map(|row| [&HIDDEN[..1], &row, &HIDDEN[1..]].concat()) {
        let name = format!("{:?} in a {:?} of {}", what.0, what.1, NAMES[NODE]);
        stage.phase_and_ready(name.clone(), |stage| {
            let file = damage(stage, what, &mut dice);
            let is_replaced = restart(stage, &file);
            println!("{name}: it {}", if is_replaced { "replaces its files" } else { "starts" });
            // The warning outlasts the kills of later phases.
            was_replaced |= is_replaced;
            until("`status` warns only after a replacement", || {
                let (_, status) = stage.fleet.run(NODE, &["status", "--json"]);
                status.contains("\"verdict\"")
                    && status.contains("discarded its damaged data") == was_replaced
            });
            rely_on_damaged(stage, &mut dice);
        });
    }
    stage.finish();
}

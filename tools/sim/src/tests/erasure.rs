//! The audit of erasure runs on every node, whatever has happened to its disk or to the archive.

use std::sync::Arc;

use histories::verdict::Kind;
use shard::effect::FileName;

use crate::base::count::{Counters, Fault, Reached};
use crate::base::marks::MARK;
use crate::options::Options;
use crate::tests::counts_of;
use crate::world::run::found;

/// Runs seeds with three nodes, and checks that each node of each run was audited.
fn audited(seeds: std::ops::Range<u64>, options: &str) -> Counters {
    let (first, end) = (seeds.start, seeds.end);
    let line = format!("--seeds {first}..{end} extras=none nodes=3 deletions=on {options}");
    let counters = counts_of(&format!("{line} seconds=8"));
    let nodes = [Reached::ErasureAudited, Reached::ErasureAuditedAfterDamage];
    let audits: u64 = nodes.into_iter().map(|place| counters.reached(place)).sum();
    assert_eq!(audits, 3 * (end - first), "{counters}");
    counters
}

#[test]
fn damaged_nodes_are_audited() {
    let counters = audited(0..3, "faults=rot,lying-sync calm=1000");
    assert!(0 < counters.faults(Fault::Rot), "{counters}");
    assert!(0 < counters.reached(Reached::ErasureAuditedAfterDamage), "{counters}");
}

#[test]
fn restored_nodes_are_audited() {
    let counters = audited(0..3, "faults=old-disk calm=500");
    assert!(0 < counters.reached(Reached::ErasureAuditedAfterDamage), "{counters}");
}

#[test]
fn a_store_without_conditions_is_audited() {
    let has_none = |seed: &u64| {
        let mut options = Options::plain(*seed);
        options.set("archive=on").unwrap();
        options.archive.is_some_and(|archive| !archive.keeps_conditions)
    };
    let seed = (0..100).find(has_none).unwrap();
    let counters = audited(seed..seed + 1, "archive=on faults=kill");
    assert_eq!(counters.reached(Reached::ArchiveErasureAudited), 1, "{counters}");
}

/// A node found no id, was paused during its trial of conditions, and then overwrote the id that
/// the others were using. Deletions waited for the old id for ever.
#[test]
fn a_slow_node_keeps_the_id_of_a_store_without_conditions() {
    let counters = counts_of("3012 features=all seconds=5");
    assert_eq!(counters.reached(Reached::ArchiveErasureAudited), 1, "{counters}");
}

#[test]
fn an_exchanged_archive_exempts_no_node() {
    let counters = audited(2..3, "archive=on faults=archive-exchange calm=1000");
    assert_eq!(counters.reached(Reached::ArchiveErasureExempted), 1, "{counters}");
}

#[test]
fn deleted_text_is_found_on_a_damaged_node() {
    let mut world = found(Options { erasers: 1, ..Options::plain(0) });
    (0..world.nodes.len()).for_each(|node| world.start(node));
    let node = &mut world.nodes[1];
    (node.scarred, node.rotten) = (true, true);
    node.disks[0].files.named.insert(FileName::Chunk(1_000), Arc::new(MARK.into()));
    world.audit_erasure();
    assert!(world.findings.has(Kind::NotErased), "{:?}", world.findings);
}

//! The audit of erasure runs on every node, whatever has happened to its disk or to the archive.

use std::sync::Arc;

use histories::verdict::Kind;
use shard::effect::FileName;

use crate::base::count::{Fault, Reached};
use crate::base::marks::MARK;
use crate::options::Options;
use crate::tests::{counts_of, finds};
use crate::world::run::found;

const OPTIONS: &str = "extras=none nodes=3 deletions=on seconds=5";

/// Looks for a run with a fault and a state, and checks that each node of each run was audited.
fn check(options: &str, fault: Fault, state: Reached) {
    assert!(finds(&format!("{OPTIONS} {options} think=200"), |run| {
        let audits = [Reached::ErasureAudited, Reached::ErasureAuditedAfterDamage];
        assert_eq!(audits.map(|it| run.reached(it)).iter().sum::<u64>(), 3, "{run}");
        0 < run.faults(fault) && 0 < run.reached(state)
    }));
}

#[test]
fn damaged_nodes_are_audited() {
    check("faults=rot,lying-sync calm=1000", Fault::Rot, Reached::ErasureAuditedAfterDamage);
}

#[test]
fn postponed_erasures_are_audited() {
    check("faults=kill calm=500", Fault::Kill, Reached::ErasurePostponed);
}

#[test]
fn restored_nodes_are_audited() {
    check("faults=old-disk calm=500", Fault::RestoredDisk, Reached::ErasureAuditedAfterDamage);
}

#[test]
fn a_store_without_conditions_is_audited() {
    let has_none = |seed: &u64| {
        let mut options = Options::plain(*seed);
        options.set("archive=on").unwrap();
        options.archive.is_some_and(|archive| !archive.keeps_conditions)
    };
    let run = |seed| counts_of(&format!("{seed} {OPTIONS} archive=on faults=kill think=200"));
    let mut runs = (0..100).filter(has_none).map(run);
    assert!(runs.any(|run| run.reached(Reached::ArchiveErasureAudited) == 1));
}

#[test]
fn an_exchanged_archive_exempts_no_node() {
    let options = "archive=on faults=archive-exchange calm=1000";
    check(options, Fault::ArchiveExchanged, Reached::ArchiveErasureExempted);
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

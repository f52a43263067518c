//! Rare states in which the simulator has found bugs. A state that a script can reach has a test
//! beside the code instead.

use crate::base::count::{Fault, Reached};
use crate::tests::{counts_of, finds, reaches};

/// After a restart, the sender gave a snapshot a number that it had used before.
#[test]
fn snapshots_of_two_processes_have_different_numbers() {
    let options = "theme=short-memory faults=kill think=50 calm=400 seconds=10";
    reaches(options, &[Reached::SnapshotAfterRestart]);
}

/// Events that had been compared with one archive were evicted as if they were in another.
#[test]
fn events_are_evicted_only_to_the_archive_that_they_were_compared_with() {
    let options = "extras=none nodes=3 archive=on faults=archive-exchange calm=3000 seconds=5";
    assert!(finds(options, |run| {
        0 < run.faults(Fault::ArchiveExchanged) && 0 < run.reached(Reached::EvictedBytes)
    }));
}

/// A node kept the files of a group that zones had moved away.
#[test]
fn a_node_erases_a_group_that_zones_have_moved() {
    let options = "extras=none zones=on deletions=on faults=none think=200 seconds=4";
    reaches(options, &[Reached::GroupDropped]);
}

/// A clock was set back, and the archive ordered two states by the times of their reads.
#[test]
fn a_clock_that_goes_back_hides_no_change_from_a_restore() {
    // A leader takes an expiry back only after five seconds in office, so transfers must be rare.
    let jumps = "wall-jump,".repeat(80);
    let options = format!(
        "extras=none nodes=3 archive=on packed=on drill=on expiries=on \
         faults={jumps}transfer think=500 calm=50 seconds=12"
    );
    let states = [Reached::ExpiryTakenBack, Reached::ExpiredPassedBy, Reached::SessionAttached];
    assert!(finds(&options, |run| {
        0 < run.faults(Fault::Transfer) && states.iter().all(|state| 0 < run.reached(*state))
    }));
}

/// Three reads of a table's page failed in a row, and the checker did not know that refusal.
#[test]
fn a_failing_disk_refuses_a_request() {
    let options = "extras=none nodes=3 cache=1000 faults=read-errors think=300 calm=100 seconds=10";
    reaches(options, &[Reached::TableRefusal]);
}

/// The audit of a restore ignored that an event renews a TTL in the layout `v1`.
#[test]
fn an_event_renews_the_ttl_of_a_restored_session() {
    let options = "extras=none nodes=1 archive=on packed=on drill=on expiries=on switch=1000 \
                   faults=none think=500 seconds=6";
    reaches(options, &[Reached::RestoredTtlRenewed]);
}

/// A node without a replica of a group stayed ready, although it could not reach the leader.
#[test]
fn a_node_outside_a_group_notices_a_leader_out_of_reach() {
    // The seed selects the cuts. These leave each group a leader.
    let options = "1 extras=none nodes=5 factor=3 scenario=lasting-cuts load=light clients=6 \
                   weather=calm think=3000";
    assert!(0 < counts_of(options).reached(Reached::GroupUnreachable));
}

/// It also stayed ready if the group had no leader, or its quorum was behind the partition.
#[test]
fn a_node_outside_a_group_notices_a_lost_quorum() {
    for seed in [0, 4, 7] {
        let options = "extras=none nodes=5 factor=3 scenario=lasting-cuts load=light clients=6 \
                       weather=calm think=3000";
        assert!(0 < counts_of(&format!("{seed} {options}")).reached(Reached::QuorumLost));
    }
}

/// A node with a damaged table stalled its groups until an operator replaced it.
#[test]
fn a_damaged_table_heals_without_an_operator() {
    let options = "extras=none nodes=3 cache=1000 faults=rot think=300 calm=100 seconds=4";
    reaches(options, &[Reached::TableHealed]);
}

/// Nodes with different damage waited for each other, and consented without reading their files.
#[test]
fn damage_on_several_nodes_costs_no_last_copy() {
    let options = "extras=none nodes=3 damage=on faults=none think=300 seconds=2";
    reaches(options, &[Reached::LastCopyKept, Reached::NodesHealedEachOther]);
}

/// A full replica was too far behind to get the deletions that would have freed its disk.
#[test]
fn a_full_replica_that_is_far_behind_recovers_after_deletions() {
    let options = "extras=none nodes=3 deletions=on faults=disk-full load=light seconds=2 calm=300";
    reaches(options, &[Reached::DeletionListed]);
}

/// Nor did it get the marks that would have let it evict.
#[test]
fn a_full_replica_that_is_far_behind_learns_of_marks() {
    let options = "extras=none nodes=3 archive=on faults=disk-full load=light seconds=2 calm=300";
    reaches(options, &[Reached::MarkListed]);
}

/// Constant flushes and merges kept a node from examining and superseding its damaged records.
#[test]
fn a_damaged_table_heals_on_a_busy_shard() {
    let options = "extras=none nodes=4 factor=3 cache=1000 doublings=on deletions=on \
                   faults=rot,rot,kill,members think=300 calm=200 seconds=4";
    for seed in [167, 991] {
        counts_of(&format!("{seed} {options}"));
    }
    reaches(options, &[Reached::TableHealed]);
}

/// A removed node asked for the members as of an entry that a snapshot had just replaced.
#[test]
fn a_removed_node_checks_its_membership_during_a_snapshot() {
    counts_of("550123001060 features=some");
}

/// A group began to wait for its learner only after the log had outrun the snapshot.
/// The response to several marks also had one session's id and another's row.
#[test]
fn a_slow_learner_becomes_a_voter_after_several_snapshots() {
    counts_of("781231004165 features=some");
}

/// The log outran every snapshot of a voter, so it never consented to another node's replacement.
#[test]
fn a_damaged_node_is_replaced_although_a_voter_is_slow() {
    // This seed's cluster makes the state likely. Each pace of its faults gives another run.
    let paces = (200..400).step_by(10);
    let mut runs = paces.map(|calm| counts_of(&format!("27010501583 features=some calm={calm}")));
    let states = [Reached::VoterAwaited, Reached::DamagedFilesReplaced];
    assert!(runs.any(|run| states.iter().all(|it| run.reached(*it) > 0)), "never {states:?}");
}

/// A learner with a stuck disk kept its snapshot alive, so the leader held erased text for it.
#[test]
#[ignore = "slow"]
fn a_snapshot_for_a_stuck_learner_does_not_stop_erasure() {
    counts_of("27010500054 features=some ailment=on");
    counts_of("27010500177 features=some ailment=on");
}

/// The simulator ordered a node that ran alone to add members, which a server refuses.
#[test]
fn a_single_founder_grows_to_three_nodes_before_one_falls_ill() {
    counts_of("27010600200 features=some ailment=on");
}

/// The repair of a fork never ended. It needed shared events that the source's objects had lost.
#[test]
fn a_fork_with_objects_of_both_layouts_is_repaired_after_a_rollback() {
    counts_of("791231001953 features=some");
}

/// An adoption wrote objects after events that only other packs had, so a restore missed those.
#[test]
fn a_delayed_adoption_leaves_no_gap_in_a_session() {
    counts_of("811231003041 features=some");
}

/// A node whose disk had lost a vote acknowledged entries of the deposed leader.
#[test]
fn a_lost_vote_does_not_revive_the_previous_leader() {
    counts_of("8612519 features=some");
}

/// Archive marks made a flush larger than the reserve. The logs then ended, and took no deletion.
#[test]
#[ignore = "slow"]
fn deletions_commit_although_no_checkpoint_fits() {
    counts_of("771200090");
}

/// The archive went back in time between a read of events and the check of their session.
#[test]
#[ignore = "slow"]
fn a_read_during_a_rollback_returns_no_later_life() {
    counts_of("634627661356 features=some");
}

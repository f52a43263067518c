//! Runs with all features reach what each feature is about.

use crate::base::count::{Fault, Reached};
use crate::tests::counts_of;

#[test]
fn every_feature_happens_under_faults() {
    let counters = counts_of("--seeds 1..3 features=all faults=kill,partition,members calm=1500");
    for fault in [Fault::Kill, Fault::Partition, Fault::MembershipChange, Fault::Doubling] {
        assert!(0 < counters.faults(fault), "no {}:\n{counters}", fault.name());
    }
    let places = [
        Reached::EvictedBytes,
        Reached::CreatedInFormat4,
        Reached::PackedCommand,
        Reached::BlocksRead,
        Reached::SessionDeleted,
        Reached::SessionForked,
        Reached::RunBegun,
        Reached::GroupsDoubled,
        Reached::ContextChanged,
        Reached::NumberedContextChanged,
        Reached::ImportPart,
        Reached::ImportWithPart,
        Reached::RestoreContinued,
        Reached::TenantMoved,
        Reached::ForkCopied,
        Reached::UploadMetNextLife,
        Reached::ReadMetNextLife,
        Reached::PartMetNextLife,
        Reached::ReplicaCompared,
    ];
    for place in places {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

#[test]
fn chunks_are_repacked_under_faults() {
    let counters = counts_of(
        "--seeds 1..3 extras=none archive=on deletions=on upgrade=400 \
         faults=kill,power-cut,disk-full calm=1000 seconds=8",
    );
    let places = [
        Reached::PlainCommand,
        Reached::PackedCommand,
        Reached::ChunkRepacked,
        Reached::CompressedBlockRead,
        Reached::LaneApartRead,
        Reached::ErasureAudited,
    ];
    for place in places {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

/// The nodes learn the cluster's protocol one after the other.
#[test]
fn sessions_are_created_before_and_after_an_upgrade() {
    let counters = counts_of(
        "--seeds 1..3 forks=on deletions=on doublings=on faults=kill,partition calm=1500",
    );
    for place in [Reached::CreatedInOlderFormat, Reached::CreatedInFormat4] {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

#[test]
fn events_are_redacted_under_faults() {
    let counters = counts_of(
        "--seeds 1..3 extras=none archive=on redactions=on upgrade=0 \
         faults=kill,power-cut,partition calm=1500 seconds=10",
    );
    let places = [
        Reached::EventsRedacted,
        Reached::RedactionInherited,
        Reached::RedactedAppendRetried,
        Reached::RedactionErased,
        Reached::ErasureAudited,
        Reached::ArchiveErasureAudited,
    ];
    for place in places {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

#[test]
fn a_second_cluster_competes_for_the_archive_and_a_third_restores_it() {
    let counters = counts_of(
        "--seeds 1..6 extras=none archive=on packed=on drill=on runs=on deletions=on upgrade=100 \
         faults=pause,power-cut-all,archive-slow calm=1500 seconds=12",
    );
    let places = [
        Reached::RivalRejected,
        Reached::RivalTookOver,
        Reached::RivalForced,
        Reached::HistoriesDiverged,
        Reached::SessionAttached,
    ];
    for place in places {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

#[test]
fn an_archive_follows_expiries_that_are_taken_back() {
    let counters = counts_of(
        "--seeds 7..9 extras=none archive=on packed=on drill=on expiries=on upgrade=0 \
         faults=wall-jump,transfer calm=500 seconds=12",
    );
    for place in [Reached::ExpiryTakenBack, Reached::ExpiredPassedBy, Reached::SessionAttached] {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

#[test]
fn forks_and_erasure_hold_with_room_for_a_few_sessions() {
    let counters = counts_of(
        "--seeds 1..3 extras=none deletions=on redactions=on forks=on upgrade=0 cache=8000",
    );
    for place in [Reached::TableRead, Reached::TablesMerged, Reached::ErasureAudited] {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

#[test]
fn the_scrub_and_merges_run_beside_erasure() {
    let counters = counts_of(
        "--seeds 1..3 extras=none deletions=on redactions=on forks=on upgrade=0 upkeep=on",
    );
    for place in [Reached::BlockScrubbed, Reached::ChunkMerged, Reached::ErasureAudited] {
        assert!(0 < counters.reached(place), "no {}:\n{counters}", place.name());
    }
}

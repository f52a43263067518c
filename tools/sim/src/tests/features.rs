//! Runs reach what each feature is about.

use crate::base::count::Reached;
use crate::tests::reaches;

#[test]
fn all_features_work_together_under_faults() {
    reaches(
        "extras=none features=all load=light faults=kill,partition,members weather=calm \
         calm=1500",
        &[
            Reached::EvictedBytes,
            Reached::CreatedInFormat4,
            Reached::PackedCommand,
            Reached::BlocksRead,
            Reached::SessionDeleted,
            Reached::SessionForked,
            Reached::RunBegun,
            Reached::GroupsDoubled,
            Reached::JointMembership,
            Reached::ContextChanged,
            Reached::ImportPart,
            Reached::EventsRedacted,
            Reached::TableRead,
            Reached::BlockScrubbed,
            Reached::SessionAttached,
            Reached::ReplicaCompared,
        ],
    );
}

#[test]
fn a_retry_with_an_expected_seq_is_recognized() {
    reaches("extras=none faults=kill,partition seconds=3", &[Reached::ConditionalRetry]);
}

#[test]
fn scripts_meet_the_next_life_of_an_id() {
    reaches(
        "extras=none contexts=on imports=on reuse=on faults=kill,partition \
         think=500 calm=1500 seconds=12",
        &[
            Reached::NumberedContextChanged,
            Reached::ImportWithPart,
            Reached::RestoreContinued,
            Reached::TenantMoved,
            Reached::ForkCopied,
            Reached::UploadMetNextLife,
            Reached::ReadMetNextLife,
            Reached::PartMetNextLife,
        ],
    );
}

#[test]
fn deletions_meet_crashes_and_full_disks() {
    reaches(
        "extras=none deletions=on faults=kill,power-cut,disk-full calm=1000 seconds=6",
        &[Reached::ConfirmedStep, Reached::LaneApartRead, Reached::ErasureAudited],
    );
}

#[test]
fn events_are_redacted_under_faults() {
    reaches(
        "extras=none archive=on redactions=on faults=kill,power-cut,partition \
         think=500 calm=1500 seconds=10",
        &[
            Reached::EventsRedacted,
            Reached::RedactionInherited,
            Reached::RedactedAppendRetried,
            Reached::RedactionErased,
            Reached::ErasureAudited,
            Reached::ArchiveErasureAudited,
        ],
    );
}

#[test]
fn a_second_cluster_competes_for_the_archive_and_a_third_restores_it() {
    reaches(
        "extras=none archive=on packed=on drill=on runs=on deletions=on \
         faults=pause,power-cut-all,archive-slow think=300 calm=1500 seconds=12",
        &[
            Reached::RivalRejected,
            Reached::RivalTookOver,
            Reached::RivalForced,
            Reached::CopyRejected,
            Reached::StrayReusedId,
            Reached::HistoriesDiverged,
            Reached::SessionAttached,
        ],
    );
}

#[test]
fn the_scrub_merges_and_a_small_cache_work_beside_erasure() {
    reaches(
        "extras=none deletions=on redactions=on forks=on upkeep=on cache=8000",
        &[
            Reached::TableRead,
            Reached::TablesMerged,
            Reached::BlockScrubbed,
            Reached::ChunkMerged,
            Reached::ErasureAudited,
        ],
    );
}

#[test]
fn a_forwarded_append_is_resent_only_if_it_can_never_commit() {
    reaches(
        "extras=none resends=on doublings=on faults=kill,pause,partition,transfer \
         think=500 calm=500 seconds=12",
        &[Reached::AttemptCommitted, Reached::AttemptResent],
    );
}

#[test]
fn lists_meet_summaries_that_rule_them_out_and_summaries_of_silent_shards() {
    reaches("theme=stale-leader load=light", &[Reached::ShardRuledOut, Reached::SummaryExpired]);
}

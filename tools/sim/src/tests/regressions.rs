//! Runs that once failed, each with the bug that was found. A seed gives the same run as long as
//! the plain options, the nemesis and the network draw the same random numbers. An option such as
//! `forks=none` leaves out that feature and all that are listed after it in `Options::leave_out`.

use crate::tests::counts_of;

macro_rules! regressions {
    ($($(#[doc = $what:literal])+ $name:ident $words:literal,)*) => {
        $($(#[doc = $what])+ #[test] fn $name() { counts_of($words); })*
    };
}

regressions! {
    /// A checkpoint had a newer term than the log, and the log's older one was used.
    term_and_vote_do_not_go_back_at_open
        "11 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// Segments with nothing but votes were never released, until no vote could be written.
    a_log_of_votes_is_let_go
        "1 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// Uncommitted entries pinned all segments, and the log could not grow to commit them.
    entries_that_pin_the_log_are_written_again
        "28 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// The second snapshot's file did not name the chunks of the first, which were removed.
    a_second_snapshot_keeps_the_chunks_of_the_first
        "9 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// A follower whose log differed from the leader's before the first entry in the leader's
    /// memory was sent the same message for ever.
    who_disagrees_beneath_the_floor_gets_a_snapshot
        "92 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// Recovery restored entries after a checkpoint, although another leader's entry had replaced
    /// them.
    stale_entries_behind_a_checkpoint_do_not_come_back
        "220 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// Valid entries after a checkpoint were removed together with the outdated ones.
    entries_behind_a_checkpoint_stay
        "152 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// After a restart the sender gave a snapshot a number that it had used before.
    snapshots_of_two_lives_are_told_apart
        "274 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// Rewritten entries stood in the log before the ones that they continue.
    a_log_that_jumps_is_read_on
        "198 extras=none faults=kill,power-cut,power-cut-all,partition,one-way",
    /// A full log refused the records that would have released its old segments.
    a_full_log_takes_what_frees_it "8130 extras=none",
    /// The same, with votes.
    a_full_log_takes_votes "8141 extras=none",
    /// A delayed message of a term that the node had left was taken for a new one.
    what_took_long_is_not_new "8366 extras=none",
    /// A message that allowed a group to become quiet arrived after its sender had died.
    leave_to_rest_of_a_dead_leader_wakes "10699 extras=none",
    /// A leader became quiet although a member lagged behind, because it received that member's
    /// pulses.
    nobody_is_left_behind_at_rest "10729 extras=none",
    /// A configured node that had died with its disk became one of the two voters that were needed.
    no_group_is_left_to_one_who_is_gone "50 extras=none faults=members,empty-disk,kill,pause",
    /// One snapshot followed another: before each was installed, the log had dropped the entries
    /// after it.
    a_learner_is_not_outrun_for_ever "50037 extras=none",
    /// The same, and one of two learners waited for the other.
    one_learner_does_not_wait_for_another "50679 archive=none",
    /// The checker blamed a leader that had been paused for long. It could not know what the node
    /// to which it transferred its leadership lacked.
    an_old_leader_need_not_know_what_newer_ones_did "51452 archive=none",
    /// The checker did not see what a single voter had committed, from a group's first entry on.
    what_one_voter_commits_alone_is_seen "61 archive=none faults=members,empty-disk,kill,pause",
    /// The checker demanded that a learner catch up although its single disk had to write what the
    /// others spread over three.
    a_learner_takes_what_its_disk_can "201038 archive=none faults=members,empty-disk,kill,pause",
    /// A second disk was damaged while the first one, which had stopped lying, could still lose
    /// earlier writes. Two of three copies were lost, which no protocol survives.
    a_disk_that_lies_no_more_still_owes "201027 extras=old",
    /// A disk had lost entries whose acknowledgement a paused leader had not received yet. It
    /// counted as intact, so the leader's own disk could be damaged, and two of three copies were
    /// lost.
    a_disk_owes_what_a_leader_may_yet_count "301285 archive=none",
    /// The checker blamed a node for a vote in a term in which it had been a candidate. Its disk
    /// had forgotten that before any other node learned of it.
    a_candidacy_nobody_heard_of_may_be_forgotten
        "203063 archive=none faults=lying-sync,lost-write,misdirect,rot,members,power-cut,partition",
    /// A process removed a snapshot that no record named, and died before it had written anything.
    /// A late write of the process before it named the snapshot, and landed in between.
    what_a_late_write_names_is_still_there
        "203227 extras=old faults=lying-sync,lost-write,misdirect,rot,members,power-cut,partition",
    /// The same.
    what_a_late_write_names_stays "305004 extras=old",
    /// The audit began while a leader still had an append that its client had given up, and saw the
    /// event at two nodes of three.
    the_audit_waits_for_what_was_given_up "205007 archive=none",
    /// The checker did not see that durable entries had been replaced: the process was killed while
    /// it installed a snapshot of another history, after which the log restarted.
    a_state_of_another_history_replaces_what_was_durable "582 theme=sundered zones=none",
    /// Two voters were replaced by two others while a third node was still a learner, and one of
    /// them lost its disk.
    a_group_that_is_too_small_gives_up_nobody "441509 extras=old",
    /// Another archive had replaced the first one for a moment. Events that had been compared with
    /// the one were evicted as if they were in the other, and could not be read any more.
    events_leave_for_the_archive_they_were_compared_with "23 archive=on zones=none",
    /// Two archives were exchanged while a node tested whether the store supports conditional
    /// writes. One of the competing writes won in each archive, so the node concluded that the
    /// store ignores conditions, and held back the end of every log.
    an_exchange_says_nothing_about_conditions "700304 deletions=none",
    /// An append waited for its entries to be read from disk. Its leader was deposed meanwhile, and
    /// the append was sent in the old term.
    a_deposed_leader_sends_no_append_of_its_term "900110 deletions=none",
    /// The same.
    an_append_that_waited_for_the_disk_is_not_sent_late "900734 deletions=none",
    /// A snapshot of one group ended with the delayed head of another group's, from another shard
    /// of the same sender. The follower counted entries as its own that it never had, was elected,
    /// and replaced committed ones.
    a_snapshot_ends_with_the_head_of_its_own_group "960471 deletions=none",
    /// Archives were exchanged during each of four trials of whether the store supports conditional
    /// writes.
    a_trial_during_an_exchange_proves_nothing "960189 deletions=none",
    /// A snapshot named deletions that came after it, so its receiver took sessions for erased that
    /// it still had.
    a_snapshot_tells_of_no_later_deletion "7120 deletions=on archive=on runs=none",
    /// A session was deleted while a snapshot of it was being fetched. The events that no node
    /// could send any more were taken for archived, so the deletion waited for an archive.
    what_was_deleted_on_its_way_is_in_no_archive "8320 deletions=on runs=none",
    /// The disk had no room for a file. It was removed while its last write was in flight, which
    /// made it anew.
    a_file_that_was_given_up_stays_away "20334 runs=on deletions=on zones=none",
    /// A slow disk brought an event to a segment that was begun after the pass that erased its
    /// session.
    a_slow_disk_keeps_no_deleted_event "40002 runs=on deletions=on zones=none",
    /// The events for a keeper made an entry that was larger than a small segment.
    a_step_for_a_keeper_fits_a_segment "1200014 forks=on doublings=none",
    /// An entry that was never applied kept a segment of a short log, and no later erasure of its
    /// shard ended.
    an_unapplied_entry_holds_up_no_erasure "1200037 forks=on doublings=none",
    /// The audit blamed a node for the files of a group that zones had moved away from it. That is
    /// a known gap.
    zones_move_groups_too "1300959 doublings=none",
    /// A group came back to a node that still had its old state. The other members had completed a
    /// deletion meanwhile, so the node never erased that session.
    a_node_erases_what_was_deleted_while_it_was_no_member "2000343 contexts=none",
    /// A session that was yet to be erased belonged to a child of which the node had no snapshot
    /// yet.
    an_erasure_touches_no_group_that_does_not_exist "2100038 contexts=none",
    /// A learner had its addition and its removal in its log, and knew neither to be committed. It
    /// asked no leader, so it kept the group's entries for ever.
    a_learner_that_applied_nothing_learns_of_its_removal "4300112 features=all drill=none",
    /// A client retried after 1,113 other keys, which is more than a session promises to remember.
    writers_retry_within_the_keys_that_a_session_remembers "4310102 features=all drill=none",
    /// Each batch of an eviction read all overlapping objects of its sessions. The eviction took
    /// more than a minute, and the erasure pass waited for it.
    an_eviction_holds_up_no_erasure "879414604 drill=none",
    /// An eviction with a slow archive kept the pass of erasure waiting.
    a_slow_eviction_is_cut_short_for_erasure "4 features=all drill=none",
    /// Adopted packs formed a branch of objects, and a reader followed the branch to its dead end.
    a_dead_branch_hides_no_archived_event "5400059 features=all packed=on drill=on expiries=none",
    /// A leader restarted between the erasure of a block and its checkpoint. Its only follower
    /// needed a snapshot with that block, and the deletion needed that follower.
    an_erased_block_holds_up_no_snapshot "5500058 features=all packed=on drill=on",
    /// A keeper got events that were younger than the keeper, and its redactions spared them in the
    /// archive.
    a_keeper_redacts_events_that_came_during_its_copy "5700118 features=all packed=on drill=on",
    /// The audit of a restore ignored that an event renews a TTL in the layout `v1`.
    an_event_renews_the_ttl_of_a_restored_session "5700225 features=all packed=on drill=on",
    /// A forced takeover began just after the switch to `packed`, and kept reading the owner of the
    /// layout `v1`.
    a_takeover_notices_a_switch_of_the_layout "5800040 features=all packed=on drill=on",
    /// A clock was set back, and the archive ordered two states by the times of their reads.
    a_clock_that_goes_back_hides_no_change
        "10 extras=none archive=on packed=on drill=on expiries=on upgrade=0 \
         faults=wall-jump,transfer calm=500 seconds=12",
    /// A disk that lied lost all records of a group, and the checker still expected its term.
    a_disk_loses_every_trace_of_a_group "8100442 features=all packed=on drill=on upkeep=on",
    /// All sessions of a pack were erased before it was written, and the archive got an empty
    /// object.
    no_pack_is_empty "8300022 features=all packed=on drill=on upkeep=on",
    /// Three reads of a table's page failed in a row, and the checker did not know that refusal.
    a_failing_disk_refuses_an_append "8300272 features=all packed=on drill=on upkeep=on",
    /// A node missed the switch to `packed`, and renewed its lease from the note of `v1`.
    an_outdated_note_renews_no_lease "8400086 features=all packed=on drill=on upkeep=on",
    /// An id's next life was deleted during the erasure of the first, and lost a block before a
    /// checkpoint had that deletion. After a restart, the quorum needed a snapshot with the block.
    a_second_deletion_waits_for_its_checkpoint "8500499 features=all packed=on drill=on upkeep=on",
    /// A node with a full disk erased a block without a checkpoint, and restarted. Its quorum then
    /// needed a snapshot with the block.
    an_erasure_on_a_full_disk_holds_up_no_snapshot
        "8600290 features=all packed=on drill=on upkeep=on",
}

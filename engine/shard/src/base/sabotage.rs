//! Fault injection: deliberate bugs, each of which breaks one invariant in the place that keeps it,
//! to prove that the simulator finds it. They exist only with the feature `sabotage`, which no
//! server enables.

/// An invariant to break, here or in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sabotage {
    Raft(raft::Sabotage),
    /// A Raft node's promises are sent before their batch is durable.
    SayBeforeDurable,
    /// A Raft node takes its batch for durable when the disk has only been given it.
    BelieveBeforeDurable,
    /// A request is answered with success though another entry replaced its entry.
    AnswerReplaced,
    /// Reads are answered from the applied state, however old it is.
    AnswerWithoutRound,
    /// A leader refuses commands for unknown sessions without proof that it still leads.
    RefuseWithoutRound,
    /// Log segments are released when a flush begins, not when its checkpoint is durable.
    ReleaseBeforeCheckpoint,
    /// Term and vote of a checkpoint are ignored if the log has older ones.
    ForgetPromises,
    /// A snapshot file names only the chunk that came with it, not those of an earlier snapshot.
    NameOwnChunkOnly,
    /// Each run numbers its snapshots from the beginning.
    RepeatSnapshotNumbers,
    /// A snapshot lacks the tables that recognize retries.
    ForgetProducers,
    /// A receiver of a snapshot fetches only events that it has not applied. Those in its memory
    /// are on no disk once the log restarts after the snapshot.
    TrustMemory,
    /// A pass of erasure omits the newest chunk.
    SkipNewestChunk,
    /// A pass of erasure probes the filters of chunks with only the first of its ids.
    FilterChunksByOneId,
    /// A pass of erasure leaves the earlier versions of records in the tables.
    KeepEarlierRecords,
    /// A merge of tables keeps the oldest version of each key.
    MergeKeepsOldest,
    /// The filter of a merge's output lacks the lists' keys, although it is marked as having them.
    MergeOmitsListKeys,
    /// The end of a flush clears the filter of all lists' keys in memory, also of the newer ones.
    ForgetKeysSetDuringFlush,
    /// A shard's summary for lists never expires.
    TrustSilentShard,
    /// That summary keeps a group until the tick after the node has lost it.
    SummarizeLostGroup,
    /// The inputs of a merge are removed before a durable checkpoint names its output.
    RemoveMergedEarly,
    /// The archiver does not learn of a session that lacks only one event in the archive.
    SkipLastUnarchived,
    /// A deletion stops the archiver's writes, and removes no object.
    KeepDeletedObjects,
    /// A forwarded command is resent if the log lacks it, although its term is not over.
    ResendBeforeTermEnds,
    /// A pass of erasure waits for every follower that answers, however long it stays behind.
    AwaitLaggingFollower,
}

impl Sabotage {
    /// All invariants of the shard itself.
    pub const OWN: [Sabotage; 24] = [
        Sabotage::SayBeforeDurable,
        Sabotage::BelieveBeforeDurable,
        Sabotage::AnswerReplaced,
        Sabotage::AnswerWithoutRound,
        Sabotage::RefuseWithoutRound,
        Sabotage::ReleaseBeforeCheckpoint,
        Sabotage::ForgetPromises,
        Sabotage::NameOwnChunkOnly,
        Sabotage::RepeatSnapshotNumbers,
        Sabotage::ForgetProducers,
        Sabotage::TrustMemory,
        Sabotage::SkipNewestChunk,
        Sabotage::FilterChunksByOneId,
        Sabotage::KeepEarlierRecords,
        Sabotage::MergeKeepsOldest,
        Sabotage::MergeOmitsListKeys,
        Sabotage::ForgetKeysSetDuringFlush,
        Sabotage::TrustSilentShard,
        Sabotage::SummarizeLostGroup,
        Sabotage::RemoveMergedEarly,
        Sabotage::SkipLastUnarchived,
        Sabotage::KeepDeletedObjects,
        Sabotage::ResendBeforeTermEnds,
        Sabotage::AwaitLaggingFollower,
    ];

    /// All that can be detected in a whole cluster. `CutBehindSnapshot` is tested in `raft` alone.
    /// Entries after an installed snapshot exist only between an append and the news of its commit,
    /// from a new leader whose commit index is lower than that of the old one.
    pub fn all() -> impl Iterator<Item = Sabotage> {
        let shows = |rule: &raft::Sabotage| *rule != raft::Sabotage::CutBehindSnapshot;
        let of_raft = raft::Sabotage::ALL.into_iter().filter(shows);
        of_raft.map(Sabotage::Raft).chain(Sabotage::OWN)
    }
}

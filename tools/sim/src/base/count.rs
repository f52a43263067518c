//! Counts what happened in a run: injected faults, and rare states that were reached. A simulator
//! that never reaches them proves nothing.

use std::collections::BTreeMap;
use std::fmt;

use crate::base::acts::Act;

macro_rules! names {
    ($(#[$meta:meta])* $kind:ident { $($variant:ident $name:literal,)* }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $kind {
            $(#[doc = $name] $variant,)*
        }

        impl $kind {
            /// All of them, in the order of the table.
            pub(crate) const ALL: &[$kind] = &[$($kind::$variant),*];

            /// The name in a summary.
            pub(crate) fn name(self) -> &'static str {
                match self { $($kind::$variant => $name),* }
            }
        }
    };
}

names! {
    /// An injected fault.
    Fault {
        LostMessage "message lost",
        DoubledMessage "message doubled",
        StraggledMessage "message held back",
        OvertakenMessage "message overtaken",
        CutMessage "message into a cut link",
        StaleMessage "message from an earlier life",
        Partition "partition",
        OneWay "one-way cut",
        Clog "link clogged",
        SlowLink "link slowed",
        Kill "process killed",
        PowerCut "power cut",
        PowerCutAll "power cut everywhere",
        LateWrite "write landed after the kill",
        TornWrite "write torn",
        LostWrite "unsynced write lost",
        LyingSync "sync that lied",
        WriteError "write or sync error",
        ReadError "read error",
        RotOnRead "rot in what was read",
        Rot "rot at rest",
        Misdirected "write misdirected",
        DiskFull "disk full",
        SlowDisk "disk slow",
        StuckDisk "disk stuck",
        PausedNode "node paused",
        StalledCore "core stalled",
        WallJump "wall clock jumped",
        WallFreeze "wall clock stood still",
        Drift "clock drifted",
        EmptiedDisk "disk emptied",
        RestoredDisk "disk replaced by its backup",
        CopiedDisk "disk replaced by an older copy without a mark",
        Transfer "leadership transferred",
        MembershipChange "membership changed",
        Doubling "doubling ordered",
        Drain "node drained",
        Triggered "ambush sprung",
        ArchiveSilent "archive did not answer",
        ArchiveAnswerLost "answer of the archive lost",
        ArchiveRolledBack "archive went back in time",
        ArchiveExchanged "archive exchanged for an empty one",
        StaysDown "node down for good",
        StaysFull "disk full for good",
        StaysStuck "disk stuck for good",
        DiskStaysSlow "disk slow for good",
        NetworkStaysSlow "network slow for good",
        StaysMute "node mute for good",
        StaysDeaf "node deaf for good",
        LinkStaysBroken "link broken for good",
        LinkStaysNarrow "links narrow for good",
        KeepsRestarting "node in a restart loop",
        StaysWithoutArchive "node refused by the archive for good",
        ClockStaysWrong "wall clock wrong for good",
        IllVoter "voter ill for good",
        IllLearner "learner ill for good",
        IllRemovedNode "removed node ill for good",
        TwoIllNodes "two nodes ill at once",
        DrainBesideIllNodes "drain beside two ill nodes",
    }
}

names! {
    /// A rare state.
    Reached {
        LeaderChanged "another leader",
        EntriesReplaced "entries replaced on a disk",
        TornTailCut "torn tail cut at start",
        UnknownOutcome "outcome unknown to a client",
        DedupedRetry "retry answered from memory",
        ConditionalRetry "retry with an expected seq recognized",
        ConflictAnswered "conflict answered",
        VersionConflict "conflict of versions answered",
        MetadataRemoved "key of metadata removed",
        Listed "sessions listed",
        ShardRuledOut "shard ruled out for a list",
        SummaryExpired "summary of a silent shard expired",
        RefusedBusy "refused for lack of room",
        ElsewhereHint "sent elsewhere by a hint",
        TailResumed "tail resumed",
        TailReplayed "events replayed to a tail",
        Checkpoint "checkpoint published",
        BlockScrubbed "block scrubbed",
        ChunkMerged "small chunk merged",
        TableRead "page of a table read",
        TablesMerged "tables merged",
        SegmentRecycled "segment recycled",
        ReserveShort "no room for the reserve",
        ReserveUsed "write with room from the reserve",
        FullDiskFreed "full disk freed by deletions",
        DeletionListed "deletion listed for a full replica",
        MarkListed "mark listed for a full replica",
        EndedLogContinued "ended log continued in a sparse segment",
        BatchRefused "batch refused for lack of room",
        SnapshotOffered "snapshot offered",
        SnapshotPart "part of a snapshot sent",
        SnapshotAfterRestart "snapshots of a group sent by two processes of a node",
        GroupDropped "group dropped by a node that has left it",
        DroppedGroupReturns "dropped group returns",
        SnapshotEnded "snapshot transfer ended",
        PreVote "pre-vote asked",
        VoteRefused "vote refused",
        AppendRejected "append rejected",
        ReadIndexAsked "read index asked by a follower",
        WentQuiet "group went quiet",
        TransferDone "leadership handed over",
        DoubtAsked "doubt asked",
        MembershipAsked "asked whether still a member",
        GroupUnreachable "leader out of an outsider's reach",
        QuorumLost "quorum out of an outsider's reach",
        JointMembership "joint membership",
        ReopenRefused "damaged node refused to start",
        ReplacementDelayed "damaged node waited for the others",
        DamagedFilesReplaced "damaged node replaced its files",
        TableDamageReported "node reported a damaged table",
        TableHealed "damaged table healed",
        NodesHealedEachOther "nodes with different damage healed each other",
        LastCopyKept "damaged node kept the last copy of a record",
        HealingImpossible "leader reported that the only intact replica is behind its log",
        TableRefusal "request refused for an unreadable table",
        AllDownAtOnce "all nodes down at once",
        LearnerOutrun "clients wait for a learner",
        VoterAwaited "clients wait for a voter that delays a replacement",
        GroupsDoubled "all groups split",
        DeletedDuringWrite "deletions during a write of their session to the archive",
        ArchiveRead "events read from the archive",
        CopyRejected "servers on a copy that the original rejected",
        CopyTookOver "servers on a copy that took the seat of a silent original",
        StrayReusedId "ids that the second cluster used for a session of its own",
        RivalRejected "second cluster rejected by the archive's owner",
        RivalTookOver "archive taken over from a silent owner",
        RivalForced "archive taken over by an operator",
        HistoriesDiverged "restore refused for two histories",
        SessionAttached "session attached after the loss of all nodes",
        ExpiryTakenBack "expiry taken back",
        RestoredTtlRenewed "TTL of a session in the layout v1 renewed by its last event",
        ExpiredPassedBy "expired session passed by in a restore",
        EvictedBytes "bytes of events that left a disk",
        EvictionRefused "block kept since the archive differs",
        CreatedInFormat4 "creation replicated in format 4",
        PackedCommand "append replicated with its events packed",
        PlainCommand "append replicated with its events as JSON",
        BlocksRead "page of stored blocks read",
        ConfirmedStep "read step without a round",
        LaneApartRead "block read whose lane has sections of its own",
        SessionDeleted "session deleted",
        SessionForked "session forked",
        ErasedBytes "bytes of deleted events overwritten",
        ErasurePostponed "group left out of erasure for an absent member",
        ErasedBesideLaggingMember "text erased while a member answers and stays behind",
        RunBegun "run begun",
        RunLost "run lost",
        ContextChanged "change of a context or conversation",
        NumberedContextChanged "numbered change of a context or conversation",
        ContextOutcomeFound "outcome of a change found by its number",
        ImportPart "part imported",
        ImportWithPart "part imported with extras",
        ImportPartRepeated "retry of a part recognized",
        SessionImported "session imported",
        TenantMoved "session moved to another tenant",
        RestoredPart "part restored",
        RestoreContinued "restored session continued from a second source",
        ForkCopied "fork copied",
        UploadMetNextLife "piped upload refused by the next life of its id",
        ReadMetNextLife "page refused by the next life of its id",
        PartMetNextLife "part of a fork refused by the next life of its id",
        EventsRedacted "events redacted",
        RedactionInherited "fork created with redacted events",
        RedactedAppendRetried "redacted append retried",
        RedactionErased "complete receipt of a redaction read",
        AttemptCommitted "forwarded append found in the log",
        AttemptResent "forwarded append resent after its term",
        ReplicaCompared "last read of a script repeated at a replica",
        ErasureAudited "erasure audited on an intact node",
        ErasureAuditedAfterDamage "erasure audited on a damaged or restored node",
        ArchiveErasureExempted "archive exempt from the audit of erasure",
        WrongArchiveAtBound "wrong archive on a node above its disk bound",
        ArchiveLossReported "evicted events reported as lost",
        HeldBehindArchive "append refused by a node that is older than its archive",
        ArchiveErasureAudited "erasure audited in the archive",
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Counters {
    faults: Vec<u64>,
    reached: Vec<u64>,
    /// How often two kinds of planned faults overlapped in time.
    overlaps: BTreeMap<(Act, Act), u64>,
}

impl Counters {
    pub(crate) fn new() -> Counters {
        Counters {
            faults: vec![0; Fault::ALL.len()],
            reached: vec![0; Reached::ALL.len()],
            overlaps: BTreeMap::new(),
        }
    }

    pub(crate) fn count(&mut self, fault: Fault) {
        self.faults[fault as usize] += 1;
    }

    pub(crate) fn reach(&mut self, place: Reached) {
        self.reached[place as usize] += 1;
    }

    /// Counts an overlap of two kinds of planned faults. `one` must be the smaller kind.
    pub(crate) fn overlap(&mut self, one: Act, other: Act) {
        *self.overlaps.entry((one, other)).or_insert(0) += 1;
    }

    /// Kinds of faults that never overlapped.
    pub(crate) fn pairs_missing(&self) -> Vec<(Act, Act)> {
        let all = Act::ALL.iter().enumerate();
        let pairs =
            all.flat_map(|(place, one)| Act::ALL[place..].iter().map(|other| (*one, *other)));
        pairs.filter(|pair| !self.overlaps.contains_key(pair)).collect()
    }

    pub(crate) fn reach_times(&mut self, place: Reached, times: u64) {
        self.reached[place as usize] += times;
    }

    pub(crate) fn faults(&self, fault: Fault) -> u64 {
        self.faults[fault as usize]
    }

    pub(crate) fn reached(&self, place: Reached) -> u64 {
        self.reached[place as usize]
    }

    pub(crate) fn faults_total(&self) -> u64 {
        self.faults.iter().sum()
    }

    /// Adds the counts of another run.
    pub(crate) fn add(&mut self, other: &Counters) {
        for (mine, theirs) in self.faults.iter_mut().zip(&other.faults) {
            *mine += theirs;
        }
        for (mine, theirs) in self.reached.iter_mut().zip(&other.reached) {
            *mine += theirs;
        }
        for (pair, times) in &other.overlaps {
            *self.overlaps.entry(*pair).or_insert(0) += times;
        }
    }
}

/// Maximum number of missing pairs that are listed.
const PAIRS_SHOWN: usize = 20;

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for fault in Fault::ALL {
            writeln!(f, "  fault    {:>12}  {}", self.faults(*fault), fault.name())?;
        }
        for place in Reached::ALL {
            writeln!(f, "  reached  {:>12}  {}", self.reached(*place), place.name())?;
        }
        let missing = self.pairs_missing();
        let all = Act::ALL.len() * (Act::ALL.len() + 1) / 2;
        let seen = all - missing.len();
        let least = if missing.is_empty() { self.overlaps.values().min() } else { None };
        let least = least.copied().unwrap_or_default();
        write!(f, "  {seen} of {all} pairs of planned faults overlapped, {least} times at least")?;
        if (1..=PAIRS_SHOWN).contains(&missing.len()) {
            let names = missing.iter().map(|(one, other)| (one.name(), other.name()));
            write!(f, "\n  never: {:?}", names.collect::<Vec<_>>())?;
        }
        Ok(())
    }
}

//! What is wrong with a shard, as one list. The node's log, its report and its metrics follow from
//! that list.

use model::cluster::NameTag;
use model::ids::{Duration, GroupId, Now, SessionId, ShardId};

use crate::cluster::admission::DeclineReason;
use crate::cluster::crashes::Crashes;
use crate::cluster::sickness::Sickness;
use crate::effect::{DamagedBlock, OverdueErasure};
use crate::shard::Shard;
use crate::tables::TableDamage;

/// How long a decline counts. A leader repeats its entries well within this time.
const DECLINE_TTL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// The disk lacks room for one of the shard's files.
    NoSpace,
    /// That keeps the shard from taking the appends of all its groups.
    Full,
    DeclinesEntries(DeclineReason),
    /// Sessions hold all the memory that they may.
    SessionsFull,
    /// A part of the log that was read at the start can no longer be read.
    LogUnreadable,
    /// The last block that was found damaged, even if it has been repaired since.
    FoundDamagedBlock(DamagedBlock),
    /// The number of the last chunk whose header, directory or trailer was found damaged.
    FoundDamagedChunk(u64),
    /// Such a chunk that has yet to be replaced.
    DamagedChunk(u64),
    DamagedTable(TableDamage),
    /// A group with damaged records, of which no live replica can send a snapshot.
    UnhealableGroup(GroupId),
    /// A session with a damaged block whose repair has failed.
    UnrepairedSession(SessionId),
    /// A group whose snapshots keep failing, with the cause.
    SnapshotFails(String),
    /// What keeps the shard from completing deletions until an operator acts.
    ErasureBlocked(String),
    ErasureOverdue(OverdueErasure),
    ShortOfCpu,
    Sick(Sickness),
    Crashing(Crashes),
    /// By how much the node's clock is ahead, or behind if negative.
    WrongClock {
        seconds: i64,
    },
    /// A data node whose clock differs from this node's, whichever is right.
    ClockDiffers(NameTag),
    /// A data node that this node does not hear although another node does.
    BrokenLink(NameTag),
    /// A node that has repeatedly failed to take over groups or to keep them.
    AvoidedNode(NameTag),
}

impl Shard {
    /// The present conditions. The first shard also has those of the whole node.
    pub fn conditions(&self, now: Now) -> Vec<Condition> {
        let declined = self.health.declined.filter(|(_, at)| now.monotonic < *at + DECLINE_TTL);
        let single = [
            self.no_space().then_some(Condition::NoSpace),
            self.is_full().then_some(Condition::Full),
            declined.map(|(reason, _)| Condition::DeclinesEntries(reason)),
            self.sessions_exceed_budget().then_some(Condition::SessionsFull),
            self.log_read_fails().then_some(Condition::LogUnreadable),
            self.damaged_block().cloned().map(Condition::FoundDamagedBlock),
            self.last_damaged_chunk().map(Condition::FoundDamagedChunk),
            self.damaged_chunk().map(Condition::DamagedChunk),
            self.damaged_table().map(Condition::DamagedTable),
            self.unhealable_group().map(Condition::UnhealableGroup),
            self.unrepaired_session().cloned().map(Condition::UnrepairedSession),
            self.snapshot_failure().map(Condition::SnapshotFails),
            self.erasure_obstacle().map(Condition::ErasureBlocked),
            self.overdue_erasure().map(Condition::ErasureOverdue),
            self.is_slow().then_some(Condition::ShortOfCpu),
            self.sickness().map(Condition::Sick),
        ];
        let mut conditions: Vec<Condition> = single.into_iter().flatten().collect();
        conditions.extend(self.avoided_nodes().into_iter().map(Condition::AvoidedNode));

        if self.options.shard == ShardId(0) {
            let clock_error = self.clock_error_seconds();
            conditions.extend(self.repeated_crashes().map(Condition::Crashing));
            conditions.extend(clock_error.map(|seconds| Condition::WrongClock { seconds }));
            conditions.extend(self.differing_clocks(now).into_iter().map(Condition::ClockDiffers));
            conditions.extend(self.broken_links().into_iter().map(Condition::BrokenLink));
        }
        conditions
    }
}

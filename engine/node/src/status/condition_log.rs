//! Logs when a condition of a shard begins and ends, and why leaderships move.

use std::mem::discriminant;
use std::time::{Duration, Instant};

use model::config::SESSION_STORE_MAX_SIZE;
use model::ids::ShardId;
use shard::effect::FileName;
use shard::{Condition, LeadershipMove, MoveReason};

use crate::status::node_status::NodeStatus;
use crate::storage::layout::ShardDir;

/// How long a condition must be gone before that is logged, since many return at once.
const END_DELAY: Duration = Duration::from_secs(5);

/// The conditions whose beginning is logged, each with the time when it was last present.
#[derive(Debug, Default)]
pub(crate) struct ConditionLog {
    active: Vec<(Condition, Instant)>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Began(Condition),
    Ended(Condition),
}

impl ConditionLog {
    /// The differences between a shard's conditions and those of the earlier calls.
    pub(crate) fn update(&mut self, conditions: &[Condition], now: Instant) -> Vec<Change> {
        let mut changes = Vec::new();
        for condition in conditions {
            match self.active.iter_mut().find(|(known, _)| is_same(known, condition)) {
                Some((_, seen_at)) => *seen_at = now,
                None => {
                    self.active.push((condition.clone(), now));
                    changes.push(Change::Began(condition.clone()));
                }
            }
        }
        let ended = self.active.extract_if(.., |(_, seen_at)| *seen_at + END_DELAY <= now);
        changes.extend(ended.map(|(condition, _)| Change::Ended(condition)));
        changes
    }
}

/// Each damage and each other node is news. A new measurement or cause of one condition is none.
fn is_same(one: &Condition, other: &Condition) -> bool {
    match one {
        Condition::FoundDamagedBlock(_)
        | Condition::FoundDamagedChunk(_)
        | Condition::DamagedTable(_)
        | Condition::BrokenLink(_)
        | Condition::AvoidedNode(_) => one == other,
        _ => discriminant(one) == discriminant(other),
    }
}

impl Change {
    pub(crate) fn log(&self, ShardId(shard): ShardId, dir: &ShardDir, status: &NodeStatus) {
        match self {
            Change::Began(condition) => log_beginning(condition, shard, dir, status),
            Change::Ended(condition) => {
                if let Some(text) = text_of_end(condition) {
                    tracing::info!(shard, "{text}");
                }
            }
        }
    }
}

fn log_beginning(condition: &Condition, shard: u32, dir: &ShardDir, status: &NodeStatus) {
    match condition {
        Condition::NoSpace => tracing::warn!(shard, "no room on the disk: appends may be refused"),
        Condition::DeclinesEntries(reason) => {
            tracing::warn!(shard, %reason, "declining the entries of leaders");
        }
        Condition::SessionsFull => tracing::warn!(
            shard,
            "sessions hold all the memory that {} allows: new ones are refused",
            SESSION_STORE_MAX_SIZE.name
        ),
        Condition::LogUnreadable => tracing::error!(
            shard,
            "a part of the log cannot be read again; trying once more every half second"
        ),
        Condition::FoundDamagedBlock(block) => tracing::error!(
            file = %dir.file(block.file).display(),
            offset = block.offset,
            session = block.session.as_str(),
            cause = block.cause,
            "a block of events is damaged"
        ),
        Condition::FoundDamagedChunk(chunk) => tracing::error!(
            file = %dir.file(FileName::Chunk(*chunk)).display(),
            "a chunk's header, directory or trailer is damaged: check the disk"
        ),
        Condition::DamagedTable(damage) => tracing::error!(
            file = %dir.file(damage.file).display(),
            offset = damage.offset,
            "a page of a table is damaged: check the disk; a single node may need a backup"
        ),
        Condition::ShortOfCpu => {
            tracing::warn!(shard, "shard is short of CPU: handing leadership to other nodes");
        }
        Condition::Sick(sickness) => {
            tracing::warn!(shard, "node {sickness}: giving up leaderships");
        }
        Condition::Crashing(crashes) => tracing::warn!(
            crashes = crashes.0,
            seconds = crashes.probation().as_millis() / 1_000,
            "node keeps crashing: it leads only where no other node can"
        ),
        Condition::WrongClock { seconds } => tracing::error!(
            seconds,
            "the clock differs from those of most nodes: giving up leaderships"
        ),
        Condition::BrokenLink(node) => {
            tracing::warn!(node = status.name_of(*node), "the link to a running node is broken");
        }
        Condition::AvoidedNode(node) => tracing::warn!(
            shard,
            node = status.name_of(*node),
            "withholding leaderships from a node after repeated failures"
        ),
        // These only refine another condition, or change with each check. The report has them.
        Condition::Full
        | Condition::DamagedChunk(_)
        | Condition::UnhealableGroup(_)
        | Condition::UnrepairedSession(_)
        | Condition::SnapshotFails(_)
        | Condition::ErasureBlocked(_)
        | Condition::ErasureOverdue(_)
        | Condition::ClockDiffers(_) => {}
    }
}

fn text_of_end(condition: &Condition) -> Option<&'static str> {
    Some(match condition {
        Condition::NoSpace => "room on the disk again",
        Condition::DeclinesEntries(_) => "accepting the entries of leaders again",
        Condition::SessionsFull => "new sessions are no longer refused",
        Condition::LogUnreadable => "the log can be read again",
        Condition::ShortOfCpu => "shard has enough CPU again",
        Condition::Sick(_) | Condition::Crashing(_) => "node is fit to lead again",
        Condition::WrongClock { .. } => "the clock no longer differs from those of most nodes",
        _ => return None,
    })
}

pub(crate) fn log_move(moved: LeadershipMove, ShardId(shard): ShardId, status: &NodeStatus) {
    let LeadershipMove { reason, node, groups } = moved;
    let reason = match reason {
        MoveReason::Preferred => "an operator prefers that node",
        MoveReason::Balance => "that node is their usual leader",
        MoveReason::Drained => "this node is drained or stopping",
        MoveReason::NoRoom => "this node's disk is full",
        MoveReason::WrongClock => "this node's clock is wrong",
        MoveReason::Damage => "this node has damaged records",
        MoveReason::ShortOfCpu => "this node is short of CPU",
        MoveReason::SlowNetwork => "this node has a slow network",
        MoveReason::SlowDisk => "this node has a slow disk",
        MoveReason::FailingArchive => "this node cannot write to the archive",
        MoveReason::Crashes => "this node keeps crashing",
        MoveReason::BrokenLink => "that node reaches more members",
        MoveReason::StalledDisk => "this node's disk does not respond",
        MoveReason::LeaderSilent => "that node led them, and has fallen silent",
    };
    let node = node.map(|node| status.name_of(node));
    tracing::info!(shard, groups, node, reason, "leaderships move");
}

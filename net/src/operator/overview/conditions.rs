//! Turns the conditions of a node's shards into the keys of its report.

use model::ids::ShardId;
use node::NodeStatus;
use node::storage::layout::ShardDir;
use shard::Condition;
use shard::effect::FileName;

use super::node_report::NodeReport;
use super::overdue_erasure;
use crate::operator::{Operator, name_of};

/// A report with nothing but these keys. If several shards have a condition, the first one
/// supplies its details.
pub(super) fn report(operator: &Operator, status: &NodeStatus) -> NodeReport {
    let known = operator.known(status);
    let shards = (0..).map(ShardId).zip(status.shards());
    let conditions = shards.flat_map(|(id, shard)| {
        shard.into_iter().flat_map(|shard| shard.conditions).map(move |condition| (id, condition))
    });

    let (mut report, mut overdue) = (NodeReport::default(), Vec::new());
    for (shard, condition) in conditions {
        match condition {
            Condition::NoSpace => report.no_space = true,
            Condition::Full => report.disk_is_full = true,
            Condition::DamagedChunk(chunk) => {
                let dir = ShardDir::new(&operator.config.data_dir, shard);
                let path = dir.file(FileName::Chunk(chunk));
                keep_first(&mut report.damaged_chunk, path.display().to_string());
            }
            Condition::DamagedTable(damage) => {
                keep_first(&mut report.damaged_table, damage.to_string());
            }
            Condition::UnhealableGroup(group) => keep_first(&mut report.unhealable_group, group.0),
            Condition::UnrepairedSession(session) => {
                keep_first(&mut report.unrepaired_session, session.as_str().to_owned());
            }
            Condition::SnapshotFails(text) => keep_first(&mut report.snapshot_failure, text),
            Condition::ErasureBlocked(text) => keep_first(&mut report.erasure_obstacle, text),
            Condition::ErasureOverdue(erasure) => overdue.push(erasure),
            Condition::ShortOfCpu => report.slow = true,
            Condition::Sick(sickness) => keep_first(&mut report.sickness, sickness.to_string()),
            Condition::Crashing(crashes) => {
                report.crashes = crashes.0;
                report.restarting_nodes.push(name_of(&known, status.own()));
            }
            Condition::WrongClock { seconds } => report.clock_error_seconds = Some(seconds),
            Condition::ClockDiffers(node) => report.differing_clocks.push(name_of(&known, node)),
            Condition::BrokenLink(node) => report.broken_links.push(name_of(&known, node)),
            Condition::AvoidedNode(node) => report.avoided_nodes.push(name_of(&known, node)),
            // `SessionStore` reports it, with the use of that memory.
            Condition::SessionsFull => {}
            // Each explains a condition above, or why the node is not ready. The log has them.
            Condition::DeclinesEntries(_)
            | Condition::LogUnreadable
            | Condition::FoundDamagedBlock(_)
            | Condition::FoundDamagedChunk(_) => {}
        }
    }

    report.avoided_nodes.sort_unstable();
    report.avoided_nodes.dedup();
    if let Some(oldest) = overdue.iter().max_by_key(|erasure| erasure.age) {
        keep_first(
            &mut report.erasure_obstacle,
            overdue_erasure::describe(operator, oldest, &known),
        );
    }
    report
}

fn keep_first<T>(field: &mut Option<T>, value: T) {
    field.get_or_insert(value);
}

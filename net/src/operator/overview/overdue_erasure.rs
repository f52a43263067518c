//! Describes erasure that has taken longer than promised. Its age decides that it is a problem, and
//! errors only explain it.

use model::cluster::NodeName;
use model::config::ERASE_WITHIN;
use model::ending::Holder;
use shard::effect::{ErasureStage, OverdueErasure};

use crate::operator::{Operator, name_of};

/// Says what the erasure waits for.
pub(super) fn describe(
    operator: &Operator,
    erasure: &OverdueErasure,
    known: &[NodeName],
) -> String {
    let OverdueErasure { age, stage } = erasure;
    let seconds = age.as_millis() / 1_000;

    let name = |holder: &Holder| match holder {
        Holder::Node(member) => format!("node {}", name_of(known, member.tag())),
        Holder::Archive(_) => {
            let error = operator.archive.as_ref().and_then(|archive| archive.look().erase_error);
            format!("the archive{}", error.map(|text| format!(" ({text})")).unwrap_or_default())
        }
    };
    let cause = match stage {
        ErasureStage::Expired => {
            return format!("a session has expired {seconds} s ago, and is not deleted yet");
        }
        ErasureStage::Copying => ", for a copy of the events that forks share".to_owned(),
        ErasureStage::Erasing(holders) if holders.is_empty() => String::new(),
        ErasureStage::Erasing(holders) => {
            format!(", for {}", Vec::from_iter(holders.iter().map(name)).join(" and "))
        }
    };
    let limit = ERASE_WITHIN.name;
    format!("an erasure exceeds {limit}, and has waited {seconds} s{cause}")
}

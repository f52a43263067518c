//! This node's part of a list. Each shard first gets only its share of the page, since the node
//! would drop most rows of a whole page from each.

use model::api::{List, Reply};
use model::ids::ShardId;

use super::parts::Parts;
use crate::routing::gateway::Gateway;
use crate::routing::hub::Call;

/// The rows that a shard is asked for.
#[derive(Debug, Clone, Copy)]
struct Share {
    shard: ShardId,
    limit: u32,
}

impl Gateway {
    /// The rows of a list that lie in groups which this node leads, and those groups.
    pub async fn list_here(&self, list: List) -> Reply {
        let placement = self.hub().placement;
        let mut parts = Parts::new(placement, &list);
        let limit = share_of(list.limit, 1, placement.shards());
        let shards = (0..placement.shards()).map(ShardId);
        let mut shares: Vec<Share> = shards.map(|shard| Share { shard, limit }).collect();

        let mut asked = shares.clone();
        while !asked.is_empty() {
            if let Err(refusal) = self.ask_shards(&list, &asked, &mut parts).await {
                return refusal;
            }

            // A shard repeats its search for a whole page. If it continued after its last row, it
            // would miss a chat that has become active meanwhile.
            let short = parts.short_sources();
            asked.clear();
            for share in &mut shares {
                if share.limit < list.limit && short.contains(&share.shard.0) {
                    share.limit = list.limit;
                    asked.push(*share);
                }
            }
        }
        parts.into_page()
    }

    async fn ask_shards(
        &self,
        list: &List,
        shares: &[Share],
        parts: &mut Parts,
    ) -> Result<(), Reply> {
        let ask = |share: &Share| {
            self.hub().start_list(share.shard, List { limit: share.limit, ..list.clone() })
        };
        let calls: Vec<Call> = shares.iter().map(ask).collect();

        for (call, Share { shard, .. }) in calls.into_iter().zip(shares) {
            match call.await {
                Reply::Sessions { rows, more, groups } => parts.put(shard.0, rows, more, groups),
                // The shard has ended. Another node leads its groups, or will.
                Reply::NotLeader { .. } => parts.withdraw(shard.0),
                refusal => return Err(refusal),
            }
        }
        Ok(())
    }
}

/// The rows to request from a shard with a weight out of a total. Hashes spread the sessions, so a
/// margin of three standard deviations is nearly always enough.
pub(crate) fn share_of(limit: u32, weight: u32, total_weight: u32) -> u32 {
    let mean = limit.saturating_mul(weight).div_ceil(total_weight);
    limit.min(mean.saturating_add(3 * mean.isqrt() + 1))
}

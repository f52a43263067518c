//! This node's part of a list. It asks only the shards that may have rows. Each first gets only its
//! share of the page, since the node would drop most rows of a whole page from each.

use std::time::Instant;

use model::api::{List, Reply};

use super::parts::Parts;
use super::summaries::{ListPlan, Share};
use crate::routing::gateway::Gateway;
use crate::routing::hub::Call;

/// The source of the part that stands for all shards that are not asked.
const SKIPPED_SHARDS: u32 = u32::MAX;

impl Gateway {
    /// The rows of a list that lie in groups which this node leads, and those groups.
    pub async fn list_here(&self, list: List) -> Reply {
        let hub = self.hub();
        let ListPlan { mut shares, skipped_groups } = hub.summaries.plan(&list, Instant::now());
        let mut parts = Parts::new(hub.placement, &list);
        parts.put(SKIPPED_SHARDS, Vec::new(), false, skipped_groups);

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

//! What any core can learn of a shard without asking it: the groups that it lists, and the lists
//! for which it has no row.

use std::sync::Arc;

use model::api::List;
use model::doubling::RangeSet;
use model::ids::Instant;

use crate::state::index::list_keys::ListFilter;
use crate::state::machine::Machine;
use crate::tables::Tables;
use crate::tables::keys::list_hash;
use crate::tables::unflushed_keys::ChainedFilter;

/// A shard's summary for lists. Its filters also show the sessions that arrive later.
#[derive(Debug, Clone)]
pub struct ListSummary {
    contents: Arc<Contents>,
    pub(crate) expires_at: Instant,
}

#[derive(Debug)]
struct Contents {
    groups: RangeSet,
    group_count: u32,
    tables: Tables,
    unflushed_keys: Arc<ChainedFilter>,
}

/// A list's conditions, as summaries know them.
#[derive(Debug)]
pub struct ListProbe {
    /// Each session of the list has one hash of each set.
    conditions: Vec<Vec<u64>>,
}

impl ListProbe {
    pub fn of(list: &List) -> ListProbe {
        let filter = ListFilter::by(list);
        // A shard may have a row for any list without a keyed condition.
        let choices = if filter.wanted().is_empty() { Vec::new() } else { filter.choices() };
        let hashes = |keys: Vec<u32>| keys.into_iter().map(list_hash).collect();
        ListProbe { conditions: choices.into_iter().map(hashes).collect() }
    }
}

impl ListSummary {
    pub(crate) fn new(groups: RangeSet, machine: &Machine, expires_at: Instant) -> ListSummary {
        let contents = Contents {
            group_count: u32::try_from(groups.iter().count()).expect("groups have 32 bits"),
            groups,
            tables: machine.residency.tables.clone(),
            unflushed_keys: machine.sessions.unflushed_keys.first(),
        };
        ListSummary { contents: Arc::new(contents), expires_at }
    }

    /// The groups that the shard's response to a list would cover.
    pub fn groups(&self) -> &RangeSet {
        &self.contents.groups
    }

    pub fn group_count(&self) -> u32 {
        self.contents.group_count
    }

    /// Whether the shard would surely respond to a list without a row.
    pub fn rules_out(&self, probe: &ListProbe, now: Instant) -> bool {
        let Contents { groups, tables, unflushed_keys, .. } = &*self.contents;
        let may_have = |hash: &u64| unflushed_keys.may_have(*hash) || tables.may_have_list(*hash);
        let is_unmet = |hashes: &Vec<u64>| !hashes.iter().any(may_have);

        now < self.expires_at && (groups.is_empty() || probe.conditions.iter().any(is_unmet))
    }
}

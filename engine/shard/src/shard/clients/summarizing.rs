//! Keeps the shard's [summary](crate::readers::lists::summary), by which lists skip it.
//!
//! Each tick renews the summary. A shard that stops ticking may be deposed without knowing it, so
//! the summary expires before another node can win an election. Any change of the listed groups
//! withdraws the summary until the next tick.

use model::doubling::RangeSet;
use model::ids::{Duration, Instant, Now};
use model::reconcile::Hold;

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::readers::lists::summary::ListSummary;
use crate::shard::Shard;

#[derive(Debug, Default)]
pub(super) struct Summarizing {
    summary: Option<ListSummary>,
    /// Whether the driver's copy is outdated, whatever the counts say.
    is_due: bool,
    /// The time of a tick that has yet to renew the summary.
    ticked_at: Option<Instant>,
    /// The counts when the driver last asked.
    showing_changes: u64,
    split_changes: u64,
    /// The checkpoints before the summary was made. Each replaces the tables.
    checkpoints: u64,
}

impl Summarizing {
    pub(super) fn withdraw(&mut self) {
        self.summary = None;
        self.is_due = true;
    }
}

impl Shard {
    /// Whether [`Shard::take_leader_changes`] or [`Shard::list_summary`] has something new. The
    /// driver must publish both before it performs the turn's effects: a vote that leaves the node
    /// can let another one acknowledge writes.
    #[inline]
    pub fn has_news(&self) -> bool {
        let known = &self.queries.summarizing;
        self.active_groups.has_leader_changes()
            || known.is_due
            || known.split_changes != self.machine.splits.changes
    }

    /// The summary after a turn; `None` if every list must ask the shard.
    pub fn list_summary(&mut self) -> Option<ListSummary> {
        let known = &mut self.queries.summarizing;
        let have_groups_changed = known.showing_changes != self.active_groups.showing_changes
            || known.split_changes != self.machine.splits.changes;
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::SummarizeLostGroup) && known.ticked_at.is_none()
        {
            return known.summary.clone();
        }
        if have_groups_changed {
            known.summary = None;
        }
        known.showing_changes = self.active_groups.showing_changes;
        known.split_changes = self.machine.splits.changes;
        known.is_due = false;

        if let Some(ticked_at) = known.ticked_at.take() {
            self.renew_summary(ticked_at);
        }
        self.queries.summarizing.summary.clone()
    }

    pub(crate) fn tick_summary(&mut self, now: Now) {
        self.queries.summarizing.ticked_at = Some(now.monotonic);
        self.queries.summarizing.is_due = true;
    }

    fn renew_summary(&mut self, ticked_at: Instant) {
        // A held shard refuses lists, and no count shows when a campaign ends.
        if matches!(self.queries.hold, Hold::All) || self.splitting.campaigns().next().is_some() {
            self.queries.summarizing.summary = None;
            return;
        }

        let expires_at = ticked_at.saturating_add(self.summary_ttl());
        let known = &mut self.queries.summarizing;
        if let Some(summary) = &mut known.summary
            && known.checkpoints == self.facts.checkpoints
        {
            summary.expires_at = expires_at;
            return;
        }

        let summary = ListSummary::new(self.summarized_groups(), &self.machine, expires_at);
        self.queries.summarizing.summary = Some(summary);
        self.queries.summarizing.checkpoints = self.facts.checkpoints;
    }

    /// How long a summary lasts after a tick.
    fn summary_ttl(&self) -> Duration {
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::TrustSilentShard) {
            return Duration::MAX;
        }
        let cluster = &self.options.cluster;
        // A follower's timeout may begin with a pulse from before the tick. A single node has no
        // rival, and ticks less often.
        cluster.timing.election_timeout() / if cluster.is_alone() { 1 } else { 2 }
    }

    /// The listed groups as of their last turns, since only those turns count changes.
    fn summarized_groups(&self) -> RangeSet {
        let splits = &self.machine.splits;
        let showing = self.active_groups.showing_all().map(|slot| self.groups[slot].id);
        showing.filter(|group| splits.is_whole(*group)).map(|group| splits.range(group)).collect()
    }
}

//! Restores subscriptions after all other sessions: they deliver at once, and a feed would take a
//! missing session for a deleted one. A cluster that does not own the archive may be a rehearsal,
//! and must not call the webhooks of production.

use std::collections::BTreeSet;

use model::api::SessionRow;
use model::ids::SessionId;
use model::intent::{FEED_FIRST_LEAF, FEED_STATE, SUBSCRIPTION_STATE};

use super::ownership::Access;
use super::{Listed, Restoring};
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::import::Sent;

/// The sessions that hold subscriptions, and the positions of feeds.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// In the order of their restore. A feed needs its leaves, and a server removes them if it
    /// finds the first one without the feed.
    rounds: [Vec<Part>; 3],
    webhooks: BTreeSet<SessionId>,
}

#[derive(Debug)]
struct Part {
    session: SessionId,
    subscription: SessionId,
}

impl Subscriptions {
    /// Returns whether the session is one of these.
    pub(super) fn take(&mut self, row: &SessionRow) -> bool {
        let round = match row.id.as_str().strip_prefix(FEED_STATE) {
            Some(leaf) => usize::from(leaf.ends_with(FEED_FIRST_LEAF)),
            None if row.id.as_str().starts_with(SUBSCRIPTION_STATE) => 2,
            None => return false,
        };
        let subscription = net::feed_of_leaf(row).unwrap_or_else(|| row.id.clone());
        self.rounds[round].push(Part { session: row.id.clone(), subscription });
        self.webhooks.extend(net::is_webhook(row).then(|| row.id.clone()));
        true
    }
}

impl Restoring<'_> {
    /// Also returns the number of webhooks that it has left out.
    pub(crate) fn subscriptions(
        &self,
        listed: &mut Listed,
        takes_webhooks: bool,
    ) -> Result<(Sent, usize), Failure> {
        let Subscriptions { rounds, webhooks } = std::mem::take(&mut listed.subscriptions);
        let may_skip = !takes_webhooks && !webhooks.is_empty() && self.target.failure().is_none();
        let mut skipped = BTreeSet::new();
        if may_skip && let Some(why) = self.reason_to_skip() {
            output::note(&format!(
                "{} webhooks were not restored, because {why}; unless this is a rehearsal, repeat \
                 the command with `--webhooks`",
                webhooks.len()
            ));
            skipped = webhooks;
        }

        let mut sent = Sent::default();
        for parts in rounds {
            let wanted = parts.into_iter().filter(|it| !skipped.contains(&it.subscription));
            let named: Vec<SessionId> = wanted.map(|it| it.session).collect();
            if !named.is_empty() && self.target.failure().is_none() {
                let (late, more) = self.restore(Some(named))?;
                listed.damaged.extend(late.damaged);
                sent.add(more);
            }
        }
        Ok((sent, skipped.len()))
    }

    /// An archive that cannot be written is never owned, and must still be restored.
    fn reason_to_skip(&self) -> Option<String> {
        match self.claimant().access() {
            Ok(Access::Owner) => None,
            Ok(Access::Rejected(owner)) => Some(format!("cluster {owner} owns the archive")),
            Ok(Access::None(why)) => Some(why),
            Err(failure) => Some(failure.to_string()),
        }
    }
}

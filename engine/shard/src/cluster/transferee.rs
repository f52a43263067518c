//! Decides whether a leader keeps a group, or which voter gets it.

use model::cluster::NameTag;
use model::ids::Duration;
use model::limits::LEARNER_LAG_MAX;
use raft::NodeId;

use crate::cluster::node_health::Motive;
use crate::cluster::tag;

#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderView<'a> {
    pub(crate) name: NameTag,
    /// The node that operators want to lead the group.
    pub(crate) preferred: Option<NameTag>,
    /// The nodes that should hold the group, in the order in which they should lead it.
    pub(crate) wanted: &'a [NameTag],
    /// Whether it gives up its leaderships, because it must resign or is slower than other nodes.
    pub(crate) is_draining: bool,
    /// Whether it also gives up those for which operators prefer it.
    pub(crate) must_resign: bool,
    /// Whether its groups take no writes, not even the order that ends a drain.
    pub(crate) cannot_serve: bool,
    pub(crate) is_damaged: bool,
    pub(crate) is_busy: bool,
    pub(crate) has_slow_network: bool,
}

/// A voter other than the leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) id: NodeId,
    /// Whether it is alive and has the group's state.
    pub(crate) is_intact: bool,
    /// Whether it also accepts leaderships.
    pub(crate) can_lead: bool,
    /// Whether it would lead the group if operators preferred it, even if it is slow.
    pub(crate) can_lead_on_order: bool,
    /// Whether it is intact and would take the group's writes, even if it is drained.
    pub(crate) can_serve: bool,
    /// Whether it is also at worst slow, and would not give the group back.
    pub(crate) can_keep: bool,
    pub(crate) is_settled: bool,
    pub(crate) is_worse_connected: bool,
    /// The entries that it lacks; `None` unless it responds and replicates.
    pub(crate) lag: Option<u64>,
    /// Whether its earlier transfers allow one with this [motive](LeaderView::motive).
    pub(crate) accepts_transfer: bool,
    pub(crate) is_failing: bool,
    pub(crate) response_time: Duration,
}

/// The reasons, in the order in which they are tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransferReason {
    /// Operators prefer the voter. That holds even if either node is slow.
    Preferred,
    /// It is the first fit one of the nodes that should hold the group.
    Placement,
    /// The leader must give up the group, and none of those nodes is fit.
    OtherVoter,
    /// The leader must resign, and no voter accepts leaderships.
    LastResort,
    /// A damaged group heals only under another leader.
    Healing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StayReason {
    Preferred,
    /// The leader is the first of the nodes that should hold the group.
    Placement,
    /// A group is not served while its leader changes, which takes long on a busy node.
    Busy,
    NoFitVoter,
}

impl LeaderView<'_> {
    pub(crate) fn motive(&self, voter: NodeId) -> Motive {
        match () {
            () if self.is_draining || self.is_damaged => Motive::Urgent,
            () if self.preferred == Some(tag(voter)) => Motive::Order,
            () => Motive::Balance,
        }
    }
}

/// Most groups stay where they are, so `voters` is consumed only if the leader may not.
pub(crate) fn choose_transferee(
    leader: &LeaderView<'_>,
    voters: impl Iterator<Item = Candidate>,
) -> Result<(NodeId, TransferReason), StayReason> {
    let is_urgent = leader.is_draining || leader.is_damaged;
    if leader.preferred == Some(leader.name) && !leader.must_resign && !leader.is_damaged {
        return Err(StayReason::Preferred);
    }
    if !is_urgent && leader.preferred.is_none() {
        if leader.wanted.first() == Some(&leader.name) {
            return Err(StayReason::Placement);
        } else if leader.is_busy {
            return Err(StayReason::Busy);
        }
    }

    let voters: Vec<Candidate> = voters.collect();
    // Behind a slow network, all followers of a busy group seem to lag.
    let lag_max = if leader.has_slow_network { u64::MAX } else { LEARNER_LAG_MAX };
    let is_able = |voter: &&Candidate| {
        voter.is_intact && voter.accepts_transfer && voter.lag.is_some_and(|lag| lag <= lag_max)
    };
    let is_fit = |voter: &&Candidate| {
        let is_willing = voter.can_lead && (is_urgent || voter.is_settled);
        let is_ordered = voter.can_lead_on_order && leader.preferred == Some(tag(voter.id));
        (is_willing || is_ordered) && is_able(voter) && (is_urgent || !voter.is_worse_connected)
    };
    let is_selective = is_urgent && voters.iter().filter(is_fit).any(|voter| !voter.is_failing);
    let fit = || voters.iter().filter(is_fit).filter(|voter| !is_selective || !voter.is_failing);
    let named = |name: &NameTag| fit().find(|voter| tag(voter.id) == *name);

    let wanted = if is_urgent || !leader.is_busy { leader.wanted } else { &[] };
    let mut better = wanted.iter().take_while(|name| is_urgent || **name != leader.name);
    let choices = [
        (leader.preferred.as_ref().and_then(named), TransferReason::Preferred),
        (better.find_map(named), TransferReason::Placement),
        (fit().next().filter(|_| is_urgent), TransferReason::OtherVoter),
        (last_resort(leader, &voters), TransferReason::LastResort),
        (voters.iter().find(is_able).filter(|_| leader.is_damaged), TransferReason::Healing),
    ];
    let choice = choices.into_iter().find_map(|(voter, reason)| Some((voter?.id, reason)));
    choice.ok_or(StayReason::NoFitVoter)
}

/// The fastest slow voter, or else a drained one in the place of a leader that cannot serve.
fn last_resort<'a>(leader: &LeaderView, voters: &'a [Candidate]) -> Option<&'a Candidate> {
    // A willing voter that only lags is worth waiting for. One that is silent, or has just failed,
    // is only while the group is served.
    let is_awaited = |voter: &Candidate| {
        voter.can_lead && (!leader.cannot_serve || (voter.lag.is_some() && !voter.is_failing))
    };
    if !leader.must_resign || voters.iter().any(is_awaited) {
        return None;
    }

    // A slow follower of a busy group always seems to lag.
    let is_able = |voter: &&Candidate| {
        (voter.can_keep || (leader.cannot_serve && voter.can_serve))
            && voter.accepts_transfer
            && voter.lag.is_some()
    };
    let rank = |voter: &&Candidate| (!voter.can_keep, voter.is_failing, voter.response_time);
    voters.iter().filter(is_able).min_by_key(rank)
}

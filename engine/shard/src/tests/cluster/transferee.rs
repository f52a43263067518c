//! Which voter gets a leadership.

use model::cluster::{MemberId, NameTag};
use model::ids::Duration;
use model::limits::LEARNER_LAG_MAX;
use raft::NodeId;

use crate::cluster::node_health::Motive;
use crate::cluster::tag;
use crate::cluster::transferee::TransferReason::{
    Healing, LastResort, OtherVoter, Placement, Preferred,
};
use crate::cluster::transferee::{Candidate, LeaderView, StayReason, choose_transferee};

/// Nodes 1 to 3 should hold the group, in that order. Node 2 leads it.
fn leader(conditions: &str) -> LeaderView<'static> {
    let mut leader = LeaderView {
        name: NameTag(2),
        preferred: None,
        wanted: &[NameTag(1), NameTag(2), NameTag(3)],
        is_draining: false,
        must_resign: false,
        cannot_serve: false,
        is_damaged: false,
        is_busy: false,
        has_slow_network: false,
    };
    for condition in conditions.split_whitespace() {
        match condition {
            "first" => leader.wanted = &[NameTag(2), NameTag(1), NameTag(3)],
            "prefers-2" => leader.preferred = Some(NameTag(2)),
            "prefers-3" => leader.preferred = Some(NameTag(3)),
            "draining" => leader.is_draining = true,
            "resigning" => (leader.is_draining, leader.must_resign) = (true, true),
            "slow-network" => (leader.is_draining, leader.has_slow_network) = (true, true),
            "cannot-serve" => leader.cannot_serve = true,
            "damaged" => leader.is_damaged = true,
            "busy" => leader.is_busy = true,
            other => panic!("{other} is no condition of a leader"),
        }
    }
    leader
}

fn node(name: u32) -> NodeId {
    NodeId(MemberId::new(NameTag(name), 1).0)
}

/// A node's number, and how it differs from a fit voter. A higher number responds faster.
fn voter(description: &str) -> Candidate {
    let mut words = description.split_whitespace();
    let name: u32 = words.next().unwrap().parse().unwrap();
    let mut voter = Candidate {
        id: node(name),
        is_intact: true,
        can_lead: true,
        can_lead_on_order: true,
        can_serve: true,
        can_keep: true,
        is_settled: true,
        is_worse_connected: false,
        lag: Some(LEARNER_LAG_MAX),
        accepts_transfer: true,
        is_failing: false,
        response_time: Duration::from_secs(1) / u64::from(name),
    };
    for condition in words {
        match condition {
            "slow" => voter.can_lead = false,
            "drained" => {
                (voter.can_lead, voter.can_lead_on_order, voter.can_keep) = (false, false, false);
            }
            "damaged" => (voter.is_intact, voter.can_lead, voter.can_keep) = (false, false, false),
            "full" => (voter.can_lead, voter.can_serve, voter.can_keep) = (false, false, false),
            "new" => voter.is_settled = false,
            "cut" => voter.is_worse_connected = true,
            "lagging" => voter.lag = Some(LEARNER_LAG_MAX + 1),
            "silent" => voter.lag = None,
            "backed-off" => voter.accepts_transfer = false,
            "failing" => voter.is_failing = true,
            other => panic!("{other} is no condition of a voter"),
        }
    }
    voter
}

#[test]
fn a_leadership_moves_or_stays_for_a_reason() {
    const UNFIT: StayReason = StayReason::NoFitVoter;
    let rows = [
        ("prefers-2", "1, 3", Err(StayReason::Preferred)),
        ("prefers-2 draining", "1, 3", Err(StayReason::Preferred)),
        ("prefers-2 resigning", "1, 3", Ok((1, Placement))),
        ("prefers-2 damaged", "1, 3", Ok((1, Placement))),
        ("first", "1, 3", Err(StayReason::Placement)),
        ("first draining", "1, 3", Ok((1, Placement))),
        ("busy", "1, 3", Err(StayReason::Busy)),
        ("busy draining", "1, 3", Ok((1, Placement))),
        ("first busy prefers-3", "1, 3", Ok((3, Preferred))),
        ("prefers-3", "1, 3 slow new", Ok((3, Preferred))),
        ("prefers-3", "1, 3 damaged", Ok((1, Placement))),
        ("prefers-3", "1, 3 drained", Ok((1, Placement))),
        ("prefers-3 busy", "1, 3 drained", Err(UNFIT)),
        ("", "3, 1", Ok((1, Placement))),
        ("", "1 failing, 3", Ok((1, Placement))),
        ("", "1 slow, 3, 4", Err(UNFIT)),
        ("", "1 new, 3", Err(UNFIT)),
        ("", "1 cut, 3", Err(UNFIT)),
        ("", "1 lagging, 3", Err(UNFIT)),
        ("", "1 backed-off, 3", Err(UNFIT)),
        ("draining", "1 new cut, 3", Ok((1, Placement))),
        ("draining", "1 lagging, 4, 3", Ok((3, Placement))),
        ("draining", "1 failing, 3", Ok((3, Placement))),
        ("draining", "1 failing, 3 failing", Ok((1, Placement))),
        ("slow-network", "1 lagging, 3", Ok((1, Placement))),
        ("slow-network", "1 silent, 3", Ok((3, Placement))),
        ("draining", "1 slow, 3 failing, 4", Ok((4, OtherVoter))),
        ("draining", "1 slow, 3 slow", Err(UNFIT)),
        ("resigning", "1 slow, 3 slow lagging", Ok((3, LastResort))),
        ("resigning", "1 slow, 3 slow failing", Ok((1, LastResort))),
        ("resigning", "1 slow, 3 lagging", Err(UNFIT)),
        ("resigning", "1 slow silent, 3 slow backed-off, 4 drained", Err(UNFIT)),
        ("resigning", "1 silent, 3 slow", Err(UNFIT)),
        ("resigning cannot-serve", "1 slow, 3 drained", Ok((1, LastResort))),
        ("resigning cannot-serve", "1 drained, 3 full", Ok((1, LastResort))),
        ("resigning cannot-serve", "1 silent, 3 drained", Ok((3, LastResort))),
        ("resigning cannot-serve", "1 lagging, 3 drained", Err(UNFIT)),
        ("resigning cannot-serve", "1 failing backed-off, 3 drained", Ok((3, LastResort))),
        ("resigning", "1 failing backed-off, 3 slow", Err(UNFIT)),
        ("damaged", "1 damaged, 3 drained", Ok((3, Healing))),
        ("damaged", "1 damaged, 3 lagging", Err(UNFIT)),
        ("damaged resigning", "1 drained, 3 slow", Ok((3, LastResort))),
    ];
    for (conditions, voters, expected) in rows {
        let choice = choose_transferee(&leader(conditions), voters.split(',').map(voter));
        let choice = choice.map(|(id, reason)| (tag(id).0, reason));
        assert_eq!(choice, expected, "leader: {conditions}; voters: {voters}");
    }
}

#[test]
fn a_leader_in_its_place_examines_no_voter() {
    for conditions in ["first", "prefers-2", "busy"] {
        let voters = std::iter::from_fn(|| panic!("{conditions}: it examines a voter"));
        assert!(choose_transferee(&leader(conditions), voters).is_err());
    }
}

#[test]
fn the_motive_of_a_transfer_is_its_gravest_cause() {
    let rows = [
        ("", Motive::Balance),
        ("prefers-3", Motive::Order),
        ("prefers-3 draining", Motive::Urgent),
        ("prefers-3 damaged", Motive::Urgent),
    ];
    for (conditions, motive) in rows {
        assert_eq!(leader(conditions).motive(node(3)), motive, "{conditions}");
    }
}

//! A fault of one node that never ends.

use crate::base::count::Fault;
use crate::base::dice::{Concern, Dice};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ailment {
    /// The control: every other ailment must do no more harm than this one.
    Down,
    Full,
    StuckDisk,
    /// Each write takes 0.15 to 0.25 s.
    SlowDisk,
    /// Round trips take 0.4 s.
    SlowNetwork,
    Mute,
    Deaf,
    /// The link to one other node is cut.
    BrokenLink,
    NarrowLink,
    RestartLoop,
    /// The archive refuses all its requests.
    NoArchive,
    WrongClock,
}

/// The ill node's part in its groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Voter,
    /// It is added to the cluster once it is ill.
    Learner,
    /// It is removed from the cluster once it is ill.
    Removed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Illness {
    pub(crate) ailment: Ailment,
    pub(crate) role: Role,
    /// The ailment of another node. Both nodes are voters then.
    pub(crate) second: Option<Ailment>,
    /// Whether a healthy node is drained beside those two.
    pub(crate) drains: bool,
}

/// Each ailment with its name on the command line, and its counter.
pub(crate) const AILMENTS: [(Ailment, &str, Fault); 12] = [
    (Ailment::Down, "down", Fault::StaysDown),
    (Ailment::Full, "full", Fault::StaysFull),
    (Ailment::StuckDisk, "stuck-disk", Fault::StaysStuck),
    (Ailment::SlowDisk, "slow-disk", Fault::DiskStaysSlow),
    (Ailment::SlowNetwork, "slow-network", Fault::NetworkStaysSlow),
    (Ailment::Mute, "mute", Fault::StaysMute),
    (Ailment::Deaf, "deaf", Fault::StaysDeaf),
    (Ailment::BrokenLink, "broken-link", Fault::LinkStaysBroken),
    (Ailment::NarrowLink, "narrow-link", Fault::LinkStaysNarrow),
    (Ailment::RestartLoop, "restart-loop", Fault::KeepsRestarting),
    (Ailment::NoArchive, "no-archive", Fault::StaysWithoutArchive),
    (Ailment::WrongClock, "wrong-clock", Fault::ClockStaysWrong),
];

pub(crate) const ROLES: [(Role, &str, Fault); 3] = [
    (Role::Voter, "voter", Fault::IllVoter),
    (Role::Learner, "learner", Fault::IllLearner),
    (Role::Removed, "removed", Fault::IllRemovedNode),
];

impl Illness {
    pub(crate) fn of(seed: u64) -> Illness {
        let mut dice = Dice::new(seed, Concern::Illness);
        let (ailment, role) = (dice.pick(&AILMENTS).0, dice.pick(&ROLES).0);
        let second = dice.permille(333).then(|| dice.pick(&AILMENTS).0);
        Illness { ailment, role, second, drains: dice.permille(500) }
    }

    pub(crate) fn has(self, ailment: Ailment) -> bool {
        self.ailment == ailment || self.second == Some(ailment)
    }
}

impl Ailment {
    pub(crate) fn fault(self) -> Fault {
        AILMENTS.into_iter().find(|it| it.0 == self).expect("the table is complete").2
    }

    /// Whether the node still acknowledges entries in time, so that a quorum can rely on it.
    pub(crate) fn keeps_vote(self) -> bool {
        matches!(self, Ailment::SlowDisk | Ailment::NoArchive | Ailment::WrongClock)
    }
}

impl Role {
    pub(crate) fn fault(self) -> Fault {
        ROLES.into_iter().find(|it| it.0 == self).expect("the table is complete").2
    }
}

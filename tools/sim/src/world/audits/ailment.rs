//! Some runs end with one node that stays ill. What finishes while that node is down must also
//! finish beside it, at most one detection time later. No other fault happens meanwhile, since a
//! timeout or an election could end a wait by accident.

mod clocks;
mod duties;
mod pair;

use histories::verdict::Kind;
use model::limits::SLOW_PAUSE_MAX;
use objects::archiver::ARCHIVE_FAILING_AFTER;
use raft::NodeId;

use crate::base::queue::{SECOND, Time};
use crate::faults::ailment::{Ailment, Illness, Role};
use crate::world::World;
use crate::world::infection::RESTART_PERIOD_MAX;
use crate::world::run::MEMBERS;

/// With fewer replicas, one node is no minority.
const REPLICAS_MIN: usize = 3;
/// The time in which the nodes adapt to a slow, stuck or full node, a cut or a wrong clock.
const DETECTION: u64 = 10 * SECOND;
/// The crashes after which a node leaves leading to others, and one period more.
const RESTARTS_DETECTED: u64 = 4;

/// The ill node, and what the audit knows of it.
#[derive(Debug, Clone, Copy)]
struct Patient {
    node: usize,
    ailment: Ailment,
    /// The node that takes its place, or that has done so.
    spare: Option<usize>,
    /// When the other nodes must have adapted.
    detected_at: Time,
}

/// What has not finished in time.
type Outcome<T = ()> = Result<T, String>;

impl World {
    pub(in crate::world) fn audit_ailment(&mut self) {
        let replicas = self.nodes.len().min(self.options.factor as usize);
        let Some(illness) = self.options.illness else { return };
        if REPLICAS_MIN <= replicas
            && !self.options.has_other_lasting_faults()
            && self.findings.is_empty()
            && let Err(what) = self.endure_illness(illness)
        {
            let groups: String = self.groups().map(|it| self.describe_group(it) + "\n").collect();
            self.findings.add(Kind::HarmedByMinority, format!("{illness:?}: {what}{groups}"));
        }
    }

    fn endure_illness(&mut self, illness: Illness) -> Outcome {
        let Illness { ailment, role, second, drains } = illness;
        let last = self.nodes.len() - 1;
        let spare = (REPLICAS_MIN <= last).then_some(last);
        let role = if spare.is_some() && second.is_none() { role } else { Role::Voter };
        let node = if role == Role::Learner { last } else { self.turns.index(last) };
        let mut patient = Patient { node, ailment, spare, detected_at: self.now() };

        self.move_groups_to(|it| Some(it) != spare);
        if self.founders.len() == 1 {
            self.restart_into_cluster();
        }
        self.await_members(patient)?;
        // A clock that drifts may count the probation slowly.
        let probation = 2 * SLOW_PAUSE_MAX.as_micros();
        self.finishes(patient, probation, "earlier crashes no longer count", |world| {
            let mut shards = (0..world.nodes.len()).flat_map(|node| world.shards_of(node));
            shards.all(|shard| shard.repeated_crashes().is_none())
        })?;
        // The leaderships return to the nodes that should have them.
        self.run_until(self.now() + 3 * SECOND);
        if let Some(second) = second {
            return self.endure_pair(patient, second, drains);
        }
        if ailment == Ailment::WrongClock {
            self.endure_undetected_clocks(patient)?;
        }
        let chats = self.begin_runs(patient)?;

        self.infect(node, ailment);
        self.counters.count(ailment.fault());
        self.counters.count(role.fault());
        patient.detected_at = self.now() + detection_time(ailment);
        match role {
            Role::Voter => {}
            Role::Learner => self.move_groups_to(|_| true),
            Role::Removed => self.move_groups_to(|it| it != node),
        }
        let deleted = self.check_duties(patient, &chats)?;

        if patient.spare.is_some() {
            self.move_groups_to(|it| it != node);
            self.await_members(patient)?;
            self.check_complete_receipts(patient, &deleted)?;
        }
        Ok(())
    }

    fn move_groups_to(&mut self, holds_data: impl Fn(usize) -> bool) {
        self.write = (0..self.nodes.len()).filter(|node| holds_data(*node)).collect();
        self.spread_intent();
    }

    fn await_members(&mut self, patient: Patient) -> Outcome {
        let what = "the groups have their wanted members";
        self.finishes(patient, MEMBERS, what, |world| world.unsettled().is_empty())
    }

    /// Waits for a condition that takes `micros` beside a node that is down, after an election.
    fn finishes(
        &mut self,
        patient: Patient,
        micros: u64,
        what: &str,
        is_so: impl FnMut(&mut World) -> bool,
    ) -> Outcome {
        let deadline = self.now().max(patient.detected_at) + self.election_recovery() + micros;
        let text = || format!("node {} is ill, and it takes too long until {what}", patient.node);
        self.holds_by(deadline, is_so).then_some(()).ok_or_else(text)
    }

    fn healthy_nodes(&self, patient: Patient) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| *node != patient.node).collect()
    }

    fn id_of(&self, patient: Patient) -> NodeId {
        self.nodes[patient.node].id()
    }
}

fn detection_time(ailment: Ailment) -> u64 {
    match ailment {
        Ailment::Down => 0,
        Ailment::RestartLoop => RESTARTS_DETECTED * RESTART_PERIOD_MAX,
        Ailment::NoArchive => ARCHIVE_FAILING_AFTER.as_secs() * SECOND + DETECTION,
        _ => DETECTION,
    }
}

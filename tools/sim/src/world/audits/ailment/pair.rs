//! Two nodes stay ill at once, and an operator may drain a third. While a majority can vote, every
//! group must take writes, since the order that ends a drain is one.

use model::ids::{GroupId, SessionId};

use super::{Outcome, Patient, detection_time};
use crate::base::count::Fault;
use crate::base::queue::SECOND;
use crate::faults::ailment::Ailment;
use crate::world::World;
use crate::world::audits::probes::{append_text, create};

/// With fewer replicas, two nodes are no minority.
const REPLICAS_FOR_TWO: usize = 5;
/// Rounds of writes, a second apart. A drain ends within them.
const ROUNDS: usize = 6;

impl World {
    pub(super) fn endure_pair(&mut self, first: Patient, other: Ailment, drains: bool) -> Outcome {
        let others: Vec<usize> =
            self.write.iter().copied().filter(|it| *it != first.node).collect();
        let index = self.turns.index(others.len());
        let (second, healthy) = (others[index], others[(index + 1) % others.len()]);
        let replicas = self.write.len().min(self.options.factor as usize);
        let ailments = survivable([first.ailment, other], replicas);

        let chats = self.chat_in_each_group();
        let mut patient = first;
        for chat in &chats {
            self.carry_out_beside(patient, &create(chat))?;
        }
        for (node, ailment) in [first.node, second].into_iter().zip(ailments) {
            self.infect(node, ailment);
            self.counters.count(ailment.fault());
            self.run_until(self.now() + detection_time(ailment));
            patient = Patient { node, ailment, detected_at: self.now(), ..first };
        }
        self.counters.count(Fault::TwoIllNodes);
        self.check_writes(patient, &chats)?;

        if drains {
            self.draining.insert(healthy);
            self.spread_intent();
            self.counters.count(Fault::DrainBesideIllNodes);
            self.check_writes(patient, &chats)?;
            self.end_drain(healthy, false);
            self.check_writes(patient, &chats)?;
        }
        Ok(())
    }

    fn check_writes(&mut self, patient: Patient, chats: &[SessionId]) -> Outcome {
        for _ in 0..ROUNDS {
            self.run_until(self.now() + SECOND);
            for chat in chats {
                self.carry_out_beside(patient, &append_text(chat, "beside-two"))?;
            }
        }
        Ok(())
    }

    fn chat_in_each_group(&self) -> Vec<SessionId> {
        let chat_in = |group| {
            let mut names = (0..u32::MAX).map(|number| format!("pair-{number}"));
            let name = names.find(|name| self.group_of(name) == GroupId(group));
            SessionId::new(name.expect("names fall into all groups")).expect("it is not empty")
        };
        self.groups().map(chat_in).collect()
    }
}

/// The two ailments in the order of their onset, changed so that every group can work. A wrong
/// clock comes first, because only a majority of right ones can show it.
fn survivable(mut ailments: [Ailment; 2], replicas: usize) -> [Ailment; 2] {
    ailments.sort_by_key(|it| (*it != Ailment::WrongClock, !it.keeps_vote()));
    match ailments {
        [Ailment::WrongClock, Ailment::WrongClock] => [Ailment::WrongClock, Ailment::Down],
        [first, second] if first.keeps_vote() || replicas >= REPLICAS_FOR_TWO => [first, second],
        [_, second] => [Ailment::WrongClock, second],
    }
}

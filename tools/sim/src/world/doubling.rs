//! An operator who doubles the groups while faults happen, and the node that records when all have
//! split.

use std::collections::BTreeSet;

use model::doubling::Doublings;
use model::ids::{GroupId, Placement};

use crate::base::count::{Fault, Reached};
use crate::base::dice::{Concern, Dice};
use crate::base::queue::MILLI;
use crate::faults::nemesis::Operation;
use crate::faults::triggered_faults::{Strike, Trigger, TriggeredFault};
use crate::options::Options;
use crate::world::World;
use crate::world::event::Event;

/// Microseconds between two checks whether all groups have split.
const PAUSE: u64 = 100 * MILLI;

#[derive(Debug)]
pub(crate) struct Doubler {
    pub(crate) doublings: Doublings,
    /// The groups that have begun in each process: node, its life, group.
    begun: BTreeSet<(usize, u32, GroupId)>,
    dice: Dice,
}

impl Doubler {
    pub(crate) fn new(options: &Options) -> Doubler {
        let dice = Dice::new(options.seed, Concern::Doubler);
        Doubler { doublings: Doublings::default(), begun: BTreeSet::new(), dice }
    }
}

impl World {
    /// The placement of sessions in groups, which is the same on every node.
    pub(crate) fn group_placement(&self) -> Placement {
        Placement::new(self.options.groups, 1)
    }

    /// The groups that exist on any node, ascending.
    pub(crate) fn groups(&self) -> impl Iterator<Item = u32> + use<'_> {
        (0..self.options.groups).chain(self.checker.children())
    }

    /// The group of a session, once all groups have split.
    pub(crate) fn group_of(&self, session: &str) -> GroupId {
        self.group_placement().group_after(session, self.doubler.doublings.ordered)
    }

    /// Plans the next doubling, if the run has another one.
    pub(crate) fn plan_doubling(&mut self) {
        if self.doubler.doublings.ordered < self.options.doublings {
            let share = self.options.safety / u64::from(self.options.doublings);
            let at = self.now() + self.doubler.dice.between(1, share);
            self.queue.plan(at, Event::Double);
        }
    }

    /// Orders a doubling, or checks whether the running one is complete.
    pub(crate) fn double(&mut self) {
        if !self.doubler.doublings.is_running() {
            return self.order_doubling();
        }
        let all = self.group_placement().groups_after(self.doubler.doublings.ordered);
        let have_split = (all / 2..all).all(|group| self.checker.has_been_led(group));
        // Groups must not move to nodes that have lost data.
        if !have_split || (!self.healed && self.damage.damaged().next().is_some()) {
            return self.queue.plan(self.now() + PAUSE, Event::Double);
        }
        self.doubler.doublings.complete += 1;
        self.counters.reach(Reached::GroupsDoubled);
        self.spread_intent();
        self.plan_doubling();
    }

    fn order_doubling(&mut self) {
        if self.healed {
            return;
        }
        self.counters.count(Fault::Doubling);
        self.doubler.doublings.ordered += 1;
        self.spread_intent();
        self.queue.plan(self.now() + PAUSE, Event::Double);
        // A split takes milliseconds, so faults at random times would rarely meet one.
        let dice = &mut self.doubler.dice;
        if !self.options.acts.is_empty() && dice.permille(700) {
            let lasts = dice.spread(10 * MILLI, 12 * self.options.election());
            let fault = TriggeredFault::draw(dice, &[Trigger::Split], Strike::ALL, lasts);
            self.operation(&Operation::TriggeredFault(fault));
        }
    }

    /// Shows the checker the groups that have begun on a shard in its last turn.
    pub(crate) fn note_splits(&mut self, node: usize, shard: u32) {
        let placement = self.group_placement();
        let this = &self.nodes[node];
        let Some(process) = &this.process else { return };
        for (group, lineage) in process.shards[shard as usize].shard.lineages() {
            let Some(parent) = placement.parent(group) else { continue };
            if self.doubler.begun.insert((node, this.life, group)) {
                let entry = lineage[usize::from(placement.made_by(group)) - 1];
                self.checker.begins(group.0, parent.0, entry, this.id());
            }
        }
    }
}

//! The clients that delete sessions, in the world.

use histories::verdict::Kind;

use crate::base::count::Reached;
use crate::clients::eraser::FIRST;
use crate::clients::forker::CLIENT;
use crate::machines::node::Caller;
use crate::world::World;
use crate::world::event::Event;

impl World {
    /// Handles an event of such a client. Returns any other event.
    pub(crate) fn eraser_event(&mut self, event: Event) -> Option<Event> {
        let client = match &event {
            Event::Wake { client }
            | Event::Answer(Caller { client, .. }, _)
            | Event::CutOff(Caller { client, .. }) => *client,
            _ => return Some(event),
        };
        let place = client.checked_sub(FIRST).filter(|place| *place < self.erasers.len());
        let Some(place) = place else { return Some(event) };
        let eraser = &mut self.erasers[place];
        let moves = match event {
            Event::Answer(Caller { number, .. }, reply) => {
                eraser.answer(number, reply, &mut self.ground)
            }
            Event::CutOff(Caller { number, .. }) => eraser.cut_off(number),
            _ => eraser.wake(&self.ground),
        };
        self.carry_out(client, moves);
        None
    }

    /// The same for the client that forks sessions.
    pub(crate) fn forker_event(&mut self, event: Event) -> Option<Event> {
        let now = self.now();
        let Some(forker) = &mut self.forker else { return Some(event) };
        let ground = &mut self.ground;
        let moves = match event {
            Event::Wake { client: CLIENT } => forker.wake(ground),
            Event::Answer(Caller { client: CLIENT, number }, reply) => {
                forker.answer(number, Some(reply), ground, now)
            }
            Event::CutOff(Caller { client: CLIENT, number }) => {
                forker.answer(number, None, ground, now)
            }
            event => return Some(event),
        };
        self.carry_out(CLIENT, moves);
        None
    }

    /// Reports what these clients have found.
    pub(crate) fn audit_deletions(&mut self) {
        for eraser in &mut self.erasers {
            for text in eraser.wrong.drain(..) {
                self.findings.add(Kind::Undeleted, text);
            }
        }
        for text in self.forker.iter_mut().flat_map(|forker| forker.wrong.drain(..)) {
            self.findings.add(Kind::ForkDiffers, text);
        }
    }

    /// Checks that no leader reports entries as erased that it still has in memory.
    pub(crate) fn check_erased_entries(&mut self, node: usize, shard: u32) {
        let running = self.nodes[node].running(shard).expect("it has just run");
        // The check visits every group of the shard.
        if !running.turns.is_multiple_of(u64::from(self.options.groups).max(16)) {
            return;
        }
        for (group, status) in running.shard.statuses().filter(|(_, it)| it.role.leads()) {
            let erased = running.shard.erased_up_to(group);
            if Some(status.first) <= erased {
                let text = format!("node {node} reports {erased:?} of {group:?} with {status:?}");
                self.findings.add(Kind::NotErased, text);
            }
        }
    }

    /// Tells the checker of groups that a shard has dropped in its last turn.
    pub(crate) fn note_dropped_groups(&mut self, node: usize, shard: u32) {
        let id = self.nodes[node].id();
        let running = self.nodes[node].running(shard).expect("it has just run");
        let count = running.shard.facts().groups_dropped;
        if std::mem::replace(&mut running.groups_dropped, count) == count {
            return;
        }
        self.counters.reach(Reached::GroupDropped);
        let dropped: Vec<_> = running.shard.dropped().collect();
        for (group, status) in running.shard.statuses().filter(|(id, _)| dropped.contains(id)) {
            self.checker.dropped(group.0, id, status.applied);
        }
    }
}

//! A node that cannot open its files replaces them without an operator, once the others consent.

use histories::verdict::Kind;
use model::ids::Instant;
use raft::{Index, NodeId};
use shard::cluster::replacement::{Consent, Decision, PAUSE, Responder, Rounds};
use shard::effect::Input;
use shard::shard::Shard;

use crate::base::count::Reached;
use crate::machines::node::Unopened;
use crate::world::World;
use crate::world::event::Event;

impl World {
    pub(super) fn await_replacement(&mut self, node: usize, damage: String) {
        self.damage.found_out(node);
        self.nodes[node].unopened =
            Some(Unopened { damage, committed: self.marks(), rounds: Rounds::default() });
        self.queue.plan(self.now() + PAUSE.as_micros(), Event::Replace { node });
    }

    /// One round of requests.
    pub(super) fn request_replacement(&mut self, node: usize) {
        let responses = (0..self.nodes.len()).filter_map(|other| self.consent(other, node));
        let responses: Vec<Consent> = responses.collect();
        let Some(unopened) = &mut self.nodes[node].unopened else { return };
        let decision = unopened.rounds.decide(&responses);
        assert_ne!(decision, Decision::Exit, "no other process runs as this node");
        if decision != Decision::Discard {
            self.counters
                .reach_times(Reached::ReplacementDelayed, (decision == Decision::Wait).into());
            self.queue.plan(self.now() + PAUSE.as_micros(), Event::Replace { node });
            return;
        }
        let committed = unopened.committed.clone();
        self.check_dispensable(self.nodes[node].id(), &committed);
        self.counters.reach(Reached::DamagedFilesReplaced);
        self.damage.hurt(node);
        // The node keeps what it knows of its archive.
        let reconciled = std::mem::take(&mut self.nodes[node].reconciled);
        self.replace(node);
        self.nodes[node].reconciled = reconciled;
        self.start(node);
    }

    fn consent(&mut self, node: usize, requester: usize) -> Option<Consent> {
        let is_cut = self.network.is_cut(node, requester) || self.network.is_cut(requester, node);
        if is_cut || self.now() < self.nodes[node].paused_until {
            return None;
        }
        let neighbours = self.shards_of(node).next()?.neighbours();
        let responder = Responder {
            own: self.nodes[node].tag,
            write: &self.data_nodes(),
            factor: self.options.factor,
            groups: self.group_placement().groups_after(self.doubler.doublings.ordered),
            neighbours: &neighbours,
            is_ready: self.shards_of(node).all(Shard::is_ready),
            is_damaged: self.shards_of(node).any(Shard::is_damaged),
            verified: self.shards_of(node).map(Shard::verified).min()?,
        };
        let (now, requester) = (Instant::from_micros(self.now().0), &self.nodes[requester]);
        let process = (requester.tag, u64::from(requester.life));
        let requests = &mut self.nodes[node].process.as_mut()?.replacements;
        let consent = requests.respond(&responder, process, now);
        if let Some(number) = requests.verification(now) {
            (0..self.nodes[node].shards).for_each(|it| self.input(node, it, Input::Verify(number)));
        }
        Some(consent)
    }

    /// Checks that a majority of each group has the committed entries that a member may have had.
    fn check_dispensable(&mut self, member: NodeId, committed: &[Index]) {
        for (group, index) in (0..).zip(committed) {
            let voters = &self.checker.members(group).voters;
            let intact = self.nodes.iter().filter(|it| it.unopened.is_none()).map(|it| it.id());
            let copies = intact.filter(|id| self.checker.holds(group, *id, *index)).count();
            if voters.contains(&member) && 2 * copies <= voters.len() {
                let text = format!("group {group}: {copies} others have index {}", index.0);
                self.findings.add(Kind::DiscardedTooEarly, text + &self.describe_group(group));
            }
        }
    }
}

//! Deletions in the world: the clients that make them, and the final check that nothing is left on any disk or in the
//! archive.

use crate::archiving::Archiving;
use crate::count::Fault;
use crate::eraser::{FIRST, MARK};
use crate::event::Event;
use crate::forker::CLIENT;
use crate::node::Caller;
use crate::queue::{MILLI, SECOND};
use crate::verdict::Kind;
use crate::world::World;

/// Microseconds within which nothing may be left of deleted sessions, once all faults have ended.
const TIMEOUT: u64 = 60 * SECOND;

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
        let Some(forker) = &mut self.forker else { return Some(event) };
        let ground = &mut self.ground;
        let moves = match event {
            Event::Wake { client: CLIENT } => forker.wake(ground),
            Event::Answer(Caller { client: CLIENT, number }, reply) => {
                forker.answer(number, Some(reply), ground)
            }
            Event::CutOff(Caller { client: CLIENT, number }) => forker.answer(number, None, ground),
            event => return Some(event),
        };
        self.carry_out(CLIENT, moves);
        None
    }

    /// Checks that deleted sessions leave nothing behind.
    pub(crate) fn audit_deletions(&mut self) {
        for eraser in &mut self.erasers {
            for text in eraser.wrong.drain(..) {
                self.findings.add(Kind::Undeleted, text);
            }
        }
        for text in self.forker.iter_mut().flat_map(|forker| forker.wrong.drain(..)) {
            self.findings.add(Kind::ForkDiffers, text);
        }
        if (self.erasers.is_empty() && self.forker.is_none()) || self.may_keep_deleted() {
            return;
        }
        let bound = self.now() + TIMEOUT;
        while self.pending_deletions() != 0 {
            if bound < self.now() {
                let text = format!("{} deletions do not end", self.pending_deletions());
                return self.findings.add(Kind::NotErased, text);
            }
            self.run_until(self.now() + 100 * MILLI);
        }
        // No deletion waits for a node that its group has left. Such a node erases what it had a little later.
        while let Some(text) = self.deleted_text() {
            if bound < self.now() {
                return self.findings.add(Kind::NotErased, text);
            }
            self.run_until(self.now() + SECOND);
        }
        if self.archive_store.has_text(MARK) {
            self.findings.add(Kind::NotErased, "the archive".to_owned());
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
        let dropped: Vec<_> = running.shard.dropped().collect();
        for (group, status) in running.shard.statuses().filter(|(id, _)| dropped.contains(id)) {
            self.checker.dropped(group.0, id, status.applied);
        }
    }

    /// Whether a node is out of a group without knowing that its removal is committed. It keeps that group's sessions.
    fn missed_removal(&self, node: usize) -> bool {
        let own = self.nodes[node].id();
        let shards = self.nodes[node].process.iter().flat_map(|process| &process.shards);
        shards.map(|running| &running.shard).any(|shard| {
            let is_hosted = |group| shard.leaders().any(|(id, _, hosts)| id == group && hosts);
            shard.statuses().zip(shard.memberships()).any(|((group, status), members)| {
                (members.is_member(own) || status.committed < status.last) && !is_hosted(group)
            })
        })
    }

    /// The first running node whose files hold text of a deleted session, and those files.
    fn deleted_text(&self) -> Option<String> {
        let mut running = self.nodes.iter().enumerate().filter(|(_, node)| node.process.is_some());
        running.find_map(|(place, node)| {
            let files: Vec<_> = node.disks.iter().flat_map(|disk| disk.files_with(MARK)).collect();
            (!files.is_empty() && !self.missed_removal(place))
                .then(|| format!("node {place}: {files:?}"))
        })
    }

    /// Whether something may be left: damaged files cannot be overwritten, old
    /// copies of a disk bring back what it had, and another archive may have taken some. A store that heeds no conditions
    /// may have been founded twice, so that it counts as two archives.
    fn may_keep_deleted(&self) -> bool {
        let is_one = |archive: &Archiving| archive.keeps_conditions;
        let faults = [Fault::RestoredDisk, Fault::CopiedDisk, Fault::ArchiveExchanged];
        !self.options.archive.as_ref().is_none_or(is_one)
            || self.nodes.iter().any(|node| node.scarred || node.rotten)
            || faults.into_iter().any(|fault| self.counters.faults(fault) != 0)
    }

    fn pending_deletions(&self) -> u64 {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let shards = processes.flat_map(|process| &process.shards);
        shards.map(|running| running.shard.gauges().deletions_pending).sum()
    }
}

//! After the other audits, several nodes are damaged at once. Each group keeps one intact replica.
//! The nodes must heal each other, and one that cannot start must keep the last copy of a record.
//! If the intact replica falls behind the leader's log, no node can send a snapshot. The leader
//! must report that.

use std::sync::Arc;

use histories::verdict::Kind;
use model::ids::SessionId;
use model::request::Query;
use shard::chunk::TRAILER_BYTES;
use shard::effect::{FileName, Input};
use shard::recovery;
use shard::shard::Shard;

use super::HEALING;
use crate::base::count::Reached;
use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND};
use crate::machines::disk::End;
use crate::world::World;

/// Microseconds within which a node would have got a wrong consent, or a snapshot.
const WAITING: u64 = 15 * SECOND;

type Outcome = Result<(), (Kind, String)>;

impl World {
    pub(crate) fn audit_spread_damage(&mut self) {
        let has_replicas = 3 <= self.hosts_of(0).len();
        if self.options.spreads_damage
            && has_replicas
            && self.findings.is_empty()
            && let Err((kind, what)) = self.spread_damage()
        {
            if kind == Kind::NotHealed && self.reports_replica_behind_log() {
                self.counters.reach(Reached::HealingImpossible);
            } else {
                self.findings.add(kind, what);
            }
        }
    }

    fn reports_replica_behind_log(&self) -> bool {
        let mut shards = (0..self.nodes.len()).flat_map(|node| self.shards_of(node));
        shards.any(|shard| {
            let Some(group) = shard.unhealable_group() else { return false };
            let own = shard.status(group);
            let hosts = self.wanted(group).into_iter().filter_map(|name| self.place_of(name));
            let mut replicas = hosts.filter_map(|node| self.raft_status(node, group));
            own.role.leads() && replicas.any(|it| 0 < it.last.0 && it.last.next() < own.first)
        })
    }

    fn spread_damage(&mut self) -> Outcome {
        let mut dice = Dice::new(self.options.seed, Concern::Damage);
        // Only a start finds what the earlier faults have done to a log.
        for node in 0..self.nodes.len() {
            if self.nodes[node].scarred {
                self.end(node, End::Kill, Some(MILLI));
                self.await_intact("a restart")?;
            }
        }
        let before = self.digests_of_events();
        self.damage_all_but_one_replica(&mut dice)?;
        self.hide_last_copy(&mut dice)?;
        let is_same = self.digests_of_events() == before;
        is_same.then_some(()).ok_or((Kind::Lost, "the healing has changed events".to_owned()))
    }

    /// The node with the only intact record cannot start, until an operator puts its file back.
    fn hide_last_copy(&mut self, dice: &mut Dice) -> Outcome {
        let session = dice.index(self.ground.names.len());
        let (id, mut hosts) = (self.ground.names[session].clone(), self.hosts_of(session));
        if !self.ground.is_created(session) {
            return Ok(());
        }
        let last = hosts.swap_remove(dice.index(hosts.len()));
        self.verify_and_stop()?;
        hosts.iter().for_each(|node| self.damage_record(*node, &id));
        self.flip_checkpoints(last);
        // A node that starts as rotten scrubs often, and would find its damage without a request.
        self.nodes.iter_mut().for_each(|node| node.rotten = false);
        self.start_all();
        self.nodes.iter_mut().for_each(|node| node.rotten = true);
        self.run_until(self.now() + WAITING);
        if self.nodes[last].unopened.take().is_none() {
            return Err((
                Kind::DiscardedTooEarly,
                format!("node {last} had the last copy of {id}"),
            ));
        }
        self.counters.reach(Reached::LastCopyKept);
        self.flip_checkpoints(last);
        self.start(last);
        self.await_intact("the return of the last copy")
    }

    fn damage_all_but_one_replica(&mut self, dice: &mut Dice) -> Outcome {
        self.verify_and_stop()?;
        let offset = dice.index(self.nodes.len());
        for (session, id) in self.ground.names.clone().iter().enumerate() {
            let mut hosts = self.hosts_of(session);
            hosts.remove((offset + self.group_of(id.as_str()).0 as usize) % hosts.len());
            hosts.into_iter().for_each(|node| self.damage_record(node, id));
        }
        self.nodes.iter_mut().for_each(|node| node.rotten = true);
        self.start_all();
        let disks = self.nodes.iter_mut().flat_map(|node| &mut node.disks);
        for (file, bytes) in disks.flat_map(|disk| &mut disk.files.named) {
            if matches!(file, FileName::Chunk(_)) && dice.permille(300) {
                let end = dice.pick(&[0, bytes.len() - TRAILER_BYTES]);
                Arc::make_mut(bytes)[end + dice.index(32)] ^= 1;
            }
        }
        // Readers find some of the damage before the scrub does.
        for id in self.ground.names.clone() {
            self.run_until(self.now() + dice.below(300 * MILLI));
            self.ask_one(dice.index(self.nodes.len()), Query::Session(id));
        }
        self.await_intact("damage on several nodes")?;
        self.counters.reach(Reached::NodesHealedEachOther);
        Ok(())
    }

    /// A verification repairs earlier damage, and writes all records to tables.
    fn verify_and_stop(&mut self) -> Outcome {
        let number = self.now().0;
        self.await_nodes("a request to verify", |world, node| {
            (0..world.nodes[node].shards)
                .for_each(|it| world.input(node, it, Input::Verify(number)));
            let has_passed = |shard: &Shard| shard.verified() == number && !shard.is_damaged();
            (!world.shards_of(node).all(has_passed)).then(|| "it has not passed".to_owned())
        })?;
        (0..self.nodes.len()).for_each(|node| self.end(node, End::Kill, None));
        Ok(())
    }

    fn start_all(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.start(node));
    }

    /// Waits until all nodes are ready, report no damage, and could start again.
    fn await_intact(&mut self, cause: &str) -> Outcome {
        self.await_nodes(cause, |world, node| {
            let (this, frame) = (&world.nodes[node], world.frame(node));
            if !this.is_up() || world.shards_of(node).any(|it| it.is_damaged() || !it.is_ready()) {
                let state = |it: &Shard| (it.failing(), it.damaged_table(), it.damaged_chunk());
                let shards = Vec::from_iter(world.shards_of(node).map(state));
                return Some(format!("it is down, damaged or not ready: {shards:?}"));
            }
            let refusal = this.disks.iter().zip(0..).find_map(|(disk, shard)| {
                recovery::read(frame.options(this.shards, shard), &disk.files, |_| true, |_| {})
                    .err()
            });
            refusal.or_else(|| world.table_damage(node))
        })
    }

    fn await_nodes(
        &mut self,
        cause: &str,
        fault_of: impl Fn(&mut World, usize) -> Option<String>,
    ) -> Outcome {
        let began = self.now();
        loop {
            let faults = (0..self.nodes.len()).filter_map(|it| Some((it, fault_of(self, it)?)));
            let faults = Vec::from_iter(faults);
            if faults.is_empty() {
                return Ok(());
            }
            let timeout = if self.reports_replica_behind_log() { WAITING } else { HEALING };
            if began + timeout <= self.now() {
                return Err((Kind::NotHealed, format!("after {cause}: {faults:?}")));
            }
            self.run_until(self.now() + 500 * MILLI);
        }
    }

    fn hosts_of(&self, session: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.hosts(session, *node)).collect()
    }

    /// Those of all ordinary sessions, on each of their replicas.
    fn digests_of_events(&mut self) -> Vec<u64> {
        let mut digests = Vec::new();
        for session in 0..self.ground.names.len() {
            for node in self.hosts_of(session) {
                digests.extend(self.read_all(session, node).iter().flatten().map(|it| it.digest));
            }
        }
        digests
    }

    /// Flips a bit in each stored version of a record, in which the id follows its length.
    fn damage_record(&mut self, node: usize, id: &SessionId) {
        let length = u32::try_from(id.as_str().len()).expect("an id is short").to_le_bytes();
        let pattern = [&length[..], id.as_str().as_bytes()].concat();
        let files = self.nodes[node].disks.iter_mut().flat_map(|disk| &mut disk.files.named);
        for (_, bytes) in files.filter(|(file, _)| matches!(file, FileName::Table(_))) {
            while let Some(at) = bytes.windows(pattern.len()).position(|it| it == pattern) {
                Arc::make_mut(bytes)[at + length.len()] ^= 1;
            }
        }
    }

    /// A second call undoes the damage.
    fn flip_checkpoints(&mut self, node: usize) {
        self.nodes[node].scarred = true;
        let files = self.nodes[node].disks.iter_mut().flat_map(|disk| &mut disk.files.named);
        for (_, bytes) in files.filter(|(file, _)| matches!(file, FileName::Checkpoint(_))) {
            Arc::make_mut(bytes)[12] ^= 1;
        }
    }
}

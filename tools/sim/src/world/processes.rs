//! Starts and ends processes.

use std::collections::BTreeMap;

use histories::verdict::Kind;
use model::ids::Duration;
use shard::cluster::crashes::Crashes;
use shard::cluster::{Cluster, replacement};
use shard::recovery::check_owner;
use shard::timing::Timing;

use crate::base::count::{Fault, Reached};
use crate::base::queue::MILLI;
use crate::checkers::lists::ListChecker;
use crate::machines::disk::End;
use crate::machines::files::DAMAGED_TABLE;
use crate::machines::node::{
    Caller, FoundLog, FoundLogs, Frame, NodeCopy, Process, log_id, names_others, open,
};
use crate::options::TICK;
use crate::world::World;
use crate::world::archiving::ARCHIVER;
use crate::world::event::Event;

impl World {
    pub(super) fn frame(&self, node: usize) -> Frame {
        let options = &self.options;
        let cluster = Cluster {
            own: self.nodes[node].id(),
            founders: self.founders.clone(),
            founding_factor: options.factor,
            write: self.data_nodes(),
            factor: options.factor,
            timing: Timing {
                tick: Duration::from_micros(TICK),
                election_ticks: options.election_ticks,
                heartbeat_ticks: 2,
                quiet_ticks: 20,
                pulse_interval: Duration::from_micros(100 * MILLI),
                spare_pulses: options.spare_pulses,
            },
            is_copy: self.nodes[node].is_copy,
        };
        let (groups, segment_bytes) = (options.groups, options.segment_bytes);
        let (hot_bytes_max, log_kept_bytes) = (options.hot_bytes_max, options.log_kept_bytes);
        Frame {
            groups,
            segment_bytes,
            hot_bytes_max,
            log_kept_bytes,
            life: self.nodes[node].life,
            crashes: self.nodes[node].crashes,
            cluster,
            log_id: self.nodes[node].log_id,
            has_archive: self.options.archive.is_some(),
            has_upkeep: options.upkeep,
            // No run lasts until the scrub of a server finds the damage.
            scrubs_often: options.upkeep || self.nodes[node].rotten,
            cache: options.cache,
            #[cfg(feature = "sabotage")]
            sabotage: options.sabotage,
        }
    }

    /// Starts a process on its disks. If that fails, the node stays down until they are empty.
    pub(crate) fn start(&mut self, node: usize) {
        let this = &self.nodes[node];
        if this.is_up() || this.broken.is_some() || this.unopened.is_some() {
            return;
        }
        let frame = self.frame(node);
        let count = self.nodes[node].shards;
        let mut shards = Vec::new();
        let mut found = Vec::new();
        for shard in 0..count {
            let options = frame.options(count, shard);
            match open(options, &mut self.nodes[node].disks[shard as usize]) {
                Ok((shard, what)) => {
                    shards.push(shard);
                    found.push(what);
                }
                Err(what) => return self.cannot_open(node, what),
            }
        }
        self.tell_found(node, found);
        self.list_checkers[node] = ListChecker::default();
        let this = &mut self.nodes[node];
        this.life += 1;
        this.config = self.config;
        this.paused_until = crate::base::queue::Time(0);
        this.stalled_until.fill(crate::base::queue::Time(0));
        this.process = Some(Process::new(shards));
        let (life, now) = (this.life, self.now());
        self.nodes[node].started_at = now;
        for shard in 0..count {
            self.plan_turn(node, shard, 0);
            let at = now + 1 + self.turns.below(TICK);
            self.queue.plan(at, Event::Tick { node, shard, life });
        }
        self.queue.plan(now + 3 * MILLI, Event::LandLate { node });
        self.begin_archiving(node);
        if self.options.starts_with_targets {
            self.tell_intent(node);
        } else {
            self.queue.plan(now + 2 * MILLI, Event::Intent { node });
        }
    }

    fn tell_found(&mut self, node: usize, shards: Vec<FoundLogs>) {
        let id = self.nodes[node].id();
        // A disk may have lost every trace of a group.
        let unknown = |group| (group, FoundLog::default());
        let mut groups: BTreeMap<_, _> = self.checker.groups_of(id).map(unknown).collect();
        for found in shards {
            self.counters.reach_times(Reached::TornTailCut, u64::from(found.cut));
            groups.extend(found.groups);
        }
        let honest = !self.nodes[node].scarred;
        for (group, log) in groups {
            self.checker.reopened(group, id, log, honest);
        }
    }

    /// Handles a failed start, which only damage excuses. No operator helps, and a damaged table
    /// must not cost the log.
    fn cannot_open(&mut self, node: usize, what: String) {
        let (frame, this) = (self.frame(node), &self.nodes[node]);
        let is_own = this.disks.iter().zip(0..).all(|(disk, shard)| {
            check_owner(&disk.files, frame.options(this.shards, shard).identity()).is_ok()
        });
        let may_replace = is_own && replacement::may_request(&frame.cluster, 0);
        let must_start = what.contains(DAMAGED_TABLE) || !may_replace;
        if must_start || !self.nodes[node].scarred {
            self.findings.add(Kind::CannotOpen, format!("node {node}: {what}"));
        }
        if may_replace {
            return self.await_replacement(node, what);
        }
        self.counters.reach(Reached::ReopenRefused);
        self.order_disk(node, what);
    }

    /// The operator replaces the disk of a node that has reported damage.
    fn order_disk(&mut self, node: usize, what: String) {
        self.damage.found_out(node);
        self.nodes[node].broken = Some(what);
        let at = self.now() + 500 * MILLI + self.turns.below(500 * MILLI);
        let operation = crate::faults::nemesis::Operation::Empty { node, down: 100 * MILLI };
        self.queue.plan(at, Event::Operation(operation));
    }

    /// Ends a process. It restarts after `down` microseconds, if that is given.
    pub(crate) fn end(&mut self, node: usize, end: End, down: Option<u64>) {
        let now = self.now();
        self.count_evictions(node);
        let Some(process) = self.nodes[node].process.take() else { return };
        let this = &mut self.nodes[node];
        this.crashes = this.crashes.after_crash(Duration::from_micros(now - this.started_at));
        for disk in &mut self.nodes[node].disks {
            disk.end(end, &mut self.counters);
        }
        let waiting = process.tickets.values().chain(process.tails.values().map(|(at, _)| at));
        let is_client = |caller: &Caller| caller.client != ARCHIVER;
        let waiting: Vec<Caller> = waiting.copied().filter(is_client).collect();
        for caller in waiting {
            // Some connections are reset at once, others are silent for a while.
            let at = now + if self.turns.permille(800) { 500 } else { 300 * MILLI };
            self.queue.plan(at, Event::CutOff(caller));
        }
        self.links.ended(node);
        self.dial();
        if let Some(down) = down {
            self.queue.plan(now + down, Event::Start { node });
        }
        if self.nodes.iter().all(|node| !node.is_up()) {
            self.counters.reach(Reached::AllDownAtOnce);
        }
    }

    /// Gives a node an empty disk, and so a new member id.
    pub(crate) fn replace(&mut self, node: usize) {
        assert!(!self.nodes[node].is_up(), "only a disk that no process uses is changed");
        self.counters.count(Fault::EmptiedDisk);
        let this = &mut self.nodes[node];
        this.incarnation += 1;
        this.log_id = log_id(this.id());
        (this.broken, this.unopened) = (None, None);
        (this.scarred, this.rotten, this.is_copy) = (false, false, false);
        this.was_restored = false;
        this.crashes = Crashes::default();
        this.reconciled = Default::default();
        this.disks.iter_mut().for_each(crate::machines::disk::Disk::empty);
    }

    /// Gives a node disks with an older copy of its data. If the copy is marked as a backup, the
    /// node becomes another member, unless it is the only member of all its groups.
    pub(crate) fn restore(&mut self, node: usize, copy: NodeCopy) {
        assert!(!self.nodes[node].is_up(), "only disks that no process uses are changed");
        let NodeCopy { incarnation, log_id, marked, disks } = copy;
        self.counters.count(if marked { Fault::RestoredDisk } else { Fault::CopiedDisk });
        let this = &mut self.nodes[node];
        (this.log_id, this.is_copy) = (log_id, !marked);
        this.was_restored = true;
        this.crashes = Crashes::default();
        this.reconciled = Default::default();
        for (disk, copy) in this.disks.iter_mut().zip(disks) {
            disk.restore(copy);
        }
        let newest = std::mem::replace(&mut this.incarnation, incarnation);
        let (frame, count) = (self.frame(node), self.nodes[node].shards);
        let names_others = (0..count).any(|shard| {
            let disk = &self.nodes[node].disks[shard as usize];
            names_others(frame.options(count, shard), disk).expect("a good disk was copied")
        });
        let this = &mut self.nodes[node];
        let is_successor = marked && names_others;
        if is_successor {
            this.incarnation = newest + 1;
        }
        (this.broken, this.unopened) = (None, None);
        // The same member has lost data.
        (this.scarred, this.rotten, this.hurt_in) = (!is_successor, false, this.life);
    }
}

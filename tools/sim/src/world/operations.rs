//! Carries out the faults that the nemesis chooses, and ends them.

use model::ids::GroupId;

use crate::base::count::Fault;
use crate::base::queue::{MILLI, Time};
use crate::faults::nemesis::Operation;
use crate::machines::disk::{Disk, End, Health, Mishap};
use crate::machines::node::NodeCopy;
use crate::world::World;
use crate::world::event::{Event, FaultEnd};

impl World {
    /// Starts a random fault, and plans the next one.
    pub(crate) fn strike(&mut self) {
        if self.healed || self.ground.hushed {
            return;
        }
        self.note_healing();
        let operation = self.nemesis.draw();
        self.operation(&operation);
        self.plan_strike();
    }

    /// Plans the next random fault, if there is any.
    pub(crate) fn plan_strike(&mut self) {
        if let Some(pause) = self.nemesis.pause() {
            self.queue.plan(self.now() + pause, Event::Nemesis);
        }
    }

    fn end_fault_after(&mut self, after: u64, end: FaultEnd) {
        self.queue.plan(self.now() + after, Event::FaultEnd(end));
    }

    /// Starts a fault, unless it could destroy the last intact copy of something.
    pub(crate) fn operation(&mut self, operation: &Operation) {
        let needed = matches!(operation, Operation::Empty { .. });
        if self.healed && !needed {
            return;
        }
        self.digest.add(0xdeed);
        let now = self.now();
        self.overlaps.begin(operation, now, &mut self.counters);
        match operation {
            Operation::Kill { node, down } => self.stop(*node, End::Kill, Fault::Kill, *down),
            Operation::PowerCut { node, down } => {
                self.stop(*node, End::PowerCut, Fault::PowerCut, *down);
            }
            Operation::PowerCutAll { down } => {
                if self.damage.damaged().next().is_none() {
                    self.counters.count(Fault::PowerCutAll);
                    for node in 0..self.nodes.len() {
                        let down = down + self.turns.below(200 * MILLI);
                        self.stop(node, End::PowerCut, Fault::PowerCut, down);
                    }
                }
            }
            Operation::Rot { node, down } => self.rot(*node, *down),
            Operation::Empty { node, down } => self.change_disk(*node, *down),
            Operation::Copy { node, marked, age, down } => {
                self.copy_disk(*node, *marked);
                let restore = Operation::Restore { node: *node, down: *down };
                self.queue.plan(self.now() + *age, Event::Operation(restore));
            }
            Operation::Restore { node, down } => self.restore_disk(*node, *down),
            Operation::Lie { node, lasts, down } => {
                if self.may_forget(*node) {
                    self.hurt_unknown(*node);
                    self.health(*node, |health| health.lies = true);
                    self.end_fault_after(*lasts, FaultEnd::Lie { node: *node, down: *down });
                }
            }
            Operation::Misplace { node, lost } => self.misplace(*node, *lost),
            Operation::WriteError { node } => self.mishap(*node, Mishap::Error),
            Operation::Configure { write, gap } => self.configure(*write, *gap),
            Operation::Transfer { node, lasts } => {
                self.drain(*node, Fault::Transfer, *lasts, false)
            }
            Operation::Drain { node, lasts, looked_at } => {
                self.drain(*node, Fault::Drain, *lasts, *looked_at);
            }
            Operation::TriggeredFault(triggered) => self.lie_in_wait(*triggered),
            Operation::Archive { fault, lasts } => self.inject_archive_fault(*fault, *lasts),
            operation => self.passing(operation),
        }
    }

    /// Faults that end without lasting damage.
    fn passing(&mut self, operation: &Operation) {
        match *operation {
            Operation::Cut { ref links, lasts } => self.cut(links, lasts),
            Operation::Clog { from, to, lasts } => {
                self.counters.count(Fault::Clog);
                self.network.clog(from, to, self.now() + lasts);
            }
            Operation::SlowLink { from, to, by, lasts } => {
                self.counters.count(Fault::SlowLink);
                self.network.slow(from, to, by);
                self.end_fault_after(lasts, FaultEnd::Link { from, to });
            }
            Operation::BadReads { node, errors, rot, lasts } => {
                self.health(node, |health| {
                    (health.read_errors, health.read_rot) = (errors, rot);
                });
                self.end_fault_after(lasts, FaultEnd::Disk { node });
            }
            Operation::Full { node, lasts } => {
                self.counters.count(Fault::DiskFull);
                // Half of the full disks copy on write.
                let copies_on_write = lasts % 2 == 1;
                self.health(node, |health| {
                    (health.full, health.copies_on_write) = (true, copies_on_write);
                });
                self.end_fault_after(lasts, FaultEnd::Disk { node });
            }
            Operation::Slow { node, times, lasts } => {
                self.counters.count(Fault::SlowDisk);
                self.health(node, |health| health.slowness = times);
                self.end_fault_after(lasts, FaultEnd::Disk { node });
            }
            Operation::Stuck { node, lasts } => {
                self.counters.count(Fault::StuckDisk);
                self.health(node, |health| health.stuck = true);
                self.end_fault_after(lasts, FaultEnd::Disk { node });
            }
            Operation::Pause { node, core, lasts } => self.stand_still(node, core, lasts),
            Operation::WallJump { node, micros } => {
                self.counters.count(Fault::WallJump);
                self.nodes[node].clock.jump(micros);
            }
            Operation::WallFreeze { node, lasts } => {
                self.counters.count(Fault::WallFreeze);
                let now = self.now();
                self.nodes[node].clock.freeze(now);
                self.end_fault_after(lasts, FaultEnd::Wall { node });
            }
            Operation::Drift { node, drift } => {
                self.counters.count(Fault::Drift);
                let now = self.now();
                self.nodes[node].clock.set_drift(now, drift);
            }
            _ => {}
        }
    }

    /// Ends a process, which restarts later. Not done while a node with unknown damage needs this
    /// one.
    fn stop(&mut self, node: usize, end: End, fault: Fault, down: u64) {
        if self.nodes[node].is_up() && self.damage.allows_absence(node) {
            self.counters.count(fault);
            self.end(node, end, Some(down));
        }
    }

    fn cut(&mut self, links: &[(usize, usize)], lasts: u64) {
        if !self.damage.allows_absence(self.nodes.len()) {
            return;
        }
        let one_way = links.iter().any(|(from, to)| !links.contains(&(*to, *from)));
        self.counters.count(if one_way { Fault::OneWay } else { Fault::Partition });
        self.network.shape(|from, to| links.contains(&(from, to)));
        self.cuts += 1;
        self.plan_cut_audit(lasts);
        self.end_fault_after(lasts, FaultEnd::Links { cut: self.cuts });
    }

    fn stand_still(&mut self, node: usize, core: Option<u32>, lasts: u64) {
        let until: Time = self.now() + lasts;
        let this = &mut self.nodes[node];
        match core {
            Some(core) => {
                let core = (core % this.shards) as usize;
                self.counters.count(Fault::StalledCore);
                this.stalled_until[core] = until;
            }
            None => {
                self.counters.count(Fault::PausedNode);
                this.paused_until = until;
            }
        }
    }

    /// Changes the behaviour of a node's disks.
    pub(crate) fn health(&mut self, node: usize, change: impl Fn(&mut Health)) {
        for disk in &mut self.nodes[node].disks {
            change(&mut disk.health);
        }
    }

    fn mishap(&mut self, node: usize, mishap: Mishap) {
        let this = &mut self.nodes[node];
        let place = self.turns.index(this.disks.len());
        if this.is_up() {
            this.disks[place].mishap = Some(mishap);
        }
    }

    /// Loses or misdirects the next write of a node's log, then cuts its power.
    fn misplace(&mut self, node: usize, lost: bool) {
        if !self.may_forget(node) {
            return;
        }
        self.hurt_unknown(node);
        self.mishap(node, if lost { Mishap::Lost } else { Mishap::Misdirected });
        let lasts = 1 + self.turns.below(300 * MILLI);
        let down = 1 + self.turns.below(300 * MILLI);
        self.end_fault_after(lasts, FaultEnd::Lie { node, down });
    }

    /// Notes damage that a node notices at its next start, or never.
    fn hurt_unknown(&mut self, node: usize) {
        self.damage.hurt_unknown(node);
        let this = &mut self.nodes[node];
        (this.scarred, this.hurt_in) = (true, this.life);
    }

    /// Flips a bit on a disk while its node is down.
    fn rot(&mut self, node: usize, down: u64) {
        if !self.may_forget(node) {
            return;
        }
        self.end(node, End::Kill, None);
        let place = self.turns.index(self.nodes[node].disks.len());
        match self.nodes[node].disks[place].rot(&mut self.counters) {
            None => {}
            Some(false) => self.hurt_unknown(node),
            Some(true) => {
                // Events in a chunk are checked only when they are read, so the damage remains.
                self.hurt_unknown(node);
                self.damage.hurt(node);
                self.nodes[node].rotten = true;
            }
        }
        self.queue.plan(self.now() + down, Event::Start { node });
    }

    /// Restarts a node with an empty disk.
    fn change_disk(&mut self, node: usize, down: u64) {
        let broken = self.nodes[node].broken.is_some();
        let bears = self.damage.allows_known(node) && self.bears_loss_of(node);
        // Another disk would hide that a node never replaces its files.
        if !broken && (!bears || self.nodes[node].unopened.is_some()) {
            return;
        }
        self.damage.hurt(node);
        self.end(node, End::PowerCut, None);
        self.replace(node);
        self.queue.plan(self.now() + down, Event::Start { node });
    }

    /// Copies a node's disks, unless they may be damaged.
    pub(super) fn copy_disk(&mut self, node: usize, marked: bool) {
        let this = &mut self.nodes[node];
        let is_good =
            !this.scarred && this.broken.is_none() && !this.disks.iter().any(Disk::may_forget);
        let disks = is_good.then(|| this.disks.iter().map(Disk::copy).collect());
        let (incarnation, log_id) = (this.incarnation, this.log_id);
        this.copy = disks.map(|disks| NodeCopy { incarnation, log_id, marked, disks });
    }

    /// Restarts a node with the copy, which lacks the votes and acknowledgements that the node has
    /// given since.
    fn restore_disk(&mut self, node: usize, down: u64) {
        let Some(copy) = self.nodes[node].copy.take() else { return };
        // Other nodes refuse a member if they know its successor.
        let is_known = copy.marked || copy.incarnation == self.nodes[node].incarnation;
        if !is_known || !self.damage.allows_known(node) || !self.bears_loss_of(node) {
            return;
        }
        self.damage.hurt(node);
        self.end(node, End::PowerCut, None);
        self.restore(node, copy);
        self.queue.plan(self.now() + down, Event::Start { node });
    }

    /// Clears the damage of nodes that hold all committed entries again, and all that they ever
    /// acknowledged.
    pub(crate) fn note_healing(&mut self) {
        let damaged: Vec<usize> = self.damage.damaged().collect();
        for node in damaged {
            let this = &self.nodes[node];
            let owes = this.disks.iter().any(Disk::may_forget);
            let holds = self.groups().all(|group| {
                let hosts = self.wanted(GroupId(group));
                let committed = self.checker.committed(group);
                let votes = self.checker.is_voter(group, this.id());
                let votes =
                    votes.unwrap_or_else(|| self.checker.members(group).is_voter(this.id()));
                let holds = self.checker.holds(group, this.id(), committed)
                    && self.checker.holds_what_it_acknowledged(group, this.id());
                !hosts.contains(&this.tag) || (votes && holds)
            });
            if this.is_up() && !this.rotten && this.hurt_in < this.life && !owes && holds {
                self.damage.healed(node);
                self.nodes[node].is_copy = false;
            }
        }
    }

    /// Ends a fault.
    pub(crate) fn end_fault(&mut self, end: FaultEnd) {
        match end {
            FaultEnd::Links { cut } => {
                if cut == self.cuts {
                    self.network.shape(|_, _| false);
                }
            }
            FaultEnd::Link { from, to } => self.network.slow(from, to, 0),
            FaultEnd::Disk { node } => self.well(node),
            FaultEnd::Lie { node, down } => {
                self.well(node);
                // Since the lie began, another node may have lost data that only this one
                // remembers.
                if !self.healed && self.damage.allows_absence(node) {
                    self.end(node, End::PowerCut, Some(down));
                }
            }
            FaultEnd::Wall { node } => self.nodes[node].clock.jump(0),
            FaultEnd::Configure { node } => self.restart_for_config(node),
            FaultEnd::Drain { node, looked_at } => self.end_drain(node, looked_at),
            FaultEnd::Archive => self.archive_store.clear_faults(),
            FaultEnd::ArchiveBack => self.archive_store.restore(),
        }
    }

    fn well(&mut self, node: usize) {
        let good = self.options.health();
        self.health(node, |health| *health = good);
    }

    /// Ends all faults. Nodes that are down restart, and broken disks are replaced.
    pub(crate) fn heal(&mut self) {
        self.healed = true;
        self.end_orders();
        self.network.clear_faults();
        self.archive_store.restore();
        self.network.set_weather(crate::machines::network::Weather::calm());
        for node in 0..self.nodes.len() {
            self.well(node);
            for disk in &mut self.nodes[node].disks {
                disk.mishap = None;
            }
            let now = self.now();
            let this = &mut self.nodes[node];
            this.paused_until = now;
            this.stalled_until.fill(now);
            this.clock.synchronize();
            if this.broken.is_some() {
                self.change_disk(node, MILLI);
            } else if this.is_up() && this.config < self.config {
                self.end(node, End::Kill, Some(MILLI));
            } else if !this.is_up() {
                self.queue.plan(now + MILLI, Event::Start { node });
            }
        }
    }
}

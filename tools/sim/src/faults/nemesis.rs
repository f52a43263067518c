//! Chooses the faults: which one happens when, and for how long.

use crate::base::acts::Act;
use crate::base::count::Counters;
use crate::base::dice::Dice;
use crate::base::queue::{MILLI, SECOND, Time};
use crate::faults::triggered_faults::{Strike, Trigger, TriggeredFault};

/// A fault, with its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Operation {
    /// A process is killed, and restarts after `down` microseconds.
    Kill { node: usize, down: u64 },
    /// A machine loses power, and restarts.
    PowerCut { node: usize, down: u64 },
    /// All machines lose power at once, and restart.
    PowerCutAll { down: u64 },
    /// Exactly these directed links are cut, for `lasts` microseconds.
    Cut { links: Vec<(usize, usize)>, lasts: u64 },
    /// A link holds back all messages for a while, and then delivers them.
    Clog { from: usize, to: usize, lasts: u64 },
    /// Messages of a link take `by` microseconds longer for a while.
    SlowLink { from: usize, to: usize, by: u64, lasts: u64 },
    /// The next write of a node's log fails.
    WriteError { node: usize },
    /// A node's disk lies about syncs for a while, then its machine loses power.
    Lie { node: usize, lasts: u64, down: u64 },
    /// A node's next log write is lost or goes to another place.
    Misplace { node: usize, lost: bool },
    /// A bit on a node's disk flips while the node is down.
    Rot { node: usize, down: u64 },
    /// Of a thousand reads of chunks, `errors` fail and `rot` return wrong bits.
    BadReads { node: usize, errors: u32, rot: u32, lasts: u64 },
    /// A node's disk is full for a while.
    Full { node: usize, lasts: u64 },
    /// A node's disk is slower by a factor for a while.
    Slow { node: usize, times: u64, lasts: u64 },
    /// A node's disk stalls for a while.
    Stuck { node: usize, lasts: u64 },
    /// A process, or one of its cores, is paused for a while.
    Pause { node: usize, core: Option<u32>, lasts: u64 },
    /// A node's wall clock jumps by `micros`.
    WallJump { node: usize, micros: i64 },
    /// A node's wall clock stops for a while.
    WallFreeze { node: usize, lasts: u64 },
    /// From now on a node's clocks gain `drift` microseconds per second.
    Drift { node: usize, drift: i64 },
    /// A node restarts with an empty disk.
    Empty { node: usize, down: u64 },
    /// A node's disk is copied now, as a backup or without its mark, and replaced by the copy after
    /// `age` microseconds.
    Copy { node: usize, marked: bool, age: u64, down: u64 },
    /// A node restarts with the copy of its disk.
    Restore { node: usize, down: u64 },
    /// A node is asked to hand over its leadership. The request ends so soon that the transfer may
    /// still be running.
    Transfer { node: usize, lasts: u64 },
    /// From now on the nodes in this bit set should hold groups. Each node is restarted to read the
    /// new configuration.
    Configure { write: u64, gap: u64 },
    /// A node is drained for a while. `looked_at`: whether to check at the end that it leads
    /// nothing.
    Drain { node: usize, lasts: u64, looked_at: bool },
    /// A fault that is triggered by a certain message.
    TriggeredFault(TriggeredFault),
    /// The archive's store has a fault for a while.
    Archive { fault: ArchiveFault, lasts: u64 },
}

/// Faults of the archive's store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ArchiveFault {
    /// It does not answer.
    Unavailable,
    /// This many of a thousand requests, or their answers, are lost.
    Losses(u32),
    /// A request may take this many microseconds.
    Slow(u64),
    /// An empty store takes its place.
    Exchanged,
}

impl Operation {
    /// The kind of fault, and its duration in microseconds.
    pub(crate) fn kind(&self) -> (Act, u64) {
        match *self {
            Operation::Kill { down, .. } => (Act::Kill, down),
            Operation::PowerCut { down, .. } => (Act::PowerCut, down),
            Operation::PowerCutAll { down } => (Act::PowerCutAll, down),
            Operation::Cut { ref links, lasts } => {
                let one_way = links.iter().any(|(from, to)| !links.contains(&(*to, *from)));
                (if one_way { Act::OneWay } else { Act::Partition }, lasts)
            }
            Operation::Clog { lasts, .. } => (Act::Clog, lasts),
            Operation::SlowLink { lasts, .. } => (Act::SlowLink, lasts),
            Operation::WriteError { .. } => (Act::WriteError, 100 * MILLI),
            Operation::Lie { lasts, .. } => (Act::LyingSync, lasts),
            Operation::Misplace { lost: true, .. } => (Act::LostWrite, 100 * MILLI),
            Operation::Misplace { lost: false, .. } => (Act::Misdirect, 100 * MILLI),
            Operation::Rot { down, .. } => (Act::Rot, down),
            Operation::BadReads { errors: 0, lasts, .. } => (Act::ReadRot, lasts),
            Operation::BadReads { lasts, .. } => (Act::ReadErrors, lasts),
            Operation::Full { lasts, .. } => (Act::DiskFull, lasts),
            Operation::Slow { lasts, .. } => (Act::SlowDisk, lasts),
            Operation::Stuck { lasts, .. } => (Act::StuckDisk, lasts),
            Operation::Pause { core: None, lasts, .. } => (Act::Pause, lasts),
            Operation::Pause { lasts, .. } => (Act::Stall, lasts),
            Operation::WallJump { .. } => (Act::WallJump, 100 * MILLI),
            Operation::WallFreeze { lasts, .. } => (Act::WallFreeze, lasts),
            Operation::Drift { .. } => (Act::Drift, SECOND),
            Operation::Empty { down, .. } => (Act::EmptyDisk, down),
            Operation::Copy { age: lasts, .. } | Operation::Restore { down: lasts, .. } => {
                (Act::OldDisk, lasts)
            }
            Operation::Transfer { lasts, .. } => (Act::Transfer, lasts),
            Operation::Configure { gap, .. } => (Act::Members, SECOND + 3 * gap),
            Operation::Drain { lasts, .. } => (Act::Drain, lasts),
            Operation::TriggeredFault(fault) => (Act::TriggeredFault, fault.lasts),
            Operation::Archive { fault, lasts } => {
                let act = match fault {
                    ArchiveFault::Unavailable => Act::ArchiveOutage,
                    ArchiveFault::Losses(_) => Act::ArchiveLosses,
                    ArchiveFault::Slow(_) => Act::ArchiveSlow,
                    ArchiveFault::Exchanged => Act::ArchiveExchange,
                };
                (act, lasts)
            }
        }
    }
}

/// Counts which kinds of faults overlap in time.
#[derive(Debug, Default)]
pub(crate) struct Overlaps {
    active: Vec<(Act, Time)>,
}

impl Overlaps {
    /// Notes that a fault begins, and counts the overlaps with those that still last.
    pub(crate) fn begin(&mut self, operation: &Operation, now: Time, counters: &mut Counters) {
        self.active.retain(|(_, until)| now <= *until);
        let (act, lasts) = operation.kind();
        for (other, _) in &self.active {
            counters.overlap(act.min(*other), act.max(*other));
        }
        self.active.push((act, now + lasts));
    }
}

/// The source of random faults.
#[derive(Debug)]
pub(crate) struct Nemesis {
    pub(crate) acts: Vec<Act>,
    pub(crate) nodes: usize,
    pub(crate) calm: u64,
    pub(crate) election: u64,
    pub(crate) triggers: Vec<Trigger>,
    pub(crate) strikes: Vec<Strike>,
    /// How many nodes hold groups after a configuration change; `None` for any number.
    pub(crate) holders: Option<usize>,
    pub(crate) dice: Dice,
}

impl Nemesis {
    /// Microseconds until the next fault; `None` if there are no faults.
    pub(crate) fn pause(&mut self) -> Option<u64> {
        (!self.acts.is_empty()).then(|| self.dice.between(1, 2 * self.calm))
    }

    /// Draws the next fault.
    pub(crate) fn draw(&mut self) -> Operation {
        let act = self.dice.pick(&self.acts);
        self.operation(act)
    }

    fn node(&mut self) -> usize {
        self.dice.index(self.nodes)
    }

    /// Two different nodes, if there are two.
    fn link(&mut self) -> (usize, usize) {
        let from = self.node();
        let to = (from + 1 + self.dice.index(self.nodes.max(2) - 1)) % self.nodes;
        (from, to)
    }

    /// A duration from far less than an election timeout to many of them.
    fn lasts(&mut self) -> u64 {
        self.dice.spread(10 * MILLI, 12 * self.election)
    }

    fn down(&mut self) -> u64 {
        self.dice.spread(5 * MILLI, 5 * SECOND)
    }

    fn operation(&mut self, act: Act) -> Operation {
        let (node, lasts, down) = (self.node(), self.lasts(), self.down());
        match act {
            Act::Kill => Operation::Kill { node, down },
            Act::PowerCut => Operation::PowerCut { node, down },
            Act::PowerCutAll => Operation::PowerCutAll { down },
            Act::Partition | Act::OneWay => self.cut(act, lasts),
            Act::Clog => {
                let (from, to) = self.link();
                Operation::Clog { from, to, lasts }
            }
            Act::SlowLink => {
                let (from, to) = self.link();
                Operation::SlowLink { from, to, by: self.dice.spread(MILLI, 500 * MILLI), lasts }
            }
            Act::WriteError => Operation::WriteError { node },
            Act::LyingSync => Operation::Lie { node, lasts, down },
            Act::LostWrite => Operation::Misplace { node, lost: true },
            Act::Misdirect => Operation::Misplace { node, lost: false },
            Act::Rot => Operation::Rot { node, down },
            Act::ReadErrors => Operation::BadReads { node, errors: 300, rot: 0, lasts },
            Act::ReadRot => Operation::BadReads { node, errors: 0, rot: 300, lasts },
            Act::DiskFull => Operation::Full { node, lasts },
            Act::SlowDisk => Operation::Slow { node, times: self.dice.spread(2, 100), lasts },
            Act::StuckDisk => Operation::Stuck { node, lasts },
            Act::Pause => Operation::Pause { node, core: None, lasts },
            Act::Stall => {
                let core = Some(u32::try_from(self.dice.below(3)).expect("a small number"));
                Operation::Pause { node, core, lasts }
            }
            Act::WallJump => {
                let hour = 3_600 * SECOND;
                let back = self.dice.permille(500);
                let micros = i64::try_from(self.dice.spread(1, hour)).expect("an hour");
                Operation::WallJump { node, micros: if back { -micros } else { micros } }
            }
            Act::WallFreeze => Operation::WallFreeze { node, lasts },
            Act::Drift => {
                let drift = i64::try_from(self.dice.below(100_000)).expect("a tenth of a second");
                Operation::Drift { node, drift: drift - 50_000 }
            }
            Act::EmptyDisk => Operation::Empty { node, down },
            Act::OldDisk => {
                let age = self.dice.spread(10 * MILLI, 10 * SECOND);
                Operation::Copy { node, marked: self.dice.permille(700), age, down }
            }
            Act::Transfer => {
                Operation::Transfer { node, lasts: self.dice.spread(30 * MILLI, 2 * SECOND) }
            }
            Act::Members => self.configure(),
            Act::Drain => Operation::Drain { node, lasts: down + SECOND, looked_at: false },
            Act::TriggeredFault => Operation::TriggeredFault(TriggeredFault::draw(
                &mut self.dice,
                &self.triggers,
                &self.strikes,
                lasts,
            )),
            Act::ArchiveOutage => {
                Operation::Archive { fault: ArchiveFault::Unavailable, lasts: down }
            }
            Act::ArchiveLosses => {
                let fault = ArchiveFault::Losses(self.dice.pick(&[50, 300]));
                Operation::Archive { fault, lasts: down }
            }
            Act::ArchiveSlow => {
                let fault = ArchiveFault::Slow(self.dice.spread(100 * MILLI, 2 * SECOND));
                Operation::Archive { fault, lasts: down }
            }
            Act::ArchiveExchange =>
            // Longer than a request may be in flight.
            {
                Operation::Archive { fault: ArchiveFault::Exchanged, lasts: down + 5 * SECOND }
            }
        }
    }

    /// Draws another set of nodes, with two at least if there are as many.
    fn configure(&mut self) -> Operation {
        if let Some(holders) = self.holders {
            let mut write: u64 = 0;
            while (write.count_ones() as usize) < holders.min(self.nodes) {
                write |= 1 << self.node();
            }
            return Operation::Configure { write, gap: self.dice.spread(MILLI, SECOND) };
        }
        let every = (1 << self.nodes) - 1;
        let mut write = (self.dice.bits() | self.dice.bits()) & every;
        while (write.count_ones() as usize) < self.nodes.min(2) {
            write |= 1 << self.node();
        }
        Operation::Configure { write, gap: self.dice.spread(MILLI, SECOND) }
    }

    /// Draws the links to cut. Every shape is possible.
    fn cut(&mut self, act: Act, lasts: u64) -> Operation {
        let nodes = self.nodes;
        // Some links flap.
        let flaps = self.dice.permille(300);
        let lasts = if flaps { self.dice.spread(MILLI, 100 * MILLI) } else { lasts };
        let shape = if act == Act::OneWay { self.dice.between(5, 7) } else { self.dice.below(5) };
        let (one, other) = self.link();
        let bits = self.dice.bits();
        let side = |node: usize| bits >> node & 1;
        let is_cut = |from: usize, to: usize| match shape {
            // One node is isolated.
            0 => from == one || to == one,
            // Two sides.
            1 => side(from) != side(to),
            // Two sides, with one node that is connected to both.
            2 => side(from) != side(to) && from != one && to != one,
            // Each node is connected only to its neighbours in a ring.
            3 => (from + 1) % nodes != to && (to + 1) % nodes != from,
            // Two nodes are not connected with each other.
            4 => (from, to) == (one, other) || (to, from) == (one, other),
            // One node receives but cannot send.
            5 => from == one,
            // One node sends but cannot receive.
            6 => to == one,
            // Any set of directed links.
            _ => bits >> (from * nodes + to) & 1 == 1,
        };
        Operation::Cut { links: links(nodes, is_cut), lasts }
    }
}

/// The directed links of a cluster that fulfil a condition.
pub(crate) fn links(nodes: usize, holds: impl Fn(usize, usize) -> bool) -> Vec<(usize, usize)> {
    let all = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    all.filter(|(from, to)| from != to && holds(*from, *to)).collect()
}

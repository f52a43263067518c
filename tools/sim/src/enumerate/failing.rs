//! Lets every kind of disk operation fail once, in every way, at every place of a script: at its
//! first use, its second use, and so on. Each time the script must finish, every acknowledged event
//! must exist, and all nodes must agree.

use std::collections::BTreeMap;

use raft::NodeId;
use shard::effect::DiskOp;

use crate::base::dice::{Concern, Dice};
use crate::enumerate::script::{Script, play};
use crate::enumerate::trio::{Member, Moment, Strike, Watch};
use crate::machines::files::SECTOR_BYTES;

/// Microseconds of a slow operation: longer than an election timeout, and than the time after which
/// a leader with a stalled log steps down.
const SLOW_MICROS: u64 = 1_300_000;
/// Number of successive operations that find the disk full.
const FULL_FOR: u64 = 6;

/// A kind of disk operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    LogWrite,
    SegmentPrepare,
    SegmentRemove,
    Reserve,
    FileWrite,
    FilePublish,
    FileRemove,
    FileRead,
}

impl Operation {
    fn of(op: &DiskOp) -> Operation {
        match op {
            DiskOp::LogWrite(_) => Operation::LogWrite,
            DiskOp::SegmentPrepare { .. } => Operation::SegmentPrepare,
            DiskOp::SegmentRemove { .. } => Operation::SegmentRemove,
            DiskOp::Reserve { .. } => Operation::Reserve,
            DiskOp::FileWrite { .. } => Operation::FileWrite,
            DiskOp::FilePublish { .. } => Operation::FilePublish,
            DiskOp::FileRemove { .. } => Operation::FileRemove,
            DiskOp::FileRead { .. } => Operation::FileRead,
            DiskOp::Compress(_) => unreachable!("the core compresses such short sessions"),
            DiskOp::ArchiveRead(_)
            | DiskOp::ArchiveCompare(_)
            | DiskOp::ArchiveErase(_)
            | DiskOp::AwaitRemovals
            | DiskOp::EraseBlocks(_) => {
                unreachable!("nothing leaves the disk without an archive")
            }
        }
    }
}

/// How it fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    /// It fails before anything is done, and the process ends.
    Write,
    /// It fails after a part is done.
    Short,
    /// It fails after everything is done.
    Sync,
    /// The disk is full, once.
    NoSpace,
    /// The disk is full for a while.
    Full,
    Slow,
    Read,
    /// A read returns a wrong bit.
    Rot,
    /// All nodes lose power at that moment.
    Power,
}

/// An operation and the way in which it fails.
pub(crate) type Kind = (Operation, Way);

/// All combinations that exist.
const KINDS: [Kind; 22] = [
    (Operation::LogWrite, Way::Write),
    (Operation::LogWrite, Way::Short),
    (Operation::LogWrite, Way::Sync),
    (Operation::LogWrite, Way::Slow),
    (Operation::LogWrite, Way::Power),
    (Operation::SegmentPrepare, Way::Write),
    (Operation::SegmentPrepare, Way::Sync),
    (Operation::SegmentPrepare, Way::NoSpace),
    (Operation::SegmentPrepare, Way::Full),
    (Operation::SegmentPrepare, Way::Slow),
    (Operation::SegmentRemove, Way::Write),
    (Operation::SegmentRemove, Way::Sync),
    (Operation::FileWrite, Way::Write),
    (Operation::FileWrite, Way::NoSpace),
    (Operation::FileWrite, Way::Slow),
    (Operation::FilePublish, Way::Write),
    (Operation::FilePublish, Way::Sync),
    (Operation::FilePublish, Way::NoSpace),
    (Operation::FileRemove, Way::Write),
    (Operation::FileRemove, Way::Sync),
    (Operation::FileRead, Way::Read),
    (Operation::FileRead, Way::Rot),
];

/// Lets the operation at one place fail.
#[derive(Debug)]
struct Striker {
    kind: Kind,
    place: u64,
    seen: u64,
    dice: Dice,
}

impl Watch for Striker {
    fn look(&mut self, _: Moment, _: NodeId, _: &Member) {}

    fn strike(&mut self, _: NodeId, op: &DiskOp) -> Option<Strike> {
        let (operation, way) = self.kind;
        if Operation::of(op) != operation {
            return None;
        }
        let place = self.seen;
        self.seen += 1;
        let hit = match way {
            Way::Full => (self.place..self.place + FULL_FOR).contains(&place),
            _ => place == self.place,
        };
        hit.then(|| self.blow(op))
    }
}

impl Striker {
    fn blow(&mut self, op: &DiskOp) -> Strike {
        let sectors = match op {
            DiskOp::LogWrite(write) => write.buffer.len() / SECTOR_BYTES,
            _ => 1,
        };
        match self.kind.1 {
            Way::Write => Strike::Fatal(0),
            Way::Short => Strike::Fatal(1 + self.dice.index(sectors - 1)),
            Way::Sync => Strike::Fatal(sectors),
            Way::NoSpace | Way::Full => Strike::NoSpace,
            Way::Slow => Strike::Slow(SLOW_MICROS),
            Way::Read => Strike::ReadError,
            Way::Rot => Strike::ReadRot,
            Way::Power => Strike::PowerCut,
        }
    }
}

/// Counts the operations.
impl Watch for BTreeMap<Operation, u64> {
    fn look(&mut self, _: Moment, _: NodeId, _: &Member) {}

    fn strike(&mut self, _: NodeId, op: &DiskOp) -> Option<Strike> {
        *self.entry(Operation::of(op)).or_default() += 1;
        None
    }
}

/// How often a script reaches the operation of each kind.
pub(crate) fn places(script: Script) -> BTreeMap<Kind, u64> {
    let mut player = play(script, BTreeMap::new());
    let findings = player.verdict();
    assert!(findings.is_empty(), "a script without failures comes to its end: {findings:?}");
    KINDS.map(|kind| (kind, player.trio.watch.get(&kind.0).copied().unwrap_or(0))).into()
}

/// The errors found when the operation at a place fails.
pub(crate) fn fail(script: Script, kind: Kind, place: u64) -> Vec<String> {
    let mut player = play(script, Striker::new(script, kind, place));
    let findings = player.verdict();
    assert!(place < player.trio.watch.seen, "the script reaches the place");
    findings
}

impl Striker {
    fn new(script: Script, kind: Kind, place: u64) -> Striker {
        let dice = Dice::new(script.seed ^ place, Concern::Nemesis);
        Striker { kind, place, seen: 0, dice }
    }
}

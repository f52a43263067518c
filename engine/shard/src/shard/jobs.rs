//! Background jobs. Each is a type with its own state, and names neither the shard nor another job.
//! Its `Parts` list all that it may touch. Jobs meet in the [file set](crate::files::file_set),
//! with its barriers and locks, and in [notices](Notice).
//!
//! The [scheduler](super::scheduler) calls those of these methods that a job has:
//!
//! * `has_work` is a cheap check, which spares an idle turn the lending of the parts.
//! * `poll` does one bounded slice of work, and returns when the job wants the [`Next`].
//! * `tick` checks deadlines.
//! * `receive` is [offered](Offered) each notice that no earlier job has taken.

pub(super) mod cleanup;
pub(super) mod compaction;
pub(super) mod early_changes;
pub(super) mod erasure;
pub(super) mod flushing;
pub(super) mod healing;
pub(super) mod indexing;
pub(super) mod keeper_copies;
pub(super) mod receipts;
pub(super) mod repairs;
pub(super) mod scrub;
pub(super) mod snapshot_install;
pub(super) mod table_merges;
pub(super) mod unloading;

use std::ops::{BitOr, BitOrAssign, ControlFlow};

use model::aligned::AlignedBuffer;
use model::ids::{Duration, GroupId, Instant, Seq};
use model::packed::Block;
use raft::NodeId;

use crate::cluster::peer::SnapshotStep;
use crate::effect::{Compared, EraseError, Erased, EvictionOrder, FileName, ReadId};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::shard::GroupSlot;
use crate::state::session::Extent;
use crate::state::sessions::Slot;

/// The time after which receipts are checked when one of them has changed. Further changes share
/// that check.
pub(super) const RECEIPT_DELAY: Duration = Duration::from_millis(50);
/// Bytes that each record counts towards a slice.
pub(super) const RECORD_COST_BYTES: usize = 1024;

/// When a job wants its next slice, the soonest first. `|` keeps the sooner of two.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[must_use]
pub(crate) enum Next {
    /// At once: it can continue without another input.
    Again,
    /// In the next turn, whenever that comes: it waits for a change in its parts.
    #[default]
    Idle,
    /// Not before this time, unless it gets a tick or a notice.
    At(Instant),
}

impl Next {
    /// Only a tick or a notice can give the job work.
    pub(crate) const ASLEEP: Next = Next::At(Instant::NEVER);

    pub(crate) fn again_if(can_continue: bool) -> Next {
        if can_continue { Next::Again } else { Next::Idle }
    }
}

impl BitOr for Next {
    type Output = Next;

    fn bitor(self, other: Next) -> Next {
        self.min(other)
    }
}

impl BitOrAssign for Next {
    fn bitor_assign(&mut self, other: Next) {
        *self = *self | other;
    }
}

/// A job takes a notice with `Break`, or passes it on with `Continue`.
pub(crate) type Offered = ControlFlow<Next, Notice>;

/// An event or a request for whichever job handles it.
#[derive(Debug)]
pub(crate) enum Notice {
    /// The bytes of a file, or `None` if the read has failed.
    FileRead(ReadId, Option<AlignedBuffer>),
    BlockRead(Purpose, Result<Block, Damage>),
    /// A block cannot be read, and its reader waits.
    BlockLost(Box<PendingRead>, Damage),
    ReaderGone(Purpose),
    /// Blocks of a file are overwritten, or cannot be.
    BlocksErased(FileName, Result<Erased, EraseError>),
    RemovalsDone,
    Compared(u64, Compared),
    ArchiveErased {
        number: u64,
        is_done: bool,
    },
    /// A message for the receiver of a snapshot or of events.
    Snapshot {
        from: NodeId,
        slot: GroupSlot,
        step: Box<SnapshotStep>,
    },
    /// A request of a follower with a full disk, or the response.
    EarlyChange {
        from: NodeId,
        slot: GroupSlot,
        step: Box<SnapshotStep>,
    },
    LinkLost(NodeId),
    /// Some sessions of the group have gone to another one, or have left the node.
    GroupChanged(GroupId),
    /// A receipt may be able to advance from this time on.
    ReceiptsDue(Instant),
    Evict(EvictionOrder),
    /// See [`Input::Verify`](crate::effect::Input::Verify).
    Verify(u64),
    /// Copy these blocks, each given with its last event, without their redacted text. The chunks
    /// must not be locked.
    RewriteBlocks(Vec<(Slot, Extent, Seq)>),
    /// End a rewrite of chunks that can wait, after the blocks that it has begun.
    ChunksNeeded,
}

//! Counts what shards send to other nodes.

use raft::{Body, Index};
use shard::peer::{PeerMessage, SnapshotStep};

/// Sums since the run began.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sent {
    /// With the clocks that accompany some of them.
    pub(crate) pulses: u64,
    pub(crate) others: u64,
    /// Bytes that brought replicas up to date: snapshots, and entries that were committed before
    /// they were sent.
    pub(crate) moved_bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Meter {
    pub(crate) sent: Sent,
    /// The last entry that was sent of each group, and the bytes of its log up to there.
    logs: Vec<(Index, u64)>,
}

impl Meter {
    pub(crate) fn new(groups: usize) -> Meter {
        Meter { sent: Sent::default(), logs: vec![(Index(0), 0); groups] }
    }

    /// Bytes of all entries that a group ever had.
    pub(crate) fn log_bytes(&self, group: usize) -> u64 {
        self.logs[group].1
    }

    pub(crate) fn count(&mut self, message: &PeerMessage, is_receiver_up: bool) {
        let moved_bytes = match message {
            PeerMessage::Pulse(_) | PeerMessage::Clock(_) => {
                self.sent.pulses += 1;
                return;
            }
            PeerMessage::Raft { group, message } => self.count_raft(group.0, &message.body),
            PeerMessage::Snapshot {
                step: SnapshotStep::Frames { .. } | SnapshotStep::Events { .. },
                ..
            } => message.bytes(),
            PeerMessage::Snapshot { .. }
            | PeerMessage::Erased { .. }
            | PeerMessage::LinkReport { .. }
            | PeerMessage::NoRoom { .. }
            | PeerMessage::Leader { .. } => 0,
        };
        self.sent.others += 1;
        self.sent.moved_bytes += if is_receiver_up { moved_bytes as u64 } else { 0 };
    }

    /// Returns the bytes of committed entries in a message.
    fn count_raft(&mut self, group: u32, body: &Body) -> usize {
        let Body::Append { entries, committed, .. } = body else { return 0 };
        for entry in entries {
            let (last, bytes) = &mut self.logs[group as usize];
            if *last < entry.index {
                (*last, *bytes) = (entry.index, *bytes + entry.bytes() as u64);
            }
        }
        entries.iter().filter(|entry| entry.index <= *committed).map(raft::Entry::bytes).sum()
    }
}

//! Fuzz tests of a real node that receives any valid message from an authenticated node.

use std::sync::Arc;

use bytes::Bytes;
use model::ids::GroupId;
use raft::{Body, EntryId, Index, Membership, Message, NodeId, Snapshot, Term};
use shard::peer::{PeerMessage, SnapshotStep};

use super::super::links::{GROUPS, Node};
use super::super::{client_wire, wire};
use super::messages::{of_clients, of_shards};
use super::{Dice, cases};
use crate::frame::{Kind, Label, Lane};
use crate::wire::turn;

/// Whether a node must survive a message whatever its contents. Entries that no leader has made may
/// contradict committed ones: a node that receives such entries ends its process.
fn is_harmless(message: &PeerMessage) -> bool {
    match message {
        PeerMessage::Raft { message: Message { body, .. }, .. } => {
            !matches!(body, Body::Append { entries, .. } if !entries.is_empty())
        }
        PeerMessage::Pulse(_)
        | PeerMessage::Clock(_)
        | PeerMessage::LinkReport { .. }
        | PeerMessage::NoRoom { .. }
        | PeerMessage::Leader { .. }
        | PeerMessage::Snapshot { .. }
        | PeerMessage::Erased { .. } => true,
    }
}

/// The term that the other node assumes for all groups. Most of its messages have this term, so
/// that they are not ignored as old.
struct Story {
    term: u64,
}

impl Story {
    /// Gives a message a group that exists, and mostly the current term.
    fn place(&mut self, message: &mut PeerMessage, dice: &mut Dice) {
        match message {
            PeerMessage::Raft { group, message } => {
                group.0 %= GROUPS;
                self.term += u64::from(dice.once_in(8));
                if !dice.once_in(50) {
                    message.term = Term(self.term.saturating_sub(u64::from(dice.once_in(10))));
                }
                self.term = self.term.max(message.term.0.min(self.term + 1_000));
            }
            PeerMessage::Snapshot { group, .. }
            | PeerMessage::Erased { group, .. }
            | PeerMessage::NoRoom { group }
            | PeerMessage::Leader { group, .. } => group.0 %= GROUPS,
            PeerMessage::Pulse(_) | PeerMessage::Clock(_) | PeerMessage::LinkReport { .. } => {}
        }
    }

    /// A batch for a lane, in a format that does not end the connection.
    fn batch(&mut self, lane: Lane, dice: &mut Dice) -> Vec<u8> {
        loop {
            if lane == Lane::Client {
                let messages = of_clients(&client_wire::fuzz_samples(), dice);
                if !messages.is_empty() {
                    return client_wire::encoded(&messages);
                }
                continue;
            }
            let mut messages = of_shards(&samples(), dice);
            messages.retain(is_harmless);
            messages.iter_mut().for_each(|message| self.place(message, dice));
            if !messages.is_empty() {
                let mut items = Vec::new();
                turn::encode(&messages, &mut items);
                return items;
            }
        }
    }
}

/// One message of each type, and snapshots that are small enough to be accepted.
fn samples() -> Vec<PeerMessage> {
    let (number, group) = (12, GroupId(1));
    let members = [1, 2].map(NodeId).to_vec();
    let head = Snapshot {
        last: EntryId { term: Term(4), index: Index(17) },
        membership: Arc::new(Membership::new(members, Vec::new())),
    };
    let frames = Bytes::from_static(b"no sessions at all");
    let length = frames.len() as u64;
    let steps = [
        SnapshotStep::Offer { number, last: head.last },
        SnapshotStep::Frames { number, offset: 0, bytes: frames },
        SnapshotStep::FramesEnd { number, offset: length, head: head.clone() },
        SnapshotStep::FramesEnd { number, offset: 0, head },
    ];
    let steps = steps.map(|step| PeerMessage::Snapshot { group, step });
    wire::samples().into_iter().chain(steps).collect()
}

#[test]
fn a_node_outlives_what_another_says() {
    cases(3, |dice| {
        let node = Node::start();
        let mut story = Story { term: 1 };
        for round in 0..30 {
            let lane = [Lane::Log, Lane::Bulk, Lane::Client][round % 3];
            let batch = Label { lane, kind: Kind::Turn };
            let (mut wire, mut session) = node.connect(node.local(), lane).expect("it lives");
            for _ in 0..40 {
                let archive = story.batch(lane, dice);
                wire.send_sealed(&mut session, batch, &archive);
            }
            // A frame of a kind that is not allowed here ends the connection, and nothing else.
            wire.send_sealed(&mut session, Label { kind: Kind::Hello, ..batch }, b"");
            wire.await_end();
        }
        assert!(node.connect(node.local(), Lane::Log).is_ok(), "it lives");
    });
}

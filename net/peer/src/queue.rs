//! Messages that wait for a connection to another node, on any lane.

use model::cluster::{MemberId, PROTOCOL_6};
use node::{ClientMessage, Gateway, Message, PeerLane};
use shard::peer::PeerMessage;

use super::frame::{Kind, Lane};
use super::wire;
use crate::wire::{requests, turn};

/// The lanes that a core dials to every other node. The one for client requests depends on whether
/// clients need tokens.
pub(crate) fn lanes_of(of_clients: Lane) -> [Lane; 3] {
    [Lane::Log, Lane::Bulk, of_clients]
}

/// The shards' lane for a connection's lane; `None` if that carries client requests.
pub(crate) fn shards_lane(lane: Lane) -> Option<PeerLane> {
    match lane {
        Lane::Log => Some(PeerLane::Log),
        Lane::Bulk => Some(PeerLane::Bulk),
        Lane::Client | Lane::ProvenClient => None,
        Lane::Founding => unreachable!("a founded node does not ask how a cluster begins"),
    }
}

/// Chooses the kind of the frames that carry batches to one node.
#[derive(Debug)]
pub(crate) struct BatchKind {
    to: MemberId,
    kind: Kind,
}

impl BatchKind {
    pub(crate) fn new(to: MemberId) -> BatchKind {
        BatchKind { to, kind: Kind::Batch }
    }

    /// The new kind waits for the recorded upgrade, which is final.
    pub(crate) fn current(&mut self, gateway: &Gateway) -> Kind {
        if self.kind == Kind::Batch
            && PROTOCOL_6 <= gateway.protocol()
            && gateway.speaks(self.to, PROTOCOL_6)
        {
            self.kind = Kind::Turn;
        }
        self.kind
    }
}

/// A message that is sent in batches.
pub(crate) trait Batched: Message + Sized {
    /// Appends messages, at least one, to a vector, as the body of a frame of this kind.
    fn encode(batch: &[Self], kind: Kind, out: &mut Vec<u8>);
}

impl Batched for PeerMessage {
    fn encode(batch: &[PeerMessage], kind: Kind, out: &mut Vec<u8>) {
        if kind == Kind::Turn { turn::encode(batch, out) } else { wire::encode(batch, out) }
    }
}

impl Batched for ClientMessage {
    fn encode(batch: &[ClientMessage], _: Kind, out: &mut Vec<u8>) {
        requests::encode(batch, out);
    }
}

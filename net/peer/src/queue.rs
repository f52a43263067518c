//! Messages that wait for a connection to another node, on any lane.

use node::{ClientMessage, Message, PeerLane};
use shard::peer::PeerMessage;

use super::frame::Lane;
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

/// A message that is sent in batches.
pub(crate) trait Batched: Message + Sized {
    /// Appends messages, at least one, to a vector, as the body of a `Turn` frame.
    fn encode(batch: &[Self], out: &mut Vec<u8>);
}

impl Batched for PeerMessage {
    fn encode(batch: &[PeerMessage], out: &mut Vec<u8>) {
        turn::encode(batch, out);
    }
}

impl Batched for ClientMessage {
    fn encode(batch: &[ClientMessage], out: &mut Vec<u8>) {
        requests::encode(batch, out);
    }
}

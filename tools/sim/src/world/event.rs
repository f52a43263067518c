//! The events of the world.

use model::api::{Reply, TailMessage, TailOpen};
use model::request::Request;
use raft::NodeId;
use shard::peer::PeerMessage;

use crate::faults::nemesis::Operation;
use crate::machines::archive_store::Asked;
use crate::machines::disk::OpNumber;
use crate::machines::node::Caller;
use crate::machines::tasks::TaskReply;

#[derive(Debug)]
pub(crate) enum Event {
    Turn {
        node: usize,
        shard: u32,
        life: u32,
    },
    /// A shard's clock ticks.
    Tick {
        node: usize,
        shard: u32,
        life: u32,
    },
    Deliver {
        from: usize,
        life: u32,
        sender: NodeId,
        to: NodeId,
        message: PeerMessage,
    },
    /// Nodes retry connections that are not up.
    Dial,
    /// A node notices that a connection was opened or lost.
    Link {
        to: usize,
        node: NodeId,
        up: bool,
    },
    /// An operation of a disk is complete.
    Disk {
        node: usize,
        shard: u32,
        life: u32,
        op: OpNumber,
    },
    Start {
        node: usize,
    },
    /// A node in a restart loop ends again.
    Crash {
        node: usize,
        period: u64,
    },
    /// A node that cannot open its files asks the others whether it may replace them.
    Replace {
        node: usize,
    },
    /// Late writes of a killed process reach the disk.
    LandLate {
        node: usize,
    },
    /// A client may start its next request.
    Wake {
        client: usize,
    },
    /// A client's call times out.
    Timeout(Caller),
    Arrive {
        caller: Caller,
        node: usize,
        request: Request,
    },
    /// An answer arrives at a client.
    Answer(Caller, Reply),
    Follow {
        caller: Caller,
        node: usize,
        open: TailOpen,
    },
    /// A tail's message arrives.
    TailMessage(Caller, TailMessage),
    /// A node learns that a connection has written some bytes.
    Credit {
        caller: Caller,
        bytes: u64,
    },
    /// A node learns that the connection of a tail is gone.
    HangUp(Caller),
    /// A client loses its connection, because its node is gone.
    CutOff(Caller),
    /// The nemesis starts its next fault.
    Nemesis,
    /// A planned fault starts.
    Operation(Operation),
    /// A fault ends, unless a later one of its kind has replaced it.
    FaultEnd(FaultEnd),
    /// A cut that lasts is checked, and `left` more times afterwards.
    CutAudit {
        left: u64,
    },
    /// An operator doubles the groups, or a node checks whether all have split.
    Double,
    /// The archive is due for the layout `packed`.
    Switch,
    /// A node receives the operators' targets.
    Intent {
        node: usize,
    },
    /// The request of a node's task is answered.
    Task {
        node: usize,
        life: u32,
        number: u64,
        answer: TaskReply,
    },
    /// The request of a node's task arrives at the archive's store.
    Store {
        node: usize,
        life: u32,
        number: u64,
        asked: Asked,
    },
}

/// The end of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultEnd {
    /// Restores all links, unless they were cut again since.
    Links { cut: u64 },
    /// Restores the normal speed of a link.
    Link { from: usize, to: usize },
    /// Ends the faults of a disk.
    Disk { node: usize },
    /// Cuts the power of a node whose disk lied.
    Lie { node: usize, down: u64 },
    /// Restarts a stopped wall clock.
    Wall { node: usize },
    /// Restarts a node, unless it already has the current configuration.
    Configure { node: usize },
    /// Ends the drain of a node. `looked_at`: whether to check that it led nothing until now.
    Drain { node: usize, looked_at: bool },
    /// Ends the faults of the archive's store.
    Archive,
    /// Brings the first archive back.
    ArchiveBack,
}

impl Event {
    /// A number for the digest, made from the kind of the event and its subject.
    pub(crate) fn number(&self) -> u64 {
        let (kind, who) = match self {
            Event::Turn { node, shard, .. } => (1, node * 8 + *shard as usize),
            Event::Tick { node, shard, .. } => (2, node * 8 + *shard as usize),
            Event::Deliver { from, to, .. } => (3, from ^ (to.0 >> 32) as usize),
            Event::Link { to, up, .. } => (4, to * 2 + usize::from(*up)),
            Event::Disk { node, shard, .. } => (5, node * 8 + *shard as usize),
            Event::Start { node } => (6, *node),
            Event::LandLate { node } => (7, *node),
            Event::Wake { client } => (8, *client),
            Event::Timeout(caller) => (9, caller.client),
            Event::Arrive { caller, .. } => (10, caller.client),
            Event::Answer(caller, _) => (11, caller.client),
            Event::Follow { caller, .. } => (12, caller.client),
            Event::TailMessage(caller, _) => (13, caller.client),
            Event::Credit { caller, .. } => (14, caller.client),
            Event::HangUp(caller) => (15, caller.client),
            Event::CutOff(caller) => (16, caller.client),
            Event::Nemesis => (17, 0),
            Event::Operation(_) => (18, 0),
            Event::FaultEnd(_) => (19, 0),
            Event::Dial => (20, 0),
            Event::Intent { node } => (21, *node),
            Event::Task { node, .. } => (22, *node),
            Event::Store { node, .. } => (23, *node),
            Event::Double => (24, 0),
            Event::Switch => (25, 0),
            Event::CutAudit { .. } => (26, 0),
            Event::Crash { node, .. } => (29, *node),
            Event::Replace { node } => (27, *node),
        };
        (kind << 32) + (who as u64 & 0xffff_ffff)
    }
}

//! What a turn has produced so far. It leaves the shard at the end of the turn.

use std::collections::VecDeque;

use model::api::Reply;
use model::command::Decoder;
use model::limits::QUEUE_SLOTS_KEPT;
use raft::NodeId;

use crate::cluster::peer::PeerMessage;
use crate::effect::{DiskOp, Effect, FromShard, Ticket};
use crate::shard::jobs::{Next, Notice};

#[derive(Debug, Default)]
pub(crate) struct Turn {
    pub(super) replies: Vec<(Ticket, Reply)>,
    pub(super) sends: Vec<(NodeId, PeerMessage)>,
    pub(super) ops: Vec<DiskOp>,
    /// The buffers in which each group's Raft node hands over its work.
    pub(super) ready: raft::Ready,
    pub(super) decoder: Decoder,
    /// The jobs get them before the input or the turn ends.
    pub(super) notices: VecDeque<Notice>,
    /// When background work needs the next turn.
    pub(super) next: Next,
    /// How many of the last turns have all had output that a slice would delay, up to a bound.
    pub(super) outputs_in_a_row: usize,
}

impl Turn {
    /// Moves everything into the effects of the turn.
    pub(super) fn end(&mut self, effects: &mut Vec<Effect>) {
        let sends = self.sends.drain(..);
        effects.extend(sends.map(|(to, message)| Effect::Send { to, message }));
        self.sends.shrink_to(QUEUE_SLOTS_KEPT);
        effects.extend(self.ops.drain(..).map(Effect::Disk));
        let replies = self.replies.drain(..);
        effects.extend(
            replies.map(|(ticket, reply)| Effect::Client(FromShard::Reply { ticket, reply })),
        );
    }
}

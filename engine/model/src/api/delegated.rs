//! A read whose steps a replica takes for a node without one. Only the API knows those steps.

use std::collections::VecDeque;

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};

use super::{Event, SessionRow};
use crate::fence::Fence;
use crate::ids::{Seq, SessionId};

/// A replica declines it with `EventStoreBackpressure`. The client's node then takes the steps.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct DelegatedRead {
    pub session: SessionId,
    /// It stands for the client's token, which must not leave the client's node.
    pub fence: Option<Fence>,
    /// The kind of read and its parameters, as JSON.
    pub request: Box<str>,
}

/// Each kind of read uses some of these parts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadResult {
    /// The small parts, as JSON.
    pub summary: Box<str>,
    pub row: Option<Box<SessionRow>>,
    /// Ascending, as a view shows them.
    pub events: Vec<Event>,
    /// A response's body, in pieces.
    pub body: VecDeque<Bytes>,
    /// Where the read's tail begins; `None` if no message follows.
    pub tail_cursor: Option<Seq>,
}

impl ReadResult {
    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        let events = self.events.iter().map(|event| event.json.len() + size_of_val(event));
        let body = self.body.iter().map(|piece| piece.len() + size_of_val(piece));
        let row = self.row.as_ref().map_or(0, |row| row.bytes());
        self.summary.len() + row + events.chain(body).sum::<usize>()
    }
}

//! Messages between a client's connection and a shard, within a core, between cores and between
//! nodes.

use crate::api::{Follow, Reply, TailMessage};
use crate::request::Request;

/// Identifies one request until its reply. Unique among the requests in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Identifies one tail until it is closed. Never reused in one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TailId(pub u64);

/// From a connection to a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToShard {
    /// A request of a client. The reply has the same ticket.
    Request { ticket: Ticket, request: Request },
    /// A client opens a tail of a session, or a watch.
    Open {
        /// The id that its messages will have.
        tail: TailId,
        what: Follow,
    },
    /// The connection has written messages of a tail to its client.
    Credit {
        tail: TailId,
        /// Sum of the [`TailMessage::window_bytes`].
        bytes: u64,
    },
    /// The client has closed a tail. Has no effect on a tail that has ended.
    Close { tail: TailId },
    /// The client no longer waits for a list. The shard still replies once, so that the ticket
    /// becomes free. Has no effect on other requests.
    Cancel { ticket: Ticket },
}

/// From a shard to a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromShard {
    Reply {
        /// The request's ticket.
        ticket: Ticket,
        reply: Reply,
    },
    /// A message for the connection that opened a tail.
    Tail { tail: TailId, message: TailMessage },
}

impl ToShard {
    /// Whether it begins new work, which may be refused. All other messages belong to work that was
    /// accepted.
    pub fn is_refusable(&self) -> bool {
        matches!(self, ToShard::Request { .. } | ToShard::Open { .. })
    }

    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        match self {
            ToShard::Request { request, .. } => request.bytes(),
            ToShard::Open { what, .. } => what.bytes(),
            ToShard::Credit { .. } | ToShard::Close { .. } | ToShard::Cancel { .. } => 0,
        }
    }
}

impl FromShard {
    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        match self {
            FromShard::Reply { reply, .. } => reply.bytes(),
            FromShard::Tail { message, .. } => message.bytes(),
        }
    }
}

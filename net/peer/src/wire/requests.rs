//! The format of messages about client requests between nodes, as an archive that is read in place.
//! The frame around it has a checksum and a seal, which are verified before anything is read.
//!
//! Commands are archived as the log has them, queries as in `queries`, and replies as in `replies`.
//! Golden bytes in the tests detect accidental changes of the layout: another layout needs another
//! version of the peer protocol.

use model::api::Follow;
use model::command::{Command, Encoder, decode_owned, owned, unpack};
use model::exchange::{FromShard, TailId, Ticket, ToShard};
use model::fence::Fence;
use model::ids::Micros;
use model::limits::{
    LIST_LIMIT_MAX, PAGE_BYTES_MAX, PAGE_LIMIT_MAX, PEER_FRAME_BYTES_MAX, RECORD_BYTES_MAX,
    TAIL_WINDOW_BYTES,
};
use model::request::{Attempt, Request, What};
use node::ClientMessage;
use rkyv::rancor::Error;
use rkyv::with::Inline;
use rkyv::{Archive, Serialize};

use super::queries::{self, WireQuery};
use super::replies::{self, WireReply, WireTail};
use super::validation;

/// More bytes than an event, or a row without its texts, adds to an archive, and than a message
/// adds to its batch.
const PART_BYTES: usize = 512;

// A frame has room for the largest request, page of events and page of rows that a shard returns.
const _: () = assert!(RECORD_BYTES_MAX + 2 * PART_BYTES < PEER_FRAME_BYTES_MAX);
const _: () = assert!(
    PAGE_BYTES_MAX + (PAGE_LIMIT_MAX as usize + 1) * PART_BYTES < PEER_FRAME_BYTES_MAX
        && PAGE_BYTES_MAX + (LIST_LIMIT_MAX as usize + 1) * PART_BYTES < PEER_FRAME_BYTES_MAX
);

/// The most bytes that a tail can acknowledge as written at once: a full window and the largest
/// event.
const CREDIT_BYTES_MAX: u64 = TAIL_WINDOW_BYTES + RECORD_BYTES_MAX as u64;

/// The messages of one frame; never empty.
#[derive(Debug, Archive, Serialize)]
struct WireBatch<'a> {
    messages: Vec<WireMessage<'a>>,
}

#[derive(Debug, Archive, Serialize)]
enum WireMessage<'a> {
    Request {
        ticket: u64,
        request: WireRequest<'a>,
    },
    Open {
        tail: u64,
        #[rkyv(with = Inline)]
        what: &'a Follow,
    },
    Credit {
        tail: u64,
        bytes: u64,
    },
    Close {
        tail: u64,
    },
    Reply {
        ticket: u64,
        reply: WireReply<'a>,
    },
    Tail {
        tail: u64,
        message: WireTail<'a>,
    },
    RequestOfLife {
        ticket: u64,
        request: Box<WireRequest<'a>>,
        created_at: Micros,
    },
    /// An append, with its command as the log has it.
    PackedRequest {
        ticket: u64,
        #[rkyv(with = Inline)]
        fence: &'a Option<Box<Fence>>,
        is_retry: bool,
        created_at: Option<Micros>,
        command: Box<[u8]>,
    },
    Cancel {
        ticket: u64,
    },
    /// A command that is bound to a term, as the log has it. No earlier attempt has been carried
    /// out.
    BoundRequest {
        ticket: u64,
        #[rkyv(with = Inline)]
        fence: &'a Option<Box<Fence>>,
        created_at: Option<Micros>,
        attempt: Attempt,
        command: Box<[u8]>,
    },
    /// A later step of a read, on the connection of the previous step.
    ConfirmedRequest {
        ticket: u64,
        request: Box<WireRequest<'a>>,
        created_at: Option<Micros>,
    },
}

/// The fields that a [`Request`] had in protocol 4. Later ones travel in [`WireMessage`].
#[derive(Debug, Archive, Serialize)]
struct WireRequest<'a> {
    #[rkyv(with = Inline)]
    fence: &'a Option<Box<Fence>>,
    what: WireWhat<'a>,
    is_retry: bool,
}

#[derive(Debug, Archive, Serialize)]
enum WireWhat<'a> {
    Do(#[rkyv(with = Inline)] &'a Command),
    See(WireQuery<'a>),
}

/// Appends messages to a vector, as one archive.
///
/// # Panics
/// If there are no messages, or if the seqs of events are not consecutive.
pub(crate) fn encode(messages: &[ClientMessage], out: &mut Vec<u8>) {
    assert!(!messages.is_empty(), "a batch says something");
    let mut encoder = Encoder::default();
    let wire = |message| WireMessage::new(message, &mut encoder);
    let batch = WireBatch { messages: messages.iter().map(wire).collect() };
    let vec = std::mem::take(out);
    *out = rkyv::api::high::to_bytes_in::<_, Error>(&batch, vec)
        .expect("messages hold nothing that cannot be archived in memory");
}

/// The error for an invalid archive.
pub(crate) const DAMAGED: &str = "its messages about clients cannot be read";

/// Reads an archive of messages and passes them on one by one.
///
/// # Errors
/// What is wrong with it: the sender runs another program, or violates the protocol.
pub(crate) fn decode(
    archive: &[u8],
    mut each: impl FnMut(ClientMessage),
) -> Result<(), &'static str> {
    let mut checked = |read: Option<ClientMessage>| {
        each(read.filter(is_sound).ok_or("it asks or answers what makes no sense")?);
        Ok(())
    };
    let batch = rkyv::access::<ArchivedWireBatch<'_>, Error>(archive).map_err(|_| DAMAGED)?;
    if batch.messages.is_empty() {
        return Err(DAMAGED);
    }
    batch.messages.iter().try_for_each(|wire| checked(message(wire)))
}

/// Whether a correct node could have sent this message.
fn is_sound(message: &ClientMessage) -> bool {
    match message {
        ClientMessage::ToShard(ToShard::Request { request, .. }) => validation::is_sound(request),
        ClientMessage::ToShard(ToShard::Open { what, .. }) => validation::can_be_followed(what),
        ClientMessage::ToShard(ToShard::Credit { bytes, .. }) => {
            (1..=CREDIT_BYTES_MAX).contains(bytes)
        }
        // Replies are checked as they are read.
        ClientMessage::ToShard(ToShard::Close { .. } | ToShard::Cancel { .. })
        | ClientMessage::FromShard(_) => true,
    }
}

impl<'a> WireMessage<'a> {
    /// The oldest envelope that has all of a request's fields. The pattern has no `..`, so that a
    /// new field does not compile until an envelope carries it.
    fn of_request(ticket: u64, request: &'a Request, encoder: &mut Encoder) -> WireMessage<'a> {
        let Request {
            ref fence,
            ref what,
            is_retry,
            created_at,
            ref attempt,
            is_confirmed,
            memory: _,
        } = *request;
        let what = match what {
            What::Do(command) => {
                let packed: Option<Box<[u8]>> = encoder.packed(command).map(Box::from);
                if let Some(&attempt) = attempt.as_deref() {
                    let command = packed.unwrap_or_else(|| encoder.plain(command).into());
                    return WireMessage::BoundRequest {
                        ticket,
                        fence,
                        created_at,
                        attempt,
                        command,
                    };
                }
                if let Some(command) = packed {
                    return WireMessage::PackedRequest {
                        ticket,
                        fence,
                        is_retry,
                        created_at,
                        command,
                    };
                }
                WireWhat::Do(command)
            }
            What::See(query) => WireWhat::See(query.into()),
        };

        let request = WireRequest { fence, what, is_retry };
        match created_at {
            _ if is_confirmed => {
                WireMessage::ConfirmedRequest { ticket, request: Box::new(request), created_at }
            }
            Some(created_at) => {
                WireMessage::RequestOfLife { ticket, request: Box::new(request), created_at }
            }
            None => WireMessage::Request { ticket, request },
        }
    }

    fn new(message: &'a ClientMessage, encoder: &mut Encoder) -> WireMessage<'a> {
        match message {
            ClientMessage::ToShard(ToShard::Request { ticket, request }) => {
                WireMessage::of_request(ticket.0, request, encoder)
            }
            ClientMessage::ToShard(ToShard::Open { tail, what }) => {
                WireMessage::Open { tail: tail.0, what }
            }
            ClientMessage::ToShard(ToShard::Credit { tail, bytes }) => {
                WireMessage::Credit { tail: tail.0, bytes: *bytes }
            }
            ClientMessage::ToShard(ToShard::Close { tail }) => WireMessage::Close { tail: tail.0 },
            ClientMessage::ToShard(ToShard::Cancel { ticket }) => {
                WireMessage::Cancel { ticket: ticket.0 }
            }
            ClientMessage::FromShard(FromShard::Reply { ticket, reply }) => {
                WireMessage::Reply { ticket: ticket.0, reply: WireReply::new(reply) }
            }
            ClientMessage::FromShard(FromShard::Tail { tail, message }) => {
                WireMessage::Tail { tail: tail.0, message: message.into() }
            }
        }
    }
}

fn message(wire: &ArchivedWireMessage<'_>) -> Option<ClientMessage> {
    use ArchivedWireMessage as W;
    Some(match wire {
        W::Request { ticket, request } => asked(ticket.to_native(), plain_request(request)),
        W::RequestOfLife { ticket, request, created_at } => {
            asked(ticket.to_native(), plain_request(request).of_life(owned(created_at)))
        }
        W::ConfirmedRequest { ticket, request, created_at } => {
            let request = Request {
                is_confirmed: true,
                created_at: owned(created_at),
                ..plain_request(request)
            };
            asked(ticket.to_native(), request)
        }
        W::PackedRequest { ticket, fence, is_retry, created_at, command } => {
            let request = Request {
                fence: owned(fence),
                is_retry: *is_retry,
                created_at: owned(created_at),
                ..Request::from(unpack(command).ok()??)
            };
            asked(ticket.to_native(), request)
        }
        W::BoundRequest { ticket, fence, created_at, attempt, command } => {
            let request = Request {
                fence: owned(fence),
                created_at: owned(created_at),
                attempt: Some(Box::new(owned::<Attempt>(attempt))),
                ..Request::from(decode_owned(command).ok()?)
            };
            asked(ticket.to_native(), request)
        }
        W::Open { tail, what } => opened(tail.to_native(), owned(what)),
        W::Credit { tail, bytes } => credited(tail.to_native(), bytes.to_native()),
        W::Close { tail } => closed(tail.to_native()),
        W::Cancel { ticket } => {
            ClientMessage::ToShard(ToShard::Cancel { ticket: Ticket(ticket.to_native()) })
        }
        W::Reply { ticket, reply } => replied(ticket.to_native(), replies::reply(reply)?),
        W::Tail { tail, message } => delivered(tail.to_native(), replies::tail_message(message)?),
    })
}

fn plain_request(wire: &ArchivedWireRequest<'_>) -> Request {
    let what = match &wire.what {
        ArchivedWireWhat::Do(command) => What::Do(owned(command)),
        ArchivedWireWhat::See(query) => What::See(queries::query(query)),
    };
    Request {
        fence: owned(&wire.fence),
        what,
        is_retry: wire.is_retry,
        created_at: None,
        attempt: None,
        is_confirmed: false,
        memory: None,
    }
}

pub(crate) fn asked(ticket: u64, request: Request) -> ClientMessage {
    ClientMessage::ToShard(ToShard::Request { ticket: Ticket(ticket), request })
}

pub(crate) fn opened(tail: u64, what: Follow) -> ClientMessage {
    ClientMessage::ToShard(ToShard::Open { tail: TailId(tail), what })
}

pub(crate) fn credited(tail: u64, bytes: u64) -> ClientMessage {
    ClientMessage::ToShard(ToShard::Credit { tail: TailId(tail), bytes })
}

pub(crate) fn closed(tail: u64) -> ClientMessage {
    ClientMessage::ToShard(ToShard::Close { tail: TailId(tail) })
}

pub(crate) fn replied(ticket: u64, reply: model::api::Reply) -> ClientMessage {
    ClientMessage::FromShard(FromShard::Reply { ticket: Ticket(ticket), reply })
}

pub(crate) fn delivered(tail: u64, message: model::api::TailMessage) -> ClientMessage {
    ClientMessage::FromShard(FromShard::Tail { tail: TailId(tail), message })
}

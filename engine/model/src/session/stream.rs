//! Streams: sessions as clients of the Durable Streams protocol see them. A stream has a content
//! type, and messages that may be any JSON value or bytes. Its producers have epochs, so that a new
//! process fences off the one before.

use rkyv::with::Skip;
use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{Micros, Seq, SessionId};

/// The content type of a session that was not made as a stream.
pub const JSON: &str = "application/json";

/// What a session has that was made as a stream.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct StreamSettings {
    /// Its content type, letter for letter.
    pub content_type: Box<str>,
    /// Where it begins, if it is a fork.
    pub fork: Option<StreamFork>,
}

/// The request that made a stream from another one. A repetition of it is recognized.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct StreamFork {
    /// The other one, then those from which that was made, the nearest first.
    pub ancestors: Vec<SessionId>,
    /// The last whole message that it has of the other one.
    pub seq: Seq,
    /// Bytes that it has of the next message.
    pub part: u64,
}

impl StreamSettings {
    /// About how many bytes of memory it uses besides its fixed part.
    pub fn bytes(&self) -> usize {
        let ancestors = self.fork.iter().flat_map(|fork| &fork.ancestors);
        let names = ancestors.map(|name| size_of::<SessionId>() + name.as_str().len());
        self.content_type.len() + names.sum::<usize>()
    }
}

/// Appends messages to a stream, and may close it. Without either it only puts off the stream's
/// expiry.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct StreamAppend {
    pub session: SessionId,
    /// The messages' content type; `None` if there are none.
    pub content_type: Option<Box<str>>,
    /// Type, payload and encoding of each message's event, as members of a JSON object without
    /// braces.
    pub messages: Vec<Box<str>>,
    /// The other members that clients write, the same for all.
    pub common: Box<str>,
    /// The producer's turn.
    pub producer: Option<Turn>,
    /// The header `Stream-Seq`: a text that must be greater than that of the last append with one.
    pub stream_seq: Option<Box<str>>,
    /// If there is no producer, a random number as in
    /// [`Append::fingerprint`](crate::command::Append::fingerprint).
    pub number: [u8; 16],
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// A producer's turn: each request has the next one.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Turn {
    /// The producer's id; never empty.
    pub id: Box<str>,
    /// Counts the producer's processes.
    pub epoch: u64,
    /// Counts the requests of this one, from 0.
    pub number: u64,
}

/// What became of an append to a stream.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamReply {
    pub outcome: StreamOutcome,
    /// When the stream was created; `None` if the replying node did not say. The archive leaves it
    /// out, since protocol 4 has this layout.
    #[rkyv(with = Skip)]
    pub created_at: Option<Micros>,
    /// The seq of the stream's last message.
    pub last_seq: Seq,
    /// Whether the stream takes no more messages.
    pub closed: bool,
    /// The producer's epoch, if the stream knows the producer.
    pub epoch: u64,
    /// The highest number that it has taken in that epoch.
    pub number: Option<u64>,
}

/// The outcome of an append to a stream.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamOutcome {
    /// It was taken.
    Taken,
    /// It had been taken before.
    Repeated,
    /// The stream is closed.
    Closed,
    /// The stream has another content type.
    OtherType,
    /// A later process of the producer has fenced this one off.
    Fenced,
    /// A new epoch must begin with number 0.
    NotFirst,
    /// Requests between the last one and this are missing.
    Gap,
    /// `stream_seq` is not greater than the last one.
    OutOfOrder,
}

impl StreamAppend {
    /// Bytes of the parts whose length a client chooses, and of the messages' own.
    pub(crate) fn chosen_bytes(&self) -> usize {
        let length = |text: &Option<Box<str>>| text.as_ref().map_or(0, |text| text.len());
        let message = |text: usize| size_of::<Box<str>>() + text;
        let producer = self.producer.as_ref().map_or(0, |turn| turn.id.len());
        self.session.as_str().len()
            + self.messages.iter().map(|text| message(text.len())).sum::<usize>()
            + self.common.len() * self.messages.len().max(1)
            + length(&self.content_type)
            + length(&self.stream_seq)
            + producer
    }
}

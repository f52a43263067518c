//! The operations of clients with their responses and exact times. Apart from the final log, this
//! is all the checkers know.

use crate::dice::{Digest, noise};
use crate::time::Time;

/// Identifies an append. All its attempts have the same content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Op(pub u32);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// The event is in the log.
    Acked {
        seq: u64,
        /// The session's last seq at that time.
        last_seq: u64,
        deduped: bool,
    },
    /// The request was certainly not carried out.
    Refused,
    /// The request was certainly not carried out, because the session's last seq was not the
    /// expected one.
    Conflict {
        /// The last seq at that time.
        current: u64,
    },
    /// The request may have been carried out, or may still be.
    Unknown,
}

/// An attempt, from its request to its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    /// When the request was sent.
    pub start: Time,
    /// When the response arrived, or the timeout ended.
    pub end: Time,
    pub outcome: AttemptOutcome,
}

/// An append and its attempts, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    pub op: Op,
    pub digest: u64,
    /// The expected last seq.
    pub expected: Option<u64>,
    /// The producer and its sequence number, if it has one.
    pub producer: Option<(u32, u64)>,
    pub attempts: Vec<Attempt>,
}

/// A read of a session's last seq.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Read {
    /// When the request was sent.
    pub start: Time,
    /// When the response arrived.
    pub end: Time,
    /// The last seq; `None` if the session did not exist.
    pub last_seq: Option<u64>,
}

/// An event as read by a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    pub seq: u64,
    /// The append that it belongs to; `None` if its content has no id.
    pub op: Option<Op>,
    pub digest: u64,
    /// The digits of its time, beginning with the year's last two.
    pub at: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The read of `last_seq` that the page implies.
    pub read: Read,
    /// The seq before its first event.
    pub cursor: u64,
    pub events: Vec<Stored>,
}

/// The events that one tail received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    /// The seq before its first event.
    pub cursor: u64,
    /// The events, with their time of arrival.
    pub events: Vec<(Time, Stored)>,
}

/// All operations of one session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// When its creation was first requested.
    pub create_asked: Option<Time>,
    /// When its creation was first acknowledged.
    pub created: Option<Time>,
    pub appends: Vec<Append>,
    /// Reads of its last seq.
    pub reads: Vec<Read>,
    pub pages: Vec<Page>,
    /// The events its tails received.
    pub streams: Vec<Stream>,
    /// Refusals that no correct cluster sends.
    pub wrong: Vec<String>,
}

impl History {
    /// The number of completed operations, including those that timed out.
    pub fn operations(&self) -> u64 {
        let attempts: usize = self.appends.iter().map(|append| append.attempts.len()).sum();
        (attempts + self.reads.len() + self.pages.len()) as u64
    }
}

/// The content of an append: it contains the append's id, and padding of different lengths.
pub fn fragment(op: Op, padding: usize) -> String {
    let pad = noise(op.0.into(), padding);
    format!(r#""type":"t","payload":{{"op":{},"pad":"{pad}"}}"#, op.0)
}

/// The digest of an append's content.
pub fn digest(fragment: &str) -> u64 {
    Digest::of(fragment.as_bytes())
}

/// Parses an event's JSON. If the shard's members around the content are not exactly as expected,
/// the event has no `op`.
pub fn stored(seq: u64, json: &[u8]) -> Stored {
    let nameless = Stored { seq, op: None, digest: Digest::of(json), at: 0 };
    let parse = || {
        let text = std::str::from_utf8(json).ok()?;
        let rest = text.strip_prefix(&format!(r#"{{"seq":{seq},"#))?;
        let (fragment, rest) = rest.rsplit_once(r#","inserted_at":""#)?;
        let at = rest.strip_suffix(r#""}"#)?;
        let name = fragment.strip_prefix(r#""type":"t","payload":{"op":"#)?;
        let (name, _) = name.split_once(',')?;
        let op = Some(Op(name.parse().ok()?));
        let digits: String = at.chars().skip(2).filter(char::is_ascii_digit).collect();
        Some(Stored { seq, op, digest: digest(fragment), at: digits.parse().ok()? })
    };
    parse().unwrap_or(nameless)
}

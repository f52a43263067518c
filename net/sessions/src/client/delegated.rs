//! The forms in which a read goes to a replica, and in which its outcome returns.

use std::collections::VecDeque;

use bytes::Bytes;
use model::api::{Event, ReadResult, SessionRow};
use model::error::Code;
use node::{Delegated, Tail};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A replica's response to a read that it does not understand. The client's node may run a later
/// version, and then takes the steps itself.
pub const DECLINED: Code = Code::EventStoreBackpressure;

/// The reads that a node can delegate. These names, and the JSON of each read's request and
/// summary, are part of the peer protocol. A read whose meaning changes needs a new name.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum ReadKind {
    Events,
    LastEvent,
    Tail,
    Run,
    Stream,
    Items,
    Messages,
    ContextStream,
    ContextSearch,
}

impl ReadKind {
    pub(super) fn scans_backlog(self) -> bool {
        matches!(self, ReadKind::Tail | ReadKind::Run)
    }
}

/// What the steps of a read have found. Each kind of read uses some of these parts.
#[derive(Debug)]
pub struct Outcome<T = ()> {
    pub summary: T,
    pub row: Option<Box<SessionRow>>,
    pub events: Vec<Event>,
    pub body: VecDeque<Bytes>,
    pub tail: Option<Tail>,
}

impl Outcome {
    pub fn of_body(body: impl Into<Bytes>) -> Outcome {
        Outcome { body: [body.into()].into(), ..Outcome::of(()) }
    }
}

impl<T: Serialize + DeserializeOwned> Outcome<T> {
    pub fn of(summary: T) -> Outcome<T> {
        Outcome { summary, row: None, events: Vec::new(), body: VecDeque::new(), tail: None }
    }

    /// The same with another summary.
    pub fn with<U>(self, summary: U) -> Outcome<U> {
        let Outcome { row, events, body, tail, .. } = self;
        Outcome { summary, row, events, body, tail }
    }

    /// The form for the client's node.
    pub fn encode(self) -> Delegated {
        let Outcome { summary, row, events, body, tail } = self;
        let summary = serde_json::to_string(&summary).expect("a summary is plain data").into();
        (ReadResult { summary, row, events, body, tail_cursor: None }, tail)
    }

    /// `None` if the summary has an unknown form.
    pub(super) fn decode((result, tail): Delegated) -> Option<Outcome<T>> {
        let ReadResult { summary, row, events, body, .. } = result;
        Some(Outcome { summary: serde_json::from_str(&summary).ok()?, row, events, body, tail })
    }
}

//! What an event means for a run. Only events that the server wrote begin, stop or end one: they
//! have one of three types, have `metadata.starcite_run`, and lack `metadata.starcite_client`.

use model::api::Event;
use model::run::{RUN_ENDED, RUN_STARTED, RUN_TYPES, RunId};

use crate::json::JsonFields;

/// An event that belongs to a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunEvent {
    pub run: RunId,
    pub role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Started,
    StopRequested,
    Ended,
    /// A part of the answer, of any type.
    Output,
}

impl RunEvent {
    /// `None` for an event outside of runs.
    pub fn of(fields: &JsonFields<'_>) -> Option<RunEvent> {
        let metadata = JsonFields::read(fields.metadata?)?;
        let run = RunId(metadata.starcite_run?.parse().ok()?);
        // The server writes its types without escapes.
        let kind = fields.kind.and_then(|kind| kind.strip_prefix('"')?.strip_suffix('"'));
        let role = match kind.filter(|_| metadata.starcite_client.is_none()) {
            Some(RUN_STARTED) => Role::Started,
            Some(RUN_ENDED) => Role::Ended,
            Some(kind) if RUN_TYPES.contains(&kind) => Role::StopRequested,
            Some(_) | None => Role::Output,
        };
        Some(RunEvent { run, role })
    }

    pub fn read(event: &Event) -> Option<RunEvent> {
        RunEvent::of(&JsonFields::read(&event.to_json())?)
    }

    /// `None` unless the server wrote the event about a run. Other events cost no parsing.
    pub fn by_server(event: &Event) -> Option<RunEvent> {
        // The type follows the seq.
        const HEAD_BYTES: usize = 64;
        if let Some(kind) = event.known_type() {
            kind.strip_prefix(b"run.")?;
        } else {
            let head = &event.json[..HEAD_BYTES.min(event.json.len())];
            head.windows(b"\"run.".len()).find(|part| *part == b"\"run.")?;
        }
        RunEvent::read(event).filter(|event| event.role != Role::Output)
    }
}

//! Finds where runs begin and end in a history. Exports and archives have runs only as events.

use crate::json::Json;
use crate::run::{RUN_ENDED, RunId};

/// The server's own event about the beginning or the end of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunEvent {
    Started {
        run: RunId,
        /// The worker's name as a JSON string.
        worker: Option<Box<str>>,
    },
    Ended(RunId),
}

impl RunEvent {
    /// Reads an event as clients see it, with its type after its seq. `None` for any other event.
    pub fn read(json: &str) -> Option<RunEvent> {
        let (_, rest) = json.split_once(",\"type\":\"")?;
        let kind =
            rest.split('"').next().filter(|kind| ["run.started", RUN_ENDED].contains(kind))?;
        let event = Json::parse(json).ok()?.as_exact_object()?;
        let metadata = event.get("metadata")?.as_exact_object()?;
        if metadata.contains_key("starcite_client") {
            return None;
        }
        let run = RunId(metadata.get("starcite_run")?.as_u64()?);
        if kind == RUN_ENDED {
            return Some(RunEvent::Ended(run));
        }
        let payload = event.get("payload").and_then(|payload| payload.as_exact_object());
        let worker = payload.and_then(|payload| payload.get("worker").copied().map(Json::text));
        let worker = worker.filter(|name| name.starts_with('"')).map(Into::into);
        Some(RunEvent::Started { run, worker })
    }
}

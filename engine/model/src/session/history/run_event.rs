//! Finds where runs begin and end in a history. Exports and archives have runs only as events.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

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

type Members<'a> = BTreeMap<String, &'a RawValue>;

impl RunEvent {
    /// Reads an event as clients see it, with its type after its seq. `None` for any other event.
    pub fn read(json: &str) -> Option<RunEvent> {
        let (_, rest) = json.split_once(",\"type\":\"")?;
        let kind =
            rest.split('"').next().filter(|kind| ["run.started", RUN_ENDED].contains(kind))?;
        let event = members(json)?;
        let metadata = members(event.get("metadata")?.get())?;
        if metadata.contains_key("starcite_client") {
            return None;
        }
        let run = RunId(metadata.get("starcite_run")?.get().parse().ok()?);
        if kind == RUN_ENDED {
            return Some(RunEvent::Ended(run));
        }
        let payload = event.get("payload").and_then(|payload| members(payload.get()));
        let worker = payload.and_then(|payload| payload.get("worker").copied().map(RawValue::get));
        let worker = worker.filter(|name| name.starts_with('"')).map(Into::into);
        Some(RunEvent::Started { run, worker })
    }
}

fn members(object: &str) -> Option<Members<'_>> {
    serde_json::from_str(object).ok()
}

//! The steps with which requests read a context or a conversation.

use std::pin::pin;

use http::Problem;
use model::api::Event;
use model::call;
use model::context::{Kind, MessagePlace};
use model::error::Code;
use serde::{Deserialize, Serialize};
use sessions::client::{Outcome, ReadKind, Reader};

use super::log::{self, MessageLog};
use super::{live, window};

/// A read whose outcome is the response's body.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MessagesRequest {
    pub(super) kind: Kind,
    pub(super) wanted: Wanted,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) enum Wanted {
    /// The newest messages, except the last `offset`.
    Newest {
        offset: u64,
        limit: u64,
    },
    /// Those of the newest messages whose seq is at most `to`.
    Last {
        to: u64,
        limit: u64,
    },
    After {
        after: u64,
        to: u64,
        limit: u64,
    },
    Window {
        expected: Option<u64>,
        budget: Option<u64>,
    },
}

impl MessagesRequest {
    pub(crate) async fn read(&self, reader: &Reader<'_>) -> Result<Outcome, Problem> {
        let log = MessageLog { reader, kind: self.kind };
        let steps = async { self.body(&log).await.map(Outcome::of_body) };
        reader.read(ReadKind::Messages, self, pin!(steps)).await
    }

    async fn body(&self, log: &MessageLog<'_>) -> Result<String, Problem> {
        let (events, after) = match self.wanted {
            Wanted::Window { expected, budget } => {
                let view = log.reader.ask(call::window(log.reader.session().clone())).await?;
                if expected.is_some_and(|expected| expected != view.version) {
                    return Err(window::changed(view.version));
                }
                return window::write(view, budget, log).await;
            }
            Wanted::Newest { offset, limit } => {
                let events = or_none(log.newest(offset, limit).await)?;
                return Ok(format!("{{\"messages\":{}}}", log::array(&events).await?));
            }
            Wanted::Last { to, limit } => {
                let mut events = or_none(log.newest(0, limit).await)?;
                events.retain(|event| event.seq.0 <= to);
                (events, 0)
            }
            Wanted::After { after, to, limit } => match log.after(after, to, limit).await {
                Err(problem) if is_missing(&problem) => (Vec::new(), 0),
                // An empty range reads no page.
                Ok(none) if to <= after && !exists(log).await? => (none, 0),
                events => (events?, after),
            },
        };
        let next = events.last().map_or(after, |event| event.seq.0);
        Ok(format!("{{\"messages\":{},\"next_cursor\":{next}}}", log::array(&events).await?))
    }
}

/// Finds a context's version and the oldest logged message of its window. For a client of another
/// node, it also opens the watch and reads the first messages after the client's version.
pub(crate) async fn open_stream(
    reader: &Reader<'_>,
    version: u64,
) -> Result<Outcome<(u64, Option<u64>)>, Problem> {
    let steps = async {
        let window = reader.ask(call::window(reader.session().clone())).await?;
        let oldest = window.entries.iter().find_map(|entry| match entry.place {
            MessagePlace::Logged(seq) => Some(seq.0),
            MessagePlace::Replaced(_) => None,
        });
        let mut found = Outcome::of((window.version, oldest));
        if reader.is_delegated() {
            // The stream repeats a step that fails, and has its own way to report that.
            found.tail = reader.gateway.watch_step(Kind::Context, &reader.confirmation).await.ok();
            found.events = live::first_missed(reader, version).await.unwrap_or_default();
        }
        Ok(found)
    };
    reader.read(ReadKind::ContextStream, &version, pin!(steps)).await
}

async fn exists(log: &MessageLog<'_>) -> Result<bool, Problem> {
    match log.reader.ask(call::context_record(log.kind, log.reader.session().clone())).await {
        Err(problem) if is_missing(&problem) => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// No messages if the context or conversation does not exist: clients read its tail before they
/// write.
fn or_none(found: Result<Vec<Event>, Problem>) -> Result<Vec<Event>, Problem> {
    match found {
        Err(problem) if is_missing(&problem) => Ok(Vec::new()),
        found => found,
    }
}

fn is_missing(problem: &Problem) -> bool {
    matches!(problem.code(), Code::ContextNotFound | Code::ConversationNotFound)
}

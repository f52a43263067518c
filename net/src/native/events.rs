//! Handlers for events: append, and reading pages.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Poll, ready};

use bytes::Bytes;
use http::{Handled, Problem, Request, reply};
use hyper::StatusCode;
use model::api;
use model::command::Command;
use model::ids::SessionId;
use model::run::{AppendWith, Appends, RunId};
use sessions::append::{ask, count, count_all};
use sessions::json::JsonFields;
use sessions::meters::Operation;
use sessions::{Client, Input, event, input, life, render, session, unexpected};

use crate::native::Read;

/// Sends the append at once. A future that held the input and the command would copy both.
#[inline]
pub(super) fn append(
    client: &Client<'_>,
    session: SessionId,
    input: Read,
) -> impl Future<Output = Handled> {
    let mut sent = input.and_then(|input| {
        let (command, payloads) =
            read(client, session, &input).map_err(|problem| input.explain(problem))?;
        Ok((ask(client, command, None), payloads))
    });
    poll_fn(move |cx| {
        let outcome = match &mut sent {
            Ok((call, payloads)) => {
                ready!(Pin::new(call).poll(cx)).and_then(|it| receipt(client, it, payloads))
            }
            Err(problem) => Err(problem.clone()),
        };
        client.meters().ingested(Operation::AppendEvent, &outcome);
        Poll::Ready(outcome.map(reply::receipt))
    })
}

/// The sizes of the payloads in a request.
enum Payloads {
    One(usize),
    Batch(Vec<usize>),
}

/// Reads a request to append an event, or a list of events. No field outlives this: room for it
/// would be moved about with every append.
fn read(
    client: &Client<'_>,
    session: SessionId,
    input: &Input,
) -> Result<(Command, Payloads), Problem> {
    let mut members = JsonFields::default();
    input.fill(&mut members)?;
    let with = With {
        closes: event::closes(&members)?,
        run: event::run(&members)?,
        epoch: event::epoch(&members)?,
    };
    let identity = &client.caller.identity;
    let Some(list) = event::batched(&members) else {
        let parsed = event::append(session, &members, identity, with.run)?;
        let command = match with.is_some() {
            true => with.command(Appends::One(parsed.append)),
            false => Command::Append(parsed.append),
        };
        return Ok((command, Payloads::One(parsed.payload_bytes)));
    };
    let parsed = event::batch(session, &members, list, (identity, with.run))?;
    let command = match with.is_some() {
        true => with.command(Appends::Batch(parsed.batch)),
        false => Command::AppendBatch(Box::new(parsed.batch)),
    };
    Ok((command, Payloads::Batch(parsed.payload_bytes)))
}

/// Counts the appended events, and renders the response's body.
fn receipt(client: &Client<'_>, reply: api::Reply, payloads: &Payloads) -> Result<Bytes, Problem> {
    let (receipts, stops) = match (reply, payloads) {
        (api::Reply::Appended(appended), Payloads::One(bytes)) => {
            count(&client.meters(), &appended, *bytes);
            return Ok(render::appended(&appended, false));
        }
        (api::Reply::AppendedBatch(receipts), Payloads::Batch(_)) => (receipts, false),
        (api::Reply::AppendedButStop(receipts), _) => (receipts, true),
        _ => return Err(unexpected()),
    };
    match (payloads, &receipts[..]) {
        (Payloads::One(bytes), [appended]) => {
            count(&client.meters(), appended, *bytes);
            Ok(render::appended(appended, stops))
        }
        (Payloads::Batch(bytes), _) => {
            count_all(client, &receipts, bytes);
            Ok(render::appended_batch(&receipts, stops))
        }
        (Payloads::One(_), _) => Err(unexpected()),
    }
}

/// What few appends have, and only later releases know.
#[derive(Debug, Clone, Copy, Default)]
struct With {
    run: Option<RunId>,
    closes: bool,
    /// The epoch of the producers; 0 if they have none.
    epoch: u64,
}

impl With {
    fn is_some(self) -> bool {
        self.run.is_some() || self.closes || self.epoch != 0
    }

    fn command(self, events: Appends) -> Command {
        let With { run, closes, epoch } = self;
        Command::AppendWith(Box::new(AppendWith { events, run, closes, epoch }))
    }
}

pub(super) async fn page(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    let (page, life) = session::events(&input::query(request)?)?.read(client, session).await?;
    Ok(life::named(reply::json(StatusCode::OK, render::events(&page)), &life))
}

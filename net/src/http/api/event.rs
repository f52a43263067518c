//! Handlers for events: append, and reading pages.

use std::time::Instant;

use bytes::Bytes;
use hyper::{Request, StatusCode};
use model::api::{self, Appended};
use model::ask::Ask;
use model::command::Command;
use model::ids::{Micros, SessionId};
use model::limits::{BODY_BYTES_MAX, RECORD_BYTES_MAX};
use model::run::{AppendWith, Appends, RunId};
use runtime::rt;

use crate::http::api::input::{self, Input};
use crate::http::api::{ClientConnection, Read, unexpected};
use crate::http::body;
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::meters::Operation;
use crate::problem::Problem;
use crate::tenant_meters::TenantMeters;
use crate::{event, life, render, session};

pub(super) async fn append(
    client: &ClientConnection<'_>,
    session: SessionId,
    input: Read,
) -> Result<Reply, Problem> {
    let outcome = try_append(client, session, input).await;
    client.connection.shared.meters.of(&client.caller).ingested(Operation::AppendEvent, &outcome);
    Ok(reply::json(StatusCode::CREATED, outcome?))
}

/// The sizes of the payloads in a request.
enum Payloads {
    One(usize),
    Batch(Vec<usize>),
}

/// Reads a request to append an event, or a list of events. No field outlives this: room for it would be moved about with
/// every append.
fn read(
    client: &ClientConnection<'_>,
    session: SessionId,
    input: &Input,
) -> Result<(Command, Payloads), Problem> {
    let members = input.members()?;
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

async fn try_append(
    client: &ClientConnection<'_>,
    session: SessionId,
    input: Read,
) -> Result<Bytes, Problem> {
    let input = input?;
    let read = read(client, session, &input);
    let (command, payloads) = read.map_err(|problem| input.explain(problem))?;
    drop(input);
    let (receipts, stops) = match (ask(client, command, None).await?, &payloads) {
        (api::Reply::Appended(appended), Payloads::One(bytes)) => {
            count(&client.connection.shared.meters.of(&client.caller), &appended, *bytes);
            return Ok(render::appended(&appended, false));
        }
        (api::Reply::AppendedBatch(receipts), Payloads::Batch(_)) => (receipts, false),
        (api::Reply::AppendedButStop(receipts), _) => (receipts, true),
        _ => return Err(unexpected()),
    };
    match (payloads, &receipts[..]) {
        (Payloads::One(bytes), [appended]) => {
            count(&client.connection.shared.meters.of(&client.caller), appended, bytes);
            Ok(render::appended(appended, stops))
        }
        (Payloads::Batch(bytes), _) => {
            count_all(client, &receipts, &bytes);
            Ok(render::appended_batch(&receipts, stops))
        }
        (Payloads::One(_), _) => Err(unexpected()),
    }
}

/// Appends a batch that the server has put together. With `created_at`, only the session that was
/// created then takes it.
pub(crate) async fn append_batch(
    client: &ClientConnection<'_>,
    parsed: event::ParsedBatch,
    created_at: Option<Micros>,
) -> Result<Vec<Appended>, Problem> {
    let event::ParsedBatch { batch, payload_bytes } = parsed;
    let outcome = match ask(client, Command::AppendBatch(Box::new(batch)), created_at).await {
        Ok(api::Reply::AppendedBatch(receipts)) => Ok(receipts),
        Ok(_) => Err(unexpected()),
        Err(problem) => Err(problem),
    };
    client.connection.shared.meters.of(&client.caller).ingested(Operation::AppendEvent, &outcome);
    let receipts = outcome?;
    count_all(client, &receipts, &payload_bytes);
    Ok(receipts)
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

/// Sends an append to its shard, and measures how long it takes.
async fn ask(
    client: &ClientConnection<'_>,
    command: Command,
    created_at: Option<Micros>,
) -> Result<api::Reply, Problem> {
    // Field names of a form are longer as JSON, and are stored twice.
    if RECORD_BYTES_MAX < command.bytes() {
        return Err(body::too_large(BODY_BYTES_MAX));
    }
    let asked = Instant::now();
    let answer = client.ask(Ask { created_at, ..command.into() }).await;
    client.connection.shared.meters.append_answered(&answer, rt::poll_began() - asked);
    answer
}

fn count_all(client: &ClientConnection<'_>, receipts: &[Appended], payload_bytes: &[usize]) {
    let meters = client.connection.shared.meters.of(&client.caller);
    for (appended, bytes) in receipts.iter().zip(payload_bytes) {
        count(&meters, appended, *bytes);
    }
}

fn count(meters: &TenantMeters, appended: &Appended, payload_bytes: usize) {
    if !appended.deduped {
        meters.appended(payload_bytes);
    }
}

pub(super) async fn page(
    client: &ClientConnection<'_>,
    session: SessionId,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let (page, life) = session::events(&input::query(request)?)?.read(client, session).await?;
    Ok(life::named(reply::json(StatusCode::OK, render::events(&page)), &life))
}

//! Handlers for sessions: create, read, list, update, archive.

use std::pin::pin;

use hyper::{Request, StatusCode};
use model::api;
use model::ask::{Ask, Query};
use model::command::{Command, Create, SetHidden};
use model::ending::Close;
use model::error::Code;
use model::expiry::{CreateExpiring, PatchExpiry};
use model::ids::SessionId;

use crate::http::api::fork::{self, Beginning};
use crate::http::api::{ClientConnection, Read, unexpected};
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::json_fields::{JsonFields, given};
use crate::meters::Operation;
use crate::problem::Problem;
use crate::session::now;
use crate::{last_events, render, session};

pub(super) async fn create(client: &ClientConnection<'_>, input: Read) -> Result<Reply, Problem> {
    let outcome = try_create(client, input).await;
    let meters = client.connection.shared.meters.of(&client.caller);
    meters.ingested(Operation::CreateSession, &outcome);
    if outcome.is_ok() {
        meters.created();
    }
    outcome
}

async fn try_create(client: &ClientConnection<'_>, input: Read) -> Result<Reply, Problem> {
    let input = input?;
    let members = input.members()?;
    let create = new_session(client, &members).map_err(|problem| input.explain(problem))?;
    let expiry = session::expiry(&members, now()).map_err(|problem| input.explain(problem))?;
    if let Some(from) = Beginning::read(&members).map_err(|problem| input.explain(problem))? {
        let row = fork::fork(client, &members, from, create, expiry.flatten()).await?;
        return Ok(reply::json(StatusCode::CREATED, render::session(&row)));
    }
    let command = match expiry.flatten() {
        Some(expiry) => Command::CreateExpiring(Box::new(CreateExpiring { create, expiry })),
        None => Command::Create(create),
    };
    row(client, command, StatusCode::CREATED).await
}

/// The session that a request asks for, if its client may make it.
pub(crate) fn new_session(
    client: &ClientConnection<'_>,
    members: &JsonFields<'_>,
) -> Result<Create, Problem> {
    let mut random = [0; session::ID_BYTES];
    getrandom::fill(&mut random).map_err(|error| {
        tracing::error!(%error, "the system gives no random bytes");
        Problem::from(Code::InternalError)
    })?;
    let mut create = session::create(members, &client.caller.identity, random)?;
    if given(members.id).is_none()
        && let Some(only) = client.caller.lock()
    {
        create.session = only.clone();
    }
    client.caller.may_create(&create.session)?;
    Ok(create)
}

pub(super) async fn get(
    client: &ClientConnection<'_>,
    session: SessionId,
) -> Result<Reply, Problem> {
    row(client, Query::Session(session), StatusCode::OK).await
}

pub(super) async fn patch(
    client: &ClientConnection<'_>,
    session: SessionId,
    input: Read,
) -> Result<Reply, Problem> {
    let outcome = async {
        let input = input?;
        let members = input.members()?;
        let expiry = session::expiry(&members, now());
        let expiry = expiry.map_err(|problem| input.explain(problem))?;
        let patch = session::patch(session, &members, expiry.is_some());
        let patch = patch.map_err(|problem| input.explain(problem))?;
        let command = match expiry {
            Some(expiry) => Command::PatchExpiry(Box::new(PatchExpiry { patch, expiry })),
            None => Command::Patch(patch),
        };
        row(client, command, StatusCode::OK).await
    }
    .await;
    client.connection.shared.meters.of(&client.caller).ingested(Operation::UpdateSession, &outcome);
    outcome
}

/// Hides a session from lists, or shows it again. The body is ignored, but must be valid.
pub(super) async fn set_hidden(
    client: &ClientConnection<'_>,
    session: SessionId,
    hidden: bool,
    input: Read,
) -> Result<Reply, Problem> {
    let outcome = async {
        input?.members()?;
        let change = SetHidden { session, hidden, at: 0 };
        row(client, Command::SetHidden(change), StatusCode::OK).await
    }
    .await;
    client.connection.shared.meters.of(&client.caller).ingested(Operation::UpdateSession, &outcome);
    outcome
}

/// Closes a session. The body is ignored, but must be valid.
pub(super) async fn close(
    client: &ClientConnection<'_>,
    session: SessionId,
    input: Read,
) -> Result<Reply, Problem> {
    let outcome = async {
        input?.members()?;
        row(client, Close { session, at: 0 }, StatusCode::OK).await
    }
    .await;
    client.connection.shared.meters.of(&client.caller).ingested(Operation::UpdateSession, &outcome);
    outcome
}

pub(super) async fn list(
    client: &ClientConnection<'_>,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let params = session::list_params(request.uri().query().unwrap_or_default())?;
    let list = session::list(&params)?;
    let includes_event = session::includes_last_event(&params, list.limit)?;
    let order = list.order.clone();
    let listed = pin!(client.ask(Query::List(list)));
    match client.connection.shared.list_turns.take(listed).await? {
        api::Reply::Sessions { rows, more, .. } => {
            let events =
                if includes_event { last_events::read(client, &rows).await } else { Vec::new() };
            Ok(reply::json(StatusCode::OK, render::sessions(&rows, &events, more, &order)))
        }
        _ => Err(unexpected()),
    }
}

/// Sends a request that is answered with a session's row.
async fn row(
    client: &ClientConnection<'_>,
    ask: impl Into<Ask>,
    status: StatusCode,
) -> Result<Reply, Problem> {
    match client.ask(ask).await? {
        api::Reply::Session(row) => Ok(reply::json(status, render::session(&row))),
        _ => Err(unexpected()),
    }
}

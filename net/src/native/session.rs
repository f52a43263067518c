//! Handlers for sessions: read, list, update, archive.

use http::link::Hold;
use http::{Excerpt, Handled, Problem, Request, reply};
use hyper::StatusCode;
use model::api::SessionRow;
use model::call::{self, IntoCall, Sessions};
use model::command::PatchRemoving;
use model::error::Code;
use model::expiry::Expiry;
use model::ids::SessionId;
use sessions::audit::{Action, Actor, Entry};
use sessions::auth::callers::Pool;
use sessions::client::Reader;
use sessions::deletion::bridge;
use sessions::meters::Operation;
use sessions::system::now;
use sessions::{Client, audit, render, session};

use crate::native::{Read, last_events, names, routes};

pub(super) async fn get(client: &Client<'_>, session: SessionId) -> Handled {
    let row = Reader::new(client, session.clone()).ask(call::session(session)).await?;
    Ok(reply::json(StatusCode::OK, render::session(&row)))
}

pub(super) async fn patch(
    client: &Client<'_>,
    operation: routes::Operation,
    session: SessionId,
    input: Read,
) -> Handled {
    let outcome = async {
        let input = input?;
        if operation == routes::Operation::ChangeSessionByForm && !input.says_patch() {
            return Err(Code::NotFound.into());
        }
        let members = names::members(operation, &input)?;
        let expiry = session::expiry(&members, now());
        let expiry = expiry.map_err(|problem| input.explain(problem))?;
        let keys = session::removed_keys(&members).map_err(|problem| input.explain(problem))?;
        let patch = session::patch(session, &members, expiry.is_some() || !keys.is_empty());
        let patch = patch.map_err(|problem| input.explain(problem))?;
        if expiry.flatten().is_some() {
            bridge::before_expiry(client, &patch.session).await?;
        }
        // An expiry deletes the session later, and no request is there to be logged then.
        let change = expiry
            .flatten()
            .map(|expiry| expiry_entry(&patch.session, expiry).begin(Actor::of(client)));
        let reply = row(client, PatchRemoving { patch, keys, expiry }).await;
        if let Some(change) = change {
            change.end(audit::outcome(&reply));
        }
        reply
    }
    .await;
    client.meters().ingested(Operation::UpdateSession, &outcome);
    outcome
}

fn expiry_entry(session: &SessionId, expiry: Expiry) -> Entry {
    let entry = Entry::new(Action::SessionSetExpiry, Some(session.as_str()));
    match expiry {
        Expiry::After(seconds) => Entry { ttl_seconds: Some(seconds), ..entry },
        Expiry::At(time) => Entry { expires_at: Some(time.to_string()), ..entry },
    }
}

/// Sends a change that takes no parameters.
pub(super) async fn update(
    client: &Client<'_>,
    operation: routes::Operation,
    change: impl IntoCall<Reply = Box<SessionRow>>,
    input: Read,
) -> Handled {
    let outcome = match input.and_then(|input| names::of_body(operation).check_body(input.body())) {
        Ok(()) => row(client, change).await,
        Err(problem) => Err(problem),
    };
    client.meters().ingested(Operation::UpdateSession, &outcome);
    outcome
}

pub(super) async fn list(client: &Client<'_>, request: &Request) -> Handled {
    let params = session::list_params(request.uri().query().unwrap_or_default())?;
    let list = session::list(&params)?;
    // An empty page would tell a caller that deletes a user's data that nothing is left.
    if let Some(named) = &list.tenant
        && let Some(own) = client.caller.audience().tenant.filter(|own| own != named)
    {
        let (own, named) = (Excerpt(&own), Excerpt(named));
        let cause = format!("the token is for tenant `{own}`, and cannot reach tenant `{named}`");
        return Err(Problem::because(Code::ForbiddenTenant, cause));
    }
    let includes_event = session::includes_last_event(&params, list.limit)?;
    let order = list.order.clone();
    let _permit = client.caller.hold(Pool::Lists)?;
    let Sessions { rows, more, .. } = client.ask(list).await?;
    let mut hold = Hold::new(&client.connection.link);
    hold.try_add(rows.iter().map(|row| row.bytes() as u64).sum())?;
    let events = if includes_event {
        last_events::read(client, &rows, &mut hold).await?
    } else {
        Vec::new()
    };
    Ok(reply::json(StatusCode::OK, render::sessions(&rows, &events, more, &order).await))
}

/// Sends a request whose response is a session's row.
async fn row(client: &Client<'_>, ask: impl IntoCall<Reply = Box<SessionRow>>) -> Handled {
    Ok(reply::json(StatusCode::OK, render::session(&*client.ask(ask).await?)))
}

//! The native API at `/v1/sessions`. [`routes`] has its table and calls the handlers beside it.
//! `raw_tail`, `event_stream` and `changes_stream` are its live readers.

pub(crate) mod changes_stream;
mod create;
mod delete;
pub(crate) mod event_stream;
pub(crate) mod events;
mod fork;
pub(crate) mod last_events;
pub(crate) mod lines;
mod names;
pub(crate) mod openapi;
mod pipe;
pub(crate) mod raw_tail;
mod redact;
pub(crate) mod routes;
pub(crate) mod runs;
mod session;
mod tail;
mod token;

use bytes::Bytes;
use http::body::EVENT_FORM_BYTES_MAX;
use http::headers::{Summary, takes_json};
use http::reply::Content;
use http::{DirectRequest, Handled, Problem, Request, sse};
use hyper::HeaderMap;
use model::error::Code;
use routes::Operation;
use sessions::audit::{Actor, Entry};
use sessions::{Client, Input, Route, audit};

use crate::operator::Operator;

/// A request's parameters, or why they cannot be read: handlers count that as well.
type Read = Result<Input, Problem>;

/// Handles a request, if its caller may send it. `operator` knows the names of nodes.
pub(crate) async fn serve(
    client: &Client<'_>,
    route: &Route<Operation>,
    operator: Option<&Operator>,
    mut request: Box<Request>,
    summary: Summary,
    content: &mut Content,
) -> Handled {
    authorize(client, route)?;
    if summary.has_other_accept && !accepts_response(route, request.headers()) {
        return Err(Code::NotAcceptable.into());
    }
    if names::needs_check(&request, summary) {
        names::check(route.operation, &request, summary)?;
    }
    if names::has_unread_body(&request) {
        let connection = client.connection;
        Box::pin(names::check_unread_body(connection, route.operation, &mut request)).await?;
    }
    let reply = routes::handle(client, route, operator, request, summary, content).await;
    // That handler writes its own audit line, since the ids are in the body.
    if route.operation != Operation::CreateSession {
        record(client, route, audit::outcome(&reply));
    }
    reply
}

/// [`serve`] for an append on the direct path, which has nothing for the other checks. Returns the
/// body of the receipt.
pub(crate) async fn append_directly(
    client: &Client<'_>,
    route: &Route<Operation>,
    request: DirectRequest,
) -> Result<Bytes, Problem> {
    authorize(client, route)?;
    let (form, body) = request.into_body(&client.connection.link);
    let input = Input::of_body(&form, body, EVENT_FORM_BYTES_MAX);
    let receipt = events::append(client, route.session()?, input).await;
    record(client, route, audit::outcome(&receipt));
    receipt
}

#[inline]
fn authorize(client: &Client<'_>, route: &Route<Operation>) -> Result<(), Problem> {
    let allowed = route.authorize(&client.caller);
    allowed.inspect_err(|problem| record(client, route, Err(problem.code())))
}

/// Passes a request's outcome to the audit trail.
#[inline]
fn record(client: &Client<'_>, route: &Route<Operation>, outcome: audit::Outcome) {
    audit::answered(outcome, || (Actor::of(client), Entry::of_route(route)));
}

/// Whether the client accepts the media type of the route's response.
fn accepts_response(route: &Route<Operation>, headers: &HeaderMap) -> bool {
    use Operation::{FollowChanges, FollowRun, FollowSession};
    let is_stream = matches!(route.operation, FollowSession | FollowChanges | FollowRun);
    takes_json(headers) || (is_stream && sse::is_wanted(headers))
}

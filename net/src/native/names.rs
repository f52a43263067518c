//! Refuses the parameters, members and headers that a route would not obey.

use std::sync::LazyLock;

use http::headers::Summary;
use http::{Connection, Problem, Request, sse};
use hyper::Method;
use hyper::header::UPGRADE;
use sessions::Input;
use sessions::json::{Fields, JsonFields};
use sessions::openapi::Details;
use sessions::openapi::names::{Names, RouteNames, check_headers};

use crate::native::openapi::{schemas, socket_parameters};
use crate::native::pipe;
use crate::native::routes::{self, Operation, ROUTES};

/// What the routes declare.
pub(super) static DECLARED: LazyLock<Declared> = LazyLock::new(|| {
    let schemas = schemas::all();
    let route = |details| RouteNames::of(&details, &schemas);
    let object = |name| Names::of_schema(&schemas[name], &schemas).expect("it has members");
    Declared {
        routes: ROUTES.iter().map(|row| route(routes::details(row.operation))).collect(),
        stream: route(routes::stream::details()),
        page: route(routes::pages::of_payloads()),
        socket: route(Details::empty(101).parameters(socket_parameters())),
        event: object("EventInput"),
        batch: object("EventBatch"),
    }
});

pub(super) struct Declared {
    /// By operation.
    routes: Vec<RouteNames>,
    /// Of an append whose body is a stream.
    stream: RouteNames,
    /// Of a page, with or without `view`.
    page: RouteNames,
    /// Of a tail that is a WebSocket.
    socket: RouteNames,
    pub(super) event: Names,
    pub(super) batch: Names,
}

/// Whether there is anything for [`check`]. Most appends have nothing.
#[inline]
pub(super) fn needs_check(request: &Request, summary: Summary) -> bool {
    summary.has_condition || request.uri().query().is_some()
}

/// Checks the headers and the query.
pub(super) fn check(
    operation: Operation,
    request: &Request,
    summary: Summary,
) -> Result<(), Problem> {
    if summary.has_condition {
        check_headers(request)?;
    }

    let headers = request.headers();
    let names = match operation {
        Operation::AppendEvents if pipe::format(headers).is_some() => &DECLARED.stream,
        Operation::ReadEvents => &DECLARED.page,
        Operation::FollowSession if headers.contains_key(UPGRADE) && !sse::is_wanted(headers) => {
            &DECLARED.socket
        }
        _ => &DECLARED.routes[operation as usize],
    };
    names.query.check_query(request.uri().query().unwrap_or_default())
}

/// The names that a route's body may have.
pub(super) fn of_body(operation: Operation) -> &'static Names {
    &DECLARED.routes[operation as usize].body
}

/// Parses and checks the members of a request.
pub(super) fn members(operation: Operation, input: &Input) -> Result<JsonFields<'_>, Problem> {
    let members = input.members()?;
    of_body(operation).check_parsed(&members, input.body())?;
    Ok(members)
}

/// Parses and checks a body.
pub(super) fn fields(operation: Operation, input: &Input) -> Result<Fields<'_>, Problem> {
    let fields = Fields::parse(input.body())?;
    of_body(operation).check_each(&fields)?;
    Ok(fields)
}

/// Whether a request has a body that its handler would not read.
#[inline]
pub(super) fn has_unread_body(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD | Method::DELETE)
        && !request.body().is_done()
}

/// Takes such a body from its request, and checks that it says nothing.
pub(super) async fn check_unread_body(
    connection: &Connection,
    operation: Operation,
    request: &mut Request,
) -> Result<(), Problem> {
    let mut taken = Request::new(std::mem::take(request.body_mut()));
    taken.headers_mut().clone_from(request.headers());
    of_body(operation).check_body(Input::read(connection, taken).await?.body())
}

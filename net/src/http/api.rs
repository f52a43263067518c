//! From a request to a response: routes, what every route has in common, and the handlers.

mod copy;
mod create;
mod deletion;
mod event;
mod fork;
pub(crate) mod input;
mod ops;
mod pipe;
pub(crate) use ops::{TOKEN, detail, live, ready};
mod runs;
mod sessions;
mod tail;
mod token;
pub(crate) mod websocket;
pub(crate) use copy::{SessionBeginning, begin, inserted_at};
pub(crate) use create::new_session;
pub(crate) use deletion::delete_session;
pub(crate) use event::append_batch;

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, HOST};
use hyper::{HeaderMap, Method, Request, StatusCode, Version};
use input::{EVENT_FORM_BYTES_MAX, Input};
use model::api;
use model::ask::Ask;
use model::error::Code;
use model::ids::Seq;
use model::life::Life;
use model::limits::ANSWER_SECONDS;
use model::route::Operation;
use node::Tail;
use runtime::rt;

use crate::audit::{self, Actor, Entry};
use crate::auth::{Caller, Head};
use crate::http::link::Link;
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::http::route::{Route, route};
use crate::http::{Shared, compress, origin, sse};
use crate::problem::Problem;
use crate::streams::{self, subscriptions};
use crate::upgrade::Upgrade;
use crate::{changes_stream, context, life, openai, openapi, page};

/// Which of the listeners a connection came through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listener {
    /// The clients' and, unless it has one of its own, the operator's.
    Public,
    /// The operator's.
    Ops,
}

/// One connection, as its requests see it.
#[derive(Debug)]
pub(crate) struct Connection {
    /// What all connections of the core share.
    pub(crate) shared: Rc<Shared>,
    /// The connection's deadlines.
    pub(crate) link: Rc<Link>,
    /// Where it came in.
    pub(crate) listener: Listener,
    /// What the connection becomes after its last response.
    pub(crate) upgrade: RefCell<Option<Upgrade>>,
}

/// A request's parameters, or why they cannot be read: handlers count that as well.
type Read = Result<Input, Problem>;

/// What the body of a successful response holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    /// Anything, users' bytes too.
    Any,
    /// Only the server's own bytes, such as a receipt. So appends do not pay for a sandbox.
    Own,
}

/// Answers a request. It is boxed, since each future on its way would otherwise have room for two copies of it.
pub(crate) async fn answer(
    connection: Rc<Connection>,
    request: Box<Request<RequestBody>>,
) -> Reply {
    let began = rt::poll_began();
    connection.link.request_begins();
    let method = request.method().clone();
    let wants_events = method == Method::GET && sse::is_wanted(request.headers());
    let is_stream = streams::is_path(request.uri().path());
    let mut content = Content::Any;
    let answer = if method == Method::OPTIONS {
        Ok(reply::preflight(request.headers()))
    } else {
        serve(&connection, request, &mut content).await
    };
    // A refusal counts as what it is, whatever its client must be told.
    let status = match &answer {
        Ok(reply) => reply.status(),
        Err(problem) => reply::status(problem.code().status()),
    };
    let mut reply = answer.unwrap_or_else(|problem| match (is_stream, wants_events) {
        (true, _) => streams::refusal(&problem),
        (false, true) => sse::problem(&problem),
        (false, false) => reply::problem(&problem),
    });
    reply::complete(&mut reply);
    if content == Content::Any || !status.is_success() {
        reply::sandbox(&mut reply);
    }
    if is_stream {
        streams::complete(&mut reply);
    }
    if connection.must_end() {
        reply::end_connection(&mut reply);
    }
    connection.link.request_ends();
    connection.shared.meters.answered(&method, status, began.elapsed());
    reply
}

async fn serve(
    connection: &Connection,
    request: Box<Request<RequestBody>>,
    content: &mut Content,
) -> Result<Reply, Problem> {
    if connection.shared.local_only && !origin::is_local(request.headers()) {
        audit::rejected(connection, &request, Code::ForbiddenOrigin);
        return Err(Code::ForbiddenOrigin.into());
    }
    if !names_one_host(&request) {
        let cause = "it must have one host header";
        return Err(Problem::because(Code::MalformedRequest, cause));
    }
    if connection.listener == Listener::Public
        && let Some(kind) = context::kind(request.uri().path())
    {
        let caller = caller(connection, &request, true).await?;
        // What is rare is boxed, here and below: room for it would be moved about with every append.
        return Box::pin(context::serve(ClientConnection { connection, caller }, kind, *request))
            .await;
    }
    if connection.listener == Listener::Public && openai::is_path(request.uri().path()) {
        return Ok(Box::pin(conversations(connection, request)).await);
    }
    if connection.listener == Listener::Public && streams::is_path(request.uri().path()) {
        return Ok(Box::pin(stream(connection, request, content)).await);
    }
    let route = route(request.method(), request.uri().path());
    if connection.listener == Listener::Ops {
        return match route {
            Ok(route) if route.is_ops() => Box::pin(ops::serve(connection, &route, *request)).await,
            // The reference's operator port answers anything else in these words.
            Ok(_) | Err(_) => Ok(reply::text(StatusCode::NOT_FOUND, Bytes::from("Oops!"))),
        };
    }
    if let Ok(route) = &route
        && route.is_ops()
    {
        if connection.shared.has_ops_listener {
            return Err(Code::NotFound.into());
        }
        return Box::pin(ops::serve(connection, route, *request)).await;
    }
    if is(&route, Operation::Description) {
        *content = Content::Own;
        return Ok(reply::json(StatusCode::OK, openapi::description()));
    }
    if is(&route, Operation::Script) {
        return Ok(page::client());
    }
    let is_older = is(&route, Operation::OpenContextSocket);
    let caller = match caller(connection, &request, is_older).await {
        Err(_) if is(&route, Operation::OpenSocket) => return Ok(websocket::refused()),
        admitted => admitted?,
    };
    let (route, client) = (route?, ClientConnection { connection, caller });
    let describe = || (Actor::of(&client), Entry::of_route(&route));
    if let Some((scope, session)) = route.needs()
        && let Err(problem) = client.caller.may(scope, session)
    {
        audit::answered(Err(problem.code()), describe);
        return Err(problem);
    }
    if !takes_answer(&route, request.headers()) {
        return Err(Code::NotAcceptable.into());
    }
    let reply = handle(&client, &route, request, content).await;
    // That handler writes its own audit line, since the ids are in the body.
    if route.operation != Operation::CreateSession {
        audit::answered(audit::outcome(&reply), describe);
    }
    reply
}

/// Answers one of OpenAI's clients, which read refusals in a form of their own.
async fn conversations(connection: &Connection, request: Box<Request<RequestBody>>) -> Reply {
    let method = request.method().clone();
    let answer = async {
        let caller = caller(connection, &request, false).await?;
        openai::serve(ClientConnection { connection, caller }, *request).await
    };
    answer.await.unwrap_or_else(|problem| openai::refusal(&problem, &method))
}

/// Answers a client of the Durable Streams protocol.
async fn stream(
    connection: &Connection,
    request: Box<Request<RequestBody>>,
    content: &mut Content,
) -> Reply {
    if streams::control_path(request.uri().path()).is_some() {
        return Box::pin(subscriptions::serve(connection, *request)).await;
    }
    if request.method() == Method::POST {
        *content = Content::Own;
    }
    let answer = async {
        let caller = caller(connection, &request, false).await?;
        streams::serve(ClientConnection { connection, caller }, request).await
    };
    answer.await.unwrap_or_else(|problem| streams::refusal(&problem))
}

/// Who sends a request. Where the server takes tokens, the key of the older APIs opens them alone, and nothing
/// else does.
pub(crate) async fn caller(
    connection: &Connection,
    request: &Request<RequestBody>,
    is_older: bool,
) -> Result<Rc<Caller>, Problem> {
    let Shared { gate, contexts, .. } = &*connection.shared;
    let key = contexts.api_key.as_ref();
    let rejected = |problem: &Problem| audit::rejected(connection, request, problem.code());
    if !gate.takes_tokens() || is_older {
        context::check_key(key, request).inspect_err(rejected)?;
    }
    if gate.takes_tokens() && is_older && key.is_some() {
        return Ok(gate.key_holder());
    }
    gate.admit(&Head::of(request)).await.inspect_err(rejected)
}

fn is(route: &Result<Route, Problem>, operation: Operation) -> bool {
    route.as_ref().is_ok_and(|route| route.operation == operation)
}

/// Has a client's request handled, once it may be.
async fn handle(
    client: &ClientConnection<'_>,
    route: &Route,
    request: Box<Request<RequestBody>>,
    content: &mut Content,
) -> Result<Reply, Problem> {
    use Operation as O;
    let connection = client.connection;
    match route.operation {
        O::AppendEvents => {
            let session = route.session()?;
            if let Some(format) = pipe::format(request.headers()) {
                return Box::pin(pipe::append(client, session, format, *request)).await;
            }
            let input = Input::read_within(connection, request, EVENT_FORM_BYTES_MAX).await;
            *content = Content::Own;
            event::append(client, session, input).await
        }
        // All but an append is boxed: what is moved about with each request stays small.
        O::ListSessions | O::ReadEvents => Box::pin(page(client, route, &request)).await,
        O::FollowSession => Box::pin(tail::open(client, route.session()?, &request)).await,
        O::FollowChanges => Box::pin(changes_stream::open(client)).await,
        O::ReadSession => Box::pin(sessions::get(client, route.session()?)).await,
        O::CreateSession
        | O::ChangeSession
        | O::ChangeSessionByForm
        | O::HideSession
        | O::ShowSession
        | O::CloseSession => Box::pin(change(client, route, *request)).await,
        O::DeleteSession => Box::pin(deletion::delete(client, route.session()?, &request)).await,
        O::StartRun | O::RenewRun | O::StopRun | O::EndRun => {
            Box::pin(runs::change(client, route, *request)).await
        }
        O::ReadRun => Box::pin(runs::current(client, route.session()?)).await,
        O::FollowRun => Box::pin(runs::follow(client, route.session()?, &request)).await,
        O::ReadDeletion => Box::pin(deletion::read(client, route.session()?)).await,
        O::OpenSocket => websocket::channels(client, &request, None),
        O::OpenContextSocket => {
            let permit = connection.shared.context_sockets.admit()?;
            websocket::channels(client, &request, Some(permit))
        }
        O::IssueToken => Box::pin(token::issue(client, *request)).await,
        // Health, and operators' routes, are answered before a client is asked for.
        O::Live | O::Ready | O::Metrics | O::Description | O::Page | O::Status => not_served(),
        O::Script | O::Demo | O::DemoFile => not_served(),
        O::ReadyNodes | O::Drained | O::Group | O::Members => not_served(),
        O::AnyEvents | O::AnySessions => not_served(),
        O::Overview | O::Import | O::Drain | O::Undrain | O::Transfer => not_served(),
        O::DoubleGroups | O::Release | O::MoveSessions | O::AddMember | O::RemoveMember => {
            not_served()
        }
    }
}

fn not_served() -> Result<Reply, Problem> {
    Err(Code::NotFound.into())
}

/// Answers with a page, which may be large.
async fn page(
    client: &ClientConnection<'_>,
    route: &Route,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let page = if route.operation == Operation::ListSessions {
        sessions::list(client, request).await?
    } else {
        event::page(client, route.session()?, request).await?
    };
    Ok(client.connection.compressed(request, page))
}

/// Makes or changes a session.
async fn change(
    client: &ClientConnection<'_>,
    route: &Route,
    request: Request<RequestBody>,
) -> Result<Reply, Problem> {
    if route.operation == Operation::CreateSession {
        return create::session(client, Input::read(client.connection, request).await).await;
    }
    let session = route.session()?;
    let input = Input::read(client.connection, request).await;
    match route.operation {
        Operation::HideSession => sessions::set_hidden(client, session, true, input).await,
        Operation::ShowSession => sessions::set_hidden(client, session, false, input).await,
        Operation::CloseSession => sessions::close(client, session, input).await,
        Operation::ChangeSessionByForm if input.as_ref().is_ok_and(|form| !form.says_patch()) => {
            not_served()
        }
        _ => sessions::patch(client, session, input).await,
    }
}

/// Whether a request names its host exactly once, as HTTP/1.1 demands: a proxy
/// may have chosen another of two names.
fn names_one_host(request: &Request<RequestBody>) -> bool {
    let hosts = request.headers().get_all(HOST).iter().count();
    hosts == 1 || (hosts == 0 && request.version() == Version::HTTP_10)
}

/// Whether the client takes what a route answers with.
fn takes_answer(route: &Route, headers: &HeaderMap) -> bool {
    use Operation::{FollowChanges, FollowRun, FollowSession};
    let is_stream = matches!(route.operation, FollowSession | FollowChanges | FollowRun);
    takes_json(headers) || (is_stream && sse::is_wanted(headers))
}

/// Whether the client takes JSON, which it need not say.
pub(crate) fn takes_json(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT).iter();
    let ranges = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    // A header without a value says nothing.
    let mut ranges = ranges.filter(|range| !range.trim_ascii().is_empty()).peekable();
    if ranges.peek().is_none() {
        return true;
    }
    ranges.any(|range| {
        let range = range.split(|byte| *byte == b';').next().unwrap_or_default();
        let range = range.trim_ascii();
        [&b"*/*"[..], b"application/*", b"application/json"]
            .iter()
            .any(|json| range.eq_ignore_ascii_case(json))
    })
}

impl Connection {
    /// Whether the connection is to end as soon as it can: the operator's outlive the clients'.
    pub(crate) fn must_end(&self) -> bool {
        self.listener == Listener::Public && self.shared.draining()
    }

    /// An answer that may be long, as the client wants it.
    fn compressed(&self, request: &Request<RequestBody>, reply: Reply) -> Reply {
        compress::compressed(request, reply, &self.shared.compressors, &self.link)
    }
}

/// A client's request as its handler sees it: where it came in, and on whose behalf it acts.
#[derive(Debug)]
pub(crate) struct ClientConnection<'a> {
    /// The connection.
    pub(crate) connection: &'a Connection,
    /// Who asks; its scopes and its lock have been compared with the route.
    pub(crate) caller: Rc<Caller>,
}

impl ClientConnection<'_> {
    /// Asks a shard, and waits for its answer no longer than [`ANSWER_SECONDS`]: by then the outcome
    /// is unknown.
    pub(crate) async fn ask(&self, ask: impl Into<Ask>) -> Result<api::Reply, Problem> {
        let ask = ask.into();
        let Connection { shared, link, .. } = self.connection;
        let deadline = link.now() + Duration::from_secs(ANSWER_SECONDS);
        let is_read = ask.is_read();
        let _write = (!is_read).then(|| shared.list_turns.write());
        let call = pin!(self.caller.call(&shared.gateway, ask));
        let answer = link.until(deadline, call).await;
        let timed_out = match &answer {
            None => true,
            Some(api::Reply::Refused(refusal)) => refusal.code == Code::RaftTimeout,
            Some(_) => false,
        };
        if timed_out && !is_read {
            shared.gateway.stopper().status().note_write_timeout();
        }
        match answer {
            None => Err(Code::RaftTimeout.into()),
            Some(api::Reply::Refused(refusal)) => Err(refusal.into()),
            Some(api::Reply::NotLeader { .. }) => Err(Code::RaftUnavailable.into()),
            Some(api::Reply::Session(row)) if is_read && row.is_unfinished_copy() => {
                Err(Code::SessionNotFound.into())
            }
            Some(reply) => Ok(reply),
        }
    }

    /// The same connection for requests about the server's own sessions, which no token reaches.
    fn as_server(&self) -> ClientConnection<'_> {
        ClientConnection {
            connection: self.connection,
            caller: self.connection.shared.gate.key_holder(),
        }
    }

    /// The same for a request whose reply is a session's row.
    pub(crate) async fn row(&self, ask: impl Into<Ask>) -> Result<Box<api::SessionRow>, Problem> {
        life::row(self, ask.into()).await
    }

    /// Opens a tail, and waits no longer for that than for a reply.
    pub(crate) async fn follow(&self, life: &Life, cursor: Seq) -> Result<Tail, Problem> {
        let Connection { shared, link, .. } = self.connection;
        let deadline = link.now() + Duration::from_secs(ANSWER_SECONDS);
        let opening = pin!(self.caller.follow(&shared.gateway, life, cursor));
        Ok(link.until(deadline, opening).await.ok_or(Code::RaftTimeout)?.map_err(Box::new)?)
    }
}

/// A shard answered another question than it was asked.
pub(crate) fn unexpected() -> Problem {
    tracing::error!("a shard gave an answer of another kind than was asked for");
    Code::InternalError.into()
}

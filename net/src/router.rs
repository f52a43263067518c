//! From a request to the API that serves it, and what all responses have in common.

pub(crate) mod delegated;
mod exchange;
pub(crate) mod openapi;

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use http::headers::Summary;
use http::headers::trace::{Trace, Traced};
use http::link::Purpose;
use http::origin::{self, Sender};
use http::reply::Content;
use http::server::{Listener, Server};
use http::{
    Connection, DirectReply, DirectRequest, Handled, Handler, Problem, Reply, Request, reply, sse,
};
use hyper::{Method, StatusCode};
use model::config::{ALLOWED_ORIGINS, AllowedOrigins};
use model::context::Kind;
use model::error::Code;
use model::ids::SessionId;
use sessions::audit::Entry;
use sessions::auth::Head;
use sessions::{Client, Route, Scope, Shared, audit, route};

use crate::contexts::{self, Contexts};
use crate::openai::{self, ItemIndexes};
use crate::operator::routes::Ops;
use crate::router::exchange::Exchange;
use crate::subscriptions::{self, Subscriptions};
use crate::{native, operator, phoenix, streams};

// Operation, method, path, access, action in the audit trail, summary.
sessions::routes! {
    Description GET "/openapi.json" Open Unknown "Read this description";
    ContextsDescription GET "/openapi/contexts.json" Open Unknown
        "Describe contexts and conversations";
    OpenAiDescription GET "/openapi/openai.json" Open Unknown "Describe OpenAI's conversations";
    StreamsDescription GET "/openapi/streams.json" Open Unknown "Describe Durable Streams";
    SubscriptionsDescription GET "/openapi/subscriptions.json" Open Unknown
        "Describe the subscriptions of Durable Streams";
    Script GET "/starcite.js" Open Unknown "Load the client for JavaScript";
}

/// The APIs of one core.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) shared: Rc<Shared>,
    pub(crate) contexts: Contexts,
    pub(crate) item_indexes: Rc<ItemIndexes>,
    pub(crate) subscriptions: Rc<Subscriptions>,
    pub(crate) ops: Ops,
    /// Whether the node is known to serve clients. It never closes again.
    pub(crate) is_open: Cell<bool>,
    /// Whether health checks and metrics have a listener of their own.
    pub(crate) has_ops_listener: bool,
    /// Whether clients must call the server by a name of their own machine.
    pub(crate) local_only: bool,
    pub(crate) allowed_origins: AllowedOrigins,
}

/// What serves a request: a route, or an API with a prefix, which searches its own table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Native(Route<native::routes::Operation>),
    Phoenix(Route<phoenix::routes::Operation>),
    Operator(Route<operator::routes::Operation>),
    Own(Route<Operation>),
    Streams,
    Subscriptions,
    Contexts(Kind),
    OpenAi,
}

impl Found {
    /// A name for the log.
    fn name(&self) -> &'static str {
        match self {
            Found::Native(route) => route.action.name(),
            Found::Phoenix(_) => "channels",
            Found::Operator(_) => "operator",
            Found::Own(_) => "description",
            Found::Streams => "streams",
            Found::Subscriptions => "subscriptions",
            Found::Contexts(_) => "contexts",
            Found::OpenAi => "conversations",
        }
    }
}

/// No path belongs to two APIs, so the order only favours appends.
///
/// # Errors
/// `NotFound`, or `InvalidSessionId` if the id cannot be decoded.
pub(crate) fn find(method: &Method, path: &str) -> Result<Found, Problem> {
    if streams::below_root(path).is_some() {
        Ok(if streams::is_reserved(path) { Found::Subscriptions } else { Found::Streams })
    } else if let Some(route) = route::find(native::routes::ROUTES, method, path) {
        route.map(Found::Native)
    } else if let Some(kind) = contexts::routes::kind(path) {
        Ok(Found::Contexts(kind))
    } else if openai::is_path(path) {
        Ok(Found::OpenAi)
    } else if let Some(route) = route::find(phoenix::routes::ROUTES, method, path) {
        route.map(Found::Phoenix)
    } else if let Some(route) = route::find(operator::routes::ROUTES, method, path) {
        route.map(Found::Operator)
    } else {
        route::find(ROUTES, method, path).ok_or_else(|| not_found(path))?.map(Found::Own)
    }
}

/// Names the right route for the paths that clients confuse.
#[cold]
fn not_found(path: &str) -> Problem {
    let segments: Vec<&str> = route::segments(path).take(5).collect();
    if !matches!(segments[..], ["v1", "sessions", _, "events" | "append"]) {
        return Code::NotFound.into();
    }
    let advice = "append with `POST /v1/sessions/{id}/append`, and read with \
                  `GET /v1/sessions/{id}/events`";
    Problem::because(Code::NotFound, advice)
}

impl Handler for Router {
    type DirectRoute = Route<native::routes::Operation>;

    fn server(&self) -> &Rc<Server> {
        &self.shared.server
    }

    async fn respond(&self, connection: &Connection, request: Box<Request>) -> Reply {
        let summary = Summary::of(&request);
        if summary.has_trace {
            return self.respond_traced(connection, request).await;
        }

        let method = request.method().clone();
        let found = find(&method, request.uri().path());
        let mut exchange =
            Exchange::begin(connection, &method, found.as_ref().map_or("", Found::name));
        exchange.wants_events =
            method == Method::GET && summary.has_other_accept && sse::is_wanted(request.headers());
        exchange.is_stream = matches!(found, Ok(Found::Streams | Found::Subscriptions));
        // Open routes have no caller, and are not charged to the last one of their connection.
        exchange.is_charged = !matches!(found, Ok(Found::Own(_) | Found::Operator(_)));
        exchange.is_read = method == Method::GET && exchange.is_charged;
        connection.link.set_purpose(purpose(&method, &found));
        let content = &mut exchange.content;
        // A foreign page passes its preflight, so that it can read why its request is refused.
        let handled = if method == Method::OPTIONS {
            Ok(reply::preflight(request.headers()))
        } else if let Err(problem) =
            self.screen(connection, request.headers(), summary.has_origin, || audit_entry(&request))
        {
            Err(problem)
        } else if !summary.names_one_host {
            Err(Problem::because(Code::MalformedRequest, "it must have one host header"))
        } else if let (Ok(Found::Native(route)), Listener::Public) = (&found, connection.listener) {
            let operator = self.ops.operator.as_ref();
            match self.client(connection, &request, false).await {
                Ok(client) => {
                    native::serve(&client, route, operator, request, summary, content).await
                }
                Err(problem) => Err(problem),
            }
        } else {
            // Boxed: room for the other APIs would be moved about with every native append.
            Box::pin(self.serve_other(connection, found, request, content)).await
        };
        exchange.finish(handled)
    }

    #[inline]
    fn direct_route(&self, connection: &Connection, path: &str) -> Option<Self::DirectRoute> {
        if connection.listener == Listener::Public {
            native::routes::find_append(path)
        } else {
            None
        }
    }

    async fn respond_directly(
        &self,
        connection: &Connection,
        route: Self::DirectRoute,
        mut request: DirectRequest,
    ) -> DirectReply {
        if let Some(trace) = request.take_trace() {
            return self.respond_directly_traced(connection, route, request, *trace).await;
        }

        let exchange = Exchange::begin(connection, &Method::POST, route.action.name());
        let describe = || Entry::of_route(&route);
        let has_origin = request.origins().next().is_some();
        let client = match self.screen(connection, &request, has_origin, describe) {
            Ok(()) => {
                self.authenticate(connection, Head::of_direct(&request), false, describe).await
            }
            Err(problem) => Err(problem),
        };
        let receipt = match client {
            Ok(client) => native::append_directly(&client, &route, request).await,
            Err(problem) => Err(problem),
        };
        exchange.finish_directly(receipt)
    }

    fn hot_session(method: &Method, path: &str) -> Option<SessionId> {
        if streams::below_root(path).is_some() {
            let route = streams::routes::find(method, path).ok()?;
            let is_tail = route.operation == streams::routes::Operation::ReadMessages;
            return hot_session_of(&route, is_tail);
        }
        let route = route::find(native::routes::ROUTES, method, path)?.ok()?;
        let tails =
            [native::routes::Operation::FollowSession, native::routes::Operation::FollowRun];
        hot_session_of(&route, tails.contains(&route.operation))
    }
}

impl Router {
    /// Responds to the request without its ids, which the log gets instead.
    #[inline(never)]
    fn respond_traced<'a>(
        &'a self,
        connection: &'a Connection,
        mut request: Box<Request>,
    ) -> Pin<Box<dyn Future<Output = Reply> + 'a>> {
        let trace = Rc::new(Trace::take(request.headers_mut()));
        Box::pin(Traced::new(trace, self.respond(connection, request)))
    }

    /// The same on the direct path.
    #[inline(never)]
    fn respond_directly_traced<'a>(
        &'a self,
        connection: &'a Connection,
        route: Route<native::routes::Operation>,
        request: DirectRequest,
        trace: Trace,
    ) -> Pin<Box<dyn Future<Output = DirectReply> + 'a>> {
        Box::pin(Traced::new(Rc::new(trace), self.respond_directly(connection, route, request)))
    }

    /// Refuses a request that no route may serve, regardless of its credentials.
    #[inline(always)]
    fn screen(
        &self,
        connection: &Connection,
        sender: &impl Sender,
        has_origin: bool,
        describe: impl FnOnce() -> Entry,
    ) -> Result<(), Problem> {
        if self.is_foreign(sender, has_origin) {
            audit::rejected(connection, Code::ForbiddenOrigin, describe);
            return Err(self.foreign_refusal());
        }
        if connection.link.is_abandoned() {
            let cause = "the client closed its connection while the node was paused";
            return Err(Problem::because(Code::RequestTimeout, cause));
        }
        Ok(())
    }

    /// Whether a request comes from a web page that must not use this server.
    #[inline(always)]
    fn is_foreign(&self, sender: &impl Sender, has_origin: bool) -> bool {
        let has_allowed_origin = match &self.allowed_origins {
            AllowedOrigins::Any => true,
            AllowedOrigins::LocalAnd(further) => {
                !has_origin || origin::has_allowed_origin(sender, further)
            }
        };
        !has_allowed_origin || (self.local_only && !origin::has_local_host(sender))
    }

    #[cold]
    fn foreign_refusal(&self) -> Problem {
        let advice = if self.local_only {
            "`dev` and `demo` accept only a local `host` and `origin`; \
             for clients in other containers or on other machines, run `starcite serve`"
                .to_owned()
        } else {
            format!("add the page's origin to {}, or switch tokens on", ALLOWED_ORIGINS.name)
        };
        Problem::because(Code::ForbiddenOrigin, advice)
    }

    /// Serves all but the clients' requests to the native API.
    async fn serve_other(
        &self,
        connection: &Connection,
        found: Result<Found, Problem>,
        request: Box<Request>,
        content: &mut Content,
    ) -> Handled {
        let is_public = connection.listener == Listener::Public;
        match found {
            Ok(Found::Operator(_)) if is_public && self.has_ops_listener => {
                Err(Code::NotFound.into())
            }
            Ok(Found::Operator(route)) => {
                Box::pin(operator::routes::serve(connection, &self.ops, &route, *request)).await
            }
            // The reference's operator port answers anything else in these words.
            _ if !is_public => Ok(reply::text(StatusCode::NOT_FOUND, Bytes::from("Oops!"))),
            Ok(Found::Native(_)) => unreachable!("the caller serves the native API"),
            Ok(Found::Streams) => Ok(Box::pin(self.stream(connection, request, content)).await),
            Ok(Found::Subscriptions) => {
                // Some of these routes take no client's token.
                if let Err(problem) = self.await_open().await {
                    return Ok(subscriptions::routes::refusal(problem));
                }
                let serve = subscriptions::routes::serve;
                Ok(Box::pin(serve(connection, &self.subscriptions, *request)).await)
            }
            Ok(Found::Contexts(kind)) => {
                let client = self.client(connection, &request, true).await?;
                Box::pin(contexts::routes::serve(client, &self.contexts, kind, *request)).await
            }
            Ok(Found::OpenAi) => Ok(Box::pin(self.conversations(connection, request)).await),
            Ok(Found::Phoenix(route)) => {
                let is_older = route.operation == phoenix::routes::Operation::OpenContextSocket;
                let passing = [Code::RaftUnavailable, Code::ClusterNotOpen];
                match self.client(connection, &request, is_older).await {
                    Err(problem) if !is_older && !passing.contains(&problem.code()) => {
                        Ok(phoenix::routes::refused())
                    }
                    client => {
                        phoenix::routes::serve(&client?, &route, &self.contexts.sockets, &request)
                    }
                }
            }
            Ok(Found::Own(route)) => Ok(match openapi::description(route.operation) {
                Some(document) => {
                    *content = Content::Own;
                    reply::json(StatusCode::OK, document)
                }
                None => operator::pages::client(),
            }),
            // Only an authenticated client learns which routes exist.
            Err(problem) => self.client(connection, &request, false).await.and(Err(problem)),
        }
    }

    /// Responds to one of OpenAI's clients, which read refusals in a form of their own.
    async fn conversations(&self, connection: &Connection, request: Box<Request>) -> Reply {
        let method = request.method().clone();
        let reply = async {
            let client = self.client(connection, &request, false).await?;
            let mut reply = openai::routes::serve(client, &self.item_indexes, *request).await?;
            reply::charge(&mut reply, &connection.link)?;
            Ok::<Reply, Problem>(reply)
        };
        reply.await.unwrap_or_else(|problem| openai::refusal(&problem, &method))
    }

    /// Responds to a client of the Durable Streams protocol.
    async fn stream(
        &self,
        connection: &Connection,
        request: Box<Request>,
        content: &mut Content,
    ) -> Reply {
        if request.method() == Method::POST {
            *content = Content::Own;
        }
        let reply = async {
            streams::routes::serve(self.client(connection, &request, false).await?, request).await
        };
        reply.await.unwrap_or_else(|problem| streams::refusal(&problem))
    }

    /// Authenticates a request that hyper has read.
    fn client<'a>(
        &'a self,
        connection: &'a Connection,
        request: &Request,
        is_older_api: bool,
    ) -> impl Future<Output = Result<Client<'a>, Problem>> {
        self.authenticate(connection, Head::of(request), is_older_api, || audit_entry(request))
    }

    async fn authenticate<'a>(
        &'a self,
        connection: &'a Connection,
        head: Head<'_>,
        is_older_api: bool,
        describe: impl FnOnce() -> Entry,
    ) -> Result<Client<'a>, Problem> {
        let caller = self.shared.caller(connection, head, is_older_api).await;
        let caller =
            caller.inspect_err(|problem| audit::rejected(connection, problem.code(), describe))?;
        if !self.is_open.get() {
            Box::pin(self.await_open()).await?;
        }
        Ok(Client { connection, shared: &self.shared, caller })
    }

    /// Refuses the clients of a new cluster that has yet to restore its archive.
    async fn await_open(&self) -> Result<(), Problem> {
        if let Some(operator) = self.ops.operator.as_ref().filter(|_| !self.is_open.get()) {
            operator.await_open(&self.shared.gateway).await?;
            self.is_open.set(true);
        }
        Ok(())
    }
}

#[inline]
fn purpose(method: &Method, found: &Result<Found, Problem>) -> Purpose {
    use native::routes::Operation::AppendEvents;
    match found {
        Ok(Found::Native(route)) if route.operation == AppendEvents => Purpose::Append,
        _ if method.is_safe() => Purpose::Read,
        Ok(Found::Streams) if method == Method::POST => Purpose::Append,
        _ => Purpose::Change,
    }
}

fn hot_session_of<O>(route: &Route<O>, is_tail: bool) -> Option<SessionId> {
    let (scope, session) = route.needs()?;
    session.filter(|_| is_tail || matches!(scope, Scope::Post | Scope::Append)).cloned()
}

/// The audit entry of a request to any API.
fn audit_entry(request: &Request) -> Entry {
    let (method, path) = (request.method(), request.uri().path());
    match find(method, path) {
        Ok(Found::Native(route)) => Entry::of_route(&route),
        Ok(Found::Phoenix(route)) => Entry::of_route(&route),
        Ok(Found::Operator(route)) => Entry::of_route(&route),
        Ok(Found::Streams) => streams::routes::audit_entry(method, path),
        Ok(Found::Subscriptions) => subscriptions::routes::audit_entry(method, path),
        Ok(Found::Contexts(_)) => contexts::routes::audit_entry(method, path),
        Ok(Found::OpenAi) => openai::routes::audit_entry(method, path),
        Ok(Found::Own(_)) | Err(_) => Entry::default(),
    }
}

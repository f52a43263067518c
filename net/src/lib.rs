//! The APIs, and the listeners that serve them.
//!
//! `router` passes each request to its API. An API is a folder with its routes, handlers, errors
//! and OpenAPI description: `native`; `phoenix` for channels; `contexts` for the two older APIs;
//! `openai`; `streams` and `subscriptions` for Durable Streams; `operator`. They stand on the
//! crates `sessions` and `http`. This crate also exports what programs need of those, `peer` and
//! `tls`.
//!
//! The program creates one [`Exposition`] per process, before anything is counted. On each core it
//! opens [`CoreListeners`] and calls [`CoreListeners::serve`] with the core's gateway. Until then
//! a [`StartupListener`] responds to health checks.
//!
//! # Invariants
//! - `answered-once`: a request gets exactly one response; a refusal of a request that may have
//!   been carried out is a 503, never a 4xx.
//! - `refused-before-101`: a refused tail gets a JSON response, before the protocol changes.
//! - `rarely-1000`: a close frame that the server initiates has code 1000, which clients take for
//!   "do not reconnect", only where nothing more can come. A close frame from the client is
//!   answered with the client's code.
#![forbid(unsafe_code)]

mod contexts;
mod native;
mod openai;
mod operator;
mod phoenix;
mod router;
mod streams;
mod subscriptions;

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use contexts::Contexts;
use http::Handler;
use http::server::Server;
use model::config::{AllowedOrigins, ContextSettings};
use model::limits::shares::Bound;
use node::Gateway;
use openai::ItemIndexes;
use operator::routes::Ops;
use router::{Found, Router};
use runtime::rt::{TcpListener, spawn_local};
use sessions::Shared;
use subscriptions::Subscriptions;

pub use contexts::ContextSockets;
pub use http::headers::trace::Trace;
pub use http::meters::exposition::Exposition;
pub use operator::startup_listener::{StartingNode, StartupListener};
pub use operator::{
    ArchiveBacklog, ArchiveLookup, ArchiveOwnership, ArchiveReport, ArchiveRow, ArchiveState,
    ArchiveWatch, BackupBytes, Bounds, CoreLoad, FoundSession, IMPORT_BATCH_SESSIONS_MAX, Lookup,
    MarkedLife, MarkedRange, NodeReport, NodeRow, Operator, OperatorConfig, Overview, Position,
    PositionQuery, ReceivedReport, Reconciliation, StartReport, Startup,
};
pub use peer::{CoreLinks, Credentials, Links, NewNode, PeerConfig, meet};
pub use sessions::Notices;
pub use sessions::auth::{Auth, BackendRequest, BackendTokens};
pub use sessions::changes::NodeChanges;
pub use sessions::meters::AppendMeters;
pub use sessions::session::PlainChat;
pub use subscriptions::{Webhooks, feed_of_leaf, is_subscription, is_webhook};
pub use tls::{Announce, ClientStream, ClientTls, ClientTlsStream, ServerTls};

/// Configuration of the listeners of one core.
#[derive(Debug, Clone)]
pub struct ListenerConfig {
    /// Address of the REST and WebSocket API. Every core listens here and the kernel spreads
    /// connections over them.
    pub listen: SocketAddr,
    /// Address of health checks and metrics, which are then served only there; `None` to serve them
    /// at `listen`.
    pub ops_listen: Option<SocketAddr>,
    /// TLS for clients at `listen`; `None` for plain text.
    pub tls: Option<ServerTls>,
    /// The most connections open at once on all cores, not counting the reserve for light callers
    /// and a few at `ops_listen`. Further ones are answered 503.
    pub connections_max: usize,
    /// Idle timeout: how long a connection may stay open without a request.
    pub idle: Duration,
    /// Whether clients must call the server by a name of their own machine.
    pub local_only: bool,
    pub allowed_origins: AllowedOrigins,
    /// Drain timeout: how long a stop waits for requests in progress and for tail clients to close
    /// their connection.
    pub drain: Duration,
    /// Settings of the two older APIs.
    pub contexts: ContextSettings,
    /// The WebSockets of the older APIs, counted over all cores.
    pub context_sockets: ContextSockets,
    /// The way of changes between the node's cores.
    pub changes: NodeChanges,
    /// How callers are authenticated.
    pub auth: Auth,
    /// The process's metrics.
    pub exposition: Exposition,
    /// The operators' overview and commands, if they are enabled.
    pub operator: Option<Operator>,
    /// Which webhooks may be called.
    pub webhooks: Webhooks,
}

/// Why the listeners of a core cannot open.
#[derive(Debug)]
pub struct ListenError {
    address: SocketAddr,
    error: io::Error,
}

impl fmt::Display for ListenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot listen on {}: {}", self.address, self.error)
    }
}

impl std::error::Error for ListenError {}

#[derive(Debug)]
pub struct CoreListeners {
    public: TcpListener,
    ops: Option<TcpListener>,
    config: ListenerConfig,
}

impl CoreListeners {
    /// Listens; connections wait in the kernel until [`CoreListeners::serve`]. Must be called on an
    /// executor.
    ///
    /// # Errors
    /// If an address cannot be listened on.
    pub fn open(config: ListenerConfig) -> Result<CoreListeners, ListenError> {
        let listen =
            |address| TcpListener::bind(address).map_err(|error| ListenError { address, error });
        let public = listen(config.listen)?;
        let ops = config.ops_listen.map(listen).transpose()?;
        Ok(CoreListeners { public, ops, config })
    }

    /// The address of the API: `listen`, with the port that the system chose if that was 0.
    ///
    /// # Errors
    /// Those of getsockname.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.public.local_addr()
    }

    /// The address of health checks and metrics, if they have a listener of their own.
    ///
    /// # Errors
    /// Those of getsockname.
    pub fn ops_address(&self) -> io::Result<Option<SocketAddr>> {
        self.ops.as_ref().map(TcpListener::local_addr).transpose()
    }

    /// Serves connections until the gateway reports that the server stops, then closes them:
    /// requests in progress are answered, tails are closed with 1012, and whatever is left after
    /// `drain` is cut off. Connections of operators are served until the end.
    pub async fn serve(self, gateway: Gateway) {
        self.serve_through(gateway, std::convert::identity).await;
    }

    /// The same with a handler around the router, through which tests watch the requests.
    async fn serve_through<H: Handler>(self, gateway: Gateway, handler: impl FnOnce(Router) -> H) {
        let CoreListeners { public, ops, mut config } = self;
        config.operator = config.operator.map(|operator| operator.with_auth(&config.auth));
        let router = router(&gateway, &config);
        router.shared.gate.report_keys(gateway.stopper().status());
        let callers = &router.shared.gate.callers;
        callers.node.apply(&gateway.stopper().status().intent());
        spawn_local(Rc::clone(callers).run(Rc::clone(&router.shared.server)));
        if let Some(operator) = &config.operator {
            operator.core_threads.register(gateway.core());
        }
        if let Some(operator) = config.operator.filter(|_| gateway.core() == 0) {
            operator::report(&gateway, operator.clone(), config.exposition.history());
            spawn_local(operator::record_zone(gateway.clone(), operator.clone()));
            spawn_local(operator::open_if_empty(gateway.clone(), operator.clone()));
            spawn_local(operator::doubling::complete_doublings(gateway.clone()));
            spawn_local(operator::stalled_changes::watch_changes(
                gateway.clone(),
                operator.clone(),
            ));
            spawn_local(operator::follow_other_archive(gateway.clone(), operator.clone()));
            spawn_local(operator::copy_restrictions(
                gateway.clone(),
                operator.clone(),
                Arc::clone(&callers.node),
            ));
            spawn_local(operator::follow(gateway.clone(), operator, Arc::clone(&callers.node)));
        }
        if gateway.core() == 0 {
            spawn_local(subscriptions::drive(Rc::clone(&router.subscriptions)));
        }
        http::accept::serve(&Rc::new(handler(router)), public, ops, config.drain).await;
    }
}

fn router(gateway: &Gateway, config: &ListenerConfig) -> Router {
    let ListenerConfig { exposition, local_only, connections_max, idle, .. } = config;
    if config.ops_listen.is_some() {
        exposition.tenants().tell_apart();
    }
    let meters = http::meters::Meters::new(gateway.core(), exposition);
    let mut connections = Bound::above(*connections_max);
    if !config.auth.has_principals() {
        connections.reserve = 0;
    }
    let server = Server::new(gateway.clone(), meters, config.tls.clone(), connections, *idle);
    let (settings, sockets) = (config.contexts.clone(), config.context_sockets.clone());
    let api_key = settings.api_key.clone();
    let item_indexes = Rc::new(ItemIndexes::default());
    router::delegated::serve(gateway, Rc::clone(&item_indexes));
    let shared = Shared::new(server, config.auth.clone(), api_key, exposition, &config.changes);
    let archive = config.operator.as_ref().and_then(|operator| operator.archive_lookup.clone());
    let shared = Rc::new(Shared { archive, ..shared });
    let (operator, exposition) = (config.operator.clone(), exposition.clone());
    let is_open = operator.as_ref().is_none_or(|it| it.is_open(gateway.stopper().status()));
    Router {
        is_open: Cell::new(is_open),
        contexts: Contexts { settings, sockets },
        item_indexes,
        subscriptions: Rc::new(Subscriptions::new(Rc::clone(&shared), config.webhooks.clone())),
        ops: Ops { shared: Rc::clone(&shared), operator, exposition, serves_demo: *local_only },
        has_ops_listener: config.ops_listen.is_some(),
        local_only: *local_only,
        allowed_origins: config.allowed_origins.clone(),
        shared,
    }
}

/// Whether one of the tables of routes has a method and path.
pub fn has_route(method: &str, path: &str) -> bool {
    let found = method.parse().ok().and_then(|method| router::find(&method, path).ok());
    matches!(found, Some(Found::Native(_) | Found::Phoenix(_) | Found::Operator(_) | Found::Own(_)))
}

#[cfg(test)]
mod tests;

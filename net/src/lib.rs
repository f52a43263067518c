//! The network layer: listeners that turn bytes from clients and other nodes into requests for the
//! shards, and replies into bytes.
//!
//! In reading order: [`CoreListeners`] are those of one core; `http` serves connections, with TLS if
//! a [`ServerTls`] is configured; `http::api` handles requests; `auth` authenticates callers;
//! `audit` logs what they delete and what they are refused;
//! `json_fields` and `params` parse what clients send, `event` and `session` validate it; `render`
//! writes responses; `context` serves the two older APIs and `tokens` counts tokens for them;
//! `tail` streams one session over `ws`, `channel` streams many; [`Exposition`] renders the
//! metrics; `peer` connects nodes with each other; `operator` is the operators' overview and
//! commands; [`StartupListener`] answers health checks until the listeners of the cores are open;
//! [`ClientTls`] is the client side of TLS, for the programs of this repository that are clients.
//!
//! The program makes one [`Exposition`] per process, before anything is counted. On each core it
//! opens [`CoreListeners`] and calls [`CoreListeners::serve`] with the core's gateway. That returns
//! once the gateway reports that the server stops and the last connection has closed.
//!
//! # Invariants
//! - `answered-once`: a request gets exactly one response; a refusal of a request that may have
//!   been carried out is a 503, never a 4xx.
//! - `bytes-kept`: payload, metadata and refs are stored byte for byte as the client wrote them, or
//!   refused.
//! - `bounded`: heads, bodies, parameters, connections, and the bytes that a tail buffers for its
//!   socket have bounds in `model::limits`; every wait for a client has a deadline.
//! - `refused-before-101`: a refused tail gets a JSON response, before the protocol changes.
//! - `rarely-1000`: a close frame that the server initiates has code 1000, which clients take for "do
//!   not reconnect", only where nothing more can come. A close frame from the client is answered with
//!   the client's code.
//!
//! # Absences
//! No timer per request or client connection: `http::link` checks the deadlines of all of them in
//! one sweep. No lock on the way of a request, except on what all cores share: the state of other
//! nodes, the issuer's keys and the tenants' rates. No task that outlives its connection, no unsafe code, no direct use of
//! glommio.
#![forbid(unsafe_code)]

mod audit;
mod auth;
mod changes_stream;
mod channel;
mod context;
mod context_routes;
mod core_cells;
mod event;
mod event_stream;
mod events_page;
mod exposition;
mod follow;
mod history;
mod http;
mod identity;
mod json_error;
mod json_fields;
mod json_scan;
mod last_events;
mod life;
mod lines;
mod meters;
mod multipart;
mod openai;
mod openapi;
mod operator;
mod page;
mod params;
mod problem;
mod render;
mod session;
mod startup_listener;
mod streams;
mod tail;
mod tenant_labels;
mod tenant_meters;
mod tokens;
mod upgrade;
mod view;
mod ws;

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use std::{fmt, io};

use model::config::ContextSettings;
use node::Gateway;
use runtime::rt::{TcpListener, spawn_local};

pub use auth::Auth;
pub use context::ContextSockets;
pub use exposition::{Exposition, ExpositionError};
pub use meters::AppendMeters;
pub use operator::{
    ArchiveBacklog, ArchiveState, ArchiveWatch, Bounds, Notices, Operator, OperatorConfig, Startup,
};
pub use peer::{CoreLinks, Credentials, Links, NewNode, PeerConfig, meet};
pub use startup_listener::{StartingNode, StartupListener};
pub use streams::subscriptions::Webhooks;
pub use tls::{Announce, ClientStream, ClientTls, ClientTlsStream, ServerTls, certificates_end};

use http::Shared;
use http::api::Listener;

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
    /// The most connections open at once on this core, not counting a few at `ops_listen`. Further
    /// ones are answered 503.
    pub connections_max: usize,
    /// Idle timeout: how long a connection may stay open without a request.
    pub idle: Duration,
    /// Whether only programs and web pages on this machine are served.
    pub local_only: bool,
    /// Drain timeout: how long a stop waits for requests in progress and for tail clients to close
    /// their connection.
    pub drain: Duration,
    /// Settings of the two older APIs.
    pub contexts: ContextSettings,
    /// The WebSockets of the older APIs, counted over all cores.
    pub context_sockets: ContextSockets,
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
        let CoreListeners { public, ops, config } = self;
        let drain = config.drain;
        let shared = Rc::new(Shared::new(gateway.clone(), config));
        shared.gate.report_keys(gateway.stopper().status());
        spawn_local(http::sweep(Rc::clone(&shared)));
        let sender = Rc::clone(&shared);
        spawn_local(async move { sender.outbox.run().await });
        if let Some(operator) = shared.operator.clone().filter(|_| gateway.core() == 0) {
            operator::report(&gateway, operator.clone(), shared.exposition.history());
            spawn_local(operator::record_zone(gateway.clone(), operator.clone()));
            spawn_local(operator::record_upgrade(gateway.clone(), operator.clone()));
            spawn_local(operator::doubling::complete_doublings(gateway.clone()));
            spawn_local(operator::follow_other_archive(gateway.clone(), operator.clone()));
            spawn_local(operator::follow(gateway.clone(), operator));
        }
        if gateway.core() == 0 {
            spawn_local(streams::subscriptions::drive(Rc::clone(&shared)));
        }
        let operator = async {
            match &ops {
                Some(ops) => http::accept(&shared, ops, Listener::Ops).await,
                None => std::future::pending().await,
            }
        };
        let clients = async {
            futures_lite::future::or(
                http::accept(&shared, &public, Listener::Public),
                gateway.stopped(),
            )
            .await;
            http::drain(&shared, public, drain).await;
        };
        let others = futures_lite::future::or(operator, http::take_moved(&shared));
        futures_lite::future::or(clients, others).await;
    }
}

#[cfg(test)]
mod tests;

//! The state that all connections of one core share.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use model::config::{ContextSettings, MAX_CONNECTIONS};
use model::error::{Code, Refusal};
use node::Gateway;
use tls::ServerTls;

use crate::ListenerConfig;
use crate::auth::Gate;
use crate::channel::Changes;
use crate::context::ContextSockets;
use crate::exposition::Exposition;
use crate::http::api::Listener;
use crate::http::body::Bodies;
use crate::http::compress::Compressors;
use crate::http::link::{Link, Links};
use crate::http::list_turns::ListTurns;
use crate::http::outbox::Outbox;
use crate::http::rt::{Scratch, Socket};
use crate::http::wire::Wire;
use crate::meters::Meters;
use crate::openai::ItemIndexes;
use crate::operator::Operator;
use crate::streams::subscriptions::{SigningKey, Webhooks};

/// The most connections to the operators' listener. Clients do not use them up: a full server must
/// still answer health checks.
const OPS_CONNECTIONS_MAX: usize = 16;
/// The least time between two log lines about refused connections.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// The state that all connections of one core share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) gateway: Gateway,
    pub(crate) gate: Gate,
    pub(crate) meters: Meters,
    pub(crate) exposition: Exposition,
    /// The operators' overview and commands, if they are enabled.
    pub(crate) operator: Option<Operator>,
    /// Whether health checks and metrics have a listener of their own.
    pub(crate) has_ops_listener: bool,
    pub(crate) contexts: ContextSettings,
    /// TLS at the clients' listener; `None` for plain text.
    pub(super) tls: Option<ServerTls>,
    /// How many WebSockets of the older APIs are open, on all cores.
    pub(crate) context_sockets: ContextSockets,
    /// Changes of sessions, for the topics that subscribe to them.
    pub(crate) changes: Changes,
    /// The same with the sessions' activity, for topics and streams.
    pub(crate) activity: Changes,
    /// Whether only programs and web pages on this machine are served.
    pub(crate) local_only: bool,
    pub(crate) bodies: Bodies,
    /// Where the items of OpenAI's conversations are.
    pub(crate) item_indexes: ItemIndexes,
    /// Which webhooks may be called.
    pub(crate) webhooks: Webhooks,
    /// The cluster's key for webhooks, and for the workers of subscriptions.
    pub(crate) signing_key: SigningKey,
    pub(crate) compressors: Compressors,
    pub(crate) list_turns: ListTurns,
    pub(crate) outbox: Outbox,
    pub(super) links: Links,
    pub(super) scratch: Scratch,
    pub(super) connections_max: usize,
    /// The connections in `links` that came through the operators' listener.
    pub(super) operators: Cell<usize>,
    /// Connections that are being refused because there are too many.
    pub(super) refusing: Cell<usize>,
    /// When a refused connection was last logged.
    logged_full: Cell<Option<Instant>>,
    pub(super) draining: Cell<bool>,
    /// Whether connections without a request yet are closed too.
    pub(super) ends_unused: Cell<bool>,
}

impl Shared {
    pub(crate) fn new(gateway: Gateway, config: ListenerConfig) -> Shared {
        if config.ops_listen.is_some() {
            config.exposition.tenants().tell_apart();
        }
        Shared {
            meters: Meters::new(gateway.core(), &config.exposition),
            gateway,
            gate: Gate::new(config.auth.clone()),
            exposition: config.exposition.clone(),
            operator: config.operator.clone(),
            contexts: config.contexts.clone(),
            context_sockets: config.context_sockets.clone(),
            changes: Changes::of_sessions(),
            activity: Changes::with_activity(),
            has_ops_listener: config.ops_listen.is_some(),
            tls: config.tls.clone(),
            local_only: config.local_only,
            bodies: Bodies::default(),
            item_indexes: ItemIndexes::default(),
            webhooks: config.webhooks.clone(),
            signing_key: SigningKey::default(),
            compressors: Compressors::default(),
            list_turns: ListTurns::new(Instant::now()),
            links: Links::new(Instant::now(), config.idle),
            scratch: Scratch::default(),
            outbox: Outbox::default(),
            connections_max: config.connections_max,
            operators: Cell::new(0),
            refusing: Cell::new(0),
            logged_full: Cell::new(None),
            draining: Cell::new(false),
            ends_unused: Cell::new(false),
        }
    }

    /// Whether clients need a token or the API key. Shared caches must then store no response.
    pub(crate) fn needs_credentials(&self) -> bool {
        self.gate.takes_tokens() || self.contexts.api_key.is_some()
    }

    /// Whether connections are closed as soon as they have no request in progress.
    pub(crate) fn draining(&self) -> bool {
        self.draining.get()
    }

    /// The scheme of clients' addresses, unless a proxy says otherwise.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// TLS at a listener. The operators' listener is always plain text, since most health checks
    /// and metrics collectors expect that.
    pub(super) fn tls(&self, listener: Listener) -> Option<&ServerTls> {
        self.tls.as_ref().filter(|_| listener == Listener::Public)
    }

    /// Wraps a client's connection for hyper.
    pub(super) fn socket(&self, link: &Rc<Link>, wire: Wire) -> Socket {
        link.set_client(wire.client());
        Socket::new(wire, Rc::clone(link), self.scratch.clone())
    }

    /// The number of open client connections.
    pub(super) fn clients(&self) -> usize {
        self.links.count() - self.operators.get()
    }

    /// Whether a listener has as many connections as it may have.
    pub(super) fn is_full(&self, listener: Listener) -> bool {
        match listener {
            Listener::Public => self.connections_max <= self.clients(),
            Listener::Ops => OPS_CONNECTIONS_MAX <= self.operators.get(),
        }
    }

    /// The refusal for connections beyond the limit. The code is that of an unreachable node:
    /// clients try another node, or retry.
    pub(super) fn full(listener: Listener) -> Refusal {
        let message = match listener {
            Listener::Public => {
                let setting = MAX_CONNECTIONS.name;
                format!("Too many connections: the node serves as many as {setting} allows")
            }
            Listener::Ops => {
                format!("Too many connections: the operator's port serves {OPS_CONNECTIONS_MAX}")
            }
        };
        Refusal { message: message.into(), ..Code::RaftUnavailable.into() }
    }

    /// Logs that connections are refused, at most once every [`LOG_PAUSE`].
    pub(super) fn log_full(&self, listener: Listener) {
        let now = Instant::now();
        if self.logged_full.get().is_none_or(|last| last + LOG_PAUSE <= now) {
            self.logged_full.set(Some(now));
            let connections = self.links.count();
            tracing::warn!(
                connections,
                "connections are refused: {}",
                Shared::full(listener).message
            );
        }
    }
}

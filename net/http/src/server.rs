//! The state that all HTTP connections of one core share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};

use hyper::header::HeaderValue;
use model::config::MAX_CONNECTIONS;
use model::error::{Code, Refusal};
use model::limits::shares::Bound;
use node::Gateway;
use tls::ServerTls;

use crate::body::Bodies;
use crate::compress::Compressors;
use crate::link::{Link, Links};
use crate::meters::Meters;
use crate::socket::outbox::Outbox;
use crate::socket::wire::Wire;
use crate::socket::{Scratch, Socket};

/// A core's most connections to the operators' listener. Clients do not use them up: a full server
/// must still answer health checks.
const OPS_CONNECTIONS_MAX: usize = 64;
/// The least time between two log lines about refused connections.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// Which of the listeners a connection came through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// The clients' and, unless it has one of its own, the operator's.
    Public,
    /// The operator's.
    Ops,
}

/// The state that all HTTP connections of one core share.
#[derive(Debug)]
pub struct Server {
    pub gateway: Gateway,
    pub meters: Meters,
    /// TLS at the clients' listener; `None` for plain text.
    tls: Option<ServerTls>,
    pub bodies: Bodies,
    pub compressors: Compressors,
    pub outbox: Outbox,
    /// The same for server-sent events.
    pub(crate) tail_outbox: Outbox,
    pub links: Links,
    scratch: Scratch,
    /// The last `date` header, and its second.
    date: RefCell<Option<(u64, HeaderValue)>>,
    /// The bound on the client connections of the whole node.
    pub connections: Bound,
    /// Set when a client is refused before its token is read.
    pub has_refused: Cell<bool>,
    /// The connections in `links` that came through the operators' listener.
    pub(crate) operators: RefCell<BTreeMap<u64, Rc<Link>>>,
    /// Connections that are being refused because there are too many.
    pub refusing: Cell<usize>,
    /// When a refused connection was last logged.
    logged_full: Cell<Option<Instant>>,
    pub draining: Cell<bool>,
    /// Whether connections without a request yet are closed too.
    pub ends_unused: Cell<bool>,
}

impl Server {
    /// `idle` is how long a connection may stay open without a request.
    pub fn new(
        gateway: Gateway,
        meters: Meters,
        tls: Option<ServerTls>,
        connections: Bound,
        idle: Duration,
    ) -> Server {
        Server {
            gateway,
            meters,
            tls,
            bodies: Bodies::default(),
            compressors: Compressors::default(),
            links: Links::new(Instant::now(), idle),
            scratch: Scratch::default(),
            date: RefCell::default(),
            outbox: Outbox::default(),
            tail_outbox: Outbox::for_tails(),
            connections,
            has_refused: Cell::new(false),
            operators: RefCell::default(),
            refusing: Cell::new(0),
            logged_full: Cell::new(None),
            draining: Cell::new(false),
            ends_unused: Cell::new(false),
        }
    }

    /// Whether connections are closed as soon as they have no request in progress.
    #[inline]
    pub fn draining(&self) -> bool {
        self.draining.get()
    }

    /// The scheme of clients' addresses, unless a proxy says otherwise.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// TLS at a listener. The operators' listener is always plain text, since most health checks
    /// and metrics collectors expect that.
    pub(crate) fn tls(&self, listener: Listener) -> Option<&ServerTls> {
        self.tls.as_ref().filter(|_| listener == Listener::Public)
    }

    /// Wraps a client's connection for hyper.
    pub(crate) fn socket(&self, link: &Rc<Link>, wire: Wire) -> Socket {
        link.set_client(wire.client());
        Socket::new(wire, Rc::clone(link), self.scratch.clone())
    }

    /// The `date` of a response over HTTP/2 or on the direct path. hyper dates its own responses.
    pub(crate) fn date(&self) -> HeaderValue {
        let now = SystemTime::now();
        let second = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut last = self.date.borrow_mut();
        last.take_if(|(at, _)| *at != second);
        let format = || httpdate::fmt_http_date(now).try_into().expect("a date is ASCII");
        last.get_or_insert_with(|| (second, format())).1.clone()
    }

    /// The number of open client connections on this core.
    pub(crate) fn clients(&self) -> usize {
        self.links.count() - self.operators.borrow().len()
    }

    /// The node's client connections less `ignored`, if they reach into the reserve.
    #[inline]
    pub(crate) fn level_in_reserve(&self, ignored: u64) -> Option<u64> {
        let Bound { common, reserve } = self.connections;
        if reserve == 0 {
            return None;
        }
        Some(self.gateway.clients_above(common + ignored)? - ignored)
    }

    /// Whether a listener has as many connections as it may have. Cores that check at the same
    /// moment can each take the last place.
    fn is_full(&self, listener: Listener) -> bool {
        match listener {
            Listener::Public => {
                self.gateway.clients_above(self.connections.capacity() - 1).is_some()
            }
            Listener::Ops => OPS_CONNECTIONS_MAX <= self.operators.borrow().len(),
        }
    }

    /// Whether a listener can serve another connection. Proxies keep the connections of their
    /// health checks open, so the operators' listener closes the longest idle one to make room.
    pub(crate) fn make_room(&self, listener: Listener) -> bool {
        if !self.is_full(listener) {
            return true;
        }
        if listener == Listener::Public {
            return false;
        }
        let operators = self.operators.borrow();
        let idle = operators.values().filter_map(|link| Some((link.displaceable_since()?, link)));
        let Some((_, oldest)) = idle.min_by_key(|(since, _)| *since) else { return false };
        oldest.displace();
        true
    }

    /// The refusal for connections beyond the limit. The code is that of an unreachable node:
    /// clients try another node, or retry.
    pub fn full(listener: Listener) -> Refusal {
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

    /// Counts a refused connection, and logs at most one every [`LOG_PAUSE`].
    pub(crate) fn count_refusal(&self, listener: Listener) {
        self.meters.refused.increment(1);
        self.has_refused.set(self.has_refused.get() || listener == Listener::Public);
        let now = Instant::now();
        if self.logged_full.get().is_none_or(|last| last + LOG_PAUSE <= now) {
            self.logged_full.set(Some(now));
            let connections = match listener {
                Listener::Public => self.gateway.clients_above(0).unwrap_or(0),
                Listener::Ops => self.operators.borrow().len() as u64,
            };
            tracing::warn!(
                connections,
                "connections are refused: {}",
                Server::full(listener).message
            );
        }
    }
}

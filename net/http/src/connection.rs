//! One connection as its requests see it, and the [`Handler`] that responds to them.

pub mod direct;

use std::any::Any;
use std::cell::{Cell, OnceCell};
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use hyper::{Method, Request};
use model::ids::SessionId;

use crate::compress;
use crate::connection::direct::{DirectReply, DirectRequest};
use crate::link::{Link, Overdue};
use crate::reply::Reply;
use crate::request_body::RequestBody;
use crate::server::{Listener, Server};
use crate::socket::Socket;

/// Responds to the requests of one core's connections.
pub trait Handler: 'static {
    /// What the path of a [`direct`] request names.
    type DirectRoute;

    fn server(&self) -> &Rc<Server>;

    /// The request is boxed, since each future on its way would otherwise have room for two copies.
    fn respond(
        &self,
        connection: &Connection,
        request: Box<Request<RequestBody>>,
    ) -> impl Future<Output = Reply>;

    /// The route of a `POST` to this path, if it may take the direct path.
    fn direct_route(&self, connection: &Connection, path: &str) -> Option<Self::DirectRoute>;

    /// Responds exactly as [`Handler::respond`] would to the same request.
    fn respond_directly(
        &self,
        connection: &Connection,
        route: Self::DirectRoute,
        request: DirectRequest,
    ) -> impl Future<Output = DirectReply>;

    /// The session that a request appends to or follows. A new connection moves to the core that
    /// hosts it.
    fn hot_session(method: &Method, path: &str) -> Option<SessionId>;
}

/// One connection, as its requests see it.
pub struct Connection {
    /// What all connections of the core share.
    pub server: Rc<Server>,
    /// The connection's deadlines.
    pub link: Rc<Link>,
    /// For a stream of HTTP/2, the link of the connection that carries it.
    pub carrier: Option<Rc<Link>>,
    /// Where it came in.
    pub listener: Listener,
    /// See [`Connection::memory`]. All streams of a connection with HTTP/2 share it.
    pub(crate) memory: Rc<OnceCell<Box<dyn Any>>>,
    /// Starts what the connection becomes after its last response.
    pub(crate) upgrade: Cell<Option<Upgrade>>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("link", &self.link).finish_non_exhaustive()
    }
}

impl Connection {
    /// Whether the connection is to end as soon as it can: the operator's outlive the clients'.
    #[inline]
    pub fn must_end(&self) -> bool {
        (self.listener == Listener::Public && self.server.draining()) || self.link.is_dismissed()
    }

    /// The node's client connections, if it has so many that it matters whose this one is. A stream
    /// of HTTP/2 and its carrier count as one, so the last connection can still send a request.
    #[inline]
    pub fn level_in_reserve(&self) -> Option<u64> {
        self.server.level_in_reserve(self.carrier.is_some().into())
    }

    /// Closes the connection after the response. One with HTTP/2 stays if it has an owner.
    pub fn dismiss(&self) {
        self.carrier
            .as_ref()
            .filter(|carrier| !carrier.has_owner())
            .unwrap_or(&self.link)
            .dismiss();
    }

    /// What the handler keeps from one request of this connection to the next.
    ///
    /// # Panics
    /// If an earlier call has named another type.
    pub fn memory<T: Any + Default>(&self) -> &T {
        let memory = self.memory.get_or_init(|| Box::new(T::default()));
        memory.downcast_ref().expect("a handler has one type of memory")
    }

    /// An answer that may be long, as the client wants it.
    pub fn compressed(&self, request: &Request<RequestBody>, reply: Reply) -> Reply {
        let bytes = reply.body().known_bytes();
        let reply = compress::compressed(request, reply, &self.server.compressors, &self.link);
        // The handler charges a response by its length, which a compressed one has lost.
        self.link.transferred(bytes.saturating_sub(reply.body().known_bytes()));
        reply
    }

    /// Counts a missed deadline. This comes before the client sees the connection end, so the
    /// metrics that it reads next on another core include the timeout.
    pub(crate) fn timed_out(&self, overdue: Overdue) -> Ended {
        self.server.meters.timed_out(overdue);
        Ended::Late
    }
}

/// Spawns the task that takes a connection over.
pub(crate) type Upgrade = Box<dyn FnOnce(Upgraded)>;

/// A connection after the response that changes its protocol.
pub(crate) struct Upgraded {
    pub(crate) counted: CountedConnection,
    pub(crate) link: Rc<Link>,
    pub(crate) socket: Socket,
    /// What the client sent directly after its request.
    pub(crate) early: Bytes,
}

/// How the HTTP part of a connection ended.
pub(crate) enum Ended {
    /// Nothing more follows in HTTP. Holds the bytes that the client sent after its last request.
    Done(Bytes),
    /// A deadline passed. See [`Connection::timed_out`].
    Late,
    /// The socket failed.
    Broken,
    /// The server stops while the client has no request in progress.
    Unused,
}

/// A connection that counts towards its node's limit until it is dropped.
pub(crate) struct CountedConnection {
    pub(crate) server: Rc<Server>,
    number: u64,
    listener: Listener,
}

impl CountedConnection {
    pub(crate) fn take(server: &Rc<Server>, listener: Listener) -> (CountedConnection, Rc<Link>) {
        let (number, link) = server.links.open();
        match listener {
            Listener::Public => server.gateway.client_came(),
            Listener::Ops => drop(server.operators.borrow_mut().insert(number, Rc::clone(&link))),
        }
        server.meters.connections.set(server.links.count() as f64);
        (CountedConnection { server: Rc::clone(server), number, listener }, link)
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.server.links.close(self.number);
        match self.listener {
            Listener::Public => self.server.gateway.client_left(),
            Listener::Ops => drop(self.server.operators.borrow_mut().remove(&self.number)),
        }
        self.server.meters.connections.set(self.server.links.count() as f64);
    }
}

//! The WebSocket handshake.

use hyper::header::{
    CONNECTION, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION,
    UPGRADE,
};
use hyper::{Method, Request, StatusCode, Version};
use model::error::Code;
use runtime::rt;
use tungstenite::handshake::derive_accept_key;

use crate::connection::Connection;
use crate::headers::trace::{Trace, Traced};
use crate::headers::{lists, offers_websocket};
use crate::problem::Problem;
use crate::reply::{self, Reply};
use crate::request_body::RequestBody;
use crate::ws::Allowance;
use crate::ws::task::{self, Service};

/// A valid request for a WebSocket.
#[derive(Debug)]
pub struct Handshake {
    accept: HeaderValue,
}

impl Handshake {
    /// Parses the headers.
    ///
    /// # Errors
    /// `InvalidWebsocketUpgrade`.
    pub fn read(request: &Request<RequestBody>) -> Result<Handshake, Problem> {
        const KEY_BYTES: usize = 24;
        let headers = request.headers();
        let is_upgrade = request.method() == Method::GET
            && request.version() == Version::HTTP_11
            && offers_websocket(headers)
            && lists(headers, CONNECTION, b"upgrade")
            && headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
        let mut keys = headers.get_all(SEC_WEBSOCKET_KEY).iter();
        let key = keys.next().filter(|key| key.len() == KEY_BYTES);
        let key = key.filter(|_| is_upgrade && keys.next().is_none());
        let key = key.ok_or(Code::InvalidWebsocketUpgrade)?;
        let accept = derive_accept_key(key.as_bytes());
        let accept = HeaderValue::from_str(&accept).expect("base64 is fit for a header");
        Ok(Handshake { accept })
    }

    /// The response with status 101. After it, `service` gets the connection in a task of its own.
    pub fn accept(
        self,
        connection: &Connection,
        allowance: Allowance,
        service: impl Service + 'static,
    ) -> Reply {
        let trace = Trace::current();
        let upgrade = move |upgraded| {
            let task = task::run(upgraded, allowance, service);
            match trace {
                Some(trace) => rt::spawn_local(Traced::new(trace, task)),
                None => rt::spawn_local(task),
            }
        };
        connection.upgrade.set(Some(Box::new(upgrade)));
        let mut reply = reply::empty(StatusCode::SWITCHING_PROTOCOLS);
        let headers = reply.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(SEC_WEBSOCKET_ACCEPT, self.accept);
        reply
    }
}

//! The users' HTTP requests, to Starcite or to the peer's application server, on kept connections.

use std::cell::Cell;
use std::net::SocketAddr;
use std::str;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::Resumption;
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;

use crate::options::Product;
use crate::report::Figure;
use crate::scenario::product::https::{Connection, is_closed};
use crate::scenario::product::pool::Pool;
use crate::scenario::product::store::{Reader, Result, principal};
use crate::server::credentials::{Credentials, HOST};

pub(super) const JSON: &str = "content-type: application/json";
/// With their pauses, the retries take a minute, which outlasts elections on a busy machine.
const RETRIES_MAX: u32 = 600;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Web {
    pub(super) retries: Cell<u64>,
    opened: Cell<u64>,
    nodes: Vec<(SocketAddr, Pool<Connection>)>,
    tls: Option<TlsConnector>,
    /// Each user's header line with an access token, or an empty text.
    authorizations: Vec<String>,
}

/// An answer as server-sent events.
pub(super) struct EventStream<'a> {
    web: &'a Web,
    user: usize,
    line: String,
    tokens_left: u32,
    last_id: String,
    /// `None` after the answer's end.
    connection: Option<Connection>,
    input: Vec<u8>,
}

impl Web {
    /// With credentials, requests have TLS and access tokens, and browsers ask for gzip.
    pub(crate) fn new(
        nodes: impl IntoIterator<Item = SocketAddr>,
        credentials: Option<&Credentials>,
        options: &Product,
    ) -> Web {
        let tls = credentials.map(|credentials| {
            let mut tls = (*credentials.http2).clone();
            tls.alpn_protocols = vec![b"http/1.1".to_vec()];
            // Each connection stands for another browser.
            tls.resumption = Resumption::disabled();
            Arc::new(tls).into()
        });
        let authorization = |user| {
            let scope = "session:create session:read session:append session:delete";
            let claims = json!({"sub": principal(user), "scope": scope});
            let jwt = credentials.map(|it| it.sign("acme", claims));
            jwt.map_or_else(String::new, |jwt| format!("authorization: Bearer {jwt}\r\n"))
        };
        Web {
            retries: Cell::new(0),
            opened: Cell::new(0),
            nodes: nodes.into_iter().map(|node| (node, Pool::new())).collect(),
            tls,
            authorizations: (0..options.users.get() as usize).map(authorization).collect(),
        }
    }

    /// Sends a browser's request for a page or a list.
    pub(crate) async fn browse(&self, user: usize, line: &str) -> Result<(u16, String)> {
        let codings = if self.tls.is_some() { "gzip, deflate" } else { "identity" };
        self.exchange(user, line, &format!("accept-encoding: {codings}"), "").await
    }

    /// Sends a request, and retries it while the server is busy or unavailable.
    pub(super) async fn exchange(
        &self,
        user: usize,
        line: &str,
        header: &str,
        body: &str,
    ) -> Result<(u16, String)> {
        let headers = format!("{header}\r\ncontent-length: {}", body.len());
        let request = self.head(user, line, &headers) + body;
        let mut retries = 0;
        loop {
            let attempt = async || {
                let mut connection = self.connection(user).await?;
                connection.send(&request).await?;
                let response = connection.response().await?;
                Ok((connection, response))
            };
            let (connection, response) = self.retry_if_closed(attempt).await?;
            match response.0 {
                408 | 429 | 503 if retries < RETRIES_MAX => retries += 1,
                200..300 | 404 => {
                    self.keep(user, connection);
                    return Ok(response);
                }
                _ => return Ok(response),
            }
            self.await_retry().await;
        }
    }

    /// Opens a stream that ends after so many tokens.
    pub(super) async fn follow(
        &self,
        user: usize,
        line: String,
        tokens: u32,
    ) -> Result<EventStream<'_>> {
        let mut stream = EventStream {
            web: self,
            user,
            line,
            tokens_left: tokens,
            last_id: String::new(),
            connection: None,
            input: Vec::new(),
        };
        stream.connection = stream.open().await?;
        Ok(stream)
    }

    pub(super) async fn await_retry(&self) {
        self.retries.set(self.retries.get() + 1);
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    /// On a busy machine, a handshake or a request can miss the server's deadline. Every request of
    /// the scenario is safe to repeat.
    async fn retry_if_closed<T>(&self, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        for _ in 0..RETRIES_MAX {
            match attempt().await {
                Err(failure) if is_closed(&failure) => self.await_retry().await,
                result => return result,
            }
        }
        attempt().await
    }

    pub(super) fn head(&self, user: usize, line: &str, headers: &str) -> String {
        let authorization = &self.authorizations[user];
        format!("{line} HTTP/1.1\r\nhost: {HOST}\r\n{authorization}{headers}\r\n\r\n")
    }

    /// A connection to a user's node.
    pub(super) async fn connection(&self, user: usize) -> Result<Connection> {
        let (address, pool) = &self.nodes[user % self.nodes.len()];
        let open = async || {
            self.opened.set(self.opened.get() + 1);
            match &self.tls {
                Some(tls) => Connection::open(*address, tls).await,
                None => Connection::open_plain(*address).await,
            }
        };
        pool.take(self.retry_if_closed(open)).await
    }

    pub(super) fn keep(&self, user: usize, connection: Connection) {
        self.nodes[user % self.nodes.len()].1.put(connection);
    }

    /// Counts the connections since the last call.
    pub(super) fn take_opened(&self) -> Figure {
        Figure::count("HTTP connections opened", self.opened.take())
    }
}

impl EventStream<'_> {
    /// Returns `None` if the answer has no further event.
    async fn open(&self) -> Result<Option<Connection>> {
        let mut headers = "accept: text/event-stream".to_owned();
        if !self.last_id.is_empty() {
            headers += &format!("\r\nlast-event-id: {}", self.last_id);
        }

        loop {
            let attempt = async || {
                let mut connection = self.web.connection(self.neighbor()).await?;
                connection.send(&self.web.head(self.user, &self.line, &headers)).await?;
                let head = connection.head().await?;
                Ok((connection, head))
            };
            let (connection, head) = self.web.retry_if_closed(attempt).await?;
            match head {
                // An unavailable node can respond with an empty stream.
                (200, head) if head.contains("\ncontent-length:") => self.web.await_retry().await,
                (408 | 429 | 503, _) => self.web.await_retry().await,
                (200, _) => return Ok(Some(connection)),
                (204, _) => return Ok(None),
                (status, _) => return Err(format!("{}: {status}", self.line).into()),
            }
        }
    }

    /// The user whose node the reader uses, so that in a cluster it differs from the writer's.
    fn neighbor(&self) -> usize {
        self.user + 1
    }

    /// The data of the next complete event that has arrived.
    fn parse(&mut self) -> Result<Option<String>> {
        while let Some(end) = memchr::memmem::find(&self.input, b"\n\n") {
            let event = str::from_utf8(&self.input[..end])?;
            let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
            if let Some(id) = field("id: ") {
                id.clone_into(&mut self.last_id);
            }
            let data = field("data: ").map(str::to_owned);
            self.input.drain(..end + 2);
            if data.is_some() {
                return Ok(data);
            }
        }
        Ok(None)
    }
}

impl Reader for EventStream<'_> {
    async fn token(&mut self) -> Result<Option<String>> {
        loop {
            if let Some(token) = self.parse()? {
                self.tokens_left = self.tokens_left.saturating_sub(1);
                return Ok(Some(token));
            }

            let Some(mut connection) = self.connection.take() else { return Ok(None) };
            match connection.chunk(&mut self.input).await {
                Ok(true) => self.connection = Some(connection),
                Ok(false) if self.tokens_left == 0 => self.web.keep(self.neighbor(), connection),
                // A node ends its streams when it has no leader.
                Ok(false) | Err(_) => {
                    self.input.clear();
                    self.web.await_retry().await;
                    self.connection = self.open().await?;
                }
            }
        }
    }
}

pub(super) fn parse((status, body): (u16, String)) -> Result<Value> {
    match status {
        200..300 => Ok(serde_json::from_str(&body)?),
        _ => Err(format!("{status} {body}").into()),
    }
}

pub(super) fn number(response: &Value, name: &str) -> Result<u64> {
    Ok(response[name].as_u64().ok_or_else(|| format!("a response has no {name}: {response}"))?)
}

pub(super) fn texts(list: &Value, field: impl Fn(&Value) -> &Value) -> Result<Vec<String>> {
    let text = |item| field(item).as_str().map(str::to_owned);
    let texts = list.as_array().and_then(|items| items.iter().map(text).collect());
    Ok(texts.ok_or_else(|| format!("a response has a malformed list: {list}"))?)
}

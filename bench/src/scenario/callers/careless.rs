//! A caller that takes ever more of one shared bound.

use std::collections::VecDeque;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use model::config;
use model::limits::{CHANNEL_TOPICS_MAX, LISTS_ADMITTED};
use tungstenite::{Message, WebSocket};

use super::FEED;
use crate::client::blocking::Client;
use crate::options::Careless;
use crate::request::Target;
use crate::request::prose::Prose;
use crate::workload::{create_sessions, once_each};

/// The round trip of a client in the same data centre, after each refusal.
const ROUND_TRIP: Duration = Duration::from_millis(1);
/// After a refused batch, so that new sockets do not use up the open files.
const BATCH_PAUSE: Duration = Duration::from_millis(10);
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Reads or joins in flight. One at a time would not reach a bound on a busy machine.
const IN_FLIGHT: usize = 50;
/// The chats that a slow list scans.
const CHATS_LISTED: usize = 100_000;

pub(super) struct Caller {
    kind: Careless,
    target: Target,
    client: Client,
    steps: usize,
    connections: VecDeque<Client>,
    sockets: Vec<WebSocket<TcpStream>>,
    attachment_bytes: usize,
}

/// The setting that lowers a bound, so that it is reached in seconds.
pub(super) fn setting(kind: Careless) -> Option<(&'static str, &'static str)> {
    match kind {
        Careless::Connections => Some((config::MAX_CONNECTIONS.name, "500")),
        Careless::Memory => Some((config::SESSION_STORE_MAX_SIZE.name, "64MB")),
        Careless::Rate => Some((config::TENANT_REQUESTS_PER_SECOND.name, "1000")),
        Careless::Tails | Careless::Lists | Careless::Feeds => None,
    }
}

/// Opens a WebSocket at a path that ends with the name of the token's parameter.
pub(super) fn websocket(target: &Target, path: &str) -> Result<WebSocket<TcpStream>, String> {
    let failed = |error: &dyn std::fmt::Display| format!("{path}: {error}");
    let (address, token) = (target.address.socket, target.token.as_deref().unwrap_or_default());
    let stream = TcpStream::connect(address).map_err(|error| failed(&error))?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT)).map_err(|error| failed(&error))?;
    let opened = tungstenite::client(format!("ws://{address}{path}={token}"), stream);
    Ok(opened.map_err(|error| failed(&error))?.0)
}

impl Caller {
    pub(super) fn new(kind: Careless, target: Target) -> Result<Caller, String> {
        // Each filter of the slow list matches half of these chats, and no chat matches both.
        let tagged = |chat: usize| {
            let (id, tag) = (target.session(chat), ["web", "open"][chat % 2]);
            target.request(
                "POST /v1/sessions",
                &format!(r#"{{"id":"{id}","metadata":{{"{tag}":"yes"}}}}"#),
            )
        };
        match kind {
            Careless::Tails => create_sessions(&target, CHANNEL_TOPICS_MAX)?,
            Careless::Lists => once_each(&target, CHATS_LISTED, &tagged)?,
            _ => create_sessions(&target, 1)?,
        }
        let client = Client::connect(target.address)?;
        let (connections, sockets) = Default::default();
        Ok(Caller {
            kind,
            target,
            client,
            steps: 0,
            connections,
            sockets,
            attachment_bytes: 1 << 20,
        })
    }

    /// Tries to take more.
    pub(super) fn step(&mut self) -> Result<(), String> {
        self.steps += 1;
        let is_served = match self.kind {
            Careless::Connections => self.connect()?,
            Careless::Tails => self.join()?,
            Careless::Lists => self.list()?,
            Careless::Memory => self.attach()?,
            Careless::Feeds => {
                let line = format!("PUT /v1/stream/__ds/subscriptions/feed-{}", self.steps);
                self.client.exchange(&self.target.request(&line, FEED))?.0 == 201
            }
            Careless::Rate => self.read()?,
        };
        if !is_served {
            let is_batch = matches!(self.kind, Careless::Tails | Careless::Rate);
            thread::sleep(if is_batch { BATCH_PAUSE } else { ROUND_TRIP });
        }
        Ok(())
    }

    fn connect(&mut self) -> Result<bool, String> {
        let mut client = Client::connect(self.target.address)?;
        let is_served = client.exchange(&self.target.get(0))?.0 == 200;
        self.connections.extend(is_served.then_some(client));
        Ok(is_served)
    }

    fn join(&mut self) -> Result<bool, String> {
        // A socket allows few messages between two pings, so refused joins also need new ones.
        let first = (self.steps - 1) * IN_FLIGHT % CHANNEL_TOPICS_MAX;
        if first == 0 {
            self.sockets.push(websocket(&self.target, "/v1/socket/websocket?vsn=2.0.0&token")?);
        }
        let socket = self.sockets.last_mut().expect("the first step opens one");
        let failed = |error: tungstenite::Error| format!("a join: {error}");
        for session in (first..first + IN_FLIGHT).map(|topic| self.target.session(topic)) {
            let join = format!(r#"["1","1","tail:{session}","phx_join",{{}}]"#);
            socket.write(Message::text(join)).map_err(failed)?;
        }
        socket.flush().map_err(failed)?;
        let mut is_served = true;
        for _ in 0..IN_FLIGHT {
            is_served &= socket.read().map_err(failed)?.to_string().contains(r#""ok""#);
        }
        Ok(is_served)
    }

    fn read(&mut self) -> Result<bool, String> {
        self.client.write(&self.target.get(0).repeat(IN_FLIGHT))?;
        let mut is_served = true;
        for _ in 0..IN_FLIGHT {
            is_served &= self.client.exchange(&[])?.0 == 200;
        }
        Ok(is_served)
    }

    /// Starts a list, and aborts the oldest one if there are more than the node admits.
    fn list(&mut self) -> Result<bool, String> {
        let mut client = Client::connect(self.target.address)?;
        client.write(&self.target.list("metadata.web=yes&metadata.open=yes"))?;
        self.connections.push_back(client);
        let is_full = 2 * LISTS_ADMITTED < self.connections.len();
        if is_full {
            self.connections.pop_front();
        }
        Ok(!is_full)
    }

    /// Creates a temporary chat. Each refusal halves the attachment, until nothing fits.
    fn attach(&mut self) -> Result<bool, String> {
        let attachment = Prose::of_writer(0).take(self.attachment_bytes);
        let chat = format!(r#"{{"ttl_seconds":1,"metadata":{{"attachment":"{attachment}"}}}}"#);
        let (status, _) = self.client.exchange(&self.target.request("POST /v1/sessions", &chat))?;
        if status != 201 {
            self.attachment_bytes /= 2;
        }
        Ok(status == 201)
    }
}

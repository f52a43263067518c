//! The users of a cluster, with their chats and their connections.

use std::io::{self, BufRead, BufReader, Write};
use std::thread;
use std::time::{Duration, Instant};

use model::metric::Metric;
use net::ClientStream;
use serde_json::{Value, json};

use super::cluster::{Cluster, Metrics};
use super::options::Costs;
use crate::address::Address;
use crate::client::blocking::Client;
use crate::scenario::until;
use crate::server::credentials::HOST;

pub(super) const CHATS_PER_USER: usize = 5;
/// The questions and answers in each user's first chat.
pub(super) const MESSAGES: usize = 4;
/// The kernel picks a connection's core at random. This many pages miss none in practice.
pub(super) const PAGES_PER_CORE_MAX: u32 = 32;
const ANSWER_TOKENS: usize = 100;
const TENANT: &str = "acme";
/// A stream's keep-alive comments would outlast the socket's timeout.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct User {
    number: usize,
    jwt: String,
    pub(super) node: Address,
    /// In a cluster, a reader uses another node than the writer.
    reader_node: Address,
}

/// Server-sent events.
pub(super) struct Stream(BufReader<ClientStream>);

/// Creates all chats, and returns the users who have five.
pub(super) fn create(cluster: &Cluster, options: &Costs) -> Result<Vec<User>, String> {
    let count = usize::from(options.users);
    let users = Vec::from_iter((0..count).map(|number| User::new(cluster, "user:", number)));

    thread::scope(|scope| {
        let writers = Vec::from_iter(users.iter().map(|user| {
            let other = User::new(cluster, "user:", count + user.number);
            scope.spawn(move || {
                user.create_chats(0..CHATS_PER_USER)?;
                user.write_history()?;
                other.create_chats((user.number..options.other_chats as usize).step_by(count))
            })
        }));
        writers.into_iter().try_for_each(|writer| writer.join().expect("a writer does not panic"))
    })?;
    Ok(users)
}

/// Follows the changes of users without chats on every core. No other client may be connected.
pub(super) fn open_other_pages(cluster: &Cluster) -> Result<Vec<Stream>, String> {
    let mut pages = Vec::new();
    for node in cluster.addresses.iter().copied() {
        for _ in 0..PAGES_PER_CORE_MAX {
            for _ in 0..cluster.size.cores {
                let user = User::new(cluster, "user:idle-", pages.len());
                pages.push(User { reader_node: node, ..user }.follow("/v1/changes")?);
            }
            // One connection may be the one that reads the metrics.
            if 2.0 <= fewest_connections(&Metrics::of(node)?) {
                break;
            }
        }
    }
    Ok(pages)
}

pub(super) fn has_pages_on_all_cores(cluster: &Cluster) -> Result<bool, String> {
    Ok(1.0 <= fewest_connections(&cluster.metrics()?))
}

fn fewest_connections(metrics: &Metrics) -> f64 {
    metrics.values(Metric::Connections.name()).reduce(f64::min).unwrap_or(0.0)
}

impl User {
    /// The subject of its access token is the prefix and the number.
    pub(super) fn new(cluster: &Cluster, prefix: &str, number: usize) -> User {
        User {
            number,
            jwt: cluster.credentials.jwt(TENANT, &format!("{prefix}{number}")),
            node: cluster.address(number),
            reader_node: cluster.address(number + 1),
        }
    }

    pub(super) fn chat_path(&self, chat: usize) -> String {
        format!("/v1/sessions/{}", self.chat_id(chat))
    }

    pub(super) fn get(&self, path: &str) -> Vec<u8> {
        self.head(&format!("GET {path}"), "accept: application/json").into_bytes()
    }

    pub(super) fn request(&self, line: &str, body: &Value) -> Vec<u8> {
        let body = body.to_string();
        let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        (self.head(line, &headers) + &body).into_bytes()
    }

    pub(super) fn head(&self, line: &str, headers: &str) -> String {
        let jwt = &self.jwt;
        format!(
            "{line} HTTP/1.1\r\nhost: {HOST}\r\nauthorization: Bearer {jwt}\r\n{headers}\r\n\r\n"
        )
    }

    pub(super) fn follow(&self, path: &str) -> Result<Stream, String> {
        let failed = |error: io::Error| format!("{path}: {error}");
        let request = self.head(&format!("GET {path}"), "accept: text/event-stream");
        let mut opened = None;
        until("a stream opens", || {
            let mut socket = self.reader_node.connect().map_err(failed)?;
            socket.write_all(request.as_bytes()).map_err(failed)?;
            let mut stream = Stream(BufReader::new(socket));
            let head = stream.read_until("\r\n\r\n")?;
            if !matches!(head.split(' ').nth(1), Some("200" | "503")) {
                return Err(format!("{path}: {head}"));
            }
            // An unavailable node responds with an error or an empty stream.
            opened = (!head.contains("\ncontent-length:")).then_some(stream);
            Ok(opened.is_some())
        })?;
        Ok(opened.expect("the wait has ended"))
    }

    fn chat_id(&self, chat: usize) -> String {
        format!("chat-{}-{chat}", self.number)
    }

    fn create_chats(&self, chats: impl Iterator<Item = usize>) -> Result<(), String> {
        let mut client = Client::connect(self.node)?;
        for chat in chats {
            let body = json!({"id": self.chat_id(chat), "title": "A question about the weather"});
            write_once(&mut client, &self.request("POST /v1/sessions", &body))?;
        }
        Ok(())
    }

    fn write_history(&self) -> Result<(), String> {
        let token = |number| json!({"type": "token", "payload": {"delta": format!(" w{number}")}});
        let mut events = Vec::new();
        for _ in 0..MESSAGES / 2 {
            events.push(json!({"type": "message", "payload": {"text": "Will it rain tomorrow?"}}));
            events.extend((0..ANSWER_TOKENS).map(token));
        }
        for (seq, event) in (1..).zip(&mut events) {
            event["producer_id"] = "history".into();
            event["producer_seq"] = json!(seq);
        }

        let line = format!("POST {}/append", self.chat_path(0));
        let request = self.request(&line, &json!({"events": events}));
        write_once(&mut Client::connect(self.node)?, &request)
    }
}

/// Retries a write while the cluster is busy. A conflict means that an attempt has succeeded.
fn write_once(client: &mut Client, request: &[u8]) -> Result<(), String> {
    until("the cluster takes a write", || match client.exchange(request)? {
        (200 | 201 | 409, _) => Ok(true),
        (429 | 503, _) => Ok(false),
        (status, body) => Err(format!("{status} {}", String::from_utf8_lossy(&body))),
    })
}

impl Stream {
    /// Reads lines until they contain a text, and returns them.
    pub(super) fn read_until(&mut self, text: &str) -> Result<String, String> {
        let began = Instant::now();
        let mut lines = String::new();
        while !lines.contains(text) {
            let failed = |error| format!("a stream has failed before {text:?}: {error}");
            if self.0.read_line(&mut lines).map_err(failed)? == 0 || EVENT_TIMEOUT < began.elapsed()
            {
                return Err(format!("a stream has not delivered {text:?}"));
            }
        }
        Ok(lines)
    }
}

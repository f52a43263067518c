//! The chats in Starcite, flushed to its files, and read with their users' access tokens.

use std::time::Duration;
use std::{io, thread};

use flate2::read::GzDecoder;
use histories::dice::Digest;
use model::config;
use serde_json::{Value, json};

use crate::address::Address;
use crate::client::blocking::Client;
use crate::options::Common;
use crate::request::Target;
use crate::scenario::chats::reads::chat::{Chat, Read, SHOWN, Style};
use crate::scenario::chats::reads::{CONNECTIONS, repeat};
use crate::scenario::contender::await_balance;
use crate::scenario::product::store::Result;
use crate::scenario::{stored, target};
use crate::scratch::Scratch;
use crate::server::credentials::Credentials;
use crate::server::{self, Binary, Server};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const RETRIES_MAX: u32 = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Starcite {
    servers: Vec<Server>,
    credentials: Credentials,
    _scratch: Scratch,
}

impl Starcite {
    pub(super) fn filled(
        common: &Common,
        nodes: usize,
        groups: usize,
        chats: &[Chat],
    ) -> Result<Starcite> {
        let settings = vec![
            // One deletion flushes only its own shard.
            (config::CORES.name, "1".to_owned()),
            (config::ERASE_WITHIN.name, "24s".to_owned()),
            (config::NUM_GROUPS.name, groups.to_string()),
            (config::AUTH_JWT_REACH.name, "own".to_owned()),
        ];
        let path = server::program(common.server.as_deref())?;
        let binary = Binary { path, settings: Some(settings) };
        let scratch = Scratch::new(&common.dir)?;
        let credentials = Credentials::generate();
        let issuer = credentials.issuer_settings();
        let command = || binary.command();
        let servers =
            Server::start_nodes_at(command, scratch.path(), nodes, Address::from, &issuer)?;
        await_balance(&servers, common)?;

        let starcite = Starcite { servers, credentials, _scratch: scratch };
        let mut client = starcite.connect(0)?;
        chats.iter().try_for_each(|chat| starcite.write(&mut client, *chat))?;
        if !common.smoke {
            stored::flush(&starcite.target("svc:bench"))?;
        }
        Ok(starcite)
    }

    /// Checks a read of each chat, and returns the microseconds of CPU for one read.
    pub(super) fn measure(
        &self,
        read: Read,
        chats: &[Chat],
        coding: &str,
        time: Duration,
    ) -> Result<f64> {
        let mut clients =
            (0..CONNECTIONS).map(|it| self.connect(it)).collect::<Result<Vec<_>>>()?;
        let requests: Vec<_> = chats.iter().map(|chat| self.request(read, *chat, coding)).collect();
        for (chat, request) in chats.iter().zip(&requests) {
            let body = send(&mut clients[0], request.as_bytes())?;
            let text = match body.starts_with(&GZIP_MAGIC) {
                true => io::read_to_string(GzDecoder::new(&body[..]))?,
                false => String::from_utf8(body)?,
            };
            chat.check(read, &text)?;
        }

        let mut requests = requests.iter().cycle();
        let cpu = || self.servers.iter().map(|server| server.process.cpu()).sum();
        repeat(time, cpu, || {
            for (client, request) in clients.iter_mut().zip(&mut requests) {
                client.write(request.as_bytes())?;
            }
            Ok(clients.iter_mut().try_for_each(|client| client.send(&[]).map(drop))?)
        })
    }

    fn write(&self, client: &mut Client, chat: Chat) -> Result<()> {
        let target = self.target(&chat.owner());
        let mut post = |path: &str, body: Value| -> Result<Value> {
            let request = target.request(&format!("POST /v1/sessions{path}"), &body.to_string());
            Ok(serde_json::from_slice(&send(client, &request)?)?)
        };
        post("", chat.session())?;

        let id = chat.id();
        for turn in 0..chat.turns {
            let producer = format!("{:032x}", Digest::of(format!("{id} {turn}").as_bytes()));
            let event = |((kind, payload), seq): ((&str, Value), u64)| {
                json!({
                    "type": kind,
                    "payload": payload,
                    "producer_id": producer,
                    "producer_seq": seq,
                })
            };
            let events: Vec<Value> = chat.events(turn).into_iter().zip(1..).map(event).collect();
            if chat.style == Style::Messages {
                post(&format!("/{id}/append"), json!({"events": events}))?;
            } else {
                let run =
                    &post(&format!("/{id}/runs"), json!({"idempotency_key": producer}))?["run"];
                let batch = if chat.style == Style::StreamedTokens { 1 } else { events.len() };
                for events in events.chunks(batch) {
                    post(&format!("/{id}/append"), json!({"events": events, "run": run}))?;
                }
                post(&format!("/{id}/runs/{run}/end"), json!({"status": "done"}))?;
            }
        }
        Ok(())
    }

    fn request(&self, read: Read, chat: Chat, coding: &str) -> String {
        let joined = format!("/{}/events?types=message,token&join=text", chat.id());
        let messages = format!("/{}/events?types=ai.message,ai.metadata", chat.id());
        let path = match (read, chat.style) {
            (Read::Sidebar, _) => format!("?order=recent&limit={SHOWN}"),
            (Read::Previews, _) => format!("?order=recent&limit={SHOWN}&include=last_event"),
            (Read::Opening, Style::Tokens | Style::StreamedTokens) => {
                format!("{joined}&last={}", SHOWN + 1)
            }
            (Read::History, Style::Tokens | Style::StreamedTokens) => format!("{joined}&last=1000"),
            // `loadMessages` of the TypeScript client sends these queries.
            (Read::Opening, _) => format!("{messages}&last=34&max_bytes=131072"),
            (Read::History, _) => format!("{messages}&last=1000&max_bytes=1048576"),
        };
        format!(
            "GET /v1/sessions{path} HTTP/1.1\r\nhost: bench\r\naccept-encoding: {coding}\r\n\
             authorization: Bearer {}\r\n\r\n",
            self.jwt(&chat.owner())
        )
    }

    fn connect(&self, number: usize) -> Result<Client> {
        Ok(Client::connect(self.servers[number % self.servers.len()].address().into())?)
    }

    fn target(&self, subject: &str) -> Target {
        target(self.servers[0].address().into(), Some(self.jwt(subject)), 0)
    }

    fn jwt(&self, subject: &str) -> String {
        let scope = "session:create session:read session:append session:delete";
        self.credentials.sign("acme", json!({"sub": subject, "scope": scope}))
    }
}

/// Retries a request while a new cluster moves its leaders.
fn send(client: &mut Client, request: &[u8]) -> Result<Vec<u8>> {
    for attempt in 0..RETRIES_MAX {
        match client.exchange(request)? {
            (200..300, body) => return Ok(body),
            // An earlier attempt has created the chat.
            (409, body) if 0 < attempt => return Ok(body),
            (429 | 503, _) => thread::sleep(RETRY_PAUSE),
            (status, body) => {
                return Err(format!("{status} {}", String::from_utf8_lossy(&body)).into());
            }
        }
    }
    Err("the server stays unavailable".into())
}

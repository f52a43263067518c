//! Chats in Starcite, with the requests that its client libraries send.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{str, thread};

use histories::dice::Dice;
use model::config;
use model::metric::Metric;
use rustls::client::Resumption;
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;

use crate::options::{Common, Product};
use crate::report::{Figure, Unit};
use crate::scenario::contender::await_balance;
use crate::scenario::model_output::Answer;
use crate::scenario::product::Outcome;
use crate::scenario::product::https::Connection;
use crate::scenario::product::pool::Pool;
use crate::scenario::product::store::{
    Chat, Reader, Result, SIDEBAR_CHATS, Store, TITLE, UPLOAD_TOKENS,
};
use crate::scenario::product::traffic::{self, Traffic};
use crate::scenario::stored::METRICS_DELAY;
use crate::scenario::until;
use crate::scratch::Scratch;
use crate::server::Server;
use crate::server::credentials::{Credentials, HOST};

const COUNTERS: [(&str, Metric); 4] = [
    ("log syncs", Metric::LogBatches),
    ("flushes", Metric::Checkpoints),
    ("blocks read from chunks", Metric::ChunkReads),
    ("archived events", Metric::ArchiveInserted),
];
const JSON: &str = "content-type: application/json";
const NDJSON: &str = "content-type: application/x-ndjson";
const RETRIES_MAX: u32 = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(super) fn measure(
    command: impl Fn() -> Command,
    options: &Product,
    common: &Common,
) -> Result<Outcome> {
    let (scratch, credentials) = (Scratch::new(&common.dir)?, Credentials::generate());
    let (archive, count) = (scratch.path().join("archive"), options.nodes.into());
    let settings = [
        (config::AUTH_JWT_REACH.name, "own".to_owned()),
        (config::EVENT_STORE_MAX_SIZE.name, options.memory.clone()),
        (config::ARCHIVE_ADAPTER.name, "local".to_owned()),
        (config::ARCHIVE_LAYOUT.name, "packed".to_owned()),
        (config::ARCHIVE_DIR.name, archive.display().to_string()),
    ];
    let nodes = credentials.start_nodes(command, scratch.path(), count, &settings)?;
    await_balance(&nodes, common)?;
    let sum = |metric| nodes.iter().try_fold(0.0, |sum, it| it.metric(metric).map(|it| sum + it));

    let runtime = traffic::runtime()?;
    let client = Client::new(&nodes, &credentials, options);
    let traffic = Traffic::filled(&runtime, &client, options)?;
    if !common.smoke {
        thread::sleep(METRICS_DELAY);
        until("the archive has all chats", || {
            Ok(0.0 < sum(Metric::ArchiveInserted)? && sum(Metric::ArchivePendingRows)? == 0.0)
        })?;
    }
    client.retries.set(0);
    let (before, began) = (COUNTERS.map(|(_, metric)| sum(metric)), SystemTime::now());
    let named = nodes.iter().enumerate().map(|(node, it)| (format!("n{node}"), &it.process));
    let mut outcome = traffic.measure(&named.collect::<Vec<_>>())?;
    for ((name, metric), before) in COUNTERS.into_iter().zip(before) {
        outcome.costs.push(Figure::new(name, Unit::Count, sum(metric)? - before?));
    }
    outcome.costs.push(Figure::count("archive objects written", files_since(&archive, began)));
    outcome.costs.push(Figure::count("retries", client.retries.get()));
    Ok(outcome)
}

/// Counts the files that were written since a time, and that the server has not removed yet.
fn files_since(path: &Path, time: SystemTime) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| files_since(&entry.path(), time)).sum(),
        Err(_) => path.metadata().and_then(|it| it.modified()).is_ok_and(|it| time <= it).into(),
    }
}

struct Client {
    nodes: Vec<(SocketAddr, Pool<Connection>)>,
    tls: TlsConnector,
    /// By user.
    jwts: Vec<String>,
    dice: RefCell<Dice>,
    retries: Cell<u64>,
}

struct Run {
    chat: Chat,
    number: u64,
    producer: String,
    acknowledged: usize,
    sent: usize,
    upload: Option<Connection>,
    /// The events of the open upload, for its retry.
    events: String,
}

struct Tail<'a> {
    client: &'a Client,
    chat: Chat,
    cursor: u64,
    connection: Connection,
    input: Vec<u8>,
}

impl Store for Client {
    type Run = Run;

    async fn create(&self, chat: Chat) -> Result<()> {
        let body = json!({"id": chat.to_string(), "title": TITLE}).to_string();
        match self.exchange(chat.user, "POST /v1/sessions", JSON, &body).await? {
            // An earlier attempt has created it.
            (409, _) => Ok(()),
            response => parse(response).map(drop),
        }
    }

    async fn delete(&self, chat: Chat) -> Result<()> {
        let line = format!("DELETE /v1/sessions/{chat}");
        parse(self.exchange(chat.user, &line, JSON, "").await?).map(drop)
    }

    async fn sidebar(&self, user: usize) -> Result<Vec<String>> {
        let line = format!("GET /v1/sessions?order=recent&limit={SIDEBAR_CHATS}");
        texts(&parse(self.exchange(user, &line, JSON, "").await?)?["sessions"], |it| &it["id"])
    }

    async fn messages(&self, chat: Chat, last: Option<usize>) -> Result<Vec<String>> {
        let range = last.map_or("cursor=0&limit=1000".to_owned(), |last| format!("last={last}"));
        let line = format!("GET /v1/sessions/{chat}/events?{range}&types=message,token&join=delta");
        match self.exchange(chat.user, &line, JSON, "").await? {
            (404, _) => Ok(Vec::new()),
            page => texts(&parse(page)?["events"], |event| {
                &event["payload"][if event["type"] == "token" { "delta" } else { "text" }]
            }),
        }
    }

    async fn ask(&self, chat: Chat, text: &str) -> Result<u64> {
        let (id, payload) = (self.random_id(), json!({"text": text}));
        let event =
            json!({"type": "message", "payload": payload, "producer_id": id, "producer_seq": 1});
        number(&self.post(chat, &format!("/{chat}/append"), event).await?, "seq")
    }

    async fn follow(&self, chat: Chat, cursor: u64) -> Result<impl Reader> {
        let connection = self.open_tail(chat, cursor).await?;
        Ok(Tail { client: self, chat, cursor, connection, input: Vec::new() })
    }

    async fn begin(&self, chat: Chat, _question: u64) -> Result<Run> {
        let start = json!({"idempotency_key": self.random_id(), "ttl_seconds": 30});
        let number = number(&self.post(chat, &format!("/{chat}/runs"), start).await?, "run")?;
        let (producer, events) = (self.random_id(), String::new());
        Ok(Run { chat, number, producer, acknowledged: 0, sent: 0, upload: None, events })
    }

    async fn write(&self, run: &mut Run, payload: &str) -> Result<()> {
        if run.sent - run.acknowledged == UPLOAD_TOKENS {
            self.settle(run).await?;
        }
        let (mut upload, head) = match run.upload.take() {
            Some(upload) => (upload, String::new()),
            None => {
                let headers = format!("{NDJSON}\r\ntransfer-encoding: chunked");
                let head = self.head(run.chat.user, &run.upload_line(), &headers);
                (self.connection(run.chat.user).await?, head)
            }
        };
        let event = token_event(payload);
        // After a failure, `settle` reads the server's response and retries.
        let _ = upload.send(&format!("{head}{:x}\r\n{event}\r\n", event.len())).await;
        run.events += &event;
        run.upload = Some(upload);
        run.sent += 1;
        Ok(())
    }

    async fn end(&self, mut run: Run, _text: &str) -> Result<()> {
        self.settle(&mut run).await?;
        let path = format!("/{}/runs/{}/end", run.chat, run.number);
        self.post(run.chat, &path, json!({"status": "done"})).await.map(drop)
    }

    async fn import(&self, chat: Chat, question: u64, answer: &Answer) -> Result<()> {
        let run = self.begin(chat, question).await?;
        let events: String = answer.payloads.iter().map(|it| token_event(it)).collect();
        parse(self.exchange(chat.user, &run.upload_line(), NDJSON, &events).await?)?;
        self.end(run, &answer.text).await
    }
}

impl Client {
    fn new(nodes: &[Server], credentials: &Credentials, options: &Product) -> Client {
        let mut tls = (*credentials.http2).clone();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        // Each reader stands for another browser.
        tls.resumption = Resumption::disabled();
        let scope = "session:create session:read session:append session:delete";
        let claims = |user| json!({"sub": format!("user:{user}"), "scope": scope});
        Client {
            nodes: nodes.iter().map(|node| (node.address(), Pool::new())).collect(),
            tls: Arc::new(tls).into(),
            jwts: (0..options.users.get()).map(|it| credentials.sign("acme", claims(it))).collect(),
            dice: RefCell::new(Dice::unsalted(0)),
            retries: Cell::new(0),
        }
    }

    async fn open_tail(&self, chat: Chat, cursor: u64) -> Result<Connection> {
        let line = format!("GET /v1/sessions/{chat}/tail?cursor={cursor}");
        loop {
            // In a cluster, the reader uses another node than the writer.
            let mut connection = Connection::open(self.node(chat.user + 1).0, &self.tls).await?;
            connection.send(&self.head(chat.user, &line, "accept: text/event-stream")).await?;
            match connection.head().await? {
                // An unavailable node responds with an empty stream.
                (200, head) if head.contains("\ncontent-length:") => self.await_retry().await,
                (200, _) => return Ok(connection),
                (status, _) => return Err(format!("{line}: {status}").into()),
            }
        }
    }

    /// Ends the open upload, and checks that the server has stored all its tokens.
    async fn settle(&self, run: &mut Run) -> Result<()> {
        let Some(mut upload) = run.upload.take() else { return Ok(()) };
        let _ = upload.send("0\r\n\r\n").await;
        let receipt = match upload.response().await {
            Err(_) | Ok((429 | 503, _)) => {
                self.await_retry().await;
                parse(self.exchange(run.chat.user, &run.upload_line(), NDJSON, &run.events).await?)?
            }
            Ok(response) => parse(response).inspect(|_| self.node(run.chat.user).1.put(upload))?,
        };
        let tokens = run.sent - run.acknowledged;
        if receipt["events"] != tokens {
            return Err(format!("an upload of {tokens} tokens got {receipt}").into());
        }
        run.acknowledged = run.sent;
        run.events.clear();
        Ok(())
    }

    async fn post(&self, chat: Chat, path: &str, body: Value) -> Result<Value> {
        let line = format!("POST /v1/sessions{path}");
        parse(self.exchange(chat.user, &line, JSON, &body.to_string()).await?)
    }

    /// Sends a request, and retries it while the server is busy or unavailable.
    async fn exchange(
        &self,
        user: usize,
        line: &str,
        content_type: &str,
        body: &str,
    ) -> Result<(u16, String)> {
        let headers = format!("{content_type}\r\ncontent-length: {}", body.len());
        let (request, mut retries) = (self.head(user, line, &headers) + body, 0);
        loop {
            let mut connection = self.connection(user).await?;
            connection.send(&request).await?;
            let response = connection.response().await?;
            match response.0 {
                429 | 503 if retries < RETRIES_MAX => retries += 1,
                200..300 | 404 => {
                    self.node(user).1.put(connection);
                    return Ok(response);
                }
                _ => return Ok(response),
            }
            self.await_retry().await;
        }
    }

    async fn await_retry(&self) {
        self.retries.set(self.retries.get() + 1);
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    fn head(&self, user: usize, line: &str, headers: &str) -> String {
        format!(
            "{line} HTTP/1.1\r\nhost: {HOST}\r\nauthorization: Bearer {}\r\n\
             accept-encoding: gzip, deflate\r\n{headers}\r\n\r\n",
            self.jwts[user]
        )
    }

    async fn connection(&self, user: usize) -> Result<Connection> {
        let (address, pool) = self.node(user);
        pool.take(Connection::open(*address, &self.tls)).await
    }

    fn node(&self, user: usize) -> &(SocketAddr, Pool<Connection>) {
        &self.nodes[user % self.nodes.len()]
    }

    fn random_id(&self) -> String {
        let mut dice = self.dice.borrow_mut();
        format!("{:016x}{:08x}", dice.bits(), dice.bits() >> 32)
    }
}

impl Run {
    fn upload_line(&self) -> String {
        let Run { chat, number, producer, acknowledged, .. } = self;
        let producer = format!("producer_id={producer}&producer_seq={}", acknowledged + 1);
        format!("POST /v1/sessions/{chat}/append?run={number}&{producer}")
    }
}

impl Reader for Tail<'_> {
    async fn token(&mut self) -> Result<Option<String>> {
        loop {
            while let Some(end) = memchr::memchr(b'\n', &self.input) {
                let line: Vec<u8> = self.input.drain(..=end).collect();
                let Some(event) = str::from_utf8(&line)?.strip_prefix("data: ") else { continue };
                self.cursor += 1;
                // Parsing each event would make the generator the limit.
                if let Some((_, rest)) = event.split_once(r#""type":"token","payload":"#) {
                    return Ok(rest.split_inclusive('}').next().map(str::to_owned));
                } else if event.contains(r#""type":"run.ended""#) {
                    return Ok(None);
                } else if !event.contains(r#""type":"run.started""#) {
                    return Err(format!("the tail has an unexpected event: {event}").into());
                }
            }
            if !self.connection.chunk(&mut self.input).await? {
                // A node ends its tails when it has no leader.
                self.client.await_retry().await;
                self.connection = self.client.open_tail(self.chat, self.cursor).await?;
            }
        }
    }
}

fn token_event(payload: &str) -> String {
    format!("{{\"type\":\"token\",\"payload\":{payload}}}\n")
}

fn parse((status, body): (u16, String)) -> Result<Value> {
    match status {
        200..300 => Ok(serde_json::from_str(&body)?),
        _ => Err(format!("{status} {body}").into()),
    }
}

fn number(response: &Value, name: &str) -> Result<u64> {
    Ok(response[name].as_u64().ok_or_else(|| format!("a response has no {name}: {response}"))?)
}

fn texts(list: &Value, field: impl Fn(&Value) -> &Value) -> Result<Vec<String>> {
    let text = |item| field(item).as_str().map(str::to_owned);
    let texts = list.as_array().and_then(|items| items.iter().map(text).collect());
    Ok(texts.ok_or_else(|| format!("a response has a malformed list: {list}"))?)
}

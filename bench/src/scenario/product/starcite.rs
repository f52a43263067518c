//! Chats in Starcite, with the requests that its client libraries send.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::SystemTime;

use histories::dice::Dice;
use model::config;
use model::metric::Metric;
use serde_json::{Value, json};

use crate::address::Address;
use crate::options::{Common, Product, Setup};
use crate::report::{Figure, Unit};
use crate::scenario::contender::await_balance;
use crate::scenario::model_output::Answer;
use crate::scenario::product::https::Connection;
use crate::scenario::product::pool::KEEP_ALIVE;
use crate::scenario::product::store::{
    Chat, Reader, Result, SIDEBAR_CHATS, Store, TITLE, UPLOAD_TOKENS, principal,
};
use crate::scenario::product::traffic::{self, Traffic};
use crate::scenario::product::web::{JSON, Web, number, parse, texts};
use crate::scenario::product::{Outcome, Running};
use crate::scenario::stored::METRICS_DELAY;
use crate::scenario::until;
use crate::scratch::Scratch;
use crate::server::credentials::Credentials;
use crate::server::{Binary, Server};

const COUNTERS: [(&str, Metric); 4] = [
    ("log syncs", Metric::LogBatches),
    ("flushes", Metric::Checkpoints),
    ("blocks read from chunks", Metric::ChunkReads),
    ("archived events", Metric::ArchiveInserted),
];
const NDJSON: &str = "content-type: application/x-ndjson";

pub(super) struct Nodes {
    traffic: Traffic<Client>,
    servers: Vec<Server>,
    archive: PathBuf,
    awaits_archive: bool,
    _scratch: Scratch,
}

impl Nodes {
    pub(super) fn start(
        binary: &Binary,
        setup: Setup,
        options: &Product,
        common: &Common,
    ) -> Result<Nodes> {
        let scratch = Scratch::new(&common.dir)?;
        let archive = scratch.path().join("archive");
        let credentials = (setup == Setup::Complete).then(Credentials::generate);
        let command = || binary.command();
        let count = options.nodes.into();
        let mut settings = vec![
            (config::EVENT_STORE_MAX_SIZE.name, options.memory.clone()),
            (config::IDLE_TIMEOUT_MS.name, KEEP_ALIVE.as_millis().to_string()),
        ];
        let servers = if let Some(credentials) = &credentials {
            settings.extend([
                (config::AUTH_JWT_REACH.name, "own".to_owned()),
                (config::ARCHIVE_ADAPTER.name, "local".to_owned()),
                (config::ARCHIVE_LAYOUT.name, "packed".to_owned()),
                (config::ARCHIVE_DIR.name, archive.display().to_string()),
            ]);
            credentials.start_nodes(command, scratch.path(), count, &settings)?
        } else {
            settings.push((config::ARCHIVE_ADAPTER.name, "none".to_owned()));
            Server::start_nodes_at(command, scratch.path(), count, Address::from, &settings)?
        };
        await_balance(&servers, common)?;

        let web = Web::new(servers.iter().map(Server::address), credentials.as_ref(), options);
        let client = Client { web, setup, dice: RefCell::new(Dice::unsalted(0)) };
        Ok(Nodes {
            traffic: Traffic::filled(traffic::runtime()?, client, options)?,
            servers,
            archive,
            awaits_archive: setup == Setup::Complete && !common.smoke,
            _scratch: scratch,
        })
    }

    fn sum(&self, metric: Metric) -> std::result::Result<f64, String> {
        self.servers.iter().map(|server| server.metric(metric)).sum()
    }
}

impl Running for Nodes {
    fn settle(&self) -> Result<()> {
        if self.awaits_archive {
            thread::sleep(METRICS_DELAY);
            until("the archive has all chats", || {
                let has_begun = 0.0 < self.sum(Metric::ArchiveInserted)?;
                Ok(has_begun && self.sum(Metric::ArchivePendingRows)? == 0.0)
            })?;
        }
        Ok(())
    }

    fn measure(&mut self) -> Result<Outcome> {
        self.traffic.store.web.retries.set(0);
        let before = COUNTERS.map(|(_, metric)| self.sum(metric));
        let began = SystemTime::now();

        let nodes = self.servers.iter().enumerate();
        let named: Vec<_> = nodes.map(|(node, it)| (format!("n{node}"), &it.process)).collect();
        let mut outcome = self.traffic.measure(&named)?;

        for ((name, metric), before) in COUNTERS.into_iter().zip(before) {
            outcome.costs.push(Figure::new(name, Unit::Count, self.sum(metric)? - before?));
        }
        outcome.costs.extend([
            Figure::count("archive objects written", files_since(&self.archive, began)),
            Figure::count("retries", self.traffic.store.web.retries.get()),
            self.traffic.store.web.take_opened(),
        ]);
        Ok(outcome)
    }

    fn stop(self: Box<Self>) -> Result<()> {
        drop(self.traffic);
        Ok(Server::stop_all(self.servers)?)
    }
}

/// Counts the files that were written since a time, and that the server has not removed yet.
fn files_since(path: &Path, time: SystemTime) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| files_since(&entry.path(), time)).sum(),
        Err(_) => path.metadata().and_then(|it| it.modified()).is_ok_and(|it| time <= it).into(),
    }
}

struct Client {
    web: Web,
    setup: Setup,
    dice: RefCell<Dice>,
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

impl Store for Client {
    type Run = Run;

    async fn create(&self, chat: Chat) -> Result<()> {
        let mut body = json!({"id": chat.to_string(), "title": TITLE});
        if self.setup == Setup::Bare {
            body["owner"] = json!({"type": "user", "id": chat.user.to_string()});
        }
        match self.web.exchange(chat.user, "POST /v1/sessions", JSON, &body.to_string()).await? {
            // An earlier attempt has created it.
            (409, _) => Ok(()),
            response => parse(response).map(drop),
        }
    }

    async fn delete(&self, chat: Chat) -> Result<()> {
        let line = format!("DELETE /v1/sessions/{chat}");
        parse(self.web.exchange(chat.user, &line, JSON, "").await?).map(drop)
    }

    async fn sidebar(&self, user: usize) -> Result<Vec<String>> {
        let mut line = format!("GET /v1/sessions?order=recent&limit={SIDEBAR_CHATS}");
        if self.setup == Setup::Bare {
            line += &format!("&owner_tenant=service&owner={}", principal(user));
        }
        texts(&parse(self.web.browse(user, &line).await?)?["sessions"], |it| &it["id"])
    }

    async fn messages(&self, chat: Chat, last: Option<usize>) -> Result<Vec<String>> {
        let range = last.map_or("cursor=0&limit=1000".to_owned(), |last| format!("last={last}"));
        let line = format!("GET /v1/sessions/{chat}/events?{range}&types=message,token&join=delta");
        let response = match last {
            Some(_) => self.web.browse(chat.user, &line).await?,
            // On a backend, the client libraries do not ask for gzip.
            None => self.web.exchange(chat.user, &line, JSON, "").await?,
        };
        match response {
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

    async fn follow(&self, chat: Chat, question: u64, tokens: u32) -> Result<impl Reader> {
        let line = format!("GET /v1/sessions/{chat}/runs/current/stream?since={question}");
        self.web.follow(chat.user, line, tokens).await
    }

    async fn begin(&self, chat: Chat, _question: u64) -> Result<Run> {
        // On a busy machine, a shorter lease would end a run whose tokens are only late.
        let start = json!({"idempotency_key": self.random_id(), "ttl_seconds": 3600});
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
                let head = self.web.head(run.chat.user, &run.upload_line(), &headers);
                (self.web.connection(run.chat.user).await?, head)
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
        parse(self.web.exchange(chat.user, &run.upload_line(), NDJSON, &events).await?)?;
        self.end(run, &answer.text).await
    }
}

impl Client {
    /// Ends the open upload, and checks that the server has stored all its tokens.
    async fn settle(&self, run: &mut Run) -> Result<()> {
        let Some(mut upload) = run.upload.take() else { return Ok(()) };
        let _ = upload.send("0\r\n\r\n").await;
        let receipt = match upload.response().await {
            Err(_) | Ok((408 | 429 | 503, _)) => {
                self.web.await_retry().await;
                parse(
                    self.web
                        .exchange(run.chat.user, &run.upload_line(), NDJSON, &run.events)
                        .await?,
                )?
            }
            Ok(response) => parse(response).inspect(|_| self.web.keep(run.chat.user, upload))?,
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
        parse(self.web.exchange(chat.user, &line, JSON, &body.to_string()).await?)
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

fn token_event(payload: &str) -> String {
    format!("{{\"type\":\"token\",\"payload\":{payload}}}\n")
}

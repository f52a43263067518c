//! Chats as users would store them without Starcite: a row of PostgreSQL for each finished
//! message, and a stream of Valkey for each live answer.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_postgres::types::ToSql;
use tokio_postgres::{NoTls, Row, Statement};

use crate::options::{Common, Product, Setup};
use crate::process::{Process, version};
use crate::redis::{self, command};
use crate::report::Figure;
use crate::scenario::model_output::Answer;
use crate::scenario::product::application::{self, NodeJs};
use crate::scenario::product::pool::Pool;
use crate::scenario::product::store::{
    Chat, Reader, Result, SIDEBAR_CHATS, Store, TITLE, UPLOAD_TOKENS, principal,
};
use crate::scenario::product::traffic::{self, Traffic};
use crate::scenario::product::{Outcome, Running, postgres};
use crate::scratch::Scratch;

pub(crate) const NAME: &str = "PostgreSQL + Valkey";
/// The connections to PostgreSQL.
const CONNECTIONS: usize = 16;

const SCHEMA: &str = "
    create table chats (id text primary key, owner text not null, title text not null,
        length bigint not null default 0, stream text, updated_at timestamptz default now());
    create index on chats (owner, updated_at desc);
    create table messages (chat text references chats on delete cascade, seq bigint,
        role text not null, body text not null, created_at timestamptz default now(),
        primary key (chat, seq))";
const CREATE: &str = "insert into chats (id, owner, title) values ($1, $2, $3)";
const DELETE: &str = "delete from chats where id = $1";
const SIDEBAR: &str = "select * from chats where owner = $1 order by updated_at desc limit $2";
const MESSAGES: &str = "select * from messages where chat = $1 order by seq desc limit $2";
/// Lets a reader find the live answer.
const BEGIN: &str = "update chats set stream = $2 where id = $1";
const STREAM: &str = "select stream from chats where id = $1";
const APPEND: &str = "
    with chat as (update chats set length = length + 1, stream = null, updated_at = now()
        where id = $1 returning id, length)
    insert into messages (chat, seq, role, body) select id, length, $2, $3 from chat returning seq";

#[derive(Debug, Clone)]
pub(crate) struct Programs {
    postgres: PathBuf,
    valkey: PathBuf,
    /// Of PostgreSQL and of Valkey, with their names.
    pub(super) versions: [String; 2],
    /// Only the complete set-up needs it.
    pub(super) node: std::result::Result<NodeJs, String>,
}

impl Programs {
    /// # Errors
    /// If one is not installed.
    pub(crate) fn find(path: &OsStr) -> std::result::Result<Programs, String> {
        let valkey = postgres::find(redis::VALKEY, path)?;
        let postgres = postgres::find("postgres", path)?;
        let named = |name: &str, program: &Path| {
            let number = |text: String| text.split(' ').nth(2).unwrap_or("").replace("v=", "");
            version(program).map(|text| format!("{name} {}", number(text)))
        };
        let versions = [named("PostgreSQL", &postgres)?, named("Valkey", &valkey)?];
        Ok(Programs { postgres, valkey, versions, node: NodeJs::find(path) })
    }
}

/// Starts the servers, and fills them with chats.
pub(super) fn start(
    programs: &Programs,
    setup: Setup,
    options: &Product,
    common: &Common,
) -> Result<Box<dyn Running>> {
    let scratch = || Scratch::new(&common.dir);
    let dirs = [scratch()?, scratch()?, scratch()?];
    let [tables, streams, sources] = dirs.each_ref().map(Scratch::path);
    let (postgres, login) = postgres::start(&programs.postgres, tables)?;
    let address = services::free_address();
    let valkey = redis::start(&programs.valkey.to_string_lossy(), address, streams)?;
    let mut others = vec![("Valkey", valkey)];

    let runtime = traffic::runtime()?;
    let workers = runtime.block_on(Client::connect(&login, address))?;
    if setup == Setup::Bare {
        let traffic = Traffic::filled(runtime, workers, options)?;
        traffic.runtime.block_on(traffic.store.vacuum())?;
        return Ok(Box::new(Servers { traffic, others, postgres, _dirs: dirs }));
    }

    let (server, browsers) = programs.node.clone()?.start(sources, &login, address, options)?;
    others.push(("application server", server));
    let traffic = Traffic::filled(runtime, application::Client { browsers, workers }, options)?;
    traffic.runtime.block_on(traffic.store.workers.vacuum())?;
    Ok(Box::new(Servers { traffic, others, postgres, _dirs: dirs }))
}

struct Servers<S> {
    traffic: Traffic<S>,
    others: Vec<(&'static str, Process)>,
    postgres: Process,
    _dirs: [Scratch; 3],
}

impl<S: Store> Running for Servers<S> {
    fn measure(&mut self) -> Result<Outcome> {
        let mut servers = vec![("PostgreSQL".to_owned(), &self.postgres)];
        servers.extend(self.others.iter().map(|(name, process)| ((*name).to_owned(), process)));

        let before = postgres::checkpoints(&self.postgres)?;
        let mut outcome = self.traffic.measure(&servers)?;
        let checkpoints = postgres::checkpoints(&self.postgres)? - before;
        outcome.costs.push(Figure::count("checkpoints", checkpoints));
        Ok(outcome)
    }

    fn stop(self: Box<Self>) -> Result<()> {
        // PostgreSQL stops only after its connections have closed.
        drop(self.traffic);
        drop(self.others);
        Ok(self.postgres.stop()?)
    }
}

struct Client {
    /// Each query in progress holds a reference.
    databases: Vec<Rc<Database>>,
    valkey: SocketAddr,
    idle: Pool<Valkey>,
}

struct Database {
    client: tokio_postgres::Client,
    prepared: Vec<(&'static str, Statement)>,
}

struct Valkey {
    socket: BufReader<TcpStream>,
    /// The number of responses that have not been read.
    pending: usize,
}

struct Run {
    chat: Chat,
    key: String,
    valkey: Valkey,
}

struct StreamReader<'a> {
    key: String,
    cursor: String,
    /// It returns to `idle` at the answer's end.
    valkey: Option<Valkey>,
    idle: &'a Pool<Valkey>,
    /// The id, the field and the value of each received entry.
    strings: VecDeque<String>,
}

impl Store for Client {
    type Run = Run;

    async fn create(&self, chat: Chat) -> Result<()> {
        self.query(CREATE, &[&chat.to_string(), &principal(chat.user), &TITLE]).await.map(drop)
    }

    async fn delete(&self, chat: Chat) -> Result<()> {
        self.query(DELETE, &[&chat.to_string()]).await.map(drop)
    }

    async fn sidebar(&self, user: usize) -> Result<Vec<String>> {
        let rows = self.query(SIDEBAR, &[&principal(user), &(SIDEBAR_CHATS as i64)]).await?;
        Ok(rows.iter().map(|row| row.get("id")).collect())
    }

    async fn messages(&self, chat: Chat, last: Option<usize>) -> Result<Vec<String>> {
        let rows = self.query(MESSAGES, &[&chat.to_string(), &last.map(|it| it as i64)]).await?;
        Ok(rows.iter().rev().map(|row| row.get("body")).collect())
    }

    async fn ask(&self, chat: Chat, text: &str) -> Result<u64> {
        self.append(chat, "user", text).await
    }

    async fn follow(&self, chat: Chat, _question: u64, _tokens: u32) -> Result<impl Reader> {
        let rows = self.query(STREAM, &[&chat.to_string()]).await?;
        let key: String = rows.first().ok_or("the chat does not exist")?.try_get("stream")?;
        let mut valkey = self.idle.take(Valkey::open(self.valkey)).await?;
        // `XREAD BLOCK` has no response before the first token, so this stands for its round trip.
        valkey.send(&[&["XLEN", &key]]).await?;
        valkey.receive().await?;
        Ok(StreamReader {
            key,
            cursor: "0".to_owned(),
            valkey: Some(valkey),
            idle: &self.idle,
            strings: VecDeque::new(),
        })
    }

    async fn begin(&self, chat: Chat, question: u64) -> Result<Run> {
        let key = format!("{chat}:{question}");
        self.query(BEGIN, &[&chat.to_string(), &key]).await?;
        Ok(Run { chat, key, valkey: self.idle.take(Valkey::open(self.valkey)).await? })
    }

    async fn write(&self, run: &mut Run, payload: &str) -> Result<()> {
        if run.valkey.pending == UPLOAD_TOKENS {
            run.valkey.receive().await?;
        }
        run.valkey.send(&[&["XADD", &run.key, "*", "token", payload]]).await
    }

    async fn end(&self, Run { chat, key, mut valkey }: Run, text: &str) -> Result<()> {
        self.append(chat, "assistant", text).await?;
        valkey.send(&[&["XADD", &key, "*", "end", "done"], &["EXPIRE", &key, "60"]]).await?;
        valkey.receive().await?;
        self.idle.put(valkey);
        Ok(())
    }

    async fn import(&self, chat: Chat, _question: u64, answer: &Answer) -> Result<()> {
        self.append(chat, "assistant", &answer.text).await.map(drop)
    }
}

impl Client {
    async fn connect(login: &str, valkey: SocketAddr) -> Result<Client> {
        let mut databases = Vec::new();
        for _ in 0..CONNECTIONS {
            let (client, connection) = tokio_postgres::connect(login, NoTls).await?;
            // The connection's queries report its failure.
            tokio::spawn(connection);
            if databases.is_empty() {
                client.batch_execute(SCHEMA).await?;
            }
            let mut prepared = Vec::new();
            for text in [CREATE, DELETE, SIDEBAR, MESSAGES, BEGIN, STREAM, APPEND] {
                prepared.push((text, client.prepare(text).await?));
            }
            databases.push(Rc::new(Database { client, prepared }));
        }
        Ok(Client { databases, valkey, idle: Pool::new() })
    }

    /// Does the background work that the fill has caused.
    async fn vacuum(&self) -> Result<()> {
        for statement in ["vacuum analyze chats, messages", "checkpoint"] {
            self.databases[0].client.batch_execute(statement).await?;
        }
        Ok(())
    }

    async fn append(&self, chat: Chat, role: &str, text: &str) -> Result<u64> {
        let rows = self.query(APPEND, &[&chat.to_string(), &role, &text]).await?;
        Ok(rows.first().ok_or("the chat does not exist")?.get::<_, i64>("seq").try_into()?)
    }

    /// Runs a prepared statement on the least busy connection.
    async fn query(&self, text: &str, values: &[&(dyn ToSql + Sync)]) -> Result<Vec<Row>> {
        let database = self.databases.iter().min_by_key(|it| Rc::strong_count(it));
        let database = Rc::clone(database.expect("there are connections"));
        let statement = database.prepared.iter().find(|it| it.0 == text).expect("it is prepared");
        Ok(database.client.query(&statement.1, values).await?)
    }
}

impl Reader for StreamReader<'_> {
    async fn token(&mut self) -> Result<Option<String>> {
        let Some(valkey) = &mut self.valkey else { return Ok(None) };
        if self.strings.is_empty() {
            let read = ["XREAD", "BLOCK", "0", "STREAMS", &self.key, &self.cursor];
            valkey.send(&[&read]).await?;
            // The response begins with the key.
            self.strings.extend(valkey.receive().await?.into_iter().skip(1));
        }
        let mut next = || self.strings.pop_front().ok_or("an entry of Valkey is incomplete");
        self.cursor = next()?;
        let (field, value) = (next()?, next()?);
        if let Some(valkey) = self.valkey.take_if(|_| field == "end") {
            self.idle.put(valkey);
        }
        Ok((field == "token").then_some(value))
    }
}

impl Valkey {
    async fn open(address: SocketAddr) -> Result<Valkey> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Valkey { socket: BufReader::new(socket), pending: 0 })
    }

    async fn send(&mut self, commands: &[&[&str]]) -> Result<()> {
        self.pending += commands.len();
        let text: String = commands.iter().map(|words| command(words)).collect();
        Ok(self.socket.write_all(text.as_bytes()).await?)
    }

    /// Reads all pending responses, and returns their strings. No string has a line break.
    async fn receive(&mut self) -> Result<Vec<String>> {
        let (mut lines, mut strings) = ((&mut self.socket).lines(), Vec::new());
        while 0 < self.pending {
            self.pending -= 1;
            let line = lines.next_line().await?.ok_or("Valkey closed the connection")?;
            match line.split_at_checked(1) {
                Some(("*", count)) => self.pending += count.parse::<usize>()?,
                Some(("$", _)) => strings.extend(lines.next_line().await?),
                Some((":", _)) => {}
                _ => return Err(format!("Valkey responded with {line}").into()),
            }
        }
        Ok(strings)
    }
}

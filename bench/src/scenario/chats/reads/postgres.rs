//! The chats in PostgreSQL, with a row for each message.

use std::ffi::OsStr;
use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{Client, NoTls, Row, Statement};

use crate::options::Common;
use crate::process::Process;
use crate::scenario::chats::reads::chat::{Chat, Read, SHOWN};
use crate::scenario::chats::reads::{CONNECTIONS, repeat};
use crate::scenario::product::postgres;
use crate::scenario::product::store::Result;
use crate::scratch::Scratch;

const SCHEMA: &str = "
    create table chats (id text primary key, user_id text not null, title text, metadata json,
        created_at timestamptz default now(), updated_at timestamptz default now());
    create index on chats (user_id, updated_at desc);
    create table messages (chat_id text references chats, position int, id text, role text,
        parts json, usage json, created_at timestamptz default now(),
        primary key (chat_id, position))";
/// The tables are small, so the planner would otherwise ignore their indexes.
const SETTINGS: &str = "set enable_sort = off; set random_page_cost = 1.1";
const CREATE: &str = "insert into chats values ($1, $2, $3::json->>'title', $3->'metadata')";
const APPEND: &str = "
    insert into messages select $1, (it->>'position')::int, it#>>'{message,id}',
        it#>>'{message,role}', it#>'{message,parts}', it->'usage'
    from json_array_elements($2) as it";
const HISTORY: &str = "
    select position, id, role, parts, usage, created_at from messages
    where chat_id = (select id from chats where user_id = $1 and id = $2) order by position desc";
const RECENT: &str = "from chats where user_id = $1 order by updated_at desc";
const LAST_MESSAGE: &str =
    "select parts from messages where chat_id = chats.id order by position desc limit 1";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    Rows,
    /// One list, as Starcite returns it.
    Json,
}

pub(super) struct Postgres {
    clients: Vec<Client>,
    runtime: Runtime,
    process: Process,
    _scratch: Scratch,
}

impl Postgres {
    pub(super) fn filled(common: &Common, path: &OsStr, chats: &[Chat]) -> Result<Postgres> {
        let scratch = Scratch::new(&common.dir)?;
        let (process, login) = postgres::start(&postgres::find("postgres", path)?, scratch.path())?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let clients = runtime.block_on(try_join_all((0..CONNECTIONS).map(|_| connect(&login))))?;
        runtime.block_on(fill(&clients[0], chats))?;
        Ok(Postgres { clients, runtime, process, _scratch: scratch })
    }

    /// Checks a read of each chat, and returns the microseconds of CPU for one read.
    pub(super) fn measure(
        &self,
        read: Read,
        chats: &[Chat],
        output: Output,
        time: Duration,
    ) -> Result<f64> {
        let text = match read {
            Read::Opening => format!("{HISTORY} limit {SHOWN}"),
            Read::History => HISTORY.to_owned(),
            Read::Sidebar => format!("select * {RECENT} limit {SHOWN}"),
            Read::Previews => format!("select *, ({LAST_MESSAGE}) {RECENT} limit {SHOWN}"),
        };
        let text = match output {
            Output::Rows => text,
            Output::Json => format!("select json_agg(found) from ({text}) as found"),
        };
        let statements = try_join_all(self.clients.iter().map(|client| client.prepare(&text)));
        let statements = self.runtime.block_on(statements)?;

        for chat in chats {
            let rows = self.runtime.block_on(query(&self.clients[0], &statements[0], *chat))?;
            let show = |row: &Row| {
                if output == Output::Json {
                    return row.get::<_, Value>(0).to_string();
                }
                let parts: Value = row.try_get("parts").unwrap_or_default();
                format!("{} {parts}\n", row.get::<_, &str>("id"))
            };
            chat.check(read, &rows.iter().map(show).collect::<String>())?;
        }

        let mut chats = chats.iter().cycle();
        let cpu = || self.process.cpu_with_children();
        repeat(time, cpu, || {
            let all = self.clients.iter().zip(&statements).zip(&mut chats);
            let all = all.map(|((client, statement), chat)| query(client, statement, *chat));
            self.runtime.block_on(try_join_all(all)).map(drop)
        })
    }

    pub(super) fn stop(self) -> Result<()> {
        // PostgreSQL stops only after its connections have closed.
        drop(self.runtime);
        Ok(self.process.stop()?)
    }
}

async fn connect(login: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(login, NoTls).await?;
    // The connection's queries report its failure.
    tokio::spawn(connection);
    client.batch_execute(SETTINGS).await?;
    Ok(client)
}

async fn fill(client: &Client, chats: &[Chat]) -> Result<()> {
    client.batch_execute(SCHEMA).await?;
    for chat in chats {
        let messages: Value = (0..2 * chat.turns).map(|position| chat.message(position)).collect();
        client.execute(CREATE, &[&chat.id(), &chat.owner(), &chat.session()]).await?;
        client.execute(APPEND, &[&chat.id(), &messages]).await?;
    }
    Ok(client.batch_execute("vacuum analyze chats, messages").await?)
}

async fn query(client: &Client, statement: &Statement, chat: Chat) -> Result<Vec<Row>> {
    Ok(match statement.params() {
        [_] => client.query(statement, &[&chat.owner()]).await?,
        _ => client.query(statement, &[&chat.owner(), &chat.id()]).await?,
    })
}

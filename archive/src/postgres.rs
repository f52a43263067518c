//! An archive in PostgreSQL tables, including those of other versions: events by session and seq,
//! readable with SQL. The typed columns reorder members and truncate times, so another column holds
//! the exact text of each event.
//!
//! All statements are unnamed, because a pooler may run each of them on another connection.

pub(crate) mod columns;
mod pool;
mod schema;
mod target;
mod tls;

use std::cell::{Cell, RefCell};

use columns::{Columns, Parameter, key, plain, typed_json};
use futures_util::{StreamExt, pin_mut};
use model::api::SessionRow;
use model::config::PostgresSettings;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Seq, SessionId};
use model::life::Life;
use model::limits::ARCHIVE_OBJECT_BYTES_MAX;
use objects::context::ContextDocument;
use objects::event::{self, Line};
use objects::session::SessionDocument;
use objects::store::{Identity, Sessions, Store, Stored, Trouble};
use pool::Pool;
use target::Target;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Row};

/// Sessions in one page of a list.
const PAGE_ROWS: i64 = 1_000;
/// Attempts of a write that conflicts with other writers.
const TRIES: usize = 4;

const INSERT: &str = "
    insert into events (session_id, seq, type, payload, actor, producer_id, producer_seq, tenant_id,
        source, metadata, refs, idempotency_key, inserted_at, event_json)
    select $1::text, seq, type, payload::jsonb, actor, producer_id, producer_seq, tenant_id, source,
        metadata::jsonb, refs::jsonb, idempotency_key,
        date_trunc('second', inserted_at::timestamp), event_json
    from unnest($2::int8[], $3::text[], $4::text[], $5::text[], $6::text[], $7::int8[], $8::text[],
        $9::text[], $10::text[], $11::text[], $12::text[], $13::text[], $14::text[])
        as new (seq, type, payload, actor, producer_id, producer_seq, tenant_id, source, metadata,
            refs, idempotency_key, inserted_at, event_json)
    on conflict (session_id, seq) do nothing returning seq";

/// Rows of other versions have no exact text.
const SELECT: &str = "
    select seq, coalesce(event_json, to_json(e)::text) from events e
    where session_id = $1::text and seq between $2::int8 and $3::int8 order by seq limit $4::int8";

const SELECT_SESSION: &str =
    "select coalesce(session_json, to_json(s)::text) from sessions s where id = $1::text";

/// The same for tables that only other versions have written.
const SELECT_EARLIER_SESSION: &str = "select to_json(s)::text from sessions s where id = $1::text";

const UPSERT_SESSION: &str = "
    insert into sessions as s (id, title, tenant_id, metadata, creator_id, creator_type, created_at,
        updated_at, version, archived, session_json)
    values ($1::text, $2::text, $3::text, $4::text::jsonb, $5::text, $6::text,
        date_trunc('second', $7::text::timestamp), $8::text::timestamptz, $9::int8, $10::bool, $11::text)
    on conflict (id) do update set title = excluded.title, tenant_id = excluded.tenant_id,
        metadata = excluded.metadata,
        updated_at = excluded.updated_at, version = excluded.version, archived = excluded.archived,
        session_json = excluded.session_json
    where s.updated_at is null or s.updated_at <= excluded.updated_at";

const DELETE_EVENTS: &str = "delete from events where session_id = $1::text";
const DELETE_SESSION: &str = "delete from sessions where id = $1::text";

const SELECT_CONTEXT: &str = "select context_json from sessions where id = $1::text";

/// Updates the document if it still has the content that was read.
const UPDATE_CONTEXT: &str = "
    update sessions set context_json = $2::text
    where id = $1::text and context_json is not distinct from $3::text";

/// An archive in a database.
#[derive(Debug)]
pub(crate) struct Postgres {
    pool: Pool,
    migrate: bool,
    write_rows: usize,
    read_rows: u32,
    /// Whether the log already says that there is no column for the state of contexts.
    lacks_contexts: Cell<bool>,
    /// Advice to the operator about the tables.
    advice: RefCell<Option<String>>,
}

impl Postgres {
    /// # Errors
    /// If a TLS file cannot be used.
    pub(crate) fn new(settings: &PostgresSettings) -> Result<Postgres, String> {
        let target = Target::new(settings)?;
        Ok(Postgres {
            pool: Pool::new(target, settings.pool_size as usize),
            migrate: settings.migrate,
            write_rows: settings.write_batch_rows as usize,
            read_rows: settings.read_batch_rows,
            lacks_contexts: Cell::new(false),
            advice: RefCell::default(),
        })
    }

    /// Advice to the operator about the tables, from the first check.
    pub(crate) fn advice(&self) -> Option<String> {
        self.advice.borrow().clone()
    }

    /// Inserts missing events and compares existing ones; returns the number of new rows.
    async fn insert(&self, session: &str, lines: &[Line]) -> Result<usize, Trouble> {
        let columns = Columns::of(lines)?;
        let mut parameters: Vec<Parameter<'_>> = vec![(&session, Type::TEXT)];
        parameters.extend(columns.all());
        let inserted =
            self.pool.run(async |client| client.query_typed(INSERT, &parameters).await).await?;
        if inserted.len() == lines.len() {
            return Ok(lines.len());
        }
        let mut inserted: Vec<i64> = inserted.iter().map(|row| row.get(0)).collect();
        inserted.sort_unstable();
        let is_old = |line: &&Line| inserted.binary_search(&column(line.seq)).is_err();
        let mut old = lines.iter().filter(is_old).peekable();
        while let Some(first) = old.peek().map(|line| line.seq) {
            let there = self.select(session, first, lines[lines.len() - 1].seq).await?;
            let Some(end) = there.last().map(|line| line.seq) else {
                return Err(Trouble::Vanished(format!("event {first}")));
            };
            while let Some(line) = old.next_if(|line| line.seq <= end) {
                let found = there.binary_search_by_key(&line.seq, |there| there.seq);
                if !found.is_ok_and(|place| event::is_same(&there[place].json, &line.json)) {
                    return Err(Trouble::Conflict(line.seq));
                }
            }
        }
        Ok(inserted.len())
    }

    async fn select_session(
        &self,
        select: &str,
        id: &str,
    ) -> Result<Option<SessionDocument>, Trouble> {
        let json: Option<String> = self.select_of(select, id).await?.map(|row| row.get(0));
        let damaged = |why| Trouble::Broken(format!("session {id} is damaged: {why}"));
        json.map(|json| SessionDocument::parse(json.as_bytes()).map_err(damaged)).transpose()
    }

    /// The state of a context without its messages, as text.
    async fn select_context(&self, id: &str) -> Result<Option<String>, Trouble> {
        Ok(self.select_of(SELECT_CONTEXT, id).await?.and_then(|row| row.get(0)))
    }

    /// The row of one session, if there is one.
    async fn select_of(&self, select: &str, id: &str) -> Result<Option<Row>, Trouble> {
        let parameters: [Parameter<'_>; 1] = [(&id, Type::TEXT)];
        self.pool.run(async |client| client.query_typed_opt(select, &parameters).await).await
    }

    /// Events in order, limited by memory; at least one if there is any.
    async fn select(&self, session: &str, first: Seq, last: Seq) -> Result<Vec<Line>, Trouble> {
        let rows = i64::from(self.read_rows);
        let (first, last) = (column(first), column(last));
        let found: Vec<(i64, String)> = self
            .pool
            .run(async |client| {
                let parameters: [Parameter<'_>; 4] = [
                    (&session, Type::TEXT),
                    (&first, Type::INT8),
                    (&last, Type::INT8),
                    (&rows, Type::INT8),
                ];
                let stream = client.query_typed_raw(SELECT, parameters).await?;
                pin_mut!(stream);
                let (mut found, mut bytes) = (Vec::new(), 0);
                while let Some(row) = stream.next().await {
                    let row: Row = row?;
                    let json: String = row.get(1);
                    bytes += json.len();
                    found.push((row.get(0), json));
                    if ARCHIVE_OBJECT_BYTES_MAX < bytes {
                        break;
                    }
                }
                Ok(found)
            })
            .await?;
        let line = |(seq, json): (i64, String)| {
            let damaged =
                |why| Trouble::Broken(format!("event {seq} of {session} is damaged: {why}"));
            Line::stored(json.into()).map_err(damaged)
        };
        found.into_iter().map(line).collect()
    }
}

fn parse_context(id: &str, json: &str) -> Result<ContextDocument, Trouble> {
    ContextDocument::parse(json.as_bytes())
        .map_err(|why| Trouble::Broken(format!("context {id} is damaged: {why}")))
}

/// A seq as a column value. No session reaches the limit.
fn column(seq: Seq) -> i64 {
    i64::try_from(seq.0).unwrap_or(i64::MAX)
}

impl Store for Postgres {
    async fn identify(&self, known: Option<Identity>) -> Result<Identity, Trouble> {
        let id = match schema::id(&self.pool).await {
            Ok(Some(id)) => id,
            Ok(None) | Err(Trouble::Lasting(_) | Trouble::Vanished(_)) if self.migrate => {
                schema::make(&self.pool).await?
            }
            Ok(None) => {
                let text = "the database has no tables for the archive, and MIGRATE_ON_BOOT is off";
                return Err(Trouble::Lasting(text.to_owned()));
            }
            Err(trouble) => return Err(trouble),
        };
        let identity = Identity { id, conditional: true };
        if known != Some(identity) {
            if self.migrate {
                schema::make(&self.pool).await?;
            }
            self.advice.replace(schema::advice(&self.pool).await?);
        }
        Ok(identity)
    }

    async fn write(
        &self,
        row: &SessionRow,
        number: u64,
        lines: &[Line],
    ) -> Result<Stored, Trouble> {
        self.write_session(row, number).await?;
        let (session, mut inserted) = (key(&row.id), 0);
        let mut rest = lines;
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |line: &&Line| {
                bytes += line.json.len();
                bytes <= ARCHIVE_OBJECT_BYTES_MAX
            };
            let rows = rest.iter().take(self.write_rows).take_while(fits).count().max(1);
            inserted += self.insert(&session, &rest[..rows]).await?;
            rest = &rest[rows..];
        }
        Ok(Stored { last: lines[lines.len() - 1].seq, inserted })
    }

    async fn write_session(&self, row: &SessionRow, _: u64) -> Result<(), Trouble> {
        let (id, document) = (key(&row.id), SessionDocument::of(row));
        if let Some(there) = self.select_session(SELECT_SESSION, &id).await? {
            if !there.is_same_session(&document) {
                return Err(Trouble::Conflict(Seq(0)));
            }
            if document.is_older_than(&there) || there.as_is() == document.as_is() {
                return Ok(());
            }
        }
        let title = row.title.as_deref().map(plain);
        let creator =
            [&row.creator.tenant_id, &row.creator.id, &row.creator.kind].map(|part| plain(part));
        let (metadata, json) = (typed_json(&row.metadata), document.as_is());
        let (created_at, updated_at) = (row.created_at.to_string(), row.updated_at.to_string());
        let version = i64::try_from(row.version).unwrap_or(i64::MAX);
        let [tenant, creator, kind] = &creator;
        let parameters: [Parameter<'_>; 11] = [
            (&id, Type::TEXT),
            (&title, Type::TEXT),
            (tenant, Type::TEXT),
            (&metadata, Type::TEXT),
            (creator, Type::TEXT),
            (kind, Type::TEXT),
            (&created_at, Type::TEXT),
            (&updated_at, Type::TEXT),
            (&version, Type::INT8),
            (&row.hidden, Type::BOOL),
            (&json, Type::TEXT),
        ];
        let write = async |client: &Client| client.execute_typed(UPSERT_SESSION, &parameters).await;
        self.pool.run(write).await?;
        Ok(())
    }

    async fn write_context(
        &self,
        row: &SessionRow,
        number: u64,
        state: &ContextState,
    ) -> Result<(), Trouble> {
        if !self.migrate && !schema::has_contexts(&self.pool).await? {
            if !self.lacks_contexts.replace(true) {
                tracing::warn!(
                    "settings of contexts are not archived: MIGRATE_ON_BOOT is off, and table sessions lacks the \
                     column context_json (text)"
                );
            }
            return self.write_session(row, number).await;
        }
        let document = ContextDocument::new(row, state).map_err(Trouble::Broken)?;
        let id = key(&row.id);
        let mut has_session = false;
        for _ in 0..TRIES {
            let there = self.select_context(&id).await?;
            if let Some(there) = &there
                && !document.replaces(&parse_context(&id, there)?)?
            {
                return Ok(());
            }
            if !has_session {
                self.write_session(row, number).await?;
                has_session = true;
            }
            let json = document.json();
            let parameters: [Parameter<'_>; 3] =
                [(&id, Type::TEXT), (&json, Type::TEXT), (&there, Type::TEXT)];
            let write =
                async |client: &Client| client.execute_typed(UPDATE_CONTEXT, &parameters).await;
            if self.pool.run(write).await? == 1 {
                return Ok(());
            }
        }
        Err(Trouble::Passing(format!("{TRIES} writes of context {id} lost races against others")))
    }

    async fn context(&self, session: &SessionId) -> Result<Option<ContextDocument>, Trouble> {
        if !schema::has_contexts(&self.pool).await? {
            return Ok(None);
        }
        let id = key(session);
        let there = self.select_context(&id).await?;
        there.map(|there| parse_context(&id, &there)).transpose()
    }

    async fn read(&self, life: &Life, first: Seq, last: Seq) -> Result<Vec<Line>, Trouble> {
        let id = key(&life.session);
        let lines = self.select(&id, first, last).await?;
        // The session's row is written before its events and deleted after them. So if it is still
        // there after the read, no later life has written these lines.
        match self.select_session(SELECT_SESSION, &id).await? {
            Some(document) if document.is_of(life) => Ok(lines),
            Some(_) => Err(Trouble::Conflict(Seq(0))),
            None => Ok(Vec::new()),
        }
    }

    async fn session(&self, session: &SessionId) -> Result<Option<SessionDocument>, Trouble> {
        if !schema::has(&self.pool, "sessions").await? {
            return Ok(None);
        }
        let has_exact = schema::id(&self.pool).await?.is_some();
        let select = if has_exact { SELECT_SESSION } else { SELECT_EARLIER_SESSION };
        self.select_session(select, &key(session)).await
    }

    async fn browse(
        &self,
        session: &SessionId,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        self.select(&key(session), first, last).await
    }

    async fn erase(&self, life: &NumberedLife) -> Result<(), Trouble> {
        let id = key(life.session());
        if self
            .select_session(SELECT_SESSION, &id)
            .await?
            .is_some_and(|there| !there.is_of(&life.life))
        {
            return Ok(());
        }
        // The session goes last: a repetition recognizes it by its row.
        for delete in [DELETE_EVENTS, DELETE_SESSION] {
            let parameters: [Parameter<'_>; 1] = [(&id, Type::TEXT)];
            let run = async |client: &Client| client.execute_typed(delete, &parameters).await;
            self.pool.run(run).await?;
        }
        Ok(())
    }

    async fn id(&self) -> Result<Option<ArchiveId>, Trouble> {
        schema::id(&self.pool).await
    }

    async fn sessions(&self, after: Option<&str>) -> Result<Sessions, Trouble> {
        let mut page = Sessions::default();
        if !schema::has(&self.pool, "sessions").await? {
            return Ok(page);
        }
        let exact = if schema::id(&self.pool).await?.is_some() { "session_json" } else { "null" };
        let select = format!(
            "select id, coalesce({exact}, to_json(s)::text) from sessions s
             where $1::text is null or $1::text < id order by id limit $2::int8"
        );
        let parameters: [Parameter<'_>; 2] = [(&after, Type::TEXT), (&PAGE_ROWS, Type::INT8)];
        let rows = self.pool.run(async |client| client.query_typed(&select, &parameters).await);
        for row in rows.await? {
            let (id, json): (String, String) = (row.get(0), row.get(1));
            match SessionDocument::parse(json.as_bytes()).and_then(|found| found.row(Seq(0))) {
                Ok(row) => page.rows.push(row),
                Err(error) => page.damaged.push(format!("session {id:?} is damaged: {error}")),
            }
            page.next = Some(id);
        }
        if i64::try_from(page.rows.len() + page.damaged.len()).is_ok_and(|rows| rows < PAGE_ROWS) {
            page.next = None;
        }
        Ok(page)
    }

    async fn bounds(&self, session: &SessionId) -> Result<Option<(Seq, Seq)>, Trouble> {
        if !schema::has(&self.pool, "events").await? {
            return Ok(None);
        }
        let select = "select min(seq), max(seq) from events where session_id = $1::text";
        let row = self.select_of(select, &key(session)).await?;
        let seq = |place| -> Option<Seq> {
            Some(Seq(u64::try_from(row.as_ref()?.get::<_, Option<i64>>(place)?).ok()?))
        };
        Ok(seq(0).zip(seq(1)))
    }
}

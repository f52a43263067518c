//! Creates and updates the tables, one node at a time. Tables of other versions keep their columns
//! and rows, and those of other programs stay as they are.
//!
//! `alter table` waits for all readers of the table, including `pg_dump`, and later statements on
//! the table wait behind it. So the code first checks the catalogue, and only adds what is missing.

use model::ids::ArchiveId;
use objects::store::evidence::Counter;
use objects::store::{ArchiveError, ArchiveResult};
use tokio_postgres::types::Type;

use super::catalog::{Catalog, DatabaseFault};
use super::columns::Parameter;
use super::pool::Pool;
use crate::retry::random;

/// A table, and the columns that tables of earlier versions may lack.
struct Table {
    name: &'static str,
    create: &'static str,
    later: &'static [(&'static str, &'static str)],
}

const TABLES: [Table; 6] = [
    Table {
        name: "events",
        create: "create table if not exists events (
            session_id text not null, seq bigint not null, type text not null, payload jsonb not null,
            actor text not null, producer_id text, producer_seq bigint, tenant_id text, source text,
            metadata jsonb not null default '{}', refs jsonb not null default '{}', idempotency_key text,
            inserted_at timestamp not null, event_json text, checksum bigint,
            primary key (session_id, seq))",
        later: &[
            ("producer_id", "text"),
            ("producer_seq", "bigint"),
            ("tenant_id", "text"),
            ("event_json", "text"),
            ("checksum", "bigint"),
        ],
    },
    Table {
        name: "sessions",
        create: "create table if not exists sessions (
            id text primary key, title text, tenant_id text, metadata jsonb not null default '{}',
            creator_id text, creator_type text, created_at timestamp not null, updated_at timestamptz,
            version bigint, archived boolean, session_json text, context_json text,
            record_json text, erasing boolean)",
        later: &[
            ("tenant_id", "text"),
            ("creator_id", "text"),
            ("creator_type", "text"),
            ("updated_at", "timestamptz"),
            ("version", "bigint"),
            ("archived", "boolean"),
            ("session_json", "text"),
            ("context_json", "text"),
            ("record_json", "text"),
            ("erasing", "boolean"),
        ],
    },
    Table {
        name: "starcite_archive",
        create: "create table if not exists starcite_archive (
            single boolean primary key default true check (single), id text not null,
            owner_json text)",
        later: &[("owner_json", "text")],
    },
    Table {
        name: "starcite_deletions",
        create: "create table if not exists starcite_deletions (
            session_id text not null, life text not null, erasable boolean not null,
            mark_json text not null, primary key (session_id, life))",
        later: &[],
    },
    Table {
        name: "starcite_redactions",
        create: "create table if not exists starcite_redactions (
            session_id text not null, life text not null, redaction text not null,
            mark_json text not null, primary key (session_id, life, redaction))",
        later: &[],
    },
    Table {
        name: "starcite_counters",
        create: "create table if not exists starcite_counters (
            node text primary key, count bigint not null, counter_json text not null)",
        later: &[],
    },
];

/// What the database has. With `MIGRATE_ON_BOOT` off, and for commands, any of it may be missing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Schema {
    pub(super) has_id: bool,
    pub(super) has_sessions: bool,
    pub(super) has_events: bool,
    /// The columns with the exact texts, which only the predecessor's tables lack.
    has_exact: bool,
    pub(super) has_contexts: bool,
    /// All that 0.2.0 lacks: checksums, records, tombstones and the owner.
    pub(super) has_incarnations: bool,
    pub(super) has_counters: bool,
    has_foreign_tables: bool,
    has_wrong_encoding: bool,
}

impl Schema {
    pub(super) async fn read(pool: &Pool) -> ArchiveResult<Schema> {
        let catalog = Catalog::read_own(pool).await?;
        let has = |table: &str, column: &str| catalog.has_column(table, column);
        Ok(Schema {
            has_id: has("starcite_archive", "id"),
            has_sessions: has("sessions", "id"),
            has_events: has("events", "seq"),
            has_exact: has("events", "event_json") && has("sessions", "session_json"),
            has_contexts: has("sessions", "context_json"),
            has_counters: has("starcite_counters", "count"),
            has_foreign_tables: catalog.foreign_tables().is_some(),
            has_wrong_encoding: catalog.wrong_encoding().is_some(),
            has_incarnations: has("events", "checksum")
                && has("sessions", "record_json")
                && has("sessions", "erasing")
                && has("starcite_archive", "owner_json")
                && has("starcite_deletions", "mark_json")
                && has("starcite_redactions", "mark_json"),
        })
    }

    pub(super) fn is_complete(self) -> bool {
        self.has_exact && self.has_contexts && self.has_incarnations
    }

    /// An expression for a column with exact text.
    pub(super) fn exact(self, column: &'static str) -> &'static str {
        if self.has_exact { column } else { "null::text" }
    }

    /// An expression for whether the erasure of a session has begun.
    pub(super) fn erasing(self) -> &'static str {
        if self.has_incarnations { "(erasing is true)" } else { "false" }
    }
}

/// Lets one node at a time continue. The advisory lock is held to the end of the transaction; its
/// number is `starcite` in ASCII. While a change of a table waits for other sessions, all other
/// nodes wait for this lock, so the lock timeout is short.
const BEGIN: &str = "
begin;
select pg_advisory_xact_lock(8319381555582170213);
set local lock_timeout = '500ms';
";

/// A view that replaces a table of earlier versions: the messages of contexts and conversations,
/// the only events without an actor. An existing table stays as it is. `to_regclass` answers from a
/// cache, and so may miss a view that another node has created while this one waited for the lock.
const MESSAGES: &str = "
do $$ begin
    perform pg_advisory_xact_lock(8319381555582170213);
    if to_regclass('messages') is null then
        create view messages as
            select session_id as context_id, session_id as conversation_id, seq,
                payload->>'role' as role, payload->'parts' as parts, metadata,
                (payload->>'token_count')::integer as token_count, inserted_at
            from events where type = 'message' and actor = '';
    end if;
exception when duplicate_table then null;
end $$;";

const EARLIER_MESSAGES: &str = "the table messages belongs to an earlier version and gets no new \
    rows; rename it (alter table messages rename to messages_before), and the next start of a \
    server creates a view messages with the new ones";

/// Advice to the operator about tables of other programs, missing columns, and the view.
pub(super) fn advice(catalog: &Catalog) -> Option<String> {
    let foreign = catalog.foreign_tables().map(DatabaseFault::into_text);
    let changes = changes(catalog).join("; ");
    let migration = (!changes.is_empty()).then(|| {
        let changes: Vec<&str> = changes.split_whitespace().collect();
        format!(
            "MIGRATE_ON_BOOT is off and the tables are outdated, so the archive may lack checksums, \
             records, deletion marks, counters and an owner; run: {}",
            changes.join(" ")
        )
    });
    let view = catalog.has_earlier_messages().then(|| EARLIER_MESSAGES.to_owned());

    let all: Vec<String> = [foreign, migration, view].into_iter().flatten().collect();
    (!all.is_empty()).then(|| all.join("; also, "))
}

/// Creates the missing tables, columns and views.
pub(super) async fn make(pool: &Pool) -> ArchiveResult<()> {
    let catalog = Catalog::read_own(pool).await?;
    let changes = changes(&catalog);
    if !changes.is_empty() {
        let script = format!("{BEGIN}{};\ncommit;", changes.join(";\n"));
        let made = pool.run(async |client| client.batch_execute(&script).await).await;
        made.map_err(|error| match error {
            ArchiveError::Transient(why) => {
                ArchiveError::Transient(format!("the archive's tables cannot be updated: {why}"))
            }
            other => other,
        })?;
    }
    if !catalog.has_table("messages") {
        pool.run(async |client| client.batch_execute(MESSAGES).await).await?;
    }
    Ok(())
}

/// The counter that remembers a lost identity, unless the sessions have gone too.
pub(super) async fn newest_counter(pool: &Pool) -> ArchiveResult<Option<Counter>> {
    let select = "select counter_json from starcite_counters where exists (select from sessions)";
    let rows = pool.query(select, &[]).await?;
    let counters = rows.iter().filter_map(|row| Counter::parse(row.get::<_, &str>(0).as_bytes()));
    Ok(counters.max_by_key(|counter| counter.written_at))
}

/// Writes the archive's id if it is missing, and returns it.
pub(super) async fn create_id(pool: &Pool, proven: Option<ArchiveId>) -> ArchiveResult<ArchiveId> {
    if let Some(id) = id(pool).await? {
        return Ok(id);
    }
    let (number, owner) = match newest_counter(pool).await? {
        Some(counter) => {
            tracing::warn!("the row of table starcite_archive is missing, and is written again");
            (counter.archive, counter.owner.map(|note| note.json()))
        }
        None => (proven.map_or_else(|| random().max(1), |id| id.0), None),
    };
    // Other rows may have gone with the identity. Without its counter, each node compares.
    let insert = "with inserted as (
            insert into starcite_archive (id, owner_json) values ($1::text, $2::text)
            on conflict do nothing returning id)
        delete from starcite_counters where exists (select from inserted)";
    let text = ArchiveId(number).to_string();
    let parameters: [Parameter<'_>; 2] = [(&text, Type::TEXT), (&owner, Type::TEXT)];
    pool.run(async |client| client.execute_typed(insert, &parameters).await).await?;
    id(pool).await?.ok_or_else(|| ArchiveError::Vanished("the archive's id".to_owned()))
}

/// The statements that create what is missing.
fn changes(catalog: &Catalog) -> Vec<String> {
    TABLES.iter().filter_map(|table| table.change(catalog)).collect()
}

impl Table {
    /// The statement that creates or completes the table, if it is needed.
    fn change(&self, catalog: &Catalog) -> Option<String> {
        if !catalog.has_table(self.name) {
            return Some(self.create.to_owned());
        }

        let is_missing = |(name, _): &&(&str, &str)| !catalog.has_column(self.name, name);
        let missing = self.later.iter().filter(is_missing);
        let added = missing.map(|(name, kind)| format!("add column if not exists {name} {kind}"));
        let added: Vec<String> = added.collect();
        (!added.is_empty()).then(|| format!("alter table {} {}", self.name, added.join(", ")))
    }
}

/// The id in the table `starcite_archive`, if it has one.
pub(super) async fn id(pool: &Pool) -> ArchiveResult<Option<ArchiveId>> {
    let select = "select id from starcite_archive";
    let Some(row) = pool.run(async |client| client.query_typed_opt(select, &[]).await).await?
    else {
        return Ok(None);
    };
    let id = u64::from_str_radix(row.get(0), 16);
    let damaged = |_| ArchiveError::Permanent("table starcite_archive has no valid id".to_owned());
    id.map(ArchiveId).map(Some).map_err(damaged)
}

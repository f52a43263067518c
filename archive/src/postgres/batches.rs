//! The statements of a flush, each for many sessions. A write checks the fence of each session
//! separately, and returns the ids of those that it has written.

use model::api::SessionRow;
use objects::archiver::Threads;
use objects::formats::Line;
use objects::store::ArchiveResult;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::Postgres;
use super::batcher::{BatchEntry, Batcher, array};
use super::columns::{Columns, GIVEN, Parameter, plain, typed_json};
use super::schema::Schema;
use super::sessions::{DocumentColumn, Fence};

/// The arrays of all fences, and their names in the relation `f`.
const FENCES: &str = "$1::text[], $2::text[], $3::text[]";
const FENCE: &str = "id, life, exact";
/// Finds the erasable tombstone of a fence's incarnation. Unlike `exists`, it never scans all
/// tombstones.
const TOMBSTONE: &str = "(select true from starcite_deletions d
    where d.session_id = f.id and d.life = f.life and d.erasable)";

#[derive(Debug)]
pub(super) struct Batches {
    lookups: Batcher<Option<DocumentColumn>>,
    inserts: Batcher<RowChange>,
    updates: Batcher<RowChange>,
    contexts: Batcher<DocumentChange>,
    records: Batcher<DocumentChange>,
    events: Batcher<Vec<Line>>,
}

/// What a writer needs to know of an id.
pub(super) struct Lookup {
    pub(super) is_deleted: bool,
    /// The session's JSON, whether that is its exact text, and whether its erasure has begun.
    pub(super) session: Option<(String, bool, bool)>,
    pub(super) document: Option<String>,
}

struct RowChange {
    row: SessionRow,
    json: String,
}

struct DocumentChange {
    old: Option<String>,
    new: String,
}

impl Batches {
    pub(super) fn new(rows_max: usize, threads: Threads) -> Batches {
        Batches {
            lookups: Batcher::new(rows_max, threads),
            inserts: Batcher::new(rows_max, threads),
            updates: Batcher::new(rows_max, threads),
            contexts: Batcher::new(rows_max, threads),
            records: Batcher::new(rows_max, threads),
            events: Batcher::new(rows_max, threads),
        }
    }
}

impl Postgres {
    /// Reads the tombstone of an incarnation, the row of its id, and perhaps a document of that
    /// row.
    pub(super) async fn look_up(
        &self,
        fence: &Fence,
        column: Option<DocumentColumn>,
    ) -> ArchiveResult<Lookup> {
        let select = async |parts: &[&BatchEntry<Option<DocumentColumn>>]| {
            let schema = self.schema().await?;
            let (exact, erasing) = (schema.exact("session_json"), schema.erasing());
            let tombstone = if schema.has_incarnations { TOMBSTONE } else { "false" };
            let context = if schema.has_contexts { "context_json" } else { "null::text" };
            let record = if schema.has_incarnations { "record_json" } else { "null::text" };
            let select = format!(
                "select f.id, {tombstone} is true, found.*
                 from unnest({FENCES}, $4::text[]) as f ({FENCE}, wanted) left join lateral (
                    select coalesce({exact}, to_json(s)::text), {exact} is not null, {erasing},
                        case f.wanted when 'context_json' then {context}
                            when 'record_json' then {record} end
                    from sessions s where s.id = f.id limit 1) as found on true"
            );
            let wanted = array(parts, |it| it.value.map(DocumentColumn::name));
            self.query_fenced(&select, parts, &[(&wanted, Type::TEXT_ARRAY)]).await
        };
        let row = self.batches.lookups.run(BatchEntry::new(fence, column, 0), select).await?;
        let row = row.expect("an outer join has a row for each id");
        let session = row.get::<_, Option<String>>(2).map(|json| (json, row.get(3), row.get(4)));
        Ok(Lookup { is_deleted: row.get(1), session, document: row.get(5) })
    }

    /// Inserts or updates a row. Returns false if another writer came first.
    pub(super) async fn write_row(
        &self,
        fence: &Fence,
        row: &SessionRow,
        json: &str,
        is_new: bool,
    ) -> ArchiveResult<bool> {
        let write = async |parts: &[&BatchEntry<RowChange>]| {
            let statement = self.row_statement(self.schema().await?, is_new);
            let rows = array(parts, |it| &it.value.row);
            let parameters: [Parameter<'_>; 10] = [
                (&array(&rows, |row| row.title.as_deref().map(plain)), Type::TEXT_ARRAY),
                (&array(&rows, |row| plain(&row.creator.tenant_id)), Type::TEXT_ARRAY),
                (&array(&rows, |row| typed_json(&row.metadata)), Type::TEXT_ARRAY),
                (&array(&rows, |row| plain(&row.creator.id)), Type::TEXT_ARRAY),
                (&array(&rows, |row| plain(&row.creator.kind)), Type::TEXT_ARRAY),
                (&array(&rows, |row| row.created_at.to_string()), Type::TEXT_ARRAY),
                (&array(&rows, |row| row.updated_at.to_string()), Type::TEXT_ARRAY),
                (&array(&rows, |row| row.version.try_into().unwrap_or(i64::MAX)), Type::INT8_ARRAY),
                (&array(&rows, |row| row.hidden), Type::BOOL_ARRAY),
                (&array(parts, |it| &it.value.json), Type::TEXT_ARRAY),
            ];
            self.query_fenced(&statement, parts, &parameters).await
        };
        let batcher = if is_new { &self.batches.inserts } else { &self.batches.updates };
        let change = RowChange { row: row.clone(), json: json.to_owned() };
        Ok(batcher.run(BatchEntry::new(fence, change, json.len()), write).await?.is_some())
    }

    fn row_statement(&self, schema: Schema, is_new: bool) -> String {
        let given = format!(
            "unnest({FENCES}, $4::text[], $5::text[], $6::text[], $7::text[], $8::text[],
                $9::text[], $10::text[], $11::int8[], $12::bool[], $13::text[])
             as f ({FENCE}, title, tenant_id, metadata, creator_id, creator_type, created_at,
                updated_at, version, archived, new_json)"
        );
        if is_new {
            return format!(
                "insert into sessions (id, title, tenant_id, metadata, creator_id, creator_type,
                    created_at, updated_at, version, archived, session_json)
                 select id, title, tenant_id, metadata::jsonb, creator_id, creator_type,
                    date_trunc('second', created_at::timestamp), updated_at::timestamptz, version,
                    archived, new_json
                 from {given} where {} on conflict (id) do nothing returning id",
                is_living_sql(schema)
            );
        }
        format!(
            "update sessions s set title = f.title, tenant_id = f.tenant_id,
                metadata = f.metadata::jsonb, updated_at = f.updated_at::timestamptz,
                version = f.version, archived = f.archived, session_json = f.new_json
             from {given} where {} returning f.id",
            writable(schema)
        )
    }

    /// Returns false if the document is no longer `old`, or the row has changed.
    pub(super) async fn replace_document(
        &self,
        fence: &Fence,
        column: DocumentColumn,
        old: Option<String>,
        new: &str,
    ) -> ArchiveResult<bool> {
        let update = async |parts: &[&BatchEntry<DocumentChange>]| {
            let (name, writable) = (column.name(), writable(self.schema().await?));
            let update = format!(
                "update sessions s set {name} = f.new_json
                 from unnest({FENCES}, $4::text[], $5::text[]) as f ({FENCE}, old_json, new_json)
                 where {writable} and {name} is not distinct from f.old_json returning f.id"
            );
            let parameters: [Parameter<'_>; 2] = [
                (&array(parts, |it| &it.value.old), Type::TEXT_ARRAY),
                (&array(parts, |it| &it.value.new), Type::TEXT_ARRAY),
            ];
            self.query_fenced(&update, parts, &parameters).await
        };
        let batcher = match column {
            DocumentColumn::Context => &self.batches.contexts,
            DocumentColumn::Record => &self.batches.records,
        };
        let bytes = old.as_ref().map_or(0, String::len) + new.len();
        let change = DocumentChange { old, new: new.to_owned() };
        Ok(batcher.run(BatchEntry::new(fence, change, bytes), update).await?.is_some())
    }

    /// Inserts the missing events. Returns their seqs in order, or `None` if the row has changed.
    pub(super) async fn insert_missing(
        &self,
        fence: &Fence,
        lines: &[Line],
    ) -> ArchiveResult<Option<Vec<i64>>> {
        let insert = async |parts: &[&BatchEntry<Vec<Line>>]| {
            let schema = self.schema().await?;
            let writable = writable(schema);
            let checksum = if schema.has_incarnations { ", checksum" } else { "" };
            // The lock makes an erasure wait for this statement, or this statement see the erasure.
            let insert = format!(
                "with living as (select f.id from sessions s, unnest({FENCES}) as f ({FENCE})
                    where {writable} for share of s),
                 inserted as (
                    insert into events (session_id, seq, type, payload, actor, producer_id,
                        producer_seq, tenant_id, source, metadata, refs, idempotency_key,
                        inserted_at, event_json{checksum})
                    select session_id, seq, type, payload::jsonb, actor, producer_id, producer_seq,
                        tenant_id, source, metadata::jsonb, refs::jsonb, idempotency_key,
                        date_trunc('second', inserted_at::timestamp), event_json{checksum}
                    from {GIVEN} where session_id = any (array(select id from living))
                    on conflict (session_id, seq) do nothing returning session_id, seq)
                 select id, array(select seq::int8 from inserted where session_id = id order by seq)
                 from living"
            );
            let columns = Columns::of(&array(parts, |it| (it.fence.id.as_str(), &it.value[..])))?;
            self.query_fenced(&insert, parts, &columns.all()).await
        };
        let bytes = lines.iter().map(|line| line.json.len()).sum();
        let part =
            BatchEntry { rows: lines.len(), ..BatchEntry::new(fence, lines.to_vec(), bytes) };
        Ok(self.batches.events.run(part, insert).await?.map(|row| row.get(1)))
    }

    /// Runs a statement whose parameters are [`FENCES`], followed by others.
    async fn query_fenced<T>(
        &self,
        statement: &str,
        parts: &[&BatchEntry<T>],
        others: &[Parameter<'_>],
    ) -> ArchiveResult<Vec<Row>> {
        let fences: [Parameter<'_>; 3] = [
            (&array(parts, |it| &it.fence.id), Type::TEXT_ARRAY),
            (&array(parts, |it| &it.fence.incarnation), Type::TEXT_ARRAY),
            (&array(parts, |it| &it.fence.exact), Type::TEXT_ARRAY),
        ];
        self.pool.query(statement, &[&fences[..], others].concat()).await
    }
}

/// The condition under which the row `s` may be written for the fence `f`.
fn writable(schema: Schema) -> String {
    format!(
        "s.id = f.id and s.id = any ($1::text[]) and session_json is not distinct from f.exact
         and not {} and {}",
        schema.erasing(),
        is_living_sql(schema)
    )
}

fn is_living_sql(schema: Schema) -> String {
    if schema.has_incarnations { format!("{TOMBSTONE} is null") } else { "true".to_owned() }
}

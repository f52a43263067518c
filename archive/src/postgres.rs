//! An archive in PostgreSQL tables, including those of other versions: events by session and seq,
//! readable with SQL. The typed columns reorder members and truncate times, so another column holds
//! the exact text of each event.
//!
//! All statements are unnamed, because a pooler may run each of them on another connection. Each
//! write is one statement that checks the session's row itself. So a node that hangs holds no lock,
//! and changes nothing of a deleted or a later incarnation when it wakes up.

mod batcher;
mod batches;
mod catalog;
pub(crate) mod columns;
mod deletions;
mod error;
mod events;
mod evidence;
mod pool;
mod redactions;
mod schema;
mod sessions;
mod target;
mod tls;

use std::sync::atomic::{AtomicBool, Ordering};

use batches::Batches;
use catalog::Catalog;
pub use catalog::DatabaseFault;
use columns::key;
use model::api::SessionRow;
use model::archived::Point;
use model::config::PostgresSettings;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Micros, Seq, SessionId};
use objects::archiver::Threads;
use objects::formats::{
    ContextDocument, DeletionTombstone, Line, OwnerNote, RecordDocument, RedactionTombstone,
    Redactions, SessionDocument, TombstonePage,
};
use objects::locked::Locked;
use objects::store::evidence::{Counted, Counter, Holding, Remains};
use objects::store::{
    Administer, ArchiveError, ArchiveResult, Browse, Capabilities, Conflict, Identity, Layout,
    Listed, Repacking, Store, Stored, WriteOutcome, WriteUnit,
};
use pool::Pool;
use schema::Schema;
use sessions::DocumentColumn;
use target::Target;
use tokio_postgres::types::Type;

use crate::error::SetupError;
use crate::retry::User;

const CAPABILITIES: Capabilities =
    Capabilities { write_unit: WriteUnit::Event, has_conditional_writes: true, stores_by_id: true };
/// What operators see in the place of a layout.
const LAYOUT: Layout = Layout::V1;
/// Rows in one page of a list.
const PAGE_ROWS: u16 = 1_000;
/// Attempts of a write that conflicts with other writers.
const TRIES: usize = 4;
/// The archive holds another incarnation of the id, or this incarnation was deleted.
const OTHER_INCARNATION: ArchiveError = ArchiveError::Conflict(Conflict::Incarnation);

/// An archive in a database.
#[derive(Debug)]
pub struct Postgres {
    pool: Pool,
    batches: Batches,
    migrate: bool,
    write_rows: u32,
    read_rows: u32,
    /// The result of the last look at the catalogue.
    schema: Locked<Schema>,
    /// Whether the log already says that there is no column for the state of contexts.
    lacks_contexts: AtomicBool,
    /// Whether the log already says that the database cannot be used.
    is_refusal_logged: AtomicBool,
    /// Advice to the operator about the tables.
    advice: Locked<Option<String>>,
    /// Why the database cannot hold every event.
    defect: Locked<Option<String>>,
    /// The tables that the advice is about. A write may notice a migration earlier.
    advised: Locked<Schema>,
}

impl Postgres {
    /// # Errors
    /// If a TLS file cannot be used.
    pub(crate) fn new(
        settings: &PostgresSettings,
        user: User,
        threads: Threads,
    ) -> Result<Postgres, SetupError> {
        let target = Target::new(settings)?;
        Ok(Postgres {
            pool: Pool::new(target, settings.pool_size as usize, user),
            batches: Batches::new(settings.write_batch_rows as usize, threads),
            migrate: settings.migrate,
            write_rows: settings.write_batch_rows,
            read_rows: settings.read_batch_rows,
            schema: Locked::default(),
            lacks_contexts: AtomicBool::new(false),
            is_refusal_logged: AtomicBool::new(false),
            advice: Locked::default(),
            defect: Locked::default(),
            advised: Locked::default(),
        })
    }

    /// Advice to the operator about the tables, from the last check.
    pub(crate) fn advice(&self) -> Option<String> {
        self.advice.lock().clone()
    }

    pub(crate) fn defect(&self) -> Option<String> {
        self.defect.lock().clone()
    }

    /// Inserts no row, but needs the privilege, the lock and a database that is not read-only.
    pub(crate) async fn probe_write(&self) -> ArchiveResult<()> {
        let insert = "insert into events (seq) select 0 where false";
        self.pool.execute(insert, &[]).await.map(drop)
    }

    pub(crate) async fn fault(&self) -> ArchiveResult<Option<DatabaseFault>> {
        Ok(Catalog::read(&self.pool).await?.fault())
    }

    /// An outage is only a warning, but this will not pass by itself.
    fn log_refusal(&self, error: &ArchiveError) {
        if let ArchiveError::Permanent(cause) = error
            && !self.is_refusal_logged.swap(true, Ordering::Relaxed)
        {
            tracing::error!(cause, "the archive's database cannot be used");
        }
    }

    /// The tables and columns. Missing ones may have been added since the last look.
    async fn schema(&self) -> ArchiveResult<Schema> {
        if !self.schema.get().is_complete() {
            self.schema.set(Schema::read(&self.pool).await?);
        }
        Ok(self.schema.get())
    }
}

fn lost_races(what: &str, id: &str) -> ArchiveError {
    ArchiveError::Transient(format!("{TRIES} writes of {what} {id} lost races against others"))
}

fn parse_context(id: &SessionId, json: &str) -> ArchiveResult<ContextDocument> {
    ContextDocument::parse(json.as_bytes())
        .map_err(|why| ArchiveError::BadData(format!("context {id} is damaged: {why}")))
}

fn parse_record(id: &SessionId, json: &str) -> ArchiveResult<RecordDocument> {
    RecordDocument::parse(json.as_bytes())
        .map_err(|why| ArchiveError::BadData(format!("the record of {id} is damaged: {why}")))
}

impl Store for Postgres {
    async fn identify(&self, known: Option<Identity>) -> ArchiveResult<Identity> {
        let mut schema = Schema::read(&self.pool).await.inspect_err(|it| self.log_refusal(it))?;
        let found = if schema.has_id { schema::id(&self.pool).await } else { Ok(None) };
        let is_known = |id| known.is_some_and(|known| known.id == id);
        let is_current = schema.is_complete() && schema.has_counters;
        let id = match found {
            Ok(Some(id)) if !self.migrate || (is_known(id) && is_current) => id,
            Ok(None) if known.is_some() => {
                return Err(ArchiveError::Vanished("the archive's id".to_owned()));
            }
            Ok(_) | Err(ArchiveError::Permanent(_) | ArchiveError::Vanished(_)) if self.migrate => {
                schema::make(&self.pool).await?;
                let id = schema::create_id(&self.pool, None).await?;
                schema = Schema::read(&self.pool).await?;
                id
            }
            Ok(_) => {
                let text = "the database has no tables for the archive, and MIGRATE_ON_BOOT is off";
                return Err(ArchiveError::Permanent(text.to_owned()));
            }
            Err(error) => return Err(error),
        };
        self.schema.set(schema);
        if self.advised.get() != schema || !is_known(id) {
            let catalog = Catalog::read_own(&self.pool).await?;
            self.advice.set(schema::advice(&catalog));
            self.defect.set(catalog.wrong_encoding().map(DatabaseFault::into_text));
            self.advised.set(schema);
        }
        Ok(Identity { id, layout: LAYOUT, capabilities: CAPABILITIES })
    }

    async fn remains(&self) -> ArchiveResult<Remains> {
        let schema = Schema::read(&self.pool).await?;
        let any = "select from sessions limit 1";
        if !schema.has_sessions || self.pool.query(any, &[]).await?.is_empty() {
            return Ok(Remains::NoSession);
        }
        let has_counter =
            schema.has_counters && schema::newest_counter(&self.pool).await?.is_some();
        Ok(if has_counter { Remains::Counter } else { Remains::Sessions })
    }

    async fn create_identity(&self, proven: Option<ArchiveId>) -> ArchiveResult<()> {
        if self.migrate {
            schema::make(&self.pool).await?;
        }
        schema::create_id(&self.pool, proven).await.map(drop)
    }

    async fn write(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<Stored> {
        let inserted = self.insert_events(incarnation, row, lines).await?;
        Ok(Stored { last: lines[lines.len() - 1].seq, inserted })
    }

    async fn write_session(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        context: Option<&ContextState>,
    ) -> ArchiveResult<()> {
        self.upsert_session(incarnation, row).await?;
        let Some(state) = context else { return Ok(()) };
        if !self.schema().await?.has_contexts {
            if !self.lacks_contexts.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    "settings of contexts are not archived: MIGRATE_ON_BOOT is off, and table \
                     sessions lacks the column context_json (text)"
                );
            }
            return Ok(());
        }
        let document = ContextDocument::new(row, state)?;
        let replaces = |there: &str| document.replaces(&parse_context(&row.id, there)?);
        self.update_document(incarnation, DocumentColumn::Context, &document.json(), replaces).await
    }

    async fn write_record(&self, record: &RecordDocument) -> ArchiveResult<()> {
        if !self.schema().await?.has_incarnations {
            return Ok(());
        }
        // A damaged record is replaced.
        let replaces = |there: &str| {
            let there = RecordDocument::parse(there.as_bytes());
            Ok(!there.is_ok_and(|there| {
                there.is_of(&record.incarnation) && record.is_older_than(&there)
            }))
        };
        self.update_document(&record.incarnation, DocumentColumn::Record, &record.json(), replaces)
            .await
    }

    async fn read(
        &self,
        incarnation: &NumberedLife,
        _stored: Option<Point>,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let id = key(incarnation.session());
        let is_stored = async || match self.select_session(&id).await? {
            Some(there) if there.document.is_of(incarnation) => Ok(true),
            Some(_) => Err(OTHER_INCARNATION),
            None => Ok(false),
        };
        // The session's row is written before its events and deleted after them, but a restore can
        // bring it back. So only a read between two checks of it has no lines of a later
        // incarnation.
        if !is_stored().await? {
            return Ok(Vec::new());
        }
        let lines = self.select_events(&id, first, last).await?;
        Ok(if is_stored().await? { lines } else { Vec::new() })
    }

    async fn write_deletion(&self, tombstone: &DeletionTombstone) -> ArchiveResult<()> {
        self.insert_tombstone(tombstone).await
    }

    async fn is_deleted(&self, incarnation: &NumberedLife) -> ArchiveResult<bool> {
        self.has_erasable_tombstone(incarnation).await
    }

    async fn erase(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        self.delete_incarnation(incarnation).await
    }

    async fn sweep(&self, now: Micros, after: Option<&str>) -> ArchiveResult<Option<String>> {
        self.sweep_page(now, after).await
    }

    async fn write_redaction(&self, tombstone: &RedactionTombstone) -> ArchiveResult<()> {
        self.insert_redaction(tombstone).await
    }

    async fn replace_redacted(
        &self,
        incarnation: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        self.replace_rows(incarnation, redactions).await
    }

    async fn replace_owner(&self, found: Option<OwnerNote>, note: OwnerNote) -> ArchiveResult<()> {
        if !self.schema().await?.has_incarnations {
            return Ok(());
        }
        let rows = self.pool.query("select owner_json from starcite_archive", &[]).await?;
        let json: Option<&str> = rows.first().and_then(|row| row.get(0));
        if json.and_then(|json| OwnerNote::parse(json.as_bytes()).ok()) == found {
            let update = "update starcite_archive set owner_json = $1::text \
                          where owner_json is not distinct from $2::text";
            self.pool.execute(update, &[(&note.json(), Type::TEXT), (&json, Type::TEXT)]).await?;
        }
        Ok(())
    }

    async fn owner(&self) -> ArchiveResult<Option<OwnerNote>> {
        if !self.schema().await?.has_incarnations {
            return Ok(None);
        }
        let rows = self.pool.query("select owner_json from starcite_archive", &[]).await?;
        let json: Option<&str> = rows.first().and_then(|row| row.get(0));
        let damaged =
            |why| ArchiveError::Permanent(format!("starcite_archive.owner_json is damaged: {why}"));
        json.map(|json| OwnerNote::parse(json.as_bytes()).map_err(damaged)).transpose()
    }

    async fn id(&self) -> ArchiveResult<Option<ArchiveId>> {
        let schema = Schema::read(&self.pool).await?;
        if schema.has_id { schema::id(&self.pool).await } else { Ok(None) }
    }

    async fn deletions(&self, session: &SessionId) -> ArchiveResult<Vec<DeletionTombstone>> {
        let rows = self.select_tombstones("starcite_deletions", session).await?;
        rows.iter().map(deletions::parse).collect()
    }

    async fn all_deletions(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<DeletionTombstone>> {
        let (rows, next) = self.select_tombstone_page(after).await?;
        let tombstones: ArchiveResult<Vec<DeletionTombstone>> =
            rows.into_iter().map(|row| row.tombstone).collect();
        Ok((tombstones?, next))
    }

    async fn redactions(&self, session: &SessionId) -> ArchiveResult<Vec<RedactionTombstone>> {
        let rows = self.select_tombstones("starcite_redactions", session).await?;
        rows.iter().map(redactions::parse).collect()
    }

    async fn all_redactions(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<RedactionTombstone>> {
        self.select_redaction_page(after).await
    }

    async fn holding(&self, incarnation: &NumberedLife) -> ArchiveResult<Holding> {
        self.select_holding(incarnation).await
    }

    async fn counter(&self, node: &str) -> ArchiveResult<Option<Counted>> {
        self.select_counter(node).await
    }

    async fn replace_counter(
        &self,
        node: &str,
        found: u64,
        new: &Counter,
    ) -> ArchiveResult<WriteOutcome> {
        self.update_counter(node, found, new).await
    }
}

impl Browse for Postgres {
    async fn session(&self, session: &SessionId) -> ArchiveResult<Option<SessionDocument>> {
        if !self.schema().await?.has_sessions {
            return Ok(None);
        }
        Ok(self.select_session(&key(session)).await?.map(|there| there.document))
    }

    async fn context(&self, session: &SessionId) -> ArchiveResult<Option<ContextDocument>> {
        let json = self.select_document(&key(session), DocumentColumn::Context).await?;
        json.map(|json| parse_context(session, &json)).transpose()
    }

    async fn record(&self, session: &SessionId) -> ArchiveResult<Option<RecordDocument>> {
        let json = self.select_document(&key(session), DocumentColumn::Record).await?;
        let record = json.map(|json| parse_record(session, &json));
        Ok(record.transpose()?.filter(|it| !it.record.is_empty()))
    }

    async fn events(&self, session: &SessionId, first: Seq, last: Seq) -> ArchiveResult<Vec<Line>> {
        self.select_events(&key(session), first, last).await
    }

    async fn sessions(&self, after: Option<&str>) -> ArchiveResult<Listed> {
        self.select_session_page(after).await
    }

    async fn bounds(&self, session: &SessionId) -> ArchiveResult<Option<(Seq, Seq)>> {
        self.select_bounds(&key(session)).await
    }
}

impl Administer for Postgres {
    async fn describe(&self) -> ArchiveResult<(Layout, Capabilities)> {
        Ok((LAYOUT, CAPABILITIES))
    }

    async fn discover_conditions(&self) -> ArchiveResult<()> {
        Ok(())
    }

    /// Only the record has a checksum.
    async fn verify(&self, session: &SessionId) -> ArchiveResult<Vec<String>> {
        self.record(session).await.map(|_| Vec::new())
    }

    async fn repack(&self, _session: &SessionId) -> ArchiveResult<u64> {
        Err(ArchiveError::Permanent("a database has no packs".to_owned()))
    }

    async fn finish_repacking(&self) -> ArchiveResult<Repacking> {
        Ok(Repacking::Unfinished)
    }
}

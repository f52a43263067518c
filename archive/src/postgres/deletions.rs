//! The table `starcite_deletions`, and the erasure of an incarnation's rows.

use model::ending::NumberedLife;
use model::ids::{Micros, SessionId};
use objects::formats::DeletionTombstone;
use objects::store::{ArchiveError, ArchiveResult};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::columns::{Parameter, incarnation_key, key};
use super::sessions::{Fence, UNCHANGED};
use super::{PAGE_ROWS, Postgres, TRIES, lost_races};

const UPSERT: &str = "
    insert into starcite_deletions as d (session_id, life, erasable, mark_json)
    values ($1::text, $2::text, $3::bool, $4::text)
    on conflict (session_id, life) do update
        set erasable = excluded.erasable, mark_json = excluded.mark_json
    where excluded.erasable or not d.erasable";

/// A tombstone in a page.
pub(super) struct TombstoneRow {
    pub(super) tombstone: ArchiveResult<DeletionTombstone>,
    /// Whether any incarnation of its id has rows.
    has_rows: bool,
}

impl Postgres {
    pub(super) async fn insert_tombstone(
        &self,
        tombstone: &DeletionTombstone,
    ) -> ArchiveResult<()> {
        if !self.schema().await?.has_incarnations {
            return Ok(());
        }
        let (id, incarnation, json) = (
            key(tombstone.incarnation.session()),
            incarnation_key(&tombstone.incarnation),
            tombstone.json(),
        );
        let erasable = tombstone.is_erasable;
        let parameters: [Parameter<'_>; 4] = [
            (&id, Type::TEXT),
            (&incarnation, Type::TEXT),
            (&erasable, Type::BOOL),
            (&json, Type::TEXT),
        ];
        self.pool.execute(UPSERT, &parameters).await.map(drop)
    }

    pub(super) async fn has_erasable_tombstone(
        &self,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<bool> {
        if !self.schema().await?.has_incarnations {
            return Ok(false);
        }
        Ok(self.look_up(&Fence::new(incarnation, None), None).await?.is_deleted)
    }

    pub(super) async fn select_tombstones(
        &self,
        table: &str,
        id: &SessionId,
    ) -> ArchiveResult<Vec<Row>> {
        if !self.schema().await?.has_incarnations {
            return Ok(Vec::new());
        }
        let select = format!(
            "select session_id, mark_json from {table} where session_id = $1::text order by life"
        );
        self.pool.query(&select, &[(&key(id), Type::TEXT)]).await
    }

    /// A page of tombstones, and where the next page begins.
    pub(super) async fn select_tombstone_page(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<(Vec<TombstoneRow>, Option<String>)> {
        if !self.schema().await?.has_incarnations {
            return Ok((Vec::new(), None));
        }
        // Unlike `exists`, these subqueries are never planned as a scan of all events.
        let select = format!(
            "select session_id, mark_json, life || ' ' || session_id,
                coalesce((select true from sessions where id = d.session_id),
                    (select min(seq) is not null from events e where e.session_id = d.session_id))
             from starcite_deletions d where ($1::text, $2::text) < (session_id, life)
             order by session_id, life limit {PAGE_ROWS}"
        );
        let (incarnation, id) = after.and_then(|after| after.split_once(' ')).unwrap_or_default();
        let rows =
            self.pool.query(&select, &[(&id, Type::TEXT), (&incarnation, Type::TEXT)]).await?;
        let next = rows.get(usize::from(PAGE_ROWS) - 1).map(|row| row.get(2));
        let tombstones =
            rows.iter().map(|row| TombstoneRow { tombstone: parse(row), has_rows: row.get(3) });
        Ok((tombstones.collect(), next))
    }

    pub(super) async fn sweep_page(
        &self,
        now: Micros,
        after: Option<&str>,
    ) -> ArchiveResult<Option<String>> {
        let (rows, next) = self.select_tombstone_page(after).await?;
        for row in rows {
            match self.sweep_tombstone(row, now).await {
                // One damaged row must not keep the other sessions in the archive.
                Err(ArchiveError::BadData(error)) => {
                    tracing::warn!(error, "a sweep skips a deletion")
                }
                done => done?,
            }
        }
        Ok(next)
    }

    async fn sweep_tombstone(&self, row: TombstoneRow, now: Micros) -> ArchiveResult<()> {
        let tombstone = row.tombstone?;
        if tombstone.is_erasable && row.has_rows {
            self.delete_incarnation(&tombstone.incarnation).await?;
        }
        if tombstone.is_outdated(now) {
            for table in ["starcite_redactions", "starcite_deletions"] {
                let delete =
                    format!("delete from {table} where session_id = $1::text and life = $2::text");
                self.pool
                    .execute(&delete, &Fence::new(&tombstone.incarnation, None).and(&[]))
                    .await?;
            }
        }
        Ok(())
    }

    /// Closes the session's row to writers, deletes the events in batches, and deletes the row
    /// last: a repetition recognizes the incarnation by it.
    pub(super) async fn delete_incarnation(&self, incarnation: &NumberedLife) -> ArchiveResult<()> {
        let (id, has_incarnations) =
            (key(incarnation.session()), self.schema().await?.has_incarnations);
        let close = format!("update sessions set erasing = true where {UNCHANGED}");
        let closed = format!("{UNCHANGED}{}", if has_incarnations { " and erasing" } else { "" });
        let delete = format!("delete from sessions where {closed}");
        for _ in 0..TRIES {
            let Some(there) = self.select_session(&id).await? else {
                // A database that 0.2.0 has used may have events of an erased session.
                let is_orphan = "not exists (select from sessions where id = $1::text)";
                return self.delete_events(&Fence::new(incarnation, None), is_orphan).await;
            };
            if !there.document.is_of(incarnation) {
                return Ok(());
            }
            let fence = Fence::new(incarnation, Some(there));
            if has_incarnations && self.pool.execute(&close, &fence.and(&[])).await? == 0 {
                continue;
            }
            let is_closed = format!("exists (select from sessions where {closed})");
            self.delete_events(&fence, &is_closed).await?;
            if self.pool.execute(&delete, &fence.and(&[])).await? == 1 {
                return Ok(());
            }
        }
        Err(lost_races("the erasure of", &id))
    }

    /// Deletes the events of an id while a condition holds. Each batch begins after the last, so
    /// that none passes over the dead rows of the earlier ones.
    async fn delete_events(&self, fence: &Fence, condition: &str) -> ArchiveResult<()> {
        let delete = format!(
            "with batch as (select max(seq)::int8 as last_seq from (
                select seq from events where session_id = $1::text and $4::int8 < seq and {condition}
                order by seq limit {}) as seqs),
             deleted as (delete from events where session_id = $1::text and $4::int8 < seq
                and seq <= (select last_seq from batch))
             select last_seq from batch",
            self.write_rows
        );
        let mut after = i64::MIN;
        loop {
            let rows = self.pool.query(&delete, &fence.and(&[(&after, Type::INT8)])).await?;
            let Some(last) = rows.first().and_then(|row| row.get(0)) else { return Ok(()) };
            after = last;
        }
    }
}

/// The tombstone in a row that begins with `session_id` and `mark_json`.
pub(super) fn parse(row: &Row) -> ArchiveResult<DeletionTombstone> {
    let (id, json): (&str, &str) = (row.get(0), row.get(1));
    DeletionTombstone::parse(json.as_bytes())
        .map_err(|why| ArchiveError::BadData(format!("a deletion mark of {id} is damaged: {why}")))
}

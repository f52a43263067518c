//! The table `starcite_redactions`, and the replacement of redacted rows.

use model::ending::NumberedLife;
use model::ids::Seq;
use objects::formats::{Line, RedactionTombstone, Redactions, TombstonePage};
use objects::store::{ArchiveError, ArchiveResult};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::columns::{Columns, GIVEN, Parameter, incarnation_key, key};
use super::sessions::{DocumentColumn, Fence, UNCHANGED};
use super::{
    OTHER_INCARNATION, PAGE_ROWS, Postgres, TRIES, lost_races, parse_context, parse_record,
};

const INSERT: &str = "
    insert into starcite_redactions (session_id, life, redaction, mark_json)
    values ($1::text, $2::text, $3::text, $4::text) on conflict do nothing";

impl Postgres {
    pub(super) async fn insert_redaction(
        &self,
        tombstone: &RedactionTombstone,
    ) -> ArchiveResult<()> {
        if !self.schema().await?.has_incarnations {
            return Ok(());
        }
        let RedactionTombstone { incarnation, redaction } = tombstone;
        let name = format!("{}-{}-{}", redaction.from, redaction.to, redaction.at.0);
        let texts =
            [key(incarnation.session()), incarnation_key(incarnation), name, tombstone.json()];
        let parameters = texts.each_ref().map(|text| -> Parameter<'_> { (text, Type::TEXT) });
        self.pool.execute(INSERT, &parameters).await.map(drop)
    }

    /// A page of tombstones, and where the next page begins.
    pub(super) async fn select_redaction_page(
        &self,
        after: Option<&str>,
    ) -> ArchiveResult<TombstonePage<RedactionTombstone>> {
        if !self.schema().await?.has_incarnations {
            return Ok((Vec::new(), None));
        }
        let select = format!(
            "select session_id, mark_json, redaction || ' ' || life || ' ' || session_id
             from starcite_redactions
             where ($3::text, $2::text, $1::text) < (session_id, life, redaction)
             order by session_id, life, redaction limit {PAGE_ROWS}"
        );
        let mut fields = after.unwrap_or_default().splitn(3, ' ');
        let cursor = [(); 3].map(|()| fields.next().unwrap_or_default());
        let parameters = cursor.each_ref().map(|text| -> Parameter<'_> { (text, Type::TEXT) });
        let rows = self.pool.query(&select, &parameters).await?;
        let next = rows.get(usize::from(PAGE_ROWS) - 1).map(|row| row.get(2));
        // One damaged tombstone must not hide the others. A read of its session reports it.
        Ok((rows.iter().filter_map(|row| parse(row).ok()).collect(), next))
    }

    pub(super) async fn replace_rows(
        &self,
        incarnation: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        let replaced = async {
            for redaction in &redactions.0 {
                let mut next = Some(redaction.from);
                while let Some(first) = next.filter(|first| *first <= redaction.to) {
                    next =
                        self.replace_batch(incarnation, (first, redaction.to), redactions).await?;
                }
            }
            self.replace_documents(incarnation, redactions).await
        };
        match replaced.await {
            // The archive has nothing of the incarnation, or its deletion removes the rest.
            Err(ArchiveError::Conflict(_)) => Ok(()),
            replaced => replaced,
        }
    }

    /// Replaces the first rows of a range. Returns the seq after them; `None` if it has no rows.
    async fn replace_batch(
        &self,
        incarnation: &NumberedLife,
        (first, last): (Seq, Seq),
        redactions: &Redactions,
    ) -> ArchiveResult<Option<Seq>> {
        let id = key(incarnation.session());
        for _ in 0..TRIES {
            let there = self.select_session(&id).await?.filter(|it| it.document.is_of(incarnation));
            let fence = Fence::new(incarnation, Some(there.ok_or(OTHER_INCARNATION)?));
            let mut lines = self.select_events(&id, first, last).await?;
            let next = lines.last().map(|line| line.seq.next());
            lines.retain(|line| !line.is_redacted());
            redactions.mask(&mut lines);
            lines.retain(Line::is_redacted);
            if lines.is_empty() || self.update_events(&fence, &lines).await? {
                return Ok(next);
            }
        }
        Err(lost_races("the redacted events of", &id))
    }

    /// Returns false if the session's row has changed.
    async fn update_events(&self, fence: &Fence, lines: &[Line]) -> ArchiveResult<bool> {
        let has_checksum = self.schema().await?.has_incarnations;
        let checksum = if has_checksum { ", checksum = given.checksum" } else { "" };
        let update = format!(
            "with living as (select id from sessions where {UNCHANGED} for share),
             updated as (
                update events set type = given.type, payload = given.payload::jsonb,
                    actor = given.actor, producer_id = null, producer_seq = null, source = null,
                    metadata = given.metadata::jsonb, refs = given.refs::jsonb,
                    idempotency_key = null, event_json = given.event_json{checksum}
                from living, {GIVEN}
                where events.session_id = $1::text and events.seq = given.seq)
             select from living"
        );
        let columns = Columns::of(&[(&fence.id, lines)])?;
        Ok(!self.pool.query(&update, &fence.and(&columns.all())).await?.is_empty())
    }

    /// A document that another writer has replaced meanwhile is newer, and stays.
    async fn replace_documents(
        &self,
        incarnation: &NumberedLife,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        let id = key(incarnation.session());
        if let Some(old) = self.select_document(&id, DocumentColumn::Context).await? {
            let mut context = parse_context(incarnation.session(), &old)?;
            if context.is_of(&incarnation.life) && context.mask(redactions) {
                let is_old = |there: &str| Ok(there == old);
                self.update_document(incarnation, DocumentColumn::Context, &context.json(), is_old)
                    .await?;
            }
        }
        if let Some(old) = self.select_document(&id, DocumentColumn::Record).await? {
            let mut record = parse_record(incarnation.session(), &old)?;
            if record.is_of(incarnation) && record.mask(redactions) {
                let is_old = |there: &str| Ok(there == old);
                self.update_document(incarnation, DocumentColumn::Record, &record.json(), is_old)
                    .await?;
            }
        }
        Ok(())
    }
}

/// The tombstone in a row that begins with `session_id` and `mark_json`.
pub(super) fn parse(row: &Row) -> ArchiveResult<RedactionTombstone> {
    let (id, json): (&str, &str) = (row.get(0), row.get(1));
    RedactionTombstone::parse(json.as_bytes())
        .map_err(|why| ArchiveError::BadData(format!("a redaction mark of {id} is damaged: {why}")))
}

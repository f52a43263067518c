//! The table `events`.

use futures_util::{StreamExt, pin_mut};
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::ids::Seq;
use model::limits::ARCHIVE_OBJECT_BYTES_MAX;
use objects::formats::{Line, event};
use objects::store::{ArchiveError, ArchiveResult, Conflict, Malformed};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::columns::{Parameter, checksum};
use super::sessions::Fence;
use super::{Postgres, TRIES, lost_races};

impl Postgres {
    /// Stores a session and its missing events; returns the number of new events.
    pub(super) async fn insert_events(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
        lines: &[Line],
    ) -> ArchiveResult<usize> {
        let mut fence = self.upsert_session(incarnation, row).await?;
        let (mut rest, mut inserted, mut failed) = (lines, 0, 0);
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |line: &&Line| {
                bytes += line.json.len();
                bytes <= ARCHIVE_OBJECT_BYTES_MAX
            };
            let rows = rest.iter().take(self.write_rows as usize).take_while(fits).count().max(1);
            if let Some(new) = self.insert_batch(&fence, &rest[..rows]).await? {
                inserted += new;
                rest = &rest[rows..];
                continue;
            }
            fence = self.upsert_session(incarnation, row).await?;
            failed += 1;
            if failed == TRIES {
                return Err(lost_races("the events of", &fence.id));
            }
        }
        Ok(inserted)
    }

    /// Inserts missing events and compares existing ones; returns the number of new rows, or `None`
    /// if the session's row has changed.
    async fn insert_batch(&self, fence: &Fence, lines: &[Line]) -> ArchiveResult<Option<usize>> {
        let Some(inserted) = self.insert_missing(fence, lines).await? else { return Ok(None) };
        let is_old = |line: &&Line| inserted.binary_search(&column(line.seq)).is_err();
        let mut old = lines.iter().filter(is_old).peekable();
        while let Some(first) = old.peek().map(|line| line.seq) {
            let there = self.select_events(&fence.id, first, lines[lines.len() - 1].seq).await?;
            let Some(end) = there.last().map(|line| line.seq) else {
                return Err(ArchiveError::Vanished(format!("event {first}")));
            };
            while let Some(line) = old.next_if(|line| line.seq <= end) {
                let found = there.binary_search_by_key(&line.seq, |there| there.seq);
                if !found.is_ok_and(|place| event::is_same(&there[place].json, &line.json)) {
                    return Err(ArchiveError::Conflict(Conflict::Event(line.seq)));
                }
            }
        }
        Ok(Some(inserted.len()))
    }

    /// Events in order, limited by memory; at least one if there is any.
    pub(super) async fn select_events(
        &self,
        session: &str,
        first: Seq,
        last: Seq,
    ) -> ArchiveResult<Vec<Line>> {
        let schema = self.schema().await?;
        let select = format!(
            "select seq, coalesce({}, to_json(e)::text), {} from events e
             where session_id = $1::text and seq between $2::int8 and $3::int8
             order by seq limit {}",
            schema.exact("event_json"),
            if schema.has_incarnations { "checksum" } else { "null::int8" },
            self.read_rows,
        );
        let (first, last) = (column(first), column(last));
        let found: Vec<(i64, String, Option<i64>)> = self
            .pool
            .run(async |client| {
                let parameters: [Parameter<'_>; 3] =
                    [(&session, Type::TEXT), (&first, Type::INT8), (&last, Type::INT8)];
                let stream = client.query_typed_raw(&select, parameters).await?;
                pin_mut!(stream);
                let (mut found, mut bytes) = (Vec::new(), 0);
                while let Some(row) = stream.next().await {
                    let row: Row = row?;
                    let json: String = row.try_get(1)?;
                    bytes += json.len();
                    found.push((row.get(0), json, row.get(2)));
                    if ARCHIVE_OBJECT_BYTES_MAX < bytes {
                        break;
                    }
                }
                Ok(found)
            })
            .await?;
        let line = |(seq, json, sum): (i64, String, Option<i64>)| {
            checked(seq, json, sum).map_err(|why| {
                ArchiveError::BadData(format!("event {seq} of {session} is damaged: {why}"))
            })
        };
        found.into_iter().map(line).collect()
    }

    pub(super) async fn select_bounds(&self, session: &str) -> ArchiveResult<Option<(Seq, Seq)>> {
        if !self.schema().await?.has_events {
            return Ok(None);
        }
        let select = "select min(seq), max(seq) from events where session_id = $1::text";
        let rows = self.pool.query(select, &[(&session, Type::TEXT)]).await?;
        let seq = |place: usize| -> Option<Seq> {
            Some(Seq(u64::try_from(rows.first()?.get::<_, Option<i64>>(place)?).ok()?))
        };
        Ok(seq(0).zip(seq(1)))
    }
}

/// The event of a row. Rows of earlier versions have no checksum.
fn checked(seq: i64, json: String, sum: Option<i64>) -> Result<Line, Malformed> {
    if sum.is_some_and(|sum| sum != checksum(json.as_bytes())) {
        return Err("its checksum does not match".into());
    }
    let line = Line::stored(json.into())?;
    if column(line.seq) != seq {
        return Err(format!("it holds event {}", line.seq).into());
    }
    Ok(line)
}

/// A seq as a column value. No session reaches the limit.
fn column(seq: Seq) -> i64 {
    i64::try_from(seq.0).unwrap_or(i64::MAX)
}

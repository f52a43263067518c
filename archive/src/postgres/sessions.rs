//! The table `sessions`. A writer reads a row, checks its incarnation, and then writes on the
//! condition that the row is unchanged.

use model::api::SessionRow;
use model::ending::NumberedLife;
use model::ids::Seq;
use objects::formats::SessionDocument;
use objects::store::{ArchiveError, ArchiveResult, Listed};
use tokio_postgres::types::Type;

use super::columns::{Parameter, incarnation_key, key};
use super::{OTHER_INCARNATION, PAGE_ROWS, Postgres, TRIES, lost_races};

/// A session's row as it was read.
pub(super) struct ArchivedSession {
    pub(super) document: SessionDocument,
    /// The column `session_json`, which rows of other versions lack.
    exact: Option<String>,
    is_erasing: bool,
}

/// The first three parameters of each statement that changes a session or its events.
#[derive(Clone)]
pub(super) struct Fence {
    pub(super) id: String,
    pub(super) incarnation: String,
    /// The `session_json` that the row must still have. It names the row's incarnation.
    pub(super) exact: Option<String>,
}

/// A column with a further document of a session.
#[derive(Debug, Clone, Copy)]
pub(super) enum DocumentColumn {
    Context,
    Record,
}

/// The condition that the row of a [`Fence`] is unchanged.
pub(super) const UNCHANGED: &str = "id = $1::text and session_json is not distinct from $3::text";

impl ArchivedSession {
    fn parse(
        id: &str,
        (json, is_exact, is_erasing): (String, bool, bool),
    ) -> ArchiveResult<ArchivedSession> {
        let document = SessionDocument::parse(json.as_bytes())
            .map_err(|why| ArchiveError::BadData(format!("session {id} is damaged: {why}")))?;
        Ok(ArchivedSession { document, exact: is_exact.then_some(json), is_erasing })
    }
}

impl Fence {
    pub(super) fn new(incarnation: &NumberedLife, there: Option<ArchivedSession>) -> Fence {
        let exact = there.and_then(|there| there.exact);
        Fence { id: key(incarnation.session()), incarnation: incarnation_key(incarnation), exact }
    }

    /// The fence's parameters, followed by others.
    pub(super) fn and<'a>(&'a self, others: &[Parameter<'a>]) -> Vec<Parameter<'a>> {
        let mut all: Vec<Parameter<'a>> = vec![
            (&self.id, Type::TEXT),
            (&self.incarnation, Type::TEXT),
            (&self.exact, Type::TEXT),
        ];
        all.extend_from_slice(others);
        all
    }
}

impl DocumentColumn {
    pub(super) fn name(self) -> &'static str {
        match self {
            DocumentColumn::Context => "context_json",
            DocumentColumn::Record => "record_json",
        }
    }
}

impl Postgres {
    pub(super) async fn select_session(&self, id: &str) -> ArchiveResult<Option<ArchivedSession>> {
        let schema = self.schema().await?;
        let (exact, erasing) = (schema.exact("session_json"), schema.erasing());
        let select = format!(
            "select coalesce({exact}, to_json(s)::text), {exact} is not null, {erasing}
             from sessions s where id = $1::text"
        );
        let rows = self.pool.query(&select, &[(&id, Type::TEXT)]).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        ArchivedSession::parse(id, (row.get(0), row.get(1), row.get(2))).map(Some)
    }

    /// The row of an incarnation that may be written, if the id has a row, and one of its
    /// documents.
    async fn select_living(
        &self,
        incarnation: &NumberedLife,
        column: Option<DocumentColumn>,
    ) -> ArchiveResult<(Option<ArchivedSession>, Option<String>)> {
        let fence = Fence::new(incarnation, None);
        let found = self.look_up(&fence, column).await?;
        if found.is_deleted {
            return Err(OTHER_INCARNATION);
        }
        match found.session.map(|it| ArchivedSession::parse(&fence.id, it)).transpose()? {
            Some(there) if there.is_erasing || !there.document.is_of(incarnation) => {
                Err(OTHER_INCARNATION)
            }
            there => Ok((there, found.document)),
        }
    }

    /// Stores a session unless the row is newer. Returns the fence for writes of its events.
    pub(super) async fn upsert_session(
        &self,
        incarnation: &NumberedLife,
        row: &SessionRow,
    ) -> ArchiveResult<Fence> {
        let document = SessionDocument::of(row, incarnation.generation);
        let json = document.as_is();
        for _ in 0..TRIES {
            let (there, _) = self.select_living(incarnation, None).await?;
            let is_new = there.is_none();
            let is_current = there.as_ref().is_some_and(|there| {
                document.is_older_than(&there.document) || there.document.as_is() == json
            });
            let fence = Fence::new(incarnation, there);
            if is_current {
                return Ok(fence);
            }
            if !self.write_row(&fence, row, &json, is_new).await? {
                continue;
            }
            // An insert has no row to lock, so a whole erasure may have passed it.
            if is_new && self.has_erasable_tombstone(incarnation).await? {
                self.delete_incarnation(incarnation).await?;
                return Err(OTHER_INCARNATION);
            }
            return Ok(Fence { exact: Some(json), ..fence });
        }
        Err(lost_races("session", &key(&row.id)))
    }

    pub(super) async fn select_document(
        &self,
        id: &str,
        column: DocumentColumn,
    ) -> ArchiveResult<Option<String>> {
        let has_column = match column {
            DocumentColumn::Context => self.schema().await?.has_contexts,
            DocumentColumn::Record => self.schema().await?.has_incarnations,
        };
        if !has_column {
            return Ok(None);
        }
        let select = format!("select {} from sessions where id = $1::text", column.name());
        let rows = self.pool.query(&select, &[(&id, Type::TEXT)]).await?;
        Ok(rows.first().and_then(|row| row.get(0)))
    }

    /// Stores a document in the row of an incarnation, if the row has none or `replaces` its
    /// present one.
    pub(super) async fn update_document(
        &self,
        incarnation: &NumberedLife,
        column: DocumentColumn,
        json: &str,
        replaces: impl Fn(&str) -> ArchiveResult<bool>,
    ) -> ArchiveResult<()> {
        let (id, name) = (key(incarnation.session()), column.name());
        for _ in 0..TRIES {
            let (Some(session), there) = self.select_living(incarnation, Some(column)).await?
            else {
                return Err(ArchiveError::Vanished(format!("session {id}")));
            };
            let fence = Fence::new(incarnation, Some(session));
            if let Some(there) = &there
                && (there == json || !replaces(there)?)
            {
                return Ok(());
            }
            if self.replace_document(&fence, column, there, json).await? {
                return Ok(());
            }
        }
        Err(lost_races(&format!("{name} of"), &id))
    }

    pub(super) async fn select_session_page(&self, after: Option<&str>) -> ArchiveResult<Listed> {
        let (schema, mut page) = (self.schema().await?, Listed::default());
        if !schema.has_sessions {
            return Ok(page);
        }
        // A row that is being erased lacks some of its events.
        let select = format!(
            "select id, coalesce({}, to_json(s)::text) from sessions s
             where $1::text < id and not {} order by id limit {PAGE_ROWS}",
            schema.exact("session_json"),
            schema.erasing(),
        );
        let rows = self.pool.query(&select, &[(&after.unwrap_or_default(), Type::TEXT)]).await?;
        for row in &rows {
            let (id, json): (&str, &str) = (row.get(0), row.get(1));
            let document = SessionDocument::parse(json.as_bytes());
            match document.and_then(|found| Ok((found.row(Seq(0))?, found.generation))) {
                Ok(row) => page.rows.push(row),
                Err(error) => page.damaged.push(format!("session {id:?} is damaged: {error}")),
            }
        }
        page.next = rows.get(usize::from(PAGE_ROWS) - 1).map(|row| row.get(0));
        Ok(page)
    }
}

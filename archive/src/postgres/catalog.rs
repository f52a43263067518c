//! The tables that have the archive's names, and who made them. An application's database often has
//! `sessions`, `events` or `messages` of its own, and a deletion would remove their rows.

use objects::store::{ArchiveError, ArchiveResult};
use tokio_postgres::types::Type;

use super::pool::Pool;

const NAMES: [&str; 7] = [
    "events",
    "sessions",
    "messages",
    "starcite_archive",
    "starcite_deletions",
    "starcite_redactions",
    "starcite_counters",
];

/// The columns that `events` has in every version, including the predecessor's.
const EVENT_COLUMNS: [&str; 10] = [
    "session_id",
    "seq",
    "type",
    "payload",
    "actor",
    "source",
    "metadata",
    "refs",
    "idempotency_key",
    "inserted_at",
];
/// The same for `sessions`.
const SESSION_COLUMNS: [&str; 4] = ["id", "title", "metadata", "created_at"];
/// The columns that Starcite creates between those.
const SESSION_COLUMNS_BETWEEN: [&str; 3] = ["tenant_id", "creator_id", "creator_type"];
/// The same for the predecessors' table `messages` and for the view, beside one of `MESSAGE_IDS`.
const MESSAGE_COLUMNS: [&str; 6] =
    ["seq", "role", "parts", "metadata", "token_count", "inserted_at"];
const MESSAGE_IDS: [&str; 2] = ["context_id", "conversation_id"];

/// Tables of another program that have the archive's names. Each text is for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForeignTables {
    /// The database has no archive yet, and gets none.
    Refused(String),
    /// The database has an archive already, which may hold the only copy of events.
    Shared(String),
}

/// The columns of the tables and views that the search path finds under the archive's names.
#[derive(Debug)]
pub(super) struct Catalog {
    /// Those of each table are in their order.
    columns: Vec<Column>,
}

#[derive(Debug)]
struct Column {
    table: String,
    name: String,
    is_of_view: bool,
}

impl Catalog {
    pub(super) async fn read(pool: &Pool) -> ArchiveResult<Catalog> {
        let select = "select wanted, attname::text, relkind = 'v'
            from unnest($1::text[]) as wanted, pg_class c join pg_attribute on attrelid = c.oid
            where c.oid = to_regclass(wanted) and 0 < attnum and not attisdropped order by attnum";
        let rows = pool.query(select, &[(&NAMES.as_slice(), Type::TEXT_ARRAY)]).await?;
        let columns = rows.iter().map(|row| Column {
            table: row.get(0),
            name: row.get(1),
            is_of_view: row.get(2),
        });
        Ok(Catalog { columns: columns.collect() })
    }

    /// Like [`Catalog::read`], for all that goes on to read or change the tables.
    ///
    /// # Errors
    /// [`ArchiveError::Permanent`] for [`ForeignTables::Refused`].
    pub(super) async fn read_own(pool: &Pool) -> ArchiveResult<Catalog> {
        let catalog = Catalog::read(pool).await?;
        match catalog.foreign_tables() {
            Some(ForeignTables::Refused(why)) => Err(ArchiveError::Permanent(why)),
            Some(ForeignTables::Shared(_)) | None => Ok(catalog),
        }
    }

    pub(super) fn has_table(&self, table: &str) -> bool {
        self.columns_of(table).next().is_some()
    }

    pub(super) fn has_column(&self, table: &str, column: &str) -> bool {
        self.columns_of(table).any(|name| name == column)
    }

    /// Whether a table has the columns that every version has given it.
    pub(super) fn has_original_columns(&self, table: &str) -> bool {
        let has = |column: &&str| self.has_column(table, column);
        match table {
            "events" => EVENT_COLUMNS.iter().all(has),
            "sessions" => SESSION_COLUMNS.iter().all(has),
            "messages" => MESSAGE_COLUMNS.iter().all(has) && MESSAGE_IDS.iter().any(has),
            // The other names are Starcite's own.
            _ => true,
        }
    }

    /// Whether a predecessor's table has the name of the view `messages`.
    pub(super) fn has_earlier_messages(&self) -> bool {
        let is_table = |column: &Column| column.table == "messages" && !column.is_of_view;
        self.columns.iter().any(is_table) && self.has_original_columns("messages")
    }

    pub(super) fn foreign_tables(&self) -> Option<ForeignTables> {
        let foreign: Vec<&str> = NAMES.into_iter().filter(|table| self.is_foreign(table)).collect();
        let subject = match foreign.as_slice() {
            [] => return None,
            [table] => format!("the table {table} was"),
            tables => format!("the tables {} were", tables.join(", ")),
        };

        if !self.has_table("starcite_archive") {
            return Some(ForeignTables::Refused(format!(
                "{subject} not made by Starcite, so this database cannot hold the archive; give \
                 the archive a schema of its own: run `create schema starcite`, and add \
                 `options=-csearch_path%3Dstarcite` to the database's URL"
            )));
        }
        let effect = if foreign == ["messages"] {
            "so the archive lacks its view of that name"
        } else {
            "and the archive may change or delete another program's rows"
        };
        Some(ForeignTables::Shared(format!(
            "{subject} apparently not made by Starcite, {effect}; move the archive to a schema of \
             its own (see \"A shared database\" in docs/operating/archive.md)"
        )))
    }

    fn is_foreign(&self, table: &str) -> bool {
        if !self.has_table(table) {
            return false;
        }
        if !self.has_original_columns(table) {
            return true;
        }

        // Many applications have the few columns of `sessions`, so it needs further evidence.
        match table {
            "sessions" if self.has_table("starcite_archive") => self.began_as_other_sessions(),
            "sessions" => !self.has_original_columns("events"),
            _ => false,
        }
    }

    /// Whether `sessions` was created with a column that no version has. A column that an operator
    /// has added proves nothing, and comes after the original ones.
    fn began_as_other_sessions(&self) -> bool {
        let names: Vec<&str> = self.columns_of("sessions").collect();
        let last_original = names.iter().rposition(|name| SESSION_COLUMNS.contains(name));
        let is_known =
            |name: &&str| SESSION_COLUMNS.contains(name) || SESSION_COLUMNS_BETWEEN.contains(name);
        !names[..last_original.unwrap_or(0)].iter().all(is_known)
    }

    fn columns_of(&self, table: &str) -> impl Iterator<Item = &str> {
        let columns = self.columns.iter().filter(move |column| column.table == table);
        columns.map(|column| column.name.as_str())
    }
}

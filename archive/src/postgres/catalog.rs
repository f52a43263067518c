//! The tables that have the archive's names, and who made them. An application's database often has
//! `sessions`, `events` or `messages` of its own, and a deletion would remove their rows.
//! The catalog also has the database's encoding, which decides whether it can hold every chat.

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
/// The columns that only the predecessor gives `sessions`, wherever they are.
const PREDECESSOR_COLUMNS: [&str; 2] = ["archived_seq", "creator_principal"];
/// The columns of the predecessors' table `messages` and of the view, beside one of `MESSAGE_IDS`.
const MESSAGE_COLUMNS: [&str; 6] =
    ["seq", "role", "parts", "metadata", "token_count", "inserted_at"];
const MESSAGE_IDS: [&str; 2] = ["context_id", "conversation_id"];

/// What makes a database unfit for the archive. Each text is for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DatabaseFault {
    /// Neither servers nor commands use the database.
    Refused(String),
    /// The database has an archive already, which harms no other program there.
    Tolerated(String),
}

impl DatabaseFault {
    pub(crate) fn into_text(self) -> String {
        let (DatabaseFault::Refused(text) | DatabaseFault::Tolerated(text)) = self;
        text
    }
}

/// The columns of the tables and views that the search path finds under the archive's names.
#[derive(Debug)]
pub(super) struct Catalog {
    encoding: String,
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
        // The outer join gives a database without tables a row too.
        let select =
            "select current_setting('server_encoding'), wanted, attname::text, relkind = 'v'
            from (select) as once left join (unnest($1::text[]) as wanted
                join pg_class c on c.oid = to_regclass(wanted)
                join pg_attribute on attrelid = c.oid and 0 < attnum and not attisdropped) on true
            order by attnum";
        let rows = pool.query(select, &[(&NAMES.as_slice(), Type::TEXT_ARRAY)]).await?;
        let encoding = rows.first().expect("an outer join has a row").get(0);
        let columns = rows.iter().filter_map(|row| {
            let table = row.get::<_, Option<String>>(1)?;
            Some(Column { table, name: row.get(2), is_of_view: row.get(3) })
        });
        Ok(Catalog { encoding, columns: columns.collect() })
    }

    /// Like [`Catalog::read`], for all that goes on to read or change the tables.
    ///
    /// # Errors
    /// [`ArchiveError::Permanent`] for [`DatabaseFault::Refused`].
    pub(super) async fn read_own(pool: &Pool) -> ArchiveResult<Catalog> {
        let catalog = Catalog::read(pool).await?;
        match catalog.fault() {
            Some(DatabaseFault::Refused(why)) => Err(ArchiveError::Permanent(why)),
            Some(DatabaseFault::Tolerated(_)) | None => Ok(catalog),
        }
    }

    pub(super) fn has_table(&self, table: &str) -> bool {
        self.columns_of(table).next().is_some()
    }

    pub(super) fn has_column(&self, table: &str, column: &str) -> bool {
        self.columns_of(table).any(|name| name == column)
    }

    /// Whether a table has the columns that every version has given it.
    fn has_original_columns(&self, table: &str) -> bool {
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

    /// The worst fault of the database.
    pub(super) fn fault(&self) -> Option<DatabaseFault> {
        let faults = [self.foreign_tables(), self.wrong_encoding()].into_iter().flatten();
        faults.min_by_key(|fault| matches!(fault, DatabaseFault::Tolerated(_)))
    }

    /// Other encodings lack characters, and the `jsonb` of SQL_ASCII refuses their escapes.
    pub(super) fn wrong_encoding(&self) -> Option<DatabaseFault> {
        if self.encoding == "UTF8" {
            return None;
        }
        let cause = format!(
            "the database has the encoding {}, which cannot hold every character",
            self.encoding
        );
        let create = "`create database NAME template template0 encoding 'UTF8'`";
        // The predecessor's archive has only its events.
        Some(if self.has_table("starcite_archive") || self.has_table("events") {
            DatabaseFault::Tolerated(format!(
                "{cause}, so some chats stay only on the nodes; run {create}, and move the \
                 archive there (see \"The database's encoding\" in docs/operating/archive.md)"
            ))
        } else {
            DatabaseFault::Refused(format!("{cause}; give the archive another one: run {create}"))
        })
    }

    pub(super) fn foreign_tables(&self) -> Option<DatabaseFault> {
        let foreign: Vec<&str> = NAMES.into_iter().filter(|table| self.is_foreign(table)).collect();
        let subject = match foreign.as_slice() {
            [] => return None,
            [table] => format!("the table {table} was"),
            tables => format!("the tables {} were", tables.join(", ")),
        };

        if !self.has_table("starcite_archive") {
            return Some(DatabaseFault::Refused(format!(
                "{subject} not made by Starcite, so this database cannot hold the archive; give \
                 the archive a schema of its own: run `create schema starcite`, and add \
                 `options=-csearch_path%3Dstarcite` to the database's URL"
            )));
        }
        let remedy = "move the archive to a schema of its own (see \"A shared database\" in \
                      docs/operating/archive.md)";
        Some(if foreign == ["messages"] {
            DatabaseFault::Tolerated(format!(
                "{subject} apparently not made by Starcite, so the archive lacks its view of that \
                 name; {remedy}"
            ))
        } else {
            DatabaseFault::Refused(format!(
                "{subject} apparently not made by Starcite, and the archive would change or delete \
                 another program's rows; {remedy}"
            ))
        })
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
        if names.iter().any(|name| PREDECESSOR_COLUMNS.contains(name)) {
            return false;
        }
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

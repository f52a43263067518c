//! Databases in which another program has taken the archive's names.

use archive::DatabaseFault;
use model::ids::Seq;

use crate::place::{
    CLUSTER, DELETED_AT, Kind, TestArchive, check, events, incarnation, row, until, write,
};

const LOGINS: &str = "create table sessions (id varchar(255) primary key, payload text not null);
    insert into sessions values ('trip', 'state');";
const CHATS: &str = "create table sessions (id text primary key, user_id text, title text,
        metadata jsonb not null default '{}', created_at timestamptz not null);
    insert into sessions values ('trip', 'ann', 'Rome', '{}', '2026-01-01T00:00:00Z');";
const CLICKS: &str =
    "create table events (session_id text, seq bigint, type text, payload jsonb, url text);";
const MESSAGES: &str = "create table messages (id bigint, conversation_id text, body text);";
const EARLIER_EVENTS: &str = "create table events (session_id text, seq bigint, type text not null,
    payload jsonb not null, actor text not null, source text, metadata jsonb not null,
    refs jsonb not null, idempotency_key text, inserted_at timestamp(0) not null,
    primary key (session_id, seq));";
const EARLIER_SESSIONS: &str = "create table sessions (id text primary key, title text,
    metadata jsonb not null, created_at timestamp(0) not null, creator_principal jsonb);";

fn columns(place: &TestArchive) -> String {
    place.query(
        "select table_name, column_name from information_schema.columns
         where table_schema = 'public' order by 1, 2",
    )
}

/// An archive beside tables that it did not make, as releases up to 0.5.0 created it.
fn adopted(sessions: &str) -> TestArchive {
    let place = TestArchive::new(Kind::Postgres);
    place.query(&format!(
        "{sessions} {EARLIER_EVENTS}
         create table starcite_archive (single boolean primary key default true, id text not null);
         insert into starcite_archive (id) values ('00000000000000ff')"
    ));
    place
}

#[test]
#[ignore = "needs PostgreSQL"]
fn neither_a_server_nor_a_command_uses_them() {
    for (tables, subject) in [
        (&[LOGINS][..], "the table sessions was"),
        (&[CHATS], "the table sessions was"),
        (&[EARLIER_SESSIONS], "the table sessions was"),
        (&[LOGINS, EARLIER_EVENTS], "the table sessions was"),
        (&[CLICKS], "the table events was"),
        (&[MESSAGES], "the table messages was"),
        (&[CLICKS, CHATS, MESSAGES], "the tables events, sessions, messages were"),
    ] {
        let place = TestArchive::new(Kind::Postgres);
        place.query(&tables.concat());
        let before = columns(&place);

        let browser = place.browse();
        let Ok(Some(DatabaseFault::Refused(why))) = browser.database_fault() else {
            panic!("{tables:?} are not refused");
        };
        assert!(why.starts_with(subject) && why.contains("schema of its own"), "{why}");
        let written = place.start(CLUSTER).perform(write(&row("trip"), 1, &events(1, 3)));
        assert_eq!(written.unwrap_err().to_string(), why);
        assert_eq!(browser.sessions(None).unwrap_err().to_string(), why);
        assert_eq!(
            browser.erase(&incarnation(&row("trip")), DELETED_AT).unwrap_err().to_string(),
            why
        );
        assert_eq!(columns(&place), before);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_tables_of_the_predecessor_are_used() {
    let reordered = "create table sessions (id text primary key, title text, archived_seq bigint,
        metadata jsonb not null, created_at timestamp(0) not null);";
    for sessions in ["", EARLIER_SESSIONS, reordered] {
        let tables = [EARLIER_EVENTS, sessions];
        let place = TestArchive::new(Kind::Postgres);
        place.query(&tables.concat());
        let client = place.start(CLUSTER);
        client.write(&row("trip"), 1, &events(1, 3));
        assert_eq!(client.status().advice, None);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn added_columns_prove_nothing() {
    let place = TestArchive::new(Kind::Postgres);
    place.start(CLUSTER).write(&row("trip"), 1, &events(1, 3));
    place.query("alter table sessions add user_id text; alter table events add url text");
    assert_eq!(place.browse().database_fault(), Ok(None));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_existing_archive_among_them_is_refused_until_it_moves() {
    let mut place = TestArchive::new(Kind::Postgres);
    let (id, _) = place.start(CLUSTER).write(&row("new"), 1, &events(1, 3));
    // Releases up to 0.5.0 added their columns and rows to the application's table.
    let columns = "id, title, metadata, created_at, tenant_id, creator_id, creator_type, \
        updated_at, version, archived, session_json, context_json, record_json, erasing";
    place.query(&format!(
        "drop view messages; alter table sessions rename to own; {CHATS} {MESSAGES}
         alter table sessions add tenant_id text, add creator_id text, add creator_type text,
            add updated_at timestamptz, add version bigint, add archived boolean,
            add session_json text, add context_json text, add record_json text, add erasing boolean;
         insert into sessions ({columns}) select {columns} from own; drop table own"
    ));

    let Ok(Some(DatabaseFault::Refused(why))) = place.browse().database_fault() else {
        panic!("the archive is not refused");
    };
    assert!(why.starts_with("the tables sessions, messages were apparently not"), "{why}");
    let written = place.start(CLUSTER).perform(write(&row("trip"), 1, &events(1, 3)));
    assert_eq!(written.unwrap_err().to_string(), why);
    assert_eq!(
        place.browse().erase(&incarnation(&row("trip")), DELETED_AT).unwrap_err().to_string(),
        why
    );
    assert_eq!(place.query("select title from sessions where id = 'trip'"), "Rome");

    let page = include_str!("../../../docs/CHANGELOG.md");
    let (_, statements) = page.split_once("```sql\n").unwrap();
    place.query(statements.split("```").next().unwrap());
    let url = place.environment.get_mut("DATABASE_URL").unwrap();
    url.push_str("?options=-csearch_path%3Dstarcite");
    let client = place.start(CLUSTER);
    assert_eq!(client.write(&row("new"), 4, &events(4, 6)), (id, 6));
    client.write(&row("other"), 1, &events(1, 3));
    assert_eq!(client.status().advice, None);
    check(&place.browse().events(&row("new").id, Seq(1)).unwrap(), 1, &events(1, 6));
    assert_eq!(place.browse().session(&row("trip").id), Ok(None));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_existing_archive_adds_no_column_to_a_table_that_it_cannot_use() {
    let place = adopted(LOGINS);
    let client = place.start(CLUSTER);
    until("it refuses", || client.status().error.is_some_and(|it| it.contains("table sessions")));
    assert_eq!(place.query("table sessions"), "trip|state");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_existing_archive_only_warns_of_a_table_messages() {
    let place = adopted(&format!("{EARLIER_SESSIONS} {MESSAGES}"));
    let client = place.start(CLUSTER);
    client.write(&row("new"), 1, &events(1, 3));
    let advice = client.status().advice.unwrap();
    assert!(advice.starts_with("the table messages was apparently not"), "{advice}");
    assert!(!advice.contains("rename"), "{advice}");
    assert_eq!(place.browse().warning(), Ok(Some(advice)));
}

//! Databases in which another program has taken the archive's names.

use archive::ForeignTables;
use model::ids::Seq;

use crate::place::{
    CLUSTER, DELETED_AT, Kind, TestArchive, check, events, life, row, until, write,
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

/// An archive beside a table `sessions` that it did not make, as releases up to 0.5.0 created it.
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
        let Ok(Some(ForeignTables::Refused(why))) = browser.foreign_tables() else {
            panic!("{tables:?} are not refused");
        };
        assert!(why.starts_with(subject) && why.contains("schema of its own"), "{why}");
        let written = place.start(CLUSTER).perform(write(&row("trip"), 1, &events(1, 3)));
        assert_eq!(written.unwrap_err().to_string(), why);
        assert_eq!(browser.sessions(None).unwrap_err(), why);
        assert_eq!(browser.erase(&life(&row("trip")), DELETED_AT).unwrap_err(), why);
        assert_eq!(columns(&place), before);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_tables_of_the_predecessor_are_used() {
    for tables in [&[EARLIER_EVENTS][..], &[EARLIER_EVENTS, EARLIER_SESSIONS]] {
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
    assert_eq!(place.browse().foreign_tables(), Ok(None));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_existing_archive_only_warns_and_can_move() {
    let mut place = adopted(&format!("{CHATS} {MESSAGES}"));
    let client = place.start(CLUSTER);
    let (id, _) = client.write(&row("new"), 1, &events(1, 3));
    let advice = client.status().advice.unwrap();
    assert!(advice.starts_with("the tables sessions, messages were apparently not"), "{advice}");
    assert!(!advice.contains("rename"), "{advice}");
    assert_eq!(place.browse().warning(), Ok(Some(advice)));
    drop(client);

    let page = include_str!("../../../docs/operating/archive.md");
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
    until("it warns", || client.status().advice.is_some_and(|it| it.contains("table sessions")));
    assert_eq!(place.query("table sessions"), "trip|state");
}

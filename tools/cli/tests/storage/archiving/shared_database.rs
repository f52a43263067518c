//! A server whose database has an application's own tables.

use std::net::{Ipv4Addr, TcpListener};

use serde_json::json;
use services::Postgres;

use crate::harness::directory::Directory;
use crate::harness::operator::run;
use crate::harness::server::{free_port, serve};
use crate::harness::session::loose;
use crate::harness::wait::until;
use crate::storage::test_archive::{Archive, Ended};

const APPLICATION: &str = "
    create table sessions (id text primary key, user_id text, title text,
        metadata jsonb not null default '{}', created_at timestamptz not null);
    create table notes (session_id text references sessions on delete cascade, body text);
    insert into sessions values ('trip', 'ann', 'Rome', '{}', '2024-03-01T09:30:00Z');
    insert into notes values ('trip', 'Go in May.')";
const OWN_SCHEMA: &str = "options=-csearch_path%3Dstarcite";

/// Runs `serve --check`.
pub(super) fn check(archive: &Archive) -> Ended {
    let directory = Directory::new();
    let mut command = serve(&directory.path().join("data"), free_port());
    Ended::of(command.arg("--check").envs(archive.settings()))
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_archive_waits_for_a_schema_of_its_own() {
    let url = Postgres::shared().database("application");
    let query = |statements: &str| Postgres::shared().query("application", statements);
    query(APPLICATION);
    let state = || {
        query(
            "select string_agg(tablename, ' ' order by tablename),
                (select string_agg(s::text, ' ') from sessions s), (select count(*) from notes)
             from pg_tables where schemaname = 'public'",
        )
    };
    let before = state();

    let shared = Archive::at_database(&url);
    let refusal = "the table sessions was not made by Starcite";
    check(&shared).says(64, refusal).says(64, OWN_SCHEMA);
    shared.command(&["status"]).says(1, refusal);
    let mut server = shared.start_opened(&[]);
    let api = server.api();
    for id in ["trip", "kept"] {
        api.post("/v1/sessions", &json!({"id": id})).expect(201);
        api.append(id, &loose("hello")).expect(201);
    }
    api.delete("trip");
    until("the status names the way out", || {
        let (status, text) = run(&server, &["status"]);
        status != 0 && text.contains(refusal) && text.contains(OWN_SCHEMA)
    });
    let events = api.events("kept");
    server.kill();
    assert_eq!(state(), before);

    query("create schema starcite");
    let own = Archive::at_database(&format!("{url}?{OWN_SCHEMA}"));
    check(&own).says(0, "A server would start");
    server.set_environment(&own.settings());
    server.run();
    own.await_events("kept", &events);
    assert_eq!(state(), before);
}

#[test]
#[ignore = "slow"]
fn a_database_that_does_not_respond_fails_no_check() {
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("postgres://me:secret@{}/none", silent.local_addr().unwrap());
    let checked = check(&Archive::at_database(&url)).says(0, "A server would start");
    assert!(checked.output.contains("tables were not checked"), "{}", checked.output);
}

//! What an operator sees of a database that cannot hold every chat.

use serde_json::json;
use services::Postgres;

use super::shared_database::check;
use crate::storage::test_archive::{Archive, await_degraded};

#[test]
#[ignore = "needs PostgreSQL"]
fn a_wrong_encoding_is_refused_for_a_new_archive_and_degrades_an_existing_one() {
    let postgres = Postgres::shared();
    let create = "create database latin template template0 encoding 'LATIN1'";
    postgres.query("postgres", create);
    let archive = Archive::at_database(&format!("postgres://{}/latin", postgres.login()));

    check(&archive)
        .says(64, "a server would archive nothing: the database has the encoding LATIN1");
    let server = archive.start_opened(&[]);
    await_degraded(&server, "encoding 'UTF8'");
    let tables = "select count(*) from pg_tables where schemaname = 'public'";
    assert_eq!(postgres.query("latin", tables), "0");

    // An earlier release has created its archive there.
    let table = "starcite_archive (single boolean primary key default true, id text not null)";
    postgres.query("latin", &format!("create table {table}"));
    assert!(
        check(&archive).says(0, "would start").output.contains("warning: the database has the")
    );
    let api = server.api();
    let (refused, plain) = (api.session("refused"), api.session("plain"));
    api.append(&refused, &json!({"type": "t", "payload": {"text": "\u{1f600}"}})).expect(201);
    api.append_numbered(&plain, "p", 1, 3);
    archive.await_events(&plain, &api.events(&plain));
    await_degraded(&server, "cannot archive every event: the database has the encoding LATIN1");
}

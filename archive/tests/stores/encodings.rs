//! Databases whose encoding is not UTF8.

use archive::{ArchiveError, DatabaseFault};
use bytes::Bytes;
use services::Postgres;

use crate::place::{CLUSTER, Kind, TestArchive, events, row, write};

/// Each encoding, with a JSON string that it cannot hold.
const ENCODINGS: [(&str, &str); 2] = [("SQL_ASCII", r"caf\u00e9"), ("LATIN1", "\u{1f600}")];

fn database(encoding: &str) -> TestArchive {
    let place = TestArchive::new(Kind::Postgres);
    let (postgres, name) = (Postgres::shared(), &place.name);
    postgres.query("postgres", &format!("drop database \"{name}\""));
    let create = format!("create database \"{name}\" template template0 encoding '{encoding}'");
    postgres.query("postgres", &create);
    place
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_new_archive_refuses_them() {
    for (encoding, _) in ENCODINGS {
        let place = database(encoding);
        let Ok(Some(DatabaseFault::Refused(why))) = place.browse().database_fault() else {
            panic!("{encoding} is not refused");
        };
        assert!(why.contains(encoding) && why.contains("UTF8"), "{why}");
        let written = place.start(CLUSTER).perform(write(&row("trip"), 1, &events(1, 3)));
        assert_eq!(written, Err(ArchiveError::Permanent(why)));
        assert_eq!(place.query("select count(*) from pg_tables where schemaname = 'public'"), "0");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_refused_chat_costs_the_others_neither_the_archive_nor_a_connection() {
    for (encoding, text) in ENCODINGS {
        let place = database(encoding).with("DB_POOL_SIZE", "1");
        place.query(
            "create table starcite_archive (
                single boolean primary key default true, id text not null)",
        );
        let client = place.start(CLUSTER);
        client.write(&row("before"), 1, &events(1, 3));
        let connections = "select pid from pg_stat_activity
            where datname = current_database() and application_name = 'starcite'";
        let before = place.query(connections);

        let time = r#""inserted_at":"2026-01-01T00:00:00Z""#;
        let event = format!(r#"{{"seq":1,"type":"t","payload":{{"text":"{text}"}},{time}}}"#);
        let written = client.perform(write(&row("refused"), 1, &[Bytes::from(event)]));
        assert!(matches!(written, Err(ArchiveError::BadData(_))), "{encoding}: {written:?}");
        let status = client.status();
        assert_eq!(status.error, None, "{encoding}");
        assert!(status.defect.is_some_and(|defect| defect.contains(encoding)));
        client.write(&row("after"), 1, &events(1, 3));
        assert_eq!(place.query(connections), before, "{encoding}");
    }
}

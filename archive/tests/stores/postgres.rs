//! Cases of databases only: other clients use them too, and there may be a pooler in between.

use std::thread;
use std::time::{Duration, Instant};

use archive::{Archiver, Job, JobOutcome};
use services::{PgBouncer, Postgres};

use crate::place::{Client, Kind, TestArchive, check, events, read, row};

fn until(what: &str, check: impl Fn() -> bool) {
    let start = Instant::now();
    while !check() {
        assert!(start.elapsed() < Duration::from_secs(30), "never: {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

fn start(place: &TestArchive) -> Client {
    Client(Archiver::start(&place.settings()).expect("the settings can be used"))
}

/// Like `pg_dump`, which locks its tables until it ends.
const DUMP: &str = "select from events limit 1; select from sessions limit 1";

#[test]
fn a_start_during_a_dump_blocks_no_other_client() {
    let place = TestArchive::new(Kind::Postgres);
    let client = start(&place);
    client.write(&row("ses_a"), 1, &events(1, 3));
    let dump = place.hold(DUMP);
    let started = start(&place);
    started.write(&row("ses_b"), 1, &events(1, 3));
    client.write(&row("ses_a"), 4, &events(4, 6));
    drop(dump);

    // A column of this version is missing. The starting node waits for the lock, and does not block
    // others.
    place.query("alter table events drop column tenant_id");
    let dump = place.hold(DUMP);
    let started = start(&place);
    let waiting = "select count(*) from pg_stat_activity where datname = current_database() \
                   and wait_event_type = 'Lock'";
    until("the column is waited for", || place.query(waiting) != "0");
    check(&client.read(&row("ses_a"), 1, 6), 1, &events(1, 6));
    until("it says so", || {
        started.status().error.is_some_and(|why| why.contains("cannot be updated"))
    });
    drop(dump);
    until("it works then", || started.status().error.is_none());
    started.write(&row("ses_b"), 4, &events(4, 6));
}

#[test]
fn connections_keep_their_permit_until_they_are_closed() {
    let mut place = TestArchive::new(Kind::Postgres);
    place.environment.insert("DB_POOL_SIZE".to_owned(), "3".to_owned());
    let (client, row) = (start(&place), row("ses_a"));
    client.write(&row, 1, &events(1, 3));
    let connections = || -> u32 {
        let count = "select count(*) from pg_stat_activity where datname = current_database() \
                     and application_name = 'starcite'";
        place.query(count).parse().expect("a number")
    };
    let lock = place.hold("lock table events");
    thread::scope(|scope| {
        for number in 1..=3 {
            let client = &client;
            scope.spawn(move || {
                let outcome = client.perform(read(&self::row(&format!("ses_{number}")), 1, 3));
                assert!(matches!(outcome, JobOutcome::Unavailable(_)), "{outcome:?}");
            });
        }
    });
    let session = Job::Session { row: Box::new(row.clone()), number: 0, context: None };
    assert_eq!(client.perform(session), JobOutcome::SessionWritten);
    assert!(connections() <= 3, "{}", connections());
    drop(lock);
    check(&client.read(&row, 1, 3), 1, &events(1, 3));
    until("one is enough for looks at the archive", || connections() == 1);
}

/// The statements that `docs/operating/migration.md` tells operators to run.
fn documented() -> impl Iterator<Item = &'static str> {
    let page = include_str!("../../../docs/operating/migration.md");
    page.split("```sql\n").skip(1).map(|part| part.split("```").next().expect("an end"))
}

#[test]
fn the_messages_of_an_earlier_version_stay_and_are_reported() {
    let place = TestArchive::new(Kind::Postgres);
    place.query(
        r#"create table messages (conversation_id text not null, seq bigint not null, role text not null,
            parts jsonb not null, metadata jsonb not null, token_count integer not null,
            inserted_at timestamp(0) not null, primary key (conversation_id, seq));
        insert into messages values ('c', 1, 'user', '"[{\"text\":\"old\"}]"', '"{}"', 7, now())"#,
    );
    let advice = |client: &Client| client.status().advice.unwrap_or_default();
    let message = r#"{"seq":2,"type":"message","payload":{"role":"user","parts":[{"text":"new"}],"token_count":7},
        "metadata":{},"inserted_at":"2026-01-01T00:00:00Z"}"#;
    for _ in 0..2 {
        let client = start(&place);
        client.write(&row("c"), 2, &[message.into()]);
        assert!(advice(&client).contains("alter table messages rename"), "{}", advice(&client));
    }
    assert_eq!(place.query("select seq from messages"), "1");
    let mut documented = documented();
    place.query(documented.next().expect("how it is renamed"));
    let client = start(&place);
    client.write(&row("c"), 2, &[message.into()]);
    assert_eq!(advice(&client), "");
    place.query(documented.next().expect("a view"));
    let all = "select seq, parts->0->>'text', metadata from all_messages order by seq";
    assert_eq!(place.query(all), "1|old|{}\n2|new|{}");
}

#[test]
fn a_pooler_without_prepared_statements() {
    let place = TestArchive::new(Kind::Postgres);
    let Some(pooler) = PgBouncer::start(Postgres::shared()) else {
        return println!("skipped: PgBouncer cannot be installed here");
    };
    let mut place = place;
    place.environment.insert("DATABASE_URL".to_owned(), pooler.url(&place.name));
    let clients = [start(&place), start(&place)];
    thread::scope(|scope| {
        for number in 0..8 {
            let client = &clients[number % 2];
            scope.spawn(move || {
                let row = row(&format!("ses_{number}"));
                for last in 1..=10 {
                    client.write(&row, 1, &events(1, last));
                }
                check(&client.read(&row, 1, 10), 1, &events(1, 10));
            });
        }
    });
    assert!(clients.iter().all(|client| client.status().error.is_none()));
}

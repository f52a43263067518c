//! Cases of databases only: other clients use them too, and there may be a pooler in between.

use std::thread;

use archive::{ArchiveError, Conflict, Ownership, RecordDocument};
use model::api::SessionRow;
use model::ids::{Micros, Seq};
use services::{PgBouncer, Postgres};

use crate::place::{
    CLUSTER, Client, DELETED_AT, Kind, TestArchive, check, end_turn, event, events, incarnation,
    put, read, row, until, write,
};

fn start(place: &TestArchive) -> Client {
    place.start(CLUSTER)
}

/// Like `pg_dump`, which locks its tables until it ends.
const DUMP: &str = "select from events limit 1; select from sessions limit 1";

#[test]
#[ignore = "needs PostgreSQL"]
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
        started.status().error.is_some_and(|why| why.to_string().contains("cannot be updated"))
    });
    drop(dump);
    until("it works then", || started.status().error.is_none());
    started.write(&row("ses_b"), 4, &events(4, 6));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_node_accepts_the_view_that_another_created_while_it_waited() {
    let place = TestArchive::new(Kind::Postgres);
    start(&place).write(&row("ses_a"), 1, &events(1, 3));
    place.query("drop view messages; delete from starcite_archive");
    let other = place.hold(
        "select pg_advisory_xact_lock(8319381555582170213); create view messages as select 1",
    );
    let client = start(&place);
    let waiting = "select count(*) from pg_stat_activity where datname = current_database() \
                   and wait_event_type = 'Lock'";
    until("the node waits for the lock", || place.query(waiting) != "0");
    other.commit();
    until("the node has an archive", || {
        assert_eq!(client.status().error, None);
        place.query("select count(*) from starcite_archive") == "1"
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn connections_keep_their_permit_until_they_are_closed() {
    let mut place = TestArchive::new(Kind::Postgres);
    place.environment.insert("DB_POOL_SIZE".to_owned(), "3".to_owned());
    let (client, row) = (start(&place), row("ses_a"));
    client.write(&row, 1, &events(1, 3));
    for number in 1..=3 {
        client.write(&self::row(&format!("ses_{number}")), 1, &events(1, 3));
    }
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
                let outcome = client.read_once(read(&self::row(&format!("ses_{number}")), 1, 3));
                assert!(
                    matches!(outcome, Err(ArchiveError::ReadTimeout | ArchiveError::Transient(_))),
                    "{outcome:?}"
                );
            });
        }
    });
    assert_eq!(client.perform(put(&row)), Ok(()));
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
#[ignore = "needs PostgreSQL"]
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
#[ignore = "needs PostgreSQL"]
fn a_pooler_without_prepared_statements() {
    let place = TestArchive::new(Kind::Postgres);
    let pooler = PgBouncer::start(Postgres::shared());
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

#[test]
#[ignore = "needs PostgreSQL"]
fn a_changed_row_is_refused_and_one_without_a_checksum_is_read() {
    let place = TestArchive::new(Kind::Postgres);
    let row = row("chat");
    start(&place).write(&row, 1, &events(1, 3));
    // The rows of 0.2.0 have no checksum.
    place.query("update events set checksum = null");
    start(&place).write(&row, 1, &events(1, 6));
    assert_eq!(
        place.query("select min(seq), count(*) from events where checksum is not null"),
        "4|3"
    );
    check(&start(&place).read(&row, 1, 6), 1, &events(1, 6));
    for (seq, change) in [
        (6, "event_json = replace(event_json, 'event', 'Event')"),
        (5, "event_json = null"),
        (4, "checksum = checksum # 1"),
        (3, "event_json = (select event_json from events where seq = 1)"),
    ] {
        place.query(&format!("update events set {change} where seq = {seq}"));
        let outcome = start(&place).perform_read(&read(&row, 1, 6));
        let Err(why) = outcome else { panic!("{change}: {outcome:?}") };
        assert!(why.to_string().contains(&format!("event {seq} of chat is damaged")), "{why}");
        assert!(place.browse().events(&row.id, Seq(1)).is_err_and(|error| error == why));
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_long_session_is_erased_in_batches() {
    let place =
        TestArchive::new(Kind::Postgres).with("STARCITE_ARCHIVE_DB_WRITE_BATCH_SIZE", "100");
    let client = start(&place);
    client.write(&row("long"), 1, &events(1, 950));
    client.write(&row("other"), 1, &events(1, 3));
    place.query(
        "create table batches (size bigint);
         create function note() returns trigger language plpgsql security definer as
            $$ begin insert into batches select count(*) from gone; return null; end $$;
         create trigger note after delete on events referencing old table as gone
            execute function note()",
    );
    client.erase(incarnation(&row("long")));
    assert_eq!(place.query("select max(size), sum(size) from batches"), "100|950");
    assert_eq!(place.query("select id, (select count(*) from events) from sessions"), "other|3");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_erasure_waits_for_an_insert_that_has_begun() {
    let place = TestArchive::new(Kind::Postgres);
    let (writer, leader, row) = (start(&place), start(&place), row("chat"));
    writer.write(&row, 1, &events(1, 3));
    // A client that is still starting may wait for a lock too.
    until("the leader has started", || leader.status().ownership == Ownership::Owner);
    let waiting = || {
        place.query(
            "select count(*) from pg_stat_activity
             where datname = current_database() and wait_event_type = 'Lock'",
        )
    };
    thread::scope(|scope| {
        // The writer inserts events 4 and 5, and then waits for this transaction.
        let blocker = place.hold(
            "insert into events (session_id, seq, type, payload, actor, inserted_at)
             values ('chat', 6, 't', '{}', '', now())",
        );
        scope.spawn(|| writer.perform(write(&row, 4, &events(4, 6))));
        until("the insert waits", || waiting() == "1");
        scope.spawn(|| leader.erase(incarnation(&row)));
        until("the erasure waits too", || waiting() == "2");
        drop(blocker);
    });
    assert_eq!(place.query("select count(*), (select count(*) from sessions) from events"), "0|0");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn many_sessions_share_a_transaction() {
    let place = TestArchive::new(Kind::Postgres);
    let client = start(&place);
    let rows: Vec<_> = (0..300).map(|number| row(&format!("chat {number}"))).collect();
    let check = |written: &str| {
        assert_eq!(place.query(&format!("select count(*) from {written}")), "300");
        let transactions =
            place.query(&format!("select count(distinct xmin::text) from {written}"));
        assert!(transactions.parse::<u32>().unwrap() <= 100, "{transactions} for {written}");
    };
    client.perform_together(rows.iter().map(put));
    check("sessions");
    let append =
        |row: &SessionRow| write(row, 1, &[event(1, &format!(r#"{{"of":"{}"}}"#, row.id))]);
    client.perform_together(rows.iter().map(append));
    check("events where payload->>'of' = session_id");
    let rename = |row: &SessionRow| {
        put(&SessionRow { title: Some(row.id.as_str().into()), version: 2, ..row.clone() })
    };
    client.perform_together(rows.iter().map(rename));
    check("sessions where title = id");
    let end = |row| {
        let record = RecordDocument::new(incarnation(row), row, [1].into());
        end_turn(incarnation(row), record)
    };
    client.perform_together(rows.iter().map(end));
    check("sessions where 0 < strpos(record_json, id)");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_refused_session_does_not_affect_its_batch() {
    let place = TestArchive::new(Kind::Postgres);
    let client = start(&place);
    let ids = ["first", "second", "deleted", "differs", "invalid", "last"];
    let archive = ids.map(|id| client.write(&row(id), 1, &events(1, 1)).0)[0];
    client.erase(incarnation(&row("deleted")));
    let invalid = r#"{"seq":2,"type":"t","payload":{},"inserted_at":"then"}"#;
    let jobs = ids.map(|id| match id {
        "differs" => write(&row(id), 1, &[event(1, "{}")]),
        "invalid" => write(&row(id), 2, &[invalid.into()]),
        _ => write(&row(id), 1, &events(1, 3)),
    });
    for (id, outcome) in ids.into_iter().zip(start(&place).perform_together(jobs)) {
        match id {
            "deleted" => assert_eq!(outcome, Err(ArchiveError::Conflict(Conflict::Incarnation))),
            "differs" => assert_eq!(outcome, Err(ArchiveError::Conflict(Conflict::Event(Seq(1))))),
            "invalid" => assert!(matches!(outcome, Err(ArchiveError::BadData(_))), "{outcome:?}"),
            _ => assert_eq!(outcome, Ok((archive, Seq(3)))),
        }
    }
    assert_eq!(place.query("select count(*) from events"), "11");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_command_retries_a_statement_whose_connection_breaks() {
    let place = TestArchive::new(Kind::Postgres);
    start(&place).write(&row("chat"), 1, &events(1, 3));
    thread::scope(|scope| {
        let lock = place.hold("lock table events");
        let read = scope.spawn(|| place.browse().events(&row("chat").id, Seq(1)));
        let end = "select pg_terminate_backend(pid) from pg_stat_activity
            where datname = current_database() and wait_event_type = 'Lock'";
        until("the connection is ended", || !place.query(end).is_empty());
        drop(lock);
        check(&read.join().unwrap().unwrap(), 1, &events(1, 3));
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_sweep_passes_all_pages_of_tombstones() {
    let place = TestArchive::new(Kind::Postgres);
    let (client, browser) = (start(&place), place.browse());
    let last = row("chat 999");
    client.write(&last, 1, &events(1, 3));
    for number in 0..1_010 {
        browser.erase(&incarnation(&row(&format!("chat {number}"))), DELETED_AT).unwrap();
    }
    assert_eq!(browser.all_deletions().unwrap().len(), 1_010);
    // 0.2.0 checked no row when it inserted events, and may have left such orphans.
    place.write_past_tombstones(&last, &events(1, 3));
    place.query("delete from sessions");
    let sweep = |after| client.sweep(Micros(0), after);
    let Ok(after @ Some(_)) = sweep(None) else { panic!("there are two pages") };
    assert_eq!(place.query("select count(*) from events"), "3");
    assert_eq!(sweep(after), Ok(None));
    assert_eq!(place.query("select count(*) from events"), "0");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn tables_of_the_last_release_work_without_a_migration() {
    let place = TestArchive::new(Kind::Postgres);
    let (kept, deleted) = (row("kept"), row("deleted"));
    let migrating = start(&place);
    migrating.write(&kept, 1, &events(1, 3));
    drop(migrating);
    until("it has disconnected", || {
        let count = "select count(*) from pg_stat_activity where datname = current_database() \
                     and application_name = 'starcite'";
        place.query(count) == "0"
    });
    place.query(
        "drop table starcite_deletions; alter table events drop checksum;
         alter table sessions drop record_json, drop erasing;
         alter table starcite_archive drop owner_json",
    );
    let place = place.with("MIGRATE_ON_BOOT", "false");
    let client = start(&place);
    let end_turn = || {
        let record = RecordDocument::new(incarnation(&kept), &kept, [1].into());
        let outcome = client.perform(end_turn(incarnation(&kept), record));
        assert_eq!(outcome, Ok(()));
        place.browse().record(&kept.id).unwrap()
    };
    client.write(&kept, 1, &events(1, 6));
    assert_eq!(end_turn(), None);
    check(&client.read(&kept, 1, 6), 1, &events(1, 6));
    client.write(&deleted, 1, &events(1, 3));
    client.erase(incarnation(&deleted));
    assert_eq!(place.browse().sessions(None).unwrap().rows, std::slice::from_ref(&kept));
    assert_eq!(place.query("select count(*) from events"), "6");

    let advice = client.status().advice.expect("the operator gets advice");
    let (_, statements) = advice.split_once("run: ").expect("it has the statements");
    let owner = place.query("select tableowner from pg_tables where tablename = 'events'");
    place.query(&format!("set role {owner}; {statements}"));
    client.write(&kept, 7, &events(7, 7));
    assert!(end_turn().is_some());
    assert_eq!(place.query("select seq from events where checksum is not null"), "7");
    until("the advice has gone", || client.status().advice.is_none());
}

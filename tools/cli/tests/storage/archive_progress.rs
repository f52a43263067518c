//! `status` judges an archive by the events that wait for it, and names the sessions that only the
//! archive has. A stall takes half a minute to show, so each test runs its cases at the same time.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::json;
use services::{Fault, FaultyGateway, MemoryStore, Postgres, Rules};

use super::test_archive::{Archive, await_degraded, await_no_archive_problem, for_each_layout};
use crate::harness::operator::{ask, metric, run};
use crate::harness::server::Server;
use crate::harness::wait::{throughout, until, until_after};

const STALLED: &str = r#"starcite_problem{cause="archive_stalled"}"#;
const NOT_RESTORED: &str = r#"starcite_problem{cause="archive_not_restored"}"#;
/// Longer than events may wait with the flush interval of these tests.
const LONG: Duration = Duration::from_secs(36);

for_each_layout! {
    #[ignore = "slow"]
    sessions_of_a_directory_without_an_owner_are_named
}

fn create(server: &Server, id: &str) {
    server.api().post("/v1/sessions", &json!({"id": id})).expect(201);
    append(server, id);
}

fn append(server: &Server, id: &str) {
    server.api().append(id, &json!({"type": "note", "payload": {}})).expect(201);
}

/// `set_broken` makes the archive refuse the session `stuck`, while other writes succeed.
fn stalls(archive: &Archive, set_broken: impl Fn(bool), cause: &str) {
    let server = archive.start(&[]);
    create(&server, "busy");
    archive.await_events("busy", &server.api().events("busy"));

    set_broken(true);
    create(&server, "stuck");
    until_after(LONG, "the stall is noticed", || {
        append(&server, "busy");
        thread::sleep(Duration::from_millis(400));
        metric(&server.api(), STALLED) == 1.0
    });
    throughout(Duration::from_secs(3), "no other write hides the stall", || {
        append(&server, "busy");
        metric(&server.api(), STALLED) == 1.0
    });
    let said = await_degraded(&server, "has events that have waited");
    let line = said.lines().find(|line| line.contains("have waited")).unwrap();
    assert!(line.contains(cause), "{said}");
    assert_eq!(server.log().matches("archive is stalled").count(), 1, "{}", server.log());

    set_broken(false);
    archive.await_events("stuck", &server.api().events("stuck"));
    await_no_archive_problem(&server);
}

fn refused_objects_stall(layout: &str, objects: &str, cause: &str) {
    let store = MemoryStore::start(Rules::PLAIN);
    let gateway = FaultyGateway::start(&store.url());
    let archive = Archive::bucket(&store, layout).set("STARCITE_S3_ENDPOINT", &gateway.url());
    let set_broken = |is_broken| match is_broken {
        true => gateway.fail(objects, &[Fault::Page(403); 5_000]),
        false => gateway.clear(),
    };
    stalls(&archive, set_broken, cause);
}

fn hanging_writes_stall(layout: &str, objects: &str) {
    let store = MemoryStore::start(Rules::PLAIN);
    let set_broken = |is_broken| match is_broken {
        true => store.hold_targets(objects),
        false => store.release(),
    };
    stalls(&Archive::bucket(&store, layout), set_broken, "last cause: ");
}

fn a_store_that_never_responds_is_reported() {
    let store = MemoryStore::start(Rules::PLAIN);
    store.hold_all();
    let server = Archive::bucket(&store, "v1").start_opened(&[]);
    await_degraded(&server, "its archive");
    store.release();
    await_no_archive_problem(&server);
}

/// `pending` events of one session stay on the node.
fn never_stalls(archive: &Archive, pending: u64) {
    let server = archive.start(&[]);
    create(&server, "quiet");
    until("the backlog is counted", || {
        ask(&server, "/ops/status")["archive"]["pending_events"] == pending
    });
    thread::sleep(LONG);
    assert_eq!(metric(&server.api(), STALLED), 0.0);
    assert!(!server.log().contains("archive is stalled"), "{}", server.log());
}

#[test]
#[ignore = "slow"]
fn a_bucket_is_judged_by_its_progress() {
    // `stuck` in base64.
    let of_session = "/events/v1/c3R1Y2s/";
    let without_conditions = MemoryStore::start(Rules::BACKBLAZE);
    thread::scope(|scope| {
        scope.spawn(|| refused_objects_stall("v1", of_session, "session stuck; last cause: "));
        scope.spawn(|| refused_objects_stall("packed", "/packs/", "403"));
        scope.spawn(|| hanging_writes_stall("v1", of_session));
        scope.spawn(|| hanging_writes_stall("packed", "/packs/"));
        scope.spawn(a_store_that_never_responds_is_reported);
        scope.spawn(|| never_stalls(&Archive::local("packed"), 0));
        scope.spawn(|| never_stalls(&Archive::bucket(&without_conditions, "v1"), 1));
    });
}

#[test]
#[ignore = "slow"]
fn an_archive_that_falls_behind_in_waves_stays_stalled() {
    const WAVE_INTERVAL: Duration = Duration::from_secs(13);
    let store = MemoryStore::start(Rules::PLAIN);
    let server = Archive::bucket(&store, "v1").start_opened(&[]);
    let api = server.api();
    store.delay_writes(Duration::from_secs(2));

    thread::scope(|scope| {
        // A failed assertion drops the sender too.
        let (_running, stopped) = channel::<()>();
        let server = &server;
        scope.spawn(move || {
            for wave in 0.. {
                // A slow machine must not lower the rate of arrivals.
                let began = Instant::now();
                (0..200).for_each(|chat| create(server, &format!("chat-{wave}-{chat}")));
                let rest = WAVE_INTERVAL.saturating_sub(began.elapsed());
                if stopped.recv_timeout(rest) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
        });
        until_after(LONG, "the stall is noticed", || metric(&api, STALLED) == 1.0);
        throughout(WAVE_INTERVAL, "the backlog shrinks only between two waves", || {
            metric(&api, STALLED) == 1.0
        });
        await_degraded(server, "events arrive faster than the archive takes them");
    });

    store.delay_writes(Duration::ZERO);
    await_no_archive_problem(&server);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_database_is_judged_by_its_progress() {
    let set_broken = |is_broken| {
        let change = match is_broken {
            true => "add constraint not_stuck check (session_id <> 'stuck')",
            false => "drop constraint not_stuck",
        };
        Postgres::shared().query("stalling", &format!("alter table events {change}"));
    };
    stalls(&Archive::postgres("stalling"), set_broken, "not_stuck");
}

/// The archive has the session `old` with one event, and no note about an owner.
fn names_the_old_session_until_it_is_restored(archive: &Archive) {
    let await_warning = |server: &Server| {
        let warning = "warning on starcite: it has an archive with sessions that this cluster has \
                       not restored, such as old;";
        until("`status` warns", || run(server, &["status"]).1.contains(warning));
        assert_eq!(metric(&server.api(), NOT_RESTORED), 1.0);
    };
    let mut server = archive.start_opened(&[]);
    await_warning(&server);
    create(&server, "new");
    archive.await_events("new", &server.api().events("new"));

    // The note now names this cluster and no takeover, as after a start of 0.5.0.
    server.kill();
    server.run();
    await_warning(&server);
    let id = ask(&server, "/ops/status")["archive"]["id"].take();
    let record = server.data().join(format!("archive-searched-{}", id.as_str().unwrap()));
    assert!(!record.exists());

    // A client that takes the id blocks the restore only until its chat is deleted.
    create(&server, "old");
    append(&server, "old");
    server.api().delete("old");
    archive.restore(&server, &[]).says(0, "imported=1 ");
    assert_eq!(server.api().events("old").len(), 1);
    await_no_archive_problem(&server);
    until("later starts need no search", || record.exists());
}

#[test]
fn a_session_that_has_expired_needs_no_restore() {
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, "v1");
    let mut server = archive.start(&[]);
    create(&server, "brief");
    archive.await_records(&server, &["brief"]);
    let id = ask(&server, "/ops/status")["archive"]["id"].take();
    let record = server.data().join(format!("archive-searched-{}", id.as_str().unwrap()));
    until("the first search has ended", || record.exists());

    // The session expires before the archive learns of its expiry.
    store.deny_method(Some("PUT"));
    server.api().patch("/v1/sessions/brief", &json!({"ttl_seconds": 1})).expect(200);
    until("it has expired", || server.api().get("/v1/deletions/brief").status == 200);
    server.terminate();
    store.deny_method(None);

    // A directory of 0.5.0 has no record of a search.
    fs::remove_file(&record).unwrap();
    server.run();
    until("the search has ended", || {
        assert_eq!(metric(&server.api(), NOT_RESTORED), 0.0);
        record.exists()
    });
}

fn sessions_of_a_directory_without_an_owner_are_named(layout: &str) {
    let archive = Archive::local(layout);
    let time = "2026-01-01T00:00:00Z";
    let session = json!({"id": "old", "metadata": {}, "created_at": time});
    let event = json!({"seq": 1, "type": "note", "payload": {}, "actor": "a", "inserted_at": time});
    for (name, json) in [("sessions/v1/b2xk.json", session), ("events/v1/b2xk/1.ndjson", event)] {
        let path = archive.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, json.to_string()).unwrap();
    }
    names_the_old_session_until_it_is_restored(&archive);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn sessions_in_the_predecessors_tables_are_named() {
    let archive = Archive::postgres("predecessors_sessions");
    Postgres::shared().query(
        "predecessors_sessions",
        "create table sessions (
            id text primary key, tenant_id text not null, title text, metadata jsonb not null,
            creator_id text, creator_type text, archived boolean not null default false,
            archived_seq bigint not null default 0, version bigint not null default 1,
            created_at timestamp(0) not null, updated_at timestamptz not null);
        create table events (
            session_id text, seq bigint, tenant_id text not null, type text not null,
            payload jsonb not null, actor text not null, source text, metadata jsonb not null,
            refs jsonb not null, idempotency_key text, producer_id text, producer_seq bigint,
            inserted_at timestamp(0) not null, primary key (session_id, seq));
        insert into sessions (id, tenant_id, metadata, archived_seq, created_at, updated_at)
            values ('old', 'service', '{}', 1, '2026-01-01', '2026-01-01');
        insert into events (session_id, seq, tenant_id, type, payload, actor, metadata, refs,
                producer_id, producer_seq, inserted_at)
            values ('old', 1, 'service', 'note', '{}', 'a', '{}', '{}', 'p', 1, '2026-01-01')",
    );
    names_the_old_session_until_it_is_restored(&archive);
}

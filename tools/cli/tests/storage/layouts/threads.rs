//! A node with more cores archives with more threads and more requests at once.

use std::fs;
use std::time::Duration;

use services::{Lists, MemoryStore, Rules};

use super::{Archive, append, await_evicted, create, in_both_layouts, read};
use crate::harness::archive::CRAMPED;
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{ask, metric};
use crate::harness::server::Server;
use crate::harness::wait::{throughout, until};
use crate::storage::test_archive::await_no_archive_problem;

in_both_layouts! {
    sixteen_cores_archive_evict_and_erase
    sixteen_cores_write_twice_as_much_at_once_as_eight
}

/// Each shard takes 128 MiB for its log. So these servers have fewer shards than cores.
fn cores<'a>(count: &'a str, shards: &'a str) -> [(&'a str, &'a str); 4] {
    [
        ("STARCITE_CORES", count),
        ("STARCITE_SHARDS", shards),
        ("STARCITE_NUM_GROUPS", shards),
        ("STARCITE_PIN", "off"),
    ]
}

fn archiver_threads(server: &Server) -> usize {
    let tasks = fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap().flatten();
    let names = tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| name.trim() == "archiver").count()
}

fn await_no_backlog(server: &Server) {
    until("the status shows no backlog", || {
        ask(server, "/ops/status")["archive"]["pending_events"] == 0
    });
}

fn sixteen_cores_write_twice_as_much_at_once_as_eight(layout: &str) {
    const CHATS: u32 = 64;
    let (objects, writes_per_thread) = match layout {
        "packed" => ("/packs/", 1),
        _ => ("/events/v1/", 16),
    };
    for (count, threads) in [("8", 1), ("16", 2)] {
        // The first round of the archiver must find all chats. Some of them share a lock, so four
        // shards offer more writes than the node permits.
        let mut server = Server::start_with(&cores(count, "4"));
        for id in (0..CHATS).map(|chat| format!("chat-{chat}")) {
            create(&server.api(), &id);
            append(&server.api(), &id, 1, "news");
        }
        server.kill();

        let store = MemoryStore::start(Rules { lists: Lists::Full, ..Rules::PLAIN });
        store.hold_targets(objects);
        server.add_environment(&Archive::bucket(&store, layout).settings());
        server.run();
        let writes = threads * writes_per_thread;
        until("each thread writes", || writes <= store.held());
        throughout(Duration::from_millis(300), "no further write begins", || {
            store.held() == writes
        });
        until("the node has its threads", || archiver_threads(&server) == threads);

        store.release();
        // Just after a start, the status may not have counted the backlog yet.
        let written = || metric(&server.api(), "starcite_archive_attempted_total");
        until("all events are written", || f64::from(CHATS) <= written());
        await_no_backlog(&server);
        assert_eq!(written(), f64::from(CHATS), "one thread writes each event");
    }
}

fn sixteen_cores_archive_evict_and_erase(layout: &str) {
    check_erasure(&Archive::local(layout));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn sixteen_cores_archive_evict_and_erase_in_postgres() {
    check_erasure(&Archive::postgres("sixteen_cores"));
}

fn check_erasure(archive: &Archive) {
    let server = archive.start(&[&cores("16", "2")[..], &CRAMPED, &[AT_ONCE]].concat());
    let api = server.api();
    let ids = Vec::from_iter((0..9).map(|chat| format!("chat-{chat}")));
    let text = |id: &str| format!("the text of {id}");
    for id in &ids {
        create(&api, id);
        append(&api, id, 400, &text(id));
    }
    for id in &ids {
        await_evicted(&api, id);
        let events = read(&api, id);
        assert!(events.iter().all(|event| event["payload"]["text"] == text(id)), "{id}");
        archive.await_events(id, &events);
    }

    let (kept, erased) = ids.split_first().unwrap();
    let (deleted, redacted) = erased.split_at(4);
    for (deleted, redacted) in deleted.iter().zip(redacted) {
        // These events are on their way to the archive during the erasure.
        append(&api, deleted, 1, &text(deleted));
        api.delete(deleted);
        append(&api, redacted, 1, &text(redacted));
        api.redact(redacted, 1, 401);
    }
    for (deleted, redacted) in deleted.iter().zip(redacted) {
        api.await_erased(deleted);
        api.await_redacted(redacted);
        assert!(!archive.has_text(&text(deleted)) && !archive.has_text(&text(redacted)));
        archive.await_events(redacted, &read(&api, redacted));
    }

    assert!(archive.has_text(&text(kept)));
    assert!(archive.says(&["verify"]).contains("\"faults\":0"));
    await_no_backlog(&server);
    await_no_archive_problem(&server);
}

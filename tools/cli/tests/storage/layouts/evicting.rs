//! Which events leave the disks, and what their readers get.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde_json::json;
use services::{Lists, MemoryStore, Rules};

use super::{Archive, COLD, append, await_evicted, create, evicted, in_both_layouts, read};
use crate::harness::archive::CRAMPED;
use crate::harness::operator::{metric, run};
use crate::harness::server::Server;
use crate::harness::wait::until;

in_both_layouts! {
    a_changed_bit_is_found_and_never_served
    short_chats_do_not_hold_long_ones_on_the_disk
    an_active_chat_opens_without_the_archive
}

/// The read cache forgets at once.
const NO_CACHE: [(&str, &str); 2] = [
    ("STARCITE_ARCHIVE_READ_CACHE_TTL_MS", "1"),
    ("STARCITE_ARCHIVE_READ_CACHE_CLEANUP_INTERVAL_MS", "10"),
];

fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn a_changed_bit_is_found_and_never_served(layout: &str) {
    let archive = Archive::local(layout);
    let (server, events) = evicted(&archive, &NO_CACHE);
    let api = server.api();
    archive.says(&["verify"]);
    for path in files(&archive.path()) {
        // The server may remove a pack and its folder at any time.
        let Ok(mut file) = File::options().read(true).write(true).open(path) else { continue };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        if histories::stored_text::find(&bytes, COLD).is_some() {
            // In plain text a letter changes its case, so the line is still JSON.
            let plain = bytes.windows(COLD.len()).position(|text| text == COLD.as_bytes());
            let place = plain.unwrap_or(bytes.len() / 2);
            file.write_all_at(&[bytes[place] ^ 0x20], place as u64).unwrap();
        }
    }
    let first = "/v1/sessions/cold/events?cursor=0&limit=1";
    until("the read is refused", || {
        let response = api.get(first);
        response.status == 503 || {
            assert_eq!(response.expect(200)["events"][0], events[0]);
            false
        }
    });
    api.get(first).refused(503, "archive_read_unavailable");
    let verified = archive.command(&["verify"]);
    let said = verified.output + &verified.errors;
    // The name of the object has the id in Base64.
    assert!(verified.status != Some(0) && said.contains("/Y29sZA/"), "{said}");
}

fn short_chats_do_not_hold_long_ones_on_the_disk(layout: &str) {
    let archive = Archive::local(layout);
    let server = archive.start(&CRAMPED);
    let api = server.api();
    for chat in 0..30 {
        let id = format!("chat-{chat}");
        create(&api, &id);
        append(&api, &id, if chat % 10 == 0 { 500 } else { 200 }, " word");
    }
    await_evicted(&api, "chat-0");
    if layout == "packed" {
        await_evicted(&api, "chat-1");
    }
    assert_eq!((read(&api, "chat-0").len(), read(&api, "chat-1").len()), (500, 200));
}

fn an_active_chat_opens_without_the_archive(layout: &str) {
    let archive = Archive::local(layout);
    let (server, events) = evicted(&archive, &NO_CACHE);
    let api = server.api();
    let entries = fs::read_dir(archive.path()).unwrap().map(|entry| entry.unwrap().path());
    let folders: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    for folder in folders {
        // The server removes the folder of packs with the last pack.
        let moved = fs::rename(&folder, folder.with_extension("moved"));
        assert!(moved.is_ok() || folder.ends_with("packs"), "{moved:?}");
    }
    let page = |query: &str| api.get(&format!("/v1/sessions/cold/events?{query}"));
    until("the first events are unavailable", || page("cursor=0&limit=1").status == 503);
    assert!(page("last=100").expect(200)["events"].as_array().unwrap()[..] == events[416..]);
}

/// A server that has evicted the idle chats `opened` and `appended`, of 30 events each.
fn with_idle_chats(archive: &Archive) -> Server {
    let server = archive.start(&CRAMPED);
    let api = server.api();
    let (at, ids) = ("2026-01-01T00:00:00Z", ["opened", "appended"]);
    let mut lines = vec![json!({"export": {"format": 1}})];
    for id in ids {
        lines.push(json!({"session": {
            "id": id, "kind": "session", "metadata": {}, "version": 1, "archived": false,
            "creator": {"tenant_id": "service", "id": "service", "type": "service"},
            "created_at": at, "updated_at": at, "last_event_at": at, "last_seq": 30,
            "complete": true, "producers": [], "idempotency_keys": [], "producer_batches": [],
        }}));
        let event =
            |seq| json!({"seq": seq, "type": "t", "payload": {"id": id}, "inserted_at": at});
        lines.extend((1..=30).map(event));
    }
    lines.push(json!({"end": {"sessions": 2, "events": 60}}));
    let file = server.directory().join("idle.ndjson");
    fs::write(&file, lines.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    let (status, said) = run(&server, &["import", file.to_str().unwrap()]);
    assert_eq!(status, 0, "{said}");
    await_evicted(&api, "appended");
    let evicted_bytes = || metric(&api, "starcite_archive_evicted_bytes_total");
    until("both chats have left", || 60.0 * 70.0 < evicted_bytes());
    server
}

#[test]
#[ignore = "slow"]
fn an_idle_chat_leaves_whole_and_opens_with_two_requests() {
    let store = MemoryStore::start(Rules { lists: Lists::Full, ..Rules::PLAIN });
    // The comparison before an eviction reads the archive too, so the count begins afterwards.
    let server = with_idle_chats(&Archive::bucket(&store, "packed"));
    let api = server.api();
    // The names of a session's objects have its id in Base64.
    let reads = |name: &str| {
        let requests = store.take_all_requests().into_iter();
        requests.filter(|it| it.starts_with("GET") && it.contains(name)).collect::<Vec<_>>()
    };
    let lookups = || metric(&api, "starcite_archive_read_cache_lookups_total");
    until("the chat is opened from the archive", || {
        let before = lookups();
        store.take_all_requests();
        let response = api.get("/v1/sessions/opened/events?last=20");
        if response.status == 503 {
            return false;
        }
        assert_eq!(response.expect(200)["events"][19]["seq"], 30);
        let reads = reads("b3BlbmVk");
        assert!(reads.len() <= 2, "{reads:?}");
        before < lookups()
    });
    store.hold_all();
    let appended = api.append("appended", &json!({"type": "t", "payload": {}})).expect(201);
    assert_eq!(appended["seq"], 31);
    store.release();
    assert_eq!(read(&api, "appended").len(), 31);
}

#[test]
#[ignore = "slow"]
fn a_list_shows_the_new_event_of_an_evicted_chat_while_the_archive_hangs() {
    let store = MemoryStore::start(Rules { lists: Lists::Full, ..Rules::PLAIN });
    let mut server = with_idle_chats(&Archive::bucket(&store, "packed"));
    server.await_durable_eviction("appended");
    // The restart empties the cache.
    server.kill();
    server.run();
    let api = server.api();

    store.hold_all();
    api.append("appended", &json!({"type": "t", "payload": {}})).expect(201);
    let list = api.get("/v1/sessions?limit=1&include=last_event").expect(200);
    store.release();
    assert_eq!(list["sessions"][0]["last_event"]["seq"], 31, "{list}");
}

#[test]
#[ignore = "slow"]
fn an_idle_chat_leaves_whole_for_postgres_and_reads_back() {
    let server = with_idle_chats(&Archive::postgres("idle_chats"));
    let api = server.api();
    let lookups = || metric(&api, "starcite_archive_read_cache_lookups_total");
    until("the newest event comes from the archive", || {
        let before = lookups();
        assert_eq!(api.events_page("opened", "cursor=29")["events"][0]["seq"], 30);
        before < lookups()
    });
    append(&api, "appended", 1, "later");
    for (id, count) in [("opened", 30), ("appended", 31)] {
        let events = read(&api, id);
        assert!(events.iter().map(|event| event["seq"].as_u64()).eq((1..=count).map(Some)));
        assert!(events[..30].iter().all(|event| event["payload"] == json!({"id": id})));
    }
}

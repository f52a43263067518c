//! What holds for an archive in each layout, and on the way from `v1` to `packed`.

mod copies;
mod defaults;
mod deleting;
mod evicting;
mod owners;
mod reconciling;
mod redacting;
mod released;
mod scheduling;
mod stores;
mod switching;
mod threads;

use serde_json::{Value, json};

use super::test_archive::Archive;
use crate::harness::archive::CRAMPED;
use crate::harness::operator::metric;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// Creates a slow test of each case for each layout.
macro_rules! in_both_layouts {
    ($($case:ident)*) => {
        crate::storage::test_archive::for_each_layout!($(#[ignore = "slow"] $case)*);
    };
}
use in_both_layouts;

/// The text in the events of [`evicted`].
const COLD: &str = "evicted text";

fn create(api: &Api, id: &str) {
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
}

/// A session's last seq, as soon as its group has a leader.
fn last_seq(api: &Api, id: &str) -> usize {
    let mut last = None;
    until("the session is available", || {
        let response = api.get(&format!("/v1/sessions/{id}"));
        if response.status != 503 {
            last = response.expect(200)["last_seq"].as_u64();
        }
        last.is_some()
    });
    usize::try_from(last.unwrap()).unwrap()
}

/// Appends a batch of events with one text, as soon as the server has room for it. An attempt that
/// got a 503 may have taken effect, so `expected_seq` keeps the next one from doubling the batch.
fn append(api: &Api, id: &str, count: usize, text: &str) {
    let before = last_seq(api, id);
    let events = vec![json!({"type": "t", "payload": {"text": text}}); count];
    let batch = json!({"expected_seq": before, "events": events});
    until("there is room", || {
        let response = api.append(id, &batch);
        assert!([201, 409, 429, 503].contains(&response.status), "{response:?}");
        [201, 409].contains(&response.status)
    });
    assert_eq!(last_seq(api, id), before + count, "{id}");
}

/// All events of a session. On a busy machine a read of the archive may time out, and is repeated.
fn read(api: &Api, id: &str) -> Vec<Value> {
    let mut events: Vec<Value> = Vec::new();
    until("the session is read", || {
        let (cursor, last) = (events.len(), last_seq(api, id));
        let response = api.get(&format!("/v1/sessions/{id}/events?cursor={cursor}&limit=1000"));
        if response.status != 503 {
            events.append(response.expect(200)["events"].as_array_mut().unwrap());
        }
        last == events.len()
    });
    events
}

/// Waits until a read of a session's first event needs the archive.
#[track_caller]
fn await_evicted(api: &Api, id: &str) {
    let lookups = || metric(api, "starcite_archive_read_cache_lookups_total");
    until("the first event is evicted", || {
        let before = lookups();
        api.get(&format!("/v1/sessions/{id}/events?cursor=0&limit=1"));
        let is_evicted = before < lookups();
        // A shard keeps a block in memory until a reader reaches its end.
        read(api, id);
        is_evicted
    });
}

/// A server whose session `cold` has 516 events, the first of which are evicted.
fn evicted(archive: &Archive, settings: &[(&str, &str)]) -> (Server, Vec<Value>) {
    let server = archive.start(&[&CRAMPED, settings].concat());
    let api = server.api();
    create(&api, "cold");
    for _ in 0..2 {
        append(&api, "cold", 258, COLD);
    }
    await_evicted(&api, "cold");
    server.await_durable_eviction("cold");
    let events = read(&api, "cold");
    archive.await_events("cold", &events);
    (server, events)
}

//! Settings of archives, and a server whose events have left its disk.

use archive::Browser;
use model::config::ArchiveSettings;
use serde_json::{Value, json};

use crate::harness::directory::Directory;
use crate::harness::operator::{ask, metric};
use crate::harness::pages::backwards;
use crate::harness::phoenix::Phoenix;
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::sse::Stream;
use crate::harness::wait::until;

/// Settings with so little space that all archived events are evicted.
pub(crate) const CRAMPED: [(&str, &str); 4] = [
    ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100"),
    ("STARCITE_EVENT_STORE_MAX_SIZE", "2MB"),
    ("STARCITE_DISK_MAX_SIZE", "1MB"),
    ("STARCITE_ARCHIVE_READ_CACHE_MAX_SIZE", "1MB"),
];

/// An archive in a directory. This and [`s3`] have the layout `v1` unless a later setting names
/// another, because it gives a session its own objects at the first flush.
pub(crate) fn local(directory: &Directory) -> [(&'static str, String); 3] {
    let path = directory.path().join("archive").to_str().unwrap().to_owned();
    [
        ("STARCITE_ARCHIVE_ADAPTER", "local".to_owned()),
        ("STARCITE_ARCHIVE_DIR", path),
        ("STARCITE_ARCHIVE_LAYOUT", "v1".to_owned()),
    ]
}

pub(crate) fn s3(bucket: &services::Bucket) -> [(&'static str, &str); 6] {
    [
        ("STARCITE_ARCHIVE_ADAPTER", "s3"),
        ("STARCITE_S3_BUCKET", &bucket.name),
        ("STARCITE_S3_ENDPOINT", &bucket.endpoint),
        ("STARCITE_S3_ACCESS_KEY_ID", &bucket.access_key_id),
        ("STARCITE_S3_SECRET_ACCESS_KEY", &bucket.secret_access_key),
        ("STARCITE_ARCHIVE_LAYOUT", "v1"),
    ]
}

pub(crate) fn borrowed<'a>(pairs: &'a [(&'static str, String)]) -> Vec<(&'a str, &'a str)> {
    pairs.iter().map(|(name, value)| (*name, value.as_str())).collect()
}

/// Gives an archive's owner 21 s instead of 3 s to reject the next claim, so that a pause does not
/// cost it the archive. A gift records the longest check interval, which stays until a rejection.
pub(crate) fn prolong_next_claim(owner: &Server, settings: &[(&str, &str)]) {
    let status = || ask(owner, "/ops/status")["archive"].take();
    until("the server owns the archive", || status()["ownership"] == "owner");
    let cluster = u64::from_str_radix(status()["cluster"].as_str().unwrap(), 16).unwrap();
    let pairs = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let browser = Browser::new(&ArchiveSettings::read(&pairs.collect()).unwrap()).unwrap();
    let holder = serde_json::from_value(status()["holder"].take()).unwrap();
    browser.give_to(cluster, holder).unwrap();
}

/// The beginning of the text in an event of [`fill`]. A pack stores each string in one piece.
pub(crate) fn marker(n: u64) -> String {
    format!("filled event {n}: ")
}

/// Appends events `first` to `last` of four kilobytes each.
pub(crate) fn fill(api: &Api, id: &str, first: u64, last: u64) {
    (first..=last).for_each(|n| append(api, id, &filled(n)));
}

fn filled(n: u64) -> Value {
    let payload = json!({"n": n, "text": marker(n) + &noise(n, 4_000)});
    json!({"type": "content", "payload": payload, "producer_id": "p", "producer_seq": n})
}

fn append(api: &Api, id: &str, body: &Value) {
    until("a flush has made room", || {
        let response = api.append(id, body);
        assert!([201, 429].contains(&response.status), "{response:?}");
        response.status == 201
    });
}

/// A server that has evicted most of a session, with the session's id and events.
pub(crate) fn evicted(environment: &[(&str, &str)]) -> (Server, String, Vec<Value>) {
    let server = Server::start_with(&[environment, &CRAMPED].concat());
    let api = server.api();
    let id = api.session("cold");
    for batch in Vec::from_iter((1..=1_200).map(filled)).chunks(10) {
        append(&api, &id, &json!({"events": batch}));
    }
    let events = api.events(&id);
    // Of 4.7 MB, those that are neither in memory nor in the last object.
    until("events leave the disk", || {
        2_000_000.0 < metric(&api, "starcite_archive_evicted_bytes_total")
    });
    server.await_durable_eviction(&id);
    (server, id, events)
}

/// Reads a session in every possible way.
pub(crate) fn replay(server: &Server, id: &str, events: &[Value]) {
    let api = server.api();
    assert!(api.events(id) == events, "pages");
    assert!(backwards(&api, id, 100, "") == events, "pages from the end");
    let mut tail = api.tail(id, "cursor=0");
    assert!(tail.events(events.len()) == events, "a raw tail");
    let mut stream = Stream::open(server, &format!("/v1/sessions/{id}/tail?cursor=100"), &[]);
    assert!(events[100..].iter().all(|event| stream.event().1 == *event), "server-sent events");
    let mut socket = Phoenix::connect(api.address());
    let topic = format!("tail:{id}");
    socket.join("1", &topic, &json!({"cursor": 0, "batch_size": 500}));
    let mut seqs = Vec::new();
    while seqs.len() < events.len() {
        seqs.extend(socket.events("1", &topic).iter().map(|event| event["seq"].as_u64().unwrap()));
    }
    assert!(seqs.into_iter().eq(1..=events.len() as u64), "a channel");
}

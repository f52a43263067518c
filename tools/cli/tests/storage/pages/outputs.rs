//! Large outputs of tools do not hide the other events from a reader that excludes them.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use services::{MemoryStore, Rules};

use super::{message, seq};
use crate::harness::archive::{CRAMPED, borrowed, local, s3};
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::operator::metric;
use crate::harness::pages::{events_of, page};
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::sse::Stream;
use crate::harness::wait::until;

const TOOL_CALLS: u64 = 800;
const OUTPUT_BYTES: usize = 62_500;
/// After these times the server ends a long page, and a tail's search. A slow machine reaches them,
/// so the tests demand the shortest response only if it came sooner.
const LONG_SCAN: Duration = Duration::from_secs(1);
const SEARCH: Duration = Duration::from_secs(5);

#[test]
fn a_tail_finds_its_last_events_among_them() {
    let server = Server::start_with(&[("STARCITE_SHARDS", "1")]);
    let api = server.api();
    let id = api.session("chat");
    append(&api, &id, &[json!({"type": "summary", "payload": {}}), message("too old")]);
    // Together they exceed ten pages.
    let output = [output(&"x".repeat(7_500_000))];
    for n in 0..12 {
        append(&api, &id, &[message(&format!("question {n}"))]);
        append(&api, &id, &output);
    }

    for view in ["types=message", "exclude_types=tool.*&join=text"] {
        let target = format!("/v1/sessions/{id}/tail?last=12&{view}");
        let start = Instant::now();
        let mut tail = Stream::open(&server, &target, &[]);
        let seqs = std::iter::repeat_with(|| tail.event().0).take_while(|seq| *seq != 25);
        let seqs: Vec<u64> = seqs.collect();
        assert!(seqs.ends_with(&Vec::from_iter((3..25).step_by(2))), "{view}: {seqs:?}");
        assert!(seqs.len() == 11 || SEARCH <= start.elapsed(), "{view}: {seqs:?}");
    }
    let start = Instant::now();
    let found = page(&api, &id, "last=1&types=summary");
    assert!(events_of(&found).len() == 1 || LONG_SCAN <= start.elapsed(), "{found}");
}

#[test]
fn a_joined_event_that_spans_two_pages_counts_once_for_a_tail() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("chat");
    let token = json!({"type": "token", "payload": {"text": "a".repeat(10_000)}});
    append(&api, &id, &[message("too old"), message(""), token.clone(), token]);
    // It leaves its page room for one token.
    let room = api.events(&id)[3].to_string().len() * 3 / 2;
    let large = |bytes| [json!({"type": "image", "payload": {"data": "x".repeat(bytes)}})];
    append(&api, &id, &large(4_000_000));
    let first_bytes = api.events(&id)[4].to_string().len();
    let envelope_bytes = first_bytes - 4_000_000;
    append(&api, &id, &large(model::limits::PAGE_BYTES_MAX - first_bytes - envelope_bytes - room));

    let target = format!("/v1/sessions/{id}/tail?last=3&join=text");
    let start = Instant::now();
    let (first, event) = Stream::open(&server, &target, &[]).event();
    let has_given_up = first == 1 && SEARCH <= start.elapsed();
    assert!(has_given_up || (first == 4 && event["first_seq"] == 3), "it begins at {first}");
}

#[test]
#[ignore = "slow"]
fn a_chat_of_50_mb_opens_in_one_request_for_each_1000_shown_events() {
    let mut server = Server::start_with(&[("STARCITE_SHARDS", "1"), AT_ONCE]);
    let api = server.api();
    let id = api.session("chat");
    for first in (0..TOOL_CALLS).step_by(10) {
        let call = |n: u64| {
            let small = |kind| json!({"type": kind, "payload": {"call": n}});
            [small("tool.call"), output(&noise(n, OUTPUT_BYTES)), small("tool.result")]
        };
        append(&api, &id, &Vec::from_iter((first..first + 10).flat_map(call)));
    }
    open(&api, &id, "from memory");
    api.flush();
    open(&api, &id, "from disk");
    until("chunks were read", || 0.0 < metric(&api, "starcite_chunk_reads_total"));

    server.kill();
    let directory = Directory::for_server();
    server.add_environment(&[&borrowed(&local(&directory))[..], &CRAMPED[..3]].concat());
    server.run();
    let api = server.api();
    until("the outputs are evicted", || {
        40_000_000.0 < metric(&api, "starcite_archive_evicted_bytes_total")
    });
    open(&api, &id, "from the archive");
    until("the archive was read", || 0.0 < metric(&api, "starcite_archive_reads_total"));
}

#[test]
#[ignore = "slow"]
fn a_slow_archive_ends_a_long_page_and_starts_a_tail_at_the_beginning() {
    let store = MemoryStore::start(Rules::PLAIN);
    let bucket = store.bucket("chats");
    let server = Server::start_with(&[&s3(&bucket)[..], &CRAMPED].concat());
    let api = server.api();
    let id = api.session("chat");
    append(&api, &id, &[message("too old"), message("wanted")]);
    // Eight objects of 3 MB.
    for first in (0..2_048).step_by(16) {
        append(&api, &id, &Vec::from_iter((first..first + 16).map(|n| output(&noise(n, 12_000)))));
    }
    until("the outputs are evicted", || {
        20_000_000.0 < metric(&api, "starcite_archive_evicted_bytes_total")
    });

    store.delay_reads(Duration::from_secs(1));
    let found = page(&api, &id, "last=1&types=message");
    assert!(events_of(&found).is_empty(), "{found}");
    let reached = found["previous_cursor"].as_u64().unwrap();
    assert!(reached < 1_400, "it has passed 8 MiB, however long that took: {reached}");

    let mut tail =
        Stream::open(&server, &format!("/v1/sessions/{id}/tail?last=1&types=message"), &[]);
    assert_eq!([tail.event().0, tail.event().0], [1, 2]);
}

fn output(text: &str) -> Value {
    json!({"type": "tool.output", "payload": {"text": text}})
}

fn append(api: &Api, id: &str, events: &[Value]) {
    let body = json!({"events": events});
    until("a flush has made room", || {
        let response = api.append(id, &body);
        assert!([201, 429].contains(&response.status), "{response:?}");
        response.status == 201
    });
}

/// Reads the chat in both directions. Each page but the last is full, unless its time is up.
fn open(api: &Api, id: &str, place: &str) {
    let expected: Vec<u64> = (1..=3 * TOOL_CALLS).filter(|seq| seq % 3 != 2).collect();
    for (first, name, next) in
        [("cursor=0", "cursor", "next_cursor"), ("last=1000", "before", "previous_cursor")]
    {
        let mut seqs = Vec::new();
        let mut query = Some(first.to_owned());
        while let Some(asked) = query {
            let start = Instant::now();
            let page = page(api, id, &format!("{asked}&limit=1000&exclude_types=tool.output"));
            let events = events_of(&page);
            seqs.extend(events.iter().map(seq));
            query = page[next].as_u64().map(|cursor| format!("{name}={cursor}"));
            assert!(
                events.len() == 1_000 || query.is_none() || LONG_SCAN <= start.elapsed(),
                "{place}, {asked} ends early with {} events",
                events.len()
            );
        }
        seqs.sort_unstable();
        assert_eq!(seqs, expected, "{place} with {first}");
    }
}

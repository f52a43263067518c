//! Checks that the limits in the documents match the model.

use std::collections::BTreeMap;

use model::config::variables;
use model::limits;

use crate::tree;

/// The names and values of limits.
macro_rules! values {
    ($($name:ident)*) => {
        [$((stringify!($name), limits::$name as u64)),*]
    };
}

/// `1,000` for 1000.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let lead = digits.len() % 3;
    let (first, rest) = digits.split_at(lead);
    let rest: Vec<&str> = (0..rest.len() / 3).map(|n| &rest[3 * n..3 * n + 3]).collect();
    let parts = [first].into_iter().chain(rest).filter(|part| !part.is_empty());
    parts.collect::<Vec<&str>>().join(",")
}

#[test]
fn documents_name_the_bounds_there_are() {
    let values: BTreeMap<&str, u64> = BTreeMap::from(values![
        ARCHIVE_CALLS_PER_CORE ARCHIVE_JOBS_BYTES_MAX ARCHIVE_JOBS_MAX
        APPENDS_IN_FLIGHT_MAX APPEND_BYTES_MAX BODIES_BYTES_MAX BODY_BYTES_MAX BODY_BYTES_SMALL
        CLIENT_ANSWERS_MAX CLIENT_ANSWER_BYTES CLIENT_QUEUE_BYTES CLIENT_QUEUE_MESSAGES
        CLIENT_TAILS_MAX COMPRESSORS_PER_CORE CONNECTIONS_DEFAULT SPLITS_PER_SHARD
        EARLY_MESSAGES_PER_GROUP EXPORTS_PER_SHARD HEADERS_MAX HEAD_BYTES_MAX HEAD_SECONDS
        HTTP2_RESETS_MAX HTTP2_RESETS_SECONDS HTTP2_SEND_BYTES HTTP2_STREAMS_MAX
        HTTP2_STREAM_WINDOW_BYTES ID_WAITERS_PER_SHARD KEEPER_COPIES_PER_SHARD
        LIFECYCLE_QUEUE_BYTES LISTS_PER_SHARD LOG_KEPT_BYTES_PER_SHARD LOG_KEPT_WHILE_SENDING LOG_QUEUE_BYTES MESH_SLOTS
        LEARNER_OUTRUN_MAX LEARNER_WAIT_MAX_MS LEARNER_WAIT_MS PAGES_PER_SHARD PAGE_BYTES_MAX PEER_BATCH_BYTES
        PEER_BYTES_PER_SHARD PEER_FRAME_BYTES_MAX PEER_HANDSHAKE_BYTES_MAX PEER_HANDSHAKE_SECONDS
        PEER_MESSAGES_PER_SHARD PEER_QUEUE_BYTES PEER_QUEUE_MESSAGES PEER_SILENCE_MS
        PEER_HANDSHAKES_MAX PEER_TLS_BYTES_MAX READS_IN_FLIGHT_MAX READ_AHEAD_BYTES_PER_SHARD REQUESTS_PER_SHARD
        REQUEST_BYTES_PER_SHARD SNAPSHOT_PART_BYTES TAILS_PER_SHARD TAIL_OUT_BYTES
        SERVED_READS_MAX SERVED_READ_MS
        LISTS_ADMITTED TAILS_ADMITTED TAIL_STALL_SECONDS TAIL_WINDOW_BYTES WATCH_WINDOW_BYTES
    ]);
    let files = crate::root().and_then(|root| tree::read(&root)).expect("the tree can be read");
    let section = |path: &str, heading: &str| {
        let document = files.iter().find(|file| file.path == path).expect("it is there");
        document.text.split_once(heading).expect("it is there").1
    };
    let sections = [
        section("docs/reference/limits.md", "\n## Server bounds\n"),
        section("docs/internals/architecture.md", "\n## Queues and their bounds\n"),
    ]
    .concat();
    let parts: Vec<&str> = sections.split('`').collect();
    let mut named = Vec::new();
    // Between two backquotes is a name or another text; a name is followed by its value.
    for pair in parts[1..].chunks_exact(2) {
        let (name, after) = (pair[0], pair[1]);
        let is_setting = variables().any(|variable| variable.name == name);
        let fits = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
        let is_name = name.starts_with(|c: char| c.is_ascii_uppercase()) && name.chars().all(fits);
        if !is_setting && is_name {
            let value = *values.get(name).unwrap_or_else(|| panic!("{name} is not compared"));
            let number = |c: char| c.is_ascii_digit() || c == ',';
            let said: String = after.trim_start().chars().take_while(|c| number(*c)).collect();
            assert_eq!(said.trim_end_matches(','), grouped(value), "{name}");
            named.push(name);
        }
    }
    let missing: Vec<&&str> = values.keys().filter(|name| !named.contains(*name)).collect();
    assert!(missing.is_empty(), "{missing:?} are named nowhere");
}

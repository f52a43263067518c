//! Checks that the manual's page of limits matches the model.

use std::collections::BTreeMap;
use std::fs;

use model::config::variables;
use model::limits;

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
fn the_page_of_limits_has_the_values_of_the_code() {
    let values: BTreeMap<&str, u64> = BTreeMap::from(values![
        BODIES_BYTES_MAX BODY_BYTES_MAX BODY_BYTES_SMALL COMPRESSORS_PER_CORE CONNECTIONS_DEFAULT
        HEADERS_MAX HEAD_BYTES_MAX HEAD_SECONDS HTTP2_RESETS_MAX HTTP2_RESETS_SECONDS
        HTTP2_SEND_BYTES HTTP2_STREAMS_MAX HTTP2_STREAM_WINDOW_BYTES LIFECYCLE_QUEUE_BYTES
        LISTS_ADMITTED LOG_KEPT_BYTES_PER_SHARD REQUESTS_PER_SHARD REQUEST_BYTES_PER_SHARD
        READER_STALL_SECONDS RESPONSES_BYTES_MAX RESPONSES_RESERVE_BYTES RESPONSE_BYTES_SMALL
        TAILS_ADMITTED TAILS_PER_SHARD TAIL_OUT_BYTES TAIL_STALL_SECONDS TAIL_WINDOW_BYTES
    ]);
    let page = crate::root().expect("there is a root").join("docs/reference/limits.md");
    let page = fs::read_to_string(page).expect("the page exists");
    let (_, section) = page.split_once("\n## Server bounds\n").expect("the section exists");
    let parts: Vec<&str> = section.split('`').collect();
    let mut named = Vec::new();
    // Between two backquotes is a name or another text; a name is followed by its value.
    for pair in parts[1..].as_chunks::<2>().0 {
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

//! Checks that each figure in the tables of the manual's page of limits equals its constant.

use std::fs;

use model::limits;

/// For each row of the page: how its first cell starts, and the constants in its second cell.
macro_rules! rows {
    ($($item:literal: $($name:ident)*;)*) => {
        [$(($item, vec![$(limits::$name as u64),*])),*]
    };
}

/// The numbers of a text, in bytes or seconds if they have such a unit.
fn figures(text: &str) -> Vec<u64> {
    let words: Vec<&str> =
        text.split_whitespace().map(|word| word.trim_end_matches([',', ';', '.'])).collect();
    let numbers = words.iter().enumerate().filter_map(|(index, word)| {
        let number: u64 = word.replace(',', "").parse().ok()?;
        let unit = match words.get(index + 1).copied() {
            Some("KiB") => 1024,
            Some("MiB") => 1024 * 1024,
            Some("MB") => 1_000_000,
            Some("minutes") => 60,
            Some("years") => 31_557_600,
            _ => 1,
        };
        Some(number * unit)
    });
    numbers.collect()
}

/// The first two cells of each row in the tables of a page, without the tables' heads.
fn cells(page: &str) -> Vec<(&str, &str)> {
    let tables = page.split("\n\n").filter(|paragraph| paragraph.starts_with('|'));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    rows.map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        (cells[1], cells[2])
    })
    .collect()
}

#[test]
fn the_page_of_limits_has_the_values_of_the_code() {
    let expected = rows! {
        "Request body": BODY_BYTES_MAX;
        "Streamed append": BODY_BYTES_MAX;
        "Pause in a streamed append": PIPE_SILENCE_SECONDS;
        "Events in a batch": BATCH_EVENTS_MAX;
        "Nesting of JSON": JSON_DEPTH_MAX;
        "Session id": SESSION_ID_URL_BYTES_MAX;
        "Title": TITLE_BYTES_MAX;
        "Metadata": BODY_BYTES_MAX;
        "Producer id": NAME_BYTES_MAX;
        "Page": PAGE_LIMIT_MAX LIST_LIMIT_MAX PAGE_BYTES_MAX;
        "Producers": PRODUCERS_PER_SESSION REMEMBERED_BYTES_PER_SESSION;
        "Idempotency keys": IDEMPOTENCY_KEYS_PER_SESSION REMEMBERED_BYTES_PER_SESSION;
        "Separate redacted ranges": REDACTED_RANGES_MAX;
        "Sessions that a fork reads": FORK_DEPTH_MAX;
        "Forks that share": FORKS_SHARING_MAX;
        "Scopes": PRINCIPAL_TOKEN_LIST_MAX;
        "Backend token": BACKEND_TOKEN_SECONDS_MAX BACKEND_TOKEN_NAME_BYTES_MAX;
        "Backend names": REVOCATIONS_MAX;
        "Topics": CHANNEL_TOPICS_MAX;

        "Messages in a request": STREAM_MESSAGES_MAX;
        "Long poll": STREAM_POLL_SECONDS;
        "Connection with `live=sse`": STREAM_EVENTS_SECONDS;
        "Subscriptions": SUBSCRIPTIONS_MAX;
        "Streams that a subscription names": SUBSCRIPTION_STREAMS_MAX;
        "Streams with new messages": SUBSCRIPTION_LINKS_MAX;
        "Segments": PATTERN_SEGMENTS_MAX;
        "Path": SUBSCRIPTION_PATH_BYTES_MAX;
        "Concurrent webhook calls": WEBHOOKS_IN_FLIGHT_MAX;

        "Entries in `types`": FEED_TYPES_MAX;
        "Batch of a feed": FEED_BATCH_SESSIONS_MAX FEED_BATCH_EVENTS_MAX FEED_BATCH_BYTES;
        "`wait_ms`": FEED_WAIT_MS_MAX;

        "Connections": CONNECTIONS_DEFAULT;
        "Request head": HEAD_BYTES_MAX HEADERS_MAX;
        "Time for a TLS handshake": HEAD_SECONDS;
        "Time for a body": BODY_SECONDS BODY_BYTES_PER_SECOND;
        "Streams on an HTTP/2 connection": HTTP2_STREAMS_MAX;
        "Cancelled requests": HTTP2_RESETS_MAX HTTP2_RESETS_SECONDS;
        "Time without reading": TAIL_STALL_SECONDS READER_STALL_SECONDS;
        "Unsent responses": RESPONSES_BYTES_MAX;
        "Events in a core's": APPEND_EVENTS_ADMITTED APPEND_EVENTS_MIN;
        "Lists in progress": LISTS_ADMITTED;
        "Tails": TAILS_ADMITTED;
        "Memory for sessions": ;

        "A node's return": LOG_KEPT_BYTES_PER_SHARD;
        "A list": ;
        "A feed's changes": ;
    };
    let page = crate::root().expect("there is a root").join("docs/reference/limits.md");
    let page = fs::read_to_string(page).expect("the page exists");
    let rows = cells(&page);

    for ((item, limit), (start, values)) in rows.iter().zip(&expected) {
        assert!(item.starts_with(*start), "the page has `{item}` in the place of `{start}`");
        assert_eq!(figures(limit), *values, "{item}");
    }
    assert_eq!(rows.len(), expected.len(), "every row is compared");
}

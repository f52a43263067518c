//! Tests which raw heads ask for server-sent events.

use crate::sse::is_wanted_by;

/// More names than a header map holds. Fewer fill it too, if their hashes collide.
#[test]
fn a_head_may_have_any_number_of_names() {
    let others: Vec<String> = (0..40_000).map(|name| format!("{name:x}:\n")).collect();
    let head = format!("GET / HTTP/1.1\r\n{}", others.concat());
    let is_wanted = |lines: &str| is_wanted_by(format!("{head}{lines}\r\n").as_bytes());

    assert!(!is_wanted(""));
    assert!(is_wanted("Accept: text/html\r\nACCEPT: text/event-stream\r\n"));
    assert!(!is_wanted("Accept: text/event-stream\r\nUpgrade: websocket\r\n"));
}

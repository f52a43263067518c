//! What the splitter makes of a body, wherever the network cuts it.

use std::collections::VecDeque;

use crate::native::lines::{Format, Piece, Splitter};

/// The data of each event, and `!` with the cause of a refusal.
fn check(format: Format, body: &str, expected: &[&str]) {
    for part_bytes in [1, 7, body.len()] {
        let (mut splitter, mut pieces) = (Splitter::new(format), VecDeque::new());
        body.as_bytes().chunks(part_bytes).for_each(|part| splitter.push(part, &mut pieces));
        splitter.end(&mut pieces);
        let shown = |piece: Piece| match piece.refusal {
            Some(problem) => {
                format!("!{}", problem.refusal().message.split_once("but it has ").unwrap().1)
            }
            None => String::from_utf8(piece.data).unwrap(),
        };
        assert_eq!(pieces.into_iter().map(shown).collect::<Vec<_>>(), expected, "{body:?}");
    }
}

#[test]
fn keep_alives_are_skipped() {
    for sign in [
        ": keepalive",
        "data:",
        "data: : keepalive",
        "data: null",
        "data: \"ping\"",
        "data: [KEEP-ALIVE]",
        "event: ping\ndata: 2026-01-01 12:00:00",
        "event: done",
        "id: 7\nretry: 100",
        "   ",
        "heartbeat",
        "\u{feff}",
    ] {
        check(Format::Events, &format!("{sign}\n\n  data: {{}}\r\n\r\n"), &["{}"]);
    }
    check(
        Format::Events,
        "\u{feff}event: ping\ndata: {\"type\":\"ping\"}",
        &["{\"type\":\"ping\"}"],
    );
}

#[test]
fn other_data_is_passed_on_to_be_refused() {
    check(Format::Events, "data: Blue\n\ndata: [{}]\n\n", &["Blue", "[{}]"]);
    check(Format::Events, "data: : ping\ndata: {}\n\n", &[": ping\n{}"]);
}

#[test]
fn text_that_is_no_event_is_quoted_and_ends_the_stream() {
    let cases: [(&str, &[&str]); 8] = [
        ("{\n  \"error\": 1\n}\ndata: {}\n\n", &["!`{ \"error\": 1 }`"]),
        ("[{\n \"error\": 1\n", &["!`[{ \"error\": 1`"]),
        ("data: {}\n{\"error\":1}", &["{}", "!`{\"error\":1}`"]),
        ("error: {\"code\":500}\n\ndata: {}\n\n", &["!`error: {\"code\":500}`"]),
        ("event: error\ndata: null\n\n", &["!`event: error null`"]),
        ("<html>\n<h1>502</h1>", &["!`<html> <h1>502</h1>`"]),
        ("no healthy upstream", &["!`no healthy upstream`"]),
        ("data: [DONE]\n\n{\"error\":1}", &["!`{\"error\":1}`"]),
    ];
    for (body, expected) in cases {
        check(Format::Events, body, expected);
    }
    check(Format::Json, "\u{feff}{}\n{\n \"error\": 1\n}\n{}", &["{}", "!`{ \"error\": 1 }`"]);
    let cut = format!("!`x{}...`", "\u{e4}".repeat(255));
    check(Format::Events, &format!("x{}", "\u{e4}".repeat(400)), &[&cut]);
}

use model::limits::BODY_BYTES_MAX;
use serde_json::Value;

use crate::client::pipe::{Content, Format};

fn feed(format: Option<Format>, parts: &[&[u8]]) -> (Option<Format>, Vec<u8>, Result<(), String>) {
    let (mut content, mut body) = (Content::new(format), Vec::new());
    let outcome = parts.iter().try_for_each(|part| content.add(part, &mut body));
    (content.format(), body, outcome)
}

/// The text of a body whose lines are payloads with a `text`.
fn text_of(body: &[u8]) -> String {
    let payloads = serde_json::Deserializer::from_slice(body).into_iter::<Value>();
    payloads.map(|payload| payload.unwrap()["text"].as_str().unwrap().to_owned()).collect()
}

/// No byte is lost, wherever the source is cut, with a byte-order mark and without.
#[track_caller]
fn check(source: &str, expected: Format) {
    for mark in ["", "\u{feff}"] {
        let bytes = [mark, source].concat().into_bytes();
        for size in 1..=bytes.len().max(1) {
            let parts: Vec<&[u8]> = bytes.chunks(size).chain([&b""[..]]).collect();
            let (format, body, outcome) = feed(None, &parts);
            assert_eq!((format, outcome), (Some(expected), Ok(())), "{source:?} in {size}s");
            let kept = if expected == Format::Text { text_of(&body).into_bytes() } else { body };
            assert_eq!(kept, source.as_bytes(), "in parts of {size}");
        }
    }
}

#[test]
fn what_is_not_certain_is_text() {
    for source in [
        "",
        "\n\n",
        "Hello \u{1f600}\r\n",
        ":) Glad to help.",
        ":) Glad to help.\nBlue light scatters most.\n",
        "id: 42\nname: Lamp\n",
        "event: Team lunch\n\nwhen: Friday\n",
        ":::note\nRead this.\n:::\n",
        "data: 12 rows\n\nretry: never\n",
        "data: {name}\n\n",
        "id: 1\n{\"a\":1}\n",
        "{\n  \"a\": 1\n}\n",
        "{braces} in prose",
        "[{\"a\":1}]\n",
    ] {
        check(source, Format::Text);
    }
}

#[test]
fn events_and_lines_of_json_are_recognized() {
    for source in [
        "data: {\"a\":1}\n\n",
        "data:{\"a\":1}",
        ": PROCESSING\r\n\r\n: PROCESSING\r\n\r\ndata: {\"a\":1}\r\n\r\n",
        "event: message_start\ndata: {\"a\":\"\\ud83d\"}\n\n",
        "retry: 1000\n\nid: 1\ndata: {\ndata: \"a\":1}\n\n",
        "data: null\n\ndata: : keepalive\n\ndata: {}\n\n",
        "data: [DONE]\n\n",
        ": wait\r\rdata: {\"a\":1}\r\rdata: {\"a\":2}\r\r",
    ] {
        check(source, Format::Sse);
    }
    for source in ["{\"a\":1}", "\r\n{\"a\":\"\\ud83d\"}\r\n{\"a\":2}\r\n"] {
        check(source, Format::Json);
    }
}

#[test]
fn text_is_sent_at_once_and_a_format_is_obeyed() {
    assert_eq!(text_of(&feed(None, &[b"He"]).1), "He");
    assert_eq!(text_of(&feed(Some(Format::Text), &[b"data: {}\n"]).1), "data: {}\n");
    assert_eq!(feed(Some(Format::Sse), &[b": hello\n:"]).1, b": hello\n");
}

#[test]
fn other_encodings_are_refused_by_name() {
    let refusal = |parts: &[&[u8]]| feed(None, parts).2.unwrap_err();
    assert!(refusal(&[b"\xff", b"\xfe", b"h\0"]).contains("UTF-16"));
    assert!(refusal(&[b"h\0i\0"]).contains("UTF-16"));
    assert!(refusal(&[b"\xff\xfe\0\0h\0\0\0"]).contains("UTF-32"));
    assert!(refusal(&[b"ok\xf0\x9f", b""]).starts_with("byte 3 (0xf0) is not UTF-8"));
    let (_, body, outcome) = feed(None, &[b"caf\xe9 au lait"]);
    assert_eq!(text_of(&body), "caf");
    assert!(outcome.unwrap_err().starts_with("byte 4 (0xe9) is not UTF-8"));
}

#[test]
fn a_line_is_refused_once_it_is_too_long() {
    let part = vec![b'a'; BODY_BYTES_MAX / 4];
    for format in [None, Some(Format::Json)] {
        assert_eq!(feed(format, &[b"{}\n{", &part, &part, &part]).2, Ok(()));
        let refusal = feed(format, &[b"{}\n{", &part, &part, &part, &part]).2.unwrap_err();
        assert!(refusal.starts_with("the line at byte 4 is longer"), "{refusal}");
    }
}

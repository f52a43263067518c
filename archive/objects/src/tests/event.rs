//! Lines of this version and of others.

use bytes::Bytes;
use model::ids::Seq;

use crate::formats::event::is_same;
use crate::formats::{Line, Members};

const OWN: &str = r#"{"seq":7,"type":"t","payload":{"n":1.0},"actor":"a","tenant_id":"acme","metadata":{},"refs":{},"idempotency_key":null,"inserted_at":"2026-01-01T00:00:00.123456Z"}"#;

#[test]
fn line_breaks_become_spaces_and_nothing_else_changes() {
    let json =
        "{\"seq\":1,\"payload\":{\r\n\t\"a\\n\": 18446744073709551616 ,\n\"b\":\"\\u0000\"}}";
    let line = Line::of_event(Seq(1), Bytes::from(json));
    assert_eq!(&*line.json, json.replace(['\r', '\n'], " ").as_bytes());
}

#[test]
fn own_lines_stay_as_they_are() {
    let line = Line::stored(Bytes::from(OWN)).unwrap();
    assert_eq!((line.seq, &*line.json), (Seq(7), OWN.as_bytes()));
}

#[test]
fn lines_of_other_versions_are_shown_as_ours() {
    let foreign = r#"{"actor":"a","idempotency_key":null,"inserted_at":"2026-01-01T00:00:00Z","metadata":{},"payload":{"n":1.0},"producer_id":"w","producer_seq":3,"refs":{},"schema_version":2,"seq":7,"source":null,"tenant_id":"acme","type":"t"}"#;
    let line = Line::stored(Bytes::from(foreign)).unwrap();
    let shown = r#"{"seq":7,"type":"t","payload":{"n":1.0},"actor":"a","producer_id":"w","producer_seq":3,"tenant_id":"acme","metadata":{},"refs":{},"inserted_at":"2026-01-01T00:00:00Z"}"#;
    assert_eq!((line.seq, std::str::from_utf8(&line.json).unwrap()), (Seq(7), shown));
    for broken in ["{}", "[]", "x", r#"{"seq":7}"#, r#"{"seq":7,"type":"t""#] {
        assert!(Line::stored(Bytes::from(broken)).is_err(), "{broken}");
    }
}

#[test]
fn equal_events_in_other_formats() {
    let same = |other: &str| is_same(OWN.as_bytes(), other.as_bytes());
    assert!(same(OWN));
    assert!(same(&OWN.replace(".123456Z", "Z")), "times may be cut to seconds");
    assert!(same(&OWN.replace(r#","tenant_id":"acme""#, "")), "older versions name no tenant");
    assert!(same(
        &OWN.replace(r#","idempotency_key":null"#, r#","source":null,"schema_version":2"#)
    ));
    for (from, to) in [
        ("1.0", "1.1"),
        ("00:00:00.123456", "00:00:01.123456"),
        (".123456", ".123457"),
        ("acme", "other"),
        ("\"seq\":7", "\"seq\":8"),
        ("\"refs\":{}", "\"refs\":{\"a\":1}"),
    ] {
        assert!(!same(&OWN.replace(from, to)), "{from} is not {to}");
    }
    assert!(!is_same(b"{}", b"x"));
}

#[test]
fn payloads_are_compared_by_their_meaning() {
    let event = |payload: &str| OWN.replace("1.0", payload).into_bytes();
    let nested = |depth: usize, gap: &str| "[".repeat(depth) + gap + &"]".repeat(depth);
    for (one, other) in [
        (r#"{"a":1,"b":"/"}"#, r#"{ "b":"\/", "a":2, "a":1 }"#),
        ("1E2", "1e2"),
        (r#"["\ud83d"]"#, r#"[ "\uD83D"]"#),
        (r#"{"$serde_json::private::Number":"x"}"#, r#"{"$serde_json::private::Number": "x"}"#),
        (&nested(100, ""), &nested(100, " ")),
    ] {
        assert!(is_same(&event(one), &event(other)), "{one} is {other}");
    }
    for (one, other) in [
        ("1", "1.0"),
        ("1", r#""1""#),
        ("[1]", "[1,1]"),
        (r#"{"\ud800":1}"#, r#"{"\ud801":1}"#),
        (r#"{"a":null}"#, "{}"),
        ("1", r#"{"$serde_json::private::RawValue":"1"}"#),
        (&nested(1_000, "1"), &nested(1_000, "2")),
    ] {
        assert!(!is_same(&event(one), &event(other)), "{one} is not {other}");
    }
}

#[test]
fn a_time_counts_with_its_offset() {
    let at = |time: &str| OWN.replace("2026-01-01T00:00:00.123456Z", time);
    let own = Members::read(OWN.as_bytes()).unwrap().at().unwrap();
    for time in [
        "2026-01-01T02:00:00.123456+02:00",
        "2025-12-31T19:00:00.123456-05:00",
        "2026-01-01 00:00:00.123456",
    ] {
        assert!(is_same(OWN.as_bytes(), at(time).as_bytes()), "{time}");
        let foreign = at(time).replace(r#""seq":7,"type":"t""#, r#""type":"t","seq":7"#);
        let line = Line::stored(foreign.into()).unwrap();
        assert_eq!(Members::read(&line.json).unwrap().at(), Ok(own), "{time}");
    }
    assert!(!is_same(OWN.as_bytes(), at("2026-01-01T00:00:00.123456+02:00").as_bytes()));
}

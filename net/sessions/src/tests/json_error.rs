//! Tests the errors for invalid bodies that people send by mistake.

use http::Problem;

use crate::json::JsonFields;
use crate::json::error::explain;

/// Checks the cause in the error for a body; the text before it is always the same.
#[track_caller]
fn check(body: &[u8], cause: &str) {
    let shown = body.escape_ascii();
    let Err(Problem::Refused(refusal)) = JsonFields::parse(body) else {
        panic!("{shown} is refused");
    };
    assert_eq!(refusal.message, format!("Request body is not a JSON object: {cause}"), "{shown}");
}

#[test]
fn a_refusal_names_cause_and_place() {
    check(b"{\"a\":1,}", "trailing comma before line 1 column 8");
    check(b"{\"a\":\n {\"b\":1", "it is cut off: EOF while parsing an object at line 2 column 7");
    check(b" ", "it is cut off: EOF while parsing a value at line 1 column 1");
    check(b"{\"a\":NaN}", "expected value at line 1 column 6, at `NaN`");
    check(b"{'a':1}", "key must be a string at line 1 column 2, at `'a'`");
    check(b"{\"a\":1} x", "trailing characters at line 1 column 9, at `x`");
    check(b"{\"a\":\n\"\xff\"}", "byte 0xff at line 2 column 2 is not UTF-8");
    check(b"\xff\xfe{\0}\0", "it is UTF-16; send UTF-8");
    check(b"{\0}\0", "it is UTF-16; send UTF-8");
    let deep = format!("{{\"a\":{}{}}}", "[".repeat(64), "]".repeat(64));
    check(deep.as_bytes(), "it nests deeper than 64 levels");
}

#[test]
fn what_is_no_object_is_refused() {
    check(b"[]", "it is an array");
    check(b" \"text\"", "it is a string");
    check(b"null", "it is null");
    check(b"true", "it is a boolean");
    check(b"-1", "it is a number");
}

#[test]
fn half_of_a_pair_is_found() {
    let cases = [
        (r#"{"a":"\ud800"}"#, "`\\ud800` at line 1 column 7"),
        (r#"{"a":"\\ud800\uD83D\uDE00\n\uDE00"}"#, "`\\uDE00` at line 1 column 28"),
    ];
    for (body, place) in cases {
        let Problem::Refused(refusal) = explain(body.as_bytes()) else { panic!("{body}") };
        let cause = format!("{place} is half of a surrogate pair");
        assert!(refusal.message.ends_with(&cause), "{body}: {}", refusal.message);
    }
}

#[test]
fn a_byte_order_mark_is_skipped() {
    let fields = JsonFields::parse(b"\xef\xbb\xbf{\"id\":\"a\"}");
    assert_eq!(fields.map(|fields| fields.id), Ok(Some("\"a\"")));
    assert_eq!(JsonFields::parse(b"\xef\xbb\xbf"), Ok(JsonFields::default()));
}

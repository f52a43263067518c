//! Tests the formats of bodies.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use model::error::Code;
use model::limits::{BODY_BYTES_MAX, BODY_BYTES_SMALL, PARAMETERS_MAX};
use proptest::prelude::*;
use serde_json::Value;

use crate::body::{Bodies, EVENT_FORM_BYTES_MAX, Form, form, form_as_json, is_plain, pairs};
use crate::multipart;
use crate::problem::Problem;

fn code<T>(read: Result<T, Problem>) -> Option<Code> {
    read.err().map(|problem| problem.code())
}

fn form_of(content_type: &str) -> Result<Form, Problem> {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_str(content_type).unwrap());
    form(&headers)
}

#[test]
fn json_is_read_whatever_curl_calls_it() {
    for json in ["{\"id\":\"mine\"}", " [1]", "\"text\"", "\u{feff}{}", "{"] {
        assert_eq!(pairs(&Form::Urlencoded, json.as_bytes()), Ok(None), "{json}");
    }
    for form in ["", "id=mine", "%7B=1", "a={}"] {
        assert!(matches!(pairs(&Form::Urlencoded, form.as_bytes()), Ok(Some(_))), "{form}");
    }
}

#[test]
fn a_content_type_names_a_form() {
    assert_eq!(form(&HeaderMap::new()), Ok(Form::Json));
    for json in [
        "",
        "application/json",
        "application/json; charset=utf-8",
        "Application/JSON;x",
        "application/vnd.api+json",
    ] {
        assert_eq!(form_of(json), Ok(Form::Json), "{json}");
    }
    let urlencoded = "application/x-www-form-urlencoded";
    assert_eq!(form_of(urlencoded), Ok(Form::Urlencoded));
    for (parameters, boundary) in [
        ("boundary=ab", "ab"),
        ("charset=utf-8; Boundary=\"a b\\\"c\"", "a b\"c"),
        ("boundary=ab; x=y", "ab"),
    ] {
        let content_type = format!("multipart/form-data; {parameters}");
        assert_eq!(form_of(&content_type), Ok(Form::Multipart(boundary.into())), "{parameters}");
    }
    for other in [
        "text/plain",
        "json",
        "application/xml",
        "multipart/form-data",
        "multipart/form-data; boundary=",
        "multipart/form-data; boundary=\"a",
        "multipart/mixed; boundary=a",
    ] {
        assert_eq!(code(form_of(other)), Some(Code::UnsupportedMediaType), "{other}");
    }
}

#[test]
fn a_compressed_body_is_refused_by_its_name() {
    let coding = |name: &'static str| {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static(name));
        is_plain(&headers)
    };
    assert_eq!([coding(""), coding("Identity")], [Ok(()), Ok(())]);
    for other in ["gzip", "br", "identity, deflate"] {
        assert_eq!(code(coding(other)), Some(Code::UnsupportedMediaType), "{other}");
    }
}

#[test]
fn clients_leave_room_for_others() {
    let bodies = Bodies::default();
    let client = |last| Some(IpAddr::from([10, 0, 0, last]));
    let large = |last| {
        let mut share = bodies.share(client(last));
        share.grow(BODY_BYTES_MAX).map(|()| share).map_err(|refusal| refusal.message)
    };
    let refused = |last, cause: &str| {
        let mut share = bodies.share(client(last));
        assert_eq!(share.grow(BODY_BYTES_SMALL), Ok(()), "a small body is always taken");
        let refusal = share.grow(1).expect_err("there is no room");
        assert_eq!(refusal.code, Code::EventStoreBackpressure);
        assert!(refusal.message.contains(cause), "{}", refusal.message);
    };
    let mut held: Vec<_> = (0..12).map(|_| large(1).expect("there is room")).collect();
    refused(1, "from this address");
    held.extend((0..4).map(|_| large(2).expect("there is room for others")));
    refused(3, "as it has room for");
    held.clear();
    assert!(large(1).is_ok(), "what is read makes room");
}

fn decode(body: &str) -> Result<String, Problem> {
    let body = body.replace('\n', "\r\n");
    multipart::decode(body.as_bytes(), "B").map(|params| Value::from(params).to_string())
}

#[test]
fn parts_become_parameters() {
    let part = "Content-Disposition: form-data; name=";
    let cases = [
        ("--B--".to_owned(), "{}"),
        (format!("--B\n{part}\"a\"\n\n1\n--B--\n"), r#"{"a":"1"}"#),
        (format!("skipped\n--B  \n{part}a\n\n1\n2\n--B--skipped"), r#"{"a":"1\r\n2"}"#),
        (format!("--B\nX: y\n{part}\"a[b]\"\n\n--B-\n--B--"), r#"{"a":{"b":"--B-"}}"#),
        (format!("--B\n{part}\"a\"; filename=\"f\"\n\n1\n--B--"), "{}"),
        (format!("--B\n\n1\n--B\n{part}\"b\"\n\n\n--B--"), r#"{"b":""}"#),
        ("--B\nContent-Disposition: attachment; name=a\n\n1\n--B--".to_owned(), "{}"),
    ];
    for (body, expected) in cases {
        assert_eq!(decode(&body).as_deref(), Ok(expected), "{body}");
    }
}

#[test]
fn an_event_may_be_a_form_of_line_breaks() {
    const TEXT_BYTES: usize = BODY_BYTES_MAX - 1_000;
    let part = "Content-Disposition: form-data; name=\"payload[text]\"";
    let body = format!("--B\r\n{part}\r\n\r\n{}\r\n--B--", "\n".repeat(TEXT_BYTES));
    let pairs = multipart::decode(body.as_bytes(), "B").expect("it is one part");
    let json = form_as_json(pairs.clone(), EVENT_FORM_BYTES_MAX).map(|json| json.len());
    assert_eq!(json, Ok(2 * TEXT_BYTES + r#"{"payload":{"text":""}}"#.len()));
    assert_eq!(code(form_as_json(pairs, BODY_BYTES_MAX)), Some(Code::PayloadTooLarge));
}

#[test]
fn parts_that_are_not_divided_are_refused() {
    let part = "Content-Disposition: form-data; name=a\n\n";
    for body in [
        String::new(),
        "x".to_owned(),
        "--B".to_owned(),
        format!("--B\n{part}1"),
        format!("--B\n{part}1\n--B"),
        format!("--Bx\n{part}1\n--B--"),
        "--B\nno end of headers\n--B--".to_owned(),
    ] {
        assert_eq!(code(decode(&body)), Some(Code::InvalidParameters), "{body}");
    }
    let many = format!("--B\n{part}1\n").repeat(PARAMETERS_MAX + 1) + "--B--";
    assert_eq!(code(decode(&many)), Some(Code::PayloadTooLarge));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_bytes_are_decoded_or_refused(
        parts in prop::collection::vec(
            prop_oneof![
                Just(b"--B".to_vec()),
                Just(b"\r\n".to_vec()),
                Just(b"\r\n--B".to_vec()),
                Just(b"Content-Disposition: form-data; name=\"a\"".to_vec()),
                prop::collection::vec(any::<u8>(), 0..8),
            ],
            0..12,
        ),
    ) {
        let _ = multipart::decode(&parts.concat(), "B");
    }
}

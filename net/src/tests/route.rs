//! Tests the matching of methods and paths.

use std::collections::BTreeSet;
use std::fmt::Debug;

use http::Problem;
use http::first_request::appends_to;
use hyper::Method;
use model::error::Code;
use model::ids::SessionId;
use serde_json::Value;
use sessions::route::{Access, Row};
use sessions::{Route, route};

use crate::native::routes::Operation;
use crate::router::{self, Found, Router};
use crate::{native, operator, phoenix};

fn id(name: &str) -> SessionId {
    SessionId::new(name).unwrap()
}

fn route(method: &Method, path: &str) -> Result<Route<Operation>, Problem> {
    route::find(native::routes::ROUTES, method, path).expect("a native route")
}

/// Checks that each row is found by its own path alone, and that clients have its description
/// unless it is in `undescribed`.
fn check<O: Copy + Debug + PartialEq>(
    rows: &[Row<O>],
    undescribed: &[O],
    seen: &mut BTreeSet<(&str, &str)>,
) {
    let description: Value = serde_json::from_slice(&router::openapi::description()).unwrap();
    for row in rows {
        assert!(seen.insert((row.method, row.path)), "{row:?} is there twice");
        assert!(row.path.matches('{').count() <= 2, "{row:?}");
        let (method, path) = (row.method.parse().unwrap(), row.path.replace(['{', '}'], ""));
        for path in [path.clone(), format!("/{path}/")] {
            let found = route::find(rows, &method, &path).unwrap().unwrap();
            assert_eq!(found.operation, row.operation);
            assert_eq!(found.session() == Ok(id("id")), row.path.contains("{id}"), "{path}");
            assert_eq!(found.run() == Some("run"), row.path.contains("{run}"), "{path}");
            assert_eq!(found.group() == "number", row.path.contains("{number}"), "{path}");
        }
        assert!(router::find(&Method::TRACE, &path).is_err(), "{path}");
        assert!(router::find(&method, &format!("{path}/x/y/z")).is_err(), "{path}");
        let is_described = row.access != Access::Operator && !undescribed.contains(&row.operation);
        let described = &description["paths"][row.path][row.method.to_ascii_lowercase()];
        assert_eq!(described["summary"] == row.summary, is_described, "{row:?}");
    }
}

#[test]
fn each_route_is_found_by_its_own_path_and_described() {
    use operator::routes::Operation::{Demo, DemoFile, Page};
    use phoenix::routes::Operation::{OpenContextSocket, OpenSocket};
    let seen = &mut BTreeSet::new();
    check(native::routes::ROUTES, &[Operation::ChangeSessionByForm], seen);
    check(phoenix::routes::ROUTES, &[OpenSocket, OpenContextSocket], seen);
    check(operator::routes::ROUTES, &[Page, Demo, DemoFile], seen);
    check(router::ROUTES, &[router::Operation::Script], seen);
}

#[test]
fn a_text_that_looks_like_a_word_of_a_path_may_be_an_id() {
    let found = route(&Method::HEAD, "/v1/sessions/append").unwrap();
    assert_eq!((found.operation, found.session()), (Operation::ReadSession, Ok(id("append"))));
}

#[test]
fn a_path_names_a_session_or_a_group() {
    let found = route(&Method::POST, "//v1/sessions/a/append").unwrap();
    assert_eq!((found.operation, found.session()), (Operation::AppendEvents, Ok(id("a"))));
    let Ok(Found::Operator(found)) = router::find(&Method::GET, "/ops/groups/7") else {
        panic!("no route")
    };
    assert_eq!((found.operation, found.group()), (operator::routes::Operation::Group, "7"));
    let found = route(&Method::HEAD, "/v1/sessions").unwrap();
    assert_eq!(
        (found.operation, found.session()),
        (Operation::ListSessions, Err(Code::NotFound.into()))
    );
}

#[test]
fn everything_else_is_not_there() {
    let cases = [
        ("GET", "/v1"),
        ("GET", "/v2/sessions"),
        ("GET", "/V1/sessions"),
        ("PUT", "/v1/sessions"),
        ("DELETE", "/v1/sessions/a/events"),
        ("GET", "/v1/sessions/a/append"),
        ("POST", "/v1/sessions/a/tail"),
        ("POST", "/v1/sessions/a/b"),
        ("GET", "/v1/sessions/a/events/b"),
        ("GET", "/v1/auth/issue"),
        ("POST", "/health/live"),
        ("GET", "/health"),
        ("GET", "/ops"),
        ("GET", "/ops/drain"),
        ("POST", "/ops/status"),
        ("POST", "/ops"),
        ("POST", "/ops/members"),
        ("GET", "/ops/members/add"),
        ("GET", "/ops/transfer"),
        ("POST", "/ops/members/drain"),
    ];
    for (method, path) in cases {
        let method = method.parse::<Method>().unwrap();
        assert_eq!(router::find(&method, path), Err(Code::NotFound.into()), "{method} {path}");
    }
}

#[test]
fn ids_are_decoded_and_otherwise_left_alone() {
    let cases = [
        ("a%2Fb", "a/b"),
        ("%2e%2e", ".."),
        ("..", ".."),
        ("a+b", "a+b"),
        ("%00", "\0"),
        ("%C3%A9", "\u{e9}"),
        ("\u{e9}", "\u{e9}"),
        ("%25", "%"),
        (" ", " "),
    ];
    for (segment, name) in cases {
        let path = format!("/v1/sessions/{segment}");
        let found = route(&Method::GET, &path).unwrap();
        assert_eq!(found.session(), Ok(id(name)), "{segment}");
    }
    for segment in ["%", "%ff", "%4", "a%zz", "%C3"] {
        let path = format!("/v1/sessions/{segment}/append");
        let expected = Err(Code::InvalidSessionId.into());
        assert_eq!(route(&Method::POST, &path), expected, "{segment}");
    }
}

#[test]
fn no_client_reaches_the_operators_session() {
    for tail in ["", "/events", "/tail"] {
        let path = format!("/v1/sessions/%00starcite.intent{tail}");
        assert_eq!(route(&Method::GET, &path), Err(Code::InvalidSessionId.into()), "{path}");
    }
    for tail in ["", "/append", "/archive", "/unarchive"] {
        let path = format!("/v1/sessions/%00starcite.intent{tail}");
        assert_eq!(route(&Method::POST, &path), Err(Code::InvalidSessionId.into()), "{path}");
    }
}

#[test]
fn a_first_append_names_its_session_before_it_is_read() {
    let appends = |begin: &str| appends_to::<Router>(begin.as_bytes());
    assert_eq!(appends("POST /v1/sessions/a%20b/append?x=1 HTTP/1.1\r\nhost"), Some(id("a b")));
    let others = [
        "",
        "POST /v1/sessions/a/append HTTP/1.1",
        "GET /v1/sessions/a/events HTTP/1.1\r\n",
        "POST /v1/sessions HTTP/1.1\r\n",
        "\u{16}\u{3}\u{1}\r\n",
        "POST /v1/sessions/%ff/append HTTP/1.1\r\n",
        "POST\r\n",
    ];
    for begin in others {
        assert_eq!(appends(begin), None, "{begin:?}");
    }
}

//! Tests the matching of methods and paths.

use std::fmt::Debug;

use http::Problem;
use http::first_request::hot_session;
use hyper::Method;
use model::error::Code;
use model::ids::SessionId;
use serde_json::Value;
use sessions::route::{Access, Row};
use sessions::{Route, route};

use crate::native::routes::Operation;
use crate::router::{self, Found, Router};
use crate::{contexts, native, openai, operator, phoenix, streams, subscriptions};

fn id(name: &str) -> SessionId {
    SessionId::new(name).unwrap()
}

fn route(method: &Method, path: &str) -> Result<Route<Operation>, Problem> {
    route::find(native::routes::ROUTES, method, path).expect("a native route")
}

/// Checks that each row is found by its own path, and by no path with another method.
fn check<O: Copy + Debug + PartialEq>(rows: &[Row<O>]) {
    for row in rows {
        let path = row.path.replace(['{', '}'], "");
        let names = row.path.split('/').filter(|segment| segment.starts_with('{'));
        let mut names: Vec<&str> = names.map(|name| name.trim_matches(['{', '}'])).collect();
        assert!(names.len() <= 2, "{row:?}");
        names.resize(2, "");
        let padded = (!row.path.ends_with("{path}")).then(|| format!("/{path}/"));
        for path in padded.iter().chain([&path]) {
            let found = route::resolve(rows, row.method, path).unwrap();
            assert_eq!((found.row, &found.parameters[..]), (*row, &names[..]), "{path}");
            let found = found.route().unwrap();
            assert_eq!(found.session() == Ok(id("id")), row.path.contains("{id}"), "{path}");
            let other = if names[0] == "number" { names[0] } else { names[1] };
            assert_eq!(found.parameter().unwrap_or_default(), other, "{path}");
        }
        assert_eq!(route::resolve(rows, "TRACE", &path).err(), Some(Code::MethodNotAllowed));
        let longer = route::resolve(rows, row.method, &format!("{path}/x/y/z")).err();
        let is_continued = rows.iter().any(|other| other.path == format!("{}/{{path}}", row.path));
        let refusal = if is_continued { Code::MethodNotAllowed } else { Code::NotFound };
        assert_eq!(longer, padded.map(|_| refusal), "{path}");
    }
}

#[test]
fn each_route_is_found_by_its_own_path() {
    check(native::routes::ROUTES);
    check(phoenix::routes::ROUTES);
    check(operator::routes::ROUTES);
    check(router::ROUTES);
    check(contexts::routes::ROUTES);
    check(openai::routes::ROUTES);
    check(streams::routes::ROUTES);
    check(subscriptions::routes::ROUTES);
}

/// The method, path and summary of an operation.
type Described = (String, String, String);

/// The clients' routes of a table, except those that OpenAPI cannot or need not describe.
fn listed<O: PartialEq>(rows: &[Row<O>], undescribed: &[O]) -> Vec<Described> {
    let rows = rows.iter().filter(|row| row.access != Access::Operator);
    let rows = rows.filter(|row| !undescribed.contains(&row.operation));
    rows.map(|row| (row.method.to_lowercase(), row.path.into(), row.summary.into())).collect()
}

#[test]
fn each_document_has_exactly_the_routes_of_its_tables() {
    use operator::routes::Operation::{Demo, DemoFile, Page, PageFile};
    use router::Operation as Own;
    let [contexts, openai, streams, subscriptions] = [
        Own::ContextsDescription,
        Own::OpenAiDescription,
        Own::StreamsDescription,
        Own::SubscriptionsDescription,
    ];
    let main = [
        listed(native::routes::ROUTES, &[Operation::ChangeSessionByForm]),
        listed(native::routes::pages::ROUTES, &[]),
        listed(native::routes::stream::ROUTES, &[]),
        listed(operator::routes::ROUTES, &[Page, PageFile, Demo, DemoFile]),
        listed(router::ROUTES, &[Own::Script, contexts, openai, streams, subscriptions]),
    ];
    for (document, mut listed) in [
        (Own::Description, main.concat()),
        (contexts, listed(contexts::routes::ROUTES, &[contexts::routes::Operation::FollowContext])),
        (openai, listed(openai::routes::ROUTES, &[])),
        (streams, listed(streams::routes::ROUTES, &[])),
        (subscriptions, listed(subscriptions::routes::ROUTES, &[])),
    ] {
        let document = router::openapi::description(document).unwrap();
        let document: Value = serde_json::from_slice(&document).unwrap();
        let mut described = Vec::new();
        for (path, operations) in document["paths"].as_object().unwrap() {
            for (method, operation) in operations.as_object().unwrap() {
                let summary = operation["summary"].as_str().unwrap();
                described.push((method.clone(), path.clone(), summary.to_owned()));
            }
        }
        listed.sort();
        described.sort();
        assert_eq!(described, listed);
    }
}

#[test]
fn the_path_of_a_stream_keeps_its_slashes() {
    let session = |path| streams::routes::find(&Method::GET, path)?.session();
    for (path, name) in [
        ("/v1/stream/a/b", "a/b"),
        ("/streams/a%2Fb", "a/b"),
        ("/v1/stream//a//", "/a//"),
        ("/v1/stream//", "/"),
        ("/v1/stream/__dsx", "__dsx"),
    ] {
        assert_eq!(session(path), Ok(id(name)), "{path}");
    }
    for path in ["/v1/stream", "/v1/stream/", "/v1/streams/a", "/streams/__ds", "/streams/__ds/a"] {
        assert_eq!(session(path), Err(Code::NotFound.into()), "{path}");
    }
    for path in ["/v1/stream/%ff", "/v1/stream/%00starcite.intent", "/v1/stream/__ds%2Fa"] {
        assert_eq!(session(path), Err(Code::InvalidSessionId.into()), "{path}");
    }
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
    assert_eq!(
        (found.operation, found.parameter()),
        (operator::routes::Operation::Group, Some("7"))
    );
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
        let found = router::find(&method, path).map_err(|problem| problem.code());
        assert_eq!(found, Err(Code::NotFound), "{method} {path}");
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
fn a_first_append_or_tail_names_its_session_before_it_is_read() {
    let appends = |begin: &str| hot_session::<Router>(begin.as_bytes());
    assert_eq!(appends("POST /v1/sessions/a%20b/append?x=1 HTTP/1.1\r\nhost"), Some(id("a b")));
    assert_eq!(appends("POST /streams/a/b HTTP/1.1\r\n"), Some(id("a/b")));
    for path in ["/v1/sessions/a/tail?cursor=0", "/v1/sessions/a/runs/current/stream", "/streams/a"]
    {
        assert_eq!(appends(&format!("GET {path} HTTP/1.1\r\n")), Some(id("a")), "{path}");
    }
    let others = [
        "PUT /v1/stream/a HTTP/1.1\r\n",
        "POST /v1/stream/__ds/subscriptions/a/claim HTTP/1.1\r\n",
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

use http::origin::{has_allowed_origin, has_local_host};
use hyper::HeaderMap;
use hyper::header::{HOST, HeaderValue, ORIGIN};

use super::server::{Server, Special};

fn headers(host: &'static str, origins: &[&'static str]) -> HeaderMap {
    let origins = origins.iter().map(|origin| (ORIGIN, HeaderValue::from_static(origin)));
    origins.chain([(HOST, HeaderValue::from_static(host))]).collect()
}

#[test]
fn names_of_this_machine_are_distinguished_from_others() {
    for host in ["localhost:4000", "127.0.0.1:4000", "[::1]:4000", "LOCALHOST", "app.localhost."] {
        assert!(has_local_host(&headers(host, &[])), "{host}");
    }
    for host in [
        "page.example:4000",
        "10.0.0.1",
        "127.0.0.1.page.example",
        "localhost@page.example",
        "localhost:1@page.example",
    ] {
        assert!(!has_local_host(&headers(host, &[])), "{host}");
    }
}

#[test]
fn pages_of_other_sites_are_distinguished_from_allowed_ones() {
    let cases: [(&[&str], bool); 14] = [
        (&[], true),
        (&["http://localhost:3000"], true),
        (&["https://127.0.0.1"], true),
        (&["http://[::1]:5173"], true),
        (&["tauri://localhost"], true),
        (&["http://Node:4000"], true),
        (&["https://chat.intranet"], true),
        (&["http://node:3000"], false),
        (&["http://chat.intranet"], false),
        (&["https://chat.intranet.page.example"], false),
        (&["http://localhost.page.example"], false),
        (&["null"], false),
        (&[""], false),
        (&["http://localhost", "https://page.example"], false),
    ];
    let further = ["https://chat.intranet".into()];
    for (origins, expected) in cases {
        let is_allowed = has_allowed_origin(&headers("node:4000", origins), &further);
        assert_eq!(is_allowed, expected, "{origins:?}");
    }
}

#[test]
fn a_local_server_serves_only_local_pages() {
    let server = Server::special(Special { local_only: true, ..Special::default() });
    let ask = |headers: &str| {
        let mut client = server.connect();
        client.send(format!("GET /v1/sessions HTTP/1.1\r\n{headers}\r\n"));
        client.response().unwrap()
    };
    assert_eq!(ask("host: localhost:4000\r\norigin: http://localhost:3000\r\n").status, 200);
    for strange in ["host: page.example\r\n", "host: localhost\r\norigin: https://page.example\r\n"]
    {
        let response = ask(strange);
        assert_eq!(response.refusal(), (403, "forbidden_origin".to_owned()));
        assert!(response.json()["message"].as_str().unwrap().contains("run `starcite serve`"));
    }
}

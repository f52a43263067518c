use http::origin::is_local;
use hyper::HeaderMap;
use hyper::header::{HOST, HeaderValue, ORIGIN};

use super::server::{Server, Special};

#[test]
fn pages_of_this_machine_are_distinguished_from_others() {
    let check = |host: &str, origin: Option<&str>, expected: bool| {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, HeaderValue::from_str(host).unwrap());
        if let Some(origin) = origin {
            headers.insert(ORIGIN, HeaderValue::from_str(origin).unwrap());
        }
        assert_eq!(is_local(&headers), expected, "{host} {origin:?}");
    };
    for host in ["localhost:4000", "127.0.0.1:4000", "[::1]:4000", "LOCALHOST", "app.localhost."] {
        check(host, None, true);
        check(host, Some("http://localhost:3000"), true);
        check(host, Some("https://127.0.0.1"), true);
        check(host, Some("https://page.example"), false);
        check(host, Some("http://localhost.page.example"), false);
        check(host, Some("null"), false);
    }
    for host in [
        "page.example:4000",
        "10.0.0.1",
        "127.0.0.1.page.example",
        "localhost@page.example",
        "localhost:1@page.example",
    ] {
        check(host, None, false);
        check(host, Some("http://localhost:3000"), false);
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

//! Replays the heads of real clients, as they were recorded from each one's connection.

use super::{EVENT, is_direct, let_read, start};
use crate::tests::server::{Special, until};

/// A client, and the headers of its append and of its read. The body is [`EVENT`].
const CLIENTS: &[(&str, &str, &str)] = &[
    (
        "the Python library",
        "host: 127.0.0.1:4000
        user-agent: starcite-python/0.8.0
        accept-encoding: identity
        authorization: Bearer TOKEN
        accept: application/json
        content-length: 25",
        "host: 127.0.0.1:4000
        user-agent: starcite-python/0.8.0
        accept-encoding: identity
        authorization: Bearer TOKEN
        accept: application/json",
    ),
    (
        "the TypeScript library on Node 26",
        "host: 127.0.0.1:4000
        connection: keep-alive
        content-type: application/json
        authorization: Bearer TOKEN
        accept-encoding: identity
        user-agent: node
        content-length: 25",
        "host: 127.0.0.1:4000
        connection: keep-alive
        authorization: Bearer TOKEN
        accept-encoding: identity
        user-agent: node",
    ),
    (
        "fetch of Node 26",
        "host: 127.0.0.1:4000
        connection: keep-alive
        content-type: application/json
        accept: */*
        accept-language: *
        sec-fetch-mode: cors
        user-agent: node
        accept-encoding: gzip, deflate
        content-length: 25",
        "host: 127.0.0.1:4000
        connection: keep-alive
        accept: */*
        accept-language: *
        sec-fetch-mode: cors
        user-agent: node
        accept-encoding: gzip, deflate",
    ),
    (
        "httpx 0.29",
        "Host: 127.0.0.1:4000
        Accept: */*
        Accept-Encoding: gzip, deflate, zstd
        Connection: keep-alive
        User-Agent: python-httpx/0.29.0
        Content-Length: 25
        Content-Type: application/json",
        "Host: 127.0.0.1:4000
        Accept: */*
        Accept-Encoding: gzip, deflate, zstd
        Connection: keep-alive
        User-Agent: python-httpx/0.29.0",
    ),
    (
        "curl -d",
        "Host: 127.0.0.1:4000
        User-Agent: curl/7.88.1
        Accept: */*
        Content-Length: 25
        Content-Type: application/x-www-form-urlencoded",
        CURL_READ,
    ),
    (
        "curl --json",
        "Host: 127.0.0.1:4000
        User-Agent: curl/7.88.1
        Content-Type: application/json
        Accept: application/json
        Content-Length: 25",
        CURL_READ,
    ),
    (
        "Go 1.26",
        "Host: 127.0.0.1:4000
        User-Agent: Go-http-client/1.1
        Content-Length: 25
        Content-Type: application/json
        Accept-Encoding: gzip",
        "Host: 127.0.0.1:4000
        User-Agent: Go-http-client/1.1
        Accept-Encoding: gzip",
    ),
];

const CURL_READ: &str = "Host: 127.0.0.1:4000
    User-Agent: curl/7.88.1
    Accept: */*";

#[test]
fn real_clients_append_directly_between_their_reads() {
    let server = start(Special::default());
    let mut other = server.connect();
    let head = |line: &str, headers: &str| {
        let headers: String = headers.lines().map(|it| format!("{}\r\n", it.trim())).collect();
        format!("{line} HTTP/1.1\r\n{headers}\r\n")
    };
    for (name, of_append, of_read) in CLIENTS {
        let append = head("POST /v1/sessions/s/append", of_append);
        let read = head("GET /v1/sessions/s/events?last=1", of_read);
        let mut client = server.connect();
        for is_body_apart in [false, true, false] {
            let mut attempt = || {
                if is_body_apart {
                    client.send(&append);
                    let_read(&mut other);
                    client.send(EVENT);
                } else {
                    client.send(format!("{append}{EVENT}"));
                }
                assert_eq!(client.response().unwrap().status, 201, "{name}");
                client.send(&read);
                assert_eq!(client.response().unwrap().status, 200, "{name}");
            };
            let what = format!("{name} appends directly, with its body apart: {is_body_apart}");
            until(&what, || is_direct(&server, &mut attempt));
        }
    }
}

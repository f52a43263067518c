//! What proxies send to a port without TLS: HTTP/2 with prior knowledge, and forwarded headers.

use std::io::Read;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use h2::client::Builder;
use hyper::StatusCode;
use rustix::process::Signal;
use tokio::net::TcpStream;

use super::{Client, run};
use crate::harness::http::{Connection, Request};
use crate::harness::server::Server;
use crate::harness::wait::until;

/// The client's preface, and its empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The type of a frame with settings, which is its fourth byte.
const SETTINGS: u8 = 4;

pub(super) async fn open(address: SocketAddr) -> Client {
    let stream = TcpStream::connect(address).await.expect("the server listens");
    let (requests, connection) = Builder::new().handshake(stream).await.expect("it is sent");
    Client { requests, connection: tokio::spawn(connection), authority: address.to_string() }
}

/// Sends bytes one by one.
fn trickle(server: &Server, bytes: &[u8]) -> Connection {
    let mut connection = Connection::open(server.address()).expect("it listens");
    connection.stream().set_nodelay(true).expect("it is a socket");
    for byte in bytes {
        connection.send(&[*byte]).expect("the server waits for the rest");
        thread::sleep(Duration::from_millis(2));
    }
    connection
}

#[test]
fn a_client_with_prior_knowledge_needs_no_tls() {
    let mut server = Server::start();
    run(async {
        let client = open(server.address()).await;
        assert_eq!(client.call("GET", "/health/ready", "").await.0, StatusCode::OK);
        client.session("s").await;
        let mut tail = client.follow("s").await;
        for n in 1..=3 {
            client.append("s", n).await;
            assert_eq!(tail.next().await, Some(n as u64));
        }
    });
    // A client that has sent only a part of its preface does not delay a stop.
    let _waiting = trickle(&server, b"PRI *");
    assert_eq!(server.terminate().code(), Some(0));
    assert!(!server.log().contains("drain timed out"), "{}", server.log());
}

/// A cache would take the length for that of its stored response.
#[test]
fn a_response_with_304_has_no_length() {
    let server = Server::shared();
    run(async {
        let client = open(server.address()).await;
        let stream = "/v1/stream/unmodified";
        assert_eq!(client.call("PUT", stream, "").await.0, StatusCode::CREATED);
        let (response, _) =
            client.begin("GET", stream, &[("if-none-match", "*")], true).await.unwrap();
        let response = response.await.unwrap();
        assert_eq!(response.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(response.headers().get("content-length"), None);
    });
}

#[test]
fn first_bytes_may_arrive_in_pieces() {
    let server = Server::shared();
    let mut frame = [0; 9];
    trickle(&server, PREFACE).into_stream().read_exact(&mut frame).expect("it responds");
    assert_eq!(frame[3], SETTINGS);
    // These begin like the preface.
    for (method, status) in [("POST", 201), ("PRIME", 404)] {
        let request = Request::new(method, "/v1/sessions").json_text("{}");
        trickle(&server, &request.bytes()).receive(method).expect("it responds").expect(status);
    }
}

#[test]
fn a_silent_client_is_closed_before_its_protocol_is_known() {
    let server = Server::start_with(&[("STARCITE_IDLE_TIMEOUT_MS", "1000")]);
    assert_eq!(trickle(&server, b"").read_to_end().expect("it is closed"), b"");
}

#[test]
fn a_full_server_refuses_a_connection_in_its_protocol() {
    let server = Server::start_with(&[("STARCITE_MAX_CONNECTIONS", "1"), ("STARCITE_CORES", "1")]);
    let api = server.api();
    until("one client has the only connection", || {
        api.try_call(&Request::get("/health/live")).is_ok_and(|response| response.status == 200)
    });
    run(async {
        let client = open(server.address()).await;
        let refused = match client.begin("GET", "/v1/sessions", &[], true).await {
            Ok((response, _)) => response.await.expect_err("it is refused"),
            Err(error) => error,
        };
        assert_eq!(refused.reason(), Some(h2::Reason::REFUSED_STREAM), "{refused}");
    });
}

#[test]
fn one_core_serves_more_than_an_equal_share_of_the_connections() {
    let server = Server::start_with(&[("STARCITE_MAX_CONNECTIONS", "20"), ("STARCITE_CORES", "2")]);
    run(async {
        let client = open(server.address()).await;
        client.session("s").await;
        let mut tails = Vec::new();
        while client.call("GET", "/v1/sessions/s", "").await.0 == StatusCode::OK {
            tails.push(client.follow("s").await);
            assert!(tails.len() < 30, "the node has no limit");
        }
        // The connections of the readiness checks may still count.
        assert!(10 < tails.len(), "refused with {} tails", tails.len());
    });
}

#[test]
fn the_first_forwarded_scheme_counts() {
    let server = Server::start();
    let cases: [(&[&str], &str); 7] = [
        (&[], "http"),
        (&["https"], "https"),
        (&["https, http"], "https"),
        (&["http,https"], "http"),
        (&[" , HTTPS ,http"], "https"),
        (&["https", "http"], "https"),
        (&["javascript://x/#"], "http"),
    ];
    for (number, (headers, scheme)) in cases.into_iter().enumerate() {
        let path = format!("/v1/stream/s{number}");
        let add = |request: Request, value: &&str| request.header("x-forwarded-proto", value);
        let created = server.api().call(&headers.iter().fold(Request::new("PUT", &path), add));
        assert_eq!(created.header("location"), Some(&*format!("{scheme}://localhost{path}")));
    }
}

#[test]
fn a_paused_node_skips_the_changes_of_reset_streams_and_closed_connections() {
    const RESET: &[u8] = b"\0\0\x04\x03\0\0\0\0\x01\0\0\0\x08";
    let server = Server::start_with(&[]);
    let api = server.api();
    let paths =
        ["reset", "closed", "waiting"].map(|it| format!("/v1/sessions/{}", api.session(it)));
    let mut connections = paths.each_ref().map(|_| trickle(&server, PREFACE));
    server.signal(Signal::STOP);
    thread::sleep(Duration::from_secs(2));
    for (connection, path) in connections.iter_mut().zip(&paths) {
        // One frame with the method, the scheme, the host and the path is the whole of stream 1.
        let mut frame = b"\0\0\0\x01\x05\0\0\0\x01\x02\x06DELETE\x86\x01\x09localhost\x04".to_vec();
        frame.push(u8::try_from(path.len()).unwrap());
        frame.extend_from_slice(path.as_bytes());
        frame[2] = u8::try_from(frame.len() - 9).unwrap();
        connection.send(&frame).unwrap();
    }
    connections[0].send(RESET).unwrap();
    connections[1].finish().unwrap();
    server.signal(Signal::CONT);
    until("the waiting client's session is deleted", || api.get(&paths[2]).status == 404);
    api.get(&paths[0]).expect(200);
    api.get(&paths[1]).expect(200);
}

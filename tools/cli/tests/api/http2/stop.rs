//! A stop completes the responses of clients that read slowly, and waits for no idle or paused one.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use rustix::net::sockopt::set_socket_recv_buffer_size;
use rustix::net::{AddressFamily, SocketType, connect, socket};
use rustix::process::Signal;
use serde_json::json;
use socket2::{SockFilter, SockRef};

use crate::harness::TIMEOUT;
use crate::harness::http::Request;
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

const EVENTS: &str = "text/event-stream";

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// A client that updates its window while it reads, as a browser does.
struct SlowClient(TcpStream);

impl SlowClient {
    fn request(server: &Server, target: &str) -> SlowClient {
        SlowClient::accepting(server, target, "*/*")
    }

    fn accepting(server: &Server, target: &str, accept: &str) -> SlowClient {
        let mut client = SlowClient(narrow(server));
        client.0.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();

        let window = (6_u32 << 20).swap_bytes().to_le_bytes();
        client.send(SETTINGS, 0, 0, &[&[0, 4], &window[..]].concat());
        client.send(WINDOW_UPDATE, 0, 0, &window);
        let length = u8::try_from(target.len()).unwrap();
        let mut head =
            [&[0x82, 0x86, 0x04, length], target.as_bytes(), b"\x01\x09localhost"].concat();
        head.extend([0x0f, 0x04, u8::try_from(accept.len()).unwrap()]);
        head.extend(accept.bytes());
        client.send(HEADERS, END_STREAM | END_HEADERS, 1, &head);
        client
    }

    /// The server may have closed the connection after the last frame.
    fn send(&mut self, kind: u8, flags: u8, stream: u8, payload: &[u8]) {
        let head = [0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, stream];
        let _ = self.0.write_all(&[&head, payload].concat());
    }

    /// Reads up to the next frame with data, and returns its length.
    fn read_data(&mut self) -> usize {
        loop {
            let mut head = [0; 9];
            self.0.read_exact(&mut head).expect("the response continues");
            let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
            self.0.read_exact(&mut payload).expect("the frame is complete");
            match (head[3], head[4] & ACK) {
                (DATA, _) => {
                    self.send(WINDOW_UPDATE, 0, 0, &[0, 0, 0, 1]);
                    return payload.len();
                }
                (SETTINGS, 0) => self.send(SETTINGS, ACK, 0, &[]),
                (PING, 0) => self.send(PING, ACK, 0, &payload),
                _ => {}
            }
        }
    }
}

/// A connection with a small buffer.
fn narrow(server: &Server) -> TcpStream {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    set_socket_recv_buffer_size(&socket, 16 * 1024).unwrap();
    connect(&socket, &server.address()).unwrap();
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// Waits until a response is under way, and reads none of it.
fn await_bytes(stream: &TcpStream) {
    until("the response begins", || stream.peek(&mut [0; 4096]).is_ok_and(|count| count == 4096));
}

#[test]
fn a_stop_does_not_wait_for_a_paused_tail() {
    // A pause delays one stop, but a wait for the client delays each by five seconds.
    until("a stop is quick", || {
        let mut server = Server::start();
        let id = server.api().session("paused");
        server.api().append(&id, &loose(&"x".repeat(200_000))).expect(201);
        let client = SlowClient::accepting(&server, &format!("/v1/sessions/{id}/tail"), EVENTS);
        await_bytes(&client.0);

        let start = Instant::now();
        assert!(server.terminate().success());
        start.elapsed() < Duration::from_secs(5)
    });
}

#[test]
fn paused_readers_of_any_protocol_do_not_hold_a_stop() {
    let mut server = Server::start();
    let api = server.api();
    let mut readers = Vec::new();
    // The kernel's buffer takes all of the first event, and only a part of the second.
    for bytes in [200_000, 7_000_000] {
        let id = api.session("paused");
        api.append(&id, &loose(&"x".repeat(bytes))).expect(201);
        let [page, tail] = ["events", "tail"].map(|route| format!("/v1/sessions/{id}/{route}"));
        readers.push(SlowClient::request(&server, &page).0);
        readers.push(SlowClient::accepting(&server, &tail, EVENTS).0);
        let tail = Request::get(&tail);
        for request in [Request::get(&page), tail.clone().header("accept", EVENTS), tail.upgrade()]
        {
            let mut reader = narrow(&server);
            reader.write_all(&request.bytes()).unwrap();
            readers.push(reader);
        }
    }
    readers.iter().for_each(await_bytes);

    assert!(server.terminate().success());
    assert!(!server.log().contains("drain timed out"));
}

#[test]
fn a_stop_completes_the_pages_of_slow_clients() {
    let mut server = Server::start();
    let api = server.api();
    let id = api.session("slow");
    let event = |seed| json!({"type": "message", "payload": {"text": noise(seed, 1_700)}});
    api.append(&id, &json!({"events": (0..500).map(event).collect::<Vec<_>>()})).expect(201);

    // The end of each page waits in another buffer when the server ends the connection.
    let limits = [200, 300, 350, 400, 450, 500];
    let all_began = Barrier::new(limits.len() + 1);
    thread::scope(|scope| {
        for limit in limits {
            let target = format!("/v1/sessions/{id}/events?limit={limit}");
            let size = api.get(&target).body.len();
            let mut client = SlowClient::request(&server, &target);
            let mut loaded = client.read_data();
            let all_began = &all_began;
            scope.spawn(move || {
                all_began.wait();
                while loaded < size {
                    thread::sleep(Duration::from_millis(80));
                    loaded += client.read_data();
                }
            });
        }
        server.signal(Signal::TERM);
        all_began.wait();
    });
    assert_eq!(server.wait().code(), Some(0));
    assert!(!server.log().contains("drain timed out"));
}

#[test]
fn a_stop_does_not_wait_for_an_idle_client_that_has_vanished() {
    /// The instruction of a socket filter that keeps so many bytes of a packet.
    const RETURN: u16 = 6;
    // A pause delays one stop, but a wait for the client delays each by five seconds.
    until("a stop is quick", || {
        let mut server = Server::start();
        let mut client = SlowClient::request(&server, "/v1/sessions");
        client.read_data();
        SockRef::from(&client.0).attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)]).unwrap();
        // The server has seen the client's acknowledgements once it responds to a later request.
        server.api().get("/v1/sessions").expect(200);

        let start = Instant::now();
        assert!(server.terminate().success());
        start.elapsed() < Duration::from_secs(5)
    });
}

//! Tests of sockets with and without TLS: moves between cores, and sends that share a system call.

use std::future::poll_fn;
use std::io::{Read, Write};
use std::net;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use runtime::rt::{self, TcpStream};
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned,
};

use crate::link::Links;
use crate::socket::wire::{TlsWire, Wire};
use crate::socket::{Scratch, Socket};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The two ends of a connection. The first is the client's, and blocks.
fn connect() -> (net::TcpStream, net::TcpStream) {
    let listener = net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    client.set_nodelay(true).unwrap();
    let (server, _) = listener.accept().unwrap();
    server.set_nonblocking(true).unwrap();
    server.set_nodelay(true).unwrap();
    (client, server)
}

/// The two ends of a TLS session after its handshake. The server has yet to send its tickets.
fn agree() -> (ClientConnection, ServerConnection) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let provider = tls::provider();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())
        .unwrap();
    let mut server = ServerConnection::new(Arc::new(config)).unwrap();

    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from("localhost").unwrap();
    let mut client = ClientConnection::new(Arc::new(config), name).unwrap();

    while server.is_handshaking() {
        let mut flight = Vec::new();
        server.write_tls(&mut flight).unwrap();
        if !flight.is_empty() {
            client.read_tls(&mut &flight[..]).unwrap();
            client.process_new_packets().unwrap();
        }
        flight.clear();
        client.write_tls(&mut flight).unwrap();
        server.read_tls(&mut &flight[..]).unwrap();
        server.process_new_packets().unwrap();
    }
    (client, server)
}

/// A client that reads plaintext, and the server's socket. Both have small buffers.
fn open(is_encrypted: bool) -> (Box<dyn Read + Send>, Socket) {
    let (client, server) = connect();
    set_socket_recv_buffer_size(&client, 64 * 1024).unwrap();
    set_socket_send_buffer_size(&server, 16 * 1024).unwrap();
    let server = TcpStream::new(server).unwrap();
    let link = Links::new(Instant::now(), TIMEOUT).loose();
    let socket = |wire| Socket::new(wire, link, Scratch::default());
    if !is_encrypted {
        return (Box::new(client), socket(Wire::Plain(server)));
    }
    let (client_tls, server_tls) = agree();
    let wire = Wire::Tls(Box::new(TlsWire::new(server, server_tls)));
    (Box::new(StreamOwned::new(client_tls, client)), socket(wire))
}

fn expect_bytes(client: &mut impl Read, expected: &[u8]) {
    let mut received = vec![0; expected.len()];
    client.read_exact(&mut received).unwrap();
    assert!(received == expected, "the client has received other bytes");
}

async fn flush(socket: &Socket) {
    poll_fn(|cx| socket.poll_flush_gathered(cx)).await.unwrap();
}

#[test]
fn a_move_keeps_plaintext_half_a_record_and_unsent_records() {
    let (mut client, server) = connect();
    let (mut client_tls, server_tls) = agree();
    let mut records = Vec::new();
    for text in ["first ", "second ", "third"] {
        client_tls.writer().write_all(text.as_bytes()).unwrap();
        client_tls.write_tls(&mut records).unwrap();
    }
    let (early, late) = records.split_at(records.len() - 10);
    client.write_all(early).unwrap();

    let first_core = rt::run(None, || async {
        let tls = TlsWire::new(TcpStream::new(server).unwrap(), server_tls);
        let mut wire = Wire::Tls(Box::new(tls));
        let mut begin = [0; 64];
        let peeked = poll_fn(|cx| wire.poll_peek(cx, &mut begin)).await.unwrap();
        assert_eq!(&begin[..peeked], b"first ");
        let (stream, state) = wire.into_parts();
        (stream.release().unwrap(), state)
    });
    let (server, mut state) = first_core.unwrap();
    let tls = state.as_mut().and_then(|state| state.downcast_mut::<ServerConnection>());
    tls.unwrap().writer().write_all(b"unsent ").unwrap();
    client.write_all(late).unwrap();

    let second_core = rt::run(None, || async {
        let mut wire = Wire::from_parts(TcpStream::new(server).unwrap(), state);
        wire.read_ahead();
        let mut request = Vec::new();
        while !request.ends_with(b"third") {
            let mut part = [0; 64];
            let read = poll_fn(|cx| wire.poll_read(cx, &mut part)).await.unwrap();
            assert_ne!(read, 0);
            request.extend_from_slice(&part[..read]);
        }
        poll_fn(|cx| wire.poll_write(cx, b"response")).await.unwrap();
        request
    });
    assert_eq!(second_core.unwrap(), b"first second third");
    expect_bytes(&mut StreamOwned::new(client_tls, client), b"unsent response");
}

#[test]
fn one_batch_sends_plain_and_encrypted_responses_once() {
    let test = rt::run(None, || async {
        let mut pairs = [true, false, true].map(open);
        for round in 0..3_u8 {
            for ((_, socket), index) in pairs.iter().zip(0..) {
                assert!(socket.try_gather([&[round, index][..]]));
            }
            Socket::send_together(pairs.iter().map(|(_, socket)| socket));
            for ((client, socket), index) in pairs.iter_mut().zip(0..) {
                if !rt::sends_in_batches() {
                    flush(socket).await;
                }
                expect_bytes(client, &[round, index]);
                flush(socket).await;
            }
        }
    });
    test.unwrap();
}

#[test]
fn a_full_socket_gets_the_rest_of_a_batch_before_later_bytes() {
    let test = rt::run(None, || async {
        for is_encrypted in [false, true] {
            let (mut client, socket) = open(is_encrypted);
            let mut sent = Vec::new();
            for number in (0..=u8::MAX).cycle() {
                let response = [number; 3_001];
                assert!(socket.try_gather([&response[..]]));
                sent.extend_from_slice(&response);
                Socket::send_together(std::iter::once(&socket));
                if !poll_fn(|cx| Poll::Ready(socket.flush_postponed(cx))).await {
                    break;
                }
            }
            assert!(socket.try_gather([&b"the end"[..]]));
            sent.extend_from_slice(b"the end");

            let reader = std::thread::spawn(move || expect_bytes(&mut client, &sent));
            flush(&socket).await;
            reader.join().unwrap();
        }
    });
    test.unwrap();
}

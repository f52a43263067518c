//! Tests clients with and without TLS, and certificates that change.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, thread};

use model::config::{Secret, ServerTlsFiles};
use model::limits::HEAD_SECONDS;
use node::StartProgress;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion, version,
};
use serde_json::{Value, json};
use services::TempDir;
use tungstenite::Message;
use tungstenite::client::IntoClientRequest;

use super::server::{Client, Server, Special};
use crate::{ServerTls, StartingNode, StartupListener};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A certificate and its key, in a directory of their own.
struct Files(TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(TempDir::new());
        files.renew();
        files
    }

    fn named(&self) -> ServerTlsFiles {
        ServerTlsFiles {
            certificate: self.0.path().join("server.pem"),
            key: self.0.path().join("server.key"),
        }
    }

    /// Writes another certificate with another key.
    fn renew(&self) {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        fs::write(self.named().certificate, made.cert.pem()).unwrap();
        fs::write(self.named().key, made.signing_key.serialize_pem()).unwrap();
    }

    fn load(&self) -> ServerTls {
        ServerTls::load(&self.named(), Box::new(|_| {})).unwrap()
    }

    fn certificate(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(self.named().certificate).unwrap()
    }
}

fn serve(tls: &ServerTls) -> Server {
    Server::special(Special { tls: Some(tls.clone()), ..Special::default() })
}

type Secured = StreamOwned<ClientConnection, TcpStream>;

/// Connects, trusting one certificate; the handshake is performed with the first byte.
fn connect_with(
    address: SocketAddr,
    trusted: CertificateDer<'static>,
    version: &'static SupportedProtocolVersion,
) -> Secured {
    let mut roots = RootCertStore::empty();
    roots.add(trusted).unwrap();
    let provider = tls::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from("localhost").unwrap();
    let connection = ClientConnection::new(Arc::new(config), name).unwrap();
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    StreamOwned::new(connection, stream)
}

fn connect(address: SocketAddr, files: &Files) -> Secured {
    connect_with(address, files.certificate(), &version::TLS13)
}

/// Sends one request, the last one of its connection; returns the status, and the body to the end
/// of the stream.
fn ask(stream: &mut Secured, method: &str, path: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), body.as_bytes()].concat()).unwrap();
    answer(stream)
}

fn answer(stream: &mut Secured) -> (u16, String) {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the server says in TLS that nothing follows");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[test]
fn requests_and_tails_go_through_tls() {
    let files = Files::new();
    let server = serve(&files.load());
    for version in [&version::TLS12, &version::TLS13] {
        let mut stream = connect_with(server.address, files.certificate(), version);
        let (status, body) = ask(&mut stream, "GET", "/health/live", "");
        assert_eq!((status, body.as_str()), (200, "{\"status\":\"ok\"}"), "{version:?}");
    }
    let call = |method, path: &str, body: &Value| {
        ask(&mut connect(server.address, &files), method, path, &body.to_string())
    };
    assert_eq!(call("POST", "/v1/sessions", &json!({"id": "s"})).0, 201);
    // Many records, in either direction.
    let text = "0123456789abcdef".repeat(16 * 1024);
    let event = json!({"type": "message", "payload": {"text": text}});
    assert_eq!(call("POST", "/v1/sessions/s/append", &event).0, 201);
    assert_eq!(call("POST", "/v1/sessions/s/append", &event).0, 201);

    let url = "ws://localhost/v1/sessions/s/tail?cursor=0".into_client_request().unwrap();
    let (mut tail, _) = tungstenite::client(url, connect(server.address, &files)).unwrap();
    for seq in 1..=2 {
        let Message::Text(frame) = tail.read().unwrap() else { panic!("an event is text") };
        let frame: Value = serde_json::from_str(&frame).unwrap();
        assert_eq!((&frame["seq"], &frame["payload"]["text"]), (&json!(seq), &json!(text)));
    }
    server.stopper.begin();
    let ended = loop {
        if let Message::Close(frame) = tail.read().unwrap() {
            break frame.expect("the server says why");
        }
    };
    assert_eq!(u16::from(ended.code), 1012);
}

#[test]
fn appends_take_the_direct_path_through_tls() {
    let files = Files::new();
    let server = serve(&files.load());
    let mut stream = connect(server.address, &files);
    assert_eq!(ask(&mut stream, "POST", "/v1/sessions", r#"{"id":"s"}"#).0, 201);
    let mut stream = connect(server.address, &files);
    let append = "POST /v1/sessions/s/append HTTP/1.1\r\nhost: localhost\r\n\
                  content-length: 25\r\n\r\n{\"type\":\"t\",\"payload\":{}}";
    stream.write_all(append.repeat(3).as_bytes()).unwrap();
    let (status, rest) = ask(&mut stream, "GET", "/v1/sessions/s", "");
    assert_eq!((status, rest.matches("201 Created").count(), server.paths.direct()), (201, 2, 3));
}

#[test]
fn a_client_may_read_as_slowly_as_without_tls() {
    let files = Files::new();
    let server = serve(&files.load());
    let call = |method, path: &str, body: &Value| {
        ask(&mut connect(server.address, &files), method, path, &body.to_string())
    };
    assert_eq!(call("POST", "/v1/sessions", &json!({"id": "s"})).0, 201);
    let text = "x".repeat(250_000);
    let event = json!({"type": "message", "payload": {"text": text}});
    for _ in 0..20 {
        assert_eq!(call("POST", "/v1/sessions/s/append", &event).0, 201);
    }
    let mut stream = connect(server.address, &files);
    // Two responses, of which the socket accepts only a part.
    let request = "GET /v1/sessions/s/events HTTP/1.1\r\nhost: localhost\r\n";
    let both = format!("{request}\r\n{request}connection: close\r\n\r\n");
    stream.write_all(both.as_bytes()).unwrap();
    thread::sleep(Duration::from_millis(300));
    let mut answers = String::new();
    stream.read_to_string(&mut answers).unwrap();
    assert_eq!(answers.matches("HTTP/1.1 200 OK").count(), 2);
    assert_eq!(answers.matches(&text).count(), 40);
}

#[test]
fn a_client_without_tls_gets_a_notice() {
    let files = Files::new();
    let server = serve(&files.load());
    let mut client = Client::connect(server.address);
    let response = client.ask("GET", "/health/live", "");
    assert_eq!(response.refusal(), (400, "malformed_request".to_owned()));
    assert!(response.body.contains("https://"), "{}", response.body);
    assert_eq!(client.rest(), b"");
    // A client that does not trust the certificate disconnects; others are served.
    let stranger = Files::new();
    let mut stream = connect(server.address, &stranger);
    assert!(stream.write_all(b"GET / HTTP/1.1\r\n\r\n").is_err());
    assert_eq!(ask(&mut connect(server.address, &files), "GET", "/health/live", "").0, 200);
}

#[test]
fn handshakes_count_as_connections_and_end() {
    let files = Files::new();
    let tls = Some(files.load());
    let server = Server::special(Special { connections_max: 1, tls, ..Special::default() });
    let mut silent = TcpStream::connect(server.address).unwrap();
    silent.set_read_timeout(Some(TIMEOUT)).unwrap();
    let began = Instant::now();
    // The beginning of a record that is never completed.
    silent.write_all(&[22, 3, 1, 2, 0]).unwrap();
    let (status, body) = ask(&mut connect(server.address, &files), "GET", "/health/live", "");
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("raft_unavailable"), "{body}");
    // A signal may interrupt a single read.
    let end = silent.read_to_end(&mut Vec::new());
    assert!(matches!(&end, Ok(0)) || end.is_err_and(|e| e.kind() == ErrorKind::ConnectionReset));
    let took = began.elapsed().as_secs();
    assert!((HEAD_SECONDS - 1..HEAD_SECONDS + 5).contains(&took), "{took} s");
    assert_eq!(ask(&mut connect(server.address, &files), "GET", "/health/live", "").0, 200);
}

#[test]
fn a_client_without_requests_is_disconnected() {
    let files = Files::new();
    let (tls, idle) = (Some(files.load()), Duration::from_millis(200));
    let server = Server::special(Special { idle, tls, ..Special::default() });
    let mut stream = connect(server.address, &files);
    stream.conn.complete_io(&mut stream.sock).unwrap();
    let began = Instant::now();
    assert_eq!(stream.sock.read_to_end(&mut Vec::new()).map(drop).ok(), Some(()));
    assert!(began.elapsed() < Duration::from_secs(HEAD_SECONDS), "{:?}", began.elapsed());
}

#[test]
fn a_renewed_certificate_is_shown_and_a_broken_one_is_not() {
    let files = Files::new();
    let announced = Arc::new(Mutex::new(Vec::new()));
    let list = Arc::clone(&announced);
    let announce = move |pem: &str| {
        list.lock().unwrap().push(CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
    };
    let tls = ServerTls::load(&files.named(), Box::new(announce)).unwrap();
    let server = serve(&tls);
    let shown = |trusted: &CertificateDer<'static>| {
        let mut stream = connect_with(server.address, trusted.clone(), &version::TLS13);
        assert_eq!(ask(&mut stream, "GET", "/health/live", "").0, 200);
        stream.conn.peer_certificates().unwrap()[0].clone()
    };
    let first = files.certificate();
    assert_eq!(tls.reload(), Ok(false));
    assert_eq!(shown(&first), first);
    files.renew();
    let second = files.certificate();
    assert_eq!(tls.reload(), Ok(true));
    assert_eq!(shown(&second), second);
    // The certificate has been replaced, and the key not yet.
    let key = fs::read(files.named().key).unwrap();
    files.renew();
    fs::write(files.named().key, key).unwrap();
    let why = tls.reload().unwrap_err();
    assert!(why.contains("server.key: the key is not that of "), "{why}");
    fs::remove_file(files.named().key).unwrap();
    assert!(tls.reload().unwrap_err().contains("server.key: No such file"));
    assert_eq!(shown(&second), second);
    assert_eq!(*announced.lock().unwrap(), [first, second]);
}

#[test]
fn a_starting_server_responds_over_tls() {
    let files = Files::new();
    let address = services::free_address();
    let token = Secret::new(*b"0123");
    let progress = StartProgress::default();
    let node =
        StartingNode { name: "a".to_owned(), is_router: false, groups: 256, token, progress };
    let listener = StartupListener::open([(address, Some(files.load()))], node).unwrap();
    assert_eq!(ask(&mut connect(address, &files), "GET", "/health/live", "").0, 200);
    assert_eq!(ask(&mut connect(address, &files), "GET", "/health/ready", "").0, 503);
    listener.close();
}

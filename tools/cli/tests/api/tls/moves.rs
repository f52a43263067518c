//! Connections with TLS move to the core of their session, as plain ones do.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, version};
use serde_json::json;

use super::stopped;
use crate::harness::TIMEOUT;
use crate::harness::authority::Authority;
use crate::harness::http::Request;
use crate::harness::http::socket::Socket;
use crate::harness::server::{Server, free_port};
use crate::harness::session::{loose, unique};
use crate::harness::wait::until;

const SESSIONS: usize = 12;
const EVENTS: u64 = 10;

/// A server with four cores.
struct Site {
    server: Server,
    /// For TLS 1.2 and 1.3.
    configs: [Arc<ClientConfig>; 2],
    _authority: Authority,
}

struct Client(BufReader<StreamOwned<ClientConnection, Socket>>);

impl Site {
    fn start() -> Site {
        let authority = Authority::new("ours");
        let files = authority.issue("127.0.0.1");
        let port = free_port();
        let mut server = stopped(&files);
        server.add_environment(&[
            ("STARCITE_CORES", "4"),
            ("STARCITE_SHARDS", "4"),
            ("STARCITE_NUM_GROUPS", "4"),
            ("STARCITE_PIN", "off"),
            ("STARCITE_OPS_PORT", &port.to_string()),
        ]);
        server.set_ops_port(port);
        server.run();

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&files[2]).unwrap()).unwrap();
        let configs = [&version::TLS12, &version::TLS13].map(|version| {
            let provider = tls::provider();
            let builder = ClientConfig::builder_with_provider(provider);
            let builder = builder.with_protocol_versions(&[version]).unwrap();
            Arc::new(builder.with_root_certificates(roots.clone()).with_no_client_auth())
        });
        Site { server, configs, _authority: authority }
    }

    /// Connects with each version of TLS in turn. The requests leave with the end of the handshake.
    fn connect(&self, turn: usize, requests: &[u8]) -> Client {
        let name = ServerName::try_from("127.0.0.1").unwrap();
        let mut tls = ClientConnection::new(Arc::clone(&self.configs[turn % 2]), name).unwrap();
        tls.writer().write_all(requests).unwrap();
        let stream = TcpStream::connect(self.server.address()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Client(BufReader::new(StreamOwned::new(tls, Socket(stream))))
    }

    fn create(&self, session: &str) {
        let create = Request::post("/v1/sessions").json(&json!({"id": session}));
        self.connect(1, &create.bytes()).expect_status(201);
    }

    fn follow(&self, turn: usize, session: &str) -> Client {
        let tail = Request::get(&format!("/v1/sessions/{session}/tail?cursor=0"));
        let mut reader = self.connect(turn, &tail.header("accept", "text/event-stream").bytes());
        reader.expect_status(200);
        reader
    }

    /// The values of a metric, for each core.
    fn values(&self, metric: &str) -> Vec<u64> {
        let page = self.server.ops_api().get("/metrics").text();
        let series = page.lines().filter(|line| line.starts_with(&format!("{metric}{{")));
        series.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
    }

    /// Writes and reads sessions. Returns the messages between cores for each, in ascending order.
    fn deliver(&self, is_first_request: bool) -> Vec<u64> {
        let crossings = || self.values("starcite_core_messages_total").iter().sum::<u64>();
        let mut crossed = Vec::new();
        for turn in 0..SESSIONS {
            let session = unique("moving");
            let append = |text: &str| {
                Request::post(&format!("/v1/sessions/{session}/append")).json(&loose(text)).bytes()
            };
            self.create(&session);
            let mut reader = self.follow(turn, &session);

            // Several records and a further request are on their way while the connection moves.
            let long = "0123456789".repeat(4_000);
            let read = Request::get(&format!("/v1/sessions/{session}"));
            let first = if is_first_request { append("a") } else { read.bytes() };
            let mut writer = self.connect(turn, &[first, append(&long)].concat());
            writer.expect_status(if is_first_request { 201 } else { 200 });
            writer.expect_status(201);
            reader.skip_to(&long);

            let before = crossings();
            for number in 0..EVENTS {
                let text = format!("token {number}");
                writer.0.get_mut().write_all(&append(&text)).unwrap();
                writer.expect_status(201);
                reader.skip_to(&text);
            }
            crossed.push(crossings() - before);
        }
        crossed.sort_unstable();
        crossed
    }
}

impl Client {
    /// Reads up to the next line that contains a text, and returns that line.
    fn skip_to(&mut self, text: &str) -> String {
        let mut lines = (&mut self.0).lines().map(Result::unwrap);
        lines.find(|line| line.contains(text)).expect("the connection stays open")
    }

    fn expect_status(&mut self, status: u16) {
        let line = self.skip_to("HTTP/1.1 ");
        assert!(line.contains(&format!("HTTP/1.1 {status} ")), "{line}");
    }
}

#[test]
fn appends_and_tails_move_to_their_sessions_core_while_it_has_room() {
    const READERS: u64 = 40;
    let site = Site::start();
    let staying = site.deliver(false);
    assert!(EVENTS <= staying[SESSIONS - 1], "crossings are counted: {staying:?}");
    // A core takes no connection while it still counts those of the previous session. It moves
    // none shortly after a pause.
    until("most connections move", || site.deliver(true)[SESSIONS / 2] < EVENTS);

    site.create("busy");
    let mut readers: Vec<Client> = (0..READERS).map(|_| site.follow(1, "busy")).collect();
    until("all readers are counted, and no core has most of them", || {
        let counts = site.values("starcite_connections");
        let total: u64 = counts.iter().sum();
        READERS <= total && counts.iter().all(|count| *count < READERS * 3 / 4)
    });
    // The tails of each core share their sends.
    let append = Request::post("/v1/sessions/busy/append").json(&loose("to all"));
    site.connect(1, &append.bytes()).expect_status(201);
    for reader in &mut readers {
        reader.skip_to("to all");
    }
}

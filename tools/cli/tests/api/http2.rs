//! HTTP/2: curl, a client with many streams on one connection, and a browser with more streams than
//! HTTP/1.1 allows.

mod plain;
mod stop;
mod unread_bodies;

use std::future::Future;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{Reason, RecvStream, SendStream};
use hyper::{Request, StatusCode};
use rustix::process::Signal;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::harness::authority::Authority;
use crate::harness::browser::Browser;
use crate::harness::issuer::Issuer;
use crate::harness::server::{Server, free_port, starcite};
use crate::harness::wait::until;
use crate::harness::{SHORT_TIMER, TIMEOUT};

/// Streams that a client may have open on one connection.
const STREAMS_MAX: usize = 256;

/// A server with a certificate. Its health checks have a port without.
struct Secured {
    server: Server,
    /// The certificate, its key, and the authority that signed it.
    files: [PathBuf; 3],
    _authority: Authority,
}

impl Secured {
    fn start(environment: &[(&str, &str)]) -> Secured {
        let authority = Authority::new("ours");
        let files = authority.issue("127.0.0.1");
        let [certificate, key, _] =
            files.each_ref().map(|file| file.to_str().expect("paths of tests are texts"));
        let port = free_port();
        let mut server = Server::unstarted();
        server.set_environment(environment);
        server.add_environment(&[
            ("STARCITE_TLS_CERT", certificate),
            ("STARCITE_TLS_KEY", key),
            ("STARCITE_OPS_PORT", &port.to_string()),
        ]);
        server.set_ops_port(port);
        server.run();
        Secured { server, files, _authority: authority }
    }

    fn url(&self, target: &str) -> String {
        format!("https://{}{target}", self.server.address())
    }

    /// Runs curl; returns the version of HTTP, the status and the body.
    fn curl(&self, target: &str, options: &[&str]) -> (String, String, String) {
        let output = Command::new("curl")
            .args(["--silent", "--show-error", "--max-time", "60", "--cacert"])
            .arg(&self.files[2])
            .args(["--write-out", "\n%{http_version} %{http_code}"])
            .args(options)
            .arg(self.url(target))
            .output()
            .expect("curl is there");
        let text = String::from_utf8(output.stdout).expect("the server sends texts");
        let (body, said) = text.rsplit_once('\n').expect("curl adds a line");
        let (version, status) = said.split_once(' ').expect("two words");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
        (version.to_owned(), status.to_owned(), body.to_owned())
    }

    fn metric(&self, series: &str) -> f64 {
        let text = self.server.ops_api().get("/metrics").text();
        let found = text.lines().filter(|line| line.starts_with(series));
        found.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }
}

/// One connection with HTTP/2.
struct Client {
    requests: SendRequest<Bytes>,
    connection: JoinHandle<Result<(), h2::Error>>,
    authority: String,
}

impl Client {
    async fn open(secured: &Secured) -> Client {
        let mut roots = RootCertStore::empty();
        let trusted = CertificateDer::from_pem_file(&secured.files[2]).expect("a certificate");
        roots.add(trusted).expect("it can be trusted");
        let provider = tls::provider();
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("they fit")
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let address = secured.server.address();
        let stream = TcpStream::connect(address).await.expect("the server listens");
        let name = ServerName::from(address.ip());
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        let stream = stream.expect("the server speaks HTTP/2");
        let mut builder = Builder::new();
        builder.initial_window_size(1 << 20).initial_connection_window_size(1 << 24);
        let (requests, connection) = builder.handshake(stream).await.expect("they agree");
        let connection = tokio::spawn(connection);
        Client { requests, connection, authority: address.to_string() }
    }

    /// Begins a request whose body may follow.
    async fn begin(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        is_whole: bool,
    ) -> Result<(ResponseFuture, SendStream<Bytes>), h2::Error> {
        let uri = format!("https://{}{target}", self.authority);
        let request = Request::builder().method(method).uri(uri);
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let mut ready = self.requests.clone().ready().await?;
        ready.send_request(request.body(()).expect("a valid request"), is_whole)
    }

    /// Sends a request, and reads the answer to its end.
    async fn call(&self, method: &str, target: &str, body: &str) -> (StatusCode, Bytes) {
        let (answer, mut out) =
            self.begin(method, target, &[], body.is_empty()).await.expect("it is taken");
        if !body.is_empty() {
            out.send_data(Bytes::from(body.to_owned()), true).expect("it is taken");
        }
        let answer = answer.await.expect("there is an answer");
        (answer.status(), whole(answer.into_body()).await)
    }

    async fn session(&self, id: &str) {
        let made = self.call("POST", "/v1/sessions", &json!({"id": id}).to_string()).await;
        assert_eq!(made.0, StatusCode::CREATED, "{made:?}");
    }

    async fn append(&self, session: &str, n: usize) {
        let event = json!({"type": "t", "payload": {"n": n}}).to_string();
        let appended = self.call("POST", &format!("/v1/sessions/{session}/append"), &event).await;
        assert_eq!(appended.0, StatusCode::CREATED, "{appended:?}");
    }

    async fn follow(&self, session: &str) -> Events {
        let target = format!("/v1/sessions/{session}/tail?cursor=0");
        let accept = [("accept", "text/event-stream")];
        let (answer, _) = self.begin("GET", &target, &accept, true).await.expect("it is taken");
        let answer = answer.await.expect("the stream begins");
        assert_eq!(answer.status(), StatusCode::OK);
        assert_eq!(answer.headers()["content-type"], "text/event-stream; charset=utf-8");
        Events { body: answer.into_body(), text: String::new() }
    }

    /// Why the server ended the connection.
    async fn ended(self) -> Result<(), h2::Error> {
        let ended = self.connection.await.expect("it does not panic");
        // Until here, the handle keeps the client from ending the connection itself.
        let refusal = self.requests.ready().await.err();
        let was_told =
            refusal.is_some_and(|it| it.is_go_away() && it.reason() == Some(Reason::NO_ERROR));
        // The server does not wait for the client's GOAWAY, so the client's last write may fail.
        ended.or_else(|error| if was_told && error.is_io() { Ok(()) } else { Err(error) })
    }
}

/// A whole body.
async fn whole(mut body: RecvStream) -> Bytes {
    let mut whole = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.expect("the answer goes on");
        body.flow_control().release_capacity(data.len()).expect("they came");
        whole.extend_from_slice(&data);
    }
    whole.into()
}

/// Server-sent events.
struct Events {
    body: RecvStream,
    text: String,
}

impl Events {
    /// The number in the next event; `None` at the end of the stream.
    async fn next(&mut self) -> Option<u64> {
        loop {
            while let Some((line, rest)) = self.text.split_once('\n') {
                let data = line.strip_prefix("data: ").map(serde_json::from_str::<Value>);
                self.text = rest.to_owned();
                if let Some(event) = data {
                    return event.expect("data is JSON")["payload"]["n"].as_u64();
                }
            }
            let data = self.body.data().await?.expect("the stream goes on");
            self.body.flow_control().release_capacity(data.len()).expect("they came");
            self.text.push_str(std::str::from_utf8(&data).expect("pieces end between events"));
        }
    }
}

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime can be made");
    runtime.block_on(async { timeout(2 * TIMEOUT, test).await.expect("it takes too long") });
}

#[test]
#[ignore = "needs curl"]
fn a_client_chooses_its_version() {
    let secured = Secured::start(&[]);
    let version = |options: &[&str]| secured.curl("/v1/sessions", options).0;
    assert_eq!(version(&[]), "2");
    assert_eq!(version(&["--http1.1"]), "1.1");
    assert_eq!(version(&["--no-alpn"]), "1.1");
    let (_, status, made) = secured.curl("/v1/sessions", &["--json", "{\"id\":\"s\"}"]);
    assert_eq!(status, "201", "{made}");
    let (_, status, _) =
        secured.curl("/v1/sessions/s/append", &["--json", "{\"payload\":{\"n\":1}}"]);
    assert_eq!(status, "400", "it has no type");
    let event = "{\"type\":\"t\",\"payload\":{\"n\":1}}";
    assert_eq!(secured.curl("/v1/sessions/s/append", &["--json", event]).1, "201");
    // The command opens a WebSocket.
    let tail = starcite()
        .env("SSL_CERT_FILE", &secured.files[2])
        .args(["tail", "s", "--no-follow", "--url", &secured.url("")])
        .output()
        .expect("the binary runs");
    assert!(String::from_utf8_lossy(&tail.stdout).contains("{\"n\":1}"), "{tail:?}");

    let (_, status, head) = secured.curl("/v1/sessions/s", &["--head"]);
    assert_eq!(status, "200");
    for header in ["content-length: ", "date: ", "access-control-allow-origin: *"] {
        assert!(head.contains(header), "{head}");
    }
    let (_, status, head) = secured.curl("/v1/sessions/s", &["--request", "OPTIONS", "--include"]);
    assert_eq!(status, "204");
    assert!(head.contains("access-control-allow-methods: ") && !head.contains("content-length"));
}

#[test]
fn ten_tails_share_a_connection_with_requests() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        let mut tails = Vec::new();
        for n in 0..10 {
            client.session(&format!("s{n}")).await;
            tails.push(client.follow(&format!("s{n}")).await);
        }
        // The connection, its ten streams, and the one that asks for metrics.
        until("only these are open", || secured.metric("starcite_connections{") == 12.0);
        for round in 1..=3 {
            for (n, tail) in tails.iter_mut().enumerate() {
                client.append(&format!("s{n}"), 10 * round + n).await;
                assert_eq!(tail.next().await, Some((10 * round + n) as u64));
            }
        }
        drop(tails);
        while secured.metric("starcite_connections{") != 2.0 {
            sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(secured.metric("starcite_tails_closed_total{reason=\"client\"}"), 10.0);
    });
}

#[test]
fn tails_that_wake_together_get_their_events_on_a_silent_connection() {
    let secured = Secured::start(&[]);
    run(async {
        let (writer, readers) = (Client::open(&secured).await, Client::open(&secured).await);
        writer.session("s").await;
        let mut tails = Vec::new();
        for _ in 0..8 {
            tails.push(readers.follow("s").await);
        }
        for n in 0..6 {
            writer.append("s", n).await;
            for tail in &mut tails {
                assert_eq!(tail.next().await, Some(n as u64));
            }
            tails.remove(0);
        }
        assert_eq!(writer.call("DELETE", "/v1/sessions/s", "").await.0, StatusCode::OK);
        for tail in tails {
            let rest = String::from_utf8(whole(tail.body).await.to_vec()).unwrap();
            let last_data = rest.lines().rfind(|line| line.starts_with("data:"));
            assert!(last_data.unwrap().ends_with("\"session_deleted\"}"), "{rest}");
        }
    });
}

#[test]
fn each_stream_has_the_rights_of_its_own_token() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let secured = Secured::start(&environment.each_ref().map(|(name, value)| (*name, &**value)));
    let [reader, writer] = ["session:read", "session:append"]
        .map(|scope| format!("Bearer {}", issuer.token("acme", &json!({"scopes": [scope]}))));
    let [reader, writer] = [&reader, &writer].map(|token| [("authorization", token.as_str())]);
    run(async {
        let client = Client::open(&secured).await;
        let mut responses = Vec::new();
        for (headers, status) in
            [(&reader[..], 200), (&reader, 200), (&[], 401), (&writer, 403), (&reader, 200)]
        {
            let begun = client.begin("GET", "/v1/sessions", headers, true).await;
            responses.push((begun.expect("it is taken").0, status));
        }
        for (response, status) in responses {
            assert_eq!(response.await.expect("there is a response").status(), status);
        }
    });
}

#[test]
fn a_streamed_body_is_appended_as_it_arrives() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        let mut tail = client.follow("s").await;
        let headers = [("content-type", "application/x-ndjson")];
        let target = "/v1/sessions/s/append?type=token";
        let (answer, mut out) =
            client.begin("POST", target, &headers, false).await.expect("it is taken");
        for n in 1..=20 {
            out.send_data(format!("{{\"n\":{n}}}\n").into(), false).expect("it is taken");
            assert_eq!(tail.next().await, Some(n));
        }
        // More small frames than the server reads at once.
        for n in 21..=5_000 {
            out.send_data(format!("{{\"n\":{n}}}\n").into(), n == 5_000).expect("it is taken");
        }
        let answer = answer.await.expect("there is an answer");
        assert_eq!(answer.status(), StatusCode::OK);
        let answer: Value =
            serde_json::from_slice(&whole(answer.into_body()).await).expect("it is JSON");
        assert_eq!(answer, json!({"first_seq": 1, "last_seq": 5_000, "events": 5_000}));
        for n in 21..=5_000 {
            assert_eq!(tail.next().await, Some(n));
        }
    });
}

#[test]
#[ignore = "needs curl"]
fn large_bodies_and_pages_are_whole() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        for n in 0..6 {
            let fill = format!("{n}").repeat(1_000_000);
            let event = json!({"type": "t", "payload": {"fill": fill}}).to_string();
            assert_eq!(client.call("POST", "/v1/sessions/s/append", &event).await.0, 201);
        }
        let too_large = "x".repeat(9_000_000);
        let (status, refusal) = client.call("POST", "/v1/sessions/s/append", &too_large).await;
        assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE, "{refusal:?}");
        // Its stream has ended, the connection goes on.
        let (status, page) = client.call("GET", "/v1/sessions/s/events", "").await;
        assert_eq!((status, page.len() / 1_000_000), (StatusCode::OK, 6));
        let older = secured.curl("/v1/sessions/s/events", &["--http1.1"]);
        assert!(older.2.as_bytes() == page, "the same bytes as over HTTP/1.1");
        let packed = secured.curl("/v1/sessions/s/events", &["--compressed"]);
        assert!(packed.0 == "2" && packed.2.as_bytes() == page, "the same when it is compressed");
    });
}

#[test]
fn a_head_has_the_bounds_of_http1() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        let long = "x".repeat(60_000);
        let too_long = "x".repeat(70_000);
        let names: Vec<String> = (0..=100).map(|n| format!("x-{n}")).collect();
        let many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
        // Browsers send each cookie as a field of its own.
        let cookie = format!("c={}", "x".repeat(340));
        let cookies = vec![("cookie", cookie.as_str()); 220];
        let cases: [(&[(&str, &str)], u16); 6] = [
            (&[("x-a", &long)], 200),
            (&[("x-a", &too_long)], 431),
            (&many, 431),
            (&cookies[..180], 200),
            (&cookies, 431),
            (&[], 200),
        ];
        for (headers, status) in cases {
            let (answer, _) =
                client.begin("GET", "/v1/sessions", headers, true).await.expect("it is taken");
            assert_eq!(answer.await.expect("there is an answer").status(), status);
        }
        let other = [("host", "another.example")];
        let (answer, _) = client.begin("GET", "/v1/sessions", &other, true).await.expect("taken");
        assert_eq!(answer.await.expect("there is an answer").status(), 400, "two hosts");
    });
}

#[test]
fn a_stop_completes_requests_and_ends_tails() {
    let mut secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        let mut tail = client.follow("s").await;
        client.append("s", 1).await;
        assert_eq!(tail.next().await, Some(1));
        let headers = [("content-type", "application/x-ndjson")];
        let (piped, mut out) = client
            .begin("POST", "/v1/sessions/s/append?type=token", &headers, false)
            .await
            .expect("it is taken");
        out.send_data("{\"n\":2}\n".into(), false).expect("it is taken");
        assert_eq!(tail.next().await, Some(2));
        secured.server.signal(Signal::TERM);
        assert_eq!(tail.next().await, None, "the stream ends, and is not reset");
        let piped = piped.await.expect("there is an answer");
        assert_eq!(piped.status(), StatusCode::SERVICE_UNAVAILABLE);
        let refusal: Value =
            serde_json::from_slice(&whole(piped.into_body()).await).expect("it is JSON");
        assert_eq!(
            (&refusal["error"], &refusal["events"]),
            (&json!("raft_unavailable"), &json!(1))
        );
        drop((tail, out));
        client.ended().await.expect("the connection ends without an error");
    });
    assert_eq!(secured.server.wait().code(), Some(0));
}

#[test]
fn streams_beyond_the_bound_wait_for_others() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        let mut tails = Vec::new();
        for _ in 0..STREAMS_MAX {
            tails.push(client.follow("s").await);
        }
        let waits = timeout(Duration::from_millis(300), client.follow("s")).await;
        assert!(waits.is_err(), "the client knows the bound");
        // Another connection has room.
        let other = Client::open(&secured).await;
        other.append("s", 1).await;
        for tail in &mut tails {
            assert_eq!(tail.next().await, Some(1));
        }
        tails.truncate(STREAMS_MAX / 2);
        client.append("s", 2).await;
        for tail in &mut tails {
            assert_eq!(tail.next().await, Some(2));
        }
    });
}

#[test]
#[ignore = "needs curl"]
fn a_full_server_refuses_streams() {
    let secured = Secured::start(&[("STARCITE_MAX_CONNECTIONS", "8"), ("STARCITE_CORES", "1")]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        let mut tails = Vec::new();
        for _ in 0..7 {
            tails.push(client.follow("s").await);
        }
        let (status, refusal) = client.call("GET", "/v1/sessions/s", "").await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        let refusal = String::from_utf8_lossy(&refusal);
        assert!(refusal.contains("STARCITE_MAX_CONNECTIONS"), "{refusal}");
        // A browser comes back after the end of a stream, not after a 503.
        let mut refused = client.follow("s").await;
        assert_eq!(refused.next().await, None);
        // Another connection gets the same answer, over HTTP/1.1.
        let (version, status, _) = secured.curl("/v1/sessions/s", &[]);
        assert_eq!((version.as_str(), status.as_str()), ("1.1", "503"));
        tails.pop();
        while client.call("GET", "/v1/sessions/s", "").await.0 != StatusCode::OK {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(3.0 <= secured.metric("starcite_connections_refused_total{"));
    });
}

#[test]
fn a_client_that_resets_without_end_is_disconnected() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        let mut tail = client.follow("s").await;
        // A page that is left cancels what it has asked for.
        for _ in 0..4 {
            let mut asked = Vec::new();
            for _ in 0..50 {
                asked.push(client.begin("GET", "/v1/sessions", &[], true).await.expect("taken"));
            }
            drop(asked);
        }
        client.append("s", 1).await;
        assert_eq!(tail.next().await, Some(1));

        let other = Client::open(&secured).await;
        let error = loop {
            match other.begin("GET", "/v1/sessions", &[], true).await {
                Ok((_, mut out)) => out.send_reset(Reason::CANCEL),
                Err(error) => break error,
            }
            tokio::task::yield_now().await;
        };
        assert_eq!(error.reason(), Some(Reason::ENHANCE_YOUR_CALM), "{error}");
        client.append("s", 2).await;
        assert_eq!(tail.next().await, Some(2), "others are served");
    });
}

#[test]
#[ignore = "slow"]
fn a_stream_that_takes_nothing_is_reset() {
    let secured = Secured::start(&[]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("large").await;
        client.session("s").await;
        // More than the client has room for.
        let fill = "x".repeat(4_000_000);
        let event = json!({"type": "t", "payload": {"fill": fill}}).to_string();
        assert_eq!(client.call("POST", "/v1/sessions/large/append", &event).await.0, 201);
        let (page, _) =
            client.begin("GET", "/v1/sessions/large/events", &[], true).await.expect("taken");
        let mut page = page.await.expect("there is an answer").into_body();
        let mut tail = client.follow("s").await;
        for n in 1.. {
            client.append("s", n).await;
            assert_eq!(tail.next().await, Some(n as u64), "other streams go on");
            if secured.metric("starcite_connections_timed_out_total{reason=\"write\"}") >= 1.0 {
                break;
            }
            sleep(Duration::from_millis(500)).await;
        }
        let error = loop {
            match page.data().await.expect("it did not end") {
                Ok(_) => {}
                Err(error) => break error,
            }
        };
        assert_eq!(error.reason(), Some(Reason::CANCEL), "{error}");
    });
}

#[test]
fn a_connection_without_streams_is_closed() {
    let secured =
        Secured::start(&[("STARCITE_IDLE_TIMEOUT_MS", &SHORT_TIMER.as_millis().to_string())]);
    run(async {
        let client = Client::open(&secured).await;
        client.session("s").await;
        let tail = client.follow("s").await;
        sleep(SHORT_TIMER + Duration::from_secs(2)).await;
        client.append("s", 1).await;
        drop(tail);
        client.ended().await.expect("the connection ends without an error");
    });
    // Other connections may time out too.
    until("the timeout is counted", || {
        secured.metric("starcite_connections_timed_out_total{reason=\"idle\"}") >= 1.0
    });
}

#[test]
#[ignore = "needs Chromium and curl"]
fn a_browser_follows_more_sessions_than_it_opens_connections() {
    const PAGES: usize = 12;
    let secured = Secured::start(&[]);
    let made = secured.curl("/v1/sessions", &["--json", "{\"id\":\"s\"}"]);
    assert_eq!(made.1, "201");
    let mut page = Browser::open_trusting(&secured.url("/openapi.json"));
    page.await_true("location.protocol === 'https:' && document.readyState === 'complete'");
    page.value(&format!(
        "window.seen = new Set();
         for (let n = 0; n < {PAGES}; n++)
             new EventSource('/v1/sessions/s/tail?cursor=0').onmessage = event =>
                 seen.add(n + ':' + JSON.parse(event.data).payload.n);
         new WebSocket(location.origin.replace('https', 'wss') + '/v1/sessions/s/tail?cursor=0')
             .onmessage = event => seen.add('socket:' + JSON.parse(event.data).payload.n);"
    ));
    for n in 1..=3 {
        let event = json!({"type": "t", "payload": {"n": n}}).to_string();
        assert_eq!(secured.curl("/v1/sessions/s/append", &["--json", &event]).1, "201");
        page.await_true(&format!("seen.size === {n} * ({PAGES} + 1)"));
    }
    let version = "performance.getEntriesByType('navigation')[0].nextHopProtocol";
    assert_eq!(page.value(version), "h2");
}

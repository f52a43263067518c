//! Each kind of request through nginx, Caddy and HAProxy, configured by the shipped files.

use std::fs;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::process::Signal;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use services::{Proxy, ProxyKind};
use tokio_rustls::TlsConnector;

use super::{in_own_network, output, shipped};
use crate::harness::TIMEOUT;
use crate::harness::authority::Authority;
use crate::harness::http::{Connection, Request};
use crate::harness::operator::says;
use crate::harness::server::{Server, starcite};
use crate::harness::session::Api;
use crate::harness::wait::until;

const PLAIN: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 4000));
const TLS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 443));
const LINES: &str = "application/x-ndjson";

#[test]
#[ignore = "needs root and a proxy"]
fn nginx_passes_every_kind_of_request() {
    check(ProxyKind::Nginx, "nginx.conf");
}

#[test]
#[ignore = "needs root and a proxy"]
fn caddy_passes_every_kind_of_request() {
    check(ProxyKind::Caddy, "Caddyfile");
}

#[test]
#[ignore = "needs root and a proxy"]
fn haproxy_passes_every_kind_of_request() {
    check(ProxyKind::Haproxy, "haproxy.cfg");
}

#[test]
#[ignore = "needs root and a proxy"]
fn nginx_reaches_the_nodes_of_init() {
    let site = shipped("nginx.conf").replace("proxy_pass http://starcite;", "");
    check_after_init(ProxyKind::Nginx, &[uncommented(&site, &["proxy_"])]);
}

#[test]
#[ignore = "needs root and a proxy"]
fn caddy_reaches_the_nodes_of_init() {
    check_after_init(ProxyKind::Caddy, &[uncommented(&shipped("Caddyfile"), &["health_", "tls_"])]);
}

#[test]
#[ignore = "needs root and a proxy"]
fn haproxy_reaches_the_nodes_of_init_with_both_versions_of_http() {
    let http1 =
        uncommented(&shipped("haproxy.cfg"), &["default-server port", "default-server ssl"]);
    let http2 = uncommented(&http1, &["default-server alpn"]);
    check_after_init(ProxyKind::Haproxy, &[http1, http2]);
}

#[test]
#[ignore = "needs root and a proxy"]
fn haproxy_uses_http2_without_tls() {
    let proxy = Proxy::find(ProxyKind::Haproxy);
    let site = uncommented(&shipped("haproxy.cfg"), &["default-server proto"]);
    in_own_network(|| check_one_node(&proxy, &site, &Server::start_with(&[])));
}

#[test]
#[ignore = "needs root and a proxy"]
fn haproxy_ends_the_streams_of_a_silent_node_but_not_of_a_drained_one() {
    let proxy = Proxy::find(ProxyKind::Haproxy);
    in_own_network(|| {
        let server = Server::start_with(&[("NODE_NAME", "a")]);
        let _proxy = proxy.start(&for_one_node(&shipped("haproxy.cfg"), &server), &[PLAIN.port()]);
        let (api, id) = (Api::new(PLAIN), server.api().session("proxied"));
        let mut tail = api.tail(&id, "cursor=0");
        let mut pipe = open_pipe(&format!("/v1/sessions/{id}/append?type=token"));
        let mut passes = |word: &str| {
            send_chunk(&mut pipe, &format!("{}\n", json!({"text": word})));
            assert_eq!(tail.events(1)[0]["payload"]["text"], word);
        };
        passes("ready");
        for (command, state, status) in [("drain", "draining", 503), ("undrain", "ready", 200)] {
            says(&server, &["ops", command], &format!("node a marked {state}"));
            until("HAProxy has noticed", || Api::new(PLAIN).get("/health/live").status == status);
            passes(command);
        }
        server.signal(Signal::STOP);
        pipe.read_to_end().expect("HAProxy closes the connection");
        server.signal(Signal::CONT);
        until("the node is back", || Api::new(PLAIN).get("/health/live").status == 200);
    });
}

/// Caddy has no such timeouts by default.
#[test]
#[ignore = "needs other programs"]
fn the_timeouts_outlast_the_ten_minutes_of_a_silent_upload() {
    for (file, settings) in [
        ("nginx.conf", ["client_body_timeout", "proxy_send_timeout", "proxy_read_timeout"]),
        ("haproxy.cfg", ["timeout client", "timeout server", "timeout tunnel"]),
    ] {
        let text = shipped(file);
        for setting in settings {
            let value = text.lines().find_map(|line| line.trim().strip_prefix(setting));
            let minutes = value.expect(setting).trim().trim_end_matches(';').strip_suffix('m');
            assert!(10 < minutes.expect(setting).parse::<u32>().unwrap(), "{file}: {setting}");
        }
    }
}

fn check(kind: ProxyKind, file: &str) {
    let proxy = Proxy::find(kind);
    in_own_network(|| {
        let (server, mut failing) = (Server::start_with(&[]), Server::start_with(&[]));
        let authority = Authority::new("proxy");
        let [certificate, key, trusted] = authority.issue("127.0.0.1");
        let both = server.directory().join("proxy.pem");
        fs::write(&both, [certificate, key].map(|it| fs::read(it).unwrap()).concat()).unwrap();
        let site = with_tls(kind, &shipped(file), &both)
            .replace("a:4000", &server.address().to_string())
            .replace("b:4000", &server.address().to_string())
            .replace("c:4000", &failing.address().to_string())
            .replace("/var/log/nginx", &server.directory().display().to_string());
        let _proxy = proxy.start(&site, &[PLAIN.port(), TLS.port()]);

        // The proxy has not noticed this yet, so it must pass requests on to another node.
        failing.kill();
        let api = Api::new(PLAIN);
        if kind == ProxyKind::Caddy {
            // Caddy 2.6 cannot send a body again, and depends on its health check.
            let reaches_a_node = |_| api.post("/v1/nothing", &json!({})).status == 404;
            until("Caddy has noticed the failure", || (0..50).all(reaches_a_node));
        }
        let ids: Vec<String> = (0..6).map(|_| api.session("proxied")).collect();
        pipe_is_followed_and_stopped(&api, &ids[0]);
        large_bodies_pass(&api, &ids[1]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let http2 = pipe_is_stopped_over_http2(&api, &ids[2], &trusted);
        runtime.block_on(async { tokio::time::timeout(TIMEOUT, http2).await }).unwrap();
    });
}

/// Tries each site with a node that has the certificate and the operator's port of `init`.
fn check_after_init(kind: ProxyKind, sites: &[String]) {
    let proxy = Proxy::find(kind);
    in_own_network(|| {
        let mut server = Server::unstarted();
        let files = server.directory().join("init").display().to_string();
        output(starcite().args(["init", &files, "--nodes", "a@127.0.0.1"])).unwrap();
        server.set_environment(&[
            ("STARCITE_TLS_CERT", &format!("{files}/a/server.pem")),
            ("STARCITE_TLS_KEY", &format!("{files}/a/server.key")),
            ("STARCITE_OPS_PORT", "4001"),
        ]);
        server.set_ops_port(4001);
        server.run();
        for site in sites {
            check_one_node(&proxy, &site.replace("/etc/starcite", &files), &server);
        }
    });
}

fn check_one_node(proxy: &Proxy, site: &str, server: &Server) {
    let _proxy = proxy.start(&for_one_node(site, server), &[PLAIN.port()]);
    let (api, began) = (Api::new(PLAIN), Instant::now());
    // A proxy trusts a node until its first health check, which comes within a second.
    until("requests pass after the health checks", || {
        Duration::from_millis(1500) < began.elapsed() && api.get("/v1/sessions").status == 200
    });
    pipe_is_followed_and_stopped(&api, &api.session("proxied"));
}

fn for_one_node(site: &str, server: &Server) -> String {
    let site = site.replace("/var/log/nginx", &server.directory().display().to_string());
    let address = server.address().to_string();
    ["a:4000", "b:4000", "c:4000"].into_iter().fold(site, |site, node| site.replace(node, &address))
}

/// Enables the commented lines that begin with these words.
fn uncommented(site: &str, starts: &[&str]) -> String {
    starts.iter().fold(site.to_owned(), |site, start| {
        let comment = format!("#{start}");
        assert!(site.contains(&comment), "{comment}");
        site.replace(&comment, start)
    })
}

/// Adds TLS as the comment in the file says.
fn with_tls(kind: ProxyKind, site: &str, pem: &Path) -> String {
    let pem = pem.display().to_string();
    match kind {
        ProxyKind::Nginx | ProxyKind::Haproxy => {
            let site = site.replace("#listen", "listen").replace("#ssl", "ssl");
            site.replace("#bind", "bind").replace("/etc/starcite/proxy.pem", &pem)
        }
        // With a domain, Caddy would request a certificate.
        ProxyKind::Caddy => {
            site.to_owned() + &site.replace("\n:4000 {", &format!("\n:443 {{\ntls {pem} {pem}"))
        }
    }
}

/// Begins a run, and returns the target of its piped upload.
fn begin_run(api: &Api, id: &str) -> String {
    let run = api.post(&format!("/v1/sessions/{id}/runs"), &json!({"ttl_seconds": 600}));
    format!("/v1/sessions/{id}/append?type=token&run={}", run.expect(201)["run"])
}

fn stop_run(api: &Api, id: &str) {
    api.post(&format!("/v1/sessions/{id}/runs/current/stop"), &json!({})).expect(200);
}

fn open_pipe(target: &str) -> Connection {
    let mut pipe = Connection::open(PLAIN).unwrap();
    let head = Request::post(target).header("content-type", LINES);
    pipe.send(&head.header("transfer-encoding", "chunked").bytes()).unwrap();
    pipe
}

fn send_chunk(pipe: &mut Connection, text: &str) {
    pipe.send(format!("{:x}\r\n{text}\r\n", text.len()).as_bytes()).unwrap();
}

fn pipe_is_followed_and_stopped(api: &Api, id: &str) {
    let target = begin_run(api, id);
    let mut socket = api.tail(id, "cursor=1");
    let mut events = Connection::open(PLAIN).unwrap();
    let request = Request::get(&format!("/v1/sessions/{id}/runs/current/stream"));
    events.send(&request.header("accept", "text/event-stream").bytes()).unwrap();
    let (mut events, mut received) = (events.into_stream(), String::new());
    let mut pipe = open_pipe(&target);
    for word in ["first", "second", "third"] {
        send_chunk(&mut pipe, &format!("{}\n", json!({"text": word})));
        assert_eq!(socket.events(1)[0]["payload"]["text"], word);
        until("the server-sent event arrives", || {
            let mut buffer = [0; 4096];
            let count = events.read(&mut buffer).unwrap();
            received += &String::from_utf8_lossy(&buffer[..count]);
            received.contains(word)
        });
    }
    stop_run(api, id);
    let response = pipe.receive("POST").expect("the response precedes the end of the upload");
    assert_eq!(response.expect(200)["stop"], true);
}

fn large_bodies_pass(api: &Api, id: &str) {
    const BODY_BYTES_MAX: usize = 8_000_000;
    let body = |text: &str| format!(r#"{{"type":"file","payload":{{"text":"{text}"}}}}"#);
    let text = "x".repeat(BODY_BYTES_MAX - body("").len());
    let target = format!("/v1/sessions/{id}/append");
    api.call(&Request::post(&target).json_text(body(&text))).expect(201);
    assert!(api.events(id)[0]["payload"]["text"] == text.as_str(), "a page has the event");
    assert!(api.tail(id, "cursor=0").events(1)[0]["payload"]["text"] == text.as_str());

    // The limit does not apply to a whole piped upload.
    let mut pipe = open_pipe(&format!("{target}?type=token"));
    (0..9).for_each(|_| send_chunk(&mut pipe, &format!("{{\"n\":1}}{}\n", " ".repeat(1_000_000))));
    send_chunk(&mut pipe, "");
    assert_eq!(pipe.receive("POST").unwrap().expect(200)["events"], 9);
}

async fn pipe_is_stopped_over_http2(api: &Api, id: &str, trusted: &Path) {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(trusted).unwrap()).unwrap();
    let provider = tls::provider();
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config = config.unwrap().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let stream = tokio::net::TcpStream::connect(TLS).await.unwrap();
    let stream = TlsConnector::from(Arc::new(config)).connect(ServerName::from(TLS.ip()), stream);
    let (requests, connection) = h2::client::handshake(stream.await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    let request = |method: &str, target: &str| {
        let request = hyper::Request::builder().method(method).header("content-type", LINES);
        request.uri(format!("https://chat.example:8443{target}")).body(()).unwrap()
    };

    let mut requests = requests.ready().await.unwrap();
    let (created, _) = requests.send_request(request("PUT", "/v1/stream/s"), true).unwrap();
    let created = created.await.unwrap();
    assert_eq!(created.headers()["location"], "https://chat.example:8443/v1/stream/s");

    let mut requests = requests.ready().await.unwrap();
    let (response, mut upload) =
        requests.send_request(request("POST", &begin_run(api, id)), false).unwrap();
    upload.send_data(Bytes::from_static(b"{\"text\":\"first\"}\n"), false).unwrap();
    let began = Instant::now();
    while api.row(id)["last_seq"] != 2 {
        assert!(began.elapsed() < TIMEOUT, "the first line is not stored");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    stop_run(api, id);
    let body = response.await.unwrap().into_body().data().await.unwrap().unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&body).unwrap()["stop"], true);
}

//! No request ends a node or gets a 500: odd names, values and nesting on every route, in every
//! kind of frame, in tokens, and in the responses of a webhook.

mod routes;
pub(super) mod values;

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use histories::dice::Dice;
use model::json::quoted;
use serde_json::json;
use tungstenite::Message;

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::wait::until;
use crate::harness::ws::Tail;
use crate::harness::{random, tokens};
use routes::{API_KEY, Sender};

const ROUNDS: usize = 24;
const ALLOW_WEBHOOKS: (&str, &str) = ("STARCITE_WEBHOOK_ALLOW", "127.0.0.1");

#[test]
fn no_request_ends_a_node() {
    let mut dice = random::announced("odd requests");
    let issuer = Issuer::start();
    let secret = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
    let server = tokens::start(
        &issuer,
        &[ALLOW_WEBHOOKS, secret, ("FASTPACA_API_KEY", API_KEY), ("STARCITE_AUDIT", "off")],
    );
    let scopes = ["session:create", "session:read", "session:append", "session:delete"];
    let token = Some(issuer.token("acme", &json!({"scopes": scopes})));
    let mut responses = Dice::unsalted(dice.bits());
    let webhook =
        Webhook::start(move || values::object(&mut responses, &[("done", "true".into())]));
    let sender = Sender { address: server.address(), token, webhook: webhook.url.clone() };

    send_tokens(&mut dice, &issuer, &server);
    send_requests(&mut dice, &sender, ROUNDS);
    until("the webhook has responded", || webhook.calls.load(Ordering::Relaxed) >= ROUNDS / 2);
    assert_lives(&server);
}

#[test]
fn no_request_through_a_router_ends_a_node() {
    let mut dice = random::announced("odd requests");
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&[ALLOW_WEBHOOKS]));
    let cluster = cluster.started();
    let webhook = Webhook::start(|| r#"{"done":true}"#.to_owned()).url;
    let sender = Sender { address: cluster.nodes[3].address(), token: None, webhook };

    send_requests(&mut dice, &sender, ROUNDS / 2);
    cluster.nodes.iter().for_each(assert_lives);
}

fn send_requests(dice: &mut Dice, sender: &Sender, rounds: usize) {
    let never_accepted = sender.call_all(dice, rounds);
    // Requests that all fail their first check would test little. Some routes need a worker's
    // token, an item's id or an earlier deletion.
    println!("never accepted: {never_accepted:#?}");
    assert!(never_accepted.len() <= 20);
    for _ in 0..rounds {
        send_frames(dice, sender);
    }
}

#[track_caller]
pub(super) fn assert_lives(server: &Server) {
    let log = server.log();
    assert!(!server.has_ended() && !log.contains("panicked"), "{log}");
    server.ops_api().get("/health/live").expect(200);
}

fn send_tokens(dice: &mut Dice, issuer: &Issuer, server: &Server) {
    let usual =
        Issuer::claims("acme", &json!({"nbf": 1, "iat": 1, "scope": "a", "session_id": "a"}));
    let usual = usual.as_object().unwrap().iter();
    let claims: Vec<_> = usual.map(|(name, value)| (name.as_str(), value.to_string())).collect();
    let signed = issuer.token("acme", &json!({}));
    let header = URL_SAFE_NO_PAD.decode(signed.split('.').next().unwrap()).unwrap();
    let header = String::from_utf8(header).unwrap();

    for _ in 0..4 * ROUNDS {
        let token = match dice.below(4) {
            0 => issuer.sign_text(0, &header, &values::object(dice, &claims)),
            1 => unsigned(&values::object(dice, &[("alg", quoted("RS256")), ("kid", quoted("a"))])),
            _ => unsigned(&values::value(dice)),
        };
        let sender = Sender { address: server.address(), token: Some(token), webhook: "".into() };
        sender.send(Request::get("/v1/sessions"));
    }
}

pub(super) fn unsigned(header: &str) -> String {
    format!("{}.e30.AA", URL_SAFE_NO_PAD.encode(header))
}

/// Opens each kind of socket, and sends it each kind of frame.
fn send_frames(dice: &mut Dice, sender: &Sender) {
    let id = sender.create_resources();
    let topics = [format!("tail:{id}"), "lifecycle".into(), format!("context:{id}-contexts")];
    for (target, parameter) in [
        ("/v1/socket/websocket?vsn=2.0.0".to_owned(), "token"),
        ("/v1/socket/websocket?vsn=1.0.0".to_owned(), "token"),
        (format!("/v1/sessions/{id}/tail?cursor=0"), "access_token"),
        (format!("/v1/contexts/{id}-contexts/stream?cursor=0"), "api_key"),
        ("/socket/websocket?vsn=2.0.0".to_owned(), "api_key"),
    ] {
        let token =
            sender.token.as_deref().map(|it| if parameter == "api_key" { API_KEY } else { it });
        let token = token.map(|token| format!("&{parameter}={token}"));
        let stream = TcpStream::connect(sender.address).expect("the node lives");
        let socket = Tail::at(stream, &format!("{target}{}", token.unwrap_or_default()));
        let mut socket = socket.unwrap_or_else(|error| panic!("{target}: {error}"));
        for _ in 0..6 {
            let text = channel_message(dice, &topics, target.ends_with("1.0.0"));
            let frame = match dice.below(12) {
                0 => Message::binary(text),
                1 => Message::Ping(text.bytes().take(125).collect()),
                2 => Message::Pong(text.bytes().take(125).collect()),
                _ => Message::text(text),
            };
            // The server closes a socket after some of them.
            let _ = socket.send(frame);
        }
        // The server has read all frames once it answers the close.
        let _ = socket.send(Message::Close(None));
        while socket.message().is_ok_and(|message| !message.is_close()) {}
    }
}

fn channel_message(dice: &mut Dice, topics: &[String], is_object: bool) -> String {
    let mut members = vec![("cursor", "0".to_owned()), ("batch_size", "2".to_owned())];
    let of_views = ["types", "exclude_types", "join", "join_ignore", "join_across"];
    for name in ["last", "created_at", "activity"].into_iter().chain(of_views) {
        if dice.permille(100) {
            members.push((name, values::value(dice)));
        }
    }
    let mut parts = [
        quoted("1"),
        quoted("1"),
        quoted(&topics[dice.index(topics.len())]),
        quoted(dice.pick(&["phx_join", "phx_join", "phx_join", "phx_leave", "heartbeat", "a"])),
        values::object(dice, &members),
    ];
    if dice.permille(400) {
        let place = dice.pick(&[0, 1, 2, 3, 4, 4, 4, 4, 4, 4]);
        parts[place] = values::value(dice);
    }
    if !is_object {
        return format!("[{}]", parts.join(","));
    }
    let names = ["join_ref", "ref", "topic", "event", "payload"];
    values::object(dice, &names.into_iter().zip(parts).collect::<Vec<_>>())
}

/// A webhook that responds with 200 and any body.
pub(super) struct Webhook {
    pub(super) url: String,
    /// The responses that the server has read.
    pub(super) calls: Arc<AtomicUsize>,
}

impl Webhook {
    pub(super) fn start(mut body: impl FnMut() -> String + Send + 'static) -> Webhook {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let calls = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&calls);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let body = body();
                let length = body.len();
                let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length:";
                // The client may have ended meanwhile.
                let _ = stream.read(&mut [0; 1024]);
                let _ = write!(stream, "{head} {length}\r\n\r\n{body}");
                let _ = stream.shutdown(Shutdown::Write);
                let _ = stream.read_to_end(&mut Vec::new());
                counter.fetch_add(1, Ordering::Relaxed);
            }
        });
        Webhook { url, calls }
    }
}

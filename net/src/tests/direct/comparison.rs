//! Sends the same bytes to a server with the direct path and to one without, and demands the same
//! responses and the same stored events.
//!
//! A run always uses the same seeds. `STARCITE_FUZZ_TIMES` multiplies their number, and
//! `STARCITE_FUZZ_SEED` runs a single one.

use std::env;
use std::sync::Arc;

use histories::dice::Dice;
use http::connection::direct::BODY_BYTES_MAX;
use model::config::{AuthMode, Secret, TokenSettings};

use super::{EVENT, Paths, event_of_length, let_read};
use crate::tests::server::{Client, Server, Special};
use crate::{BackendRequest, BackendTokens};

const CASES: u64 = 120;
/// Stands for the case's session in its requests.
const SESSION: &str = "SESSION";

/// Further headers, with which the handler still reads the body.
const HARMLESS: &[&str] = &[
    "content-type: application/json",
    "Content-Type: application/json; charset=UTF-8",
    "content-type: application/x-www-form-urlencoded",
    "content-type:",
    "accept: */*",
    "accept: text/plain, */*",
    "accept-encoding: gzip",
    "CONNECTION: keep-alive",
    "content-encoding: identity",
    "expect: 100-continue",
    "upgrade: h2c",
    "origin: http://localhost:3000",
    "traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
    "x-request-id: \u{e4}",
    "x-other:\t a b \t",
];
/// Headers for which the server may refuse a request without reading its body.
const REFUSED: &[&str] = &[
    "origin: https://page.example",
    "origin: null",
    "origin:",
    "host: second",
    "authorization: Bearer second",
    "accept: text/html",
    "content-type: text/plain",
    "content-type: multipart/form-data",
    "content-encoding: gzip",
    "if-match: \"1\"",
    "If-None-Match: *",
    "idempotency-key: k",
];
/// Lines that change where the request or the connection ends, or are no headers.
const MALFORMED: &[&str] = &[
    "connection: close",
    "connection: keep-alive, close",
    "transfer-encoding: chunked",
    "Transfer-Encoding: identity",
    "transfer-encoding : chunked",
    "content-length: 3",
    "content-length: 25",
    "content-length : 25",
    " folded",
    "no colon",
    "x: a\rb",
    "x: \0",
    "",
];
const LENGTHS: &[&str] =
    &["", "0", "3", "025", "+25", "-25", "25, 25", "0x19", "2 5", "900", "18446744073709551641"];
const TARGETS: &[&str] = &[
    "//v1//sessions/SESSION/append/",
    "/v1/sessions/SESSION/%61ppend",
    "/v1/sessions/SESSION%20/append",
    "/v1/sessions/%zz/append",
    "/v1/sessions/\u{e4}/append",
    "/v1/sessions/a<b/append",
    "/v1/sessions/a#b/append",
    "/v1/sessions/a?b/append",
    "/v1/sessions/SESSION/append?",
    "/v1/sessions/SESSION/append?unknown=1",
    "http://localhost/v1/sessions/SESSION/append",
];

#[test]
fn both_paths_agree_without_tokens() {
    let impostors = || vec!["host: page.example".to_owned()];
    let credentials = || Credentials { valid: String::new(), impostors: impostors() };
    compare(&Special { local_only: true, ..Special::default() }, credentials);
}

#[test]
fn both_paths_agree_with_tokens() {
    let auth = AuthMode::OwnTokens { leeway_seconds: 0 };
    let settings = TokenSettings {
        secret: Secret::new([7; 64]),
        salt: Secret::new(*b"salt"),
        ttl_seconds: 3600,
        ttl_seconds_max: 3600,
        has_backend_tokens: true,
    };
    let tokens = BackendTokens::new(&auth, Some(&settings)).unwrap();
    let header = |tenant, scopes| {
        let request = BackendRequest { tenant, name: "backend", scopes, ttl_seconds: 3600 };
        let issued = tokens.issue(request, None).unwrap();
        format!("authorization: Bearer {}", issued["token"].as_str().unwrap())
    };
    // Each case has its own tokens, because the server throttles a token's repeated refusals.
    let credentials = || {
        let all = "session:create,session:read,session:append";
        let valid = header("a", all);
        let mut impostors = vec![
            header("a", "session:read"),
            header("b", all),
            valid[..valid.len() - 1].to_owned(),
            valid.replace("Bearer", "bearer "),
        ];
        let values = ["Basic YTpi", "", "Bearer \u{e4}"];
        impostors.extend(values.map(|value| format!("authorization: {value}")));
        impostors.push("x-no-token: 1".to_owned());
        Credentials { valid: valid + "\r\n", impostors }
    };
    compare(&Special { auth, own_tokens: Some(settings), ..Special::default() }, credentials);
}

struct Credentials {
    /// The lines that let a request in.
    valid: String,
    /// Lines that are sent in their place.
    impostors: Vec<String>,
}

fn compare(special: &Special, credentials: impl Fn() -> Credentials) {
    let [mut direct, mut hyper] = [false, true].map(|is_hyper_only| {
        let paths = Arc::new(Paths { is_hyper_only, ..Paths::default() });
        let server = Server::special(Special { paths, ..special.clone() });
        Side { other: server.connect(), server }
    });
    let given = |name: &str| env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seeds = match given("STARCITE_FUZZ_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..CASES * given("STARCITE_FUZZ_TIMES").unwrap_or(1),
    };

    for seed in seeds.clone() {
        let attempt = |attempt| {
            let session = format!("s{seed:06}{attempt}");
            let Credentials { valid, impostors } = credentials();
            let mut case = Case::new(Dice::unsalted(2 * seed + u64::from(valid.is_empty())));
            case.generate(&session, &valid, &impostors);
            ([&mut direct, &mut hyper].map(|side| side.run(&case, &session, &valid)), case)
        };
        // A core that has stood still refuses the changes of a client that has closed its half.
        let is_disturbed = |outcome: &String| outcome.contains("while the node was paused");
        let calm = (0..10).map(attempt).find(|(both, _)| !both.iter().any(is_disturbed));
        let ([of_direct, of_hyper], case) = calm.unwrap();
        assert!(
            of_direct == of_hyper,
            "again with STARCITE_FUZZ_SEED={seed}\n{:.4000}\ncut at {:?}\n\n\
             direct:\n{of_direct:.6000}\n\nhyper:\n{of_hyper:.6000}",
            case.bytes.escape_ascii().to_string(),
            case.cuts,
        );
    }
    let served = direct.server.paths.direct();
    println!("{served} requests took the direct path");
    assert!(seeds.count() / 2 <= served && hyper.server.paths.direct() == 0);
}

struct Side {
    /// It closes before its server stops.
    other: Client,
    server: Server,
}

impl Side {
    /// All bytes that the server sends on the case's connection, and then the stored events.
    fn run(&mut self, case: &Case, session: &str, credentials: &str) -> String {
        let creation = format!(r#"{{"id":"{session}"}}"#);
        assert!(self.ask("POST /v1/sessions", credentials, &creation).contains(session));
        let mut client = self.server.connect();
        let mut sent = 0;
        for cut in &case.cuts {
            client.send(&case.bytes[sent..*cut]);
            let_read(&mut self.other);
            sent = *cut;
        }
        client.send(&case.bytes[sent..]);
        client.finish();

        let responses = String::from_utf8_lossy(&client.rest()).into_owned();
        let events = self.ask(&format!("GET /v1/sessions/{session}/events"), credentials, "");
        without_times(format!("{responses}\n{events}"))
    }

    fn ask(&mut self, target: &str, credentials: &str, body: &str) -> String {
        let length = body.len();
        self.other.send(format!(
            "{target} HTTP/1.1\r\nhost: localhost\r\n{credentials}\
             content-length: {length}\r\n\r\n{body}"
        ));
        let response = self.other.response().unwrap();
        assert!(response.status < 300, "{response:?}");
        response.body
    }
}

/// The bytes of one connection.
///
/// hyper closes a connection after a refusal if it has not read the whole body by then. That
/// depends on its reads, so a body that may be refused is never cut, and never follows a long one.
struct Case {
    dice: Dice,
    bytes: Vec<u8>,
    /// Where the client waits until the server has read, in ascending order.
    cuts: Vec<usize>,
    /// Whether it is still known where the requests begin.
    is_framed: bool,
    producer_seq: u64,
}

impl Case {
    fn new(dice: Dice) -> Case {
        Case { dice, bytes: Vec::new(), cuts: Vec::new(), is_framed: true, producer_seq: 0 }
    }

    fn generate(&mut self, session: &str, credentials: &str, impostors: &[String]) {
        let head = |line: &str| {
            let line = line.replace(SESSION, session);
            format!("{line} HTTP/1.1\r\nhost: localhost\r\n{credentials}")
        };
        let usual = head("POST /v1/sessions/SESSION/append");
        for _ in 0..self.dice.between(2, 8) {
            let body = self.body();
            let whole = |head: &str| format!("{head}content-length: {}\r\n\r\n{body}", body.len());
            let with = |line: &str| whole(&format!("{usual}{line}\r\n"));
            match self.dice.below(20) {
                0..5 => self.add_readable(&whole(&usual)),
                5..8 => {
                    let line = self.dice.pick(HARMLESS);
                    self.add_readable(&with(line));
                }
                8 => {
                    let line_ends = usual.matches('\n').count() + 2;
                    self.add_readable(&whole(&usual).replacen("\r\n", "\n", line_ends));
                }
                9 => self.add_readable(&format!("\r\n{}", whole(&usual))),
                10 | 11 => self.add_readable(&(head("GET /v1/sessions/SESSION/events") + "\r\n")),
                12 => self.add_readable(&format!(
                    "{}content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n\
                     3\r\n{{}}\n\r\n0\r\n\r\n",
                    head("POST /v1/sessions/SESSION/append?type=t")
                )),
                13 => {
                    let line = self.dice.pick(REFUSED);
                    self.add_refusable(&with(line));
                }
                14 | 15 => {
                    let line = &impostors[self.dice.index(impostors.len())];
                    let host = if line.starts_with("host") { "" } else { "host: localhost\r\n" };
                    let first = usual.split_inclusive('\n').next().unwrap();
                    self.add_refusable(&whole(&format!("{first}{host}{line}\r\n")));
                }
                16 => {
                    let target = self.dice.pick(TARGETS);
                    self.add_refusable(&whole(&head(&format!("POST {target}"))));
                }
                17 => {
                    let request = match self.dice.permille(500) {
                        true => with(self.dice.pick(MALFORMED)),
                        false => {
                            format!(
                                "{usual}content-length: {}\r\n\r\n{EVENT}",
                                self.dice.pick(LENGTHS)
                            )
                        }
                    };
                    self.add_unframed(request.as_bytes());
                }
                _ => {
                    let mut request = whole(&usual).into_bytes();
                    let at = self.dice.index(request.len());
                    let byte = self.dice.pick(b"\0\t\n\r :,/?#%0A\x7f\xff");
                    match self.dice.below(3) {
                        0 => request[at] = byte,
                        1 => request.insert(at, byte),
                        _ => drop(request.remove(at)),
                    }
                    self.add_unframed(&request);
                }
            }
        }

        let end = match self.dice.below(10) {
            0 if self.is_framed => event_of_length(BODY_BYTES_MAX - 2 + self.dice.index(5)),
            1 => EVENT.to_owned(),
            _ => return,
        };
        let request = format!("{usual}content-length: {}\r\n\r\n{end}", end.len());
        let sent = if end == EVENT { self.dice.index(request.len()) + 1 } else { request.len() };
        self.add_readable(&request[..sent]);
    }

    fn body(&mut self) -> String {
        let length = self.dice.index(40);
        let payload = format!(r#""type":"t","payload":{{"x":"{}"}}"#, "x".repeat(length));
        match self.dice.below(12) {
            0 => format!("{{{payload}}}"),
            1..4 => format!(r#"{{{payload},"idempotency_key":"k{}"}}"#, self.dice.below(20)),
            4..7 => {
                // A retry, the next event, or a gap.
                self.producer_seq += self.dice.pick(&[0, 1, 1, 1, 2]);
                format!(r#"{{{payload},"producer_id":"p","producer_seq":{}}}"#, self.producer_seq)
            }
            7 => format!(r#"{{{payload},"expected_seq":{}}}"#, self.dice.below(3)),
            8 => format!(r#"{{"events":[{{{payload}}},{EVENT}]}}"#),
            9 => format!("\u{feff}{{\n\n{payload}}}\r\n\r\n"),
            _ => {
                let others =
                    ["", "{", "[]", "{}", r#"{"unknown":1}"#, "type=t&payload[x]=1", "a=%"];
                self.dice.pick(&others).to_owned()
            }
        }
    }

    /// Adds a request whose handler reads its body.
    fn add_readable(&mut self, request: &str) {
        self.add(request.as_bytes(), request.len());
    }

    fn add_refusable(&mut self, request: &str) {
        self.add(request.as_bytes(), request.find("\r\n\r\n").unwrap() + 4);
    }

    fn add_unframed(&mut self, request: &[u8]) {
        self.add(request, 1);
        self.is_framed = false;
    }

    /// Adds a request, which may be cut before `cuts_end`.
    fn add(&mut self, request: &[u8], cuts_end: usize) {
        let head_end = request.windows(4).position(|it| it == b"\r\n\r\n").map_or(0, |at| at + 4);
        let mut cuts = vec![
            (600, 0),
            (300, head_end),
            (50, head_end.saturating_sub(1 + self.dice.index(3))),
            (150, self.dice.index(cuts_end)),
            (150, cuts_end - 1 - self.dice.index(cuts_end.min(20))),
        ];
        cuts.retain(|(chance, at)| self.dice.permille(*chance) && *at < cuts_end && self.is_framed);
        cuts.sort_by_key(|(_, at)| *at);
        self.cuts.extend(cuts.iter().map(|(_, at)| self.bytes.len() + at));
        self.cuts.dedup();
        self.bytes.extend_from_slice(request);
    }
}

/// Removes what depends on a server's clock.
fn without_times(mut text: String) -> String {
    for (begin, end) in [("date: ", '\r'), ("_at\":\"", '"'), ("starcite-created-at: ", '\r')] {
        let mut parts = text.split(begin);
        let mut kept = parts.next().unwrap().to_owned();
        for part in parts {
            kept = kept + begin + &part[part.find(end).unwrap()..];
        }
        text = kept;
    }
    text
}

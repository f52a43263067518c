//! Odd requests for every operation that the server's OpenAPI documents describe.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use histories::dice::Dice;
use model::json::{Json, quoted};
use serde_json::{Value, json};

use super::values::{self, Schemas};
use crate::harness::TIMEOUT;
use crate::harness::http::{Request, is_closed};
use crate::harness::session::{Api, unique};
use crate::harness::tokens::with;

/// Opens the older APIs of a server that takes tokens.
pub(super) const API_KEY: &str = "a-key-for-the-older-apis";
const DOCUMENTS: [&str; 5] = [
    "/openapi.json",
    "/openapi/contexts.json",
    "/openapi/openai.json",
    "/openapi/streams.json",
    "/openapi/subscriptions.json",
];
/// How long the test waits for a long poll, which may rightly stay silent.
const POLL_TIMEOUT: Duration = Duration::from_millis(20);

/// Sends requests to one node.
pub(super) struct Sender {
    pub(super) address: SocketAddr,
    pub(super) token: Option<String>,
    /// The URL of a webhook of this test.
    pub(super) webhook: String,
}

impl Sender {
    /// Calls each operation once in each round. Returns the operations that never succeeded.
    pub(super) fn call_all(&self, dice: &mut Dice, rounds: usize) -> BTreeSet<String> {
        let documents = DOCUMENTS.map(|target| Api::new(self.address).get(target).expect(200));
        let mut operations = Vec::new();
        for document in &documents {
            for (path, methods) in document["paths"].as_object().unwrap() {
                for (method, operation) in methods.as_object().unwrap() {
                    operations.push((document, path, method.to_uppercase(), operation));
                }
            }
        }
        let name = |method: &str, path: &str| format!("{method} {path}");
        let mut refused: BTreeSet<_> = operations.iter().map(|it| name(&it.2, it.1)).collect();

        for _ in 0..rounds {
            let id = self.create_resources();
            let usual = self.usual(&id);
            // Any order, but the deletions come last.
            operations.sort_by_cached_key(|(_, path, method, _)| {
                (method == "DELETE" || path.ends_with("close"), dice.bits())
            });
            for (document, path, method, operation) in &operations {
                let schemas = Schemas { document, usual: &usual };
                let request = request(dice, &schemas, (method, path, &id), operation);
                if self.send(request).is_some_and(|status| status < 400) {
                    refused.remove(&name(method, path));
                }
            }
        }
        refused
    }

    /// Creates one resource of each API. Their ids begin with the result.
    pub(super) fn create_resources(&self) -> String {
        let id = unique("odd");
        let event = json!({"type": "a", "payload": {}, "producer_id": "q", "producer_seq": 1});
        let webhook = json!({"type": "webhook", "webhook": {"url": self.webhook},
            "streams": [format!("{id}-stream")]});
        let subscription = |kind| format!("/v1/stream/__ds/subscriptions/{id}-{kind}");
        for (method, target, body) in [
            ("POST", "/v1/sessions".to_owned(), json!({"id": id})),
            ("POST", format!("/v1/sessions/{id}/append"), event),
            ("POST", format!("/v1/sessions/{id}/runs"), json!({})),
            ("PUT", format!("/v1/contexts/{id}-contexts"), json!({"token_budget": 99})),
            ("PUT", format!("/v1/conversations/{id}-conversations"), json!({})),
            ("PUT", subscription("feed"), json!({"type": "feed", "pattern": id})),
            ("PUT", subscription("hook"), webhook),
            ("PUT", format!("/v1/stream/{id}-stream"), json!([1])),
        ] {
            let status = self.send(Request::new(method, &target).json(&body));
            assert!(status.is_some_and(|status| status < 300), "{method} {target}: {status:?}");
        }
        id
    }

    fn usual(&self, id: &str) -> Vec<(&'static str, String)> {
        let request = Request::get(&format!("/v1/sessions/{id}/runs/current"));
        let active = Api::new(self.address).call(&self.authorized(request)).expect(200);
        vec![
            ("run", active["run"].to_string()),
            ("session", quoted(id)),
            ("id", quoted(&format!("{id}-new"))),
            ("url", quoted(&self.webhook)),
            ("pattern", quoted(id)),
            ("principal", json!({"tenant_id": "acme", "id": "ann", "type": "user"}).to_string()),
            ("scopes", json!(["session:read"]).to_string()),
            ("parts", json!([{"type": "text", "text": "a"}]).to_string()),
            ("offset", quoted("-1")),
        ]
    }

    fn authorized(&self, request: Request) -> Request {
        let path = request.bytes().split(|byte| *byte == b' ').nth(1).unwrap().to_vec();
        let is_older_api =
            path.starts_with(b"/v1/contexts") || path.starts_with(b"/v1/conversations");
        match &self.token {
            Some(_) if is_older_api => with(API_KEY, request),
            Some(token) => with(token, request),
            None => request,
        }
    }

    /// Returns the status, unless the server closes the connection or a long poll stays silent.
    pub(super) fn send(&self, request: Request) -> Option<u16> {
        let bytes = self.authorized(request).bytes();
        let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(2_000)]);
        let may_wait = shown.contains("long-poll") || shown.contains("/claim");

        let mut stream = TcpStream::connect(self.address).expect("the node lives");
        stream.set_read_timeout(Some(if may_wait { POLL_TIMEOUT } else { TIMEOUT })).unwrap();
        // The server may refuse a request before it has read all of it.
        let _ = stream.write_all(&bytes);
        let mut line = [0; "HTTP/1.1 200".len()];
        match stream.read_exact(&mut line) {
            Ok(()) => {}
            Err(error) if may_wait && error.kind() == ErrorKind::WouldBlock => return None,
            Err(error) => {
                let lives = Api::new(self.address).try_call(&Request::get("/health/live")).is_ok();
                let is_refusal = is_closed(&error) || error.kind() == ErrorKind::UnexpectedEof;
                assert!(lives && is_refusal, "{error} after {shown}");
                return None;
            }
        }
        let status = String::from_utf8_lossy(&line[line.len() - 3..]).parse().expect("a status");
        assert_ne!(status, 500, "{shown}");
        Some(status)
    }
}

fn request(
    dice: &mut Dice,
    schemas: &Schemas<'_>,
    (method, path, id): (&str, &str, &str),
    operation: &Value,
) -> Request {
    let root = schemas.document["servers"][0]["url"].as_str().unwrap().trim_end_matches('/');
    let mut target = format!("{root}{}?", concrete_path(dice, schemas, path, id));
    let mut headers = Vec::new();
    for parameter in operation["parameters"].as_array().unwrap() {
        let name = parameter["name"].as_str().unwrap();
        if parameter["in"] == "path" || !dice.permille(200) {
            continue;
        }
        let json = schemas.fill(dice, name, &parameter["schema"]);
        let text = Json::parse(&json).ok().and_then(Json::as_str).map(String::from);
        let text = if dice.permille(300) { values::text(dice) } else { text.unwrap_or(json) };
        match parameter["in"].as_str() {
            Some("header") => headers.push((name, text.replace(['\r', '\n', '\0'], ""))),
            _ => target += &format!("{name}={}&", escaped(&text)),
        }
    }
    if dice.permille(400) {
        // The sessions API refuses the first name at once, and some of its routes read the second.
        let name = dice.pick(&["a", "metadata"]);
        target += &odd_pair(dice, name);
    }

    let mut request = Request::new(method, &target);
    for (name, value) in headers {
        request = request.header(name, &value);
    }
    if method == "GET" {
        return match dice.below(4) {
            0 => request.upgrade(),
            1 => request.header("accept", "text/event-stream"),
            _ => request,
        };
    }
    let content = &operation["requestBody"]["content"];
    let is_upload = content.get("text/event-stream").is_some();
    let line = json!({"$ref": "#/components/schemas/EventInput"});
    let schema = if is_upload { &line } else { &content["application/json"]["schema"] };
    let body = schemas.fill(dice, "", schema);
    if is_upload {
        let (kind, prefix) =
            dice.pick(&[("application/x-ndjson", ""), ("text/event-stream", "data: ")]);
        request.header("content-type", kind).body(format!("{prefix}{body}\n\n"))
    } else if dice.permille(100) {
        request.form(&format!("type=a&{}", odd_pair(dice, "payload")))
    } else {
        request.json_text(body)
    }
}

fn concrete_path(dice: &mut Dice, schemas: &Schemas<'_>, path: &str, id: &str) -> String {
    let resource = match path.split('/').collect::<Vec<_>>()[..] {
        ["", "v1", kind @ ("contexts" | "conversations"), ..] => format!("{id}-{kind}"),
        ["", "__ds", ..] => format!("{id}-{}", dice.pick(&["feed", "hook", "new"])),
        _ => id.to_owned(),
    };
    let stream = format!("{id}-{}", dice.pick(&["stream", "stream", "other"]));
    let segments = path.split('/').map(|segment| match segment {
        _ if segment.starts_with('{') && dice.permille(50) => escaped(&values::text(dice)),
        "{id}" => resource.clone(),
        "{path}" => stream.clone(),
        "{run}" => escaped(&schemas.fill(dice, "run", &Value::Null)),
        "{item}" => "item".to_owned(),
        _ => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("/")
}

/// A pair of a form whose name nests below `name`.
fn odd_pair(dice: &mut Dice, name: &str) -> String {
    let levels = dice.pick(&[0, 0, 0, 1, 62, 63]);
    let (key, value) = (escaped(&values::text(dice)), escaped(&values::text(dice)));
    format!("{name}{}[{key}]={value}", "[]".repeat(levels))
}

fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'-' | b'0'..=b'9' | b'a'..=b'z' => char::from(byte).to_string(),
        _ => format!("%{byte:02x}"),
    };
    text.bytes().map(escape).collect()
}

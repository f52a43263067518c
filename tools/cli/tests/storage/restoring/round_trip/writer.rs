//! Writes the sessions of a round trip, and collects the probes for them.

use histories::dice::Dice;
use model::json::{Json, quoted};
use model::limits::{BODY_BYTES_MAX, NAME_BYTES_MAX, TITLE_BYTES_MAX};
use serde_json::json;

use super::import_former_maximum;
use super::probes::{Probe, Probes};
use crate::harness::http::{Request, Response};
use crate::harness::server::Server;
use crate::harness::session::{Api, loose};

const ODD_TEXTS: [&str; 8] =
    ["plain", "a/b/../c", "\u{0}", "\u{e4} \u{1f600}", "%2F?#&+", "\"\\", "a\nb", "\u{2028}'; --"];
/// Members of objects that the server must keep as they are.
const ODD_MEMBERS: [&str; 8] = [
    r#""text":"plain""#,
    r#""nul":"\u0000""#,
    r#""twice":1,"twice":2"#,
    r#""numbers":[1e400,-0.0,1.50,123456789012345678901234567890]"#,
    r#""deep":[[[[[[{"":null}]]]]]]"#,
    "\"lines\":\n[ 1 ,\t2 ]",
    r#""seq":7,"inserted_at":"never","version":9"#,
    r#""escaped":"\u00e4\/\ud83d\ude00""#,
];
/// The same where half of a surrogate pair is allowed.
const HALF_PAIR: &str = r#""half":"\ud83d""#;
const COUNTERS: [u64; 4] = [1, 1 << 53, 1 << 62, i64::MAX.cast_unsigned() - 9];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    Small,
    Large,
}

pub(super) struct Writer {
    api: Api,
    dice: Dice,
    probes: Probes,
    ids: u64,
}

/// A session of any API.
#[derive(Debug, Clone)]
struct Id {
    json: String,
    encoded: String,
}

impl Id {
    fn new(id: &str) -> Id {
        let escape = |byte: u8| match byte.is_ascii_alphanumeric() {
            true => char::from(byte).to_string(),
            false => format!("%{byte:02X}"),
        };
        Id { json: quoted(id), encoded: id.bytes().map(escape).collect() }
    }

    fn of(response: &Response) -> Id {
        Id::new(&Json::parse(&response.body).unwrap().member("id").as_str().unwrap())
    }

    fn session(&self, rest: &str) -> String {
        format!("/v1/sessions/{}{rest}", self.encoded)
    }

    fn stream(&self) -> String {
        format!("/v1/stream/{}", self.encoded)
    }
}

fn post(target: &str, body: impl Into<Vec<u8>>) -> Request {
    Request::post(target).json_text(body)
}

fn delete(target: &str) -> Request {
    Request::new("DELETE", target)
}

fn redact(id: &Id, seq: u64, forks: bool) -> Request {
    let target = id.session(&format!("/redact?forks={forks}"));
    Request::post(&target).json(&json!({"from": seq, "to": seq}))
}

impl Writer {
    pub(super) fn write(server: &Server, dice: Dice, size: Size) -> Probes {
        let mut writer = Writer { api: server.api(), dice, probes: Probes::default(), ids: 0 };
        for round in 0..if size == Size::Small { COUNTERS.len() } else { 16 } {
            writer.chat(COUNTERS[round % COUNTERS.len()]);
            writer.running_chat();
            writer.forks();
            writer.streams();
            writer.context(if round % 2 == 0 { "contexts" } else { "conversations" }, 0);
            writer.openai_conversation();
        }
        writer.chat_at_all_limits(size);
        if size == Size::Large {
            writer.context("contexts", BODY_BYTES_MAX - 1_000);
            for (id, title_bytes, name_bytes) in
                [("former-row", 7_990_000, 1), ("former-names", 6_000_000, 7_990_000)]
            {
                import_former_maximum(server, id, title_bytes, name_bytes);
                writer.former_chat(&Id::new(id));
            }
        }
        writer.probes
    }

    /// A chat with producers, keys, a run that has ended, a change of its row and a redaction.
    fn chat(&mut self, counter: u64) {
        let id = self.odd_id();
        let (title, metadata) = (self.odd_text(), self.odd_members());
        let owner = format!(r#"{{"type":"user","id":{title},"tenant_id":{}}}"#, self.odd_text());
        let ttl = if self.dice.permille(300) { "86400" } else { "null" };
        let row = format!(r#""title":{title},"metadata":{{{metadata}}},"owner":{owner}"#);
        self.repeated(post(
            "/v1/sessions",
            format!(r#"{{"id":{},{row},"ttl_seconds":{ttl}}}"#, id.json),
        ));
        for _ in 0..self.dice.spread(2, 12) {
            self.append(&id, "");
        }

        let producer = format!(r#","producer_id":{},"producer_seq":"#, self.odd_text());
        let single = self.event(&format!("{producer}{counter}"));
        self.repeated(post(&id.session("/append"), single));
        let next = self.event(&format!("{producer}{}", counter + 1));
        self.later(post(&id.session("/append"), next));
        let key = format!(r#","idempotency_key":{}"#, self.odd_text());
        let keyed = self.event(&key);
        self.repeated(post(&id.session("/append"), keyed));
        self.fenced_batch(&id, "fenced");

        let run = self.start_run(&id);
        let in_run = self.event(&format!(r#","run":{run},"producer_id":"w","producer_seq":1"#));
        self.repeated(post(&id.session("/append"), in_run));
        self.repeated(post(&id.session(&format!("/runs/{run}/end")), r#"{"status":"done"}"#));

        let change = format!(r#"{{"metadata":{{"changed":{{{}}}}}}}"#, self.odd_members());
        self.send(&Request::new("PATCH", &id.session("")).json_text(change));
        if self.dice.permille(500) {
            self.redact(&id, 1);
        }
        for action in ["/archive", "/close"] {
            if self.dice.permille(250) {
                self.send(&Request::post(&id.session(action)));
            }
        }
        self.read_session(&id);
        self.erasure(redact(&id, 2, true));
    }

    /// A batch in an epoch, its repetition, and a writer of an earlier epoch.
    fn fenced_batch(&mut self, id: &Id, producer: &str) {
        let producer = format!(r#","producer_id":"{producer}","producer_seq":"#);
        let events = [1, 2].map(|seq| self.event(&format!("{producer}{seq}"))).join(",");
        let batch = |epoch| format!(r#"{{"producer_epoch":{epoch},"events":[{events}]}}"#);
        self.repeated(post(&id.session("/append"), batch(5)));
        self.later(post(&id.session("/append"), batch(4)));
    }

    /// A restore ends its run, so only what precedes that end is compared.
    fn running_chat(&mut self) {
        let id = self.create();
        self.append(&id, "");
        self.append(&id, "");
        self.redact(&id, 1);
        let run = self.start_run(&id);
        self.append(&id, &format!(r#","run":{run}"#));
        let events = Request::get(&id.session("/events?before=6"));
        self.probes.reads.push(Probe::only("events", events));
        self.read(&format!("/v1/redactions/{}", id.encoded));
        self.probes.running.push(id.encoded);
    }

    /// A chain of shared and copied forks, of which at least one in the middle is deleted.
    fn forks(&mut self) {
        let root = self.create();
        (0..3).for_each(|_| self.append(&root, ""));
        let mut chain = vec![root.clone()];
        for _ in 0..self.dice.between(2, 4) {
            let id = if self.dice.permille(500) { self.odd_id().json } else { "null".to_owned() };
            let origin = &chain.last().unwrap().json;
            let body = format!(r#"{{"id":{id},"fork":{{"session":{origin}}}}}"#);
            let fork = Id::of(&self.send(&post("/v1/sessions", body)));
            self.append(&fork, "");
            chain.push(fork);
        }
        let certain = 1 + self.dice.index(chain.len() - 2);
        for (place, id) in chain.iter().enumerate() {
            let is_link = (1..chain.len() - 1).contains(&place);
            if place == certain || (is_link && self.dice.permille(500)) {
                self.send(&delete(&id.session("")));
                self.probes.receipts.push(format!("/v1/deletions/{}", id.encoded));
            }
            self.read_session(id);
        }
        self.redact(&root, 1);
        self.read(&format!("/v1/sessions?forked_from={}", root.encoded));
        self.erase_with_forks(&root);
    }

    fn erase_with_forks(&mut self, root: &Id) {
        self.erasure(redact(root, 2, true));
        self.erasure(redact(root, 3, false));
        let forks = if self.dice.permille(500) { "all" } else { "false" };
        self.erasure(delete(&root.session(&format!("?forks={forks}"))));
        self.erasure(Request::get(&format!("/v1/deletions/{}", root.encoded)));
    }

    /// A stream with a producer, and a fork of its deleted fork.
    fn streams(&mut self) {
        let kind = self.dice.pick(&["application/json", "text/plain", "application/octet-stream"]);
        let typed =
            |method, id: &Id| Request::new(method, &id.stream()).header("content-type", kind);
        let [root, link, leaf] =
            [(); 3].map(|()| Id::new(&format!("stream{}", self.next_number())));
        self.send(&typed("PUT", &root));
        let mut turn = |epoch: u64, seq: u64| {
            let body = match kind {
                "application/octet-stream" => vec![0, 0xff, b'\n', 0xc3],
                _ => self.odd_object().into_bytes(),
            };
            let headers = [("producer-epoch", epoch), ("producer-seq", seq), ("stream-seq", seq)];
            let request = typed("POST", &root).header("producer-id", "p").body(body);
            headers.iter().fold(request, |it, (name, value)| it.header(name, &value.to_string()))
        };
        let [first, second, third, fenced] = [turn(3, 0), turn(3, 1), turn(3, 2), turn(2, 3)];
        self.send(&first);
        self.send(&second);
        self.repeated(third);
        self.later(fenced);
        self.later(typed("POST", &root).header("stream-seq", "1").body("{}"));

        for (origin, fork) in [(&root, &link), (&link, &leaf)] {
            self.send(&typed("PUT", fork).header("stream-forked-from", &origin.stream()));
        }
        self.send(&typed("POST", &leaf).header("stream-closed", "true").body("{}"));
        self.send(&delete(&link.stream()));
        self.probes.receipts.push(format!("/v1/deletions/{}", link.encoded));
        self.later(typed("PUT", &link));
        for id in [&root, &link, &leaf] {
            self.read(&id.stream());
            self.read_session(id);
        }
        self.erase_with_forks(&root);
    }

    fn context(&mut self, api: &str, metadata_bytes: usize) {
        // These APIs refuse NUL in an id.
        let id = Id::new(&self.odd_name().replace('\0', "0"));
        let path = format!("/v1/{api}/{}", id.encoded);
        let policy = r#"{"strategy":"skip_parts","config":{"limit":4}}"#;
        let metadata =
            format!(r#"{{{},"fill":"{}"}}"#, self.odd_members(), "f".repeat(metadata_bytes));
        let settings = format!(r#"{{"token_budget":50,"policy":{policy},"metadata":{metadata}}}"#);
        self.send(&Request::new("PUT", &path).json_text(settings));
        if api == "contexts" {
            let summary = format!(
                r#"{{"role":"system","parts":[{{"text":"{}"}}],"token_count":1}}"#,
                "s".repeat(2_000)
            );
            self.send(&post(
                &format!("{path}/compact"),
                format!(r#"{{"replacement":[{summary}]}}"#),
            ));
            self.read(&format!("{path}/context"));
        }

        let count = self.dice.between(3, 9);
        for number in 0..=count {
            let kind = self.dice.pick(&["text", "tool_call", "reasoning"]);
            let part =
                format!(r#"{{"type":"other",{},{HALF_PAIR},"type":"{kind}"}}"#, self.odd_members());
            let message =
                format!(r#""role":"user","parts":[{part}],"metadata":{}"#, self.odd_object());
            let body = format!(r#"{{"message":{{{message},"token_count":3}}}}"#);
            let request = post(&format!("{path}/messages"), body);
            if number == count {
                self.later(request);
            } else {
                self.send(&request);
            }
        }
        self.redact(&id, 2);
        for target in
            [path.clone(), format!("{path}/messages"), format!("/v1/redactions/{}", id.encoded)]
        {
            self.read(&target);
        }
        if self.dice.permille(500) {
            self.erasure(Request::post(&format!("{path}/erase")));
        }
    }

    fn openai_conversation(&mut self) {
        let items = ["a", "b", "c"].map(|id| {
            format!(
                r#"{{"id":"{id}","type":"message","role":"user","content":{}}}"#,
                self.odd_text()
            )
        });
        let body = format!(r#"{{"metadata":{{"k":"v"}},"items":[{}]}}"#, items.join(","));
        let id = Id::of(&self.send(&post("/openai/v1/conversations", body)));
        let path = format!("/openai/v1/conversations/{}", id.encoded);
        self.send(&delete(&format!("{path}/items/a")));
        self.probes.receipts.push(format!("/v1/redactions/{}", id.encoded));
        for rest in ["", "/items", "/items/a", "/items/b"] {
            self.read(&format!("{path}{rest}"));
        }
        self.read_session(&id);
        self.erasure(delete(&format!("{path}/items/b")));
    }

    /// Its state exceeds what a record holds.
    fn chat_at_all_limits(&mut self, size: Size) {
        let id = Id::new(&"i".repeat(4_000));
        let name = "n".repeat(NAME_BYTES_MAX);
        let owner = json!({"type": "user", "id": name, "tenant_id": name});
        let (title, text) = ("t".repeat(TITLE_BYTES_MAX), "m".repeat(BODY_BYTES_MAX - 100));
        let body = format!(r#"{{"id":{},"title":"{title}","owner":{owner}}}"#, id.json);
        self.send(&post("/v1/sessions", body));
        self.append(&id, "");
        self.fenced_batch(&id, &name);
        let keyed = self.event(&format!(r#","idempotency_key":"{name}""#));
        self.repeated(post(&id.session("/append"), keyed));
        if size == Size::Large {
            self.send(&Request::post(&id.session("/append")).json(&loose(&text)));
        }
        self.redact(&id, 1);
        let change = format!(r#"{{"metadata":{{"m":"{text}"}}}}"#);
        self.send(&Request::new("PATCH", &id.session("")).json_text(change));
        self.read_session(&id);
    }

    /// What a request leaves out may stay above the limits.
    fn former_chat(&mut self, id: &Id) {
        self.append(id, "");
        self.send(&Request::new("PATCH", &id.session("")).json_text(r#"{"metadata":{"a":1}}"#));
        self.redact(id, 2);
        if id.encoded.ends_with("row") {
            self.fenced_batch(id, "fenced");
            let body = format!(r#"{{"fork":{{"session":{}}}}}"#, id.json);
            let fork = Id::of(&self.send(&post("/v1/sessions", body)));
            self.read_session(&fork);
        }
        self.read_session(id);
    }

    #[track_caller]
    fn send(&self, request: &Request) -> Response {
        let response = self.api.call(request);
        assert!((200..300).contains(&response.status), "{}: {}", response.status, response.text());
        response
    }

    #[track_caller]
    fn repeated(&mut self, request: Request) {
        self.send(&request);
        self.later(request);
    }

    fn later(&mut self, request: Request) {
        self.probes.writes.push(Probe::of(request));
    }

    fn erasure(&mut self, request: Request) {
        self.probes.erasures.push(Probe::of(request));
    }

    fn read(&mut self, target: &str) {
        self.probes.reads.push(Probe::of(Request::get(target)));
    }

    fn read_session(&mut self, id: &Id) {
        for rest in ["", "/events?limit=1000", "/events?last=2"] {
            self.read(&id.session(rest));
        }
        self.read(&format!("/v1/redactions/{}", id.encoded));
    }

    fn create(&mut self) -> Id {
        let id = self.odd_id();
        self.send(&post("/v1/sessions", format!(r#"{{"id":{}}}"#, id.json)));
        id
    }

    fn append(&mut self, id: &Id, members: &str) {
        let event = self.event(members);
        self.send(&post(&id.session("/append"), event));
    }

    fn redact(&mut self, id: &Id, seq: u64) {
        self.send(&redact(id, seq, false));
        self.probes.receipts.push(format!("/v1/redactions/{}", id.encoded));
    }

    fn start_run(&self, id: &Id) -> u64 {
        let body = r#"{"ttl_seconds":3600,"worker":"w","on_lost":{"type":"gone","payload":{}}}"#;
        self.send(&post(&id.session("/runs"), body)).expect(201)["run"].as_u64().unwrap()
    }

    /// `members` is empty, or begins with a comma.
    fn event(&mut self, members: &str) -> String {
        let (kind, source) = (self.odd_text(), self.odd_text());
        let (payload, metadata) = (self.odd_object(), self.odd_object());
        format!(
            r#"{{"type":{kind},"source":{source},"payload":{payload},"metadata":{metadata}{members}}}"#
        )
    }

    fn odd_id(&mut self) -> Id {
        Id::new(&self.odd_name())
    }

    fn odd_name(&mut self) -> String {
        format!("{}{}", self.next_number(), self.dice.pick(&ODD_TEXTS))
    }

    fn next_number(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    /// A JSON string.
    fn odd_text(&mut self) -> String {
        quoted(self.dice.pick(&ODD_TEXTS))
    }

    fn odd_members(&mut self) -> String {
        [(); 2].map(|()| self.dice.pick(&ODD_MEMBERS)).join(",")
    }

    fn odd_object(&mut self) -> String {
        let last = if self.dice.permille(300) { HALF_PAIR } else { r#""last":true"# };
        format!("{{{},{last}}}", self.odd_members())
    }
}

//! Requests whose responses must be the same at the source and after a restore.

use std::time::{SystemTime, UNIX_EPOCH};

use model::ids::Micros;
use model::json::Json;

use crate::harness::http::{Request, Response};
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// These members tell how far the server's own erasure and its own archive are.
const PROGRESS: [&str; 4] = ["erased_at", "waiting_for", "archived_seq", "committed_cursor"];
const HEADERS: [&str; 5] =
    ["content-type", "stream-next-offset", "stream-closed", "producer-epoch", "producer-seq"];
const TIME_BYTES: usize = "2026-01-31T12:00:00.000000Z".len();
const EXCERPT_BYTES: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Probes {
    /// Sent before and after the others.
    pub(super) reads: Vec<Probe>,
    /// Repetitions of earlier writes, and the writes that follow those.
    pub(super) writes: Vec<Probe>,
    pub(super) erasures: Vec<Probe>,
    /// The encoded ids of sessions whose runs a restore ends, so that they get further events.
    pub(super) running: Vec<String>,
    /// The paths of the receipts of all erasures at the source.
    pub(super) receipts: Vec<String>,
}

#[derive(Debug)]
pub(super) struct Probe {
    request: Request,
    /// The only member of the response that counts.
    member: Option<&'static str>,
}

impl Probe {
    pub(super) fn of(request: Request) -> Probe {
        Probe { request, member: None }
    }

    pub(super) fn only(member: &'static str, request: Request) -> Probe {
        Probe { request, member: Some(member) }
    }

    fn name(&self) -> String {
        let bytes = self.request.bytes();
        excerpt(&String::from_utf8_lossy(&bytes), 0).replace("\r\n", " ")
    }

    /// The response as text. Times after `since` differ between servers.
    fn send(&self, api: &Api, since: &str) -> String {
        let response = api.call_retrying(&self.request);
        assert!(response.status < 500, "{}: {}", self.name(), response.text());
        let headers = HEADERS.map(|name| response.header(name));
        let text = format!("{} {headers:?} {}", response.status, self.body(&response));
        without_later_values(&text, since)
    }

    fn body(&self, response: &Response) -> String {
        // Exports and archives have each event on one line.
        let mut body = response.body.clone();
        memchr::memchr_iter(b'\n', &response.body).for_each(|place| body[place] = b' ');
        let Some(object) = Json::parse(&body).ok().filter(|json| json.is_object()) else {
            return body.escape_ascii().to_string();
        };
        self.members(object)
    }

    fn members(&self, object: Json<'_>) -> String {
        let counts = |name: &str| self.member.map_or(!PROGRESS.contains(&name), |own| own == name);
        let members = object.members().filter(|(name, _)| counts(name)).map(|(name, value)| {
            if name == "events" && value.text().contains("\"committed_cursor\"") {
                let receipts = value.as_array().unwrap().into_iter();
                return receipts.map(|receipt| self.members(receipt)).collect::<String>();
            }
            if name != "kept_by" {
                return format!("{name}={} ", value.text());
            }
            let mut ids = Vec::from_iter(value.as_array().unwrap().into_iter().map(Json::text));
            ids.sort_unstable();
            format!("{name}={ids:?} ")
        });
        members.collect()
    }
}

impl Probes {
    pub(super) fn await_erasures(&self, api: &Api) {
        for path in &self.receipts {
            until("nothing is left", || api.get(path).expect(200).get("erased_at").is_some());
        }
    }

    pub(super) fn assert_runs_are_lost(&self, restored: &Server) {
        for id in &self.running {
            let page = restored.api().events_page(id, "last=2");
            let [on_lost, end] = [0, 1].map(|place| &page["events"][place]);
            assert!(on_lost["type"] == "gone" && end["payload"]["status"] == "lost", "{page}");
        }
    }

    /// Sends all probes to all servers, and fails with the responses that differ.
    pub(super) fn compare(&self, source: &Server, restored: &[(&str, &Server)]) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let since = Micros(u64::try_from(now.as_micros()).unwrap()).to_string();
        let api = source.api();
        let others = Vec::from_iter(restored.iter().map(|(way, server)| (way, server.api())));
        let stages = [
            ("read", &self.reads),
            ("write", &self.writes),
            ("erasure", &self.erasures),
            ("later read", &self.reads),
        ];
        let mut differences = Vec::new();
        for (stage, probes) in stages {
            for probe in probes {
                let wanted = probe.send(&api, &since);
                for (way, other) in &others {
                    let found = probe.send(other, &since);
                    if found != wanted {
                        let (name, both) = (probe.name(), difference(&wanted, &found));
                        differences.push(format!("{stage} after {way}: {name}\n{both}"));
                    }
                }
            }
        }
        let count = differences.len();
        differences.truncate(30);
        assert!(count == 0, "{count} responses differ:\n{}", differences.join("\n"));
    }
}

fn difference(wanted: &str, found: &str) -> String {
    let common = wanted.bytes().zip(found.bytes()).take_while(|(one, other)| one == other).count();
    let [wanted, found] = [wanted, found].map(|text| excerpt(text, common.saturating_sub(60)));
    format!("    source: {wanted}\n  restored: {found}")
}

fn excerpt(text: &str, from: usize) -> &str {
    &text[text.floor_char_boundary(from)..text.floor_char_boundary(from + EXCERPT_BYTES)]
}

/// Hides the times after `since`, and the random `request_id` of an event with such a time.
fn without_later_values(text: &str, since: &str) -> String {
    let is_later =
        |part: &str| part.len() == TIME_BYTES && part > since && part.parse::<Micros>().is_ok();
    let mut parts: Vec<&str> = Vec::new();
    for part in text.split('"') {
        if !is_later(part) {
            parts.push(part);
            continue;
        }
        if let [.., "request_id", _, id, _, "idempotency_key", _, "inserted_at", _] = &mut parts[..]
        {
            *id = "random";
        }
        parts.push("later");
    }
    parts.join("\"")
}

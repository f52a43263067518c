//! The data that each disaster hits, and what clients see of it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::access::{TENANTS, TenantsApi};
use super::site::Site;
use crate::harness::answers::ai_sdk;
use crate::harness::http::{Request, Response};
use crate::harness::random::noise;
use crate::harness::wait::until;

/// A chat whose first events are evicted.
pub(super) const LONG: &str = "ses_42";
/// A chat with a complete run, and numbered events of the producer `user`.
pub(super) const SHORT: &str = "short";
/// A chat with an active run.
const ANSWERING: &str = "answering";
/// Chats that a test may delete later.
pub(super) const DOOMED: [&str; 2] = ["doomed", "doomed-too"];
/// A chat that [`Client::go_on`] creates.
pub(super) const NEWER: &str = "newer";
/// A chat whose first event a test redacts.
pub(super) const LEAKY: &str = "leaky";
const SUBSCRIPTION: &str = "/v1/stream/__ds/subscriptions/mailer";

/// The events of a long chat, and the bytes of each.
const LONG_EVENTS: usize = 400;
const LONG_EVENT_BYTES: usize = 4_000;
/// Where a fork leaves [`LONG`]. The hundred events before this one stay on the disks.
const FORK_SEQ: u64 = 300;

/// All sessions by id.
pub(super) type Chats = BTreeMap<String, Chat>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chat {
    pub(super) row: Value,
    pub(super) events: Vec<Value>,
}

/// The state before a disaster.
#[derive(Debug)]
pub(super) struct History {
    pub(super) chats: Chats,
    /// A fork that shares evicted events of [`LONG`].
    pub(super) fork: String,
}

/// Fills a site, and waits until everything is archived and the long chat's beginning is evicted.
pub(super) fn write(site: &Site) -> History {
    let client = site.client();
    let subscription = json!({"type": "pull-wake", "pattern": "mails/*", "wake_stream": "wakes"});
    client.expect(&Request::new("PUT", SUBSCRIPTION).json(&subscription), &[200, 201]);
    client.long_chat(LONG);
    let fork = client.fork(LONG, FORK_SEQ);

    for id in [SHORT, ANSWERING, "base", "reused", DOOMED[0], DOOMED[1]] {
        client.create(id);
        (1..=3).for_each(|n| drop(client.say(id, n)));
    }
    let run = client.answer(SHORT);
    client.post(&format!("/v1/sessions/{SHORT}/runs/{run}/end"), &json!({"status": "done"}));
    client.answer(ANSWERING);
    client.fork("base", 2);
    client.delete("base");
    client.delete("reused");
    client.create("reused");
    client.say("reused", 1);

    let chats = client.chats();
    site.await_archived(&chats);
    site.await_unarchived("base");
    site.await_evicted(LONG, 100 * LONG_EVENT_BYTES);
    History { chats, fork }
}

/// A client that retries each request until its outcome is known.
#[derive(Debug)]
pub(super) struct Client(pub(super) TenantsApi);

impl Client {
    /// Changes of every kind but deletions: new events, a new title and a new chat.
    pub(super) fn go_on(&self) {
        self.say(SHORT, 4);
        self.say(LONG, 1);
        let rename = Request::new("PATCH", &format!("/v1/sessions/{SHORT}"));
        self.expect(&rename.json(&json!({"title": "Renamed"})), &[200]);
        self.create(NEWER);
        self.say(NEWER, 1);
    }

    fn long_chat(&self, id: &str) {
        self.create(id);
        let lines = (0..LONG_EVENTS).map(|n| json!({"text": noise(n as u64, LONG_EVENT_BYTES)}));
        self.pipe(id, "", &lines.collect::<Vec<Value>>());
    }

    /// Appends the `n`th event of the producer `user`, and returns the response.
    pub(super) fn say(&self, id: &str, n: u64) -> Value {
        let event =
            json!({"type": "t", "payload": {"n": n}, "producer_id": "user", "producer_seq": n});
        self.post(&format!("/v1/sessions/{id}/append"), &event)
    }

    pub(super) fn delete(&self, id: &str) {
        self.expect(&Request::new("DELETE", &format!("/v1/sessions/{id}")), &[200]);
    }

    /// Creates [`LEAKY`] and a fork of it. Returns both ids.
    pub(super) fn leak(&self) -> [String; 2] {
        self.create(LEAKY);
        self.pipe(LEAKY, "", &[json!({"text": "my key"})]);
        [LEAKY.to_owned(), self.fork(LEAKY, 1)]
    }

    pub(super) fn redact_leak(&self) {
        self.post(&format!("/v1/sessions/{LEAKY}/redact?forks=true"), &json!({"from": 1, "to": 1}));
    }

    pub(super) fn has_subscription(&self) -> bool {
        self.expect(&Request::get(SUBSCRIPTION), &[200, 404]).status == 200
    }

    pub(super) fn chats(&self) -> Chats {
        self.chats_since(&Chats::new())
    }

    /// The same without reading the known events again.
    pub(super) fn chats_since(&self, known: &Chats) -> Chats {
        let list = Request::get("/v1/sessions?archived=all&limit=1000");
        let lists = TENANTS
            .map(|it| self.expect(&list.clone().header("user-agent", it), &[200]).expect(200));
        let chat = |row: &Value| {
            let id = row["id"].as_str().expect("a session has an id");
            let events = known.get(id).map(|chat| chat.events.clone());
            (id.to_owned(), self.chat_since(id, events.unwrap_or_default()))
        };
        lists.iter().flat_map(|it| it["sessions"].as_array().expect("a list")).map(chat).collect()
    }

    pub(super) fn chat(&self, id: &str) -> Chat {
        self.chat_since(id, Vec::new())
    }

    fn chat_since(&self, id: &str, mut events: Vec<Value>) -> Chat {
        let row = self.get(&format!("/v1/sessions/{id}"));
        let last_seq = row["last_seq"].as_u64().expect("a row has its last seq");
        while (events.len() as u64) < last_seq {
            events.extend(self.events_after(id, events.len()));
        }
        Chat { row, events }
    }

    /// One page of events, which is not empty.
    pub(super) fn events_after(&self, id: &str, cursor: usize) -> Vec<Value> {
        let page = self.get(&format!("/v1/sessions/{id}/events?cursor={cursor}&limit=1000"));
        let events = page["events"].as_array().expect("a list of events");
        assert!(!events.is_empty(), "{id} ends at {cursor}");
        events.clone()
    }

    /// Checks that the cluster has exactly these sessions.
    #[track_caller]
    pub(super) fn check(&self, expected: &Chats) {
        let found = self.chats();
        assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(expected.keys()));
        for (id, chat) in &found {
            assert_eq!(chat.row, expected[id].row);
            assert!(chat.events == expected[id].events, "{id} has other events");
        }
    }

    /// The same for a new cluster, in which the active run has ended as lost. The producer of
    /// [`SHORT`] continues where it was.
    #[track_caller]
    pub(super) fn check_restored(&self, expected: &Chats) {
        let before = &expected[ANSWERING].events;
        until("the run ends", || before.len() < self.chat(ANSWERING).events.len());
        let answering = self.chat(ANSWERING);
        let (end, kept) = answering.events.split_last().expect("it has events");
        assert!(kept == before, "the answer has other events");
        assert_eq!([&end["type"], &end["payload"]["status"]], ["run.ended", "lost"]);
        let mut expected = expected.clone();
        expected.insert(ANSWERING.to_owned(), answering);
        self.check(&expected);
        self.check_producer(&expected[SHORT]);
    }

    /// Checks that [`SHORT`] recognizes a retry of its last message, and accepts the next one.
    pub(super) fn check_producer(&self, short: &Chat) {
        let last = short.events.iter().rfind(|event| event["producer_id"] == "user");
        let last = last.expect("the user has written");
        let n = last["producer_seq"].as_u64().expect("a number");
        assert_eq!(self.say(SHORT, n)["seq"], last["seq"], "a retry is recognized");
        assert_eq!(self.say(SHORT, n + 1)["seq"], short.events.len() + 1);
    }

    fn create(&self, id: &str) {
        let session = json!({"id": id, "title": format!("About {id}"), "metadata": {"user": "u"}});
        self.expect(&Request::post("/v1/sessions").json(&session), &[201, 409]);
    }

    /// Creates a fork that shares its events, continues it, and returns its id.
    fn fork(&self, source: &str, seq: u64) -> String {
        let fork = self.post("/v1/sessions", &json!({"fork": {"session": source, "seq": seq}}));
        let id = fork["id"].as_str().expect("a session has an id");
        // An attempt with an unknown outcome may have created another one.
        let forks = self.get(&format!("/v1/sessions?forked_from={source}"));
        let forks = forks["sessions"].as_array().expect("a list of sessions").iter();
        forks
            .filter_map(|row| row["id"].as_str())
            .filter(|it| *it != id)
            .for_each(|it| self.delete(it));
        self.say(id, 1);
        id.to_owned()
    }

    /// Starts a run and writes its tokens. Returns the run.
    fn answer(&self, id: &str) -> Value {
        let start = json!({"idempotency_key": "answer", "ttl_seconds": 3600});
        let run = self.post(&format!("/v1/sessions/{id}/runs"), &start)["run"].take();
        self.pipe(id, &format!("&run={run}"), &ai_sdk(0, 40));
        run
    }

    fn pipe(&self, id: &str, query: &str, payloads: &[Value]) {
        let lines: String = payloads.iter().map(|payload| format!("{payload}\n")).collect();
        let target = format!("/v1/sessions/{id}/append?type=delta&producer_id=model{query}");
        let request = Request::post(&target).header("content-type", "application/x-ndjson");
        self.expect(&request.body(lines), &[200, 201]);
    }

    fn get(&self, target: &str) -> Value {
        self.expect(&Request::get(target), &[200]).expect(200)
    }

    fn post(&self, target: &str, body: &Value) -> Value {
        let response = self.expect(&Request::post(target).json(body), &[200, 201]);
        response.expect(response.status)
    }

    fn expect(&self, request: &Request, statuses: &[u16]) -> Response {
        let mut known = None;
        until("a request has a known outcome", || {
            let response = self.0.try_call(request).ok();
            known = response.filter(|it| {
                let is_known = ![429, 503].contains(&it.status);
                if !is_known {
                    println!("retrying after {}", it.text());
                }
                is_known
            });
            known.is_some()
        });
        let response = known.expect("there was a response");
        assert!(statuses.contains(&response.status), "{response:?}");
        response
    }
}

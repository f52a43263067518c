//! A worker of a feed, which keeps a copy of all sessions and checks the order of their changes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{path, put, report};
use crate::harness::http::{Request, Response};
use crate::harness::operator::metric;
use crate::harness::session::Api;
use crate::harness::tokens::with;
use crate::harness::wait::until;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chat {
    pub(super) created_at: Value,
    pub(super) title: Value,
    pub(super) seqs: Vec<u64>,
}

pub(super) struct Worker {
    pub(super) api: Api,
    pub(super) token: Option<String>,
    feed: String,
    pub(super) chats: BTreeMap<String, Chat>,
    /// Each change once, such as `event a 3`, `session a "Title"` or `deleted a`.
    pub(super) changes: Vec<String>,
    keys: BTreeSet<String>,
}

impl Worker {
    pub(super) fn new(api: Api, feed: &str) -> Worker {
        let (chats, changes, keys) = Default::default();
        Worker { api, token: None, feed: feed.to_owned(), chats, changes, keys }
    }

    /// A worker of a new feed.
    pub(super) fn create(api: Api, feed: &str, mut settings: Value) -> Worker {
        settings["type"] = "feed".into();
        api.call(&put(&path(feed, ""), &settings)).expect(201);
        Worker::new(api, feed)
    }

    /// `None` while the server is unavailable.
    pub(super) fn claim(&self, wait_ms: u64) -> Option<Response> {
        let body = json!({"worker": "worker", "wait_ms": wait_ms});
        let request = Request::post(&path(&self.feed, "/claim")).json(&body);
        let request = self.token.iter().fold(request, |request, token| with(token, request));
        self.api.try_call(&request).ok().filter(|response| response.status < 500)
    }

    /// Handles one batch, if there is one.
    pub(super) fn work(&mut self) {
        let Some(response) = self.claim(200).filter(|it| it.status != 204) else { return };
        let batch = response.expect(200);
        self.take(&batch);
        // If this fails, the next claim repeats the batch.
        let _ = self.api.try_call(&report(&self.feed, "/ack", &batch, &json!({"done": true})));
    }

    #[track_caller]
    pub(super) fn work_until(&mut self, what: &str, is_so: impl Fn(&Worker) -> bool) {
        until(what, || {
            self.work();
            is_so(self)
        });
    }

    /// Works until the only feed of a single server has ended its comparisons. From then on, it
    /// finds changes through notifications alone.
    #[track_caller]
    pub(super) fn settle(&mut self) {
        self.work_until("the feed is idle", |worker| {
            let is_driven = metric(&worker.api, "starcite_subscriptions") == 1.0;
            is_driven && metric(&worker.api, "starcite_feeds_comparing") == 0.0
        });
    }

    /// Works until a change arrives, and returns all changes since the last call.
    #[track_caller]
    pub(super) fn changes_through(&mut self, last: &[&str]) -> Vec<String> {
        let has_all = |it: &Worker| last.iter().all(|last| it.changes.iter().any(|it| it == last));
        self.work_until(&last.join(", "), has_all);
        let mut changes = std::mem::take(&mut self.changes);
        // Only the changes of one session have an order.
        changes.sort_by_key(|change| change.split(' ').nth(1).map(str::to_owned));
        changes
    }

    pub(super) fn take(&mut self, batch: &Value) {
        for change in batch["changes"].as_array().expect("a batch has changes") {
            if !self.keys.insert(change["key"].as_str().expect("a key").to_owned()) {
                continue;
            }
            let id = change["session_id"].as_str().expect("an id");
            let created_at = change["created_at"].clone();
            let new = Chat { created_at: created_at.clone(), ..Chat::default() };
            let chat = self.chats.entry(id.to_owned()).or_insert(new);
            assert_eq!(chat.created_at, created_at, "{change} follows the earlier life's deletion");
            let kind = change["kind"].as_str().expect("a kind");
            let detail = match kind {
                "deleted" => {
                    self.chats.remove(id);
                    String::new()
                }
                "redacted" => {
                    let ranges = change["ranges"].as_array().into_iter().flatten();
                    let ranges = ranges.map(|range| format!(" {}-{}", range["from"], range["to"]));
                    ranges.collect::<Vec<String>>().concat()
                }
                "session" => {
                    let mut rows = batch["sessions"].as_array().into_iter().flatten();
                    chat.title = rows.find(|row| row["id"] == id).expect("a row")["title"].clone();
                    format!(" {}", chat.title)
                }
                _ => {
                    let seq = change["event"]["seq"].as_u64().expect("an event");
                    assert!(chat.seqs.last() < Some(&seq), "{change} is in order");
                    chat.seqs.push(seq);
                    format!(" {seq}")
                }
            };
            self.changes.push(format!("{kind} {id}{detail}"));
        }
    }

    /// Works until its copy is that of the server, given a feed of all events.
    #[track_caller]
    pub(super) fn catch_up(&mut self) {
        let mut page = None;
        until("the sessions can be listed", || {
            let list = self.api.try_call(&Request::get("/v1/sessions?archived=all&limit=1000"));
            page = list.ok().filter(|list| list.status == 200);
            page.is_some()
        });
        let page = page.expect("it has come").expect(200);
        let chat = |row: &Value| {
            let seqs = (1..=row["last_seq"].as_u64().expect("a seq")).collect();
            let chat =
                Chat { created_at: row["created_at"].clone(), title: row["title"].clone(), seqs };
            (row["id"].as_str().expect("an id").to_owned(), chat)
        };
        let chats: BTreeMap<_, _> = page["sessions"].as_array().unwrap().iter().map(chat).collect();
        self.work_until("the worker has all changes", |worker| worker.chats == chats);
    }
}

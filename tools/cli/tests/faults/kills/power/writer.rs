//! A client that creates, appends to, forks, redacts and deletes its own chats, and remembers what
//! the servers have acknowledged.

use std::collections::{BTreeMap, BTreeSet};

use histories::dice::Dice;
use serde_json::{Value, json};

use crate::harness::http::{Request, Response};
use crate::harness::random::noise;
use crate::harness::session::{Api, unique};
use crate::harness::wait::until;

/// The acknowledged requests after which a writer has made each kind.
pub(super) const CYCLE: u64 = 12;

#[derive(Debug)]
pub(super) struct Writer {
    dice: Dice,
    chats: Vec<Chat>,
    /// The chat whose deletion got no response.
    deleting: Option<String>,
    pub(super) deleted: Vec<String>,
    /// Acknowledged requests and events.
    pub(super) requests: u64,
    pub(super) events: u64,
}

#[derive(Debug, Clone, Default)]
struct Chat {
    id: String,
    /// The text of each acknowledged event; `None` after an acknowledged redaction.
    texts: BTreeMap<u64, Option<String>>,
    /// The events whose redaction was requested.
    redacting: BTreeSet<u64>,
}

impl Writer {
    pub(super) fn new(dice: Dice) -> Writer {
        Writer {
            dice,
            chats: Vec::new(),
            deleting: None,
            deleted: Vec::new(),
            requests: 0,
            events: 0,
        }
    }

    /// Sends one request. Returns whether it was acknowledged.
    pub(super) fn step(&mut self, api: &Api) -> bool {
        let chat = self.dice.index(self.chats.len().max(1));
        // The oldest of many chats stays, so that its events grow old enough for eviction.
        let is_crowded = 4 < self.chats.len();
        let done = match self.requests % CYCLE {
            _ if self.deleting.is_some() => self.delete(api, chat),
            0 => self.create(api),
            4 => self.fork(api, chat),
            6 => self.redact(api, chat),
            8 => self.delete(api, chat.max(usize::from(is_crowded))),
            10 if is_crowded => self.delete(api, chat.max(1)),
            _ => self.append(api, chat),
        };
        self.requests += u64::from(done.is_some());
        done.is_some()
    }

    /// Returns the acknowledged changes that a server lacks.
    pub(super) fn check(&mut self, api: &Api) -> Vec<String> {
        if let Some(id) = self.deleting.take() {
            if insist(api, &deletion(&id)).status != 200 {
                return vec![format!("{id} is lost")];
            }
            self.deleted.push(id);
            self.requests += 1;
        }
        let exists =
            |id: &&String| insist(api, &Request::get(&format!("/v1/sessions/{id}"))).status != 404;
        let returned = self.deleted.iter().filter(exists).map(|id| format!("{id} has returned"));
        returned.chain(self.chats.iter().filter_map(|chat| chat.check(api).err())).collect()
    }

    fn create(&mut self, api: &Api) -> Option<()> {
        let id = unique("chat");
        let body = json!({"id": id, "metadata": {"ballast": [noise(self.dice.bits(), 12_000)]}});
        send(api, &Request::post("/v1/sessions").json(&body))?;
        self.chats.push(Chat { id, ..Chat::default() });
        Some(())
    }

    fn append(&mut self, api: &Api, chat: usize) -> Option<()> {
        let (chat, dice) = (&mut self.chats[chat], &mut self.dice);
        let (count, bytes) = (dice.pick(&[1, 1, 6, 20]), dice.pick(&[16, 200, 8_000]));
        let texts: Vec<String> = (0..count).map(|_| noise(dice.bits(), bytes)).collect();
        let events = texts.iter().map(|text| json!({"type": "content", "payload": {"text": text}}));
        let request = Request::post(&format!("/v1/sessions/{}/append", chat.id));
        let response = send(api, &request.json(&json!({"events": Value::from_iter(events)})))?;
        for (place, text) in texts.into_iter().enumerate() {
            let seq = response["events"][place]["seq"].as_u64().expect("each event has a seq");
            assert!(chat.texts.insert(seq, Some(text)).is_none(), "{}: seq {seq} twice", chat.id);
        }
        self.events += count;
        Some(())
    }

    /// A fork with a generated id shares its events. Most others are copies.
    fn fork(&mut self, api: &Api, source: usize) -> Option<()> {
        let source = &self.chats[source];
        let id = self.dice.permille(300).then(|| unique("fork"));
        let body = json!({"id": id, "fork": {"session": source.id}});
        let response = send(api, &Request::post("/v1/sessions").json(&body))?;
        let id = response["id"].as_str().expect("a fork has an id").to_owned();
        self.chats.push(Chat { id, ..source.clone() });
        Some(())
    }

    fn redact(&mut self, api: &Api, place: usize) -> Option<()> {
        let chat = &mut self.chats[place];
        if chat.texts.is_empty() {
            return self.append(api, place);
        }
        let seq = self.dice.pick(&Vec::from_iter(chat.texts.keys().copied()));
        chat.redacting.insert(seq);
        let request = Request::post(&format!("/v1/sessions/{}/redact?forks=false", chat.id));
        send(api, &request.json(&json!({"from": seq, "to": seq})))?;
        chat.texts.insert(seq, None);
        Some(())
    }

    /// Repeats an open deletion, if there is one.
    fn delete(&mut self, api: &Api, chat: usize) -> Option<()> {
        let id = self.deleting.get_or_insert_with(|| self.chats.remove(chat).id);
        send(api, &deletion(id))?;
        self.deleted.extend(self.deleting.take());
        Some(())
    }
}

impl Chat {
    fn check(&self, api: &Api) -> Result<(), String> {
        let (id, mut found) = (&self.id, BTreeMap::new());
        loop {
            let target = format!("/v1/sessions/{id}/events?limit=1000&cursor={}", found.len());
            let response = insist(api, &Request::get(&target));
            if response.status != 200 {
                return Err(format!("{id} is lost: {}", response.text()));
            }
            let page = response.expect(200);
            for event in page["events"].as_array().expect("a page has events") {
                let seq = found.len() as u64 + 1;
                if event["seq"] != seq {
                    return Err(format!("{id} has a gap at event {seq}"));
                }
                found.insert(seq, event["payload"]["text"].as_str().map(str::to_owned));
            }
            if page["next_cursor"].is_null() {
                break;
            }
        }
        for (seq, text) in &self.texts {
            match found.get(seq) {
                None => return Err(format!("event {seq} of {id} is lost")),
                Some(None) if self.redacting.contains(seq) => {}
                Some(stored) if stored == text => {}
                Some(_) => return Err(format!("event {seq} of {id} has another text")),
            }
        }
        let mut seen = BTreeSet::new();
        let is_unique = found.values().flatten().all(|text| seen.insert(text));
        if is_unique { Ok(()) } else { Err(format!("{id} has an event twice")) }
    }
}

fn deletion(id: &str) -> Request {
    Request::new("DELETE", &format!("/v1/sessions/{id}"))
}

/// The body of an acknowledgement.
fn send(api: &Api, request: &Request) -> Option<Value> {
    let response = api.try_call(request).ok().filter(|response| response.status < 300)?;
    Some(response.expect(response.status))
}

/// Retries a request while the server is unavailable.
pub(super) fn insist(api: &Api, request: &Request) -> Response {
    let mut response = None;
    until(&format!("a response to {request:?}"), || {
        response = Some(api.call(request)).filter(|it| ![429, 503].contains(&it.status));
        response.is_some()
    });
    response.expect("the server has responded")
}

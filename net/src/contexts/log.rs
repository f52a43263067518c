//! Reads the messages of a context or conversation from its session, page by page, and writes them
//! in the format of the older APIs.

use std::collections::VecDeque;

use http::Problem;
use model::api::{Event, EventsPage};
use model::call::{self, Events};
use model::context::{Kind, NewestPage};
use model::error::Code;
use model::ids::Seq;
use model::json::Json;
use model::limits::{MESSAGES_BYTES_MAX, PAGE_LIMIT_MAX};
use model::redaction::is_redacted;
use serde::Deserialize;
use sessions::client::Reader;
use sessions::events_page::Pacer;

/// If at most this many unwanted messages lie between two wanted ones, they are read too: that is
/// cheaper than another request.
const GAP_MAX: u64 = 64;

/// The log of one context or conversation, as one request reads it.
#[derive(Debug)]
pub(super) struct MessageLog<'a> {
    pub(super) reader: &'a Reader<'a>,
    pub(super) kind: Kind,
}

impl MessageLog<'_> {
    /// Up to `limit` messages of `(cursor, last]`, oldest first; fewer if they are large.
    pub(super) async fn after(
        &self,
        cursor: u64,
        last: u64,
        limit: u64,
    ) -> Result<Vec<Event>, Problem> {
        let end = last.min(cursor.saturating_add(limit));
        let (mut events, mut at, mut bytes) = (Vec::new(), cursor, 0);
        while at < end && bytes < MESSAGES_BYTES_MAX {
            let (page, last_seq) = self.page(at, end).await?;
            let Some(newest) = page.last() else { break };
            at = newest.seq.0;
            bytes += bytes_of(&page);
            events.extend(page);
            if last_seq.0 <= at {
                break;
            }
        }
        Ok(events)
    }

    /// The newest messages, except the last `offset`; at most `limit`, oldest first. If they are
    /// large, the older ones are left out.
    pub(super) async fn newest(&self, offset: u64, limit: u64) -> Result<Vec<Event>, Problem> {
        let session = self.reader.session().clone();
        let first = NewestPage { session, offset, limit: page_limit(limit) };
        let Events { events, last_seq } =
            self.reader.ask(call::newest_messages(self.kind, first)).await?;
        self.reader.keep_reply(MESSAGES_BYTES_MAX);
        let last = last_seq.0.saturating_sub(offset);
        let floor = last.saturating_sub(limit);
        let mut newest = Newest::of(events);
        let Some(first) = newest.events.front().map(|event| event.seq.0) else {
            return Ok(Vec::new());
        };
        // A page of large messages ends early.
        self.add_up_to(last, &mut newest).await?;
        let mut begin = first - 1;
        while floor < begin && !newest.is_full {
            let end = begin;
            begin = floor.max(end.saturating_sub(u64::from(PAGE_LIMIT_MAX)));
            let (events, _) = self.page(begin, end).await?;
            let mut older = Newest::of(events);
            self.add_up_to(end, &mut older).await?;
            older.append(newest);
            newest = older;
        }
        Ok(newest.events.into())
    }

    async fn add_up_to(&self, last: u64, newest: &mut Newest) -> Result<(), Problem> {
        while let Some(at) = newest.events.back().map(|event| event.seq.0)
            && at < last
        {
            let (events, _) = self.page(at, last).await?;
            if events.is_empty() {
                break;
            }
            newest.append(Newest::of(events));
        }
        Ok(())
    }

    /// The messages with these seqs, in the same order. Only an imported window has seqs that do
    /// not ascend.
    pub(super) async fn at(&self, places: &[u64]) -> Result<Vec<Event>, Problem> {
        let mut events = Vec::with_capacity(places.len());
        for run in places.chunk_by(|one, next| next > one && next - one <= GAP_MAX) {
            let (mut at, last) = (run[0] - 1, run[run.len() - 1]);
            while at < last {
                let (page, _) = self.page(at, last).await?;
                at = page.last().ok_or(Code::EventGapDetected)?.seq.0;
                let wanted = |event: &Event| run.binary_search(&event.seq.0).is_ok();
                events.extend(page.into_iter().filter(wanted));
            }
        }
        Ok(events)
    }

    async fn page(&self, cursor: u64, last: u64) -> Result<(Vec<Event>, Seq), Problem> {
        let (session, limit) = (self.reader.session().clone(), page_limit(last - cursor));
        let page = EventsPage { session, cursor: Seq(cursor), limit };
        let page = self.reader.ask(call::messages(self.kind, page)).await?;
        self.reader.keep_reply(MESSAGES_BYTES_MAX);
        Ok((page.events, page.last_seq))
    }
}

fn page_limit(limit: u64) -> u32 {
    u32::try_from(limit).unwrap_or(u32::MAX).clamp(1, PAGE_LIMIT_MAX)
}

fn bytes_of(events: &[Event]) -> usize {
    events.iter().map(|event| event.json.len()).sum()
}

/// Messages within a size limit: the oldest ones are dropped when it is exceeded.
struct Newest {
    events: VecDeque<Event>,
    bytes: usize,
    /// Whether messages were dropped.
    is_full: bool,
}

impl Newest {
    fn of(events: Vec<Event>) -> Newest {
        Newest { bytes: bytes_of(&events), events: events.into(), is_full: false }
    }

    /// Adds newer messages.
    fn append(&mut self, mut newer: Newest) {
        self.events.append(&mut newer.events);
        self.bytes += newer.bytes;
        self.is_full |= newer.is_full;
        while MESSAGES_BYTES_MAX < self.bytes && 1 < self.events.len() {
            let oldest = self.events.pop_front().expect("there are two");
            self.bytes -= oldest.json.len();
            self.is_full = true;
        }
    }
}

/// A message, as its event stores it.
#[derive(Debug, Deserialize)]
pub(super) struct Stored<'a> {
    pub(super) seq: u64,
    pub(super) payload: Payload<'a>,
    pub(super) metadata: Json<'a>,
    pub(super) inserted_at: &'a str,
    /// A redacted message has no parts, and does not tell how it changed the window.
    #[serde(skip)]
    pub(super) is_redacted: bool,
}

/// What stands for the members that a redacted message lacks.
const REDACTED: &str = r#"{"seq":0,"payload":{"role":"redacted","parts":[],"token_count":0},
        "metadata":{},"inserted_at":""}"#;

#[derive(Deserialize)]
struct Time<'a> {
    inserted_at: &'a str,
}

/// The payload of a message's event: the message, and how it changed the window.
#[derive(Debug, Deserialize)]
pub(super) struct Payload<'a> {
    #[serde(borrow)]
    pub(super) role: Json<'a>,
    pub(super) parts: Json<'a>,
    pub(super) token_count: u64,
    #[serde(default)]
    pub(super) version: u64,
    #[serde(default)]
    pub(super) window_tokens: u64,
    #[serde(default)]
    pub(super) needs_compaction: bool,
    /// The oldest message that has left the window; only if a policy has compacted it.
    pub(super) compacted_from: Option<u64>,
    pub(super) compacted_to: Option<u64>,
    /// The oldest message that is still in the window; only if a policy has compacted it.
    pub(super) window_from: Option<u64>,
}

impl Stored<'_> {
    /// Parses an event of a context or a conversation.
    ///
    /// # Errors
    /// `InternalError` if it is not a message; only this server writes such events.
    pub(super) fn read(seq: Seq, json: &[u8]) -> Result<Stored<'_>, Problem> {
        let redacted = |Time { inserted_at }| {
            let empty: Stored<'_> = serde_json::from_str(REDACTED).expect("it is a message");
            // Each message has raised the version by one, so that is the least.
            let payload = Payload { version: seq.0, ..empty.payload };
            Stored { seq: seq.0, payload, inserted_at, is_redacted: true, ..empty }
        };
        let read = match is_redacted(json) {
            true => serde_json::from_slice(json).map(redacted),
            false => serde_json::from_slice(json),
        };
        read.map_err(|error| {
            tracing::error!(seq = seq.0, %error, "a stored message cannot be read");
            Code::InternalError.into()
        })
    }

    /// Writes it in the format of the REST API.
    pub(super) fn write(&self, out: &mut String) {
        let Stored { seq, payload, metadata, inserted_at, is_redacted } = self;
        let kind = if *is_redacted { "\"type\":\"redacted\"," } else { "" };
        let Payload { role, parts, token_count, .. } = payload;
        out.push_str(&format!("{{\"seq\":{seq},{kind}\"role\":{},\"parts\":", role.text()));
        out.push_str(parts.text());
        out.push_str(&format!(",\"token_count\":{token_count},\"metadata\":"));
        out.push_str(metadata.text());
        out.push_str(&format!(",\"inserted_at\":\"{inserted_at}\"}}"));
    }
}

/// Messages as a JSON array.
pub(super) async fn array(events: &[Event]) -> Result<String, Problem> {
    let mut out = String::with_capacity(2 + bytes_of(events));
    out.push('[');
    let mut pacer = Pacer::default();
    for event in events {
        pacer.count(event.json.len()).await;
        if 1 < out.len() {
            out.push(',');
        }
        Stored::read(event.seq, &event.json)?.write(&mut out);
    }
    out.push(']');
    Ok(out)
}

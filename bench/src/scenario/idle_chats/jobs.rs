//! Makes a node run one of its background jobs, and waits until the job is done.

use std::fmt::Write;
use std::hash::{DefaultHasher, Hasher};
use std::thread;
use std::time::Duration;

use model::metric::Metric;

use super::Node;
use crate::client::blocking::Client;
use crate::report::{Figure, Unit};
use crate::scenario::short_chats::{EVENTS, message};
use crate::scenario::stored::{METRICS_DELAY, flush};
use crate::scenario::{quotient, until};
use crate::workload::once_each;

/// The chats that change before each flush, or are redacted.
const CHANGED: usize = 1_000;
/// Their tables are merged twice.
const FLUSHES: usize = 8;
/// How long the scrub is measured.
const SCRUBBING: Duration = Duration::from_secs(5);
/// A chat in use keeps its newest events, so only long chats have some to evict.
const LONG_CHATS: usize = 16;
const BATCHES: u64 = 10;
const BATCH_EVENTS: u64 = 100;
/// Each word has 16 bytes.
const EVENT_WORDS: u64 = 64;
/// Half of the long chats' text.
const EVICTED_BYTES_MIN: f64 = 8e6;

pub(super) fn flushes(node: &Node) -> Result<Vec<Figure>, String> {
    let Node { server, target, chats, .. } = node;
    let (mut client, before) =
        (Client::connect(target.address)?, server.metric(Metric::TableMerges)?);
    for round in 0..FLUSHES {
        for chat in (round..*chats).step_by(chats.div_ceil(CHANGED)) {
            client.send(&message(target, chat, "flushed"))?;
        }
        flush(target)?;
    }
    thread::sleep(METRICS_DELAY);
    let merges = server.metric(Metric::TableMerges)? - before;
    Ok(vec![Figure::new("merges of tables", Unit::Count, merges)])
}

/// Redacts a question in chats of all ages, and waits until the last one is erased.
pub(super) fn redactions(node: &Node) -> Result<Vec<Figure>, String> {
    let (target, step) = (&node.target, node.chats.div_ceil(CHANGED));
    let (id, count) = (|number| target.session(number * step), node.chats / step);
    let request = |number| {
        target.request(&format!("POST /v1/sessions/{}/redact", id(number)), r#"{"from":1,"to":1}"#)
    };
    once_each(target, count, &request)?;
    let mut client = Client::connect(target.address)?;
    let receipt = target.request(&format!("GET /v1/redactions/{}", id(count - 1)), "");
    until("the text is erased", || Ok(client.json(&receipt)?["erased_at"].is_string()))?;
    Ok(Vec::new())
}

pub(super) fn scrub(node: &Node) -> Result<Vec<Figure>, String> {
    thread::sleep(SCRUBBING);
    let blocks = node.server.metric(Metric::ChunkBlocksScrubbed)?;
    Ok(vec![Figure::new("scrubbed blocks", Unit::Count, blocks)])
}

/// Waits until the archive has all chats. The appending client's own is never complete.
pub(super) fn archiving(node: &Node) -> Result<Vec<Figure>, String> {
    let (server, events) = (&node.server, quotient((node.chats * EVENTS) as u128, 1));
    while server.metric(Metric::ArchiveInserted)? < events
        || 1.0 < server.metric(Metric::ArchivePendingSessions)?
    {
        thread::sleep(METRICS_DELAY);
    }
    Ok(Vec::new())
}

/// Makes some chats long, with text that packs badly.
pub(super) fn lengthen(node: &Node) -> Result<(), String> {
    let (target, mut hasher) = (&node.target, DefaultHasher::new());
    let mut client = Client::connect(target.address)?;
    let mut event = || {
        let mut text = String::new();
        for word in 0..EVENT_WORDS {
            hasher.write_u64(word);
            let _ = write!(text, "{:016x}", hasher.finish());
        }
        format!(r#"{{"type":"message","payload":{{"text":"{text}"}}}}"#)
    };
    for chat in (1..=LONG_CHATS).flat_map(|back| (0..BATCHES).map(move |_| node.chats - 1 - back)) {
        let events: Vec<String> = (0..BATCH_EVENTS).map(|_| event()).collect();
        let line = format!("POST /v1/sessions/{}/append", target.session(chat));
        client.send(&target.request(&line, &format!(r#"{{"events":[{}]}}"#, events.join(","))))?;
    }
    node.rest()
}

pub(super) fn eviction(node: &Node) -> Result<Vec<Figure>, String> {
    while node.server.metric(Metric::ArchiveEvictedBytes)? < EVICTED_BYTES_MIN {
        thread::sleep(METRICS_DELAY);
    }
    let reads = node.server.metric(Metric::TableReads)?;
    Ok(vec![Figure::new("reads of tables", Unit::Count, reads)])
}

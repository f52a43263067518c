//! Makes a node run one of its background jobs, and waits until the job is done.

use std::fmt::Write;
use std::hash::{DefaultHasher, Hasher};
use std::thread;
use std::time::{Duration, Instant};

use model::metric::Metric;

use super::{JOB_TIMEOUT, Node};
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
const BATCH_EVENTS: u64 = 100;
/// Each word has 16 digits, which take at least 8 bytes in a chunk.
const EVENT_WORDS: u64 = 64;
const EVICTED_BYTES_MIN: u64 = 4 << 20;
const EVICTED_BYTES_MAX: u64 = 256 << 20;
/// A node with 100,000 chats evicts the most.
const EVICTED_BYTES_PER_CHAT: u64 = 4_096;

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
    let before = node.server.metric(Metric::TableReads)?;
    once_each(target, count, &request)?;
    let mut client = Client::connect(target.address)?;
    let receipt = target.request(&format!("GET /v1/redactions/{}", id(count - 1)), "");
    until("the text is erased", || Ok(client.json(&receipt)?["erased_at"].is_string()))?;
    let reads = node.server.metric(Metric::TableReads)? - before;
    Ok(vec![Figure::new("reads of tables", Unit::Count, reads)])
}

pub(super) fn scrub(node: &Node) -> Result<Vec<Figure>, String> {
    thread::sleep(SCRUBBING);
    let blocks = node.server.metric(Metric::ChunkBlocksScrubbed)?;
    Ok(vec![Figure::new("scrubbed blocks", Unit::Count, blocks)])
}

/// Waits until all deleted chats are erased.
pub(super) fn erasure(node: &Node) -> Result<Vec<Figure>, String> {
    await_job(node, || Ok(node.server.metric(Metric::DeletionsPending)? == 0.0))?;
    let bytes = node.server.metric(Metric::SessionStoreBytes)?;
    Ok(vec![Figure::new("memory for sessions afterwards", Unit::Bytes, bytes)])
}

/// Whether the archive has all chats. The appending client's own is never complete.
pub(super) fn is_archived(node: &Node) -> Result<bool, String> {
    let (server, events) = (&node.server, quotient((node.chats * EVENTS) as u128, 1));
    Ok(events <= server.metric(Metric::ArchiveInserted)?
        && server.metric(Metric::ArchivePendingSessions)? <= 1.0)
}

fn evicted_bytes(node: &Node) -> u64 {
    (node.chats as u64 * EVICTED_BYTES_PER_CHAT).clamp(EVICTED_BYTES_MIN, EVICTED_BYTES_MAX)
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
    // The newest events of each chat stay.
    let batches = 5 + evicted_bytes(node) / (LONG_CHATS as u64 * BATCH_EVENTS * EVENT_WORDS * 8);
    for chat in (1..=LONG_CHATS).flat_map(|back| (0..batches).map(move |_| node.chats - 1 - back)) {
        let events: Vec<String> = (0..BATCH_EVENTS).map(|_| event()).collect();
        let line = format!("POST /v1/sessions/{}/append", target.session(chat));
        client.send(&target.request(&line, &format!(r#"{{"events":[{}]}}"#, events.join(","))))?;
    }
    node.rest()
}

pub(super) fn eviction(node: &Node) -> Result<Vec<Figure>, String> {
    // The metric counts their JSON.
    let bytes = quotient((2 * evicted_bytes(node)).into(), 1);
    let mut figures =
        await_job(node, || Ok(bytes <= node.server.metric(Metric::ArchiveEvictedBytes)?))?;
    // Earlier releases lack the metric.
    let records = Some(node.server.metric(Metric::ArchiveEvictionRecords)?).filter(|it| 0.0 < *it);
    figures.extend(records.map(|it| Figure::new("examined records", Unit::Count, it)));
    Ok(figures)
}

/// Returns the pages of tables that the node has read since its start.
pub(super) fn await_job(
    node: &Node,
    is_done: impl Fn() -> Result<bool, String>,
) -> Result<Vec<Figure>, String> {
    let began = Instant::now();
    loop {
        thread::sleep(METRICS_DELAY);
        if is_done()? {
            let reads = node.server.metric(Metric::TableReads)?;
            return Ok(vec![Figure::new("reads of tables", Unit::Count, reads)]);
        }
        if JOB_TIMEOUT < began.elapsed() {
            return Err("the job takes more than an hour".to_owned());
        }
    }
}

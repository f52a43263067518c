//! Measures what a node's idle chats cost on its disk, in its writes, and after a start.

use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use model::metric::Metric;

use super::Node;
use crate::client::blocking::Client;
use crate::options::Common;
use crate::report::{Figure, Unit};
use crate::request::user_of_chat;
use crate::scenario::short_chats::{self, message};
use crate::scenario::stored::{METRICS_DELAY, file_bytes, flush};
use crate::scenario::{mebibytes, millis, quotient, until};

/// The chats that get an event before a measured flush.
const CHANGED: usize = 1_000;
/// The measured flushes. Their tables are merged twice: by four, and by four again.
const FLUSHES: usize = 16;
/// Enough for one merge.
const SMOKE_FLUSHES: usize = 4;
/// The chats on disk that are read, and others that get an event, after a start.
const COLD: usize = 100;
/// The lists after the first one of a kind.
const REPETITIONS: u32 = 5;
const MEBIBYTE: f64 = 1024.0 * 1024.0;

/// What a node without chats needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Empty {
    /// Bytes that an erasure writes: those of the log's segments, and of a flush.
    erasure: u64,
    /// Bytes of memory after a start.
    memory: u64,
}

impl Empty {
    pub(super) fn of(mut node: Node) -> Result<Empty, String> {
        // The first flush also creates the log's segments.
        flush(&node.target)?;
        let before = node.server.process.written()?;
        flush(&node.target)?;
        let erasure = node.server.process.written()? - before;
        node.restart()?;
        thread::sleep(METRICS_DELAY);
        Ok(Empty { erasure, memory: node.server.process.memory()? })
    }
}

pub(super) fn stored(node: &Node) -> Result<Vec<Figure>, String> {
    let chats = quotient(node.chats as u128, 1);
    let each = |name, bytes: f64| Figure::new(name, Unit::Bytes, bytes / chats);
    let chunks = file_bytes(&node.dir(), "chunk-").map_err(|error| error.to_string())?;
    Ok(vec![
        each("chunks/chat", quotient(chunks.into(), 1)),
        each("tables/chat", node.server.metric(Metric::TableBytes)?),
        each("their index/chat", node.server.metric(Metric::TableIndexBytes)?),
    ])
}

/// What flushes and an erasure write.
pub(super) fn writes(node: &Node, empty: Empty, common: &Common) -> Result<Vec<Figure>, String> {
    let flushes = if common.smoke { SMOKE_FLUSHES } else { FLUSHES };
    let Node { server, target, chats, .. } = node;
    let tables = || {
        node.await_writes()?;
        let flushed = server.metric(Metric::TableFlushedBytes)?;
        Ok::<_, String>((flushed, server.metric(Metric::TableMergedBytes)?))
    };
    let (mut client, filled) = (Client::connect(target.address)?, tables()?);
    let key = unused_key();
    for round in 0..flushes {
        for chat in (round..*chats).step_by(chats.div_ceil(CHANGED)) {
            client.send(&message(target, chat, &key))?;
        }
        flush(target)?;
    }
    let changed = tables()?;
    let (flushed, merged) = (changed.0 - filled.0, changed.1 - filled.1);
    let checkpoint = file_bytes(&node.dir(), "checkpoint-").map_err(|error| error.to_string())?;
    let each = |bytes: f64| {
        (bytes / quotient(flushes as u128, 1) + quotient(checkpoint.into(), 1)) / MEBIBYTE
    };
    // Later merges rewrite these tables as often as they have rewritten those of the fill.
    let later = flushed * filled.1 / filled.0.max(1.0);
    let (id, before) = (target.session(chats - 1), server.process.written()?);
    client.send(&target.request(&format!("DELETE /v1/sessions/{id}"), ""))?;
    until("the chat is erased", || {
        let receipt = client.json(&target.request(&format!("GET /v1/deletions/{id}"), ""))?;
        Ok(receipt["erased_at"].is_string())
    })?;
    let erasure = server.process.written()? - before;
    short_chats::fill(target, chats - 1..*chats)?;
    node.rest()?;
    Ok(vec![
        Figure::new("a flush of 1,000 changes", Unit::Mebibytes, each(flushed)),
        Figure::new("the same with merges", Unit::Mebibytes, each(flushed + merged + later)),
        mebibytes("an erasure", erasure),
        mebibytes("the same beyond an empty node's", erasure.saturating_sub(empty.erasure)),
    ])
}

/// What a node needs that has just started. Each round uses other chats.
pub(super) fn started(node: &Node, empty: Empty, round: usize) -> Result<Vec<Figure>, String> {
    let Node { server, target, chats, .. } = node;
    let mut figures = vec![
        millis("time until ready", server.start_time()),
        millis("CPU of the start", server.process.cpu()?),
    ];
    thread::sleep(METRICS_DELAY);
    let grown = server.process.memory()?.saturating_sub(empty.memory);
    figures.push(mebibytes("memory beyond an empty node's", grown));
    figures.push(Figure::new("memory/chat", Unit::Bytes, quotient(grown.into(), *chats as u128)));
    let mut client = Client::connect(target.address)?;
    let recent = "/v1/sessions?order=recent&limit=20";
    for (name, path) in [
        ("a user's newest", format!("{recent}&metadata.user={}", user_of_chat(round))),
        ("newest of all", recent.to_owned()),
    ] {
        let request = target.request(&format!("GET {path}"), "");
        let first = mean(&mut client, &[&request])?;
        let again = mean(&mut client, &[&request; REPETITIONS as usize])?;
        figures.push(millis(&format!("{name}, first"), first));
        figures.push(millis(&format!("{name}, again"), again));
    }
    let reads = || {
        thread::sleep(METRICS_DELAY);
        Ok::<_, String>(server.metric(Metric::TableReads)? + server.metric(Metric::ChunkReads)?)
    };
    let cold = |first| (FLUSHES + 2 * round + first..*chats).step_by(chats.div_ceil(COLD));
    let page = |chat| format!("GET /v1/sessions/{}/events?last=20", target.session(chat));
    let pages: Vec<_> = cold(0).map(|chat| target.request(&page(chat), "")).collect();
    let key = unused_key();
    let appends: Vec<_> = cold(1).map(|chat| message(target, chat, &key)).collect();
    for (name, requests) in [("a chat's first read", pages), ("a chat's first append", appends)] {
        let (before, requests) = (reads()?, Vec::from_iter(&requests));
        figures.push(millis(name, mean(&mut client, &requests)?));
        let each = (reads()? - before) / quotient(requests.len().max(1) as u128, 1);
        figures.push(Figure::new(format!("{name}, disk reads"), Unit::Ratio, each));
    }
    // The next start would replay these appends.
    node.rest()?;
    Ok(figures)
}

/// An idempotency key that no earlier step or run has used, so that its append changes the chat.
fn unused_key() -> String {
    format!("{:x}", SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
}

/// The mean duration of some requests.
fn mean(client: &mut Client, requests: &[&Vec<u8>]) -> Result<Duration, String> {
    let began = Instant::now();
    requests.iter().try_for_each(|request| client.send(request).map(drop))?;
    Ok(began.elapsed() / u32::try_from(requests.len().max(1)).expect("they are few"))
}

//! What clients read: rows and places as JSON.

use std::collections::VecDeque;
use std::io::Write;

use bytes::Bytes;
use http::problem;
use model::api::{Appended, Gap, ListOrder, SessionRow, TailEnd};
use model::cluster::MemberId;
use model::command::Principal;
use model::ending::{Deletion, Holder};
use model::error::Refusal;
use model::ids::{Micros, Seq};
use model::intent::is_private;
use model::limits::{LIST_LIMIT_DEFAULT, PAGE_BYTES_MAX};
use model::run::{LinesReply, RunRecord};
use runtime::{reactor, rt};

use crate::events_page::Page;
use crate::session::write_place;

/// Room for a row's names and short values.
const ROW_BYTES: usize = 512;
/// Rows of a long page after which the core's other tasks run. An append takes several polls, and
/// waits for these rows before each.
const ROWS_PER_POLL: usize = 32;

pub fn session(row: &SessionRow) -> Bytes {
    let mut out = Vec::with_capacity(ROW_BYTES + row.metadata.len());
    write_session(&mut out, row, None);
    out.into()
}

/// A page of rows. Rows beyond [`PAGE_BYTES_MAX`] are left for the next page; the first is always
/// shown.
pub async fn sessions(
    rows: &[SessionRow],
    last_events: &[Option<Bytes>],
    more: bool,
    order: &ListOrder,
) -> Bytes {
    let mut out = Vec::with_capacity(ROW_BYTES * (rows.len() + 1));
    out.extend_from_slice(b"{\"sessions\":[");
    let (mut passed, mut is_first) = (0, true);
    let is_long = (LIST_LIMIT_DEFAULT as usize) < rows.len();
    for row in rows {
        if is_long && passed % ROWS_PER_POLL == 0 {
            reactor::look();
            rt::yield_now().await;
        }
        // The page continues after a session that no client sees.
        if is_private(row.id.as_str()) || row.is_unfinished_copy() || row.is_damaged {
            passed += 1;
            continue;
        }
        let event = last_events.get(passed).and_then(Option::as_ref);
        if !is_first {
            let event_bytes = event.map_or(0, |event| event.len());
            if PAGE_BYTES_MAX < out.len() + row.metadata.len() + event_bytes {
                break;
            }
            out.push(b',');
        }
        write_session(&mut out, row, event);
        is_first = false;
        passed += 1;
    }
    let damaged =
        rows[..passed].iter().filter(|row| row.is_damaged && !is_private(row.id.as_str()));
    for (place, row) in damaged.enumerate() {
        out.extend_from_slice(if place == 0 { b"],\"damaged\":[" } else { b"," });
        write_string(&mut out, row.id.as_str());
    }
    out.extend_from_slice(b"],\"next_cursor\":");
    match rows[..passed].last() {
        Some(last) if more || passed < rows.len() => match order {
            ListOrder::ById => write_string(&mut out, last.id.as_str()),
            ListOrder::Recent(_) => write_string(&mut out, &write_place(last)),
        },
        Some(_) | None => out.extend_from_slice(b"null"),
    }
    out.push(b'}');
    out.into()
}

/// The place of an appended event.
pub fn appended(appended: &Appended, stops: bool) -> Bytes {
    let mut out = Vec::with_capacity(RECEIPT_BYTES);
    write_receipt(&mut out, appended);
    if stops {
        add_stop(&mut out);
    }
    out.into()
}

/// Tells a worker that it was asked to stop.
fn add_stop(object: &mut Vec<u8>) {
    object.pop();
    object.extend_from_slice(b",\"stop\":true}");
}

/// The places of the events of a batch, in their order.
pub fn appended_batch(events: &[Appended], stops: bool) -> Bytes {
    let mut out = Vec::with_capacity(events.len() * RECEIPT_BYTES);
    for (place, appended) in events.iter().enumerate() {
        out.extend_from_slice(if place == 0 { b"{\"events\":[" } else { b"," });
        write_receipt(&mut out, appended);
    }
    out.extend_from_slice(b"]}");
    if stops {
        add_stop(&mut out);
    }
    out.into()
}

/// Room for the place of an event, unless its numbers are uncommonly long.
const RECEIPT_BYTES: usize = 112;

fn write_receipt(out: &mut Vec<u8>, appended: &Appended) {
    let Appended { seq, last_seq, deduped, archived_seq } = appended;
    let mut own = itoa::Buffer::new();
    let mut other = itoa::Buffer::new();
    let digits = own.format(seq.0);
    out.extend_from_slice(b"{\"seq\":");
    out.extend_from_slice(digits.as_bytes());
    out.extend_from_slice(b",\"last_seq\":");
    let last = if last_seq == seq { digits } else { other.format(last_seq.0) };
    out.extend_from_slice(last.as_bytes());
    match deduped {
        true => out.extend_from_slice(b",\"deduped\":true,\"cursor\":"),
        false => out.extend_from_slice(b",\"deduped\":false,\"cursor\":"),
    }
    out.extend_from_slice(digits.as_bytes());
    out.extend_from_slice(b",\"committed_cursor\":");
    out.extend_from_slice(other.format(archived_seq.0).as_bytes());
    out.push(b'}');
}

/// A page of events, in pieces. Those of long events share the events' bytes.
pub fn events(page: &Page) -> VecDeque<Bytes> {
    /// Short events are copied into pieces of this size, which is quicker than a piece for each.
    const PIECE_BYTES: usize = 32 * 1024;
    const START: &[u8] = b"{\"events\":[";
    const END_BYTES: usize = 128;
    let Page { events, last_seq, next_cursor, previous_cursor } = page;
    let mut pieces = VecDeque::new();
    let mut left = END_BYTES + events.iter().map(|event| event.json.len() + 1).sum::<usize>();
    let mut joined = Vec::with_capacity(START.len() + left.min(PIECE_BYTES / 4));
    joined.extend_from_slice(START);
    for (place, event) in events.iter().enumerate() {
        joined.extend((0 < place).then_some(b','));
        let is_shared = PIECE_BYTES / 4 < event.json.len();
        if is_shared || PIECE_BYTES <= joined.len() + event.json.len() {
            pieces.push_back(std::mem::take(&mut joined).into());
        }
        if is_shared {
            pieces.push_back(event.json.clone());
        } else {
            joined.reserve_exact(left.min(PIECE_BYTES - joined.len()));
            joined.extend_from_slice(&event.json);
        }
        left -= event.json.len() + 1;
    }

    let mut digits = itoa::Buffer::new();
    for (name, seq) in [
        ("],\"next_cursor\":", *next_cursor),
        (",\"previous_cursor\":", *previous_cursor),
        (",\"last_seq\":", Some(*last_seq)),
    ] {
        joined.extend_from_slice(name.as_bytes());
        joined.extend_from_slice(seq.map_or("null", |seq| digits.format(seq.0)).as_bytes());
    }
    joined.push(b'}');
    pieces.push_back(joined.into());
    pieces
}

/// What a client is told whose cursor no event follows.
pub fn gap(gap: &Gap) -> Bytes {
    let Gap { reason, from, next, archived_seq, earliest } = gap;
    let reason = reason.name();
    let json = format!(
        "{{\"type\":\"gap\",\"reason\":\"{reason}\",\"from_cursor\":{from},\"next_cursor\":{next},\
         \"committed_cursor\":{archived_seq},\"earliest_available_cursor\":{earliest}}}"
    );
    json.into()
}

/// Why a session has no more events, for those who follow it.
pub fn end(end: TailEnd, last_seq: Seq) -> String {
    match end {
        TailEnd::SessionClosed => {
            format!("{{\"reason\":\"session_closed\",\"last_seq\":{last_seq}}}")
        }
        TailEnd::SessionDeleted => "{\"reason\":\"session_deleted\"}".to_owned(),
        TailEnd::TooSlow | TailEnd::Unreadable | TailEnd::Lost => {
            unreachable!("the session may have more events")
        }
    }
}

/// The answer to a deletion.
pub fn deleted(deletion: &Deletion) -> Bytes {
    let mut out = Vec::with_capacity(128);
    out.extend_from_slice(b"{\"id\":");
    write_string(&mut out, deletion.session.as_str());
    write(&mut out, format_args!(",\"deleted_at\":\"{}\"}}", deletion.deleted_at));
    out.into()
}

/// The members that the receipts of deletions and redactions have in common.
#[derive(Debug)]
pub struct Erasure {
    pub erased_at: Option<Micros>,
    pub waiting_for: Vec<String>,
    /// The sessions that still show the text, and an archive that keeps old versions of it.
    pub kept_by: Vec<String>,
}

/// What became of a deleted session.
pub fn deletion(deletion: &Deletion, erasure: &Erasure) -> Bytes {
    let Deletion { session, created_at, deleted_at, .. } = deletion;
    let Erasure { erased_at, waiting_for, kept_by } = erasure;
    let mut out = Vec::with_capacity(256);
    out.extend_from_slice(b"{\"id\":");
    write_string(&mut out, session.as_str());
    let times = format_args!(",\"created_at\":\"{created_at}\",\"deleted_at\":\"{deleted_at}\"");
    write(&mut out, times);
    if let Some(at) = erased_at {
        write(&mut out, format_args!(",\"erased_at\":\"{at}\""));
    } else {
        out.extend_from_slice(b",\"waiting_for\":");
        serde_json::to_writer(&mut out, waiting_for).expect("texts can be written to memory");
    }
    if !kept_by.is_empty() {
        out.extend_from_slice(b",\"kept_by\":");
        serde_json::to_writer(&mut out, kept_by).expect("texts can be written to memory");
    }
    out.push(b'}');
    out.into()
}

/// What may still hold erased text, as receipts name it.
pub fn holder(holder: Holder, name: impl Fn(MemberId) -> Option<String>) -> String {
    match holder {
        Holder::Node(member) => {
            format!("node {}", name(member).unwrap_or_else(|| format!("{:016x}", member.0)))
        }
        Holder::Archive(archive) => format!("archive {archive}"),
    }
}

/// What a response confirms to an upload that names its first `producer_seq`.
#[derive(Debug, Clone, Copy)]
pub struct Numbered {
    pub producer_seq: u64,
    /// The time from the body's first byte to its last. Behind a proxy that buffers, it is about 0.
    pub streamed_ms: u128,
}

/// What the log has of a stream.
pub fn piped(lines: &LinesReply, numbered: Option<Numbered>, after_done: Option<&str>) -> Bytes {
    let mut out = Vec::with_capacity(RECEIPT_BYTES);
    out.push(b'{');
    write_lines(&mut out, lines, numbered);
    if let Some(text) = after_done {
        write(&mut out, format_args!(",\"after_done\":{}", model::json::quoted(text)));
    }
    out.push(b'}');
    if lines.stops {
        add_stop(&mut out);
    }
    out.into()
}

/// A refusal within a stream, with what the log has of it. `line` is the event that was refused.
pub fn pipe_refused(
    refusal: &Refusal,
    lines: &LinesReply,
    numbered: Option<Numbered>,
    line: u64,
) -> Bytes {
    let mut out = problem::json(refusal);
    out.pop();
    out.push(b',');
    write_lines(&mut out, lines, numbered);
    write(&mut out, format_args!(",\"line\":{line}}}"));
    out.into()
}

fn write_lines(out: &mut Vec<u8>, lines: &LinesReply, numbered: Option<Numbered>) {
    let LinesReply { count, first, last, .. } = lines;
    if 0 < *count {
        // A session does not remember where a producer's later uploads begin.
        if numbered.is_none_or(|numbered| numbered.producer_seq == 1) {
            write(out, format_args!("\"first_seq\":{first},"));
        }
        write(out, format_args!("\"last_seq\":{last},"));
    }
    write(out, format_args!("\"events\":{count}"));
    let Some(Numbered { producer_seq, streamed_ms }) = numbered else { return };
    write(out, format_args!(",\"producer_seq\":{producer_seq},\"streamed_ms\":{streamed_ms}"));
}

/// A run that has begun.
pub fn run_started(run: &RunRecord) -> Bytes {
    let RunRecord { run, first, expires_at, .. } = run;
    format!("{{\"run\":{run},\"seq\":{first},\"expires_at\":\"{expires_at}\"}}").into()
}

/// A run whose worker was heard.
pub fn run_renewed(run: &RunRecord) -> Bytes {
    let mut out = format!("{{\"expires_at\":\"{}\"}}", run.expires_at).into_bytes();
    if run.stops {
        add_stop(&mut out);
    }
    out.into()
}

pub fn run(run: &RunRecord) -> Bytes {
    let mut out = Vec::with_capacity(256);
    write_run(&mut out, run);
    out.into()
}

/// A refusal because of the active run.
pub fn run_active(refusal: &Refusal, active: &RunRecord) -> Bytes {
    let mut out = problem::json(refusal);
    out.pop();
    out.extend_from_slice(b",\"active\":");
    write_run(&mut out, active);
    out.push(b'}');
    out.into()
}

fn write_run(out: &mut Vec<u8>, record: &RunRecord) {
    let RunRecord { run, worker, first, started_at, expires_at, stops } = record;
    write(out, format_args!("{{\"run\":{run}"));
    if let Some(worker) = worker {
        write(out, format_args!(",\"worker\":{worker}"));
    }
    write(
        out,
        format_args!(
            ",\"seq\":{first},\"started_at\":\"{started_at}\",\"expires_at\":\"{expires_at}\",\"stop\":{stops}}}"
        ),
    );
}

fn write_session(out: &mut Vec<u8>, row: &SessionRow, last_event: Option<&Bytes>) {
    let Principal { tenant_id, id, kind } = &row.creator;
    out.extend_from_slice(b"{\"id\":");
    write_string(out, row.id.as_str());
    out.extend_from_slice(b",\"title\":");
    match &row.title {
        Some(title) => write_string(out, title),
        None => out.extend_from_slice(b"null"),
    }
    out.extend_from_slice(b",\"tenant_id\":");
    write_string(out, tenant_id);
    out.extend_from_slice(b",\"creator_principal\":{\"tenant_id\":");
    write_string(out, tenant_id);
    out.extend_from_slice(b",\"id\":");
    write_string(out, id);
    out.extend_from_slice(b",\"type\":");
    write_string(out, kind);
    out.extend_from_slice(b"},\"metadata\":");
    out.extend_from_slice(row.metadata.as_bytes());
    out.extend_from_slice(b",\"last_seq\":");
    out.extend_from_slice(itoa::Buffer::new().format(row.last_seq.0).as_bytes());
    write_time(out, b",\"created_at\":", row.created_at);
    write_time(out, b",\"updated_at\":", row.updated_at);
    out.extend_from_slice(b",\"version\":");
    out.extend_from_slice(itoa::Buffer::new().format(row.version).as_bytes());
    out.extend_from_slice(if row.hidden { b",\"archived\":true" } else { b",\"archived\":false" });
    if let Some(at) = row.last_event_at {
        write_time(out, b",\"last_event_at\":", at);
    }
    if row.closed {
        out.extend_from_slice(b",\"closed\":true");
    }
    if row.importing {
        out.extend_from_slice(b",\"importing\":true");
    }
    if let Some(at) = row.expires_at {
        write_time(out, b",\"expires_at\":", at);
    }
    if let Some(origin) = &row.forked_from {
        out.extend_from_slice(b",\"forked_from\":{\"session\":");
        write_string(out, origin.session.as_str());
        write(out, format_args!(",\"seq\":{}}}", origin.seq));
    }
    if let Some(stream) = &row.stream {
        out.extend_from_slice(b",\"content_type\":");
        write_string(out, &stream.content_type);
    }
    if let Some(run) = &row.run {
        out.extend_from_slice(b",\"run\":");
        write_run(out, run);
    }
    if let Some(event) = last_event {
        out.extend_from_slice(b",\"last_event\":");
        out.extend_from_slice(event);
    }
    out.push(b'}');
}

#[inline]
fn write_time(out: &mut Vec<u8>, name: &[u8], time: Micros) {
    out.extend_from_slice(name);
    out.push(b'"');
    out.extend_from_slice(&time.text());
    out.push(b'"');
}

fn write_string(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("a string can be written to memory");
}

fn write(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("text can be written to memory");
}

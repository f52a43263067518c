//! A part: consecutive events of one incarnation and the session's state after them, as NDJSON in
//! one zstd frame. The first line has the state. Each line begins with the session's id, so that
//! programs can read many objects together.

use std::cell::RefCell;
use std::io::{BufRead, BufReader, Read};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use memchr::memchr_iter;
use model::api::UnarchivedRow;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};
use model::limits::{ARCHIVE_OVERLAP_EVENTS, ARCHIVE_PART_BYTES, ARCHIVE_PART_BYTES_MAX};
use serde::{Deserialize, Serialize};
use zstd::bulk::Compressor;

use super::name::Name;
use crate::error::Malformed;
use crate::formats::digest::{self, hex};
use crate::formats::{ContextDocument, Line, SessionDocument};

const LEVEL: i32 = 3;
/// A longer id is in the first line only. It would multiply the size of a part with tiny events.
const REPEATED_ID_BYTES_MAX: usize = 1024;
/// Bytes of earlier events that an object may repeat, however few its new ones are.
const OVERLAP_BYTES_ALLOWED: usize = 64 * 1024;

/// A session beside its events.
#[derive(Debug, Clone)]
pub struct SessionState {
    pub document: SessionDocument,
    pub context: Option<ContextDocument>,
    /// `None` if the session has more events than the part, or was converted without a record.
    pub record: Option<Box<[u8]>>,
    pub updated_at: Micros,
}

#[derive(Debug, Clone)]
pub struct Part {
    pub incarnation: NumberedLife,
    pub state: SessionState,
    pub captured_at: Micros,
    /// The history that it continues.
    pub base: Point,
    /// Consecutive events. They may begin before the end of `base`, and do not end before it.
    pub lines: Vec<Line>,
    /// See [`Name::tombstones`].
    pub tombstones: Option<u64>,
}

/// A part as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub incarnation: NumberedLife,
    pub name: Name,
    pub bytes: Bytes,
}

#[derive(Serialize, Deserialize)]
struct FirstLine {
    session: String,
    part: Header,
}

#[derive(Serialize, Deserialize)]
struct Header {
    first: u64,
    last: u64,
    #[serde(with = "hex")]
    base: u64,
    #[serde(with = "hex")]
    digest: u64,
    captured_at: String,
    #[serde(rename = "marks", default, skip_serializing_if = "Option::is_none")]
    tombstones: Option<u64>,
    state: SessionDocument,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    context: Option<ContextDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record: Option<String>,
}

impl SessionState {
    pub(crate) fn of(session: &UnarchivedRow) -> SessionState {
        let row = &session.row;
        SessionState {
            document: SessionDocument::of(row, session.generation),
            // The record has the context too.
            context: session.context.as_ref().and_then(|it| ContextDocument::new(row, it).ok()),
            record: session.record.clone(),
            updated_at: row.updated_at,
        }
    }

    pub(crate) fn without_record(&self) -> SessionState {
        SessionState { record: None, ..self.clone() }
    }
}

thread_local! {
    /// Creating one for each short chat would take a fifth of the archiver's time.
    static COMPRESSOR: RefCell<Compressor<'static>> = {
        let mut compressor = Compressor::new(LEVEL).expect("the level is valid");
        // It lets a restore use the other parts of a damaged pack.
        compressor.include_checksum(true).expect("zstd has checksums");
        RefCell::new(compressor)
    };
}

impl Part {
    pub fn encode(&self) -> Frame {
        let Part { incarnation, state, captured_at, base, lines, tombstones } = self;
        let end = digest::after(*base, &lines[lines.partition_point(|it| it.seq <= base.seq)..]);
        let first = lines.first().map_or(end.seq.next(), |line| line.seq);
        let part = Header {
            first: first.0,
            last: end.seq.0,
            base: base.digest,
            digest: end.digest,
            captured_at: captured_at.to_string(),
            tombstones: *tombstones,
            state: state.document.clone(),
            context: state.context.clone(),
            record: state.record.as_ref().map(|record| STANDARD.encode(record)),
        };
        let session = incarnation.session().as_str().to_owned();
        let start = line_start(&session);
        let first_line = serde_json::to_string(&FirstLine { session, part });
        let first_line = first_line.expect("text and numbers can be written");
        // JSON has line breaks between tokens only.
        let mut text = first_line.replace(['\n', '\r'], " ").into_bytes();
        text.reserve(1 + lines.iter().map(|line| start.len() + line.json.len()).sum::<usize>());
        text.push(b'\n');
        for line in lines {
            text.extend_from_slice(start.as_bytes());
            text.extend_from_slice(&line.json[1..]);
            text.push(b'\n');
        }
        let bytes = COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(&text));
        let mut bytes = bytes.expect("the buffer has room for any input");
        bytes.shrink_to_fit();
        let name = Name {
            created_at: incarnation.life.created_at,
            generation: incarnation.generation,
            first,
            end,
            base: base.digest,
            updated_at: state.updated_at,
            version: state.document.version(),
            captured_at: *captured_at,
            tombstones: *tombstones,
            hash: digest::of_bytes(&bytes),
        };
        Frame { incarnation: incarnation.clone(), name, bytes: bytes.into() }
    }
}

impl Frame {
    /// Reads the first line of a part whose checksum was checked.
    ///
    /// # Errors
    /// If the part is malformed, here and below.
    pub(crate) fn open(bytes: Bytes) -> Result<(Frame, SessionState), Malformed> {
        let mut line = Vec::new();
        let decoder =
            zstd::stream::read::Decoder::with_buffer(&bytes[..]).map_err(Malformed::of)?;
        let mut bounded = BufReader::new(decoder.take(ARCHIVE_PART_BYTES_MAX as u64));
        bounded.read_until(b'\n', &mut line).map_err(Malformed::of)?;
        drop(bounded);
        let FirstLine { part, .. } = serde_json::from_slice(&line).map_err(Malformed::of)?;
        if part.first == 0 || part.last < part.first - 1 {
            return Err("it ends before it begins".into());
        }
        let row = part.state.row(Seq(0))?;
        let name = Name {
            created_at: row.created_at,
            generation: part.state.generation,
            first: Seq(part.first),
            end: Point { seq: Seq(part.last), digest: part.digest },
            base: part.base,
            updated_at: row.updated_at,
            version: row.version,
            captured_at: part.captured_at.parse()?,
            tombstones: part.tombstones,
            hash: digest::of_bytes(&bytes),
        };
        let incarnation = NumberedLife::of(&row, 0).with_generation(name.generation);
        let record =
            part.record.map(|record| STANDARD.decode(record)).transpose().map_err(Malformed::of)?;
        let (document, context, record) = (part.state, part.context, record.map(Into::into));
        let state = SessionState { document, context, record, updated_at: row.updated_at };
        Ok((Frame { incarnation, name, bytes }, state))
    }

    pub(crate) fn state(&self) -> Result<SessionState, Malformed> {
        Frame::open(self.bytes.clone()).map(|(_, state)| state)
    }

    /// The part's events as clients see them.
    pub fn lines(&self) -> Result<Vec<Line>, Malformed> {
        let mut text = self.text()?;
        let start = line_start(self.incarnation.session().as_str());
        let ends: Vec<usize> = memchr_iter(b'\n', &text).collect();
        let mut ranges = Vec::with_capacity(ends.len());
        for pair in ends.windows(2) {
            let (begin, end) = (pair[0] + 1, pair[1]);
            if !text[begin..end].starts_with(start.as_bytes()) {
                return Err("a line belongs to another session".into());
            }
            let brace = begin + start.len() - 1;
            text[brace] = b'{';
            ranges.push(brace..end);
        }
        let Name { first, end, .. } = self.name;
        if ranges.len() as u64 != end.seq.0 - (first.0 - 1) {
            return Err(format!("it does not hold the events {first} to {}", end.seq).into());
        }
        let text = Bytes::from(text);
        let line = |(seq, range)| Line { seq: Seq(seq), json: text.slice(range) };
        Ok((first.0..).zip(ranges).map(line).collect())
    }

    fn text(&self) -> Result<Vec<u8>, Malformed> {
        let size = zstd::zstd_safe::get_frame_content_size(&self.bytes).ok().flatten();
        let size = size.and_then(|size| usize::try_from(size).ok());
        let size = size.filter(|size| *size <= ARCHIVE_PART_BYTES_MAX).ok_or("it is too large")?;
        zstd::bulk::decompress(&self.bytes, size).map_err(Malformed::of)
    }

    /// The digest of its history up to an event that it has, or up to the one before its first.
    pub(crate) fn digest_at(&self, lines: &[Line], seq: Seq) -> u64 {
        let later = &lines[lines.partition_point(|line| line.seq <= seq)..];
        self.name.end.digest.wrapping_sub(digest::of_history(later))
    }
}

/// What stands in the place of an event's opening brace.
fn line_start(session: &str) -> String {
    if REPEATED_ID_BYTES_MAX < session.len() {
        return "{".to_owned();
    }
    format!("{{\"session\":{},", model::json::quoted(session))
}

/// The bytes of earlier events that an object with `new` events may repeat. All objects stay, so
/// the archive would otherwise grow with a session's pauses, not with its events.
pub(crate) fn overlap_bytes_max(new: &[Line]) -> usize {
    json_bytes(new).clamp(OVERLAP_BYTES_ALLOWED, ARCHIVE_PART_BYTES)
}

/// The last `earlier` events, which an object with `new` events repeats so that a chat opens with
/// few objects.
pub(crate) fn overlap(mut earlier: Vec<Line>, new: &[Line]) -> Vec<Line> {
    let bytes_max = overlap_bytes_max(new);
    let mut bytes = 0;
    let fits = |line: &&Line| {
        bytes += line.json.len();
        bytes <= bytes_max
    };
    let count = earlier.iter().rev().take(ARCHIVE_OVERLAP_EVENTS).take_while(fits).count();
    earlier.split_off(earlier.len() - count)
}

pub(crate) fn json_bytes(lines: &[Line]) -> usize {
    lines.iter().map(|line| line.json.len()).sum()
}

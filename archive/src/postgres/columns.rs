//! Events in typed columns. Values that such a column cannot hold are replaced there; the exact
//! text stays in its own column.

use std::borrow::Cow;

use model::ending::NumberedLife;
use model::ids::SessionId;
use model::json::Json;
use objects::formats::{Line, digest, timestamp};
use objects::store::{ArchiveError, ArchiveResult};
use serde::Deserialize;
use tokio_postgres::types::{ToSql, Type};

/// The longest id that fits in an index.
const KEY_BYTES_MAX: usize = 1_000;
/// The longest number, and the largest exponent, that fits in a JSON column: together they are
/// below its limit of 16,383 digits after the decimal point.
const DIGITS_MAX: usize = 8_000;

/// The rows of [`Columns::all`], whose parameters follow those of a fence.
pub(super) const GIVEN: &str = "
    unnest($4::int8[], $5::text[], $6::text[], $7::text[], $8::text[], $9::int8[], $10::text[],
        $11::text[], $12::text[], $13::text[], $14::text[], $15::text[], $16::text[], $17::int8[],
        $18::text[])
    as given (seq, type, payload, actor, producer_id, producer_seq, tenant_id, source, metadata,
        refs, idempotency_key, inserted_at, event_json, checksum, session_id)";

/// A parameter of a statement, with its type.
pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

#[derive(Default)]
pub(super) struct Columns {
    seq: Vec<i64>,
    kind: Vec<String>,
    payload: Vec<String>,
    actor: Vec<String>,
    producer_id: Vec<Option<String>>,
    producer_seq: Vec<Option<i64>>,
    tenant_id: Vec<String>,
    source: Vec<Option<String>>,
    metadata: Vec<String>,
    refs: Vec<String>,
    idempotency_key: Vec<Option<String>>,
    inserted_at: Vec<String>,
    event_json: Vec<String>,
    checksum: Vec<i64>,
    session_id: Vec<String>,
}

#[derive(Deserialize)]
struct Event<'a> {
    #[serde(rename = "type")]
    kind: String,
    #[serde(borrow)]
    payload: Json<'a>,
    actor: Option<String>,
    producer_id: Option<String>,
    producer_seq: Option<u64>,
    tenant_id: Option<String>,
    source: Option<String>,
    metadata: Option<Json<'a>>,
    refs: Option<Json<'a>>,
    idempotency_key: Option<String>,
    inserted_at: String,
}

impl Columns {
    /// Takes the key and the events of each session.
    ///
    /// # Errors
    /// If a line is not an event.
    pub(super) fn of(sessions: &[(&str, &[Line])]) -> ArchiveResult<Columns> {
        let mut columns = Columns::default();
        let lines = sessions.iter().flat_map(|(id, lines)| lines.iter().map(|line| (*id, line)));
        for (id, line) in lines {
            let bad = |error: &dyn std::fmt::Display| {
                ArchiveError::BadData(format!("event {} cannot be archived: {error}", line.seq))
            };
            let text = std::str::from_utf8(&line.json).map_err(|error| bad(&error))?;
            let typed = typed_json(text);
            let event: Event<'_> = serde_json::from_str(&typed).map_err(|error| bad(&error))?;
            let json = |value: Option<Json<'_>>| value.map_or("{}", Json::text).to_owned();
            // The column has no zone, so the database would ignore an offset.
            let utc = timestamp::parse(&event.inserted_at).map(|at| at.to_string());
            columns.seq.push(i64::try_from(line.seq.0).map_err(|error| bad(&error))?);
            columns.kind.push(event.kind);
            columns.payload.push(event.payload.text().to_owned());
            columns.actor.push(event.actor.unwrap_or_default());
            columns.producer_id.push(event.producer_id);
            columns.producer_seq.push(event.producer_seq.and_then(|seq| i64::try_from(seq).ok()));
            columns.tenant_id.push(event.tenant_id.unwrap_or_else(|| "service".to_owned()));
            columns.source.push(event.source);
            columns.metadata.push(json(event.metadata));
            columns.refs.push(json(event.refs));
            columns.idempotency_key.push(event.idempotency_key);
            columns.inserted_at.push(utc.unwrap_or(event.inserted_at));
            columns.event_json.push(text.to_owned());
            columns.checksum.push(checksum(&line.json));
            columns.session_id.push(id.to_owned());
        }
        Ok(columns)
    }

    /// In the order of [`GIVEN`].
    pub(super) fn all(&self) -> [Parameter<'_>; 15] {
        [
            (&self.seq, Type::INT8_ARRAY),
            (&self.kind, Type::TEXT_ARRAY),
            (&self.payload, Type::TEXT_ARRAY),
            (&self.actor, Type::TEXT_ARRAY),
            (&self.producer_id, Type::TEXT_ARRAY),
            (&self.producer_seq, Type::INT8_ARRAY),
            (&self.tenant_id, Type::TEXT_ARRAY),
            (&self.source, Type::TEXT_ARRAY),
            (&self.metadata, Type::TEXT_ARRAY),
            (&self.refs, Type::TEXT_ARRAY),
            (&self.idempotency_key, Type::TEXT_ARRAY),
            (&self.inserted_at, Type::TEXT_ARRAY),
            (&self.event_json, Type::TEXT_ARRAY),
            (&self.checksum, Type::INT8_ARRAY),
            (&self.session_id, Type::TEXT_ARRAY),
        ]
    }
}

/// A session's id as a primary key. An id that the database cannot hold is replaced by its hash;
/// the exact document in the same row has the id.
pub(super) fn key(session: &SessionId) -> String {
    let id = session.as_str();
    if id.len() <= KEY_BYTES_MAX && !id.contains('\0') {
        return id.to_owned();
    }
    format!("blake3.{}", blake3::hash(id.as_bytes()).to_hex())
}

/// What tells an incarnation from the other incarnations of its id.
pub(super) fn incarnation_key(incarnation: &NumberedLife) -> String {
    format!("{}.{:016x}", incarnation.life.created_at.0, incarnation.generation)
}

/// The digest of an event's exact text, as a `bigint`.
pub(super) fn checksum(json: &[u8]) -> i64 {
    digest::of_bytes(json).cast_signed()
}

/// Text without NUL characters, which a column cannot hold.
pub(super) fn plain(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

/// JSON for a typed column: escapes that the database does not accept are replaced, and numbers
/// beyond its range become `null`.
pub(crate) fn typed_json(json: &str) -> String {
    let mut typed = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(place) = rest.find(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) {
        typed.push_str(&rest[..place]);
        rest = &rest[place..];
        let length = if rest.starts_with('"') { string_length(rest) } else { number_length(rest) };
        let (token, after) = rest.split_at(length);
        typed.push_str(&if token.starts_with('"') {
            typed_string(token)
        } else {
            typed_number(token)
        });
        rest = after;
    }
    typed.push_str(rest);
    typed
}

fn string_length(json: &str) -> usize {
    let mut escaped = false;
    let end = json.bytes().skip(1).position(|byte| {
        let ends = byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        ends
    });
    end.map_or(json.len(), |end| end + 2)
}

fn number_length(json: &str) -> usize {
    json.find(|c: char| !matches!(c, '0'..='9' | '+' | '-' | '.' | 'e' | 'E')).unwrap_or(json.len())
}

fn typed_number(number: &str) -> Cow<'_, str> {
    let exponent = number.split(['e', 'E']).nth(1).map_or(Ok(0), str::parse::<i64>);
    let fits = exponent.is_ok_and(|exponent| exponent.unsigned_abs() <= DIGITS_MAX as u64);
    if fits && number.len() <= DIGITS_MAX { number.into() } else { "null".into() }
}

/// Replaces `\u0000` and unpaired surrogates.
fn typed_string(string: &str) -> Cow<'_, str> {
    if !string.contains("\\u") {
        return string.into();
    }
    let unit = |at: usize| {
        let escape = string.get(at..at + 6)?.strip_prefix("\\u")?;
        u16::from_str_radix(escape, 16).ok()
    };
    let (mut typed, mut at) = (String::with_capacity(string.len()), 0);
    while let Some(found) = string[at..].find('\\') {
        typed.push_str(&string[at..at + found]);
        at += found;
        let length = match unit(at) {
            None => 2,
            Some(0xd800..0xdc00) if matches!(unit(at + 6), Some(0xdc00..0xe000)) => 12,
            Some(0 | 0xd800..0xe000) => {
                typed.push_str("\\ufffd");
                at += 6;
                continue;
            }
            Some(_) => 6,
        };
        typed.push_str(&string[at..at + length]);
        at += length;
    }
    typed.push_str(&string[at..]);
    typed.into()
}

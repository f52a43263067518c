//! One event is one line. Lines of this version hold the event exactly as clients see it. Lines of
//! other versions have other members, in another order, and times without fractions.

use bytes::Bytes;
use model::canonical::fingerprint;
use model::history::ImportedDedupe;
use model::ids::{Micros, Seq};
use model::json::surrogates::find_unpaired;
use model::json::{Json, JsonBuf, JsonObject};
use model::redaction::{is_redacted, redact};
use model::run::without_client_mark;
use serde::Deserialize;
use serde_json::Number;

use crate::error::Malformed;
use crate::formats::timestamp;

/// Deeper levels of two events are equal only if their texts are.
const COMPARED_DEPTH_MAX: usize = 128;

/// An event as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub seq: Seq,
    /// A JSON object without line breaks.
    pub json: Bytes,
}

/// The beginning of each line that this version writes.
const OWN_START: &[u8] = b"{\"seq\":";

impl Line {
    /// Converts an event's JSON to a line. JSON has line breaks between tokens only.
    pub fn of_event(seq: Seq, json: Bytes) -> Line {
        if memchr::memchr2(b'\n', b'\r', &json).is_none() {
            return Line { seq, json };
        }
        let is_break = |byte: &u8| matches!(byte, b'\n' | b'\r');
        let spaced: Vec<u8> =
            json.iter().map(|byte| if is_break(byte) { b' ' } else { *byte }).collect();
        Line { seq, json: spaced.into() }
    }

    /// Parses a stored line of any version.
    ///
    /// # Errors
    /// If the line is malformed.
    pub fn stored(json: Bytes) -> Result<Line, Malformed> {
        if let Some(seq) = own_seq(&json) {
            return Ok(Line { seq, json });
        }
        let members = Members::read(&json)?;
        Ok(Line { seq: Seq(members.seq), json: members.as_clients_see_it().into() })
    }

    pub fn is_redacted(&self) -> bool {
        is_redacted(&self.json)
    }

    /// The event as readers see it after a redaction.
    #[must_use]
    pub fn redacted(&self) -> Line {
        Line { seq: self.seq, json: redact(self.seq, &self.json).into() }
    }

    /// The text of `inserted_at`. It is usually the last member, which takes no parsing.
    pub(crate) fn time(&self) -> &[u8] {
        let last = || {
            let rest = self.json.strip_suffix(b"\"}")?;
            let (before, time) = rest.split_at(memchr::memrchr(b'"', rest)? + 1);
            before.ends_with(b",\"inserted_at\":\"").then_some(time)
        };
        let member = || Some(Members::read(&self.json).ok()?.inserted_at.text().trim_matches('"'));
        last().or_else(|| member().map(str::as_bytes)).unwrap_or_default()
    }
}

/// The seq of a line that this version wrote.
fn own_seq(json: &[u8]) -> Option<Seq> {
    let rest = json.strip_prefix(OWN_START)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let number = std::str::from_utf8(&rest[..digits]).ok()?.parse().ok()?;
    (rest.get(digits) == Some(&b',') && json.last() == Some(&b'}')).then_some(Seq(number))
}

/// The members of an event's object as raw JSON, for lines of any version.
#[derive(Debug, Deserialize)]
pub struct Members<'a> {
    seq: u64,
    #[serde(borrow, rename = "type")]
    kind: Json<'a>,
    payload: Json<'a>,
    actor: Option<Json<'a>>,
    producer_id: Option<Json<'a>>,
    producer_seq: Option<Json<'a>>,
    tenant_id: Option<Json<'a>>,
    source: Option<Json<'a>>,
    metadata: Option<Json<'a>>,
    refs: Option<Json<'a>>,
    idempotency_key: Option<Json<'a>>,
    inserted_at: Json<'a>,
}

/// The key that identifies a retry of an append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recognized {
    /// The producer and its sequence number.
    Producer(ImportedDedupe),
    /// The idempotency key.
    Key(ImportedDedupe),
}

impl<'a> Members<'a> {
    /// # Errors
    /// If the line is not an event.
    pub fn read(json: &'a [u8]) -> Result<Members<'a>, Malformed> {
        serde_json::from_slice(json).map_err(|error| format!("is no event: {error}").into())
    }

    /// When the event was appended.
    ///
    /// # Errors
    /// If the time is malformed.
    pub fn at(&self) -> Result<Micros, Malformed> {
        Ok(timestamp::zoned(&text(Some(self.inserted_at)).unwrap_or_default()).parse()?)
    }

    /// The key that identifies a retry of this append, if it has one.
    ///
    /// # Errors
    /// If no fingerprint can be computed.
    pub fn recognized(&self) -> Result<Option<Recognized>, Malformed> {
        let counter = self.producer_seq.and_then(Json::as_u64);
        let (producer, key) = (text(self.producer_id), text(self.idempotency_key));
        let (wrap, name, counter): (fn(ImportedDedupe) -> Recognized, _, _) =
            match (producer, counter, key) {
                (Some(name), Some(counter), _) => (Recognized::Producer, name, counter),
                (_, _, Some(name)) => (Recognized::Key, name, 0),
                _ => return Ok(None),
            };
        let json = |member: Option<Json<'a>>| member.map_or("null", Json::text);
        // The server adds its mark after it has hashed the append.
        let metadata = without_client_mark(json(self.metadata));
        // In the order in which an append is hashed.
        let texts = [
            self.kind.text(),
            self.payload.text(),
            json(self.actor),
            json(self.source),
            &metadata,
            json(self.refs),
            json(self.idempotency_key),
            json(self.producer_id),
            json(self.producer_seq),
        ];
        let fingerprint = fingerprint(&texts).ok_or("has no form")?;
        Ok(Some(wrap(ImportedDedupe { name: name.into(), counter, seq: self.seq, fingerprint })))
    }

    fn as_clients_see_it(&self) -> String {
        let mut json = format!("{{\"seq\":{},\"type\":{}", self.seq, self.kind.text());
        // The first version stored the payload's text as a string. Databases omit the time zone.
        let payload = text(Some(self.payload)).and_then(|text| JsonBuf::parse(&text).ok());
        let at = self.inserted_at.text().trim_matches('"');
        let at = format!("\"{}\"", timestamp::zoned(at));
        let members = [
            ("payload", Some(payload.as_ref().map_or(self.payload, JsonBuf::as_json))),
            ("actor", self.actor),
            ("producer_id", self.producer_id),
            ("producer_seq", self.producer_seq),
            ("tenant_id", self.tenant_id),
            ("source", self.source),
            ("metadata", self.metadata),
            ("refs", self.refs),
            ("idempotency_key", self.idempotency_key),
        ];
        for (name, value) in members {
            if let Some(value) = value {
                json.push_str(&format!(",\"{name}\":{}", value.text()));
            }
        }
        json.push_str(&format!(",\"inserted_at\":{at}}}"));
        json
    }
}

fn text(member: Option<Json<'_>>) -> Option<String> {
    member?.as_str().map(Into::into)
}

/// Whether two lines hold the same event. Other versions write missing members as `null` or `{}`,
/// omit the tenant, and truncate times to seconds. An event equals its redacted form.
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    if one == other {
        return true;
    }
    let has_redacted = is_redacted(one) || is_redacted(other);
    let redacted =
        |json: &[u8]| has_redacted.then(|| redact(own_seq(json).unwrap_or(Seq(0)), json));
    let (one_redacted, other_redacted) = (redacted(one), redacted(other));
    let members = |json| Json::parse(json).ok()?.as_object();
    let one = members(one_redacted.as_deref().unwrap_or(one));
    let other = members(other_redacted.as_deref().unwrap_or(other));
    one.zip(other).is_some_and(|(one, other)| is_same_event(one, other))
}

fn is_same_event<'a>(mut one: JsonObject<'a>, mut other: JsonObject<'a>) -> bool {
    let [at, other_at] = [&mut one, &mut other]
        .map(|members| members.remove("inserted_at").and_then(Json::as_str).unwrap_or_default());
    if !timestamp::is_same(&at, &other_at) {
        return false;
    }
    if !(one.contains_key("tenant_id") && other.contains_key("tenant_id")) {
        one.remove("tenant_id");
        other.remove("tenant_id");
    }
    for members in [&mut one, &mut other] {
        members.remove("schema_version");
        members.retain(|_, value| {
            !value.is_null() && value.as_object().is_none_or(|object| !object.is_empty())
        });
    }
    has_same_members(&one, &other, COMPARED_DEPTH_MAX)
}

fn has_same_members(one: &JsonObject<'_>, other: &JsonObject<'_>, depth_left: usize) -> bool {
    one.keys().eq(other.keys())
        && one.values().zip(other.values()).all(|(a, b)| is_same_value(*a, *b, depth_left))
}

/// Whether two texts differ only in white space, escapes, the order of members, and spellings of a
/// number that a parser does not keep.
fn is_same_value(one: Json<'_>, other: Json<'_>, depth_left: usize) -> bool {
    if one.text() == other.text() {
        return true;
    }
    // Decoded names would not tell two unpaired surrogates apart.
    if find_unpaired(one.text()).or(find_unpaired(other.text())).is_some() {
        return one.to_string() == other.to_string();
    }
    let Some(depth_left) = depth_left.checked_sub(1) else { return false };
    if let Some((one, other)) = one.as_object().zip(other.as_object()) {
        return has_same_members(&one, &other, depth_left);
    }
    if let Some((one, other)) = one.as_array().zip(other.as_array()) {
        return one.len() == other.len()
            && one.into_iter().zip(other).all(|(a, b)| is_same_value(a, b, depth_left));
    }
    match [one, other].map(|json| json.text().parse::<Number>()) {
        [Ok(one), Ok(other)] => one == other,
        _ => one.to_string() == other.to_string(),
    }
}

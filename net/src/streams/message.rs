//! Messages as events, and events as messages. An event's payload is an object. Any other value,
//! and bytes, are wrapped in one, and the event says how.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Problem;
use http::body::unmarked;
use model::api::Event;
use model::error::Code;
use model::json::scan::{Scanner, scan};
use model::limits::{JSON_DEPTH_MAX, STREAM_MESSAGES_MAX};
use model::redaction::is_redacted;
use model::run::RUN_TYPES;
use model::stream::JSON;
use sessions::Identity;
use sessions::deletion::redaction::is_notice;
use sessions::json::{JsonFields, error, is_object, string};
use sessions::view::RunEvent;

/// The type of events whose message names none.
const MESSAGE: &str = "\"message\"";
/// The type of an event that hides an item of OpenAI's API. It is no message.
const ITEM_DELETED: &str = "\"item.deleted\"";

/// How a stream's messages are put together, by its content type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// As a list.
    Json,
    /// One after the other.
    Text,
    Bytes,
}

impl Kind {
    pub(crate) fn of(content_type: &str) -> Kind {
        let kind = content_type.split(';').next().unwrap_or_default().trim();
        if kind.eq_ignore_ascii_case(JSON) {
            Kind::Json
        } else if kind.get(..5).is_some_and(|begin| begin.eq_ignore_ascii_case("text/")) {
            Kind::Text
        } else {
            Kind::Bytes
        }
    }
}

/// What is the same in all events that a client appends.
pub(crate) fn common(identity: &Identity) -> Box<str> {
    let Identity { actor_json, tenant_json, bare_metadata, .. } = identity;
    let rest = ",\"refs\":{},\"idempotency_key\":null";
    [
        "\"actor\":",
        actor_json,
        ",\"tenant_id\":",
        tenant_json,
        ",\"metadata\":",
        bare_metadata,
        rest,
    ]
    .concat()
    .into()
}

/// Type, payload and encoding of each message in a body, as members of an event.
///
/// # Errors
/// `InvalidJson`, or `PayloadTooLarge` if they are too many.
pub(crate) fn events(kind: Kind, body: &[u8]) -> Result<Vec<Box<str>>, Problem> {
    if kind != Kind::Json {
        return Ok(if body.is_empty() { Vec::new() } else { vec![of_bytes(kind, body)] });
    }
    let body = unmarked(body).trim_ascii();
    let (mut values, mut is_too_long) = (Vec::new(), false);
    let scanned = std::str::from_utf8(body).ok().and_then(|text| {
        let mut take = |scanner: &mut _| {
            is_too_long = values.len() == STREAM_MESSAGES_MAX;
            values.push(Scanner::passed(scanner, Scanner::value).filter(|_| !is_too_long)?);
            Some(())
        };
        scan(text, JSON_DEPTH_MAX, |scanner| {
            if text.starts_with('[') { scanner.list(take) } else { take(scanner) }
        })
    });
    if is_too_long {
        let cause = format_args!("it may have {STREAM_MESSAGES_MAX} messages");
        return Err(Problem::because(Code::PayloadTooLarge, cause));
    }
    scanned.ok_or_else(|| error::explain(body))?;
    Ok(values.into_iter().map(of_json).collect())
}

fn of_json(value: &str) -> Box<str> {
    if !is_object(value) {
        return format!(
            "\"type\":{MESSAGE},\"payload\":{{\"value\":{value}}},\"encoding\":\"value\""
        )
        .into();
    }
    let kind = JsonFields::read(value).and_then(|fields| fields.kind);
    // A type must be valid text, unlike the payload.
    let is_text = |kind: &&str| string(kind).is_ok_and(|it| it.is_some_and(|it| !it.is_empty()));
    let kind = kind.filter(is_text).unwrap_or(MESSAGE);
    // Readers of the stream must not take it for one of the server's own.
    let is_reserved = kind == ITEM_DELETED || RUN_TYPES.contains(&kind.trim_matches('"'));
    let encoding = if is_reserved { ",\"encoding\":\"json\"" } else { "" };
    ["\"type\":", kind, ",\"payload\":", value, encoding].concat().into()
}

pub(crate) fn of_bytes(kind: Kind, bytes: &[u8]) -> Box<str> {
    let (name, text) = match std::str::from_utf8(bytes) {
        // Control characters take six bytes each.
        Ok(text) if kind == Kind::Text && escapes(bytes) <= bytes.len() / 8 => {
            ("text", model::json::quoted(text))
        }
        _ => ("base64", format!("\"{}\"", STANDARD.encode(bytes))),
    };
    format!("\"type\":{MESSAGE},\"payload\":{{\"{name}\":{text}}},\"encoding\":\"{name}\"").into()
}

fn escapes(bytes: &[u8]) -> usize {
    bytes.iter().filter(|byte| **byte < b' ' && !matches!(byte, b'\n' | b'\r' | b'\t')).count()
}

/// The message that an event holds; `None` for an event about the session, and for a redacted one.
pub(crate) fn of_event(event: &Event) -> Option<Cow<'_, [u8]>> {
    let text = std::str::from_utf8(&event.json).expect("an event is JSON");
    let fields = JsonFields::read(text).unwrap_or_default();
    let payload = fields.payload.unwrap_or("null");
    let inner = |name: &str| {
        let text = payload.strip_prefix(&format!("{{\"{name}\":"))?;
        text.strip_suffix('}')
    };
    let whole = Cow::Borrowed(payload.as_bytes());
    let string = |json: &str| serde_json::from_str::<String>(json).ok();
    Some(match fields.encoding {
        None if fields.kind == Some(ITEM_DELETED) || RunEvent::by_server(event).is_some() => {
            return None;
        }
        None if is_redacted(&event.json) || is_notice(event) => return None,
        Some("\"value\"") => inner("value").map_or(whole, |value| Cow::Borrowed(value.as_bytes())),
        Some("\"text\"") => {
            inner("text").and_then(string).map_or(whole, |text| Cow::Owned(text.into_bytes()))
        }
        Some("\"base64\"") => {
            let bytes =
                inner("base64").and_then(string).and_then(|text| STANDARD.decode(text).ok());
            bytes.map_or(whole, Cow::Owned)
        }
        _ => whole,
    })
}

/// Messages, put together.
pub(crate) fn joined(kind: Kind, messages: &[Cow<'_, [u8]>]) -> Vec<u8> {
    if kind != Kind::Json {
        return messages.concat();
    }
    let mut list = Vec::with_capacity(2 + messages.iter().map(|it| it.len() + 1).sum::<usize>());
    list.push(b'[');
    for message in messages {
        if 1 < list.len() {
            list.push(b',');
        }
        list.extend_from_slice(message);
    }
    list.push(b']');
    list
}

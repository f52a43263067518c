//! Formats events for clients of channels: with `cursor`, with a producer, and without fields that
//! are `null`. The official client silently drops a whole message if one event violates that.

use bytes::{Buf, Bytes};
use http::ws::Frame;
use model::api::Event;
use serde_json::Value;
use sessions::json::{JsonFields, all};

/// The producer id of an event that was appended without a producer. The event's own seq stands in
/// for its `producer_seq`.
const NO_PRODUCER: &str = "none";
/// Stands in for the actor of a redacted event.
const NO_ACTOR: &str = "\"actor\":\"none\",";

/// Adds an event to a list in a frame. Returns the number of bytes of the event that are not in the
/// frame.
pub(super) fn push(event: Event, is_first: bool, frame: &mut Frame) -> u64 {
    let Event { seq, json, .. } = event;
    let comma = if is_first { "" } else { "," };
    let members = JsonFields::read(&json).unwrap_or_default();
    let producer = match members.producer_id {
        Some(_) => String::new(),
        None => format!("\"producer_id\":\"{NO_PRODUCER}\",\"producer_seq\":{seq},"),
    };
    let actor = if members.actor.is_none() { NO_ACTOR } else { "" };
    let head = format!("{comma}{{\"cursor\":{seq},{producer}{actor}");
    let optional = [members.source, members.metadata, members.refs];
    if optional.contains(&Some("null")) {
        frame.push(Bytes::from(head + &without_nulls(&json)));
        return json.len() as u64;
    }
    frame.push(Bytes::from(head));
    let mut rest = json;
    rest.advance(1);
    frame.push_event(rest);
    1
}

/// The fields of an event after its opening brace, without those that are `null` and must not be.
fn without_nulls(json: &[u8]) -> String {
    let text = std::str::from_utf8(json).expect("an event is JSON");
    let members = all(text).expect("an event is an object").into_iter();
    let kept = members.filter(|(name, value)| {
        *value != "null" || !matches!(&**name, "source" | "metadata" | "refs")
    });
    let texts: Vec<String> =
        kept.map(|(name, value)| format!("{}:{value}", Value::from(name))).collect();
    texts.join(",") + "}"
}

//! Formats events for clients of channels: with `cursor`, with a producer, and without fields that
//! are `null`. The official client silently drops a whole message if one event violates that.

use bytes::{Buf, Bytes};
use http::ws::Frame;
use model::api::Event;
use model::json::{Json, quoted};
use sessions::json::JsonFields;

/// The producer id of an event that was appended without a producer. The event's own seq stands in
/// for its `producer_seq`.
const NO_PRODUCER: &str = "none";
/// Stands in for the actor of a redacted event.
const NO_ACTOR: &str = "\"actor\":\"none\",";

/// The events of one push.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The new beginning of each event, and the stored rest if that follows.
    events: Vec<(Bytes, Option<Bytes>)>,
    /// Bytes of the stored events that the frame lacks.
    pub(super) replaced_bytes: u64,
}

impl Batch {
    pub(super) fn push(&mut self, event: Event) {
        let bytes = event.json.len();
        let (head, rest) = format(event, self.events.is_empty());
        self.replaced_bytes += (bytes - rest.as_ref().map_or(0, Bytes::len)) as u64;
        self.events.push((head.into(), rest));
    }

    pub(super) fn write(self, frame: &mut Frame) {
        frame.push(Bytes::from_static(b"{\"events\":["));
        for (head, rest) in self.events {
            frame.push(head);
            rest.into_iter().for_each(|rest| frame.push_event(rest));
        }
        frame.push(Bytes::from_static(b"]}"));
    }
}

fn format(event: Event, is_first: bool) -> (String, Option<Bytes>) {
    let Event { seq, mut json, .. } = event;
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
        return (head + &without_nulls(&json), None);
    }
    json.advance(1);
    (head, Some(json))
}

/// The fields of an event after its opening brace, without those that are `null` and must not be.
fn without_nulls(json: &[u8]) -> String {
    let members = Json::parse(json).expect("an event is JSON").members();
    let kept = members.filter(|(name, value)| {
        !value.is_null() || !matches!(&**name, "source" | "metadata" | "refs")
    });
    let texts: Vec<String> =
        kept.map(|(name, value)| format!("{}:{}", quoted(&name), value.text())).collect();
    texts.join(",") + "}"
}

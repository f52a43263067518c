//! The message format of Phoenix channels: arrays in version 2, objects in version 1.

use std::borrow::Cow;

use model::json::{Json, JsonObject, quoted};
use serde::Deserialize;
use sessions::json::string;

/// The longest id of a join or a message, without quotes and escapes. Clients use counters.
const NAME_BYTES_MAX: usize = 256;

/// The format that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// `{"topic","event","payload","ref"}`, for clients that request no version.
    Objects,
    /// `[join_ref, ref, topic, event, payload]`
    Arrays,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    /// The id of the join that the message belongs to; JSON, `null` if there is none.
    pub(crate) join_ref: &'a str,
    /// The id of the message, which its reply repeats; JSON too.
    pub(crate) reference: &'a str,
    pub(crate) topic: Cow<'a, str>,
    /// The name of the event, such as `phx_join`.
    pub(crate) event: Cow<'a, str>,
    /// The payload, as JSON.
    pub(crate) payload: &'a str,
}

/// The text of a message before and after its payload.
#[derive(Debug)]
pub(crate) struct Envelope {
    pub(crate) before: String,
    pub(crate) after: &'static str,
}

#[derive(Deserialize)]
struct Array<'a>(
    #[serde(borrow)] Json<'a>,
    #[serde(borrow)] Json<'a>,
    #[serde(borrow)] Cow<'a, str>,
    #[serde(borrow)] Cow<'a, str>,
    #[serde(borrow)] Json<'a>,
);

#[derive(Deserialize)]
struct Object<'a> {
    #[serde(borrow)]
    join_ref: Option<Json<'a>>,
    #[serde(rename = "ref")]
    reference: Option<Json<'a>>,
    #[serde(borrow)]
    topic: Cow<'a, str>,
    #[serde(borrow)]
    event: Cow<'a, str>,
    payload: Json<'a>,
}

impl Format {
    /// The format for a `vsn`; `None` for an unsupported version.
    pub(crate) fn of(version: Option<&str>) -> Option<Format> {
        let Some(version) = version else { return Some(Format::Objects) };
        let mut numbers = version.split('.').map(|part| part.parse::<u32>().ok());
        let major = numbers.next().flatten()?;
        if !numbers.all(|number| number.is_some()) {
            return None;
        }
        match major {
            1 => Some(Format::Objects),
            2 => Some(Format::Arrays),
            _ => None,
        }
    }

    /// Parses a client's message; `None` if it is invalid.
    pub(crate) fn read(self, text: &str) -> Option<Message<'_>> {
        let message = match self {
            Format::Arrays => {
                let Array(join_ref, reference, topic, event, payload) =
                    serde_json::from_str(text).ok()?;
                let (join_ref, reference) = (join_ref.text(), reference.text());
                Message { join_ref, reference, topic, event, payload: payload.text() }
            }
            Format::Objects => {
                let object: Object<'_> = serde_json::from_str(text).ok()?;
                Message {
                    join_ref: object.join_ref.map_or("null", Json::text),
                    reference: object.reference.map_or("null", Json::text),
                    topic: object.topic,
                    event: object.event,
                    payload: object.payload.text(),
                }
            }
        };
        // Ids are repeated in each reply, so long or nested ones are refused.
        let is_name = |json: &str| match string(json) {
            Ok(Some(text)) => text.len() <= NAME_BYTES_MAX,
            Ok(None) => json.len() <= NAME_BYTES_MAX && !json.starts_with(['[', '{']),
            Err(_) => false,
        };
        (is_name(message.join_ref) && is_name(message.reference)).then_some(message)
    }

    /// The text around the payload of a message to the client.
    pub(crate) fn envelope(
        self,
        join_ref: &str,
        reference: &str,
        topic: &str,
        event: &str,
    ) -> Envelope {
        let topic = quoted(topic);
        match self {
            Format::Arrays => Envelope {
                before: format!("[{join_ref},{reference},{topic},\"{event}\","),
                after: "]",
            },
            Format::Objects => Envelope {
                before: format!(
                    "{{\"topic\":{topic},\"event\":\"{event}\",\"ref\":{reference},\"payload\":"
                ),
                after: "}",
            },
        }
    }

    /// A complete message to the client.
    pub(crate) fn write(
        self,
        (join_ref, reference): (&str, &str),
        topic: &str,
        event: &str,
        payload: &str,
    ) -> String {
        let Envelope { mut before, after } = self.envelope(join_ref, reference, topic, event);
        before.push_str(payload);
        before.push_str(after);
        before
    }
}

/// The members of a join's payload. A payload that is not an object has none.
pub(crate) fn join_members(payload: &str) -> JsonObject<'_> {
    Json::parse(payload).ok().and_then(Json::as_object).unwrap_or_default()
}

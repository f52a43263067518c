//! The redacted form of an event. Nodes and archives compare and store it, so it is part of the
//! format.
//!
//! Some events give a session its structure: those about runs, deleted items and earlier
//! redactions. They keep their type, and the numbers that readers need. No text of a client stays.

use memchr::memmem;

use super::{EVENTS_REDACTED, REDACTED};
use crate::ids::Seq;
use crate::json::{Json, JsonObject};
use crate::run::{RUN_ENDED, RUN_TYPES, RunStatus};

const PLAIN: &str = r#""type":"redacted","payload":{}"#;
/// How the metadata of the other forms ends.
const MARK: &str = r#""starcite_redacted":true}"#;
const BEFORE_TIME: &str = r#","inserted_at":"#;
/// No redacted form is longer.
const BYTES_MAX: usize = 320;

/// The redacted form of the event with this seq. The form of a form is the same form.
pub fn redact(seq: Seq, json: &[u8]) -> Vec<u8> {
    let event = Json::parse(json).ok().and_then(Json::as_exact_object).unwrap_or_default();
    let kept = structure(&event);
    let mut form = format!("{{\"seq\":{seq},{}", kept.as_deref().unwrap_or(PLAIN));
    if let Some(time) = event.get("inserted_at") {
        form.extend([BEFORE_TIME, time.text()]);
    }
    form.push('}');
    form.into_bytes()
}

/// Whether an event has a redacted form. A client's event has `refs` after its metadata, and so
/// never has one.
pub fn is_redacted(json: &[u8]) -> bool {
    let end = (json.len() <= BYTES_MAX).then(|| memmem::rfind(json, BEFORE_TIME.as_bytes()));
    let Some(front) = end.flatten().map(|end| &json[..end]) else { return false };
    [PLAIN, MARK].iter().any(|ending| front.ends_with(ending.as_bytes()))
}

/// The members that an event keeps beside seq and time, if it gives its session structure.
fn structure(event: &JsonObject<'_>) -> Option<String> {
    let kind = event.get("type")?.as_str()?;
    if kind == REDACTED {
        return None;
    }
    let payload = || members(event, "payload");
    let (payload, metadata) = match &*kind {
        "item.deleted" => (format!("\"seq\":{}", number(&payload()?, "seq")?), String::new()),
        EVENTS_REDACTED => {
            let payload = payload()?;
            let (from, to) = (number(&payload, "from")?, number(&payload, "to")?);
            (format!("\"from\":{from},\"to\":{to}"), String::new())
        }
        kind if RUN_TYPES.contains(&kind) => {
            let metadata = members(event, "metadata");
            let metadata = metadata.filter(|it| !it.contains_key("starcite_client"))?;
            let run = number(&metadata, "starcite_run")?;
            let end = payload().filter(|_| kind == RUN_ENDED).map(|it| end_of_run(&it));
            (
                format!("\"run\":{run}{}", end.unwrap_or_default()),
                format!("\"starcite_run\":{run},"),
            )
        }
        _ => return None,
    };
    Some(format!("\"type\":\"{kind}\",\"payload\":{{{payload}}},\"metadata\":{{{metadata}{MARK}"))
}

fn end_of_run(payload: &JsonObject<'_>) -> String {
    let given = payload.get("status").map(|status| status.text().trim_matches('"'));
    let status = RunStatus::ALL.iter().map(|it| it.name()).find(|name| Some(*name) == given);
    let status = status.map(|status| format!(",\"status\":\"{status}\""));
    let first = number(payload, "first_seq").map(|first| format!(",\"first_seq\":{first}"));
    status.into_iter().chain(first).collect()
}

fn members<'a>(object: &JsonObject<'a>, name: &str) -> Option<JsonObject<'a>> {
    object.get(name)?.as_exact_object()
}

fn number(object: &JsonObject<'_>, name: &str) -> Option<u64> {
    object.get(name)?.as_u64()
}

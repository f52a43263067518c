//! Items of a conversation. An item is stored as the client sent it. What OpenAI's API adds to an
//! item is added when it is read, since clients hand their items to a model, whose API refuses
//! others.
//!
//! An id that the server makes says where the item is: `msg_`, the 16 digits of its request, and
//! its seq.

use std::borrow::Cow;

use http::Problem;
use model::api::Event;
use model::error::Code;
use model::ids::Seq;
use serde_json::{Value, json};
use sessions::json::{Fields, JsonFields, integer, is_object, string};
use sessions::system;

/// The type of an item's event.
pub(super) const ITEM: &str = "item";
/// The type of an event that hides an item.
pub(super) const ITEM_DELETED: &str = "item.deleted";
/// Room for what is added to an item.
const ADDED_BYTES: usize = 256;
/// Digits of the number that the items of one request share.
const REQUEST_DIGITS: usize = 16;

/// An item as clients read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) seq: Seq,
    pub(super) id: String,
    /// An id that says where it is. Lists name it as their end, so that the next page is found at
    /// once.
    pub(super) place: String,
    pub(super) json: String,
}

/// What the events of one request refer to.
///
/// # Errors
/// `InternalError` if the system gives no random bytes.
pub(super) fn new_refs() -> Result<String, Problem> {
    let random: [u8; REQUEST_DIGITS / 2] = system::random()?;
    Ok(format!("{{\"request_id\":\"{:016x}\"}}", u64::from_le_bytes(random)))
}

/// The payload of an event that hides an item.
pub(super) fn deletion(item: &Item) -> String {
    json!({"id": item.id, "seq": item.seq.0}).to_string()
}

/// What an event means for the items of its conversation.
pub(super) enum Meaning<'a> {
    Item {
        own_id: Option<Cow<'a, str>>,
    },
    /// It hides the item with this seq and this id.
    Deletion(Seq, Option<Cow<'a, str>>),
    Other,
}

impl Meaning<'_> {
    pub(super) fn of(event: &Event) -> Meaning<'_> {
        let fields = JsonFields::read(&event.json).unwrap_or_default();
        let kind = fields.kind.and_then(|kind| string(kind).ok()?);
        let Some(payload) = fields.payload.filter(|payload| is_object(payload)) else {
            return Meaning::Other;
        };
        let id = || JsonFields::read(payload).and_then(|payload| string(payload.id?).ok()?);
        match kind.as_deref() {
            Some(ITEM) => Meaning::Item { own_id: id().filter(|id| !id.is_empty()) },
            Some(ITEM_DELETED) => {
                let seq = JsonFields::read(payload).and_then(|it| integer(it.seq?).ok()?);
                let seq = seq.and_then(|seq| u64::try_from(seq).ok());
                seq.map_or(Meaning::Other, |seq| Meaning::Deletion(Seq(seq), id()))
            }
            _ => Meaning::Other,
        }
    }
}

/// The seq in an id that the server made.
pub(super) fn seq_in(id: &str) -> Option<Seq> {
    let (request, seq) = without_prefix(id)?.split_at_checked(REQUEST_DIGITS)?;
    let is_place = is_number_of_request(request) && seq.bytes().all(|it| it.is_ascii_digit());
    seq.parse().ok().filter(|_| is_place).map(Seq)
}

fn without_prefix(id: &str) -> Option<&str> {
    id.rsplit_once('_').map(|(_, rest)| rest)
}

fn is_number_of_request(text: &str) -> bool {
    text.len() == REQUEST_DIGITS && text.bytes().all(|it| it.is_ascii_hexdigit())
}

impl Item {
    /// Reads an event; `None` if it is no item.
    ///
    /// # Errors
    /// `InternalError` if the event cannot be read.
    pub(super) fn of(event: &Event) -> Result<Option<Item>, Problem> {
        let broken = || {
            tracing::error!(seq = event.seq.0, "an event cannot be read");
            Problem::from(Code::InternalError)
        };
        let fields = JsonFields::read(&event.json).ok_or_else(broken)?;
        let is_item = fields.kind.and_then(|kind| string(kind).ok()?).is_some_and(|it| it == ITEM);
        let (true, Some(payload)) = (is_item, fields.payload) else { return Ok(None) };
        Item::read(event.seq, payload, fields.refs.unwrap_or("{}")).map(Some)
    }

    pub(super) fn is(&self, id: &str) -> bool {
        // Lists name an item by its place even if it has an id of its own. The prefix does not
        // count, since it changes once this server knows the item's type.
        self.id == id || seq_in(id).is_some() && without_prefix(&self.place) == without_prefix(id)
    }

    /// Reads an item from the payload and the refs of its event.
    pub(super) fn read(seq: Seq, payload: &str, refs: &str) -> Result<Item, Problem> {
        let fields = Fields::of(payload)?.ok_or(Code::InvalidJson)?;
        let text = |name: &str| Some(fields.text(name).ok()??.into_owned());
        let role = text("role");
        let kind = text("type").or_else(|| role.as_ref().map(|_| "message".to_owned()));
        let kind = kind.unwrap_or_default();
        let refs = JsonFields::read(refs).unwrap_or_default();
        let request = refs.request_id.and_then(|id| string(id).ok()?);
        let request = request.filter(|id| is_number_of_request(id));
        // Events that were not appended here have no such number.
        let request = request.as_deref().unwrap_or("0000000000000000");
        let place = format!("{}_{request}{}", prefix(&kind), seq.0);
        let own_id = text("id").filter(|id| !id.is_empty());

        let mut added: Vec<(&str, String)> = Vec::new();
        if own_id.is_none() {
            added.push(("id", Value::from(place.as_str()).to_string()));
        }
        if kind == "message" {
            if fields.get("type").is_none() {
                added.push(("type", "\"message\"".to_owned()));
            }
            if fields.get("status").is_none() {
                added.push(("status", "\"completed\"".to_owned()));
            }
            // The text is not decoded: it may hold half a surrogate pair.
            if let Some(text) = fields.get("content").filter(|json| json.starts_with('"')) {
                let parts = match role.as_deref() {
                    Some("assistant") => {
                        format!(r#"[{{"annotations":[],"text":{text},"type":"output_text"}}]"#)
                    }
                    _ => format!(r#"[{{"text":{text},"type":"input_text"}}]"#),
                };
                added.push(("content", parts));
            }
        }
        let kept = fields.each().filter(|(name, _)| added.iter().all(|(added, _)| added != name));

        let added = added.iter().map(|(name, text)| (*name, text.as_str()));
        let mut json = String::with_capacity(payload.len() + ADDED_BYTES);
        for (name, text) in kept.chain(added) {
            json.push(if json.is_empty() { '{' } else { ',' });
            json.push_str(&Value::from(name).to_string());
            json.push(':');
            json.push_str(text);
        }
        json.push('}');
        Ok(Item { seq, id: own_id.unwrap_or_else(|| place.clone()), place, json })
    }
}

/// What the ids of a type of items begin with. OpenAI refuses a request with any other.
fn prefix(kind: &str) -> &'static str {
    match kind {
        "additional_tools" => "at",
        "agent_message" => "amsg",
        "apply_patch_call" => "apc",
        "apply_patch_call_output" => "apco",
        "clock_call" => "cc",
        "clock_call_output" => "cco",
        "code_interpreter_call" => "ci",
        "compaction" => "cmp",
        "compaction_trigger" | "message" => "msg",
        "computer_call" => "cu",
        "computer_call_output" => "cuo",
        "configuration_update" => "cnfu",
        "current_time_reminder" => "ctr",
        "custom_tool_call" => "ctc",
        "custom_tool_call_output" => "ctco",
        "file_search_call" => "fs",
        "function_call" | "function_call_output" => "fc",
        "image_generation_call" => "ig",
        "local_shell_call" => "lsh",
        "local_shell_call_output" => "lsho",
        "mcp_approval_request" => "mcpr",
        "mcp_approval_response" => "mcpa",
        "mcp_call" => "mcp",
        "mcp_list_tools" => "mcpl",
        "multi_agent_call" => "mac",
        "multi_agent_call_output" => "maco",
        "program" => "cm",
        "program_output" => "cmo",
        "reasoning" => "rs",
        "reasoning_deadline" => "rd",
        "shell_call" => "sh",
        "shell_call_output" => "sho",
        "tool_search_call" => "tsc",
        "tool_search_output" => "tso",
        "video_metadata_call" => "vmc",
        "video_metadata_call_output" => "vmco",
        "video_read_call" => "vrc",
        "video_read_call_output" => "vrco",
        "web_search_call" => "ws",
        _ => "item",
    }
}

#[cfg(test)]
mod tests;

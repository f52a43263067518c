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
use model::json::quoted;
use serde_json::json;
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
    /// The id that the client has given it.
    own_id: Option<String>,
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

/// The number of the request that has appended an event with these refs. Events that were not
/// appended here get zeros.
pub(super) fn request_in(refs: &str) -> Cow<'_, str> {
    let request = JsonFields::read(refs).and_then(|refs| string(refs.request_id?).ok()?);
    request.filter(|id| is_number_of_request(id)).unwrap_or(Cow::Borrowed("0000000000000000"))
}

/// The payload of an event that hides an item.
pub(super) fn deletion(item: &Item) -> String {
    json!({"id": item.id(), "seq": item.seq.0}).to_string()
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
        Item::read(event.seq, payload, &request_in(fields.refs.unwrap_or("{}"))).map(Some)
    }

    pub(super) fn id(&self) -> &str {
        self.own_id.as_deref().unwrap_or(&self.place)
    }

    pub(super) fn is(&self, id: &str) -> bool {
        // Lists name an item by its place even if it has an id of its own. The prefix does not
        // count, since it changes once this server knows the item's type.
        self.id() == id || seq_in(id).is_some() && without_prefix(&self.place) == without_prefix(id)
    }

    /// Reads an item from the payload of its event, and the number of its request.
    pub(super) fn read(seq: Seq, payload: &str, request: &str) -> Result<Item, Problem> {
        let fields = Fields::of(payload)?.ok_or(Code::InvalidJson)?;
        let text = |name: &str| fields.text(name).ok()?;
        let (role, kind) = (text("role"), text("type"));
        let kind = kind.as_deref().unwrap_or(if role.is_some() { "message" } else { "" });
        let place = [prefix(kind), "_", request, itoa::Buffer::new().format(seq.0)].concat();
        let own_id = text("id").filter(|id| !id.is_empty()).map(Cow::into_owned);

        let is_message = kind == "message";
        let if_missing = |name: &'static str, value: &'static str| {
            (is_message && fields.get(name).is_none()).then_some((name, [value, "", ""]))
        };
        // The text is not decoded: it may hold half a surrogate pair.
        let content = fields.get("content").filter(|json| is_message && json.starts_with('"'));
        let parts = content.map(|text| match role.as_deref() {
            Some("assistant") => {
                [r#"[{"annotations":[],"text":"#, text, r#","type":"output_text"}]"#]
            }
            _ => [r#"[{"text":"#, text, r#","type":"input_text"}]"#],
        });
        // Each value is in three parts, so that it is copied only once.
        let added = [
            own_id.is_none().then_some(("id", ["\"", place.as_str(), "\""])),
            if_missing("type", "\"message\""),
            if_missing("status", "\"completed\""),
            parts.map(|parts| ("content", parts)),
        ];

        let mut json = String::with_capacity(payload.len() + ADDED_BYTES);
        for (name, value) in fields.each() {
            if !added.iter().flatten().any(|(added, _)| *added == name) {
                push_field(&mut json, name, &[value]);
            }
        }
        for (name, value) in added.iter().flatten() {
            push_field(&mut json, name, value);
        }
        json.push('}');
        Ok(Item { seq, own_id, place, json })
    }
}

/// Adds a field to an object that is not closed yet. An empty text begins the object.
fn push_field(object: &mut String, name: &str, value: &[&str]) {
    object.push(if object.is_empty() { '{' } else { ',' });
    if name.bytes().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
        object.push_str(&quoted(name));
    } else {
        object.push('"');
        object.push_str(name);
        object.push('"');
    }
    object.push(':');
    for part in value {
        object.push_str(part);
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

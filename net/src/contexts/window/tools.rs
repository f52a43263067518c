//! Matches tool calls with their results. Every provider refuses a result without its call. If a
//! window begins between the two, the result is left out.
//!
//! AI SDKs and providers name both in many ways, so names are matched by their words: `tool_call`,
//! `tool-call`, `tool_use`, `function_call`, `functionCall`, `computer_call`, `tool_calls` are
//! calls; `tool_result`, `function_call_output`, `web_search_tool_result`, `functionResponse`,
//! `tool-approval-response` are results. A result refers to its call as `tool_call_id`,
//! `toolCallId`, `tool_use_id`, `call_id` or similar.

use std::collections::{HashMap, HashSet};

use sessions::json::{Fields, string};

use crate::contexts::fields::elements;

/// Every name that relates to tools contains one of these.
const HINTS: [&str; 10] =
    ["tool", "Tool", "TOOL", "unction", "UNCTION", "call", "Call", "CALL", "pproval", "PPROVAL"];

/// How much of a message may be shown.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Shown {
    All,
    /// The message as JSON, without some of its parts.
    Some(String),
    Nothing,
}

/// The tool calls that a window has shown so far.
#[derive(Debug, Default)]
pub(super) struct Calls {
    ids: HashSet<String>,
    /// Whether there was a call, with or without an id.
    is_any: bool,
    /// Whether any message was shown.
    has_begun: bool,
}

/// The tool calls and results in a part, or in a message's metadata.
#[derive(Debug, Default)]
struct Mention {
    is_call: bool,
    is_result: bool,
    /// The ids of calls.
    ids: HashSet<String>,
}

impl Calls {
    /// Checks the window's next message, a JSON object.
    pub(super) fn next(&mut self, message: &str) -> Shown {
        // Most messages mention no tools, and parsing them costs more than this search.
        if !HINTS.iter().any(|hint| message.contains(hint)) {
            self.has_begun = true;
            return Shown::All;
        }
        let Ok(Some(fields)) = Fields::of(message) else { return Shown::All };
        let parts = fields.get("parts").and_then(elements).unwrap_or_default();
        let beside = fields.get("metadata").map(Mention::of).unwrap_or_default();
        let role = fields.text("role").ok().flatten().unwrap_or_default();
        let is_by_tool = matches!(&*role, "tool" | "function");
        // If ids are missing as well, only the preceding message in the log could show whether this
        // was a call.
        let is_cut_off = !self.has_begun && fields.get("seq").is_some_and(|seq| seq != "1");

        // A tool's parts without ids have those of its metadata. There may be many of both, so
        // these ids are neither copied nor looked up for each part.
        let mut shared = if is_by_tool { beside.ids.clone() } else { HashSet::new() };
        let has_shared = !shared.is_empty();
        let mut knows_shared = self.knows(&shared);
        let is_shown = |part: &&str| {
            let mut mention = Mention::of(part);
            let uses_shared = has_shared && mention.ids.is_empty();
            if uses_shared && !mention.is_call {
                return knows_shared;
            }
            if mention.is_result {
                return self.knows(&mention.ids);
            }
            if is_by_tool && !mention.is_call {
                return self.knows(&mention.ids) || mention.ids.is_empty() && !is_cut_off;
            }

            knows_shared |= uses_shared || mention.ids.iter().any(|id| shared.contains(id));
            if uses_shared {
                mention.ids = std::mem::take(&mut shared);
            }
            self.note(mention);
            true
        };
        let shown: Vec<&str> = parts.iter().copied().filter(is_shown).collect();
        self.note(beside);
        if shown.is_empty() && !parts.is_empty() {
            return Shown::Nothing;
        }
        self.has_begun = true;
        if shown.len() == parts.len() {
            return Shown::All;
        }
        Shown::Some(fields.with("parts", &format!("[{}]", shown.join(","))))
    }

    fn note(&mut self, Mention { is_call, ids, .. }: Mention) {
        if is_call {
            self.is_any = true;
            self.ids.extend(ids);
        }
    }

    /// Whether a result's call was shown. A result without an id matches any call.
    fn knows(&self, ids: &HashSet<String>) -> bool {
        if ids.is_empty() { self.is_any } else { ids.iter().any(|id| self.ids.contains(id)) }
    }
}

impl Mention {
    /// Parses a part, or a message's metadata.
    fn of(json: &str) -> Mention {
        let Ok(Some(fields)) = Fields::of(json) else { return Mention::default() };
        let mut mention = Mention::default();
        let kind = fields.text("type").ok().flatten().map(|kind| words(&kind)).unwrap_or_default();
        if is_of_tools(&kind) {
            // A part with a `state` is a call to which its result is added later.
            mention.is_result = is_answer(&kind) && !fields.has("state");
            mention.is_call = !mention.is_result;
        }
        mention.add_ids(&fields);
        for (name, value) in fields.each() {
            let name = words(name);
            let inner = match value.as_bytes().first() {
                Some(b'{') => vec![value],
                Some(b'[') => elements(value).unwrap_or_default(),
                _ => continue,
            };
            if !is_of_tools(&name) || mention.is_result {
                continue;
            }
            let names_result = is_answer(&name);
            for fields in inner.into_iter().filter_map(|inner| Fields::of(inner).ok().flatten()) {
                mention.is_result = names_result && !mention.is_call;
                mention.is_call = !mention.is_result;
                mention.add_ids(&fields);
            }
        }
        mention
    }

    /// Adds the ids of calls in an object. If the object is a call, its own `id` is one.
    fn add_ids(&mut self, fields: &Fields<'_>) {
        let names_id = |name: &str| {
            let words = words(name);
            let names_call =
                words.iter().any(|word| matches!(&**word, "call" | "use" | "approval"));
            let is_id = words.last().is_some_and(|word| word == "id");
            is_id && (names_call || words.len() == 1 && self.is_call)
        };

        // If a name occurs twice, the last field counts.
        let named: HashMap<&str, &str> = fields.each().filter(|(name, _)| names_id(name)).collect();
        let ids = named.into_values().filter_map(|value| string(value).ok().flatten());
        self.ids.extend(ids.map(String::from));
    }
}

fn is_of_tools(words: &[String]) -> bool {
    let tools = ["tool", "tools", "function", "call", "calls", "approval"];
    words.iter().any(|word| tools.contains(&&**word))
}

fn is_answer(words: &[String]) -> bool {
    let answers = ["result", "results", "output", "outputs", "response", "responses", "return"];
    words.iter().any(|word| answers.contains(&&**word))
}

/// The words of a name, in any case convention: `toolCallId`, `tool_call_id`, `tool-call-id`,
/// `TOOL_CALL_ID`.
fn words(name: &str) -> Vec<String> {
    let (mut words, mut was_small) = (vec![String::new()], false);
    for character in name.chars() {
        let is_joint = !character.is_alphanumeric();
        if is_joint || was_small && character.is_uppercase() {
            words.push(String::new());
        }
        if !is_joint {
            words.last_mut().expect("there is one").extend(character.to_lowercase());
        }
        was_small = character.is_lowercase();
    }
    words
}

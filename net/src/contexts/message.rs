//! Validates the messages that clients of the older APIs send, and converts them for the log or the
//! window.

use std::borrow::Cow;

use http::Problem;
use model::context::{Kind, PartTypeSet, PartTypes};
use model::error::{Code, Refusal};
use model::json::lossy_text;
use model::limits::PART_TYPES_MAX;
use sessions::json::{Fields, is_object, string};

use crate::contexts::fields::{compact_part, elements, whole};
use crate::contexts::token_count::{Counter, Part};

/// The largest token count that a client may give: what a column of the archive can hold.
const TOKENS_MAX: u64 = i32::MAX as u64;

/// A valid message, as the client wrote it.
#[derive(Debug)]
pub(super) struct Message<'a> {
    pub(super) role: &'a str,
    pub(super) parts: &'a str,
    pub(super) metadata: &'a str,
    pub(super) part_types: PartTypes,
    pub(super) tokens: u32,
    /// Whether the client gave the token count.
    pub(super) is_counted: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    kind: Kind,
    /// Its index among the messages that replace a window, if it is one of them.
    replacement: Option<usize>,
}

impl Rules {
    /// For appended messages.
    pub(super) fn of_appends(kind: Kind) -> Rules {
        Rules { kind, replacement: None }
    }

    /// For messages that replace a window.
    pub(super) fn of_replacement(place: usize) -> Rules {
        Rules { kind: Kind::Context, replacement: Some(place) }
    }

    /// An error that names the position of the message.
    pub(super) fn refuse(self, why: &str) -> Problem {
        match self.replacement {
            None => refuse(Code::InvalidMessage, why.to_owned()),
            Some(place) => {
                let why = format!("replacement[{place}]: {why}");
                refuse(Code::InvalidReplacementMessage, why)
            }
        }
    }

    /// Conversations require a role, and a type for each part.
    fn is_strict(self) -> bool {
        self.kind == Kind::Conversation
    }
}

/// An error that says what would be valid.
pub(super) fn refuse(code: Code, why: impl Into<Cow<'static, str>>) -> Problem {
    Problem::Refused(Box::new(Refusal { message: why.into(), ..code.into() }))
}

/// Validates a message, and counts its tokens unless the client gave the count.
///
/// # Errors
/// The error of the rule that the message breaks, `InvalidMetadata`, or `InvalidJson`.
pub(super) async fn read<'a>(
    json: &'a str,
    rules: Rules,
    counter: Counter,
) -> Result<Message<'a>, Problem> {
    let fields = Fields::of(json)?.ok_or_else(|| rules.refuse("a message must be an object"))?;
    let role = fields.get("role").ok_or_else(|| rules.refuse("role is missing"))?;
    let role_name = string(role)?.ok_or_else(|| rules.refuse("role must be a string"))?;
    if rules.is_strict() && role_name.is_empty() {
        return Err(rules.refuse("role must not be empty"));
    }
    let parts = fields.get("parts").ok_or_else(|| rules.refuse("parts is missing"))?;
    let each = elements(parts).ok_or_else(|| rules.refuse("parts must be an array"))?;
    if rules.is_strict() && each.is_empty() {
        return Err(rules.refuse("parts must not be empty"));
    }
    let given = fields.get("token_count").and_then(whole).filter(|count| *count <= TOKENS_MAX);
    let mut types = PartTypeSet::default();
    let mut to_count = Vec::new();
    for (place, part) in each.into_iter().enumerate() {
        let refuse = |why: &str| rules.refuse(&format!("parts[{place}] {why}"));
        let inner = Fields::of(part)?.ok_or_else(|| refuse("must be an object"))?;
        let kind = inner.text("type")?;
        if rules.is_strict() && kind.is_none() {
            return Err(refuse("must have a type that is a string"));
        }
        if let Some(kind) = &kind {
            types.add(kind);
        }
        if !types.is_within_limit() {
            let why =
                format!("has one type more than the {PART_TYPES_MAX} beside `text` of a message");
            return Err(refuse(&why));
        }
        if given.is_none() {
            let (text, whole) = (inner.get("text").and_then(lossy_text), compact_part(part)?);
            to_count.push(Part { is_text: kind.as_deref() == Some("text"), text, whole });
        }
    }
    let tokens = match given {
        Some(count) => count,
        None => counter.count(&to_count).await.min(TOKENS_MAX),
    };
    Ok(Message {
        role,
        parts,
        metadata: metadata(&fields, rules)?,
        part_types: types.into(),
        tokens: u32::try_from(tokens).expect("no more than 31 bits"),
        is_counted: given.is_some(),
    })
}

/// An object; conversations do not accept `null` instead.
fn metadata<'a>(fields: &Fields<'a>, rules: Rules) -> Result<&'a str, Problem> {
    match fields.get("metadata") {
        Some(json) if is_object(json) => Ok(json),
        None if !rules.is_strict() || !fields.has("metadata") => Ok("{}"),
        Some(_) | None => {
            Err(refuse(Code::InvalidMetadata, "metadata of a message must be an object"))
        }
    }
}

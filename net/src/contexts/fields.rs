//! The fields that clients of the older APIs send, each as the client's original text. Fields are
//! looked up by name, since each operation allows different ones.

use std::borrow::Cow;

use http::Problem;
use http::body::unmarked;
use model::canonical::{canonicalize, write_form};
use model::error::Code;
use model::json::too_deep;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use sessions::Input;
use sessions::json::{all, digits, is_object, string};

/// The fields of a JSON object, in their order.
#[derive(Debug, Default)]
pub(super) struct Fields<'a>(Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Fields<'a> {
    /// Parses a request's body. An empty body, and one that is not an object, has no fields.
    ///
    /// # Errors
    /// `InvalidJson`, with the position, if it is not JSON in UTF-8 or nested too deeply.
    pub(super) fn of_input(input: &'a Input) -> Result<Fields<'a>, Problem> {
        Fields::of_body(unmarked(input.body())).map_err(|code| input.explain(code.into()))
    }

    fn of_body(body: &'a [u8]) -> Result<Fields<'a>, Code> {
        if body.is_empty() {
            return Ok(Fields::default());
        }
        let text = std::str::from_utf8(body).map_err(|_| Code::InvalidJson)?;
        if too_deep(body) {
            return Err(Code::InvalidJson);
        }
        if text.trim_ascii_start().starts_with('{') {
            return Ok(Fields(all(text)?));
        }
        let skipped: Result<IgnoredAny, _> = serde_json::from_str(text);
        skipped.map(|_| Fields::default()).map_err(|_| Code::InvalidJson)
    }

    /// Parses a field that is known to be valid JSON; `None` if it is not an object.
    ///
    /// # Errors
    /// `InvalidJson` if it is not valid.
    pub(super) fn of(text: &'a str) -> Result<Option<Fields<'a>>, Code> {
        if is_object(text) { all(text).map(Fields).map(Some) } else { Ok(None) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All fields, in their order.
    pub(super) fn each(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.0.iter().map(|(name, text)| (&**name, *text))
    }

    /// The object with another value for one field.
    pub(super) fn with(&self, name: &str, value: &str) -> String {
        let field = |(known, text): (&str, &str)| {
            format!("{}:{}", Value::from(known), if known == name { value } else { text })
        };
        format!("{{{}}}", self.each().map(field).collect::<Vec<String>>().join(","))
    }

    /// A field that is present and not `null`. If a name occurs twice, the last field counts.
    pub(super) fn get(&self, name: &str) -> Option<&'a str> {
        let found = self.0.iter().rev().find(|(known, _)| known == name);
        found.map(|(_, text)| *text).filter(|text| *text != "null")
    }

    /// Whether a field is present, `null` or not.
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| known == name)
    }

    /// A field that is a string; `None` if it is missing or of another type.
    ///
    /// # Errors
    /// `InvalidJson` if it contains an unpaired surrogate.
    pub(super) fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, Code> {
        self.get(name).map_or(Ok(None), string)
    }
}

/// The elements of an array that is known to be valid JSON; `None` if it is not an array.
pub(super) fn elements(text: &str) -> Option<Vec<&str>> {
    if !text.starts_with('[') {
        return None;
    }
    let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
    Some(elements.into_iter().map(RawValue::get).collect())
}

/// The non-negative integer in a JSON text; `None` if it is anything else.
pub(super) fn whole(text: &str) -> Option<u64> {
    digits(text).and_then(|number| u64::try_from(number).ok())
}

/// The shortest text of the same JSON value.
///
/// # Errors
/// `InvalidJson` if a string in it contains an unpaired surrogate.
pub(super) fn compact(text: &str) -> Result<String, Code> {
    let mut out = Vec::with_capacity(text.len());
    canonicalize(text, &mut out).ok_or(Code::InvalidJson)?;
    String::from_utf8(out).map_err(|_| Code::InvalidJson)
}

/// The same for a part of a message, which may contain unpaired surrogates.
///
/// # Errors
/// `InvalidJson` if it nests too deeply.
pub(super) fn compact_part(text: &str) -> Result<String, Code> {
    let mut out = Vec::with_capacity(text.len());
    write_form(text, &mut out).ok_or(Code::InvalidJson)?;
    String::from_utf8(out).map_err(|_| Code::InvalidJson)
}

//! Reads the fields that clients of the older APIs send.

use http::body::unmarked;
use model::canonical::{canonicalize, write_form};
use model::error::Code;
use model::json::{Json, too_deep};
use sessions::Input;
use sessions::json::{Fields, digits};

/// Parses a request's body. An empty body, and JSON that is not an object, has no fields.
///
/// # Errors
/// `InvalidJson` if it is not JSON in UTF-8 or nested too deeply.
pub(super) fn of_input(input: &Input) -> Result<Fields<'_>, Code> {
    let body = unmarked(input.body());
    let text =
        std::str::from_utf8(body).ok().filter(|_| !too_deep(body)).ok_or(Code::InvalidJson)?;
    match Fields::of(text.trim_ascii_start())? {
        Some(fields) => Ok(fields),
        None if text.is_empty() || Json::parse(text).is_ok() => Ok(Fields::default()),
        None => Err(Code::InvalidJson),
    }
}

/// The elements of an array that is known to be valid JSON; `None` if it is not an array.
pub(super) fn elements(text: &str) -> Option<Vec<&str>> {
    model::json::elements(text, usize::MAX)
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

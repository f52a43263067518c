//! Parses `multipart/form-data`: parts with a name become parameters, files are skipped.

use model::error::Code;
use model::limits::PARAMETERS_MAX;
use serde_json::Map;

use crate::params::{self, Params};
use crate::problem::Problem;

/// The longest boundary that the format allows.
const BOUNDARY_BYTES_MAX: usize = 70;

/// Finds the boundary among the parameters of a content type.
pub(crate) fn boundary(parameters: &str) -> Option<String> {
    let value = parameter(parameters, "boundary")?;
    (!value.is_empty() && value.len() <= BOUNDARY_BYTES_MAX).then_some(value)
}

/// Parses the parts.
///
/// # Errors
/// `InvalidParameters` if the boundaries are invalid or a value is not UTF-8; `PayloadTooLarge` if
/// there are too many parts.
pub(crate) fn decode(body: &[u8], boundary: &str) -> Result<Params, Problem> {
    let mut params = Map::new();
    let line = format!("\r\n--{boundary}");
    let first = &line.as_bytes()[2..];
    // The text before the first boundary is not a part.
    let mut rest = match body.strip_prefix(first) {
        Some(rest) => rest,
        None => {
            split(body, line.as_bytes()).ok_or_else(|| broken(1, "has no boundary before it"))?.1
        }
    };
    for part in 1..=PARAMETERS_MAX + 1 {
        if rest.starts_with(b"--") {
            return Ok(params);
        }
        let (padding, after) = split(rest, b"\r\n").ok_or_else(|| broken(part, "is cut off"))?;
        if !padding.iter().all(|byte| matches!(byte, b' ' | b'\t')) {
            return Err(broken(part, "begins on the line of its boundary"));
        }
        // A part without headers begins with the empty line that would end them.
        let (headers, after) = match after.strip_prefix(b"\r\n") {
            Some(after) => (&b""[..], after),
            None => {
                split(after, b"\r\n\r\n").ok_or_else(|| broken(part, "has headers without end"))?
            }
        };
        let (value, after) = split(after, line.as_bytes())
            .ok_or_else(|| broken(part, "has no boundary behind it"))?;
        let text = |bytes| std::str::from_utf8(bytes).map_err(|_| broken(part, "is not UTF-8"));
        if let Some(name) = name(text(headers)?) {
            let value = text(value)?;
            params::insert(&mut params, &name, value.to_owned())?;
        }
        rest = after;
    }
    Err(params::too_many())
}

/// The error for a part, with its number.
fn broken(part: usize, cause: &str) -> Problem {
    Problem::because(Code::InvalidParameters, format_args!("part {part} {cause}"))
}

/// The name of a part; `None` for a file.
fn name(headers: &str) -> Option<String> {
    let disposition = headers.split("\r\n").find_map(|header| {
        let (name, value) = header.split_once(':')?;
        name.trim().eq_ignore_ascii_case("content-disposition").then_some(value)
    });
    let (kind, parameters) = disposition?.split_once(';')?;
    let is_field = kind.trim().eq_ignore_ascii_case("form-data")
        && parameter(parameters, "filename").is_none();
    if is_field { parameter(parameters, "name") } else { None }
}

/// A parameter of a header, without its quotes.
fn parameter(parameters: &str, wanted: &str) -> Option<String> {
    let mut rest = parameters;
    loop {
        let (name, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let (value, next) = match after.strip_prefix('"') {
            Some(quoted) => unquote(quoted)?,
            None => {
                let (value, next) = after.split_once(';').unwrap_or((after, ""));
                (value.trim().to_owned(), next)
            }
        };
        if name.trim_matches([' ', '\t', ';']).eq_ignore_ascii_case(wanted) {
            return Some(value);
        }
        rest = next;
    }
}

/// The text up to the closing quote, and what follows it.
fn unquote(quoted: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = quoted.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '"' => return Some((value, &quoted[at + 1..])),
            '\\' => value.push(chars.next()?.1),
            other => value.push(other),
        }
    }
    None
}

/// The bytes before and after the first `mark`.
fn split<'a>(bytes: &'a [u8], mark: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = memchr::memmem::find(bytes, mark)?;
    Some((&bytes[..at], &bytes[at + mark.len()..]))
}

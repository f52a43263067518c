//! Finds out what is wrong with a body that is not a JSON object, and where. This runs only for
//! bodies that were refused, so valid ones have no extra cost.

use http::{Excerpt, Problem};
use model::error::Code;
use model::json::surrogates::{ESCAPE_BYTES, find_unpaired};
use model::json::too_deep;
use model::limits::JSON_DEPTH_MAX;
use serde::de::IgnoredAny;
use serde_json::error::Category;

/// The error for an invalid body.
pub fn explain(body: &[u8]) -> Problem {
    match cause(body) {
        Some(cause) => Problem::because(Code::InvalidJson, cause),
        None => Code::InvalidJson.into(),
    }
}

fn cause(body: &[u8]) -> Option<String> {
    if is_utf_16(body) {
        return Some("it is UTF-16; send UTF-8".to_owned());
    }
    let text = match std::str::from_utf8(body) {
        Ok(text) => text,
        Err(error) => {
            let at = error.valid_up_to();
            return Some(format!("byte {:#04x} at {} is not UTF-8", body[at], place(body, at)));
        }
    };
    if too_deep(body) {
        return Some(format!("it nests deeper than {JSON_DEPTH_MAX} levels"));
    }
    if let Err(error) = serde_json::from_str::<IgnoredAny>(text) {
        return Some(syntax(text, &error));
    }
    let kind = match text.trim_ascii_start().as_bytes().first() {
        Some(b'{') => {
            let at = find_unpaired(text)?;
            let (half, place) = (&text[at..at + ESCAPE_BYTES], place(body, at));
            return Some(format!("`{half}` at {place} is half of a surrogate pair"));
        }
        Some(b'[') => "an array",
        Some(b'"') => "a string",
        Some(b't' | b'f') => "a boolean",
        Some(b'n') => "null",
        Some(_) | None => "a number",
    };
    Some(format!("it is {kind}"))
}

/// Whether the body is UTF-16, judging by a byte order mark or by its first two bytes.
fn is_utf_16(body: &[u8]) -> bool {
    match body {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        [first, second, ..] => (*first == 0) != (*second == 0),
        _ => false,
    }
}

/// The parser's message, which ends in line and column, with the text at that position.
fn syntax(text: &str, error: &serde_json::Error) -> String {
    if error.classify() == Category::Eof {
        return format!("it is cut off: {error}");
    }
    let lines = text.split_inclusive('\n').take(error.line().saturating_sub(1));
    let at = lines.map(str::len).sum::<usize>() + error.column().saturating_sub(1);
    let (before, rest) = text.split_at_checked(at).unwrap_or((text, ""));
    if rest.starts_with(['}', ']']) && before.trim_ascii_end().ends_with(',') {
        return format!("trailing comma before {}", place(text.as_bytes(), at));
    }
    let is_word = |char: char| char.is_alphanumeric() || matches!(char, '_' | '\'');
    let word = &rest[..rest.find(|char| !is_word(char)).unwrap_or(rest.len())];
    if word.is_empty() { error.to_string() } else { format!("{error}, at `{}`", Excerpt(word)) }
}

/// Line and column of a byte, from 1, as the parser counts them.
fn place(body: &[u8], at: usize) -> String {
    let before = &body[..at];
    let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
    let start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    format!("line {line} column {}", at - start + 1)
}

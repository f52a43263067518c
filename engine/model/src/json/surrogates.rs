//! Unpaired surrogates, such as `"\ud83d"`. They are valid JSON (RFC 8259, 8.2), and writers
//! produce them when they cut a text within an emoji. A Rust string cannot hold one.
//!
//! All functions take text that is valid JSON, or a part of it that splits no escape.

use std::borrow::Cow;

use memchr::memchr;

/// Bytes of `\u` and four digits.
pub const ESCAPE_BYTES: usize = 6;

/// The position of the first escape of an unpaired surrogate.
pub fn find_unpaired(json: &str) -> Option<usize> {
    let mut from = 0;
    loop {
        let at = from + memchr(b'\\', json.as_bytes().get(from..)?)?;
        from = match unit(json, at) {
            Some(0xd800..=0xdbff) if is_low(json, at + ESCAPE_BYTES) => at + 2 * ESCAPE_BYTES,
            Some(0xd800..=0xdfff) => return Some(at),
            Some(_) | None => at + 2,
        };
    }
}

/// The same JSON with U+FFFD for each unpaired surrogate. Its length does not change.
pub fn replace_unpaired(json: &str) -> Cow<'_, str> {
    let (mut replaced, mut rest) = (String::new(), json);
    while let Some(at) = find_unpaired(rest) {
        replaced.extend([&rest[..at], "\\ufffd"]);
        rest = &rest[at + ESCAPE_BYTES..];
    }
    if replaced.is_empty() { Cow::Borrowed(json) } else { Cow::Owned(replaced + rest) }
}

/// Whether a text begins with the escape of a pair's second half.
pub fn begins_with_low(json: &str) -> bool {
    is_low(json, 0)
}

fn is_low(json: &str, at: usize) -> bool {
    matches!(unit(json, at), Some(0xdc00..=0xdfff))
}

/// The number after `\u`.
fn unit(json: &str, at: usize) -> Option<u16> {
    u16::from_str_radix(json.get(at..at + ESCAPE_BYTES)?.strip_prefix("\\u")?, 16).ok()
}

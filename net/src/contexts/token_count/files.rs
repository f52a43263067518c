//! Finds files within a part of a message: images, audio and documents, as data URLs or as Base64.
//! A model does not read them as text, so their text does not count.

use std::borrow::Cow;

use model::json::string_end;

/// The shortest Base64 text that is treated as a file. Shorter ones count less as text than as a
/// file.
const BASE64_MIN: usize = 512;

/// Removes the files from a part's JSON. Returns the rest, and the number of files.
pub(super) fn take_out(part: &str) -> (Cow<'_, str>, u64) {
    if part.len() < BASE64_MIN && !part.contains("\"data:") {
        return (part.into(), 0);
    }
    let (mut without, mut files, mut rest) = (String::new(), 0, part);
    while let Some(quote) = rest.find('"') {
        let (before, after) = rest.split_at(quote + 1);
        let (text, after) = after.split_at(string_end(after.as_bytes(), 0) - 1);
        without.push_str(before);
        if is_data_url(text) || is_base64(text) {
            files += 1;
        } else {
            without.push_str(text);
        }
        // The closing quote.
        let (quote, after) = after.split_at(1);
        without.push_str(quote);
        rest = after;
    }
    without.push_str(rest);
    (without.into(), files)
}

/// `data:[TYPE][;PARAMETER...],CONTENT` with a type or as Base64: other texts may begin with
/// `data:`, too.
fn is_data_url(text: &str) -> bool {
    let head =
        text.strip_prefix("data:").and_then(|rest| rest.split_once(',')).map(|(head, _)| head);
    head.is_some_and(|head| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/;=+.-_%".contains(&byte);
        (head.contains('/') || head.ends_with(";base64")) && head.bytes().all(is_plain)
    })
}

/// Whether a long text can only be Base64, in either alphabet and possibly with line breaks.
/// Hexadecimal numbers and gene sequences are recognized by their letters, which are all upper case
/// or all lower case.
fn is_base64(text: &str) -> bool {
    if text.len() < BASE64_MIN {
        return false;
    }
    let (mut has_small, mut has_large, mut is_zeros) = (false, false, true);
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'a'..=b'z' => has_small = true,
            b'A'..=b'Z' => has_large = true,
            b'0'..=b'9' | b'+' | b'/' | b'-' | b'_' | b'=' => {}
            // A line break.
            b'\\' if matches!(bytes.next(), Some(b'n' | b'r')) => continue,
            _ => return false,
        }
        is_zeros &= matches!(byte, b'A' | b'=');
    }
    has_large && (has_small || is_zeros)
}

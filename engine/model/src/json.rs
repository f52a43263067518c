//! Functions on JSON texts that must not be altered: their parts and their depth, and merges and
//! filters of metadata.

mod raw;
pub mod scan;
pub mod sliced_merge;
pub mod surrogates;
mod view;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use memchr::memchr2;

use crate::json::scan::{ANY_DEPTH, Members, Scanner, scan};
use crate::limits::JSON_DEPTH_MAX;

pub use raw::JsonBuf;
pub use view::{Json, JsonObject};

/// Whether a JSON text nests deeper than [`JSON_DEPTH_MAX`]. Checks only brackets outside strings;
/// the text need not be valid.
pub fn too_deep(text: &[u8]) -> bool {
    is_deeper(text, JSON_DEPTH_MAX)
}

#[inline]
fn is_deeper(text: &[u8], depth_max: usize) -> bool {
    // Counting all brackets is many times as fast, and few texts have that many at all.
    let brackets: usize = text.chunks(255).map(|some| usize::from(openings(some))).sum();
    if brackets <= depth_max {
        return false;
    }
    // A table saves a branch for each bracket.
    const STEPS: [i32; 256] = steps();
    let (mut depth, mut deepest, mut at) = (0, 0, 0);
    while let Some(byte) = text.get(at) {
        at += 1;
        if *byte == b'"' {
            at = string_end(text, at);
            continue;
        }
        depth = (depth + STEPS[usize::from(*byte)]).max(0);
        deepest = deepest.max(depth);
    }
    i32::try_from(depth_max).is_ok_and(|most| deepest > most)
}

/// The number of opening brackets in at most 255 bytes. The sum fits one byte, so the compiler can
/// add many at once.
fn openings(bytes: &[u8]) -> u8 {
    bytes.iter().map(|byte| u8::from(matches!(byte, b'[' | b'{'))).fold(0, u8::wrapping_add)
}

/// The change in depth for each byte outside a string.
const fn steps() -> [i32; 256] {
    let mut steps = [0; 256];
    steps[b'[' as usize] = 1;
    steps[b'{' as usize] = 1;
    steps[b']' as usize] = -1;
    steps[b'}' as usize] = -1;
    steps
}

/// The position after a string whose first character is at `at`.
pub fn string_end(text: &[u8], mut at: usize) -> usize {
    while let Some(found) = quote_or_escape(text, at) {
        if text[found] == b'"' {
            return found + 1;
        }
        // An escaped character does not end the string.
        at = found + 2;
    }
    text.len()
}

/// The position of the first quote or backslash from `at` on. Most of a text is in strings, so they
/// are searched many bytes at once.
#[inline(always)]
fn quote_or_escape(text: &[u8], mut at: usize) -> Option<usize> {
    // A name or a token ends before such a search has paid for its start.
    for _ in 0..2 {
        let Some(word) = text.get(at..)?.first_chunk() else { break };
        let word = u64::from_le_bytes(*word);
        let found = first_match(word, b'"') | first_match(word, b'\\');
        at += found.trailing_zeros() as usize / 8;
        if found != 0 {
            return Some(at);
        }
    }
    match text.get(at..)? {
        rest if rest.len() < 8 => rest.iter().position(|byte| matches!(byte, b'"' | b'\\')),
        rest => memchr2(b'"', b'\\', rest),
    }
    .map(|found| at + found)
}

/// A number whose lowest set bit lies in the word's lowest byte of this value; 0 if there is none.
#[inline]
fn first_match(word: u64, byte: u8) -> u64 {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let differences = word ^ u64::from_le_bytes([byte; 8]);
    differences.wrapping_sub(ONES) & !differences & (ONES << 7)
}

/// The elements of a list. `None` for any other text, and if there are more than `most`: a body
/// has room for millions.
pub fn elements(text: &str, most: usize) -> Option<Vec<&str>> {
    let mut elements = Vec::new();
    scan(text, ANY_DEPTH, |scanner| {
        scanner.list(|scanner| {
            elements.push(scanner.passed(Scanner::value)?);
            (elements.len() <= most).then_some(())
        })
    })?;
    Some(elements)
}

/// The members of an object in their order, with names as JSON strings. `None` for any other text.
pub fn raw_members(text: &str) -> Option<Vec<(&str, &str)>> {
    let mut members = Vec::new();
    scan(text, ANY_DEPTH, |scanner| {
        scanner.object(|name, value| {
            members.push((name, value));
            Some(())
        })
    })?;
    Some(members)
}

fn members(metadata: &str) -> Members<'_> {
    Members::of(metadata).expect("metadata is stored only when it is a JSON object")
}

/// The text of a JSON string; `None` for any other value, and for a string that is not valid text.
fn text_of(json: &str) -> Option<Cow<'_, str>> {
    let inside = json.strip_prefix('"')?.strip_suffix('"')?;
    if !inside.as_bytes().contains(&b'\\') {
        return Some(Cow::Borrowed(inside));
    }
    serde_json::from_str(json).ok().map(Cow::Owned)
}

/// The text of a JSON string, with U+FFFD for each unpaired surrogate; `None` for any other value.
pub fn lossy_text(json: &str) -> Option<Cow<'_, str>> {
    text_of(json).or_else(|| {
        let string = Some(json).filter(|json| json.starts_with('"'))?;
        serde_json::from_str(&surrogates::replace_unpaired(string)).ok().map(Cow::Owned)
    })
}

/// `old` with the top-level fields of `patch`, which replace those of the same name, and without
/// the `removed` ones. All replicas get the same bytes: fields are sorted by name, and each name
/// occurs once.
///
/// # Panics
/// If one of the two is not a JSON object: the HTTP layer refuses such metadata.
pub fn merge(old: &str, patch: &str, removed: &[Box<str>]) -> String {
    merge_members(members(old).chain(members(patch)), removed)
}

/// The text of a field's name.
fn name_of(json: &str) -> Cow<'_, str> {
    text_of(json).expect("requests with such a name are refused")
}

fn merge_members<'a>(
    members: impl Iterator<Item = (&'a str, &'a str)>,
    removed: &[Box<str>],
) -> String {
    let removed: BTreeSet<&str> = removed.iter().map(|name| &**name).collect();
    let mut merged: Vec<_> = members.map(|(name, value)| (name_of(name), value)).collect();
    merged.retain(|(name, _)| !removed.contains(&**name));
    // Fields with the same name keep their order: the last one counts.
    merged.sort_by(|(a, _), (b, _)| a.cmp(b));
    let mut out = String::from("{");
    for (place, (name, value)) in merged.iter().enumerate() {
        if merged.get(place + 1).is_some_and(|(next, _)| next == name) {
            continue;
        }
        if 1 < out.len() {
            out.push(',');
        }
        match name {
            // The name was written without escapes, so it needs none.
            Cow::Borrowed(name) => out.extend(["\"", name, "\""]),
            Cow::Owned(name) => {
                out.push_str(&quoted(name));
            }
        }
        out.push(':');
        out.push_str(value);
    }
    out.push('}');
    out
}

/// The metadata after a patch; `None` if the patch neither sets nor removes a field.
///
/// # Panics
/// As [`merge`].
pub fn patched(old: &str, patch: Option<&str>, removed: &[Box<str>]) -> Option<String> {
    let changes = patch.is_some() || !removed.is_empty();
    changes.then(|| merge(old, patch.unwrap_or("{}"), removed))
}

/// About how many bytes a patch makes metadata longer; negative if it becomes shorter. Only
/// the fields that the patch names are merged for that.
///
/// # Panics
/// As [`merge`].
pub fn growth(old: &str, patch: &str, removed: &[Box<str>]) -> isize {
    let mut names: BTreeSet<Cow<'_, str>> = members(patch).map(|(name, _)| name_of(name)).collect();
    names.extend(removed.iter().map(|name| Cow::Borrowed(&**name)));
    if names.is_empty() {
        return 0;
    }
    let bytes = |(name, value): (&str, &str)| name.len() + value.len() + ":,".len();
    let replaced = members(old).filter(|(name, _)| names.contains(&name_of(name)));
    let added: usize = members(&merge("{}", patch, removed)).map(bytes).sum();
    added.cast_signed() - replaced.map(bytes).sum::<usize>().cast_signed()
}

/// A text as a JSON string.
pub fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a text is JSON")
}

/// The top-level fields of `metadata` that are strings, with their names.
///
/// # Panics
/// If `metadata` is not a JSON object.
pub fn texts(metadata: &str) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    members(metadata).filter_map(|(name, value)| {
        let value = text_of(value)?;
        Some((text_of(name)?, value))
    })
}

/// Whether every named top-level field of `metadata` is a string equal to the given one.
///
/// # Panics
/// If `metadata` is not a JSON object.
pub fn has_members(metadata: &str, wanted: &[(Box<str>, Box<str>)]) -> bool {
    if wanted.is_empty() {
        return true;
    }
    let mut found: BTreeMap<&str, Option<&str>> =
        wanted.iter().map(|(name, _)| (&**name, None)).collect();
    for (name, value) in members(metadata) {
        // Of fields with the same name the last one counts.
        if let Some(found) = text_of(name).and_then(|name| found.get_mut(&*name)) {
            *found = Some(value);
        }
    }
    wanted.iter().all(|(name, value)| {
        found[&**name].and_then(text_of).is_some_and(|found| *found == **value)
    })
}

/// Whether a text may be an object. The node that received it from a client has parsed it.
pub fn may_be_object(text: &str) -> bool {
    text.starts_with('{') && text.ends_with('}')
}

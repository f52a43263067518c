//! The parameter `join`: where the text of a payload is, and what must be equal around it.

use std::ops::Range;

use model::canonical::write_form;
use model::json::{elements, lossy_text, raw_members};

/// Members in which the chunks of one answer differ: padding, counters, times and token counts.
const IGNORED: [&str; 9] = [
    // OpenAI, and servers that imitate it.
    "obfuscation",
    "sequence_number",
    "created",
    "usage",
    "timings",
    // Ollama.
    "created_at",
    // Gemini.
    "usageMetadata",
    "createTime",
    "candidates.0.safetyRatings",
];

/// The padding of Mistral and Bedrock. Other payloads may have a meaning for so short a name, so it
/// is ignored only beside a text in the places where these providers have it.
const PADDING: &str = "p";

/// Names of members and indexes of elements, from a payload inwards.
pub(super) type Path = [Box<str>];

/// How neighbours are joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Join {
    text: Box<Path>,
    ignored: Vec<Box<Path>>,
}

impl Join {
    /// `ignored` has the reader's paths, with dots between their names.
    pub(super) fn new(text: Vec<Box<str>>, ignored: &[Box<str>]) -> Join {
        let is_padded = matches!(&*text, [first, _, ..] if matches!(&**first, "choices" | "delta"));
        let built_in = IGNORED.into_iter().chain(is_padded.then_some(PADDING));
        let ignored = built_in.chain(ignored.iter().map(|path| &**path));
        let ignored = ignored.map(|path| path.split('.').map(Box::from).collect());
        Join { text: text.into(), ignored: ignored.collect() }
    }

    /// The position of the text in a payload, without its quotes.
    pub(super) fn text_in(&self, payload: &str) -> Option<Range<usize>> {
        let mut value = payload;
        for name in &self.text {
            value = if value.starts_with('[') {
                elements(value, usize::MAX)?.get(name.parse::<usize>().ok()?)?
            } else {
                // Of several members with one name the last counts.
                let is_it = |known: &str| lossy_text(known).is_some_and(|known| known == **name);
                raw_members(value)?.into_iter().rev().find(|(known, _)| is_it(known))?.1
            };
        }
        let quoted = payload.substr_range(value).expect("a member is in its payload");
        value.starts_with('"').then(|| quoted.start + 1..quoted.end - 1)
    }

    /// The canonical form of a payload without its text and its ignored members. Anthropic pads
    /// its chunks with spaces, so the bytes would differ.
    pub(super) fn form_of_rest(&self, payload: &str) -> Option<Vec<u8>> {
        let ignored: Vec<&Path> = self.ignored.iter().map(|path| &**path).collect();
        let mut rest = String::with_capacity(payload.len());
        write_rest(payload, Some(&self.text), &ignored, &mut rest)?;
        let mut form = Vec::with_capacity(rest.len());
        write_form(&rest, &mut form)?;
        Some(form)
    }
}

/// Writes a value without what the paths name. The paths begin at this value.
fn write_rest(value: &str, text: Option<&Path>, ignored: &[&Path], out: &mut String) -> Option<()> {
    let is_on_path = text.is_some() || !ignored.is_empty();
    if text.is_some_and(<[_]>::is_empty) {
        out.push_str("null");
    } else if is_on_path && value.starts_with('{') {
        out.push('{');
        for (json, member) in raw_members(value)? {
            if let Some((text, ignored)) = descend(&lossy_text(json)?, text, ignored) {
                out.extend([if out.ends_with('{') { "" } else { "," }, json, ":"]);
                write_rest(member, text, &ignored, out)?;
            }
        }
        out.push('}');
    } else if is_on_path && value.starts_with('[') {
        out.push('[');
        for (index, element) in elements(value, usize::MAX)?.into_iter().enumerate() {
            out.push_str(if index == 0 { "" } else { "," });
            match descend(itoa::Buffer::new().format(index), text, ignored) {
                Some((text, ignored)) => write_rest(element, text, &ignored, out)?,
                None => out.push_str("null"),
            }
        }
        out.push(']');
    } else {
        out.push_str(value);
    }
    Some(())
}

/// The paths as they continue within a member; `None` if the member is ignored. A member that
/// contains the text is never ignored.
fn descend<'a>(
    name: &str,
    text: Option<&'a Path>,
    ignored: &[&'a Path],
) -> Option<(Option<&'a Path>, Vec<&'a Path>)> {
    let within = |path: &'a Path| {
        path.split_first().filter(|(first, _)| ***first == *name).map(|(_, rest)| rest)
    };
    let text = text.and_then(within);
    let ignored: Vec<&Path> = ignored.iter().copied().filter_map(within).collect();
    (text.is_some() || ignored.iter().all(|path| !path.is_empty())).then_some((text, ignored))
}

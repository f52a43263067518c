//! Quotes what a piped stream has in the place of an event. That is mostly a provider's error, and
//! the refusal is the only place where the writer sees it.

use http::Problem;
use model::error::{Code, Refusal};
use model::limits::PIPE_QUOTE_BYTES;
use serde::de::IgnoredAny;

use super::Format;

/// The first lines of a text that is no event.
#[derive(Debug, Default)]
pub(super) struct Stray(Vec<u8>);

impl Stray {
    /// Adds a line. Returns whether the quote is complete: JSON and HTML may go on in more lines.
    pub(super) fn add(&mut self, line: &[u8]) -> bool {
        let line = line.trim_ascii();
        if !self.0.is_empty() {
            self.0.push(b' ');
        }
        // One more byte shows that the quote is shortened.
        self.0.extend_from_slice(&line[..line.len().min(PIPE_QUOTE_BYTES + 1)]);
        line.is_empty()
            || PIPE_QUOTE_BYTES < self.0.len()
            || !matches!(self.0.first(), Some(b'{' | b'[' | b'<'))
            || serde_json::from_slice::<IgnoredAny>(&self.0).is_ok()
    }

    pub(super) fn refusal(&self, format: Format) -> Problem {
        let (code, rule) = match format {
            Format::Json => (Code::InvalidJson, "each line must be one object"),
            Format::Events => (Code::InvalidEvent, "the stream must consist of server-sent events"),
        };
        if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = self.0[..] {
            return Problem::because(code, "the stream is UTF-16; send UTF-8");
        }
        Problem::because(code, format_args!("{rule}, but it has `{}`", quote(&self.0)))
    }
}

/// Adds the beginning of an event's text to its refusal.
pub(crate) fn with_quote(problem: &Problem, text: &[u8]) -> Problem {
    let refusal = problem.refusal();
    let message = format!("{}; the stream has `{}`", refusal.message, quote(text)).into();
    Refusal { message, ..refusal }.into()
}

/// The beginning of a text.
pub(super) fn quote(text: &[u8]) -> String {
    let text = text.trim_ascii();
    match text.split_at_checked(PIPE_QUOTE_BYTES) {
        Some((beginning, [_, ..])) => {
            format!("{}...", String::from_utf8_lossy(beginning).trim_end_matches('\u{fffd}'))
        }
        Some(_) | None => String::from_utf8_lossy(text).into_owned(),
    }
}

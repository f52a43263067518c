//! Turns what a source brings into the body of a piped request: finds its encoding and its format,
//! and cuts it into whole lines or characters. Its cost is in proportion to the bytes.

use clap::ValueEnum;
use model::json::quoted;
use model::limits::BODY_BYTES_MAX;
use serde::de::IgnoredAny;

use crate::base::text;

/// The format of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Any text. Each part that arrives is a payload `{"text": ...}`.
    Text,
    /// A JSON object on each line.
    Json,
    /// Server-sent events.
    Sse,
}

/// The part of a source that is not sent yet.
#[derive(Debug, Default)]
pub(crate) struct Content {
    /// `None` until the source has shown it.
    format: Option<Format>,
    held: Vec<u8>,
    /// How many of the held bytes have been searched for the end of a line.
    searched: usize,
    /// Bytes of the source before the held ones.
    passed: usize,
    knows_encoding: bool,
    guess: Guess,
}

/// The state of the search for a format.
#[derive(Debug, Default)]
struct Guess {
    /// Where the first line begins that has not been judged.
    line: usize,
    /// Whether a line before it has the form of a field of server-sent events.
    has_fields: bool,
    /// The data of the server-sent event that is not complete.
    data: Vec<u8>,
}

const FIELDS: [&[u8]; 5] = [b"data:", b"event:", b"id:", b"retry:", b":"];

impl Content {
    /// Without a format, the beginning of the source decides.
    pub(crate) fn new(format: Option<Format>) -> Content {
        Content { format, ..Content::default() }
    }

    pub(crate) fn format(&self) -> Option<Format> {
        self.format
    }

    /// Takes the next part of the source, or its end if the part is empty. Appends what can be sent
    /// to `body`, also if the part has an error after it.
    ///
    /// # Errors
    /// The cause and its place, if the source is not UTF-8 or has a line that no server takes.
    pub(crate) fn add(&mut self, part: &[u8], body: &mut Vec<u8>) -> Result<(), String> {
        let is_end = part.is_empty();
        self.held.extend_from_slice(part);
        if !self.knows_encoding {
            if !is_end && text::may_begin_mark(&self.held) {
                return Ok(());
            }
            let mark = text::mark_bytes(&self.held).map_err(|error| error.to_string())?;
            self.pass(mark);
            self.knows_encoding = true;
        }
        if self.format.is_none() {
            self.format = self.find_format(is_end);
            if self.format.is_some() {
                self.searched = 0;
            }
        }
        match self.format {
            Some(Format::Text) => return self.take_text(is_end, body),
            Some(Format::Json | Format::Sse) => self.take_lines(is_end, body),
            None => {}
        }
        if BODY_BYTES_MAX < self.held.len() {
            return Err(format!(
                "the line at byte {} is longer than {BODY_BYTES_MAX} bytes, the limit of an event; \
                 `--format text` stores it as text",
                self.passed + 1
            ));
        }
        Ok(())
    }

    /// The format, once it is certain. What is neither JSON nor server-sent events is text.
    fn find_format(&mut self, is_end: bool) -> Option<Format> {
        while let Some(end) = (self.searched..self.held.len()).find(|at| self.ends_line(*at)) {
            let line = self.guess.line..end;
            (self.searched, self.guess.line) = (line.end + 1, line.end + 1);
            if let Some(format) = self.guess.judge(&self.held[line]) {
                return Some(format);
            }
        }
        self.searched = self.held.len().saturating_sub(1).max(self.guess.line);
        let line = &self.held[self.guess.line..];
        if is_end {
            return self.guess.judge(line).or_else(|| self.guess.judge(b"")).or(Some(Format::Text));
        }
        // Most text shows in its first bytes, so a model's first token is not held back.
        let line = line[..line.len().min(64)].trim_ascii_start();
        let is_field = |field: &&[u8]| line.starts_with(field) || field.starts_with(line);
        let is_open = FIELDS.iter().any(is_field) || (line[0] == b'{' && !self.guess.has_fields);
        (!is_open).then_some(Format::Text)
    }

    fn take_lines(&mut self, is_end: bool, body: &mut Vec<u8>) {
        let last = (self.searched..self.held.len()).rfind(|at| self.ends_line(*at));
        let whole = last.map_or(0, |end| end + 1);
        let whole = if is_end { self.held.len() } else { whole };
        body.extend_from_slice(&self.held[..whole]);
        self.pass(whole);
        self.searched = self.held.len().saturating_sub(1);
    }

    /// Whether a held byte ends a line. In server-sent events a lone carriage return does, so the
    /// last byte is searched again with the next part.
    fn ends_line(&self, at: usize) -> bool {
        match self.held[at..] {
            [b'\n', ..] => true,
            [b'\r', next, ..] => next != b'\n' && self.format != Some(Format::Json),
            _ => false,
        }
    }

    fn take_text(&mut self, is_end: bool, body: &mut Vec<u8>) -> Result<(), String> {
        let valid = self.held.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let mut rest = valid;
        while !rest.is_empty() {
            // An escape takes up to six bytes for one.
            let (text, left) = rest.split_at(rest.floor_char_boundary(BODY_BYTES_MAX / 8));
            body.extend_from_slice(format!("{{\"text\":{}}}\n", quoted(text)).as_bytes());
            rest = left;
        }
        self.pass(valid.len());
        match std::str::from_utf8(&self.held) {
            Err(error) if is_end || error.error_len().is_some() => Err(format!(
                "byte {} ({:#04x}) is not UTF-8; if the text is Windows-1252, convert it with \
                 `iconv -f WINDOWS-1252 -t UTF-8`",
                self.passed + 1,
                self.held[0]
            )),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn pass(&mut self, bytes: usize) {
        self.held.drain(..bytes);
        self.passed += bytes;
    }
}

impl Guess {
    /// The format, if the next whole line makes it certain. Fields alone do not: a smiley, YAML and
    /// Markdown begin as they do. An event whose data is a JSON object does.
    fn judge(&mut self, line: &[u8]) -> Option<Format> {
        let line = line.trim_ascii();
        if line.is_empty() {
            let data = std::mem::take(&mut self.data);
            return is_object(&data).then_some(Format::Sse);
        }
        if !FIELDS.iter().any(|field| line.starts_with(field)) {
            let is_json = !self.has_fields && is_object(line);
            return Some(if is_json { Format::Json } else { Format::Text });
        }
        self.has_fields = true;
        let data = line.strip_prefix(b"data:")?.trim_ascii();
        if self.data.is_empty() && (data == b"[DONE]" || is_object(data)) {
            return Some(Format::Sse);
        }
        self.data.extend_from_slice(data);
        None
    }
}

fn is_object(text: &[u8]) -> bool {
    text.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(text).is_ok()
}

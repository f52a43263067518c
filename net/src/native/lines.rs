//! Splits the body of a request that goes on into events as it arrives: lines of JSON, or
//! server-sent events.
//!
//! Only what carries no content is skipped: blank lines, comments, ids, retry times and
//! keep-alives. Other text that is no event ends the stream with a refusal.

mod refusal;

pub(crate) use refusal::with_quote;

use std::collections::VecDeque;

use http::Problem;
use http::body::unmarked;
use refusal::{Stray, quote};

/// What the body consists of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// A JSON text in each line.
    Json,
    /// Server-sent events.
    Events,
}

/// What one event is made of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Piece {
    /// The name of a server-sent event.
    pub(crate) name: Option<String>,
    /// The JSON text: all data of the event.
    pub(crate) data: Vec<u8>,
    /// Set if the stream has something else in the place of this event. No piece follows.
    pub(crate) refusal: Option<Problem>,
}

/// Takes a body apart. Holds no more than the event that is not complete.
#[derive(Debug)]
pub(crate) struct Splitter {
    format: Format,
    /// The line that is not complete.
    line: Vec<u8>,
    /// The server-sent event that is not complete.
    event: Option<Piece>,
    name: Option<String>,
    /// Whether a line ended with a carriage return, so that a line feed may belong to it.
    after_return: bool,
    /// Whether the end of the stream was announced. What follows is no event.
    is_over: bool,
    /// The beginning of the first data that followed all the same.
    pub(crate) after_done: Option<String>,
    /// Text that is no event, while its beginning is gathered.
    stray: Option<Stray>,
    is_refused: bool,
}

/// How some APIs announce the end of their stream.
const DONE: &[u8] = b"[DONE]";
/// What gateways send, as an event's name or as its data, to keep a stream open.
const KEEP_ALIVES: [&str; 4] = ["ping", "pong", "keepalive", "heartbeat"];

impl Splitter {
    pub(crate) fn new(format: Format) -> Splitter {
        Splitter {
            format,
            line: Vec::new(),
            event: None,
            name: None,
            after_return: false,
            is_over: false,
            after_done: None,
            stray: None,
            is_refused: false,
        }
    }

    /// Bytes that wait for the rest of their event.
    pub(crate) fn held(&self) -> usize {
        self.line.len() + self.event.as_ref().map_or(0, |event| event.data.len())
    }

    /// Takes the next part of the body.
    pub(crate) fn push(&mut self, mut bytes: &[u8], pieces: &mut VecDeque<Piece>) {
        while !bytes.is_empty() {
            if std::mem::take(&mut self.after_return) && bytes[0] == b'\n' {
                bytes = &bytes[1..];
                continue;
            }
            let end = match self.format {
                Format::Json => memchr::memchr(b'\n', bytes),
                Format::Events => memchr::memchr2(b'\n', b'\r', bytes),
            };
            let Some(end) = end else { return self.line.extend_from_slice(bytes) };
            self.after_return = bytes[end] == b'\r';
            if self.line.is_empty() {
                self.take_line(&bytes[..end], pieces);
            } else {
                let mut line = std::mem::take(&mut self.line);
                line.extend_from_slice(&bytes[..end]);
                self.take_line(&line, pieces);
            }
            bytes = &bytes[end + 1..];
        }
    }

    /// Takes the end of the body: its last event may lack its end.
    pub(crate) fn end(&mut self, pieces: &mut VecDeque<Piece>) {
        let line = std::mem::take(&mut self.line);
        self.take_line(&line, pieces);
        self.take_line(b"", pieces);
    }

    fn take_line(&mut self, line: &[u8], pieces: &mut VecDeque<Piece>) {
        if self.is_refused {
            return;
        }
        // Each of several files that are sent together may begin with a byte-order mark.
        let line = unmarked(line);
        if self.stray.is_some() {
            return self.take_stray(line, pieces);
        }
        if self.format == Format::Json {
            return match line.trim_ascii() {
                // The first line of indented JSON says nothing by itself.
                b"{" | b"[" | b"[{" => self.take_stray(line, pieces),
                data => self.add(Piece { data: data.to_vec(), ..Piece::default() }, pieces),
            };
        }
        if line.is_empty() {
            return self.end_event(pieces);
        }
        // Some gateways send spaces while the model thinks.
        let line = line.trim_ascii_start();
        let colon = line.iter().position(|byte| *byte == b':');
        let (field, value) = line.split_at(colon.unwrap_or(line.len()));
        let value = value.strip_prefix(b":").unwrap_or(value);
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match field {
            b"data" => match &mut self.event {
                Some(event) => {
                    event.data.push(b'\n');
                    event.data.extend_from_slice(value);
                }
                None => self.event = Some(Piece { data: value.to_vec(), ..Piece::default() }),
            },
            b"event" => self.name = Some(String::from_utf8_lossy(value).into_owned()),
            // Comments, ids and retry times say nothing about the answer.
            b"" | b"id" | b"retry" => {}
            _ if !matches!(line, [b'{' | b'[' | b'"', ..]) && is_keep_alive_word(line) => {}
            _ => {
                // The error may follow an event without a blank line between them.
                if self.event.is_some() {
                    self.end_event(pieces);
                }
                self.take_stray(line, pieces);
            }
        }
    }

    fn end_event(&mut self, pieces: &mut VecDeque<Piece>) {
        let piece = Piece { name: self.name.take(), ..self.event.take().unwrap_or_default() };
        let (name, data) = (piece.name.as_deref().unwrap_or_default(), piece.data.trim_ascii());
        if data.starts_with(b"{") || data == DONE {
            self.add(piece, pieces);
        } else if name.trim_ascii() == "error" {
            self.take_stray(&[b"event: error ", data].concat(), pieces);
        } else if !is_keep_alive_word(name.as_bytes())
            && !data.split(|byte| *byte == b'\n').all(is_keep_alive)
        {
            self.add(piece, pieces);
        }
    }

    fn take_stray(&mut self, line: &[u8], pieces: &mut VecDeque<Piece>) {
        let stray = self.stray.get_or_insert_default();
        if !self.is_refused && stray.add(line) {
            let refusal = Some(stray.refusal(self.format));
            pieces.push_back(Piece { refusal, ..Piece::default() });
            self.is_refused = true;
        }
    }

    fn add(&mut self, piece: Piece, pieces: &mut VecDeque<Piece>) {
        match piece.data.trim_ascii() {
            b"" => {}
            DONE => self.is_over = true,
            data if self.is_over => {
                self.after_done.get_or_insert_with(|| quote(data));
            }
            _ => pieces.push_back(piece),
        }
    }
}

/// Whether a line of data only keeps the stream open.
fn is_keep_alive(data: &[u8]) -> bool {
    let data = data.trim_ascii();
    matches!(data, [] | [b':', ..] | b"null" | b"\"\"" | b"[]") || is_keep_alive_word(data)
}

/// Whether a text is one of [`KEEP_ALIVES`] in any spelling, such as `"ping"` or `[KEEP-ALIVE]`.
fn is_keep_alive_word(text: &[u8]) -> bool {
    let letters = || {
        let is_letter = |byte: &&u8| !byte.is_ascii_punctuation() && !byte.is_ascii_whitespace();
        text.iter().filter(is_letter).map(u8::to_ascii_lowercase)
    };
    KEEP_ALIVES.iter().any(|word| letters().eq(word.bytes()))
}

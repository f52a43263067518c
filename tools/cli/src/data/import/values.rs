//! Reads the lines of an export, including objects that a program has spread over several lines.

use std::fmt::Display;
use std::io::BufRead;

use crate::base::failure::Failure;
use crate::base::input::TextLines;
use crate::base::text::escaped;
use crate::data::export_format::{opened, tokens};

/// The longest object on several lines, without whitespace: several times the longest event.
const SPREAD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How `export` begins the lines that follow a session. No part of a spread object begins so.
const AFTER_SESSION: [&str; 2] = ["{\"session\":{\"id\":", "{\"end\":{\"sessions\":"];
const UNCLOSED: &str = "it is truncated: a bracket that opens there is not closed";

/// A value, or why it is damaged, with the position.
pub(super) type Value<'a> = Result<&'a str, Failure>;

/// Reads the objects of an export.
#[derive(Debug)]
pub(super) struct Values<R> {
    lines: TextLines<R>,
    /// The first line of the last value.
    line: u64,
    value: String,
    /// The line that has ended a damaged value, and its number.
    ahead: Option<(u64, String)>,
}

impl<R: BufRead> Values<R> {
    pub(super) fn new(name: &str, input: R) -> Values<R> {
        let lines = TextLines::new(name.to_owned(), input, u64::MAX);
        Values { lines, line: 0, value: String::new(), ahead: None }
    }

    /// The next value. Further ones may follow a damaged one.
    ///
    /// # Errors
    /// If the input cannot be read.
    pub(super) fn next(&mut self) -> Result<Option<Value<'_>>, Failure> {
        self.value.clear();
        let mut open = 0;
        loop {
            let ahead = self.ahead.take();
            let next = match &ahead {
                Some((line, text)) => Ok(Some((*line, text.as_str()))),
                None => self.lines.next(),
            };
            let (line, text) = match next {
                Ok(Some(next)) => next,
                Ok(None) if self.value.is_empty() => return Ok(None),
                Ok(None) => return Ok(Some(Err(self.wrong(UNCLOSED)))),
                Err(failure) => {
                    let is_broken = self.lines.is_broken();
                    return if is_broken { Err(failure) } else { Ok(Some(Err(failure))) };
                }
            };
            open += opened(text);
            if self.value.is_empty() {
                self.line = line;
                if open <= 0 {
                    self.value.push_str(text);
                    return Ok(Some(Ok(&self.value)));
                }
            } else if AFTER_SESSION.iter().any(|start| text.starts_with(start)) {
                self.ahead = Some((line, text.to_owned()));
                return Ok(Some(Err(self.wrong(UNCLOSED))));
            }
            self.value.extend(tokens(text));
            if open <= 0 {
                return Ok(Some(Ok(&self.value)));
            }
            if SPREAD_BYTES_MAX < self.value.len() {
                let why = format!("the value that begins there exceeds {SPREAD_BYTES_MAX} bytes");
                return Ok(Some(Err(self.wrong(why))));
            }
        }
    }

    /// A failure at the position of the last value.
    pub(super) fn wrong(&self, what: impl Display) -> Failure {
        self.lines.wrong(self.line, escaped(&what.to_string()))
    }
}

//! Reads the lines of an export, including objects that a program has spread over several lines.

use std::fmt::Display;
use std::io::BufRead;

use crate::base::failure::Failure;
use crate::base::input::TextLines;
use crate::base::text::escaped;
use crate::data::export_format::{opened, tokens};

/// The longest object on several lines, without whitespace: several times the longest event.
const SPREAD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Reads the objects of an export.
#[derive(Debug)]
pub(super) struct Values<R> {
    lines: TextLines<R>,
    /// The first line of the last value.
    line: u64,
    value: String,
}

impl<R: BufRead> Values<R> {
    pub(super) fn new(name: &str, input: R) -> Values<R> {
        let lines = TextLines::new(name.to_owned(), input, u64::MAX);
        Values { lines, line: 0, value: String::new() }
    }

    /// The next value.
    ///
    /// # Errors
    /// If the input is malformed, with the position.
    pub(super) fn next(&mut self) -> Result<Option<&str>, Failure> {
        self.value.clear();
        let mut open = 0;
        while let Some((line, text)) = self.lines.next()? {
            open += opened(text);
            if self.value.is_empty() {
                self.line = line;
                if open <= 0 {
                    self.value.push_str(text);
                    return Ok(Some(&self.value));
                }
            }
            self.value.extend(tokens(text));
            if open <= 0 {
                return Ok(Some(&self.value));
            }
            if SPREAD_BYTES_MAX < self.value.len() {
                let why = format!("the value that begins there exceeds {SPREAD_BYTES_MAX} bytes");
                return Err(self.wrong(why));
            }
        }
        if self.value.is_empty() {
            return Ok(None);
        }
        Err(self.wrong("it is truncated: a bracket that opens there is not closed"))
    }

    /// A failure at the position of the last value.
    pub(super) fn wrong(&self, what: impl Display) -> Failure {
        self.lines.wrong(self.line, escaped(&what.to_string()))
    }
}

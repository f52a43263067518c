//! Reads lines of text from standard input or a file. Errors include the position.

use std::fmt;
use std::io::{BufRead, BufReader, Read};

use crate::base::failure::Failure;
use crate::base::text;

#[derive(Debug)]
pub(crate) struct TextLines<R> {
    name: String,
    input: R,
    bytes_max: u64,
    number: u64,
    line: Vec<u8>,
    is_broken: bool,
}

impl<R> TextLines<BufReader<R>> {
    /// Whether the next line that is not blank has arrived whole.
    pub(crate) fn has_buffered_line(&self) -> bool {
        self.input.buffer().trim_ascii_start().contains(&b'\n')
    }
}

impl<R: BufRead> TextLines<R> {
    /// Reads an input of this name, whose lines have at most `bytes_max` bytes.
    pub(crate) fn new(name: String, input: R, bytes_max: u64) -> TextLines<R> {
        TextLines { name, input, bytes_max, number: 0, line: Vec::new(), is_broken: false }
    }

    /// The next line that is not blank, trimmed, and its number from 1.
    ///
    /// # Errors
    /// If the line cannot be read, with its position.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, &str)>, Failure> {
        loop {
            self.line.clear();
            self.number += 1;
            // Room for the longest line, its line ending, and one byte more to detect longer ones.
            let mut input = self.input.by_ref().take(self.bytes_max.saturating_add(6));
            let read = input.read_until(b'\n', &mut self.line);
            self.is_broken = read.is_err();
            match read.map_err(|error| self.wrong(self.number, error))? {
                0 => return Ok(None),
                _ if !self.line.trim_ascii().is_empty() => break,
                _ => (),
            }
        }
        let line = self.line.trim_ascii();
        // Each of several files that are read together may begin with a byte-order mark.
        let line =
            &line[text::mark_bytes(line).map_err(|error| self.wrong(self.number, error))?..];
        if self.bytes_max < line.len() as u64 {
            let most = self.bytes_max;
            return Err(
                self.wrong(self.number, format_args!("it is longer than {most} bytes, the limit"))
            );
        }
        match std::str::from_utf8(line) {
            Ok(text) => Ok(Some((self.number, text))),
            Err(error) => {
                let at = error.valid_up_to();
                let text = format!("byte {:#04x} at column {} is not UTF-8", line[at], at + 1);
                Err(self.wrong(self.number, text))
            }
        }
    }

    /// Whether the last error was one of the input, and not only of a line.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// A failure that names a line.
    pub(crate) fn wrong(&self, line: u64, what: impl fmt::Display) -> Failure {
        // The JSON parser numbers every line 1.
        let what = what.to_string().replace(" at line 1 column ", " at column ");
        Failure::failed(format!("{}, line {line}: {what}", self.name))
    }
}

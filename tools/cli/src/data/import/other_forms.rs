//! Recognizes an input that is neither an export nor one chat a line, so that `import` can name the
//! cause once instead of reporting each line.

use crate::base::failure::Failure;
use crate::base::output;
use crate::data::export_format::{opened, tokens};

/// The most reports that wait for the first chat. Further invalid lines are only counted.
const HELD_REPORTS_MAX: usize = 1_000;
/// The first bytes of gzip, zip and zstd.
const COMPRESSED: [&[u8]; 3] = [b"\x1f\x8b", b"PK\x03\x04", b"\x28\xb5\x2f\xfd"];

const LIST: &str = "it is one JSON list";
const SPREAD: &str = "its JSON is spread over several lines";
pub(super) const WAY_OUT: &str = "`import` reads one chat a line, or an export of Starcite. \
    `jq -c '.[]'` converts a list of chats, `jq -c .` indented chats, and chatgpt_to_chats.py a \
    ChatGPT export (see docs/guides/import-chats.md)";

/// Reports the invalid lines of one input. It holds the reports back until a line looks like a
/// chat, because all lines of an input in another form have the same cause.
#[derive(Debug)]
pub(super) struct InvalidLines<'a> {
    name: &'a str,
    has_chat: bool,
    /// The form that the first line suggests.
    form: Option<&'static str>,
    /// A line's number and its fault.
    held: Vec<(u64, String)>,
    /// The invalid lines before the first chat, whether their reports are held or not.
    held_count: u64,
}

impl<'a> InvalidLines<'a> {
    pub(super) fn new(name: &'a str) -> InvalidLines<'a> {
        InvalidLines { name, has_chat: false, form: None, held: Vec::new(), held_count: 0 }
    }

    /// Takes a line that is invalid for this reason.
    ///
    /// # Errors
    /// If it is the first line, and shows that no later one may be taken for a chat.
    pub(super) fn add(&mut self, number: u64, line: &[u8], why: String) -> Result<(), Failure> {
        if !self.has_chat {
            let text = String::from_utf8_lossy(line);
            let text = text.trim_ascii();
            if self.held_count == 0 {
                self.judge_first(line, text)?;
            } else if self.form == Some(LIST) {
                self.form = None;
            }
            if looks_like_chat(text) {
                self.release();
            }
        }

        if self.has_chat {
            self.report(number, &why);
            return Ok(());
        }
        self.held_count += 1;
        if self.held.len() < HELD_REPORTS_MAX {
            self.held.push((number, why));
        }
        Ok(())
    }

    /// Prints the held reports: the input has chats.
    pub(super) fn release(&mut self) {
        if std::mem::replace(&mut self.has_chat, true) {
            return;
        }
        for (number, why) in &self.held {
            self.report(*number, why);
        }

        let further = self.held_count - self.held.len() as u64;
        if let Some((last, _)) = self.held.last().filter(|_| 0 < further) {
            let name = self.name;
            output::note(&format!("{name}: the {further} lines after line {last} are invalid too"));
        }
    }

    /// Called at the end of the input.
    ///
    /// # Errors
    /// If no line has looked like a chat.
    pub(super) fn end(self) -> Result<(), Failure> {
        let Some((number, why)) = self.held.first().filter(|_| !self.has_chat) else {
            return Ok(());
        };
        Err(match self.form {
            // A single line with an open bracket is cut off, as its own report says.
            Some(form) if form == LIST || 1 < self.held_count => self.refusal(form),
            Some(_) | None => self.refusal(&format!("it has no chat (line {number}: {why})")),
        })
    }

    fn judge_first(&mut self, line: &[u8], text: &str) -> Result<(), Failure> {
        if COMPRESSED.iter().any(|start| line.starts_with(start)) {
            return Err(self.refusal("it is compressed, so unpack it first"));
        }

        // The last element of a list may be a valid line, and would be imported alone.
        match (text.starts_with('['), 0 < opened(text)) {
            (true, true) => return Err(self.refusal(LIST)),
            (true, false) => self.form = Some(LIST),
            (false, true) if text == "{" => return Err(self.refusal(SPREAD)),
            (false, true) => self.form = Some(SPREAD),
            (false, false) => {}
        }
        Ok(())
    }

    fn report(&self, number: u64, why: &str) {
        output::note(&format!("{}, line {number}: {why}", self.name));
    }

    fn refusal(&self, cause: &str) -> Failure {
        Failure::failed(format!("{}: {cause}; {WAY_OUT}", self.name))
    }
}

/// Whether a line is a whole object that mentions events.
fn looks_like_chat(text: &str) -> bool {
    text.starts_with('{')
        && text.ends_with('}')
        && opened(text) == 0
        && tokens(text).any(|token| token == "\"events\"")
}

//! Users' text on its way in and out of a command: its encoding, and its control characters.

use std::borrow::Cow;
use std::io::{self, BufRead, Cursor, ErrorKind, Read};

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";
/// The byte-order marks of other encodings. A mark comes before the shorter one that begins it.
const OTHER_MARKS: [(&[u8], &str); 4] = [
    (b"\xff\xfe\0\0", "UTF-32"),
    (b"\0\0\xfe\xff", "UTF-32"),
    (b"\xff\xfe", "UTF-16"),
    (b"\xfe\xff", "UTF-16"),
];

/// An input without its byte-order mark. It waits only for bytes that could complete a mark, so a
/// pipe's first token is not held back.
///
/// # Errors
/// Those of the input, and `InvalidData` with the encoding's name if it is UTF-16 or UTF-32.
pub(crate) fn utf_8<R: BufRead>(mut input: R) -> io::Result<io::Chain<Cursor<Vec<u8>>, R>> {
    let is_undecided = |head: &[u8]| {
        let mut marks = OTHER_MARKS.iter().map(|(mark, _)| *mark).chain([UTF_8_MARK]);
        marks.any(|mark| head.len() < mark.len() && mark.starts_with(head))
    };
    let mut head = Vec::new();
    while is_undecided(&head) {
        let ready = match input.fill_buf() {
            Ok([]) => break,
            Ok(ready) => ready,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        let count = ready.len().min(4 - head.len());
        head.extend_from_slice(&ready[..count]);
        input.consume(count);
    }
    if let Some(name) = other_encoding(&head) {
        let text = format!(
            "it is {name}; save it as UTF-8, or convert it with `iconv -f {name} -t UTF-8`"
        );
        return Err(io::Error::new(ErrorKind::InvalidData, text));
    }
    let head = head.strip_prefix(UTF_8_MARK).unwrap_or(&head).to_vec();
    Ok(Cursor::new(head).chain(input))
}

fn other_encoding(head: &[u8]) -> Option<&'static str> {
    let marked = OTHER_MARKS.iter().find(|(mark, _)| head.starts_with(mark));
    marked.map(|(_, name)| *name).or(match head {
        // Without a mark, the zero bytes around the first ASCII characters show the encoding.
        [1..=255, 0, 0, 0] | [0, 0, 0, 1..=255] => Some("UTF-32"),
        [1..=255, 0, ..] | [0, 1..=255, ..] => Some("UTF-16"),
        _ => None,
    })
}

/// A text for one line of a terminal. Control characters, line breaks and the marks that change
/// the direction of text are written as escapes, such as `\n` and `\u{1b}`.
pub(crate) fn escaped(text: &str) -> Cow<'_, str> {
    let is_control = |letter: char| {
        letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_control(letter) {
            shown.extend(letter.escape_default());
        } else {
            shown.push(letter);
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests;

//! Files of settings in the format of systemd (systemd.exec, `EnvironmentFile=`). A shell treats
//! `&`, `$` and blanks differently.

use std::fs;
use std::path::Path;

use crate::base::failure::Failure;
use crate::base::{output, text};

/// The characters that a backslash escapes between double quotes. Before any other one the
/// backslash stays.
const ESCAPED: [char; 4] = ['"', '\\', '`', '$'];
const LINE_ENDS: [char; 2] = ['\n', '\r'];
/// The only blanks that systemd removes around a name.
const BLANKS: [char; 2] = [' ', '\t'];
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The variables in a file, in order.
///
/// # Errors
/// If the file cannot be read, or is not UTF-8.
pub(crate) fn read(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    let text = fs::read(path).and_then(|bytes| {
        // systemd does not skip the mark, so the parser must see it.
        let mark = if text::mark_bytes(&bytes)? == 0 { "" } else { BYTE_ORDER_MARK };
        Ok(format!("{mark}{}", text::read(&bytes[..])?))
    });
    let text = text.map_err(|error| {
        Failure::configuration(format!("cannot read {}: {error}", path.display()))
    })?;
    Ok(parse(&text, |line, what| output::note(&format!("{}, line {line}: {what}", path.display()))))
}

/// The variables in a text. `warn` gets the number of each line that systemd would ignore.
pub(crate) fn parse(text: &str, mut warn: impl FnMut(usize, &str)) -> Vec<(String, String)> {
    let (mut found, mut rest, mut number) = (Vec::new(), text, 1);
    let mut continues_comment = false;
    while !rest.is_empty() {
        let (line, mut after) = rest.split_at(rest.find(LINE_ENDS).unwrap_or(rest.len()));
        let content = line.trim_start_matches(BYTE_ORDER_MARK).trim();
        let is_comment = content.starts_with(['#', ';']);
        // No warning quotes a line: it may be the rest of a secret.
        match line.split_once('=') {
            _ if line.trim_start_matches(BLANKS).starts_with(['#', ';']) => {}
            Some(_) if is_comment => {
                warn(number, "an invisible character hides this comment's start from systemd");
            }
            None if is_comment || content.is_empty() => {}
            None => warn(number, "ignored, since it has no `=`"),
            Some((key, _)) => {
                let (value, left) = value(&rest[key.len() + 1..]);
                after = left;
                if let Some(name) = name(key) {
                    if let Some(lines) = ignored_lines(key, name, continues_comment) {
                        warn(number, &format!("{name} is used here, but systemd ignores {lines}"));
                    }
                    found.push((name.to_owned(), value));
                } else {
                    warn(number, "ignored, since the text before `=` is not a variable name");
                }
            }
        }
        let backslashes = line.len() - line.trim_end_matches('\\').len();
        continues_comment = (is_comment || continues_comment) && backslashes % 2 == 1;
        let (entry, next) = rest.split_at(rest.len() - after.len().saturating_sub(1));
        check_entry(entry, number, &mut warn);
        number += entry.matches('\n').count();
        rest = next;
    }
    found
}

/// The variable that the text before `=` means.
fn name(key: &str) -> Option<&str> {
    let words: Vec<&str> = key.trim_start_matches(BYTE_ORDER_MARK).split_whitespace().collect();
    let ([name] | ["export", name]) = words[..] else { return None };
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    (is_word && !name.starts_with(|first: char| first.is_ascii_digit())).then_some(name)
}

/// The kind of lines that systemd ignores, if an assignment is of such a kind.
fn ignored_lines(key: &str, name: &str, continues_comment: bool) -> Option<&'static str> {
    if continues_comment {
        Some("lines after a comment that ends in a backslash, before version 254")
    } else if key.trim_matches(BLANKS) == name {
        None
    } else if key.starts_with(BYTE_ORDER_MARK) {
        Some("lines that begin with a byte-order mark")
    } else if key.trim() == name {
        Some("lines with a blank other than space or tab beside the name")
    } else {
        Some("lines with `export`")
    }
}

/// Warns of the settings that a value swallows, and of characters that systemd rejects. The entry
/// begins in the line `first`.
fn check_entry(entry: &str, first: usize, warn: &mut impl FnMut(usize, &str)) {
    let is_rejected = |code: u32| matches!(code, 0 | 0xfdd0..=0xfdef) || code & 0xfffe == 0xfffe;
    for (number, line) in (first..).zip(entry.lines()) {
        if first < number && line.split_once('=').is_some_and(|(key, _)| name(key).is_some()) {
            let cause = "a quote or a backslash makes it part of the value";
            warn(number, &format!("not a setting, since {cause} in line {first}"));
        }
        if let Some(code) = line.chars().map(u32::from).find(|code| is_rejected(*code)) {
            warn(number, &format!("systemd may reject the whole file because of U+{code:04X}"));
        }
    }
}

/// The value at the beginning of a text, and the rest. Quoted parts may contain newlines, and
/// adjacent parts form one value.
fn value(text: &str) -> (String, &str) {
    let mut value = String::new();
    // Trailing blanks are removed unless they are quoted or escaped.
    let mut kept = 0;
    let mut is_bare = false;
    let mut characters = text.char_indices();
    while let Some((place, character)) = characters.next() {
        match character {
            '\n' | '\r' => {
                value.truncate(kept.max(value.trim_end().len()));
                return (value, &text[place..]);
            }
            '\\' => {
                if let Some((_, next)) = characters.next().filter(|(_, it)| !LINE_ENDS.contains(it))
                {
                    value.push(next);
                }
                (kept, is_bare) = (value.len(), true);
            }
            '\'' if !is_bare => {
                value.extend(characters.by_ref().map(|(_, next)| next).take_while(|c| *c != '\''));
                kept = value.len();
            }
            '"' if !is_bare => {
                double_quoted(&mut value, &mut characters);
                kept = value.len();
            }
            blank if blank.is_ascii_whitespace() && !is_bare => {}
            other => {
                value.push(other);
                is_bare = true;
            }
        }
    }
    value.truncate(kept.max(value.trim_end().len()));
    (value, "")
}

/// Reads up to the closing quote.
fn double_quoted(value: &mut String, characters: &mut std::str::CharIndices<'_>) {
    while let Some((_, character)) = characters.next() {
        match character {
            '"' => return,
            '\\' => match characters.next() {
                Some((_, '\n')) | None => {}
                Some((_, escaped)) if ESCAPED.contains(&escaped) => value.push(escaped),
                Some((_, other)) => value.extend(['\\', other]),
            },
            other => value.push(other),
        }
    }
}

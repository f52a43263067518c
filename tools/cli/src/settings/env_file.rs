//! Files of settings in the format of systemd (systemd.exec, `EnvironmentFile=`). A shell treats
//! `&`, `$` and blanks differently.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use model::error::Fatal;

use crate::base::failure::Failure;
use crate::base::{output, text};

/// The characters that a backslash escapes between double quotes. Before any other one the
/// backslash stays.
const ESCAPED: [char; 4] = ['"', '\\', '`', '$'];

/// The variables in a file, in order.
///
/// # Errors
/// If the file cannot be read, or is not UTF-8.
pub(crate) fn read(path: &Path) -> Result<Vec<(String, String)>, Failure> {
    let text = File::open(path).and_then(|file| text::read(BufReader::new(file)));
    let text = text.map_err(|error| {
        Failure::new(Fatal::Configuration, format!("cannot read {}: {error}", path.display()))
    })?;
    Ok(parse(&text, |line, what| output::note(&format!("{}, line {line}: {what}", path.display()))))
}

/// The variables in a text. `warn` gets the number of each line that systemd would ignore.
pub(crate) fn parse(text: &str, mut warn: impl FnMut(usize, &str)) -> Vec<(String, String)> {
    let (mut found, mut rest) = (Vec::new(), text);
    let (mut line, mut counted) = (1, 0);
    loop {
        rest = rest.trim_start();
        if rest.is_empty() {
            return found;
        }
        let end = rest.find(['\n', '\r']).unwrap_or(rest.len());
        let start = text.len() - rest.len();
        line += text[std::mem::replace(&mut counted, start)..start].matches('\n').count();
        let is_comment = rest.starts_with(['#', ';']);
        let Some((name, _)) = rest[..end].split_once('=').filter(|_| !is_comment) else {
            // The line is not quoted: it may be the rest of a secret.
            if !is_comment {
                warn(line, "ignored, since it has no `=`");
            }
            rest = &rest[end..];
            continue;
        };
        let (value, left) = value(&rest[name.len() + 1..]);
        rest = left;
        match name.split_whitespace().collect::<Vec<_>>()[..] {
            [name] => found.push((name.to_owned(), value)),
            ["export", name] => {
                warn(
                    line,
                    &format!("{name} is used here, but systemd ignores lines with `export`"),
                );
                found.push((name.to_owned(), value));
            }
            _ => {
                warn(line, &format!("ignored, since `{}` is not a variable name", name.trim_end()))
            }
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
                if let Some((_, next)) = characters.next().filter(|(_, next)| *next != '\n') {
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

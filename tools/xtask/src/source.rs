//! Separates a Rust file's code from its strings and comments, as far as the code rules need it.

/// A parsed Rust file. Line numbers count from 1.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// The lines without the content of strings and comments.
    pub(crate) code: Vec<String>,
    /// String literals as written, each with its first line.
    pub(crate) strings: Vec<(usize, String)>,
    /// Line comments with their `//`, each with its line.
    pub(crate) comments: Vec<(usize, String)>,
}

impl Source {
    pub(crate) fn parse(text: &str) -> Source {
        let mut source = Source { code: vec![String::new()], ..Source::default() };
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let length = if rest.starts_with("//") {
                let length = rest.find('\n').unwrap_or(rest.len());
                source.comments.push((source.code.len(), rest[..length].to_owned()));
                length
            } else if rest.starts_with("/*") {
                block_comment(rest)
            } else if let Some(delimiter) = Delimiter::begins(rest) {
                source.string(rest, &delimiter)
            } else {
                let length = character(rest).unwrap_or(first.len_utf8());
                source.code(&rest[..length]);
                length
            };
            if first == '/' && 1 < length {
                source.lines(&rest[..length]);
            }
            rest = &rest[length..];
        }
        source
    }

    /// Adds the string at the beginning of `text`; returns its length with both delimiters.
    fn string(&mut self, text: &str, delimiter: &Delimiter) -> usize {
        let content = &text[delimiter.open..];
        let length = delimiter.content(content);
        self.strings.push((self.code.len(), content[..length].to_owned()));
        self.code("\"");
        self.lines(&content[..length]);
        self.code("\"");
        (delimiter.open + length + delimiter.close.len()).min(text.len())
    }

    fn code(&mut self, text: &str) {
        for character in text.chars() {
            match character {
                '\n' => self.code.push(String::new()),
                _ => self.code.last_mut().expect("begins with one line").push(character),
            }
        }
    }

    /// Counts the lines of skipped text.
    fn lines(&mut self, text: &str) {
        for _ in text.matches('\n') {
            self.code.push(String::new());
        }
    }
}

struct Delimiter {
    /// The length of the opening one.
    open: usize,
    close: String,
    /// Whether a backslash escapes the next character.
    escapes: bool,
}

impl Delimiter {
    /// The delimiter at the beginning of `text`, if that is a string.
    fn begins(text: &str) -> Option<Delimiter> {
        let unprefixed = text.strip_prefix(['b', 'c']).unwrap_or(text);
        let prefix = text.len() - unprefixed.len();
        if unprefixed.starts_with('"') {
            return Some(Delimiter { open: prefix + 1, close: "\"".to_owned(), escapes: true });
        }
        let hashes = unprefixed.strip_prefix('r')?;
        let count = hashes.len() - hashes.trim_start_matches('#').len();
        if !hashes[count..].starts_with('"') {
            return None;
        }
        let close = format!("\"{}", "#".repeat(count));
        Some(Delimiter { open: prefix + 1 + count + 1, close, escapes: false })
    }

    /// The length of a string's content, up to its closing delimiter.
    fn content(&self, content: &str) -> usize {
        if !self.escapes {
            return content.find(&self.close).unwrap_or(content.len());
        }
        let mut escaped = false;
        for (place, character) in content.char_indices() {
            match character {
                _ if escaped => escaped = false,
                '\\' => escaped = true,
                '"' => return place,
                _ => {}
            }
        }
        content.len()
    }
}

/// The length of a block comment, which may be nested.
fn block_comment(text: &str) -> usize {
    let mut depth = 0_usize;
    let mut place = 0;
    while place < text.len() {
        let rest = &text[place..];
        if rest.starts_with("/*") {
            depth += 1;
            place += 2;
        } else if rest.starts_with("*/") {
            depth -= 1;
            place += 2;
            if depth == 0 {
                break;
            }
        } else {
            place += rest.chars().next().map_or(1, char::len_utf8);
        }
    }
    place
}

/// The length of a character literal or a word, so that neither a quote in a literal nor an `r` at
/// the end of a word begins a string. A lifetime is not a literal.
fn character(text: &str) -> Option<usize> {
    if let Some(literal) = text.strip_prefix('\'') {
        let content = if let Some(escape) = literal.strip_prefix('\\') {
            let length = escape.chars().next()?.len_utf8();
            1 + length + escape[length..].find('\'')?
        } else {
            literal.chars().next()?.len_utf8()
        };
        return literal[content..].starts_with('\'').then_some(content + 2);
    }
    let word = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    (0 < word).then_some(word)
}

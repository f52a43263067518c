//! The reader of JSON. It checks a text in one pass, and finds the parts of objects and lists where
//! they lie. It accepts what `serde_json` accepts, with unpaired surrogates.
//!
//! Nothing here recurses, and only a text of more than 64 levels needs memory. Most bytes of a text
//! are in strings, which are looked at many bytes at once. So an append costs little beside the
//! kernel's work for it.

/// The `depth_max` for stored texts, which may have any depth.
pub const ANY_DEPTH: usize = usize::MAX;

/// Reads a whole text, with at most `depth_max` levels of objects and lists. `None` if the text is
/// not valid, or is not what `read` wants.
#[inline]
pub fn scan<'a>(
    text: &'a str,
    depth_max: usize,
    read: impl FnOnce(&mut Scanner<'a>) -> Option<()>,
) -> Option<()> {
    let mut scanner = Scanner { text, rest: after_space(text.as_bytes()), depth_left: depth_max };
    read(&mut scanner)?;
    after_space(scanner.rest).is_empty().then_some(())
}

/// A place in a text.
#[derive(Debug)]
pub struct Scanner<'a> {
    text: &'a str,
    /// What is not read yet.
    rest: &'a [u8],
    depth_left: usize,
}

impl<'a> Scanner<'a> {
    /// Reads an object and visits its fields: the name as a JSON string, and the text of the value.
    #[inline]
    pub fn object(&mut self, mut visit: impl FnMut(&'a str, &'a str) -> Option<()>) -> Option<()> {
        let (text, depth_left) = (self.text, self.depth_left.checked_sub(1)?);
        self.rest = after_parts(after_byte(self.rest, b'{')?, b'}', |name| {
            let colon = after_string(after_byte(name, b'"')?)?;
            let value = after_colon(colon)?;
            let rest = after_value(value, depth_left)?;
            visit(between(text, name, colon)?, between(text, value, rest)?).map(|()| rest)
        })?;
        Some(())
    }

    /// Reads an object. `read` gets each name as a JSON string, and reads its value.
    #[inline]
    pub fn fields(
        &mut self,
        mut read: impl FnMut(&'a str, &mut Scanner<'a>) -> Option<()>,
    ) -> Option<()> {
        let (text, depth_left) = (self.text, self.depth_left.checked_sub(1)?);
        self.rest = after_parts(after_byte(self.rest, b'{')?, b'}', |name| {
            let colon = after_string(after_byte(name, b'"')?)?;
            let mut value = Scanner { text, rest: after_colon(colon)?, depth_left };
            read(between(text, name, colon)?, &mut value).map(|()| value.rest)
        })?;
        Some(())
    }

    /// Reads a list. `read` reads each element.
    #[inline]
    pub fn list(&mut self, mut read: impl FnMut(&mut Scanner<'a>) -> Option<()>) -> Option<()> {
        let (text, depth_left) = (self.text, self.depth_left.checked_sub(1)?);
        self.rest = after_parts(after_byte(self.rest, b'[')?, b']', |rest| {
            let mut element = Scanner { text, rest, depth_left };
            read(&mut element).map(|()| element.rest)
        })?;
        Some(())
    }

    /// The text that `read` passes.
    #[inline(always)]
    pub fn passed(&mut self, read: impl FnOnce(&mut Scanner<'a>) -> Option<()>) -> Option<&'a str> {
        let start = self.rest;
        read(self)?;
        between(self.text, start, self.rest)
    }

    #[inline(always)]
    pub fn value(&mut self) -> Option<()> {
        self.rest = after_value(self.rest, self.depth_left)?;
        Some(())
    }

    /// The first byte of the next value.
    #[inline]
    pub(crate) fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }
}

/// The members of a valid object, one at a time: the name as a JSON string, and the value's text.
#[derive(Debug)]
pub struct Members<'a> {
    pub(super) text: &'a str,
    /// The position after the opening brace, or after the last value that was read.
    pub(super) at: usize,
}

impl<'a> Members<'a> {
    /// `None` if the text is of another type.
    pub(super) fn of(text: &'a str) -> Option<Members<'a>> {
        let inside = after_byte(after_space(text.as_bytes()), b'{')?;
        Some(Members { text, at: text.len() - inside.len() })
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, &'a str);

    fn next(&mut self) -> Option<(&'a str, &'a str)> {
        let name = match after_space(&self.text.as_bytes()[self.at..]) {
            [b',', next @ ..] => after_space(next),
            first => first,
        };
        let colon = after_string(after_byte(name, b'"')?)?;
        let value = after_colon(colon)?;
        let rest = after_value(value, ANY_DEPTH)?;
        self.at = self.text.len() - rest.len();
        Some((between(self.text, name, colon)?, between(self.text, value, rest)?))
    }
}

/// The part of a text between two of its rests.
#[inline(always)]
fn between<'a>(text: &'a str, start: &[u8], end: &[u8]) -> Option<&'a str> {
    text.get(text.len().wrapping_sub(start.len())..text.len().wrapping_sub(end.len()))
}

// Each function below takes the rest of a text, and returns what follows one piece of JSON. The
// position thus stays in registers.

#[inline(always)]
fn after_value(rest: &[u8], depth_left: usize) -> Option<&[u8]> {
    match rest {
        [b'"', rest @ ..] => after_string(rest),
        [b'{' | b'[', ..] => after_container(rest, depth_left),
        _ => after_word(rest),
    }
}

/// An object or a list, with all that it contains.
fn after_container(mut rest: &[u8], depth_left: usize) -> Option<&[u8]> {
    let mut open = OpenContainers::default();
    'values: loop {
        rest = match rest {
            [b'"', rest @ ..] => after_string(rest)?,
            [b'{' | b'[', ..] if open.depth == depth_left => return None,
            [first @ (b'{' | b'['), inside @ ..] => {
                let (is_object, inside) = (*first == b'{', after_space(inside));
                let Some(after_empty) = after_byte(inside, closing_bracket(is_object)) else {
                    open.push(is_object);
                    rest = if is_object { after_name(inside)? } else { inside };
                    continue;
                };
                after_empty
            }
            _ => after_word(rest)?,
        };

        while let Some(is_object) = open.innermost() {
            rest = after_space(rest);
            if let Some(next) = after_byte(rest, b',').map(after_space) {
                rest = if is_object { after_name(next)? } else { next };
                continue 'values;
            }
            rest = after_byte(rest, closing_bracket(is_object))?;
            open.pop();
        }
        return Some(rest);
    }
}

#[inline(always)]
fn closing_bracket(is_object: bool) -> u8 {
    if is_object { b'}' } else { b']' }
}

/// A stack with one bit for each level, which is set for an object.
#[derive(Default)]
struct OpenContainers {
    depth: usize,
    /// The innermost level is the lowest bit.
    inner: u64,
    /// A word for every 64 levels around those.
    outer: Vec<u64>,
}

impl OpenContainers {
    #[inline(always)]
    fn push(&mut self, is_object: bool) {
        if self.is_between_words() {
            self.outer.push(self.inner);
        }
        self.inner = self.inner << 1 | u64::from(is_object);
        self.depth = self.depth.wrapping_add(1);
    }

    #[inline(always)]
    fn pop(&mut self) {
        self.depth = self.depth.wrapping_sub(1);
        self.inner >>= 1;
        if self.is_between_words() {
            self.inner = self.outer.pop().expect("`push` has saved it at this depth");
        }
    }

    #[inline(always)]
    fn is_between_words(&self) -> bool {
        self.depth != 0 && self.depth.is_multiple_of(u64::BITS as usize)
    }

    /// Whether the innermost level is an object.
    #[inline(always)]
    fn innermost(&self) -> Option<bool> {
        (self.depth != 0).then_some(self.inner & 1 == 1)
    }
}

/// A number, `true`, `false` or `null`.
fn after_word(rest: &[u8]) -> Option<&[u8]> {
    match rest {
        [b't', rest @ ..] => rest.strip_prefix(b"rue"),
        [b'f', rest @ ..] => rest.strip_prefix(b"alse"),
        [b'n', rest @ ..] => rest.strip_prefix(b"ull"),
        [b'-', rest @ ..] | rest => after_number(rest),
    }
}

/// A member's name with its colon.
#[inline(always)]
fn after_name(rest: &[u8]) -> Option<&[u8]> {
    after_colon(after_string(after_byte(rest, b'"')?)?)
}

/// The fields of an object or the elements of a list, up to its end.
#[inline(always)]
fn after_parts<'a>(
    rest: &'a [u8],
    end: u8,
    mut after_part: impl FnMut(&'a [u8]) -> Option<&'a [u8]>,
) -> Option<&'a [u8]> {
    let mut rest = after_space(rest);
    if let Some(rest) = after_byte(rest, end) {
        return Some(rest);
    }
    loop {
        match after_space(after_part(rest)?) {
            [b',', next @ ..] => rest = after_space(next),
            last => return after_byte(last, end),
        }
    }
}

#[inline(always)]
fn after_colon(rest: &[u8]) -> Option<&[u8]> {
    after_byte(after_space(rest), b':').map(after_space)
}

/// A string without its opening quote.
#[inline(always)]
fn after_string(rest: &[u8]) -> Option<&[u8]> {
    // Most names and tokens end within eight bytes.
    let Some(eight) = rest.first_chunk::<8>() else { return after_long_string(rest) };
    let plain = specials(u64::from_le_bytes(*eight)).trailing_zeros() as usize / 8;
    match rest.get(plain..)? {
        [b'"', rest @ ..] => Some(rest),
        unread => after_long_string(unread),
    }
}

fn after_long_string(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        rest = match rest.get(plain_bytes(rest)..)? {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', rest @ ..] => rest,
            [b'\\', b'u', rest @ ..] => {
                let (digits, rest) = rest.split_first_chunk::<4>()?;
                digits.iter().all(u8::is_ascii_hexdigit).then_some(rest)?
            }
            // A control character, another escape, or the end of the text.
            _ => return None,
        };
    }
}

/// A number without its sign.
fn after_number(rest: &[u8]) -> Option<&[u8]> {
    let mut rest = match rest {
        [b'0', b'0'..=b'9', ..] => return None,
        _ => after_digits(rest)?,
    };
    if let [b'.', fraction @ ..] = rest {
        rest = after_digits(fraction)?;
    }
    match rest {
        [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] => {
            after_digits(exponent)
        }
        _ => Some(rest),
    }
}

/// At least one digit.
fn after_digits(mut rest: &[u8]) -> Option<&[u8]> {
    rest.first().filter(|first| first.is_ascii_digit())?;
    while let [b'0'..=b'9', next @ ..] = rest {
        rest = next;
    }
    Some(rest)
}

#[inline(always)]
fn after_space(mut rest: &[u8]) -> &[u8] {
    while let [b' ' | b'\n' | b'\r' | b'\t', next @ ..] = rest {
        rest = next;
    }
    rest
}

#[inline(always)]
fn after_byte(rest: &[u8], wanted: u8) -> Option<&[u8]> {
    rest.split_first().filter(|(first, _)| **first == wanted).map(|(_, rest)| rest)
}

/// Bytes that are looked at together. The compiler makes vector instructions of it.
const MANY: usize = 32;

/// Whether a byte of a string is its end, an escape, or a control character, which must be escaped.
fn is_special(byte: u8) -> bool {
    // Without a branch, so that the compiler can look at many bytes at once. The flipped bit swaps
    // the quote with the space, which saves a comparison.
    (byte ^ 2 <= b' ') | (byte == b'\\')
}

/// The number of bytes in front of the first special one.
fn plain_bytes(text: &[u8]) -> usize {
    let mut rest = text;
    // Longer names end here.
    if let Some((eight, after)) = text.split_first_chunk::<8>() {
        let special = specials(u64::from_le_bytes(*eight));
        if special != 0 {
            return special.trailing_zeros() as usize / 8;
        }
        rest = after;
    }
    while let Some((many, after)) = rest.split_first_chunk::<MANY>() {
        if many.iter().fold(false, |any, byte| any | is_special(*byte)) {
            break;
        }
        rest = after;
    }
    while let Some((eight, after)) = rest.split_first_chunk::<8>() {
        let special = specials(u64::from_le_bytes(*eight));
        if special != 0 {
            return text.len() - rest.len() + special.trailing_zeros() as usize / 8;
        }
        rest = after;
    }
    let last = rest.iter().position(|byte| is_special(*byte)).unwrap_or(rest.len());
    text.len() - rest.len() + last
}

/// The highest bit of each special byte among eight. Bits above the lowest one may be wrong.
#[inline]
fn specials(bytes: u64) -> u64 {
    const ONES: u64 = u64::MAX / 255;
    const HIGHEST: u64 = ONES << 7;
    // A byte below `least` borrows from the next byte.
    let below = |bytes: u64, least: u8| bytes.wrapping_sub(ONES * u64::from(least)) & !bytes;
    let is = |other: u8| below(bytes ^ (ONES * u64::from(other)), 1);
    (below(bytes, b' ') | is(b'"') | is(b'\\')) & HIGHEST
}

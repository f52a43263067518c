//! Reads a JSON text once from its beginning to its end: checks that it is valid, and finds the
//! parts of objects and lists where they lie. What it accepts is what `serde_json` accepts, up to a
//! depth.
//!
//! No memory is allocated, and most bytes of a text are in strings, which are looked at many bytes
//! at once. So an append costs little beside the kernel's work for it.

/// Reads a whole text, with at most `depth_max` levels of objects and lists. `None` if the text is
/// not valid, or is not what `read` wants.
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
    pub(crate) fn object(
        &mut self,
        mut visit: impl FnMut(&'a str, &'a str) -> Option<()>,
    ) -> Option<()> {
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
    pub(crate) fn fields(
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
    pub fn list(&mut self, mut read: impl FnMut(&mut Scanner<'a>) -> Option<()>) -> Option<()> {
        let (text, depth_left) = (self.text, self.depth_left.checked_sub(1)?);
        self.rest = after_parts(after_byte(self.rest, b'[')?, b']', |rest| {
            let mut element = Scanner { text, rest, depth_left };
            read(&mut element).map(|()| element.rest)
        })?;
        Some(())
    }

    /// The text that `read` passes.
    pub fn passed(&mut self, read: impl FnOnce(&mut Scanner<'a>) -> Option<()>) -> Option<&'a str> {
        let start = self.rest;
        read(self)?;
        between(self.text, start, self.rest)
    }

    pub fn value(&mut self) -> Option<()> {
        self.rest = after_value(self.rest, self.depth_left)?;
        Some(())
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
        _ => after_other_value(rest, depth_left),
    }
}

fn after_other_value(rest: &[u8], depth_left: usize) -> Option<&[u8]> {
    match rest {
        [b'{', rest @ ..] => {
            let depth_left = depth_left.checked_sub(1)?;
            after_parts(rest, b'}', |name| {
                after_value(after_colon(after_string(after_byte(name, b'"')?)?)?, depth_left)
            })
        }
        [b'[', rest @ ..] => {
            let depth_left = depth_left.checked_sub(1)?;
            after_parts(rest, b']', |element| after_value(element, depth_left))
        }
        [b't', rest @ ..] => rest.strip_prefix(b"rue"),
        [b'f', rest @ ..] => rest.strip_prefix(b"alse"),
        [b'n', rest @ ..] => rest.strip_prefix(b"ull"),
        [b'-', rest @ ..] | rest => after_number(rest),
    }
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
    if let Some(eight) = rest.first_chunk::<8>() {
        let plain = specials(u64::from_le_bytes(*eight)).trailing_zeros() as usize / 8;
        if let Some([b'"', rest @ ..]) = rest.get(plain..) {
            return Some(rest);
        }
    }
    after_long_string(rest)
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
    // Most strings are names, and end here.
    for _ in 0..2 {
        let Some((eight, after)) = rest.split_first_chunk::<8>() else { break };
        let special = specials(u64::from_le_bytes(*eight));
        if special != 0 {
            return text.len() - rest.len() + special.trailing_zeros() as usize / 8;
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
fn specials(bytes: u64) -> u64 {
    const ONES: u64 = u64::MAX / 255;
    const HIGHEST: u64 = ONES << 7;
    // A byte below `least` borrows from the next byte.
    let below = |bytes: u64, least: u8| bytes.wrapping_sub(ONES * u64::from(least)) & !bytes;
    let is = |other: u8| below(bytes ^ (ONES * u64::from(other)), 1);
    (below(bytes, b' ') | is(b'"') | is(b'\\')) & HIGHEST
}

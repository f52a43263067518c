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
    let mut scanner = Scanner { text, rest: text.as_bytes(), depth_left: depth_max };
    scanner.skip_space();
    read(&mut scanner)?;
    scanner.skip_space();
    scanner.rest.is_empty().then_some(())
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
    pub(crate) fn object(
        &mut self,
        mut visit: impl FnMut(&'a str, &'a str) -> Option<()>,
    ) -> Option<()> {
        self.next_is(b'{')?;
        self.parts(b'}', |scanner| {
            let name = scanner.passed(Scanner::name)?;
            scanner.skip_colon()?;
            visit(name, scanner.passed(Scanner::value)?)
        })
    }

    /// Reads a list. `read` reads each element.
    pub fn list(&mut self, read: impl FnMut(&mut Scanner<'a>) -> Option<()>) -> Option<()> {
        self.next_is(b'[')?;
        self.parts(b']', read)
    }

    /// The text that `read` passes.
    #[inline(always)]
    pub fn passed(&mut self, read: impl FnOnce(&mut Scanner<'a>) -> Option<()>) -> Option<&'a str> {
        let start = self.text.len() - self.rest.len();
        read(self)?;
        self.text.get(start..self.text.len() - self.rest.len())
    }

    pub fn value(&mut self) -> Option<()> {
        match self.next()? {
            b'"' => self.string(),
            b'{' => self.parts(b'}', |scanner| {
                scanner.name()?;
                scanner.skip_colon()?;
                scanner.value()
            }),
            b'[' => self.parts(b']', Scanner::value),
            b't' => self.word(b"rue"),
            b'f' => self.word(b"alse"),
            b'n' => self.word(b"ull"),
            b'-' => {
                let first = self.next()?;
                self.number(first)
            }
            first => self.number(first),
        }
    }

    /// The fields of an object or the elements of a list, up to its end.
    fn parts(
        &mut self,
        end: u8,
        mut read: impl FnMut(&mut Scanner<'a>) -> Option<()>,
    ) -> Option<()> {
        self.depth_left = self.depth_left.checked_sub(1)?;
        self.skip_space();
        if self.rest.first() == Some(&end) {
            self.next();
        } else {
            loop {
                read(self)?;
                self.skip_space();
                match self.next()? {
                    b',' => self.skip_space(),
                    other if other == end => break,
                    _ => return None,
                }
            }
        }
        self.depth_left += 1;
        Some(())
    }

    #[inline(always)]
    fn name(&mut self) -> Option<()> {
        self.next_is(b'"')?;
        self.string()
    }

    #[inline(always)]
    fn skip_colon(&mut self) -> Option<()> {
        self.skip_space();
        self.next_is(b':')?;
        self.skip_space();
        Some(())
    }

    /// The rest of a string.
    #[inline(always)]
    fn string(&mut self) -> Option<()> {
        // Most names and tokens end within eight bytes.
        if let Some(eight) = self.rest.first_chunk::<8>() {
            let plain = specials(u64::from_le_bytes(*eight)).trailing_zeros() as usize / 8;
            if let Some([b'"', rest @ ..]) = self.rest.get(plain..) {
                self.rest = rest;
                return Some(());
            }
        }
        self.long_string()
    }

    fn long_string(&mut self) -> Option<()> {
        loop {
            self.rest = self.rest.get(plain_bytes(self.rest)..)?;
            match self.next()? {
                b'"' => return Some(()),
                b'\\' => match self.next()? {
                    b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => {}
                    b'u' => {
                        let (digits, rest) = self.rest.split_first_chunk::<4>()?;
                        if !digits.iter().all(u8::is_ascii_hexdigit) {
                            return None;
                        }
                        self.rest = rest;
                    }
                    _ => return None,
                },
                // A control character.
                _ => return None,
            }
        }
    }

    fn word(&mut self, letters: &[u8]) -> Option<()> {
        self.rest = self.rest.strip_prefix(letters)?;
        Some(())
    }

    /// A number after its sign.
    fn number(&mut self, first: u8) -> Option<()> {
        match first {
            b'0' if self.rest.first().is_some_and(u8::is_ascii_digit) => return None,
            b'0' => {}
            b'1'..=b'9' => self.skip_digits(),
            _ => return None,
        }
        if let [b'.', rest @ ..] = self.rest {
            self.rest = rest;
            self.digits()?;
        }
        if let [b'e' | b'E', rest @ ..] = self.rest {
            self.rest = rest;
            if let [b'+' | b'-', rest @ ..] = self.rest {
                self.rest = rest;
            }
            self.digits()?;
        }
        Some(())
    }

    /// At least one digit.
    fn digits(&mut self) -> Option<()> {
        self.rest.first().filter(|first| first.is_ascii_digit())?;
        self.skip_digits();
        Some(())
    }

    fn skip_digits(&mut self) {
        while let [b'0'..=b'9', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    #[inline(always)]
    fn skip_space(&mut self) {
        while let [b' ' | b'\n' | b'\r' | b'\t', rest @ ..] = self.rest {
            self.rest = rest;
        }
    }

    #[inline(always)]
    fn next(&mut self) -> Option<u8> {
        let (first, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(*first)
    }

    #[inline(always)]
    fn next_is(&mut self, wanted: u8) -> Option<()> {
        (self.next()? == wanted).then_some(())
    }
}

/// Bytes that are looked at together. The compiler makes vector instructions of it.
const MANY: usize = 32;

/// Whether a byte of a string is its end, an escape, or a control character, which must be escaped.
fn is_special(byte: u8) -> bool {
    // Without a branch, so that the compiler can look at many bytes at once.
    (byte == b'"') | (byte == b'\\') | (byte < b' ')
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
        if many.iter().fold(0, |any, byte| any | u8::from(is_special(*byte))) != 0 {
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

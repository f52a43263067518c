//! The canonical form of JSON, from text to text. Fields are sorted by name, and of several with
//! one name only the last stays. There is no white space, strings have as few escapes as possible,
//! and numbers stay as they were written (so `1` and `1.0` differ). Two texts have the same form
//! only if they have the same meaning.
//!
//! No tree of values is built. The form grows in one buffer, and the fields of an object are sorted
//! once its end is reached. So it takes about as much memory as the text, and linear time except
//! for the sorting.

use std::cmp::Ordering;

use memchr::memchr;

use crate::json::quoted;
use crate::json::scan::{ANY_DEPTH, Scanner, scan};
use crate::json::surrogates::{ESCAPE_BYTES, find_unpaired};
use crate::limits::JSON_DEPTH_MAX;

/// Space for what follows a payload in a fingerprint, so that a large form is not copied for it.
const USUAL_REST_BYTES: usize = 256;

/// Appends the canonical form of a JSON text to `out`. An unpaired surrogate stays an escape, in
/// lower case. `None` if the text nests deeper than [`JSON_DEPTH_MAX`] or is not JSON.
pub fn write_form(text: &str, out: &mut Vec<u8>) -> Option<()> {
    Writer::write(text, out, &mut Scratch::default())
}

/// [`write_form`], but also `None` for a text with an unpaired surrogate. A session's metadata
/// must pass this, since replicas decode it.
pub fn canonicalize(text: &str, out: &mut Vec<u8>) -> Option<()> {
    write_form(text, out).filter(|()| find_unpaired(text).is_none())
}

/// A JSON text of a fingerprint.
#[derive(Debug, Clone, Copy)]
pub enum Part<'a> {
    /// Any JSON.
    Text(&'a str),
    /// A text that is its own canonical form, as a string without escapes is.
    Form(&'a str),
}

/// Computes fingerprints, and keeps its memory from one to the next.
#[derive(Debug, Default)]
pub struct Fingerprinter {
    form: Vec<u8>,
    scratch: Scratch,
}

impl Fingerprinter {
    /// Digest of the canonical forms of JSON texts. Two lists of texts have the same digest only if
    /// they have the same meaning, up to the strength of 128 bits of BLAKE3. `None` as for
    /// [`write_form`].
    pub fn fingerprint(&mut self, parts: &[Part<'_>]) -> Option<[u8; 16]> {
        self.form.clear();
        for part in parts {
            match part {
                Part::Form(form) | Part::Text(form @ "{}") => {
                    self.form.extend_from_slice(form.as_bytes())
                }
                Part::Text(text) => {
                    self.form.reserve(text.len() + USUAL_REST_BYTES);
                    self.scratch.members.clear();
                    Writer::write(text, &mut self.form, &mut self.scratch)?;
                }
            }
            // This byte cannot occur in a canonical form, so it separates adjacent ones.
            self.form.push(b'\n');
        }
        Some(digest(&self.form))
    }

    /// Frees the memory if a long text has enlarged it.
    #[inline]
    pub fn shrink(&mut self) {
        const KEPT_BYTES_MAX: usize = 16 * 1024;
        if KEPT_BYTES_MAX < self.form.capacity() {
            *self = Fingerprinter::default();
        }
    }
}

/// [`Fingerprinter::fingerprint`] for a single list of texts.
pub fn fingerprint(texts: &[&str]) -> Option<[u8; 16]> {
    let parts: Vec<Part<'_>> = texts.iter().map(|text| Part::Text(text)).collect();
    Fingerprinter::default().fingerprint(&parts)
}

/// The fingerprint of a list of fingerprints, each as a JSON string of 32 digits, the last byte
/// first.
pub fn fingerprint_of(fingerprints: impl ExactSizeIterator<Item = [u8; 16]>) -> [u8; 16] {
    const LINE: [u8; 35] = *b"\"0123456789abcdef0123456789abcdef\"\n";
    let digit = |half: u8| half.wrapping_add(if half < 10 { b'0' } else { b'a' - 10 });
    let mut form = Vec::with_capacity(fingerprints.len() * LINE.len());
    for fingerprint in fingerprints {
        let mut line = LINE;
        for (pair, byte) in line[1..].as_chunks_mut().0.iter_mut().zip(fingerprint.iter().rev()) {
            *pair = [digit(byte >> 4), digit(byte & 15)];
        }
        form.extend_from_slice(&line);
    }
    digest(&form)
}

fn digest(form: &[u8]) -> [u8; 16] {
    let mut digest = [0; 16];
    digest.copy_from_slice(&blake3::hash(form).as_bytes()[..16]);
    digest
}

struct Writer<'a> {
    /// Whether a string of the text has to be decoded.
    needs_decoding: bool,
    out: &'a mut Vec<u8>,
    scratch: &'a mut Scratch,
}

/// Memory for the fields of objects.
#[derive(Debug, Default)]
struct Scratch {
    /// Fields of the objects in progress, innermost last.
    members: Vec<Member>,
    /// Space for sorting fields.
    sorted: Vec<u8>,
}

/// A field in `out`, as half-open ranges: the name with its quotes is `[start, name_end)`, the
/// whole field with a comma is `[start, end)`.
#[derive(Debug, Clone, Copy)]
struct Member {
    start: usize,
    name_end: usize,
    end: usize,
}

impl Member {
    /// Orders two fields by their names, without the quotes.
    #[inline]
    fn compare(&self, other: &Member, out: &[u8]) -> Ordering {
        let [own, other] = [self, other].map(|it| &out[it.start + 1..it.name_end - 1]);
        // The first letter mostly decides, and needs no call.
        own.first().cmp(&other.first()).then_with(|| own.cmp(other))
    }
}

impl Writer<'_> {
    fn write(text: &str, out: &mut Vec<u8>, scratch: &mut Scratch) -> Option<()> {
        let mut writer = Writer { needs_decoding: !has_only_canonical_escapes(text), out, scratch };
        scan(text, ANY_DEPTH, |scanner| writer.value(scanner, 0))
    }

    #[inline(always)]
    fn value(&mut self, scanner: &mut Scanner<'_>, depth: usize) -> Option<()> {
        if depth > JSON_DEPTH_MAX {
            return None;
        }
        match scanner.peek()? {
            b'{' => self.object(scanner, depth),
            b'[' => self.array(scanner, depth),
            _ => self.scalar(scanner.passed(Scanner::value)?),
        }
    }

    fn array(&mut self, scanner: &mut Scanner<'_>, depth: usize) -> Option<()> {
        self.out.push(b'[');
        scanner.list(|element| self.value(element, depth + 1).map(|()| self.out.push(b',')))?;
        self.close(b']');
        Some(())
    }

    fn object(&mut self, scanner: &mut Scanner<'_>, depth: usize) -> Option<()> {
        self.out.push(b'{');
        let first = self.scratch.members.len();
        let mut is_sorted = true;
        scanner.fields(|name, value| {
            let start = self.out.len();
            self.scalar(name)?;
            let name_end = self.out.len();
            self.out.push(b':');
            self.value(value, depth + 1)?;
            self.out.push(b',');

            let member = Member { start, name_end, end: self.out.len() };
            let previous = self.scratch.members[first..].last();
            is_sorted =
                is_sorted && previous.is_none_or(|it| it.compare(&member, self.out).is_lt());
            self.scratch.members.push(member);
            Some(())
        })?;

        if !is_sorted {
            self.sort(first);
        }
        self.scratch.members.truncate(first);
        self.close(b'}');
        Some(())
    }

    /// Writes a closing bracket, in the place of the comma after the last part.
    #[inline]
    fn close(&mut self, bracket: u8) {
        match self.out.last_mut() {
            Some(comma @ b',') => *comma = bracket,
            _ => self.out.push(bracket),
        }
    }

    /// Sorts the fields from `first` on, and keeps each name once.
    fn sort(&mut self, first: usize) {
        let Scratch { members, sorted } = self.scratch;
        let members = &mut members[first..];
        let start = members.first().map_or(self.out.len(), |member| member.start);
        // Stable, so that of several fields with one name the last stays last.
        members.sort_by(|a, b| a.compare(b, self.out));

        sorted.clear();
        for (at, member) in members.iter().enumerate() {
            if members.get(at + 1).is_none_or(|next| next.compare(member, self.out).is_ne()) {
                sorted.extend_from_slice(&self.out[member.start..member.end]);
            }
        }
        self.out.truncate(start);
        self.out.extend_from_slice(sorted);
    }

    /// Writes a string, a number, `true`, `false` or `null`.
    #[inline(always)]
    fn scalar(&mut self, json: &str) -> Option<()> {
        if self.needs_decoding && !has_only_canonical_escapes(json) {
            return self.decoded_string(json);
        }
        self.out.extend_from_slice(json.as_bytes());
        Some(())
    }

    fn decoded_string(&mut self, json: &str) -> Option<()> {
        let Ok(decoded) = serde_json::from_str::<String>(json) else {
            return self.string_with_surrogates(&json[1..json.len() - 1]);
        };
        serde_json::to_writer(&mut *self.out, &decoded).expect("memory takes every write");
        Some(())
    }

    /// Writes a string from the text between its quotes. The form of a valid string never escapes
    /// a surrogate, so it differs from all of these.
    fn string_with_surrogates(&mut self, mut rest: &str) -> Option<()> {
        self.out.push(b'"');
        while let Some(at) = find_unpaired(rest) {
            self.part_of_string(&rest[..at])?;
            let escape = &rest.as_bytes()[at..at + ESCAPE_BYTES];
            self.out.extend(escape.iter().map(u8::to_ascii_lowercase));
            rest = &rest[at + ESCAPE_BYTES..];
        }
        self.part_of_string(rest)?;
        self.out.push(b'"');
        Some(())
    }

    fn part_of_string(&mut self, part: &str) -> Option<()> {
        if part.contains('\\') {
            let form = quoted(&serde_json::from_str::<String>(&format!("\"{part}\"")).ok()?);
            self.out.extend_from_slice(&form.as_bytes()[1..form.len() - 1]);
        } else {
            self.out.extend_from_slice(part.as_bytes());
        }
        Some(())
    }
}

/// Whether the canonical form writes each escape of a text in the same way, as it does for most
/// prose.
fn has_only_canonical_escapes(text: &str) -> bool {
    let mut rest = text.as_bytes();
    while let Some(at) = memchr(b'\\', rest) {
        match &rest[at + 1..] {
            [b'"' | b'\\' | b'n' | b'r' | b't', after @ ..] => rest = after,
            _ => return false,
        }
    }
    true
}

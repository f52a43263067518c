//! Forms: a sample fragment, with holes where similar events have other strings or numbers.

use std::ops::Range;

use super::envelope::{BEFORE_TYPE, Shortened, Split};
use super::varint::Input;
use crate::json::string_end;

/// The holes of one form; the bits of [`Changes`].
pub(super) const HOLES_MAX: usize = u16::BITS as usize;

/// The text of one event for each hole.
pub(super) type Values<'a> = [&'a [u8]; HOLES_MAX];

/// What the events of a lane have in common. A hole is the text between the quotes of a string, or
/// a number. It is never a name, so all events of a form have the same structure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Form {
    pub(super) sample: Box<[u8]>,
    /// Ascending, and apart from each other.
    pub(super) holes: Box<[Range<usize>]>,
}

/// How a row differs from the previous row of its lane, with one bit for each hole.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Changes {
    /// The row has a value for these holes.
    pub(super) given: u16,
    /// These numbers have grown by one.
    pub(super) counted: u16,
}

impl Form {
    /// The fragment of one of the form's events.
    pub fn sample(&self) -> &[u8] {
        &self.sample
    }

    /// The holes' places in the sample.
    pub fn holes(&self) -> &[Range<usize>] {
        &self.holes
    }

    /// The form of a fragment that has the structure and the type of another sample. It keeps the
    /// holes of that sample, and gets one for each further difference.
    pub(super) fn between(sample: &[u8], known: &[Range<usize>], fragment: &[u8]) -> Option<Form> {
        let (mut old, mut new, mut holes) = (0, 0, Vec::new());
        while let (Some(a), Some(b)) = (sample.get(old), fragment.get(new)) {
            let (was, is) = match (a, b) {
                (b'"', b'"') => (text_at(sample, old + 1), text_at(fragment, new + 1)),
                (b'-' | b'0'..=b'9', b'-' | b'0'..=b'9') => {
                    (number_at(sample, old), number_at(fragment, new))
                }
                _ if a == b => {
                    (old, new) = (old + 1, new + 1);
                    continue;
                }
                _ => return None,
            };
            let quote = usize::from(*a == b'"');
            (old, new) = (was.end + quote, is.end + quote);
            if known.contains(&was) || sample[was] != fragment[is.clone()] {
                let is_name = fragment.get(new..)?.trim_ascii_start().starts_with(b":");
                if is_name || is.start <= BEFORE_TYPE.len() || holes.len() == HOLES_MAX {
                    return None;
                }
                holes.push(is);
            }
        }
        let is_whole = old == sample.len() && new == fragment.len();
        is_whole.then(|| Form { sample: fragment.into(), holes: holes.into() })
    }

    /// Whether a fragment has this form. If it has, `values` holds the texts of its holes.
    #[inline]
    pub(super) fn fits<'a>(&self, fragment: &'a [u8], values: &mut Values<'a>) -> bool {
        self.fits_within((0..self.sample.len(), 0..self.holes.len()), fragment, values)
    }

    /// The same for a range of the sample, and the holes in it.
    #[inline(always)]
    fn fits_within<'a>(
        &self,
        (range, holes): (Range<usize>, Range<usize>),
        text: &'a [u8],
        values: &mut Values<'a>,
    ) -> bool {
        if holes.is_empty() {
            return *text == self.sample[range];
        }
        let (mut copied, mut rest) = (range.start, text);
        for (hole, value) in self.holes[holes.clone()].iter().zip(&mut values[holes]) {
            let fixed = &self.sample[copied..hole.start];
            let Some(after) = rest.strip_prefix(fixed) else { return false };
            let found = if self.is_text(hole) { text_at(after, 0) } else { number_at(after, 0) };
            (*value, rest) = after.split_at(found.end);
            copied = hole.end;
        }
        *rest == self.sample[copied..range.end]
    }

    /// The numbers of the holes that lie within a range of the sample.
    pub(super) fn holes_within(&self, range: &Range<usize>) -> Range<usize> {
        let first = self.holes.partition_point(|hole| hole.start < range.start);
        first..first + self.holes[first..].partition_point(|hole| hole.end <= range.end)
    }

    pub(super) fn is_text(&self, hole: &Range<usize>) -> bool {
        self.sample[..hole.start].ends_with(b"\"")
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.sample.len() + size_of_val(&*self.holes)
    }
}

/// Where a form's sample has the parts of its short form. With it, a short form is compared with
/// the sample part by part, and is not expanded.
#[derive(Debug)]
pub(super) struct SampleParts {
    present: u16,
    /// Each part's range in the sample, and its range of holes.
    parts: Box<[[Range<u16>; 2]]>,
}

impl SampleParts {
    /// `None` if a hole lies outside the parts, or in a part that the sample repeats.
    pub(super) fn of(form: &Form) -> Option<SampleParts> {
        let narrow = |it: Range<usize>| Some(it.start.try_into().ok()?..it.end.try_into().ok()?);
        let (present, places) = Split::of_text(&form.sample).places(&form.sample);
        let mut covered = 0;
        let part = |(range, is_repeated): (Range<usize>, bool)| {
            let holes = form.holes_within(&range);
            covered += if is_repeated { 0 } else { holes.len() };
            Some([narrow(range)?, narrow(holes)?])
        };
        let parts = places.map(part).collect::<Option<_>>()?;
        (covered == form.holes.len()).then_some(SampleParts { present, parts })
    }

    /// [`Form::fits`] for a short form. `None` if only the whole text can tell.
    #[inline]
    pub(super) fn fit<'a>(
        &self,
        form: &Form,
        short: Shortened<'a>,
        values: &mut Values<'a>,
    ) -> Option<bool> {
        let wide = |range: &Range<u16>| usize::from(range.start)..usize::from(range.end);
        let mut input = Input(short.bytes);
        input.number().filter(|present| *present == u64::from(self.present))?;
        for [range, holes] in &self.parts {
            // The text omits the names of some empty parts.
            let part = input.bytes().filter(|part| !part.is_empty())?;
            if !form.fits_within((wide(range), wide(holes)), part, values) {
                return Some(false);
            }
        }
        Some(true)
    }

    pub(super) fn held_bytes(&self) -> usize {
        size_of_val(&*self.parts)
    }
}

/// The text of a string that begins at `at`, without the closing quote.
fn text_at(bytes: &[u8], at: usize) -> Range<usize> {
    at..string_end(bytes, at).saturating_sub(1).max(at)
}

fn number_at(bytes: &[u8], at: usize) -> Range<usize> {
    let is_part = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
    at..at + bytes[at..].iter().take_while(is_part).count()
}

/// The number that is written with exactly these digits. Its successor fits into 64 bits too.
#[inline]
pub(super) fn counter(digits: &[u8]) -> Option<u64> {
    if !matches!(digits, [b'0'] | [b'1'..=b'9', ..]) || 18 < digits.len() {
        return None;
    }
    let add =
        |sum: u64, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'));
    digits.iter().try_fold(0, add)
}

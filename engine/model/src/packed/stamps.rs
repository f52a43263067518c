//! The seq and the time that the server writes around a fragment.

use bytes::Bytes;

use super::envelope::{Shortened, Split, leading_type};
use super::fragment::FragmentRef;
use super::varint::Input;
use crate::api::{Event, Outline};
use crate::ids::{MICROS_MAX, Micros, Seq};

const BEFORE_SEQ: &[u8] = br#"{"seq":"#;
const BEFORE_TIME: &[u8] = br#","inserted_at":""#;
const END: &[u8] = br#""}"#;
/// `2026-01-31T12:00:00.000000Z`
const TIME_BYTES: usize = 27;
/// Bytes of an event beside its fragment and the digits of its seq.
const FIXED_BYTES: usize =
    BEFORE_SEQ.len() + ",".len() + BEFORE_TIME.len() + TIME_BYTES + END.len();
const SECOND_BYTES: usize = 20;
const SECOND: u64 = 1_000_000;

/// Writes and reads the text around fragments. It keeps the text of the latest second, since
/// formatting a date takes longer than the rest of an event.
#[derive(Debug, Default)]
pub struct Stamps {
    second: Option<u64>,
    text: [u8; TIME_BYTES],
}

impl Stamps {
    /// The most bytes that an event has beside its fragment.
    pub const BYTES_MAX: usize = FIXED_BYTES + "18446744073709551615".len();

    /// The bytes that the event with this seq has beside its fragment.
    #[inline]
    pub(super) fn bytes(seq: Seq) -> usize {
        FIXED_BYTES + seq.0.checked_ilog10().unwrap_or(0) as usize + 1
    }

    /// Those of these bytes that precede the fragment.
    #[inline]
    pub(super) fn bytes_before(seq: Seq) -> usize {
        Stamps::bytes(seq) - BEFORE_TIME.len() - TIME_BYTES - END.len()
    }

    /// The type of an event as JSON; `None` if only parsing can tell.
    pub(crate) fn type_of(json: &[u8]) -> Option<&[u8]> {
        leading_type(after_seq(json)?)
    }

    /// The outline of an event as JSON; `None` if only parsing can tell.
    pub(crate) fn outline_of(json: &[u8]) -> Option<Outline> {
        let rest = after_seq(json)?;
        let (front, _) = rest.strip_suffix(END)?.split_last_chunk::<TIME_BYTES>()?;
        Split::of_text(front.strip_suffix(BEFORE_TIME)?).stored_outline(json.len() - rest.len())
    }

    /// An event in memory of its own.
    pub fn event(&mut self, (seq, at): (Seq, Micros), fragment: FragmentRef<'_>) -> Event {
        let mut json = Vec::with_capacity(fragment.text_bytes() + Stamps::BYTES_MAX);
        let mut outline = None;
        self.write(&mut json, (seq, at), |json| match fragment {
            FragmentRef::Short(short) => {
                let split = short.split();
                outline = split.outline(json.len());
                split.write_text(json);
            }
            FragmentRef::Expanded(text) => {
                outline = Split::of_text(text).outline(json.len());
                json.extend_from_slice(text);
            }
            FragmentRef::Other(text) => json.extend_from_slice(text),
        });
        Event::outlined(seq, Bytes::from(json), outline)
    }

    /// An event without JSON: the fragment's short form, and the time. `None` if only parsing can
    /// find the payload.
    pub fn short_event((seq, at): (Seq, Micros), fragment: FragmentRef<'_>) -> Option<Event> {
        let split = match fragment {
            FragmentRef::Short(short) => short.split(),
            FragmentRef::Expanded(text) => Split::of_text(text),
            FragmentRef::Other(_) => return None,
        };
        let digits = seq.0.checked_ilog10()? as usize + 1;
        let json_bytes = fragment.text_bytes() + FIXED_BYTES + digits;
        let outline = split.short_outline()?.of_short_event(json_bytes)?;
        let short_bytes = split.short_bytes();
        let mut bytes = Vec::with_capacity(short_bytes + size_of::<u64>());
        match fragment {
            // Another program may have written longer varints, which the outline does not count.
            FragmentRef::Short(it) if it.bytes.len() == short_bytes => {
                bytes.extend_from_slice(it.bytes)
            }
            _ => split.write_short(&mut bytes),
        }
        bytes.extend_from_slice(&at.0.to_le_bytes());
        Some(Event::outlined(seq, bytes.into(), Some(outline)))
    }

    /// A [short event](Stamps::short_event) as JSON.
    pub(crate) fn expanded(event: &Event) -> Event {
        let (short, at) = event.json.split_last_chunk().expect("it ends with its time");
        let short = Shortened::take(&mut Input(short)).expect("it begins with its short form");
        let at = Micros(u64::from_le_bytes(*at));
        Stamps::default().event((event.seq, at), FragmentRef::Short(short))
    }

    /// Appends an event whose fragment `put` writes.
    #[inline]
    pub(super) fn write(
        &mut self,
        out: &mut Vec<u8>,
        (seq, at): (Seq, Micros),
        put: impl FnOnce(&mut Vec<u8>),
    ) {
        out.extend_from_slice(BEFORE_SEQ);
        out.extend_from_slice(itoa::Buffer::new().format(seq.0).as_bytes());
        out.push(b',');
        put(out);
        out.extend_from_slice(BEFORE_TIME);
        out.extend_from_slice(self.time(at));
        out.extend_from_slice(END);
    }

    /// The fragment and the time of an event, if writing them gives exactly the same text.
    pub(super) fn read<'a>(&mut self, seq: Seq, json: &'a [u8]) -> Option<(&'a [u8], Micros)> {
        let rest = json.strip_prefix(BEFORE_SEQ)?;
        let rest = rest.strip_prefix(itoa::Buffer::new().format(seq.0).as_bytes())?;
        let rest = rest.strip_prefix(b",")?.strip_suffix(END)?;
        let (rest, text) = rest.split_last_chunk::<TIME_BYTES>()?;
        let fragment = rest.strip_suffix(BEFORE_TIME)?;
        let time = std::str::from_utf8(text).ok()?;
        let at = match self.second.filter(|_| text[..SECOND_BYTES] == self.text[..SECOND_BYTES]) {
            Some(second) => {
                let micros: u64 = time.get(SECOND_BYTES..TIME_BYTES - 1)?.parse().ok()?;
                Micros(second * SECOND + micros)
            }
            None => time.parse().ok()?,
        };
        (self.time(at) == text).then_some((fragment, at))
    }

    #[inline]
    fn time(&mut self, at: Micros) -> &[u8; TIME_BYTES] {
        let micros = at.0.min(MICROS_MAX);
        if self.second.replace(micros / SECOND) != Some(micros / SECOND) {
            self.text = at.text();
        }
        let mut rest = micros % SECOND;
        for digit in self.text[SECOND_BYTES..TIME_BYTES - 1].iter_mut().rev() {
            *digit = b'0' + (rest % 10).to_le_bytes()[0];
            rest /= 10;
        }
        &self.text
    }
}

/// An event's JSON from its fragment on.
fn after_seq(json: &[u8]) -> Option<&[u8]> {
    let rest = json.strip_prefix(BEFORE_SEQ)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    rest[digits..].strip_prefix(b",")
}

//! Writes a lane's rows as short events, straight from its sample and its holes. A reader of
//! payloads then needs no envelope, and no search for the payload in it.
//!
//! A hole is never a name, so each row has the parts of the sample.

use std::ops::Range;

use super::envelope::{KEY, PAYLOAD, PRODUCER_ID, PRODUCER_SEQ, RUN, Split, TYPE, numbers};
use super::form::{Form, counter};
use super::reader::Rows;
use super::varint::{put_bytes, put_number};
use crate::api::Outline;
use crate::run::RunId;

/// The parts that may have holes. The short form has each of them once.
const VARIABLE: [usize; 5] = [PAYLOAD, PRODUCER_ID, PRODUCER_SEQ, KEY, RUN];

/// What the short events of one lane have in common.
#[derive(Debug, Default)]
pub(super) struct ShortRows {
    kind: Range<usize>,
    /// The sample's run.
    run: Option<RunId>,
    /// The payload, and the other parts with holes.
    parts: Vec<Part>,
    /// The bytes after the last of them.
    end: Vec<u8>,
}

#[derive(Debug)]
struct Part {
    number: usize,
    /// The bytes between the previous part and this one's length.
    before: Vec<u8>,
    /// Its range in the sample, and its range of holes.
    range: Range<usize>,
    holes: Range<usize>,
}

impl ShortRows {
    /// `None` if the rows need their JSON.
    pub(super) fn of(form: &Form) -> Option<ShortRows> {
        let split = Split::of_text(&form.sample);
        split.stored_outline(0).and(split.short_outline())?;
        let (present, places) = split.places(&form.sample);

        let mut short = ShortRows::default();
        put_number(&mut short.end, present.into());
        for (number, (range, _)) in numbers(present).zip(places) {
            let text = &form.sample[range.clone()];
            let holes = form.holes_within(&range);
            if number == PAYLOAD || (VARIABLE.contains(&number) && !holes.is_empty()) {
                let before = std::mem::take(&mut short.end);
                short.parts.push(Part { number, before, range, holes });
                continue;
            }

            put_bytes(&mut short.end, text);
            match number {
                TYPE => short.kind = short.end.len() - text.len()..short.end.len(),
                RUN => short.run = counter(text).map(RunId),
                _ => {}
            }
        }

        let covered: usize = short.parts.iter().map(|part| part.holes.len()).sum();
        (covered == form.holes.len()).then_some(short)
    }

    /// Appends the present row. `None` if it needs its JSON; `out` may then have a part of it.
    #[inline]
    pub(super) fn write(&self, rows: &Rows<'_>, out: &mut Vec<u8>) -> Option<Outline> {
        let start = out.len();
        let mut payload = 0..0;
        let mut run = self.run;

        for Part { number, before, range, holes } in &self.parts {
            if !before.is_empty() {
                out.extend_from_slice(before);
            }
            let bytes = rows.write_part(range.clone(), holes.clone(), out);
            let text = &out[out.len() - bytes..];
            match *number {
                // An event's text omits the names of some empty parts.
                _ if text.is_empty() => return None,
                PAYLOAD => payload = out.len() - bytes - start..out.len() - start,
                // `Split::stored_outline` refuses such an event.
                _ if text.contains(&b'}') => return None,
                RUN => run = counter(text).map(RunId),
                _ => {}
            }
        }

        out.extend_from_slice(&self.end);
        out.extend_from_slice(&rows.time().0.to_le_bytes());
        Outline::new(self.kind.clone(), payload, run)?.of_short_event(rows.json_bytes())
    }
}

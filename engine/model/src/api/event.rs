//! An event on its way to readers.

use std::ops::Range;

use bytes::Bytes;

use crate::ids::Seq;
use crate::packed::Stamps;
use crate::run::RunId;

/// An event as clients see it. All its readers share the bytes.
#[derive(Debug, Clone, Eq)]
pub struct Event {
    pub seq: Seq,
    /// The JSON object of the event. Other JSON needs a new `Event`, because of the outline.
    ///
    /// A tail that [wants payloads](super::TailOpen::wants_payloads) may get a *short* event, which
    /// has its short form here. Such a reader uses the outline, or else [`Event::to_json`].
    pub json: Bytes,
    outline: Option<Outline>,
}

/// What a shard knew about an event when it applied or unpacked it. Readers then need not parse it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Outline {
    kind: Range<u16>,
    payload: Range<u32>,
    /// 0 for none.
    run: u64,
    /// The length of the JSON if the event is short, or else 0.
    json_bytes: u32,
}

impl Outline {
    #[inline]
    pub(crate) fn new(
        kind: Range<usize>,
        payload: Range<usize>,
        run: Option<RunId>,
    ) -> Option<Outline> {
        Some(Outline {
            kind: kind.start.try_into().ok()?..kind.end.try_into().ok()?,
            payload: payload.start.try_into().ok()?..payload.end.try_into().ok()?,
            run: run.map_or(0, |run| run.0),
            json_bytes: 0,
        })
    }

    #[inline]
    pub(crate) fn of_short_event(self, json_bytes: usize) -> Option<Outline> {
        Some(Outline { json_bytes: json_bytes.try_into().ok()?, ..self })
    }

    /// The length of a short event's JSON.
    #[inline]
    pub(crate) fn json_bytes(&self) -> usize {
        self.json_bytes as usize
    }
}

impl Event {
    pub fn new(seq: Seq, json: Bytes) -> Event {
        Event { seq, json, outline: None }
    }

    pub(crate) fn outlined(seq: Seq, json: Bytes, outline: Option<Outline>) -> Event {
        Event { seq, json, outline }
    }

    #[inline]
    fn is_short(&self) -> bool {
        self.outline.as_ref().is_some_and(|outline| outline.json_bytes != 0)
    }

    /// The length of the JSON, also for a short event. A tail's window counts these bytes.
    #[inline]
    pub fn json_bytes(&self) -> usize {
        match &self.outline {
            Some(Outline { json_bytes: bytes @ 1.., .. }) => *bytes as usize,
            Some(_) | None => self.json.len(),
        }
    }

    /// Builds the JSON of a short event.
    #[inline]
    pub fn expand(&mut self) {
        if self.is_short() {
            *self = Stamps::expanded(self);
        }
    }

    /// Finds the payload and the run of a stored event by its envelope, without parsing.
    pub fn find_outline(&mut self) {
        if self.outline.is_none() {
            self.outline = Stamps::outline_of(&self.json);
        }
    }

    /// The JSON, also for a short event.
    pub fn to_json(&self) -> Bytes {
        if self.is_short() { Stamps::expanded(self).json } else { self.json.clone() }
    }

    /// The type as it stands between its quotes; `None` if only parsing can tell.
    #[inline]
    pub fn known_type(&self) -> Option<&[u8]> {
        let Some(outline) = &self.outline else { return Stamps::type_of(&self.json) };
        let Range { start, end } = outline.kind;
        Some(&self.json[start.into()..end.into()])
    }

    /// The payload's place in [`Event::json`]; `None` if only parsing can tell.
    #[inline]
    pub fn known_payload(&self) -> Option<Range<usize>> {
        let Range { start, end } = self.outline.as_ref()?.payload;
        Some(start as usize..end as usize)
    }

    /// The run that it belongs to; `None` if it has none, or only parsing can tell.
    #[inline]
    pub fn known_run(&self) -> Option<RunId> {
        Some(self.outline.as_ref()?.run).filter(|run| *run != 0).map(RunId)
    }
}

/// The outline follows from the JSON.
impl PartialEq for Event {
    fn eq(&self, other: &Event) -> bool {
        self.seq == other.seq && self.json == other.json
    }
}

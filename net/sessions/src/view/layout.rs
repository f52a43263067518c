//! Where an event has the members that decide whether it joins its neighbour.

use std::ops::Range;

use super::join::Join;
use crate::json::JsonFields;

/// Ranges of an event's JSON.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) payload: Range<usize>,
    /// The joined text, without its quotes.
    pub(super) text: Range<usize>,
    /// Type, actor and producer. An absent member has an empty range.
    pub(super) writer: [Range<usize>; 3],
    /// The value of the member that follows the payload and the writer.
    pub(super) next: Option<Range<usize>>,
}

impl Layout {
    /// `None` if the event lacks the text.
    pub(super) fn of(join: &Join, event: &str, fields: &JsonFields<'_>) -> Option<Layout> {
        let range = |value| Range::from(event.substr_range(value).expect("it is a member"));
        let payload = range(fields.payload?);
        let text = join.text_in(&event[payload.clone()])?;
        let writer = [fields.kind, fields.actor, fields.producer_id];
        let writer = writer.map(|member| member.map(range).unwrap_or_default());

        let follows = |next: &Range<usize>| {
            writer.iter().chain([&payload]).all(|member| member.start < next.start)
        };
        let next = fields.producer_seq.or(fields.tenant_id).map(range).filter(follows);
        let text = payload.start + text.start..payload.start + text.end;
        Some(Layout { payload, text, writer, next })
    }

    /// The layout of an event with the same structure, which has each range where `moved` says.
    pub(super) fn moved(
        &self,
        moved: impl Fn(&Range<usize>) -> Option<Range<usize>>,
    ) -> Option<Layout> {
        let member =
            |range: &Range<usize>| if range.is_empty() { Some(0..0) } else { moved(range) };
        let [kind, actor, producer] = &self.writer;
        let next = match &self.next {
            Some(next) => Some(moved(next)?),
            None => None,
        };
        Some(Layout {
            payload: moved(&self.payload)?,
            text: moved(&self.text)?,
            writer: [member(kind)?, member(actor)?, member(producer)?],
            next,
        })
    }
}

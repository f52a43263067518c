//! A session's events in memory: those that no chunk has yet.

use std::ops::RangeInclusive;

use model::api::Event;
use model::ids::{Micros, Seq};
use model::limits::TAIL_FETCH_EVENTS;
use model::packed::{Block, FragmentRef, Packing, Rendering, Stamps};

use crate::state::session::Session;

#[derive(Debug)]
pub(crate) struct Hot {
    events: Packing,
    /// Live readers get one event of a session after the other, mostly within the same second.
    stamps: Stamps,
    /// Its part of the shard's [`HotBytes`].
    counted: HotBytes,
}

/// The size of events in memory.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HotBytes {
    /// The memory that they take.
    pub(crate) held: u64,
    /// Their length as JSON.
    pub(crate) json: u64,
}

impl HotBytes {
    /// Updates the part of a session whose events in memory have changed.
    pub(crate) fn recount(&mut self, session: &mut Session) {
        self.release(session);
        session.hot.take_if(|hot| hot.events.is_empty());
        if let Some(hot) = &mut session.hot {
            let held = size_of::<Hot>() - size_of::<Packing>() + hot.events.held_bytes();
            hot.counted = HotBytes { held: held as u64, json: hot.events.json_bytes() as u64 };
            self.held += hot.counted.held;
            self.json += hot.counted.json;
        }
    }

    /// Subtracts the part of a session that is dropped.
    pub(crate) fn release(&mut self, session: &Session) {
        let counted = session.hot.as_ref().map(|hot| hot.counted).unwrap_or_default();
        self.held -= counted.held;
        self.json -= counted.json;
    }
}

impl Session {
    /// The seq of the first event in memory; `last_seq + 1` if there is none.
    pub fn hot_first(&self) -> Seq {
        self.hot.as_ref().map_or(self.last_seq.next(), |hot| hot.events.first())
    }

    /// Counts one more event, which the caller adds.
    fn grow(&mut self) -> &mut Hot {
        self.last_seq = self.last_seq.next();
        self.hot.get_or_insert_with(|| {
            let events = Packing::new(self.last_seq);
            Box::new(Hot { events, stamps: Stamps::default(), counted: HotBytes::default() })
        })
    }

    /// Adds the event that the server writes around a fragment.
    pub(crate) fn push_fragment(&mut self, fragment: FragmentRef<'_>, at: Micros) {
        let (is_followed, needs_json) = (!self.tails.is_empty(), self.has_json_tail);
        let Hot { events, stamps, .. } = self.grow();
        events.push(fragment, at, stamps);
        if is_followed {
            events.keep_rendered(fragment, at, stamps, needs_json);
        }
    }

    /// Adds an event that is complete, such as an imported one.
    pub(crate) fn push_json(&mut self, json: &[u8]) {
        let Hot { events, stamps, .. } = self.grow();
        events.push_json(json, stamps);
    }

    /// Frees the events that the tails have shared in this turn.
    pub(crate) fn forget_rendered(&mut self) {
        if let Some(hot) = &mut self.hot {
            hot.events.forget_rendered();
        }
    }

    /// Lets the next event begin a block, so that a flush can write the present blocks whole.
    pub(crate) fn seal(&mut self) {
        if let Some(hot) = &mut self.hot {
            hot.events.seal();
        }
    }

    /// Drops sealed events up to `last` from memory. They must be readable elsewhere.
    pub(crate) fn evict(&mut self, last: Seq) {
        self.hot.as_mut().expect("the events are in memory").events.drop_until(last);
    }

    /// The block with an event that is in memory.
    pub(crate) fn hot_block(&self, seq: Seq) -> Block {
        self.hot.as_ref().expect("the event is in memory").events.block_of(seq)
    }

    /// The first of some events in memory: as many as fit the room, at least one.
    pub(crate) fn hot_events(
        &self,
        seqs: RangeInclusive<Seq>,
        room: usize,
        rendering: Rendering,
    ) -> Vec<Event> {
        let hot = self.hot.as_ref().expect("the events are in memory");
        hot.events.events(at_once(seqs), room, rendering)
    }

    /// The same if the first event was applied in this turn. The events may be short.
    pub(crate) fn live_events(&self, seqs: RangeInclusive<Seq>, room: usize) -> Option<Vec<Event>> {
        self.hot.as_ref()?.events.live_events(at_once(seqs), room)
    }
}

/// The first events of a range that one reader gets at once.
fn at_once(seqs: RangeInclusive<Seq>) -> RangeInclusive<Seq> {
    let (first, last) = seqs.into_inner();
    first..=last.min(Seq(first.0 + TAIL_FETCH_EVENTS as u64 - 1))
}

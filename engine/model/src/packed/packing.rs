//! Packs consecutive events into blocks, as they come.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use super::block::{Block, Rendering, fitting};
use super::fragment::FragmentRef;
use super::packer::Packer;
use super::stamps::Stamps;
use crate::api::Event;
use crate::ids::{Micros, Seq};
use crate::limits::PACKED_EVENT_BYTES_MAX;

/// Consecutive events: sealed blocks, and a pack that takes more.
#[derive(Debug)]
pub struct Packing {
    sealed: VecDeque<Block>,
    /// The sums of the sealed blocks' `held_bytes` and `json_bytes`.
    sealed_bytes: (usize, usize),
    open: Packer,
    next: Seq,
    /// The newest events, as JSON or short, while readers wait for them.
    rendered: Vec<Event>,
}

impl Packing {
    /// `first` is the seq of the first event to come.
    pub fn new(first: Seq) -> Packing {
        Packing {
            sealed: VecDeque::new(),
            sealed_bytes: (0, 0),
            open: Packer::default(),
            next: first,
            rendered: Vec::new(),
        }
    }

    /// Consecutive blocks, with their events in as few packs as possible.
    pub fn repack<'a>(blocks: impl IntoIterator<Item = &'a Block>) -> Vec<Block> {
        let mut blocks = blocks.into_iter().peekable();
        let Some(first) = blocks.peek().map(|block| block.first()) else { return Vec::new() };
        let (mut packing, mut stamps) = (Packing::new(first), Stamps::default());
        for event in blocks.flat_map(Block::to_events) {
            assert_eq!(event.seq, packing.next, "the blocks have no hole");
            match event.json.len() {
                ..=PACKED_EVENT_BYTES_MAX => packing.push_json(&event.json, &mut stamps),
                _ => packing.push_large(event),
            }
        }
        packing.seal();
        packing.sealed.into()
    }

    /// The seq of the first event; that of the next one if there is none.
    pub fn first(&self) -> Seq {
        self.sealed.front().map_or(self.first_open(), Block::first)
    }

    pub fn is_empty(&self) -> bool {
        self.first() == self.next
    }

    fn first_open(&self) -> Seq {
        Seq(self.next.0 - self.open.len() as u64)
    }

    /// Bytes of memory, without the events that [`Packing::keep_rendered`] holds for a moment.
    pub fn held_bytes(&self) -> usize {
        size_of::<Packing>() + self.sealed_bytes.0 + self.open.held_bytes()
    }

    /// The most bytes that the events have as JSON.
    pub fn json_bytes(&self) -> usize {
        self.sealed_bytes.1 + self.open.text_bytes() + self.open.len() * Stamps::BYTES_MAX
    }

    /// Adds the event that the server writes around a fragment.
    pub fn push(&mut self, fragment: FragmentRef<'_>, at: Micros, stamps: &mut Stamps) {
        if PACKED_EVENT_BYTES_MAX < fragment.text_bytes() {
            return self.push_large(stamps.event((self.next, at), fragment));
        }
        self.make_room(fragment.text_bytes());
        self.open.push(fragment, at);
        self.next = self.next.next();
    }

    /// Adds an event of any layout.
    pub fn push_json(&mut self, json: &[u8], stamps: &mut Stamps) {
        if PACKED_EVENT_BYTES_MAX < json.len() {
            return self.push_large(Event::new(self.next, json.to_vec().into()));
        }
        if let Some((fragment, at)) = stamps.read(self.next, json) {
            return self.push(FragmentRef::Other(fragment), at, stamps);
        }
        self.make_room(json.len());
        self.open.push_text(json);
        self.next = self.next.next();
    }

    fn make_room(&mut self, bytes: usize) {
        if self.open.is_full(bytes) {
            self.seal();
        }
    }

    /// Readers share the bytes of a large event, and no core spends time on compressing it.
    fn push_large(&mut self, event: Event) {
        self.seal();
        self.add(Block::Plain(vec![event]));
        self.next = self.next.next();
    }

    /// Keeps the newest event unpacked too, so that all its readers share the bytes. Call it with
    /// the arguments of the latest [`Packing::push`].
    pub fn keep_rendered(
        &mut self,
        fragment: FragmentRef<'_>,
        at: Micros,
        stamps: &mut Stamps,
        needs_json: bool,
    ) {
        let seq = Seq(self.next.0 - 1);
        if self.rendered.last().is_some_and(|last| last.seq.next() != seq) {
            self.rendered.clear();
        }
        if fragment.text_bytes() <= PACKED_EVENT_BYTES_MAX {
            let short = if needs_json { None } else { Stamps::short_event((seq, at), fragment) };
            self.rendered.push(short.unwrap_or_else(|| stamps.event((seq, at), fragment)));
        }
    }

    pub fn forget_rendered(&mut self) {
        self.rendered = Vec::new();
    }

    /// Ends the open pack, so that the next event begins a block.
    pub fn seal(&mut self) {
        if 0 < self.open.len() {
            let first = self.first_open();
            let pack = std::mem::take(&mut self.open).pack();
            self.add(Block::packed(first, pack));
        }
    }

    fn add(&mut self, block: Block) {
        self.sealed_bytes.0 += block.held_bytes();
        self.sealed_bytes.1 += block.json_bytes();
        if self.sealed.is_empty() {
            self.sealed.reserve_exact(1);
        }
        self.sealed.push_back(block);
    }

    /// Drops the sealed events up to `last`.
    pub fn drop_until(&mut self, last: Seq) {
        assert!(last < self.first_open(), "the events are sealed");
        while let Some(block) = self.sealed.pop_front_if(|block| block.first() <= last) {
            if last < block.last() {
                // A pack keeps its bytes until its last event is dropped.
                let rest = last.next()..=block.last();
                return self.sealed.push_front(block.within(rest).expect("it has later events"));
            }
            self.sealed_bytes.0 -= block.held_bytes();
            self.sealed_bytes.1 -= block.json_bytes();
        }
    }

    /// The block with an event.
    ///
    /// # Panics
    /// If the event is not here.
    pub fn block_of(&self, seq: Seq) -> Block {
        assert!(self.first() <= seq && seq < self.next, "the event is here");
        match self.sealed.get(self.sealed.partition_point(|block| block.last() < seq)) {
            Some(block) => block.clone(),
            None => Block::packed(self.first_open(), self.open.pack()),
        }
    }

    /// The first events of a range, from one block; see [`Block::render`].
    ///
    /// # Panics
    /// If the range's first event is not here.
    pub fn events(
        &self,
        seqs: RangeInclusive<Seq>,
        room: usize,
        rendering: Rendering,
    ) -> Vec<Event> {
        let Some(mut events) = self.live_events(seqs.clone(), room) else {
            let block = self.block_of(*seqs.start());
            return block.render(seqs, room, rendering).expect("the pack was written here");
        };
        events.iter_mut().for_each(Event::expand);
        events
    }

    /// The same among the events that [`Packing::keep_rendered`] holds. They may be short.
    pub fn live_events(&self, seqs: RangeInclusive<Seq>, room: usize) -> Option<Vec<Event>> {
        let kept = self.rendered.first()?.seq..=self.rendered.last()?.seq;
        kept.contains(seqs.start()).then(|| fitting(&self.rendered, seqs, room))
    }
}

//! Blocks of events between nodes.

use bytes::Bytes;
use model::api::Event;
use model::ids::Seq;
use model::packed::{Block, Pack};
use rkyv::with::{InlineAsBox, Map};
use rkyv::{Archive, Serialize};

#[derive(Debug, Archive, Serialize)]
pub(crate) enum WireBlock<'a> {
    Plain {
        first: u64,
        #[rkyv(with = Map<InlineAsBox>)]
        events: Vec<&'a [u8]>,
    },
    Packed {
        first: u64,
        /// The first and the last of the pack's events that belong to the block.
        seqs: [u64; 2],
        #[rkyv(with = InlineAsBox)]
        pack: &'a [u8],
    },
}

impl<'a> From<&'a Block> for WireBlock<'a> {
    fn from(block: &'a Block) -> WireBlock<'a> {
        match block {
            Block::Plain(events) => WireBlock::Plain {
                first: block.first().0,
                events: events.iter().map(|event| &event.json[..]).collect(),
            },
            Block::Packed { pack, first, seqs } => WireBlock::Packed {
                first: first.0,
                seqs: [seqs.start().0, seqs.end().0],
                pack: pack.as_bytes(),
            },
        }
    }
}

/// `None` if the block is invalid. Its receiver checks the content of a pack.
pub(crate) fn block(wire: &ArchivedWireBlock<'_>) -> Option<Block> {
    match wire {
        ArchivedWireBlock::Plain { first, events } => {
            plain(first.to_native(), events.iter().map(|json| &**json))
        }
        ArchivedWireBlock::Packed { first, seqs: [start, end], pack } => {
            let pack = Pack::read(Bytes::copy_from_slice(pack)).ok()?;
            let seqs = Seq(start.to_native())..=Seq(end.to_native());
            let whole = Block::packed(first_of(first.to_native(), pack.events())?, pack);
            whole.within(seqs.clone()).filter(|block| block.seqs() == seqs)
        }
    }
}

/// `None` if there is no event, or if their seqs cannot exist.
pub(crate) fn plain<'a>(
    first: u64,
    json: impl ExactSizeIterator<Item = &'a [u8]>,
) -> Option<Block> {
    let event = |(json, seq)| Event::new(Seq(seq), Bytes::copy_from_slice(json));
    let first = first_of(first, json.len())?;
    Some(Block::Plain(json.zip(first.0..).map(event).collect()))
}

/// The first seq of so many events, if the seq after the last one fits too.
fn first_of(first: u64, count: usize) -> Option<Seq> {
    first.checked_add(count as u64).filter(|end| 0 < first && first < *end).map(|_| Seq(first))
}

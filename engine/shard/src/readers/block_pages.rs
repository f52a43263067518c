//! Pages of blocks, for readers that filter or join. The shard reads, decompresses and caches the
//! blocks. The core of the reader's connection unpacks them, and skips the lanes of other types.
//!
//! A page ends before events that need more care, such as archived ones, a block with redacted
//! events, or a block that cannot be read. The reader then asks for a page of events.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use model::api::{BlocksPage, Place, Reply};
use model::error::{Code, Refusal};
use model::ids::{Seq, SessionId};
use model::limits::{BLOCK_REPLY_BYTES, PAGES_PER_SHARD};
use model::packed::{Block, Expansion};

use crate::effect::Ticket;
use crate::files::block_reads::{PendingRead, Purpose, Reads};
use crate::files::chunk::Damage;
use crate::state::machine::Machine;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;

/// Bytes that one turn decompresses, unless a single section has more.
const SLICE_BYTES: usize = 24 * 1024;

#[derive(Debug, Default)]
pub(crate) struct BlockPages {
    pages: BTreeMap<Ticket, Page>,
    /// The parts that were read and wait for their decompression, with the first seq of each pack.
    compressed: VecDeque<((Ticket, usize), Seq, Expansion)>,
    /// Bytes that this turn has read for the first of these pages. They count towards its slice.
    arrived_bytes: usize,
}

#[derive(Debug)]
struct Page {
    /// From the requested place outwards.
    parts: Vec<Part>,
    is_forward: bool,
    last_seq: Seq,
    /// Parts that are being read or decompressed.
    missing: usize,
}

#[derive(Debug)]
struct Part {
    seqs: RangeInclusive<Seq>,
    /// `None` while the block is being read, and if the read has failed.
    block: Option<Block>,
    /// `None` if memory had the block.
    origin: Option<Origin>,
}

/// Where a block is read from.
#[derive(Debug)]
struct Origin {
    session: SessionId,
    extent: Extent,
}

impl BlockPages {
    /// Begins a page. Returns its reply at once when memory holds all of it.
    pub(crate) fn open(
        &mut self,
        (ticket, request): (Ticket, BlocksPage),
        (machine, slot): (&Machine, Slot),
        reads: &mut Reads,
    ) -> Option<Reply> {
        if PAGES_PER_SHARD <= self.pages.len() {
            return Some(Refusal::from(Code::EventStoreBackpressure).into());
        }
        let session = machine.sessions.get(slot);
        let last_seq = session.last_seq;
        let (mut next, is_forward) = match request.place {
            Place::After(cursor) => (Seq(cursor.0.saturating_add(1)), true),
            Place::Before(before) => (Seq(before.0.saturating_sub(1)).min(last_seq), false),
            Place::Newest => (last_seq, false),
        };
        let (mut page, mut bytes) =
            (Page { parts: Vec::new(), is_forward, last_seq, missing: 0 }, 0);
        while page.parts.len() < request.limit as usize
            && (Seq(1)..=last_seq).contains(&next)
            && let Some(source) = machine.source(slot, next)
        {
            let purpose = Purpose::Blocks(ticket, page.parts.len());
            let block = match source.session.hot_first() <= next {
                true => Some(source.session.hot_block(next)),
                false => reads.kept.block(source.session, next),
            };
            let read = if block.is_none() { source.read(purpose, Seq(next.0 - 1)) } else { None };
            let (first, last, size) = match (&block, &read) {
                (Some(block), _) => (block.first(), block.last(), block.held_bytes()),
                (None, Some(PendingRead { extent, last, .. })) if extent.archive().is_none() => {
                    (extent.first, *last, extent.bytes as usize)
                }
                (None, _) => break,
            };
            bytes += size;
            let is_full = BLOCK_REPLY_BYTES < bytes && !page.parts.is_empty();
            if is_full || machine.sessions.get(slot).redacted().overlaps(first, last) {
                break;
            }
            let seqs = if is_forward { next..=last.min(source.last) } else { first..=next };
            let origin =
                read.as_ref().map(|it| Origin { session: source.id.clone(), extent: it.extent });
            if let Some(read) = read {
                page.missing += 1;
                let cursor = Seq(seqs.start().0 - 1);
                reads.request(PendingRead { cursor, last: *seqs.end(), ..read });
            }
            next = if is_forward { seqs.end().next() } else { Seq(first.0 - 1) };
            page.parts.push(Part { seqs, block, origin });
        }
        if page.missing == 0 {
            return Some(page.reply());
        }
        self.pages.insert(ticket, page);
        None
    }

    /// Delivers a block that a page has waited for. Returns the reply after the last one.
    pub(crate) fn fetched(
        &mut self,
        part: (Ticket, usize),
        block: Result<Block, Damage>,
    ) -> Option<Reply> {
        let Ok(Block::Packed { pack, first, .. }) = block else {
            return self.complete(part, block.ok());
        };
        if self.compressed.front().is_none_or(|((ticket, _), ..)| *ticket == part.0) {
            self.arrived_bytes += pack.as_bytes().len();
        }
        let Ok(expansion) = Expansion::new(pack) else { return self.complete(part, None) };
        self.compressed.push_back((part, first, expansion));
        None
    }

    pub(crate) fn has_compressed(&self) -> bool {
        !self.compressed.is_empty()
    }

    /// Decompresses a slice of the blocks that were read, and adds the replies of complete pages.
    pub(crate) fn expand(
        &mut self,
        machine: &Machine,
        reads: &mut Reads,
        replies: &mut Vec<(Ticket, Reply)>,
    ) {
        let mut bytes = std::mem::take(&mut self.arrived_bytes);
        while let Some((_, _, expansion)) = self.compressed.front_mut()
            && (bytes == 0 || bytes + expansion.next_bytes() <= SLICE_BYTES)
        {
            bytes += expansion.next_bytes();
            let Some(pack) = expansion.step(&mut reads.decompressor).transpose() else { continue };
            let ((ticket, part), first, _) = self.compressed.pop_front().expect("it was the first");
            let block = pack.ok().map(|pack| Block::packed(first, pack));
            if let Some(block) = &block
                && let Some(origin) = &self.pages[&ticket].parts[part].origin
                && let Some(session) = origin.holder(machine)
            {
                reads.kept.keep(session, block);
            }
            replies.extend(self.complete((ticket, part), block).map(|reply| (ticket, reply)));
        }
    }

    fn complete(&mut self, (ticket, part): (Ticket, usize), block: Option<Block>) -> Option<Reply> {
        let page = self.pages.get_mut(&ticket).expect("a page waits for the blocks it wants");
        page.parts[part].block = block;
        page.missing -= 1;
        (page.missing == 0).then(|| self.pages.remove(&ticket))?.map(Page::reply)
    }
}

impl Origin {
    /// The session, unless it was deleted or the block was replaced during the read.
    fn holder<'a>(&self, machine: &'a Machine) -> Option<&'a Session> {
        let session = machine.sessions.get(machine.sessions.resident(self.session.as_str())?);
        (session.block_of(self.extent.first)?.0 == self.extent).then_some(session)
    }
}

impl Page {
    fn reply(self) -> Reply {
        let whole =
            |Part { seqs, block, .. }| block?.within(seqs.clone()).filter(|it| it.seqs() == seqs);
        let (mut blocks, mut bytes) = (Vec::new(), 0);
        for block in self.parts.into_iter().map_while(whole) {
            // A repair returns JSON, which is far longer than the damaged block.
            bytes += block.held_bytes();
            if 2 * BLOCK_REPLY_BYTES < bytes && !blocks.is_empty() {
                break;
            }
            blocks.push(block);
        }
        if !self.is_forward {
            blocks.reverse();
        }
        Reply::Blocks { blocks, last_seq: self.last_seq }
    }
}

//! The first steps of a pass that covers redactions. They move the events around redacted text to
//! new blocks. The old blocks then belong to no session, and the pass overwrites them.
//!
//! Every file that begins after a range was released gets the redacted form, except the chunk of a
//! flush. So the pass first has the text flushed, and then rewrites the blocks in earlier chunks.

use std::sync::Arc;

use model::ids::{Seq, SessionId};
use model::limits::EVICTION_BYTES_MAX;
use model::redaction::Ranges;

use super::{Notice, Parts, Pass, Step};
use crate::files::file_set::locks::Lock;
use crate::state::machine::Machine;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;

/// A session whose blocks may have redacted text.
#[derive(Debug)]
pub(super) struct Redacted {
    pub(super) id: SessionId,
    pub(super) slot: Slot,
    pub(super) born: u64,
    pub(super) ranges: Ranges,
    /// Whether the pass also covers a deleted session with this id.
    pub(super) shares_id: bool,
}

impl Redacted {
    fn session<'a>(&self, machine: &'a Machine) -> Option<&'a Session> {
        let is_there = machine.sessions.is_there(&self.id, self.slot, self.born);
        is_there.then(|| machine.sessions.get(self.slot))
    }

    /// Its blocks with redacted events in chunks before `files`, each with its last event.
    fn blocks<'a>(
        &'a self,
        machine: &'a Machine,
        files: u64,
    ) -> impl Iterator<Item = (Slot, Extent, Seq)> {
        let blocks = self.session(machine).into_iter().flat_map(|session| {
            let extents = session.extents.iter().enumerate();
            extents.map(|(place, extent)| (self.slot, *extent, Seq(session.end_of(place).0 - 1)))
        });
        blocks.filter(move |(_, extent, last)| {
            (1..files).contains(&extent.chunk) && self.ranges.overlaps(extent.first, *last)
        })
    }
}

impl Pass {
    /// Leaves the blocks of some redacted sessions as they are.
    fn leave(&mut self, is_left: impl Fn(&Redacted) -> bool) {
        for redacted in self.redacted.extract_if(.., |it| is_left(it)).filter(|it| !it.shares_id) {
            Arc::make_mut(&mut self.sessions).remove(&redacted.id);
        }
    }

    /// Leaves sessions that were deleted or dropped since the pass began. The files may still refer
    /// to their blocks, and a later pass erases them.
    pub(super) fn leave_removed(&mut self, machine: &Machine) {
        self.leave(|redacted| redacted.session(machine).is_none());
    }

    /// Leaves all redactions to the next pass. They need room, and the deletions free some.
    pub(super) fn postpone_redactions(&mut self) {
        self.is_incomplete |= !self.redacted.is_empty();
        self.leave(|_| true);
    }

    /// Waits until no text is in memory. The sessions before `next` have none.
    pub(super) fn flush_text(&mut self, parts: &mut Parts, next: usize) {
        let is_hot = |it: &Redacted| {
            it.session(parts.machine).is_some_and(|session| session.hot_first() <= it.ranges.last())
        };
        match self.redacted[next..].iter().position(is_hot) {
            Some(_) if parts.files.space.is_disk_full() => {
                self.postpone_redactions();
                self.step = Step::Chunks(0);
            }
            Some(place) => {
                if !parts.files.locks.is_held(Lock::Checkpoint) {
                    parts.files.request_checkpoint();
                }
                self.step = Step::Flush(next + place);
            }
            None => {
                self.files = parts.files.next_number();
                self.step = Step::Rewrite { next: 0, tried: None };
            }
        }
    }

    /// Has the next blocks with text rewritten. The sessions before `next` are done, and `tried` is
    /// the first block of the previous attempt.
    pub(super) fn rewrite_text(&mut self, parts: &mut Parts, next: usize, tried: Option<Extent>) {
        if parts.files.locks.is_held(Lock::Chunks) || parts.files.has_open_before(self.files) {
            return;
        }
        let rest = self.redacted.iter().enumerate().skip(next);
        let mut blocks = rest.flat_map(|(place, redacted)| {
            redacted.blocks(parts.machine, self.files).map(move |block| (place, block))
        });
        let Some((next, first)) = blocks.next() else {
            self.step = Step::Chunks(0);
            return;
        };
        if tried == Some(first.1) {
            let (id, chunk) = (self.redacted[next].id.as_str(), first.1.chunk);
            let error = format!(
                "a block of chunk {chunk} with redacted events of {id:?} cannot be rewritten: it \
                 is damaged, or the disk is full"
            );
            drop(blocks);
            self.fail(parts, error);
            self.step = Step::Rewrite { next: next + 1, tried: None };
            return;
        }
        let mut bytes = 0;
        let fits = |(_, extent, _): &(Slot, Extent, Seq)| {
            bytes += u64::from(extent.bytes);
            bytes <= EVICTION_BYTES_MAX
        };
        let others = blocks.map(|(_, block)| block).take_while(fits);
        let blocks: Vec<_> = std::iter::once(first).chain(others).collect();
        parts.notices.push_back(Notice::RewriteBlocks(blocks));
        self.step = Step::Rewrite { next, tried: Some(first.1) };
    }
}

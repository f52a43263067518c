//! The redacted ranges of one session, and how far their erasure is.

use model::ids::{ArchiveId, Micros, Seq};
use model::limits::REDACTED_RANGES_MAX;
use model::packed::Block;
use model::redaction::{Ranges, Redaction};
use raft::Index;

use crate::base::codec::{Put, Take};
use crate::state::encoding::{put_optional, take_optional};
use crate::state::ending::deletions::InArchive;
use crate::state::session::Session;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Redactions {
    /// The events that readers get in their redacted form.
    pub(crate) ranges: Ranges,
    /// The part of `ranges` whose bytes stay until a keeper has them.
    pub(crate) held: Ranges,
    /// In the order of their entries.
    pub(crate) pending: Vec<PendingText>,
    /// Archives that lack the pending text up to an entry, while another archive may have it.
    pub(crate) clean: Vec<(ArchiveId, Index)>,
    /// The time of the newest redaction.
    pub(crate) redacted_at: Micros,
    /// When nothing was left of the text; `None` while a range is held or pending.
    pub(crate) erased_at: Option<Micros>,
}

/// A range whose original bytes may still exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PendingText {
    /// The entry that released it.
    pub(crate) index: Index,
    pub(crate) redaction: Redaction,
    pub(crate) in_archive: InArchive,
}

impl Redactions {
    /// The ranges up to an event, without the state of their erasure; `None` if there are none.
    pub(crate) fn up_to(&self, last: Seq) -> Option<Redactions> {
        let (ranges, redacted_at) = (self.ranges.within(Seq(1), last), self.redacted_at);
        (!ranges.is_empty()).then(|| Redactions { ranges, redacted_at, ..Redactions::default() })
    }

    /// The redacted events from `from` to `to` whose original bytes no fork needs.
    pub(crate) fn released(&self, from: Seq, to: Seq) -> Ranges {
        self.ranges.within(from, to).without(&self.held)
    }

    /// The events whose original bytes may still exist.
    pub(crate) fn unerased(&self) -> Ranges {
        let pending = self.pending.iter().map(|it| (it.redaction.from, it.redaction.to));
        self.held.iter().chain(pending).collect()
    }

    /// Whether an archive is known to lack the pending text up to an entry.
    pub(crate) fn is_clean(&self, archive: ArchiveId, index: Index) -> bool {
        self.clean.iter().any(|(known, up_to)| *known == archive && index <= *up_to)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let ranges = self.ranges.bytes() + self.held.bytes();
        size_of::<Redactions>() + ranges + size_of_val(&self.pending[..])
    }

    /// Adds new ranges, as held ones.
    pub(super) fn add(&mut self, new: &Ranges, at: Micros) {
        self.ranges.extend(new.iter());
        self.held.extend(new.iter());
        (self.redacted_at, self.erased_at) = (self.redacted_at.max(at), None);
    }

    /// Makes some of the ranges pending from an entry on.
    pub(super) fn release(&mut self, ranges: &Ranges, index: Index) {
        self.held = self.held.without(ranges);
        let mut ranges = ranges.clone();
        // A member that is down lets the list grow. Merged ranges are bounded.
        if REDACTED_RANGES_MAX <= self.pending.len() {
            ranges = self.released(Seq(1), self.ranges.last());
            self.pending.clear();
        }
        let is_covered =
            |it: &Redaction| ranges.within(it.from, it.to) == Ranges::of(it.from, it.to);
        self.pending.retain(|it| !is_covered(&it.redaction));
        let at = self.redacted_at;
        self.pending.extend(ranges.iter().map(|(from, to)| PendingText {
            index,
            redaction: Redaction { from, to, at },
            in_archive: InArchive::default(),
        }));
        self.erased_at = None;
    }

    pub(super) fn mark_erased(&mut self, index: Index, at: Micros) {
        self.pending.retain(|it| index < it.index);
        self.clean.retain(|(_, up_to)| index < *up_to);
        if self.pending.is_empty() && self.held.is_empty() {
            self.erased_at = Some(self.redacted_at.max(at));
        }
    }

    pub(super) fn mark_clean(&mut self, archive: ArchiveId, index: Index) {
        if !self.is_clean(archive, index) {
            self.clean.retain(|(known, _)| *known != archive);
            self.clean.push((archive, index));
        }
    }
}

impl Session {
    pub(crate) fn redactions(&self) -> Option<&Redactions> {
        self.extras.as_ref()?.redactions.as_deref()
    }

    /// The events that its readers get in their redacted form.
    pub fn redacted(&self) -> &Ranges {
        static NONE: Ranges = Ranges::EMPTY;
        self.redactions().map_or(&NONE, |redactions| &redactions.ranges)
    }

    /// Whether it stores redacted events that a fork may still show.
    pub(crate) fn holds_text(&self) -> bool {
        self.redactions().is_some_and(|redactions| !redactions.held.is_empty())
    }

    pub(crate) fn pending_texts(&self) -> &[PendingText] {
        self.redactions().map_or(&[], |redactions| &redactions.pending)
    }

    /// The events from `from` to `to` whose original bytes no new file may get.
    pub(crate) fn released(&self, from: Seq, to: Seq) -> Ranges {
        self.redactions().map(|redactions| redactions.released(from, to)).unwrap_or_default()
    }

    /// One of its blocks as a new file may have it. The block must be checked.
    pub(crate) fn without_text(&self, block: Block) -> Block {
        let released = self.released(block.first(), block.last());
        if released.is_empty() {
            return block;
        }
        let mut events = block.to_events();
        released.mask(&mut events);
        Block::Plain(events)
    }
}

pub(crate) fn put_redactions(out: &mut Vec<u8>, redactions: &Redactions) {
    let Redactions { ranges, held, pending, clean, redacted_at, erased_at } = redactions;
    for ranges in [ranges, held] {
        put_list(out, ranges.iter().map(|(from, to)| [from.0, to.0]));
    }
    let numbers = |PendingText { index, redaction: it, .. }: &PendingText| {
        [index.0, it.from.0, it.to.0, it.at.0]
    };
    put_list(out, pending.iter().map(numbers));
    put_list(out, clean.iter().map(|(archive, index)| [archive.0, index.0]));
    out.put_u64(redacted_at.0);
    put_optional(out, erased_at.map(|at| at.0));
}

pub(crate) fn take_redactions(take: &mut Take<'_>) -> Option<Redactions> {
    let pending = |[index, from, to, at]: [u64; 4]| PendingText {
        index: Index(index),
        redaction: Redaction { from: Seq(from), to: Seq(to), at: Micros(at) },
        in_archive: InArchive::default(),
    };
    let clean = |[archive, index]: [u64; 2]| (ArchiveId(archive), Index(index));
    Some(Redactions {
        ranges: take_ranges(take)?,
        held: take_ranges(take)?,
        pending: take_list(take)?.into_iter().map(pending).collect(),
        clean: take_list(take)?.into_iter().map(clean).collect(),
        redacted_at: Micros(take.u64()?),
        erased_at: take_optional(take)?.map(Micros),
    })
}

fn put_list<const N: usize>(out: &mut Vec<u8>, rows: impl ExactSizeIterator<Item = [u64; N]>) {
    out.put_u32(u32::try_from(rows.len()).expect("the list is bounded"));
    rows.flatten().for_each(|number| out.put_u64(number));
}

fn take_list<const N: usize>(take: &mut Take<'_>) -> Option<Vec<[u64; N]>> {
    let mut rows = Vec::new();
    for _ in 0..take.u32()? {
        let mut row = [0; N];
        for number in &mut row {
            *number = take.u64()?;
        }
        rows.push(row);
    }
    Some(rows)
}

fn take_ranges(take: &mut Take<'_>) -> Option<Ranges> {
    // Adding ranges in another order would take quadratic time.
    let rows = take_list::<2>(take).filter(|rows| rows.is_sorted())?;
    let ranges: Ranges = rows.into_iter().map(|[from, to]| (Seq(from), Seq(to))).collect();
    ranges.is_sound().then_some(ranges)
}

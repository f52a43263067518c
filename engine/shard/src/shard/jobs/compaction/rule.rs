//! Which events of a session may leave the disk.
//!
//! If the archive can return any event, an idle session leaves completely. Otherwise only complete
//! objects leave, and every session counts as in use. A session in use keeps its newest events.
//!
//! A chat opens with more events than those. So the newest blocks of a session with a recent event
//! leave last, with any archive.

use std::collections::BTreeSet;

use model::archived::whole_objects;
use model::ids::{Duration, Micros, Now, Seq};
use model::limits::{BLOCK_BYTES, IN_USE_KEPT_EVENTS};

use crate::effect::EvictionOrder;
use crate::shard::Options;
use crate::state::forks::Life;
use crate::state::machine::Machine;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;
use crate::state::unarchived::left_to_others;

/// The bits of an idle time, after its highest one, that tell its class.
const IDLE_CLASS_BITS: u32 = 4;

/// Stored bytes of a session's newest blocks that leave last, while it has a recent event.
const RECENT_BYTES: u64 = 64 * 1024;
/// The class of those blocks. It is below that of any idle time.
pub(super) const RECENT: u32 = 0;

/// Sessions of which the archive has other events. None of their events leave.
pub(super) type Mismatched = BTreeSet<Life>;

/// Which events may leave in one eviction.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    pub(super) order: EvictionOrder,
    /// Newest events of each session that always stay.
    pub(super) kept: u64,
    pub(super) now: Micros,
    /// For how long a session is in use after its last event.
    pub(super) in_use_period: Duration,
    /// Sessions of a lower [class](idle_class) stay.
    pub(super) idle_min: u32,
    /// Whether it takes only the blocks that [leave holes](Evictable::hole_bytes), and spares the
    /// copy of all others.
    pub(super) is_in_place: bool,
}

/// Which events of a session may leave.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evictable {
    /// Events up to here belong to another archive.
    pub(super) after: Seq,
    pub(super) last: Seq,
    /// The events after this one have the class [`RECENT`].
    pub(super) before_recent: Seq,
    /// The last event that the archive could return.
    pub(super) archived: Seq,
    /// Whether the archive has other events of the session.
    pub(super) differs: bool,
    pub(super) idle: u32,
}

impl Rule {
    pub(super) fn new(options: &Options, order: EvictionOrder, now: Now) -> Rule {
        let (kept, in_use_period) = (options.kept_events, options.in_use_period);
        Rule { order, kept, now: now.wall, in_use_period, idle_min: RECENT, is_in_place: false }
    }
}

/// Grows with the time, in steps of some percent.
fn idle_class(idle_time: Duration) -> u32 {
    let micros = idle_time.as_micros();
    let shift = micros.checked_ilog2().unwrap_or(0).saturating_sub(IDLE_CLASS_BITS);
    let steps = u32::try_from(micros >> shift).expect("it has five bits");
    RECENT + 1 + (shift << IDLE_CLASS_BITS) + steps
}

/// The event before the blocks that hold the newest [`RECENT_BYTES`] up to the event `last`.
fn before_newest_blocks(session: &Session, last: Seq) -> Seq {
    let mut bytes = 0;
    let extents = &session.extents[..session.extents.partition_point(|it| it.first <= last)];
    let oldest = extents.iter().rfind(|extent| {
        bytes += u64::from(extent.bytes);
        RECENT_BYTES <= bytes
    });
    oldest.map_or(Seq(0), |extent| Seq(extent.first.0 - 1))
}

/// About the bytes that the events up to `last` take in a block.
pub(super) fn bytes_up_to(session: &Session, place: usize, last: Seq) -> u64 {
    let extent = &session.extents[place];
    let events = session.end_of(place).0 - extent.first.0;
    let taken = (last.0 + 1).saturating_sub(extent.first.0).min(events);
    u64::from(extent.bytes) * taken / events.max(1)
}

impl Evictable {
    /// Counts only the forks that are in memory.
    pub(super) fn new(
        machine: &Machine,
        slot: Slot,
        rule: Rule,
        mismatched: &Mismatched,
    ) -> Evictable {
        let Rule { order, kept, now, in_use_period, idle_min, .. } = rule;
        let is_trusted = mismatched.is_empty() || !mismatched.contains(&machine.life_of(slot));
        let session = machine.sessions.get(slot);
        let before = |session: &Session, kept| Seq(session.last_seq.0.saturating_sub(kept));
        let mut last = session.evictable(order.archive, order.has_tails).min(before(session, kept));
        let mut idle_time = Duration::MAX;
        let mut before_recent = session.last_seq;
        // The newest events of a fork may be those of its base.
        let mut readers = vec![(session.last_seq, slot)];
        while let Some((shared, slot)) = readers.pop() {
            let reader = machine.sessions.get(slot);
            let age = Duration::from_micros(now.0.saturating_sub(reader.last_at.0));
            if age < in_use_period {
                before_recent = before_recent.min(before_newest_blocks(session, shared));
            }
            let idle = if order.has_tails { age } else { Duration::ZERO };
            idle_time = idle_time.min(idle);
            let older = before(reader, IN_USE_KEPT_EVENTS);
            if idle < in_use_period && older < shared {
                last = last.min(older);
            }
            let forks = machine.resident_forks(slot).into_iter().flatten();
            readers.extend(forks.map(|(seq, fork)| (shared.min(*seq), *fork)));
        }
        // The archive's copy is about to change.
        if session.redactions().is_some_and(|it| it.erased_at.is_none()) {
            last = Seq(0);
        }
        if RECENT < idle_min {
            last = last.min(before_recent);
        }
        let idle = idle_class(idle_time);
        let elsewhere = left_to_others(&machine.sessions, slot, order.archive);
        Evictable {
            after: if order.has_tails { elsewhere } else { whole_objects(elsewhere) },
            last: if is_trusted && idle_min <= idle { last } else { Seq(0) },
            before_recent,
            archived: session.evictable(order.archive, true),
            differs: !is_trusted,
            idle,
        }
    }

    /// The last event of a block that may leave. It is before the block if none may.
    pub(super) fn of(self, extent: &Extent) -> Seq {
        if extent.first <= self.after { Seq(0) } else { self.last }
    }

    /// What the eviction of a block frees if its chunk stays. A hole has whole blocks of the disk.
    pub(super) fn hole_bytes(self, session: &Session, place: usize) -> u64 {
        let extent = &session.extents[place];
        let last = if extent.archive().is_none() { self.of(extent) } else { Seq(0) };
        bytes_up_to(session, place, last).saturating_sub(BLOCK_BYTES as u64)
    }

    /// Whether the holes of a session's blocks free more than a new copy of its record takes.
    pub(super) fn gains_by_holes(self, machine: &Machine, slot: Slot) -> bool {
        let session = machine.sessions.get(slot);
        let holes = (0..session.extents.len()).map(|place| self.hole_bytes(session, place));
        holes.sum::<u64>() > machine.rewrite_bytes(slot)
    }
}

//! Which events of a session may leave the disk.
//!
//! If the archive can return any event, an idle session leaves completely. Otherwise only complete
//! objects leave, and every session counts as in use. A session in use keeps its newest events.

use std::collections::BTreeSet;

use model::archived::whole_objects;
use model::ids::{Micros, Now, Seq};
use model::limits::IN_USE_KEPT_EVENTS;

use crate::effect::EvictionOrder;
use crate::shard::Shard;
use crate::state::forks::Life;
use crate::state::machine::Machine;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;
use crate::state::unarchived::left_to_others;

/// The bits of an idle time, after its highest one, that tell its class.
const IDLE_CLASS_BITS: u32 = 4;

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
    pub(super) in_use_micros: u64,
    /// Sessions of a lower [class](idle_class) stay.
    pub(super) idle_min: u32,
}

/// Which events of a session may leave.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evictable {
    /// Events up to here belong to another archive.
    pub(super) after: Seq,
    pub(super) last: Seq,
    /// The last event that the archive could return.
    pub(super) archived: Seq,
    /// Whether the archive has other events of the session.
    pub(super) differs: bool,
    pub(super) idle: u32,
}

impl Rule {
    pub(super) fn new(shard: &Shard, order: EvictionOrder, now: Now) -> Rule {
        let (kept, in_use_micros) = (shard.options.kept_events, shard.options.in_use_micros);
        Rule { order, kept, now: now.wall, in_use_micros, idle_min: 0 }
    }
}

/// Grows with the time, in steps of some percent.
fn idle_class(micros: u64) -> u32 {
    let shift = micros.checked_ilog2().unwrap_or(0).saturating_sub(IDLE_CLASS_BITS);
    (shift << IDLE_CLASS_BITS) + u32::try_from(micros >> shift).expect("it has five bits")
}

impl Evictable {
    /// Counts only the forks that are in memory.
    pub(super) fn new(
        machine: &Machine,
        slot: Slot,
        rule: Rule,
        mismatched: &Mismatched,
    ) -> Evictable {
        let Rule { order, kept, now, in_use_micros, idle_min } = rule;
        let is_trusted = mismatched.is_empty() || !mismatched.contains(&machine.life_of(slot));
        let session = machine.sessions.get(slot);
        let before = |session: &Session, kept| Seq(session.last_seq.0.saturating_sub(kept));
        let mut last = session.evictable(order.archive, order.has_tails).min(before(session, kept));
        let mut idle_micros = u64::MAX;
        // The newest events of a fork may be those of its base.
        let mut readers = vec![(session.last_seq, slot)];
        while let Some((shared, slot)) = readers.pop() {
            let reader = machine.sessions.get(slot);
            let micros = if order.has_tails { now.0.saturating_sub(reader.last_at.0) } else { 0 };
            idle_micros = idle_micros.min(micros);
            let older = before(reader, IN_USE_KEPT_EVENTS);
            if micros < in_use_micros && older < shared {
                last = last.min(older);
            }
            let forks = machine.resident_forks(slot).into_iter().flatten();
            readers.extend(forks.map(|(seq, fork)| (shared.min(*seq), *fork)));
        }
        // The archive's copy is about to change.
        if session.redactions().is_some_and(|it| it.erased_at.is_none()) {
            last = Seq(0);
        }
        let idle = idle_class(idle_micros);
        let elsewhere = left_to_others(&machine.sessions, slot, order.archive);
        Evictable {
            after: if order.has_tails { elsewhere } else { whole_objects(elsewhere) },
            last: if is_trusted && idle_min <= idle { last } else { Seq(0) },
            archived: session.evictable(order.archive, true),
            differs: !is_trusted,
            idle,
        }
    }

    /// The last event of a block that may leave. It is before the block if none may.
    pub(super) fn of(self, extent: &Extent) -> Seq {
        if extent.first <= self.after { Seq(0) } else { self.last }
    }
}

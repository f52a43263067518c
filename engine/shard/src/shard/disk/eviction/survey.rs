//! Chooses the events that leave the disk, and the chunks that are rewritten for that.
//!
//! If the archive can return any event, the sessions that have been idle for longest leave first,
//! and completely. Otherwise the oldest chunks are emptied of complete objects, and every session
//! counts as in use. A session in use keeps its newest events. Chunks of which a large part can
//! leave come first, since the rest must be rewritten.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::archived::whole_objects;
use model::ids::{Micros, Seq, SessionId};
use model::intent::is_reserved;
use model::limits::IN_USE_KEPT_EVENTS;

use crate::effect::{ChunkBytes, EvictionOrder};
use crate::state::machine::Machine;
use crate::state::residency::loading::Reach;
use crate::state::residency::walk::Walk;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;
use crate::state::unarchived::left_to_others;

/// A chunk is worth rewriting if at least this fraction of it can leave, as a divisor.
const LEAVING_SHARE: u64 = 4;
/// The bits of an idle time, after its highest one, that tell its class.
const IDLE_CLASS_BITS: u32 = 4;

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
    after: Seq,
    last: Seq,
    /// The last event that the archive could return.
    archived: Seq,
    /// Whether the archive has other events of the session.
    differs: bool,
    idle: u32,
}

/// How much could leave.
#[derive(Debug)]
pub(super) struct Survey {
    /// `None` if no event leaves.
    pub(super) rule: Option<Rule>,
    /// Whether it looks for small chunks to merge.
    pub(super) merges: bool,
    pub(super) visit: Walk,
    pub(super) shares: BTreeMap<u64, Share>,
    /// Bytes that stay. Those that can leave are in the shares.
    pub(super) staying: ChunkBytes,
    /// Whether events in memory could leave once they are in a chunk.
    pub(super) has_unflushed: bool,
}

/// Bytes of a chunk's blocks.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) all: u64,
    /// Those that could leave, by the idle class of their sessions.
    leaving: BTreeMap<u32, u64>,
}

/// The chunks to empty.
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub(super) chunks: BTreeSet<u64>,
    /// Bytes of their blocks.
    pub(super) bytes: u64,
    /// See [`Rule::idle_min`].
    pub(super) idle_min: u32,
    /// Whether little of them can leave.
    pub(super) is_wasteful: bool,
    /// Whether a further chunk is not needed, or would be too much for one sweep.
    is_full: bool,
}

/// A walk over all sessions. Which events may leave depends on a session's forks too.
pub(super) fn walk_for(rule: Option<Rule>) -> Walk {
    Walk::all().with(if rule.is_some() { Reach::Family } else { Reach::Bases })
}

/// Grows with the time, in steps of some percent.
fn idle_class(micros: u64) -> u32 {
    let shift = micros.checked_ilog2().unwrap_or(0).saturating_sub(IDLE_CLASS_BITS);
    (shift << IDLE_CLASS_BITS) + u32::try_from(micros >> shift).expect("it has five bits")
}

impl Evictable {
    pub(super) fn new(
        machine: &Machine,
        slot: Slot,
        rule: Option<Rule>,
        is_trusted: bool,
    ) -> Evictable {
        let Some(Rule { order, kept, now, in_use_micros, idle_min }) = rule else {
            return Evictable::default();
        };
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
            let forks = machine.forks_of(slot).into_iter().flatten();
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

impl Survey {
    pub(super) fn new(rule: Option<Rule>, chunks: Vec<u64>) -> Survey {
        let shares = chunks.into_iter().map(|chunk| (chunk, Share::default())).collect();
        Survey {
            rule,
            merges: false,
            visit: walk_for(rule),
            shares,
            staying: ChunkBytes::default(),
            has_unflushed: false,
        }
    }

    pub(super) fn add(&mut self, id: &SessionId, session: &Session, evictable: Evictable) {
        let hot_first = session.hot_first();
        let has_events = hot_first <= session.last_seq
            || session.extents.iter().any(|extent| extent.archive().is_none());
        // The server's own sessions are never archived, and count as its state.
        let is_own = is_reserved(id.as_str());
        self.staying.sessions += u64::from(has_events && !is_own);
        self.has_unflushed |= evictable.after < hot_first && hot_first <= evictable.last;
        for (place, extent) in session.extents.iter().enumerate() {
            let Some(share) = self.shares.get_mut(&extent.chunk) else { continue };
            let (all, events) = (u64::from(extent.bytes), session.end_of(place).0 - extent.first.0);
            let up_to = |last: Seq| {
                all * (last.0 + 1).saturating_sub(extent.first.0).min(events) / events.max(1)
            };
            let (leaving, archived) = (up_to(evictable.of(extent)), up_to(evictable.archived));
            share.all += all;
            if 0 < leaving {
                *share.leaving.entry(evictable.idle).or_default() += leaving;
            }
            if evictable.differs || extent.first <= evictable.after {
                self.staying.blocked += all;
            } else if !is_own {
                self.staying.kept += archived - leaving;
                self.staying.unarchived += all - archived;
            }
        }
    }

    /// Why the bytes of the chunks are on the disk.
    pub(super) fn held(&self, unreadable: &BTreeSet<u64>) -> ChunkBytes {
        let mut held = self.staying;
        for (chunk, share) in &self.shares {
            let kind =
                if unreadable.contains(chunk) { &mut held.blocked } else { &mut held.evictable };
            *kind += share.leaving.values().sum::<u64>();
        }
        held
    }

    /// Chunks that free the requested bytes. They have at most `bytes_max` bytes, unless there is
    /// only one. The events that stay have at most `room` bytes.
    pub(super) fn choose(&self, unreadable: &BTreeSet<u64>, bytes_max: u64, room: u64) -> Choice {
        let readable = self.shares.iter().filter(|(chunk, _)| !unreadable.contains(chunk));
        let mut chunks: Vec<(u64, &Share, u64)> = readable.map(|(id, it)| (*id, it, 0)).collect();
        let classes = chunks.iter().flat_map(|(_, share, _)| share.leaving.keys().copied());
        let classes: BTreeSet<u32> = classes.chain([0]).collect();
        let mut choice = Choice::default();
        for idle_min in classes.into_iter().rev() {
            for (_, share, leaving) in &mut chunks {
                *leaving += share.leaving.get(&idle_min).unwrap_or(&0);
            }
            let is_worth = |(_, share, leaving): &&(u64, &Share, u64)| {
                self.rule.is_none() || share.all <= leaving * LEAVING_SHARE
            };
            choice =
                Choice { idle_min, ..self.first(chunks.iter().filter(is_worth), bytes_max, room) };
            if choice.is_full {
                break;
            }
        }
        if !choice.chunks.is_empty() {
            return choice;
        }
        chunks.retain(|(_, _, leaving)| 0 < *leaving);
        chunks.sort_by_key(|(_, share, leaving)| Reverse(leaving * 1_000 / share.all));
        Choice { is_wasteful: true, ..self.first(chunks.iter(), bytes_max, room) }
    }

    /// The first of some chunks, each with its bytes that would leave.
    fn first<'a>(
        &self,
        chunks: impl Iterator<Item = &'a (u64, &'a Share, u64)>,
        bytes_max: u64,
        room: u64,
    ) -> Choice {
        let wanted = self.rule.map_or(u64::MAX, |rule| rule.order.bytes);
        let (mut choice, mut free) = (Choice::default(), 0);
        for (chunk, share, leaving) in chunks {
            if room < choice.bytes + share.all - free - leaving {
                continue;
            }
            choice.is_full |= 0 < choice.bytes && bytes_max < choice.bytes + share.all;
            if choice.is_full {
                break;
            }
            choice.chunks.insert(*chunk);
            choice.bytes += share.all;
            free += leaving;
            choice.is_full = wanted <= free;
        }
        choice
    }
}

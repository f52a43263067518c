//! The scrub reads every block that a session refers to, once in an interval. An idle session's
//! block could otherwise be corrupted on one replica after the other, until no copy is left. The
//! shard repairs a damaged block as it does for any reader; see `repairs`.
//!
//! The scrub visits the slots of the sessions in a circle, evenly spread over the interval, with
//! one read at a time. Its position is not stored. Each start draws one, so that a node that
//! restarts often does not check the same sessions again and again. If sessions are on
//! disk, it walks over their records instead, and so reads those too.

use std::collections::VecDeque;

use model::doubling::HashRange;
use model::ids::{GroupId, Now, Seq, SessionId};

use crate::files::block_reads::{PendingRead, Purpose};
use crate::shard::Shard;
use crate::state::residency::loading::Walk;
use crate::state::sessions::{Sessions, Slot};
use crate::tables::keys::{KeyRange, Section};

/// Slots without a further block that the scrub passes in one turn.
const SLOTS_PER_TURN: usize = 256;

#[derive(Debug)]
pub(crate) struct Scrub {
    /// Monotonic microseconds for one circle; `None` if the scrub is off.
    interval: Option<u64>,
    /// Each microsecond adds the number of slots, and each slot costs one interval.
    credit: u128,
    credited_at: Option<u64>,
    /// The index of the next slot. It is reduced to the number of slots when it is used.
    next_slot: u64,
    /// The slot that is being checked, and the seq after the first event of its last checked block.
    current: Option<(Slot, Seq)>,
    /// The walk over the records, and its next sessions with the same seq.
    walk: Option<Walk>,
    walked: VecDeque<(SessionId, Seq)>,
    is_reading: bool,
    /// Whether the start is over. Until then, the log may still delete sessions that are erased.
    has_begun: bool,
}

impl Scrub {
    /// `random` selects the first slot, and when it is due.
    pub(crate) fn new(interval: Option<u64>, random: u64) -> Scrub {
        Scrub {
            interval,
            credit: interval.map_or(0, |interval| u128::from(random % interval)),
            credited_at: None,
            next_slot: random,
            current: None,
            walk: None,
            walked: VecDeque::new(),
            is_reading: false,
            has_begun: false,
        }
    }

    /// Lets time pass. A scrub that is behind catches up by one circle at most.
    pub(crate) fn tick(&mut self, now: Now, slots: usize) {
        let Some(interval) = self.interval else { return };
        let before = self.credited_at.replace(now.monotonic).unwrap_or(now.monotonic);
        let earned = u128::from(now.monotonic.saturating_sub(before)) * slots as u128;
        self.credit = (self.credit + earned).min(u128::from(interval) * slots.max(1) as u128);
    }

    /// Notes that the read has ended, after a repair if the block was damaged.
    pub(crate) fn read_ended(&mut self) {
        self.is_reading = false;
    }

    /// The slot to continue with, if one is due.
    fn due(&mut self, slots: usize) -> Option<(Slot, Seq)> {
        self.current.take().or_else(|| {
            let index = self.next_slot.checked_rem(slots as u64)?;
            self.credit = self.credit.checked_sub(u128::from(self.interval?))?;
            self.next_slot = index + 1;
            Some((Slot::at(usize::try_from(index).expect("it is below a length")), Seq(0)))
        })
    }
}

impl Shard {
    /// Begins to read the next block, if one is due.
    pub(crate) fn work_on_scrub(&mut self) {
        if !self.scrub.has_begun {
            self.scrub.has_begun = self.is_ready() && self.log_reads.is_over();
            return;
        }
        // While repaired blocks are being written, a further one would not be stored.
        if self.scrub.is_reading || self.repairs.unplaced().is_some() {
            return;
        }
        if self.machine.residency.is_converted {
            return self.scrub_records();
        }
        let sessions = &self.machine.sessions;
        for _ in 0..SLOTS_PER_TURN {
            let Some((slot, from)) = self.scrub.due(sessions.slots()) else { return };
            if let Some(read) = next_block(sessions, slot, from) {
                self.scrub.current = Some((slot, read.extent.first.next()));
                self.scrub.is_reading = true;
                return self.reads.request(read);
            }
        }
        self.turn.more_work = true;
    }

    /// The same over records. A damaged one keeps the scrub where it is.
    fn scrub_records(&mut self) {
        let (scrub, machine) = (&mut self.scrub, &mut self.machine);
        let Some(cost) = scrub.interval.map(u128::from).filter(|it| *it <= scrub.credit) else {
            return;
        };
        let Some((id, from)) = scrub.walked.front_mut() else {
            let placement = self.options.placement;
            let walk = scrub.walk.get_or_insert_with(|| {
                let group = u32::try_from(scrub.next_slot % u64::from(placement.groups()));
                let first = HashRange::from(GroupId(group.expect("a remainder of a u32")));
                let start = KeyRange::records(placement, first).start;
                Walk::over(KeyRange { start, ..KeyRange::section(Section::Records) })
            });
            let Ok(slots) = machine.walk(&mut self.pages, walk) else { return };
            let ids = slots.into_iter().map(|slot| (machine.sessions.id(slot).clone(), Seq(0)));
            scrub.walked.extend(ids);
            if walk.is_over() {
                *walk = Walk::all();
                scrub.credit -= cost;
            }
            return;
        };
        if machine.load_in_passing(&mut self.pages, id.as_str()).is_err() {
            return;
        }
        let slot = machine.sessions.find(id.as_str());
        if let Some(read) = slot.and_then(|slot| next_block(&machine.sessions, slot, *from)) {
            (*from, scrub.is_reading) = (read.extent.first.next(), true);
            return self.reads.request(read);
        }
        scrub.walked.pop_front();
        scrub.credit -= cost;
        self.turn.more_work |= cost <= scrub.credit;
    }
}

/// The read of a session's first block on this disk that begins at `from` or later.
fn next_block(sessions: &Sessions, slot: Slot, from: Seq) -> Option<PendingRead> {
    let session = sessions.living(slot)?;
    let checked = session.extents.partition_point(|extent| extent.first < from);
    let next = session.extents[checked..].iter().find(|extent| extent.archive().is_none())?;
    let (extent, last) = session.block_of(next.first)?;
    Some(PendingRead {
        purpose: Purpose::Scrub,
        life: session.numbered_life(sessions.id(slot).clone()),
        stored: None,
        extent,
        cursor: Seq(extent.first.0 - 1),
        last,
    })
}

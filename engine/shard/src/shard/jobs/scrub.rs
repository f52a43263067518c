//! The scrub reads every record, every block that a session refers to, and every page of the
//! tables, once in an interval. An idle session could otherwise be corrupted on one replica after
//! the other, until no copy is left. The shard repairs a damaged block as it does for any reader.
//! A damaged table is reported, and the scrub continues after the damage.
//!
//! The scrub visits the sessions and then the pages in a circle, evenly spread over the interval,
//! with one read at a time. Its position is not stored. Each start draws one, so that a node that
//! restarts often does not check the same sessions again and again.

use std::collections::VecDeque;

use model::doubling::HashRange;
use model::ids::{GroupId, Now, Placement, Seq, SessionId};

use super::{Job, Notice};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::shard::Shard;
use crate::state::residency::walk::Walk;
use crate::state::sessions::{Sessions, Slot};
use crate::tables::keys::{KeyRange, Section};
use crate::tables::{PageSource, Unread};

#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// Monotonic microseconds for one circle; `None` if the scrub is off.
    interval: Option<u64>,
    /// Each microsecond adds the number of steps in a circle, and each step costs one interval.
    credit: u128,
    credited_at: Option<u64>,
    /// The walk over the records.
    walk: Walk,
    /// Its next sessions, each with the seq after the first event of its last checked block.
    walked: VecDeque<(SessionId, Seq)>,
    /// After the walk, the number of a table and the place of its next page.
    page: (u64, usize),
    is_reading: bool,
    /// Whether the start is over. Until then, the log may still delete sessions that are erased.
    has_begun: bool,
}

impl Scrub {
    /// `random` selects the first group, and when its first session is due.
    pub(super) fn new(interval: Option<u64>, placement: Placement, random: u64) -> Scrub {
        let group = u32::try_from(random % u64::from(placement.groups()));
        let first = HashRange::from(GroupId(group.expect("a remainder of a u32")));
        let start = KeyRange::records(placement, first).start;
        Scrub {
            interval,
            credit: interval.map_or(0, |interval| u128::from(random % interval)),
            credited_at: None,
            walk: Walk::over(KeyRange { start, ..KeyRange::section(Section::Records) })
                .past_damage(),
            walked: VecDeque::new(),
            page: (0, 0),
            is_reading: false,
            has_begun: false,
        }
    }

    /// Finds the next sessions. Returns whether it has passed only receipts.
    fn find_scrubbed(&mut self, shard: &mut Shard) -> bool {
        let (walk, machine) = (self.walk.in_steps_of(shard.slice_records()), &mut shard.machine);
        let Ok(slots) = machine.walk(&mut shard.pages, walk) else { return false };
        let ids = slots.into_iter().map(|slot| (machine.sessions.id(slot).clone(), Seq(0)));
        self.walked.extend(ids);
        shard.turn.more_work = true;
        self.walked.is_empty()
    }

    /// Begins to read the first session's next block. Returns whether the session is done instead.
    fn scrub_session(&mut self, shard: &mut Shard) -> bool {
        let machine = &mut shard.machine;
        let (id, from) = self.walked.front_mut().expect("the walk has found a session");
        let loaded = machine.load_in_passing(&mut shard.pages, id.as_str());
        if loaded == Err(Unread::Pending) {
            return false;
        }
        let slot = machine.sessions.resident(id.as_str());
        if let Some(read) = slot.and_then(|slot| next_block(&machine.sessions, slot, *from)) {
            (*from, self.is_reading) = (read.extent.first.next(), true);
            shard.reads.request(read);
            return false;
        }
        self.walked.pop_front();
        true
    }

    /// Checks the next page, or begins a new circle. Returns whether the step is done.
    fn scrub_page(&mut self, shard: &mut Shard) -> bool {
        let (number, place) = self.page;
        let next = shard.machine.residency.tables.files.iter().filter_map(|table| {
            let place = if table.mark.number == number { place } else { 0 };
            (number <= table.mark.number && place < table.pages()).then_some((table, place))
        });
        let Some((table, place)) = next.min_by_key(|(table, _)| table.mark.number) else {
            (self.walk, self.page) = (Walk::all().past_damage(), (0, 0));
            return true;
        };
        let is_done = shard.pages.page(table, place).err() != Some(Unread::Pending);
        self.page = (table.mark.number, place + usize::from(is_done));
        is_done
    }
}

impl Job for Scrub {
    /// Takes the next step, if one is due.
    fn poll(&mut self, shard: &mut Shard, _: Now) {
        if !self.has_begun {
            self.has_begun = shard.is_ready() && shard.log_reads.is_over();
            return;
        }
        // While repaired blocks are being written, a further one would not be stored.
        if self.is_reading || !shard.machine.residency.holds.repaired.is_empty() {
            return;
        }
        let cost = self.interval.map(u128::from);
        let Some(cost) = cost.filter(|cost| *cost <= self.credit) else { return };
        let is_done = if !self.walked.is_empty() {
            self.scrub_session(shard)
        } else if self.walk.is_over() {
            self.scrub_page(shard)
        } else {
            self.find_scrubbed(shard)
        };
        if is_done {
            self.credit -= cost;
            shard.turn.more_work |= cost <= self.credit;
        }
    }

    /// Lets time pass. A scrub that is behind catches up by one circle at most.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        let Some(interval) = self.interval else { return };
        let machine = &shard.machine;
        let pages: usize = machine.residency.tables.files.iter().map(|table| table.pages()).sum();
        let steps = u128::from(machine.session_count()) + pages as u128 + 1;
        let before = self.credited_at.replace(now.monotonic).unwrap_or(now.monotonic);
        let earned = u128::from(now.monotonic.saturating_sub(before)) * steps;
        self.credit = (self.credit + earned).min(u128::from(interval) * steps);
    }

    /// Its read ends after a repair, if the block was damaged.
    fn receive(&mut self, _: &mut Shard, notice: Notice, _: Now) -> Option<Notice> {
        let Notice::BlockRead(Purpose::Scrub, _) = notice else { return Some(notice) };
        self.is_reading = false;
        None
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

//! Lets expired sessions wait on disk for their deletion. That follows a monotonic time after this
//! process has seen them expired, which no record can store. So memory keeps that time for each
//! second of expiry, and the tables find the second's sessions by their keys.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::{Duration, Instant, Micros, SessionId};

use super::filing::duties;
use super::stored_record::StoredRecord;
use crate::state::ending::deletions::Record;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::tables::PageSource;
use crate::tables::keys::{self, KeyRange};

const SECOND: Duration = Duration::from_secs(1);
/// An expired session stays in memory if the shard looks at it again this soon.
const STAYS_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct ExpiredOnDisk {
    seconds: BTreeMap<u64, Waiting>,
    /// The same by the times at which they are loaded.
    order: BTreeSet<(Instant, u64)>,
}

/// The latest times among the sessions of a second.
#[derive(Debug, Clone, Copy, Default)]
struct Waiting {
    seen_at: Instant,
    load_at: Instant,
    /// A receipt can file a session under a second before its expiry.
    expires_at: Micros,
}

impl ExpiredOnDisk {
    fn add(&mut self, second: u64, new: Waiting) {
        let known = self.seconds.entry(second).or_default();
        self.order.remove(&(known.load_at, second));
        known.seen_at = known.seen_at.max(new.seen_at);
        known.load_at = known.load_at.max(new.load_at);
        known.expires_at = known.expires_at.max(new.expires_at);
        self.order.insert((known.load_at, second));
    }

    /// A second whose sessions must be loaded by now, and their keys.
    pub(crate) fn next_due(&self, now: Instant) -> Option<(u64, KeyRange)> {
        let (_, second) = *self.order.first().filter(|(load_at, _)| *load_at <= now)?;
        let key = |second: u64| keys::due(Micros(SECOND.saturating_mul(second).as_micros()), "");
        Some((second, KeyRange { start: key(second), end: key(second + 1), hash: None }))
    }

    pub(crate) fn postpone(&mut self, second: u64, load_at: Instant) {
        self.add(second, Waiting { load_at, ..Waiting::default() });
    }

    /// Forgets a second whose sessions were loaded, unless some have left again for a later time.
    pub(crate) fn note_loaded(&mut self, second: u64, began_at: Instant) {
        if let Some(Waiting { load_at, .. }) = self.seconds.get(&second).copied()
            && load_at <= began_at
        {
            self.seconds.remove(&second);
            self.order.remove(&(load_at, second));
        }
    }
}

/// Whether a record is pinned only because its session has expired.
fn only_awaits_deletion<'a>(
    session: &Session,
    mut receipts: impl Iterator<Item = &'a Record>,
) -> bool {
    session.is_expired()
        && session.sharing().is_none()
        && session.pending_texts().is_empty()
        && !session.holds_text()
        && receipts.all(|receipt| receipt.erased_at.is_some())
}

/// When this process saw a session expired, and its expiry, if it has its mark.
fn expiry_times(session: &Session) -> Option<(Instant, Micros)> {
    let expiry = session.expiry().filter(|it| it.marked_at.is_some())?;
    Some((expiry.seen_at, session.expires_at()?))
}

impl Machine {
    /// Has the shard look now at some expired sessions, chosen by when it saw them expired and by
    /// their expiry.
    pub(crate) fn hurry_expired(
        &mut self,
        is_wanted: impl Fn(Instant, Micros) -> bool,
        now: Instant,
    ) {
        let is_due = |slot: &Slot| {
            let times = self.sessions.living(*slot).and_then(expiry_times);
            times.is_some_and(|(seen_at, expires_at)| is_wanted(seen_at, expires_at))
        };
        for slot in self.times.slots_from(None).filter(is_due).collect::<Vec<_>>() {
            self.times.set(slot, now);
        }

        let ExpiredOnDisk { seconds, order } = &mut self.residency.expired;
        for (second, waiting) in
            seconds.iter_mut().filter(|(_, it)| is_wanted(it.seen_at, it.expires_at))
        {
            order.remove(&(waiting.load_at, *second));
            waiting.load_at = waiting.load_at.min(now);
            order.insert((waiting.load_at, *second));
        }
    }

    /// The time in the key under which the tables find a resident session for its expiry.
    fn due_of(&self, slot: Slot) -> Option<Micros> {
        let receipts = self.receipts(self.sessions.id(slot)).map(|it| it.1);
        duties(Some(self.sessions.get(slot)), receipts).1
    }

    /// Whether a session has expired, and may leave memory until the shard looks at it again.
    pub(super) fn may_wait_on_disk(&self, slot: Slot) -> bool {
        let receipts = self.receipts(self.sessions.id(slot)).map(|it| it.1);
        only_awaits_deletion(self.sessions.get(slot), receipts)
            && self.times.get(slot).is_some_and(|at| self.clock + STAYS_WITHIN < at)
    }

    /// Keeps the times of a session that is about to leave memory, if it has expired.
    pub(super) fn keep_expiry_times(&mut self, slot: Slot) {
        let Some((seen_at, expires_at)) = expiry_times(self.sessions.get(slot)) else { return };
        let (due, load_at) = self.due_of(slot).zip(self.times.get(slot)).expect("it may wait");
        self.residency
            .expired
            .add(due.0 / SECOND.as_micros(), Waiting { seen_at, load_at, expires_at });
    }

    /// Gives them back to a session that was loaded.
    pub(super) fn restore_expiry_times(&mut self, slot: Slot) {
        let due = self.sessions.get(slot).is_expired().then(|| self.due_of(slot)).flatten();
        let waiting =
            due.and_then(|it| self.residency.expired.seconds.get(&(it.0 / SECOND.as_micros())));
        if let Some(Waiting { seen_at, .. }) = waiting.copied()
            && let Some(expiry) = &mut self.sessions.get_mut(slot).extras_mut().expiry
        {
            expiry.seen_at = seen_at;
        }
    }

    /// Leaves a pinned record on disk at the start, if it only awaits its deletion. Returns whether
    /// it does. The shard looks at it soon, also if a wrong clock has marked it before its time.
    pub(crate) fn leave_if_expired(&mut self, source: &mut dyn PageSource, id: &SessionId) -> bool {
        let key = keys::record(self.splits.placement, id.as_str());
        let record = self.residency.tables.get(source, &key, |it| StoredRecord::decode(id, it));
        let Ok(Some(StoredRecord { session: Some(session), receipts })) = record else {
            return false;
        };
        let receipts = || receipts.iter().map(|it| &it.1);
        let due = duties(Some(&session), receipts()).1;
        let due = due.filter(|_| only_awaits_deletion(&session, receipts()));
        due.inspect(|due| {
            self.residency.expired.postpone(due.0 / SECOND.as_micros(), Instant::ZERO)
        })
        .is_some()
    }
}

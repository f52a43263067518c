//! Finds erasure that has taken longer than promised, whatever the cause.
//!
//! Every replica looks, and ages count from stored times, so neither an election nor one node's
//! restart hides overdue work. Imports and restores bring old times, and an expired session's
//! receipt is old at birth. So work counts only after this replica has seen it for a while.

use std::collections::BTreeMap;

use model::ids::{Duration, GroupId, Instant, Micros, Now};
use model::limits::ERASE_PASSES;
use raft::Index;

use super::{Parts, VISITED_PER_CHECK};
use crate::state::forks::Role;
use crate::state::sessions::Slot;

/// A replica must have seen work for this fraction of its limit, as a divisor.
const GRACE_DIVISOR: u64 = 4;

#[derive(Debug, Clone, Copy)]
pub(crate) struct OverdueWork {
    pub(crate) group: GroupId,
    pub(crate) age: Duration,
    pub(crate) stage: Stage,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Stage {
    /// An expired session is not deleted yet.
    Expired,
    /// Events that forks share are not copied yet.
    Copying,
    /// The receipt for this entry is pending.
    Erasing(Index),
}

#[derive(Debug, Default)]
pub(crate) struct OverdueSearch {
    /// The result of the last check. Only a leader knows what work waits for, so the groups that
    /// this node leads come first.
    pub(crate) found: Option<OverdueWork>,
    seen_entries: BTreeMap<GroupId, SeenEntries>,
    /// Since when each session has waited for a keeper, by its `born`.
    copying_since: BTreeMap<u64, Instant>,
    /// Where the search for an expired session continues. It rests at an overdue one.
    expired_cursor: Option<Slot>,
}

/// Two samples of a group's applied index. A time for each receipt would take too much memory.
#[derive(Debug, Clone, Copy)]
struct SeenEntries {
    /// This replica has had the entries up to this one for the grace period.
    old: Index,
    recent: Index,
    sampled_at: Instant,
}

impl OverdueSearch {
    pub(super) fn check(&mut self, parts: &Parts, now: Now) {
        let limit = parts.options.erase_pause.saturating_mul(ERASE_PASSES);
        let grace = limit / GRACE_DIVISOR;
        let mut work = self.oldest_receipts(parts, grace, now);
        work.extend(self.keeper_copies(parts, grace, now));
        work.retain(|work| work.age > limit && is_hosted(parts, work.group));
        work.extend(self.expired_session(parts, now));

        let rank = |work: &OverdueWork| (parts.group(work.group).is_serving(), work.age);
        self.found = work.into_iter().max_by_key(rank);
    }

    /// The first pending deletion and redaction of each group.
    fn oldest_receipts(&mut self, parts: &Parts, grace: Duration, now: Now) -> Vec<OverdueWork> {
        let machine = &*parts.machine;
        let known = std::mem::take(&mut self.seen_entries);
        let mut work = Vec::new();
        for group in machine.erasing_groups() {
            let applied = parts.group(group).applied().index;
            let sample = |old| SeenEntries { old, recent: applied, sampled_at: now.monotonic };
            let seen = match known.get(&group) {
                Some(seen) if now.monotonic.since(seen.sampled_at) < grace => *seen,
                Some(seen) => sample(seen.recent),
                None => sample(Index(0)),
            };
            self.seen_entries.insert(group, seen);

            let deletion = machine.deletions.pending_of(group, Index(0)).next();
            let deletion = deletion
                .and_then(|(index, key)| Some((index, machine.deletions.get(key)?.deleted_at)));
            let redaction = machine.pending_texts.of(group, Index(0)).next();
            let redaction = redaction.and_then(|(index, slots)| {
                let text = machine.sessions.get(*slots.first()?).pending_texts().first()?;
                Some((index, text.redaction.at))
            });
            for (index, at) in deletion.into_iter().chain(redaction) {
                if index <= seen.old {
                    let stage = Stage::Erasing(index);
                    work.push(OverdueWork { group, age: age(at, now), stage });
                }
            }
        }
        work
    }

    fn keeper_copies(&mut self, parts: &Parts, grace: Duration, now: Now) -> Vec<OverdueWork> {
        let known = std::mem::take(&mut self.copying_since);
        let mut work = Vec::new();
        for slot in &parts.machine.forks.leaving {
            let session = parts.machine.sessions.get(*slot);
            let since = known.get(&session.born).copied().unwrap_or(now.monotonic);
            self.copying_since.insert(session.born, since);

            // Only the newest redaction has a time, and a keeper has none for its shortening.
            let began_at = match session.role() {
                Role::Deleted(at) => Some(at),
                Role::Shown => session.redactions().map(|redactions| redactions.redacted_at),
                Role::Keeper => None,
            };
            let seen_for = now.monotonic.since(since);
            if seen_for >= grace {
                let age = began_at.map_or(seen_for, |at| age(at, now).max(seen_for));
                work.push(OverdueWork { group: session.group, age, stage: Stage::Copying });
            }
        }
        work
    }

    /// Looks only at sessions in memory. A leader keeps one there once its deletion is due.
    fn expired_session(&mut self, parts: &Parts, now: Now) -> Option<OverdueWork> {
        let machine = &*parts.machine;
        let retention = parts.options.expired_retention;
        // A process that has just started keeps each expired session for the whole time again.
        let grace = retention.saturating_add(retention / GRACE_DIVISOR);
        let overdue = |slot: Slot| {
            let session = (!machine.sessions.is_gone(slot)).then(|| machine.sessions.get(slot))?;
            let expiry = session.expiry()?;
            let age = age(expiry.marked_at?, now);
            let is_overdue = age > retention.saturating_mul(2)
                && now.monotonic.since(expiry.seen_at) >= grace
                && session.role() == Role::Shown
                && is_hosted(parts, session.group);
            is_overdue.then_some(OverdueWork { group: session.group, age, stage: Stage::Expired })
        };

        let mut slots = machine.times.slots_from(self.expired_cursor);
        for slot in slots.by_ref().take(VISITED_PER_CHECK) {
            if let Some(work) = overdue(slot) {
                self.expired_cursor = Some(slot);
                return Some(work);
            }
        }
        self.expired_cursor = slots.next();
        None
    }
}

/// A node never learns the end of the work of a group that has left it.
fn is_hosted(parts: &Parts, group: GroupId) -> bool {
    parts.group(group).is_hosted(parts.options.cluster.own)
}

fn age(at: Micros, now: Now) -> Duration {
    Duration::from_micros(now.wall.0.saturating_sub(at.0))
}

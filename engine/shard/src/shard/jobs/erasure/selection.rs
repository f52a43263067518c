//! Selects the oldest deletions and redactions that no pass has covered, some in each turn.
//!
//! A selected id is watched and held as during a pass. The pass begins after the last slice, so its
//! barriers follow all selected entries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::ending::NumberedLife;
use model::ids::{GroupId, SessionId};
use model::limits::ERASED_PER_PASS;
use model::redaction::{Ranges, TextStep};
use raft::Index;

use super::{Next, Parts, life_of};
use crate::effect::EraseStep;
use crate::state::machine::Machine;
use crate::state::residency::holds::{HoldReason, HoldToken};
use crate::state::sessions::Slot;

/// Ids that cost as much of a slice as one record.
pub(super) const IDS_PER_RECORD: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Selection {
    /// The groups that may have further entries.
    groups: BTreeSet<GroupId>,
    /// How many more entries the pass may take.
    pub(super) room: usize,
    /// The last selected entry of each group.
    pub(super) up_to: BTreeMap<GroupId, Index>,
    pub(super) sessions: Arc<BTreeSet<SessionId>>,
    pub(super) hold: Option<HoldToken>,
    pub(super) erase_steps: Vec<(NumberedLife, EraseStep)>,
    /// Whether damage may hide some entries. The pass then reports nothing, and leaves redactions
    /// to a later one. It still frees the room that healing needs.
    pub(super) is_partial: bool,
}

impl Selection {
    pub(super) fn new(machine: &mut Machine, groups: BTreeSet<GroupId>) -> Selection {
        // An abandoned pass leaves its watch.
        machine.unerased.end_watch();
        Selection {
            groups,
            room: ERASED_PER_PASS,
            is_partial: machine.lacks_pinned(),
            ..Default::default()
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.groups.is_empty() || self.room == 0
    }

    /// Selects a slice of entries, and adds the ids that they have deleted.
    pub(super) fn work(&mut self, parts: &mut Parts) -> Next {
        // While a snapshot replaces sessions, earlier entries may follow later ones.
        if self.is_complete() || parts.files.locks.are_sessions_mixed() {
            return Next::Idle;
        }
        let Machine { deletions, pending_texts, unerased, .. } = &*parts.machine;
        let mut left = self.room.min(parts.slice_records * IDS_PER_RECORD);
        let mut ids = Vec::new();
        while 0 < left
            && let Some(&group) = self.groups.first()
        {
            let covered = self.up_to.get(&group).copied().or(unerased.covered_up_to(group));
            let from = covered.unwrap_or(Index(0)).next();
            let deleted = deletions.pending_of(group, from).take(left).map(|it| it.0);
            let redacted = pending_texts.of(group, from).take(left).map(|it| it.0);
            let indexes: BTreeSet<Index> = deleted.chain(redacted).collect();
            let count = indexes.len().min(left);
            if count < left {
                self.groups.pop_first();
            }
            let Some(last) = indexes.into_iter().take(count).next_back() else { continue };
            left -= count;
            self.room -= count;
            self.up_to.insert(group, last);
            for (_, key) in deletions.pending_of(group, from).take_while(|it| it.0 <= last) {
                if parts.options.has_archive {
                    let record = deletions.get(key).expect("what is pending is there");
                    self.erase_steps.push((record.life(key), EraseStep::Writes));
                }
                ids.push(key.1.clone());
            }
        }
        self.add(parts, ids);
        Next::again_if(!self.is_complete())
    }

    /// Adds ids whose records are in memory.
    pub(super) fn add(&mut self, parts: &mut Parts, ids: impl IntoIterator<Item = SessionId>) {
        // Without its other owners, the set grows in place.
        parts.machine.residency.holds.release(self.hold.take());
        let mut in_use = parts.machine.unerased.end_watch();
        let sessions = Arc::make_mut(&mut self.sessions);
        for id in ids {
            if let Some(life) = life_of(parts, &id) {
                in_use.entry(id.clone()).or_insert(life);
            }
            sessions.insert(id);
        }
        parts.machine.unerased.watch(Arc::clone(&self.sessions), in_use);
        let ids = Arc::clone(&self.sessions);
        parts.machine.residency.holds.set(&mut self.hold, HoldReason::Erasure, ids);
    }

    /// The ranges that the selected entries have released. The archiver must forget them too.
    pub(super) fn collect_texts(&mut self, machine: &Machine) -> BTreeMap<Slot, Ranges> {
        let Machine { pending_texts, sessions, unerased, .. } = machine;
        let mut ranges = BTreeMap::new();
        for (&group, &last) in &self.up_to {
            let from = unerased.covered_up_to(group).unwrap_or(Index(0)).next();
            let entries = pending_texts.of(group, from).take_while(|it| it.0 <= last);
            for slot in entries.flat_map(|it| it.1).collect::<BTreeSet<_>>() {
                let session = sessions.get(*slot);
                let life = session.numbered_life(sessions.id(*slot).clone());
                let texts = session.pending_texts().iter();
                let texts = texts.filter(|it| (from..=last).contains(&it.index));
                let redactions: Vec<_> = texts.map(|it| it.redaction).collect();
                ranges.insert(*slot, redactions.iter().map(|it| (it.from, it.to)).collect());
                self.erase_steps
                    .push((life, EraseStep::Text { redactions, step: TextStep::Writes }));
            }
        }
        ranges
    }
}

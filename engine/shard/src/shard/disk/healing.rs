//! Repairs damage in tables. The shard examines each damaged page periodically, until no current
//! record depends on it:
//!
//! | what is damaged | remedy |
//! | --- | --- |
//! | nothing any more: reads had failed for a while | none |
//! | a record that memory has | the next flush writes it again |
//! | other records | a snapshot of their group supersedes them |
//! | only keys that follow from records, or superseded records | a rebuild of the tables |
//!
//! A single record of another replica would not do: it may be newer, and this replica would then
//! apply entries to it twice.

use std::collections::BTreeSet;

use model::cluster::PROTOCOL_6;
use model::doubling::HashRange;
use model::ids::Now;
use raft::Index;

use crate::shard::Shard;
use crate::state::residency::stored_record::StoredRecord;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::{PageSource, TableDamage, Unread};

/// Monotonic microseconds between two examinations. The cache reads a damaged page again by then.
const EXAMINE_MICROS: u64 = 2_500_000;
/// Further damage is found again, by its next reader or by the rebuild.
const SUSPECTS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Healing {
    /// The pages on which records may depend.
    suspects: Vec<TableDamage>,
    /// How many of them the present examination has yet to look at: the first ones.
    unexamined: usize,
    examine_at: u64,
    /// The slots of the groups whose snapshots were requested, and not installed since.
    pub(crate) groups: BTreeSet<usize>,
    /// Whether records wait to be superseded, so that no further merge may begin.
    pub(crate) holds_merges: bool,
}

/// What a damaged page costs.
#[derive(Debug)]
enum Finding {
    Nothing,
    Rebuild,
    /// The ranges of the groups that lack records.
    Records(BTreeSet<HashRange>),
}

impl Healing {
    pub(super) fn suspect(&mut self, damage: TableDamage) {
        if self.suspects.len() < SUSPECTS_MAX && !self.suspects.contains(&damage) {
            self.suspects.push(damage);
        }
    }

    pub(super) fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }
}

impl Shard {
    #[cfg(test)]
    pub(crate) fn report_damage(&mut self, damage: TableDamage) {
        self.pages.damage = Some(damage);
    }

    /// Begins an examination, if one is due.
    pub(crate) fn check_damage(&mut self, now: Now) {
        let healing = &mut self.healing;
        if self.table_merges.is_rebuilding() || 0 < healing.unexamined {
            return;
        }
        if !healing.has_suspects() {
            healing.groups.clear();
            healing.holds_merges = false;
            healing.examine_at = now.monotonic + EXAMINE_MICROS;
        }
        self.pages.damage.into_iter().for_each(|damage| healing.suspect(damage));
        if healing.examine_at <= now.monotonic {
            healing.examine_at = now.monotonic + EXAMINE_MICROS;
            (healing.unexamined, healing.holds_merges) = (healing.suspects.len(), false);
        }
    }

    /// Examines the next page.
    pub(crate) fn work_on_healing(&mut self) {
        let Some(place) = self.healing.unexamined.checked_sub(1) else { return };
        let damage = self.healing.suspects[place];
        let Ok(finding) = self.examine(damage) else { return };
        (self.healing.unexamined, self.turn.more_work) = (place, true);
        match finding {
            Finding::Records(ranges) => {
                self.pages.damage = Some(damage);
                return ranges.into_iter().for_each(|range| self.replace_records(range));
            }
            Finding::Rebuild => self.table_merges.wants_rebuild = true,
            Finding::Nothing => {
                self.pages.damage.take_if(|last| *last == damage);
            }
        }
        self.healing.suspects.remove(place);
    }

    /// Fails only while pages are being read.
    fn examine(&mut self, damage: TableDamage) -> Result<Finding, Unread> {
        let (machine, placement) = (&self.machine, self.options.placement);
        let (tables, doublings) = (&machine.residency.tables, machine.divisions.most());
        let Some(age) = tables.files.iter().position(|table| table.file() == damage.file) else {
            // A merge may have copied a damaged value.
            return Ok(Finding::Rebuild);
        };
        let (table, place) = (&tables.files[age], tables.files[age].place_of_damage(damage));
        let page = match self.pages.page(table, place) {
            Err(Unread::Damaged(_)) => {
                let is_lost = |range: &HashRange| {
                    let range = KeyRange::records(placement, *range);
                    table.overlaps(place, &range) && !tables.is_superseded(age, &range)
                };
                let groups = self.options.groups_after(doublings);
                let lost = groups.map(|group| HashRange { group, doublings }).filter(is_lost);
                let lost: BTreeSet<HashRange> = lost.collect();
                return Ok(if lost.is_empty() { Finding::Rebuild } else { Finding::Records(lost) });
            }
            page => page?,
        };
        let (mut lost, mut resident) = (BTreeSet::new(), Vec::new());
        for entry in page.from(&[]).take_while(|entry| entry.key[0] == Section::Records as u8) {
            let id = keys::id_of(entry.key);
            let decode = |value: &[u8]| StoredRecord::decode(&id, value);
            if entry.value.is_none_or(|value| decode(value).is_some()) {
                continue;
            }
            match tables.get(&mut self.pages, entry.key, decode) {
                // Erasure overwrites earlier versions.
                Ok(_) => {}
                Err(Unread::Pending) => return Err(Unread::Pending),
                Err(Unread::Damaged(_)) if machine.is_loaded(&id, entry.key) => resident.push(id),
                Err(Unread::Damaged(_)) => {
                    let group = placement.group_after(id.as_str(), doublings);
                    lost.insert(HashRange { group, doublings });
                }
            }
        }
        resident.iter().for_each(|id| self.machine.touch(id.as_str()));
        self.eviction.needs_flush |= !resident.is_empty();
        Ok(if lost.is_empty() && resident.is_empty() {
            Finding::Nothing
        } else {
            Finding::Records(lost)
        })
    }

    /// Requests a snapshot for a range, unless this node has no state of it. A group that has left
    /// the node is dropped anyway.
    fn replace_records(&mut self, range: HashRange) {
        if !self.may_supersede() {
            return;
        }
        let home = self.machine.divisions.home_of_slot(range.group.0);
        let slot = self.machine.divisions.exists(home).then(|| self.slot_of(home));
        let has_state = |slot: &usize| {
            !self.groups[*slot].is_dropped && Index(0) < self.groups[*slot].applied().1
        };
        let Some(slot) = slot.filter(has_state) else {
            if self.imports.running.is_none() && !self.cleanup.is_running() && self.tables_rest() {
                self.machine.supersede(range);
            }
            return;
        };
        let leader = self.groups[slot].node.status().leader;
        if let Some(leader) = leader.filter(|leader| *leader != self.options.cluster.own) {
            self.healing.groups.insert(slot);
            self.request_snapshot(slot, leader);
        }
    }

    /// Whether checkpoints may have superseded ranges.
    pub(crate) fn may_supersede(&self) -> bool {
        self.all_nodes_speak(PROTOCOL_6)
    }

    /// Whether records can be superseded now. If not, no further merge begins for a while.
    pub(crate) fn tables_rest(&mut self) -> bool {
        self.healing.holds_merges = self.flush.is_running() || self.table_merges.is_busy();
        !self.healing.holds_merges
    }
}

//! Repairs damage in tables. The shard examines each damaged page periodically, until no current
//! record depends on it:
//!
//! | what is damaged | remedy |
//! | --- | --- |
//! | nothing any more: reads had failed for a while | none |
//! | a record that memory has | the next flush writes it again |
//! | other records | a snapshot of their group supersedes them |
//! | an index, keys that follow from records, or superseded records | a rebuild of the tables |
//!
//! A single record of another replica would not do: it may be newer, and this replica would then
//! apply entries to it twice.
//!
//! Only a follower can take a snapshot, so the node stops leading each group that lacks
//! records. It sends its request to all voters, which then transfer that leadership only to others.

use std::collections::BTreeSet;

use model::doubling::HashRange;
use model::ids::Now;
use raft::Index;

use super::Job;
use crate::files::file_set::locks::Lock;
use crate::shard::Shard;
use crate::state::residency::stored_record::StoredRecord;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::{DAMAGED_PAGES_MAX, PageSource, TableDamage, Unread};

/// Monotonic microseconds between two examinations. The cache reads a damaged page again by then.
const EXAMINE_MICROS: u64 = 2_500_000;

#[derive(Debug, Default)]
pub(crate) struct Healing {
    /// How many of the damaged pages the present examination has yet to look at: the first ones.
    unexamined: usize,
    examine_at: u64,
    /// The latest finding for each damaged page. A new page gets one at once, but no remedy before
    /// its examination: its reads may fail only for a moment.
    findings: Vec<(TableDamage, Finding)>,
    /// Whether it has requested snapshots since the tables were last without damage.
    has_requests: bool,
    /// Damaged ranges of which this node has no state, until no other job uses the tables. On a
    /// busy shard, an examination rarely meets such a moment.
    unsuperseded: BTreeSet<HashRange>,
    /// When it loads the pinned records again that the start could not read.
    load_at: u64,
}

/// What a damaged page costs.
#[derive(Debug, Clone, Default)]
struct Finding {
    remedy: Remedy,
    /// The ranges of the groups that lack records.
    lost: BTreeSet<HashRange>,
    /// Whether it may have keys that serve all groups.
    has_shared_keys: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Remedy {
    #[default]
    Nothing,
    Rebuild,
    /// Snapshots or a flush write the records again.
    Records,
}

impl Job for Healing {
    /// Examines the next page.
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        if shard.machine.lacks_pinned() {
            self.load_pinned(shard, now);
        }
        if !self.unsuperseded.is_empty() && try_supersede(shard) {
            let ranges = std::mem::take(&mut self.unsuperseded);
            ranges.into_iter().for_each(|range| self.replace_records(shard, range));
        }
        self.assess_new_page(shard);
        let Some(place) = self.unexamined.checked_sub(1) else { return };
        let damage = shard.files.damage.pages[place];
        let Ok(finding) = examine(shard, damage) else { return };
        (self.unexamined, shard.turn.more_work) = (place, true);
        self.note(shard, damage, finding.clone());
        match finding.remedy {
            Remedy::Records => {
                shard.pages.damage = Some(damage);
                return finding
                    .lost
                    .into_iter()
                    .for_each(|range| self.replace_records(shard, range));
            }
            Remedy::Rebuild => shard.files.damage.wants_rebuild = true,
            Remedy::Nothing => {
                shard.pages.damage.take_if(|last| *last == damage);
            }
        }
        shard.files.damage.pages.remove(place);
    }

    /// Begins an examination, if one is due.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        if !self.findings.is_empty() {
            self.forget_healed(shard);
        }
        let files = &mut shard.files;
        if files.locks.is_held(Lock::Rebuild) || 0 < self.unexamined {
            return;
        }
        if files.damage.pages.is_empty() {
            self.unsuperseded.clear();
            if std::mem::take(&mut self.has_requests) {
                shard.groups.iter_mut().for_each(|group| group.needs_healing = false);
            }
            files.locks.cancel_supersede();
            self.examine_at = now.monotonic + EXAMINE_MICROS;
        }
        let found = shard.pages.damage.into_iter().chain(shard.pages.found.drain(..));
        found.for_each(|damage| files.damage.add_page(damage));
        if self.examine_at <= now.monotonic {
            self.examine_at = now.monotonic + EXAMINE_MICROS;
            self.unexamined = files.damage.pages.len();
            files.locks.cancel_supersede();
        }
    }
}

impl Healing {
    /// Finds out which leaderships a new damaged page costs.
    fn assess_new_page(&mut self, shard: &mut Shard) {
        let mut pages = shard.files.damage.pages.iter().copied().chain(shard.pages.damage);
        let is_new = |damage: &TableDamage| self.findings.iter().all(|(known, _)| known != damage);
        let Some(damage) = pages.find(is_new) else { return };
        let Ok(finding) = examine(shard, damage) else { return };
        let before = shard.files.damage.groups.clone();
        self.note(shard, damage, finding);
        // The next leader would otherwise return the leadership before the first examination.
        for group in &shard.files.damage.groups - &before {
            let slot = shard.slot_of(group);
            if shard.groups[slot].node.status().role.leads() {
                request_snapshot_from_all(shard, slot);
            }
        }
        shard.turn.more_work = true;
    }

    fn note(&mut self, shard: &mut Shard, damage: TableDamage, finding: Finding) {
        self.findings.retain(|(known, _)| *known != damage);
        if 2 * DAMAGED_PAGES_MAX <= self.findings.len() {
            self.findings.remove(0);
        }
        self.findings.push((damage, finding));
        self.publish(shard);
    }

    /// A page that waits for a rebuild counts as damage until its table is replaced.
    fn forget_healed(&mut self, shard: &mut Shard) {
        let (tables, files) = (&shard.machine.residency.tables.files, &shard.files);
        let awaits_rebuild = |(damage, finding): &(TableDamage, Finding)| {
            finding.remedy == Remedy::Rebuild
                && (files.damage.wants_rebuild || files.locks.is_held(Lock::Rebuild))
                && tables.iter().any(|table| table.file() == damage.file)
        };
        let last = shard.pages.damage;
        self.findings.retain(|it| {
            last == Some(it.0) || files.damage.pages.contains(&it.0) || awaits_rebuild(it)
        });
        let waiting = self.findings.iter().find(|it| awaits_rebuild(it));
        shard.pages.damage = last.or(waiting.map(|(damage, _)| *damage));
        self.publish(shard);
    }

    fn publish(&self, shard: &mut Shard) {
        let (divisions, damage) = (&shard.machine.divisions, &mut shard.files.damage);
        let lost = self.findings.iter().flat_map(|(_, finding)| &finding.lost);
        let homes = lost.map(|range| divisions.home_of_slot(range.group.0));
        damage.groups = homes.filter(|home| divisions.exists(*home)).collect();
        damage.lacks_keys = self.findings.iter().any(|(_, finding)| finding.has_shared_keys);
    }

    fn load_pinned(&mut self, shard: &mut Shard, now: Now) {
        let waits = shard.pages.damage.is_some() && now.monotonic < self.load_at;
        if waits || shard.files.locks.is_group_locked() {
            return;
        }
        match shard.machine.load_pinned(&mut shard.pages) {
            Ok(()) => shard.turn.more_work = true,
            Err(Unread::Pending) => {}
            Err(Unread::Damaged(damage)) => {
                (shard.pages.damage, self.load_at) = (Some(damage), now.monotonic + EXAMINE_MICROS);
            }
        }
    }

    /// Requests a snapshot for a range, unless this node has no state of it. A group that has left
    /// the node is dropped anyway.
    fn replace_records(&mut self, shard: &mut Shard, range: HashRange) {
        let home = shard.machine.divisions.home_of_slot(range.group.0);
        let slot = shard.machine.divisions.exists(home).then(|| shard.slot_of(home));
        let has_state = |slot: &usize| {
            !shard.groups[*slot].replica.is_dropped() && Index(0) < shard.groups[*slot].applied().1
        };
        let Some(slot) = slot.filter(has_state) else {
            if try_supersede(shard) {
                shard.machine.supersede(range);
            } else {
                self.unsuperseded.insert(range);
            }
            return;
        };
        let leader = shard.groups[slot].node.status().leader;
        if leader.is_some_and(|leader| leader != shard.options.cluster.own) {
            (shard.groups[slot].needs_healing, self.has_requests) = (true, true);
        }
        request_snapshot_from_all(shard, slot);
    }
}

/// Only the leader responds. The others note that this node cannot lead the group.
fn request_snapshot_from_all(shard: &mut Shard, slot: usize) {
    let node = &shard.groups[slot].node;
    let voters = node.membership().voters.iter().copied();
    let mut others: BTreeSet<_> = voters.chain(node.status().leader).collect();
    others.remove(&shard.options.cluster.own);
    others.into_iter().for_each(|other| shard.request_snapshot(slot, other));
}

fn try_supersede(shard: &mut Shard) -> bool {
    !shard.files.locks.is_group_locked() && shard.files.locks.try_supersede()
}

/// Fails only while pages are being read.
fn examine(shard: &mut Shard, damage: TableDamage) -> Result<Finding, Unread> {
    let (machine, placement) = (&shard.machine, shard.options.placement);
    let (tables, doublings) = (&machine.residency.tables, machine.divisions.most());
    let rebuild = Finding { remedy: Remedy::Rebuild, ..Finding::default() };
    let Some(age) = tables.files.iter().position(|table| table.file() == damage.file) else {
        // A merge may have copied a damaged value.
        return Ok(rebuild);
    };
    let (table, place) = (&tables.files[age], tables.files[age].place_of_damage(damage));
    // The index follows the last page.
    if place == table.pages() {
        return Ok(rebuild);
    }
    let page = match shard.pages.page(table, place) {
        Err(Unread::Damaged(_)) => {
            let is_lost = |range: &HashRange| {
                let range = KeyRange::records(placement, *range);
                table.overlaps(place, &range) && !tables.is_superseded(age, &range)
            };
            let groups = shard.options.groups_after(doublings);
            let lost = groups.map(|group| HashRange { group, doublings }).filter(is_lost);
            let lost: BTreeSet<HashRange> = lost.collect();
            let remedy = if lost.is_empty() { Remedy::Rebuild } else { Remedy::Records };
            // All other keys follow the records.
            let has_shared_keys = place + 1 == table.pages()
                || !table.overlaps(place + 1, &KeyRange::section(Section::Records));
            return Ok(Finding { remedy, lost, has_shared_keys });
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
        match tables.get(&mut shard.pages, entry.key, decode) {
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
    resident.iter().for_each(|id| shard.machine.touch(id.as_str()));
    if !resident.is_empty() {
        shard.files.request_checkpoint();
    }
    let is_intact = lost.is_empty() && resident.is_empty();
    let remedy = if is_intact { Remedy::Nothing } else { Remedy::Records };
    Ok(Finding { remedy, lost, has_shared_keys: false })
}

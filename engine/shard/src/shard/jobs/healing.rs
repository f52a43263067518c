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
//!
//! The node keeps its other leaderships, unless the page may have keys that serve all groups, or
//! the pinned records are not loaded yet. If no intact voter accepts leaderships, an affected group
//! goes to one of them anyway.
//!
//! During the snapshot the group applies nothing, but acknowledges entries and votes. It skips a
//! split among the covered entries, so the child needs a snapshot of its own. The node keeps the
//! child's entries, and does not vote in the child before a snapshot covers them.
//!
//! Healing needs one replica with all records of the group that can catch up from the leader's log.
//! Otherwise an operator must act. While it heals, the node holds the whole group in memory. A
//! rebuild needs room for a copy of the tables, and erasure waits for it.

use std::collections::BTreeSet;

use model::doubling::HashRange;
use model::ids::{Duration, Instant, Now};
use raft::{Index, NodeId};

use super::Next;
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::files::file_set::FileSet;
use crate::files::file_set::locks::Lock;
use crate::shard::groups::group::{Group, Groups};
use crate::shard::{GroupSlot, Options};
use crate::state::machine::Machine;
use crate::state::residency::stored_record::StoredRecord;
use crate::tables::cache::PageCache;
use crate::tables::keys::{self, KeyRange, Section};
use crate::tables::{DAMAGED_PAGES_MAX, PageSource, TableDamage, Unread};

/// The time between two examinations. The cache reads a damaged page again by then.
const EXAMINE_INTERVAL: Duration = Duration::from_millis(2_500);

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a mut Groups,
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) sends: &'a mut Vec<(NodeId, PeerMessage)>,
}

#[derive(Debug, Default)]
pub(crate) struct Healing {
    /// How many of the damaged pages the present examination has yet to look at: the first ones.
    unexamined: usize,
    examine_at: Instant,
    /// The latest finding for each damaged page. A new page gets one at once, but no remedy before
    /// its examination: its reads may fail only for a moment.
    findings: Vec<(TableDamage, Finding)>,
    /// Whether it has requested snapshots since the tables were last without damage.
    has_requests: bool,
    /// Damaged ranges of which this node has no state, until no other job uses the tables. On a
    /// busy shard, an examination rarely meets such a moment.
    unsuperseded: BTreeSet<HashRange>,
    /// When it loads the pinned records again that the start could not read.
    load_at: Instant,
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

impl Healing {
    pub(crate) fn has_work(&self, machine: &Machine, files: &FileSet, pages: &PageCache) -> bool {
        pages.damage.is_some()
            || !files.damage.pages.is_empty()
            || !self.unsuperseded.is_empty()
            || machine.lacks_pinned()
    }

    /// Examines the next page.
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        let mut next = self.load_pinned(parts, now);
        if !self.unsuperseded.is_empty() && try_supersede(parts) {
            let ranges = std::mem::take(&mut self.unsuperseded);
            ranges.into_iter().for_each(|range| self.replace_records(parts, range));
        }
        next |= self.assess_new_page(parts);
        let Some(place) = self.unexamined.checked_sub(1) else { return next };
        let damage = parts.files.damage.pages[place];
        let Ok(finding) = examine(parts, damage) else { return next };
        self.unexamined = place;
        self.note(parts, damage, finding.clone());
        match finding.remedy {
            Remedy::Records => {
                parts.pages.damage = Some(damage);
                finding.lost.into_iter().for_each(|range| self.replace_records(parts, range));
                return Next::Again;
            }
            Remedy::Rebuild => parts.files.damage.wants_rebuild = true,
            Remedy::Nothing => {
                parts.pages.damage.take_if(|last| *last == damage);
            }
        }
        parts.files.damage.pages.remove(place);
        Next::Again
    }

    /// Begins an examination, if one is due.
    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        if !self.findings.is_empty() {
            self.forget_healed(parts);
        }
        let files = &mut parts.files;
        if files.locks.is_held(Lock::Rebuild) || 0 < self.unexamined {
            return Next::Idle;
        }
        if files.damage.pages.is_empty() {
            self.unsuperseded.clear();
            if std::mem::take(&mut self.has_requests) {
                parts.groups.iter_mut().for_each(|group| group.needs_healing = false);
            }
            files.locks.cancel_supersede();
            self.examine_at = now.monotonic + EXAMINE_INTERVAL;
        }
        let found = parts.pages.damage.into_iter().chain(parts.pages.found.drain(..));
        found.for_each(|damage| files.damage.add_page(damage));
        if self.examine_at <= now.monotonic {
            self.examine_at = now.monotonic + EXAMINE_INTERVAL;
            self.unexamined = files.damage.pages.len();
            files.locks.cancel_supersede();
        }
        Next::Idle
    }

    /// Finds out which leaderships a new damaged page costs.
    fn assess_new_page(&mut self, parts: &mut Parts) -> Next {
        let mut pages = parts.files.damage.pages.iter().copied().chain(parts.pages.damage);
        let is_new = |damage: &TableDamage| self.findings.iter().all(|(known, _)| known != damage);
        let Some(damage) = pages.find(is_new) else { return Next::Idle };
        let Ok(finding) = examine(parts, damage) else { return Next::Idle };
        let before = parts.files.damage.groups.clone();
        self.note(parts, damage, finding);
        // The next leader would otherwise return the leadership before the first examination.
        for group in &parts.files.damage.groups - &before {
            let slot = parts.options.slot_of(group);
            if parts.groups[slot].node.status().role.leads() {
                request_snapshot_from_all(parts, slot);
            }
        }
        Next::Again
    }

    fn note(&mut self, parts: &mut Parts, damage: TableDamage, finding: Finding) {
        self.findings.retain(|(known, _)| *known != damage);
        if 2 * DAMAGED_PAGES_MAX <= self.findings.len() {
            self.findings.remove(0);
        }
        self.findings.push((damage, finding));
        self.publish(parts);
    }

    /// A page that waits for a rebuild counts as damage until its table is replaced.
    fn forget_healed(&mut self, parts: &mut Parts) {
        let (tables, files) = (&parts.machine.residency.tables.files, &parts.files);
        let awaits_rebuild = |(damage, finding): &(TableDamage, Finding)| {
            finding.remedy == Remedy::Rebuild
                && (files.damage.wants_rebuild || files.locks.is_held(Lock::Rebuild))
                && tables.iter().any(|table| table.file() == damage.file)
        };
        let last = parts.pages.damage;
        self.findings.retain(|it| {
            last == Some(it.0) || files.damage.pages.contains(&it.0) || awaits_rebuild(it)
        });
        let waiting = self.findings.iter().find(|it| awaits_rebuild(it));
        parts.pages.damage = last.or(waiting.map(|(damage, _)| *damage));
        self.publish(parts);
    }

    fn publish(&self, parts: &mut Parts) {
        let (splits, damage) = (&parts.machine.splits, &mut parts.files.damage);
        let lost = self.findings.iter().flat_map(|(_, finding)| &finding.lost);
        let homes = lost.map(|range| splits.home_of_slot(range.group.0));
        damage.groups = homes.filter(|home| splits.exists(*home)).collect();
        damage.lacks_keys = self.findings.iter().any(|(_, finding)| finding.has_shared_keys);
    }

    fn load_pinned(&mut self, parts: &mut Parts, now: Now) -> Next {
        let waits = parts.pages.damage.is_some() && now.monotonic < self.load_at;
        if !parts.machine.lacks_pinned() || waits || parts.files.locks.is_group_locked() {
            return Next::Idle;
        }
        let loaded = parts.machine.load_pinned(parts.pages);
        if let Err(Unread::Damaged(damage)) = loaded {
            parts.pages.damage = Some(damage);
            self.load_at = now.monotonic + EXAMINE_INTERVAL;
        }
        Next::again_if(loaded.is_ok())
    }

    /// Requests a snapshot for a range, unless this node has no state of it. A group that has left
    /// the node is dropped anyway.
    fn replace_records(&mut self, parts: &mut Parts, range: HashRange) {
        let home = parts.machine.splits.home_of_slot(range.group.0);
        let slot = parts.machine.splits.exists(home).then(|| parts.options.slot_of(home));
        let has_state = |slot: &GroupSlot| {
            !parts.groups[*slot].replica.is_dropped()
                && Index(0) < parts.groups[*slot].applied().index
        };
        let Some(slot) = slot.filter(has_state) else {
            if try_supersede(parts) {
                let is_running = slot.is_none_or(|slot| parts.groups[slot].replica.is_running());
                assert!(is_running, "no snapshot relies on superseded records");
                parts.machine.supersede(range);
            } else {
                self.unsuperseded.insert(range);
            }
            return;
        };
        let leader = parts.groups[slot].node.status().leader;
        if leader.is_some_and(|leader| leader != parts.options.cluster.own) {
            parts.groups[slot].needs_healing = true;
            self.has_requests = true;
        }
        request_snapshot_from_all(parts, slot);
    }
}

/// Only the leader responds. The others note that this node cannot lead the group.
fn request_snapshot_from_all(parts: &mut Parts, slot: GroupSlot) {
    let Group { id, node, .. } = &parts.groups[slot];
    let voters = node.membership().voters.iter().copied();
    let mut others: BTreeSet<_> = voters.chain(node.status().leader).collect();
    others.remove(&parts.options.cluster.own);
    let request = |to| (to, PeerMessage::Snapshot { group: *id, step: SnapshotStep::Request });
    parts.sends.extend(others.into_iter().map(request));
}

fn try_supersede(parts: &mut Parts) -> bool {
    !parts.files.locks.is_group_locked() && parts.files.locks.try_supersede()
}

/// Fails only while pages are being read.
fn examine(parts: &mut Parts, damage: TableDamage) -> Result<Finding, Unread> {
    let (machine, placement) = (&parts.machine, parts.options.placement);
    let (tables, doublings) = (&machine.residency.tables, machine.splits.most());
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
    let page = match parts.pages.on_disk().page(table, place) {
        Err(Unread::Damaged(_)) => {
            let is_lost = |range: &HashRange| {
                let range = KeyRange::records(placement, *range);
                table.overlaps(place, &range) && !tables.is_superseded(age, &range)
            };
            let groups = parts.options.groups_after(doublings);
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
        match tables.get(&mut parts.pages.on_disk(), entry.key, decode) {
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
    resident.iter().for_each(|id| parts.machine.touch(id.as_str()));
    if !resident.is_empty() {
        parts.files.request_checkpoint();
    }
    let is_intact = lost.is_empty() && resident.is_empty();
    let remedy = if is_intact { Remedy::Nothing } else { Remedy::Records };
    Ok(Finding { remedy, lost, has_shared_keys: false })
}

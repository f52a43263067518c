//! Advances the receipts of deletions and redactions. A member reports to each leader what it has
//! erased. A leader empties the archives, and records that nothing is left.

mod deletions;
pub(crate) mod overdue;
mod redactions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use model::command::Command;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Duration, GroupId, Instant, Now};
use model::redaction::{Redaction, TextStep};
use raft::{Index, NodeId};

use self::deletions::Cursors;
use self::overdue::OverdueSearch;
use super::{Next, Notice, Offered, RECEIPT_DELAY};
#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::cluster::peer::PeerMessage;
use crate::effect::{DiskOp, EraseStep};
use crate::files::block_reads::Reads;
use crate::shard::Options;
use crate::shard::disk::archiver::request_erase_step;
use crate::shard::groups::group::{Group, Groups};
use crate::state::ending::deletions::{InArchive, Key};
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

/// The time between checks of what receipts wait for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before removals that have failed are requested again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Groups that a check visits in one turn. Each may propose to complete some deletions.
const GROUPS_PER_TURN: usize = 2;
/// Receipts of one group that a check visits, and old ones that it forgets.
const VISITED_PER_CHECK: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    check_at: Instant,
    /// The groups that the present check has yet to visit.
    unchecked: BTreeSet<GroupId>,
    /// The last deletion that was checked for its age.
    checked: Option<Key>,
    /// Requests to the archiver, by their numbers.
    requests: BTreeMap<u64, (Subject, Step, ArchiveId)>,

    /// How many requests belong to the first step of a deletion.
    removing: usize,
    /// The deletions whose second step is requested.
    emptying: BTreeSet<Key>,
    /// Deletions whose second step is done, until the next check records that.
    emptied: BTreeSet<Key>,
    deletion_cursors: BTreeMap<GroupId, Cursors>,
    /// Deleted sessions that wait for keepers and have their mark, by their `born`.
    marked: BTreeMap<Slot, (u64, ArchiveId)>,
    search_at: Instant,

    /// The `born` of the sessions with a request for their text. Each has one at a time.
    redacting: BTreeSet<u64>,
    /// Where the next check continues among the pending redactions of a group.
    text_cursors: BTreeMap<GroupId, Index>,
    /// For each group an archive that is not configured, and that its last check has waited for.
    absent_with_text: BTreeMap<GroupId, ArchiveId>,

    pub(crate) overdue: OverdueSearch,
}

/// What a request to the archiver concerns.
#[derive(Debug)]
enum Subject {
    Leaving(Slot),
    Deletion(Key),
    Texts { slot: Slot, born: u64, texts: BTreeSet<(Index, Redaction)> },
}

/// The first or the second of the [steps](deletions) in an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Remove,
    Empty,
}

/// What a leader knows when it checks the receipts of a group.
#[derive(Debug, Clone, Copy)]
struct Check {
    group: GroupId,
    archive: Option<ArchiveId>,
    /// The entry up to which all members have erased sessions and text.
    erased: Index,
    /// See [`Machine::first_keeper_text_in`].
    keeper_text: Option<Index>,
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a Groups,
    pub(crate) machine: &'a mut Machine,
    pub(crate) reads: &'a mut Reads,
    pub(crate) ops: &'a mut Vec<DiskOp>,
    pub(crate) sends: &'a mut Vec<(NodeId, PeerMessage)>,
    pub(crate) notices: &'a mut VecDeque<Notice>,
    pub(crate) trusts_clock: bool,
    /// What the scheduler should propose.
    pub(crate) commands: Vec<(GroupId, Command)>,
}

impl Parts<'_> {
    fn group(&self, id: GroupId) -> &Group {
        &self.groups[self.options.slot_of(id)]
    }

    fn first_absent(&self, archives: &[ArchiveId]) -> Option<ArchiveId> {
        archives.iter().copied().find(|it| self.machine.is_absent(*it, &self.options.lost_archives))
    }
}

impl Receipts {
    pub(crate) fn has_work(&self, machine: &Machine) -> bool {
        machine.deletions.has_pending() || !self.unchecked.is_empty()
    }

    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        self.request_removals(parts, now);
        let next = Next::again_if(!self.unchecked.is_empty());
        for _ in 0..GROUPS_PER_TURN {
            let Some(group) = self.unchecked.pop_first() else { break };
            self.check_group(parts, group, now);
        }
        next
    }

    /// Begins a check, if one is due.
    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        if now.monotonic < self.check_at || !self.unchecked.is_empty() {
            return Next::Idle;
        }
        self.check_at = now.monotonic + CHECK_INTERVAL;
        self.mark_leaving(parts);
        self.overdue.check(parts, now);
        if parts.trusts_clock {
            let checked = self.checked.as_ref();
            self.checked = parts.machine.forget_old(checked, now.wall, VISITED_PER_CHECK);
        }
        self.unchecked = parts.machine.erasing_groups();
        Next::again_if(!self.unchecked.is_empty())
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, now: Now) -> Offered {
        match notice {
            Notice::ArchiveErased { number, is_done } => self.end_step(parts, number, is_done, now),
            // Some of its deletions go to another group. The leaders begin again.
            Notice::GroupChanged(group) => {
                self.emptied.retain(|key| key.0 != group);
                self.deletion_cursors.remove(&group);
            }
            Notice::ReceiptsDue(at) => self.check_at = self.check_at.min(at),
            _ => return ControlFlow::Continue(notice),
        }
        ControlFlow::Break(Next::Idle)
    }

    /// Names an archive that is not configured, and that a receipt of a group led here waits for.
    pub(crate) fn obstacle(
        &self,
        options: &Options,
        groups: &Groups,
        machine: &Machine,
    ) -> Option<String> {
        let deletions = self.deletion_cursors.iter().filter_map(|(group, cursors)| {
            let (archive, key) = cursors.absent.as_ref()?;
            let is_pending = machine.deletions.get(key)?.erased_at.is_none();
            let waits = is_pending && machine.is_absent(*archive, &options.lost_archives);
            waits.then_some((group, archive))
        });
        let has_texts = |group| machine.pending_texts.of(group, Index(0)).next().is_some();
        let texts = self.absent_with_text.iter().filter(|(group, _)| has_texts(**group));
        let leads = |group| groups[options.slot_of(group)].is_serving();
        let (_, archive) = deletions.chain(texts).find(|(group, _)| leads(**group))?;
        Some(format!("archive {archive} has events of them and is not configured"))
    }

    fn check_group(&mut self, parts: &mut Parts, group: GroupId, now: Now) {
        let (machine, own) = (&*parts.machine, parts.options.cluster.own);
        if parts.group(group).is_serving() {
            let members = parts.group(group).node.membership().members();
            let erased = members.map(|it| machine.unerased.erased_at_member(group, it, own)).min();
            let archive = machine.present_archive();
            let keeper_text = archive.and_then(|it| machine.first_keeper_text_in(group, it));
            let check = Check { group, archive, erased: erased.unwrap_or(Index(0)), keeper_text };
            self.complete_deletions(parts, check, now);
            self.complete_redactions(parts, check, now);
        } else if let Some(leader) = parts.group(group).node.status().leader
            && let Some(index) = machine.unerased.erased_up_to(group)
            && leader != own
        {
            parts.sends.push((leader, PeerMessage::Erased { group, index }));
        }
    }

    /// Has the archiver begin a step.
    fn request(
        &mut self,
        parts: &mut Parts,
        group: GroupId,
        subject: Subject,
        life: NumberedLife,
        what: EraseStep,
    ) {
        assert!(parts.group(group).is_serving(), "only a leader erases in the archive");
        let archive = what.archive().expect("a leader's step changes an archive");
        let step = match what {
            EraseStep::All { .. } | EraseStep::Text { step: TextStep::All { .. }, .. } => {
                Step::Empty
            }
            _ => Step::Remove,
        };
        #[cfg(feature = "sabotage")]
        let what = match (&subject, parts.options.sabotage) {
            (Subject::Deletion(_), Some(Sabotage::KeepDeletedObjects)) => EraseStep::Writes,
            _ => what,
        };
        let number = request_erase_step(parts.reads, life, what, parts.ops);
        self.requests.insert(number, (subject, step, archive));
    }

    /// Takes the archiver's response, if it is for one of the leader's steps.
    fn end_step(&mut self, parts: &mut Parts, number: u64, is_done: bool, now: Now) {
        let Some((subject, step, archive)) = self.requests.remove(&number) else { return };
        let has_advanced = is_done && subject.note_done(parts.machine, step, archive);
        let is_check_due = step == Step::Empty || matches!(subject, Subject::Texts { .. });
        match subject {
            Subject::Leaving(slot) => {
                self.removing -= 1;
                if !is_done {
                    self.marked.remove(&slot);
                }
            }
            Subject::Deletion(key) if step == Step::Remove => {
                self.removing -= 1;
                if is_done {
                    self.search_at = Instant::ZERO;
                } else if let Some(cursors) = self.deletion_cursors.get_mut(&key.0) {
                    cursors.retry_at.get_or_insert(now.monotonic + RETRY_INTERVAL);
                }
            }
            Subject::Deletion(key) => {
                self.emptying.remove(&key);
                self.emptied.extend(has_advanced.then_some(key));
            }
            Subject::Texts { born, .. } => drop(self.redacting.remove(&born)),
        }
        // A group may have far more receipts than one check advances.
        if has_advanced && is_check_due {
            parts.notices.push_back(Notice::ReceiptsDue(now.monotonic + RECEIPT_DELAY));
        }
    }
}

impl Subject {
    /// Notes that a step is done. Returns whether the subject still has a receipt here.
    fn note_done(&self, machine: &mut Machine, step: Step, archive: ArchiveId) -> bool {
        let note = |in_archive: &mut InArchive| match step {
            Step::Remove => in_archive.removed = Some(archive),
            Step::Empty => in_archive.emptied = Some(archive),
        };
        match self {
            Subject::Leaving(_) => return false,
            Subject::Deletion(key) => {
                let Some(record) = machine.deletions.get_mut(key) else { return false };
                note(&mut record.in_archive);
            }
            Subject::Texts { slot, born, texts } => {
                let Some(pending) = machine.pending_texts_mut(*slot, *born) else { return false };
                for text in pending.filter(|it| texts.contains(&(it.index, it.redaction))) {
                    note(&mut text.in_archive);
                }
            }
        }
        true
    }
}

//! The leader's part in a redaction: it has the archive replace the text, and completes the
//! receipt. The steps are those of a [deletion](super::deletions).

use std::collections::{BTreeMap, BTreeSet};

use model::command::Command;
use model::ids::{ArchiveId, GroupId, Now};
use model::redaction::{MarkRedacted, RedactedMark, Redaction, TextStep};
use raft::Index;

use super::{SOON_MICROS, VISITED_PER_CHECK};
use crate::effect::Forget;
use crate::shard::Shard;
use crate::shard::disk::archiver::ARCHIVER_REQUESTS;
use crate::shard::jobs::Notice;
use crate::state::ending::deletions::InArchive;
use crate::state::forks::Role;
use crate::state::redaction::PendingText;
use crate::state::sessions::Slot;

/// Ranges in one request to the archiver, which writes a mark for each.
const RANGES_PER_STEP: usize = 128;

#[derive(Debug, Default)]
pub(super) struct RedactionSteps {
    /// Requests to the archiver, by their numbers.
    requests: BTreeMap<u64, Request>,
    /// The `born` of their sessions. A session has one request at a time.
    busy: BTreeSet<u64>,
    /// Where the next check continues among the pending entries of a group.
    cursors: BTreeMap<GroupId, Index>,
    /// For each group an archive that is not configured, and that its last check has waited for.
    absent: BTreeMap<GroupId, ArchiveId>,
}

#[derive(Debug)]
struct Request {
    slot: Slot,
    born: u64,
    texts: BTreeSet<(Index, Redaction)>,
    step: TextStep,
}

impl RedactionSteps {
    /// Continues some redactions of a group that this node leads, and records the complete ones.
    pub(super) fn complete_redactions(&mut self, shard: &mut Shard, group_slot: usize, now: Now) {
        let (group, archive) = (shard.groups[group_slot].id, shard.present_archive());
        self.absent.remove(&group);
        if archive.is_none() && shard.options.has_archive {
            return;
        }
        let members = shard.groups[group_slot].node.membership().members();
        let erased = members.map(|member| shard.erased_at_member(group, member)).min();
        let erased = erased.unwrap_or(Index(0));
        // A keeper takes over text of deleted sessions, and of sessions that redact it.
        let keeper = archive.and_then(|it| shard.machine.first_keeper_text_in(group, it));
        let deletion = archive.and_then(|it| shard.machine.deletions.first_in(group, it));
        let mut marks = Vec::new();
        for slot in self.next_redacted(shard, group) {
            let session = shard.machine.sessions.get(slot);
            // Its deletion erases the text.
            if session.has_ended() {
                continue;
            }
            let earlier = if session.role() == Role::Keeper { deletion } else { keeper };
            let last = earlier.map_or(erased, |it| erased.min(Index(it.0 - 1)));
            marks.extend(self.redacted_mark(shard, slot, last));
            if let Some(archive) = archive {
                self.request_text_step(shard, slot, archive, erased, now);
            }
        }
        if !marks.is_empty() {
            let command = Command::MarkRedacted(Box::new(MarkRedacted { archive, marks, at: 0 }));
            shard.propose_own(group_slot, command, now);
        }
    }

    /// The sessions of the next pending entries. After the last entry the first ones follow.
    fn next_redacted(&mut self, shard: &Shard, group: GroupId) -> BTreeSet<Slot> {
        let from = self.cursors.remove(&group).unwrap_or(Index(0));
        let mut entries = shard.machine.pending_texts.of(group, from);
        let slots = entries.by_ref().take(VISITED_PER_CHECK).flat_map(|(_, slots)| slots);
        let slots = slots.copied().collect();
        self.cursors.extend(entries.next().map(|(index, _)| (group, index)));
        slots
    }

    /// The mark for the ranges of a session, up to the entry `last`, that the archive lacks.
    fn redacted_mark(&mut self, shard: &Shard, slot: Slot, last: Index) -> Option<RedactedMark> {
        let (session, present) = (shard.machine.sessions.get(slot), shard.present_archive());
        let texts = session.pending_texts();
        let is_there = |it| present.is_some() && it != present;
        let there = texts.iter().find(|it| is_there(it.in_archive.emptied)).map(|it| it.index);
        let mut indexes = texts.iter().map(|it| it.index);
        let index = indexes.rfind(|it| *it <= last && there.is_none_or(|there| *it < there))?;
        // The session's own keeper may have copied the text for a fork that is gone.
        if shard.bases_are_erasing(slot) || shard.machine.keepers_are_erasing(slot) {
            return None;
        }
        let absent = shard.absent_with_text(session, index).next();
        let is_news = |archive| !session.redactions().is_some_and(|it| it.is_clean(archive, index));
        self.absent.extend(absent.map(|archive| (session.group, archive)));
        (absent.is_none() || present.is_some_and(is_news)).then(|| RedactedMark {
            session: shard.machine.sessions.id(slot).clone(),
            life: session.life,
            index: index.0,
            is_complete: absent.is_none(),
        })
    }

    /// An archive that is not configured, and that a redaction of a group led here waits for.
    pub(super) fn absent_archive(&self, shard: &Shard) -> Option<ArchiveId> {
        let waits = |(group, _): &(&GroupId, &ArchiveId)| {
            shard.groups[shard.slot_of(**group)].is_serving()
                && shard.machine.pending_texts.of(**group, Index(0)).next().is_some()
        };
        self.absent.iter().find(waits).map(|(_, archive)| *archive)
    }

    /// Requests a session's next step. All members have erased the text up to the entry `erased`.
    fn request_text_step(
        &mut self,
        shard: &mut Shard,
        slot: Slot,
        archive: ArchiveId,
        erased: Index,
        now: Now,
    ) {
        let session = shard.machine.sessions.get_mut(slot);
        for text in session.pending_texts_mut().iter_mut().filter(|it| it.index <= erased) {
            text.in_archive.erased_by_all_at.get_or_insert(now.monotonic);
        }
        let (born, busy) = (session.born, &self.busy);
        // The archiver gets no record of a session that holds text, and needs one for each step.
        if ARCHIVER_REQUESTS <= busy.len() || busy.contains(&born) || session.holds_text() {
            return;
        }
        let next = |is_due: &dyn Fn(InArchive) -> bool| -> Vec<PendingText> {
            let texts = session.pending_texts().iter().filter(|it| is_due(it.in_archive));
            texts.take(RANGES_PER_STEP).copied().collect()
        };
        let (mut texts, mut step) =
            (next(&|it| it.removed != Some(archive)), TextStep::Objects { archive });
        if texts.is_empty() {
            texts = next(&|it| it.emptied != Some(archive) && it.erased_by_all_at.is_some());
            // The step waits for the packs of its moment, so later ranges must not put it off.
            let Some(since) = texts.first().and_then(|it| it.in_archive.erased_by_all_at) else {
                return;
            };
            texts.retain(|it| it.in_archive.erased_by_all_at <= Some(since));
            step = TextStep::All { archive, waited_micros: now.monotonic - since };
        }
        let redactions = texts.iter().map(|it| it.redaction).collect();
        let texts = texts.iter().map(|it| (it.index, it.redaction)).collect();
        let sessions = &shard.machine.sessions;
        let life = sessions.get(slot).numbered_life(sessions.id(slot).clone());
        let number = shard.request_forget(life, Forget::Text { redactions, step });
        let request = Request { slot, born, texts, step };
        self.requests.insert(number, request);
        self.busy.insert(born);
    }

    /// Takes the archiver's response, if it is for one of these steps.
    pub(super) fn take_response(
        &mut self,
        shard: &mut Shard,
        number: u64,
        is_done: bool,
        now: Now,
    ) {
        let Some(request) = self.requests.remove(&number) else { return };
        let Request { slot, born, texts, step } = request;
        self.busy.remove(&born);
        let session = shard.machine.sessions.get_mut_if(slot).filter(|it| it.born == born);
        let Some(session) = session.filter(|_| is_done) else { return };
        let pending = session.pending_texts_mut().iter_mut();
        for text in pending.filter(|it| texts.contains(&(it.index, it.redaction))) {
            match step {
                TextStep::Objects { archive } => text.in_archive.removed = Some(archive),
                TextStep::All { archive, .. } => text.in_archive.emptied = Some(archive),
                TextStep::Writes => unreachable!("that step belongs to a pass"),
            }
        }
        shard.turn.notices.push_back(Notice::ReceiptsDue(now.monotonic + SOON_MICROS));
    }
}

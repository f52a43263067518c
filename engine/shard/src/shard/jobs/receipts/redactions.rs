//! The leader's part in a redaction: it has the archive replace the text, and completes the
//! receipt. The steps are those of a [deletion](super::deletions).
//!
//! The leader marks the range in the archive, and has the text replaced both before and after the
//! members erase it. Older records leave the archive too, because their fingerprints could confirm
//! a guess. Each archiver remembers the range for a while, to clean the writes that it had
//! prepared.
//!
//! A keeper's damaged object in the archive delays all later receipts of its group.

use std::collections::BTreeSet;

use model::command::Command;
use model::ids::{GroupId, Now};
use model::redaction::{MarkRedacted, RedactedMark, TextStep};
use raft::Index;

use super::{Check, Parts, Receipts, Subject, VISITED_PER_CHECK};
use crate::effect::EraseStep;
use crate::shard::disk::archiver::ARCHIVER_REQUESTS;
use crate::state::ending::deletions::InArchive;
use crate::state::forks::Role;
use crate::state::redaction::PendingText;
use crate::state::sessions::Slot;

/// Ranges in one request to the archiver, which writes a mark for each.
const RANGES_PER_STEP: usize = 128;

impl Receipts {
    /// Continues some redactions of a group that this node leads, and records the complete ones.
    pub(super) fn complete_redactions(&mut self, parts: &mut Parts, check: Check, now: Now) {
        let Check { group, archive, erased, keeper_text } = check;
        self.absent_with_text.remove(&group);
        if archive.is_none() && parts.options.has_archive {
            return;
        }
        // A keeper takes over text of deleted sessions, and of sessions that redact it.
        let deletion = archive.and_then(|it| parts.machine.deletions.first_in(group, it));
        let mut marks = Vec::new();
        for slot in self.next_redacted(parts, group) {
            let session = parts.machine.sessions.get(slot);
            // Its deletion erases the text.
            if session.has_ended() {
                continue;
            }
            let earlier = if session.role() == Role::Keeper { deletion } else { keeper_text };
            let last = earlier.map_or(erased, |it| erased.min(Index(it.0 - 1)));
            marks.extend(self.redacted_mark(parts, slot, last));
            self.request_text_step(parts, slot, check, now);
        }
        if !marks.is_empty() {
            let command = Command::MarkRedacted(Box::new(MarkRedacted { archive, marks, at: 0 }));
            parts.commands.push((group, command));
        }
    }

    /// The sessions of the next pending entries. After the last entry the first ones follow.
    fn next_redacted(&mut self, parts: &Parts, group: GroupId) -> BTreeSet<Slot> {
        let from = self.text_cursors.remove(&group).unwrap_or(Index(0));
        let mut entries = parts.machine.pending_texts.of(group, from);
        let slots = entries.by_ref().take(VISITED_PER_CHECK).flat_map(|(_, slots)| slots);
        let slots = slots.copied().collect();
        self.text_cursors.extend(entries.next().map(|(index, _)| (group, index)));
        slots
    }

    /// The mark for the ranges of a session, up to the entry `last`, that the archive lacks.
    fn redacted_mark(&mut self, parts: &Parts, slot: Slot, last: Index) -> Option<RedactedMark> {
        let (session, present) =
            (parts.machine.sessions.get(slot), parts.machine.present_archive());
        let texts = session.pending_texts();
        let is_there = |it| present.is_some() && it != present;
        let there = texts.iter().find(|it| is_there(it.in_archive.emptied)).map(|it| it.index);
        let mut indexes = texts.iter().map(|it| it.index);
        let index = indexes.rfind(|it| *it <= last && there.is_none_or(|there| *it < there))?;
        // The session's own keeper may have copied the text for a fork that is gone.
        if parts.machine.bases_are_erasing(slot) || parts.machine.keepers_are_erasing(slot) {
            return None;
        }
        let absent = parts.first_absent(&session.archives_with_text(index));
        let is_news = |archive| !session.redactions().is_some_and(|it| it.is_clean(archive, index));
        self.absent_with_text.extend(absent.map(|archive| (session.group, archive)));
        (absent.is_none() || present.is_some_and(is_news)).then(|| RedactedMark {
            session: parts.machine.sessions.id(slot).clone(),
            life: session.life,
            index: index.0,
            is_complete: absent.is_none(),
        })
    }

    /// Requests a session's next step.
    fn request_text_step(&mut self, parts: &mut Parts, slot: Slot, check: Check, now: Now) {
        let Check { group, archive: Some(archive), erased, .. } = check else { return };
        let born = parts.machine.sessions.get(slot).born;
        let pending = parts.machine.pending_texts_mut(slot, born).expect("it is in its slot");
        for text in pending.filter(|it| it.index <= erased) {
            text.in_archive.erased_by_all_at.get_or_insert(now.monotonic);
        }
        let session = parts.machine.sessions.get(slot);
        let busy = &self.redacting;
        // The archiver gets no record of a session that holds text, and needs one for each step.
        if ARCHIVER_REQUESTS <= busy.len() || busy.contains(&born) || session.holds_text() {
            return;
        }
        let next = |is_due: &dyn Fn(InArchive) -> bool| -> Vec<PendingText> {
            let texts = session.pending_texts().iter().filter(|it| is_due(it.in_archive));
            texts.take(RANGES_PER_STEP).copied().collect()
        };
        let mut texts = next(&|it| it.removed != Some(archive));
        let mut step = TextStep::Objects { archive };
        if texts.is_empty() {
            texts = next(&|it| it.emptied != Some(archive) && it.erased_by_all_at.is_some());
            // The step waits for the packs of its moment, so later ranges must not put it off.
            let Some(since) = texts.first().and_then(|it| it.in_archive.erased_by_all_at) else {
                return;
            };
            texts.retain(|it| it.in_archive.erased_by_all_at <= Some(since));
            step = TextStep::All { archive, waited_micros: now.monotonic.since(since).as_micros() };
        }
        let redactions = texts.iter().map(|it| it.redaction).collect();
        let texts = texts.iter().map(|it| (it.index, it.redaction)).collect();
        let life = session.numbered_life(parts.machine.sessions.id(slot).clone());
        let subject = Subject::Texts { slot, born, texts };
        self.request(parts, group, subject, life, EraseStep::Text { redactions, step });
        self.redacting.insert(born);
    }
}

//! Redacts events. A range of a session goes through these states:
//!
//! 1. *Held*, only if a fork still shows events that the session stores. The leader copies the
//!    shared events to a [keeper](crate::state::forks::keepers), and the forks move to the keeper.
//! 2. *Pending*: no reader needs the original bytes, and files and archives may still have them.
//! 3. *Erased*, once the group has recorded that all members and archives are clean.
//!
//! The session's own readers get the redacted form in all three. A keeper has no readers: its
//! events are redacted as soon as no fork shows them.
//!
//! The archiver skips a session while it has a held range. A follower may lag while a fork moves to
//! its keeper. If it then reads the shared events from the archive or another member, an open tail
//! of the fork can get the source's redacted form. The fork still has the text.

mod content;
pub(crate) mod pending;
mod ranges;
mod shown;

use model::error::{Code, Refusal};
use model::ids::{GroupId, Micros, Seq, SessionId};
use model::limits::REDACTED_RANGES_MAX;
use model::packed::Block;
use model::redaction::{EVENTS_REDACTED, MarkRedacted, NOTICE_MARK, Ranges, Redact};
use raft::Index;

pub(crate) use self::ranges::{PendingText, Redactions, put_redactions, take_redactions};
use crate::state::forks::Role;
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::Session;
use crate::state::sessions::Slot;

impl Machine {
    pub(crate) fn redact(&mut self, command: &Redact) -> Applied {
        let Redact { session: id, from, to, notice, at } = command;
        let found = self.sessions.find(id.as_str());
        let Some(slot) = found.filter(|slot| self.sessions.get(*slot).is_redactable()) else {
            return Code::SessionNotFound.into();
        };
        let session = self.sessions.get(slot);
        if let Err(refusal) = session.decide_redaction(*from, *to) {
            return Applied::Refused(Box::new(refusal));
        }
        let is_announced = !session.closed && session.kind().is_none();
        let is_new = self.redact_now(slot, &Ranges::of(*from, *to), *at);
        if let Some(by) = notice.as_ref().filter(|_| is_new && is_announced) {
            let event =
                format!(r#""type":"{EVENTS_REDACTED}","payload":{{"from":{from},"to":{to}}}"#);
            let at = self.sessions.get(slot).updated_at.0;
            self.append_own((id, slot), NOTICE_MARK, &event, Some(by), at);
        }
        if is_new {
            self.redact_unshown(self.keepers_before(slot));
        }
        Applied::Redacted { slot, is_new }
    }

    /// Adds ranges as a change of the session's row. Returns whether any event was not redacted.
    pub(crate) fn redact_now(&mut self, slot: Slot, ranges: &Ranges, at: u64) -> bool {
        let (id, session) = (self.sessions.id(slot).clone(), self.sessions.get(slot));
        // An archive tells the states before a redaction from those after it by this time.
        let at = later(session.last_at.max(Micros(session.updated_at.0 + 1)), at);
        let new = ranges.without(session.redacted());
        let is_new = self.add_ranges(slot, &new, at);
        self.redact_window(slot, &new);
        if is_new {
            self.change(id.as_str(), slot).updated_at = at;
            self.note_row_to_archive(id.as_str(), slot);
        }
        is_new
    }

    fn add_ranges(&mut self, slot: Slot, ranges: &Ranges, at: Micros) -> bool {
        let session = self.sessions.get(slot);
        let new = ranges.without(session.redacted());
        if new.is_empty() {
            return false;
        }
        let stored = new.within(session.shared_seq().next(), session.last_seq);
        // During a copy, an entry with the text may follow this one.
        let is_held = session.role() == Role::Shown
            && (session.holds_text() || self.unshown(slot, stored.clone()) != stored);
        let entry = self.entry;
        self.change_redactions(slot, |redactions| {
            redactions.add(&new, at);
            if !is_held {
                redactions.release(&new, entry);
            }
        });
        self.forget_content(slot);
        if is_held {
            // The session now counts as leaving, and its forks get a keeper.
            self.change_sharing(slot, |_| {});
        }
        true
    }

    /// Releases the held ranges of a session whose forks have moved to a keeper.
    pub(crate) fn release_held(&mut self, slot: Slot) {
        let entry = self.entry;
        self.change_redactions(slot, |it| it.release(&it.held.clone(), entry));
    }

    /// Gives a new fork the ranges of its source. The fork has never stored their text.
    pub(crate) fn inherit_redactions(&mut self, fork: Slot, source: Slot) {
        let last = self.sessions.get(fork).last_seq;
        let known = self.sessions.get(source).redactions();
        if let Some(inherited) = known.and_then(|known| known.up_to(last)) {
            let erased_at = Some(self.sessions.get(fork).created_at.max(inherited.redacted_at));
            self.change_redactions(fork, |it| *it = Redactions { erased_at, ..inherited });
        }
    }

    /// Completes a step of a restore, which may have brought redacted content back. The ranges of
    /// a record are pending, since the cluster that wrote it may have ended before their erasure.
    pub(crate) fn restore_redactions(&mut self, slot: Slot, given: Option<&Redactions>) {
        let last = self.sessions.get(slot).last_seq;
        self.note_retry(slot, Seq(1), last);
        if let Some(given) = given
            && self.add_ranges(slot, &given.ranges.within(Seq(1), last), given.redacted_at)
        {
            self.redact_unshown(self.keepers_before(slot));
        }
        // A window arrives in parts that name their places in it.
        if !self.sessions.get(slot).is_importing() {
            self.forget_content(slot);
            let known = given.map(|given| given.ranges.clone()).unwrap_or_default();
            self.redact_window(slot, &self.sessions.get(slot).redacted().without(&known));
        }
    }

    /// Notes that the present entry repeats some of the events `from` to `to`. If one of them is
    /// redacted, the log has its text again.
    pub(crate) fn note_retry(&mut self, slot: Slot, from: Seq, to: Seq) {
        let Some(redactions) = self.sessions.get(slot).redactions() else { return };
        // One range is enough for a pass, which renews the whole log.
        let Some((from, to)) = redactions.released(from, to).iter().last() else { return };
        let entry = self.entry;
        self.change_redactions(slot, |it| it.release(&Ranges::of(from, to), entry));
    }

    pub(crate) fn mark_redacted(&mut self, group: GroupId, command: &MarkRedacted) -> Applied {
        for mark in &command.marks {
            let index = Index(mark.index);
            let found = self.find_life(group, mark.session.as_str(), mark.life);
            let is_due = |slot: &Slot| {
                self.sessions.get(*slot).pending_texts().first().is_some_and(|it| it.index <= index)
            };
            let Some(slot) = found.filter(is_due) else { continue };
            if mark.is_complete {
                self.unerased.add_deleted(group, index, &mark.session);
                self.change_redactions(slot, |it| it.mark_erased(index, Micros(command.at)));
            } else if let Some(archive) = command.archive {
                self.change_redactions(slot, |it| it.mark_clean(archive, index));
            }
        }
        Applied::Noted
    }

    /// A block of one life of an id, as a new file may have it.
    pub(crate) fn without_text(&self, (id, life): (&SessionId, u64), block: Block) -> Block {
        // A session that is only on disk has no text left in its blocks.
        let found = self.sessions.resident(id.as_str()).map(|slot| self.sessions.get(slot));
        match found.filter(|session| session.life == life) {
            Some(session) => session.without_text(block),
            None => block,
        }
    }

    fn change_redactions(&mut self, slot: Slot, change: impl FnOnce(&mut Redactions)) {
        self.pending_texts.remove(slot, self.sessions.get(slot));
        let id = self.sessions.id(slot).clone();
        change(self.change(id.as_str(), slot).extras_mut().redactions.get_or_insert_default());
        self.pending_texts.add(slot, self.sessions.get(slot));
        self.recount(slot);
    }

    fn forget_content(&mut self, slot: Slot) {
        if !self.sessions.get(slot).redacted().is_empty() {
            let id = self.sessions.id(slot).clone();
            self.change(id.as_str(), slot).forget_content();
        }
    }

    /// Removes messages from a context's window.
    fn redact_window(&mut self, slot: Slot, ranges: &Ranges) {
        if ranges.is_empty() {
            return;
        }
        let id = self.sessions.id(slot).clone();
        let Some(context) = self.change(id.as_str(), slot).context_mut() else { return };
        let before = context.bytes();
        context.version += u64::from(context.window.redact(ranges));
        let after = context.bytes();
        self.recount_context(before, after);
    }
}

impl Session {
    /// Whether a request can redact its events, and read the receipt.
    pub(crate) fn is_redactable(&self) -> bool {
        self.role() == Role::Shown && !self.has_ended()
    }

    fn decide_redaction(&self, from: Seq, to: Seq) -> Result<(), Refusal> {
        if self.is_importing() {
            return Err(Code::SessionImporting.into());
        }
        let invalid = |why: String| Err(Refusal::because(Code::InvalidParameter, &why));
        if from == Seq(0) || to < from {
            return invalid(format!("`from` must be between 1 and `to` ({to}), but is {from}"));
        }
        if self.last_seq < to {
            let last = self.last_seq;
            return invalid(format!("`to` is {to}, but the session's last seq is {last}"));
        }
        let ranges = self.redacted();
        if REDACTED_RANGES_MAX <= ranges.len() && !ranges.overlaps(Seq(from.0 - 1), to.next()) {
            return invalid(format!(
                "the session has {REDACTED_RANGES_MAX} separate redacted ranges, which is the \
                 limit; redact a range that touches or joins them"
            ));
        }
        Ok(())
    }
}
